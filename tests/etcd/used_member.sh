#!/usr/bin/env bash
# `used-by` and `stays` together find a watch that stalls on a member without a leader.

source "$TESTS/kit/src/cluster.sh"

hosts 4
nodes 3 'check = "etcd"'
echo 'nodes.app.netns = "n4"' >>nodes.toml
for i in 1 2 3; do start_etcd $i 3 --heartbeat-interval 50 --election-timeout 500; done
becomes "n1:yes/yes n2:yes/yes n3:yes/yes"

# watch.py MEMBER [HEADER]: connects to all members, and watches through one until it ends the watch. Each event creates
# the file `event`.
cat >watch.py <<'END'
import http.client, itertools, pathlib, sys
members = [http.client.HTTPConnection(f"10.0.0.{i}", 2379) for i in (1, 2, 3)]
for member in members:
    member.connect()
headers = {name: "true" for name in sys.argv[2:]}
for member in itertools.islice(itertools.cycle(members), int(sys.argv[1]) - 1, None):
    member.request("POST", "/v3/watch", '{"create_request": {"key": "aw=="}}', headers)
    for line in member.getresponse():
        if b'"error"' in line:
            break
        if b'"events"' in line:
            pathlib.Path("event").touch()
    member.close()
END
cat >writer <<'END'
while sleep 0.1; do
  for i in 1 2 3; do curl -s -m 0.3 "10.0.0.$i:2379/v3/kv/put" -d '{"key": "aw=="}'; done
done
END

isolate_member_of_watch() {
  scenario 'run = { background = true, keeps-running = true, command = "sh writer" }' \
    "name = 'watch', run = { background = true, keeps-running = true, node = 'app', command = '/usr/bin/python3 watch.py $*' }" \
    'pick = { as = "member", used-by = "watch" }' 'partition = "--isolate {{member}}"' \
    'expect = { command = "rm event", stays = "7s", max-gap = "6s" }' \
    'wait = { quorum = "majority", no-quorum = "minority", stays = "1s" }' \
    'heal = "all"' 'wait = { steady = "1s", stays = "200ms" }'
}

# tier: slow
test_a_watch_passes_only_if_it_requires_a_leader() {
  local leader
  leader=$(leader)
  local follower=$((${leader#n} % 3 + 1))

  ends 3 isolate_member_of_watch "$follower"
  says "partition --isolate n$follower: ok" "FAILED step 5" "longer than max-gap (6.00 s)"

  ends 0 isolate_member_of_watch "$follower" Grpc-Metadata-hasleader
  says "partition --isolate n$follower: ok"
}
