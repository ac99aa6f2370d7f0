#!/usr/bin/env bash
# `drill --etcd` of release 8a23b548. Each command names its rounds, because later releases add rounds to the default.

# The service watches the key `k` through the first member that answers, from the first revision on.
cat >service <<'END'
while sleep 0.1; do
  for member in $(echo "$ETCD_ENDPOINTS" | cut -d , -f "$1" | tr , ' '); do
    curl -sN "$member/v3/watch" -d '{"create_request": {"key": "aw==", "start_revision": 1}}' >>"$PLAYDEAD_WORK/events"
  done
done
END
cat >write-and-wait <<'END'
value=$(date +%s%N)
until etcdctl put k "$value"; do sleep 0.1; done
until grep -qF "$(printf %s "$value" | base64)" "$PLAYDEAD_WORK/events"; do sleep 0.1; done
END
# A request that ran until --max-gap would sometimes add a second reason, because the gap reaches that limit just before.
echo 'timeout --foreground 7 sh write-and-wait' >request

# A failed round's other fields depend on timing.
record_failure() {
  record "$@" 3>&1 | jq -cn 'input | .stdout.rounds[] |=
    {kind, result, reasons, hint, members, members_in_use, each_second, summary, failover_ms, failed_check}' >&3
}

drill=(drill --request 'sh request' --timeout 1m --privileged --json)
rounds=dead-process,hung-process,dead-host,no-quorum,election,flap-process,flap-host,all-refused,all-silent,all-restart

record "${drill[@]}" --etcd --kinds "$rounds" --always true --when-alone true --dry-run -- true
record "${drill[@]}" --etcd --kinds slow -- true

# The first service moves to another member, and the second knows only one.
drill+=(--max-gap 9s)
record "${drill[@]}" --etcd --etcd-binary /usr/bin/etcd --kinds dead-process --always true --out record -- sh service 1-3
jq -cn '[inputs] | map(select(.event == "round")) | last' record/events.jsonl >&3
record_failure "${drill[@]}" --etcd --kinds dead-process -- sh service 1
record_failure "${drill[@]}" --etcd --kinds all-refused --when-alone false -- sh service 1-3

# A URL gives no access to the members.
record "${drill[@]}" --etcd=etcd://10.0.0.1:2379 --kinds all-restart -- sh service 1
