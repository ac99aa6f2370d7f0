#!/usr/bin/env bash
# The rounds of `playdead drill --etcd` that start the service, restart some members or change etcd's history.

source "$TESTS/kit/src/etcd_drill.sh"

agent=(--every 500ms --request ./works.sh)

# planned_rounds ARGUMENT...
planned_rounds() { playdead drill --dry-run --json "$@" -- true | jq -r '[.plan[1:][].text] | join(" ")'; }

test_the_default_rounds_depend_on_the_cluster_and_the_start_rounds_come_last() {
  everywhere='dead-process hung-process dead-host no-quorum election flap-process flap-host all-refused all-silent all-restart'
  [ "$(planned_rounds --etcd=etcd://10.0.0.1:2379)" = "$everywhere" ]
  [ "$(planned_rounds --etcd)" = "$everywhere rolling-restart majority-down long-outage start-member-down start-alone" ]
  [ "$(planned_rounds --etcd --kinds start-alone,restore,election)" = 'restore election start-alone' ]
}

# tier: slow
test_a_setup_that_fails_or_hangs_is_an_error_and_the_service_does_not_start() {
  drill 1 --etcd --setup 'echo no schema; exit 5' -- touch /run/started
  grep -q -- '--setup failed: exit 5: no schema' drill.log
  drill 1 --etcd --setup 'sleep 100' --timeout 1s -- touch /run/started
  grep -q -- '--setup did not end' drill.log
  [ ! -e /run/started ]
  has_no_lab
}

# The lease outlasts the outage, so the agent still claims its lock when drill ends the lease.
# tier: slow
test_the_sound_agent_passes_restarts_a_long_outage_and_a_restore() {
  request='etcdctl get any -w json | jq -c .header >>/run/headers; ./works.sh'
  drill 0 --etcd --down 8s --recover-within 12s --every 500ms --request "$request" --always ./owns-its-lock.sh \
    --kinds rolling-restart,majority-down,long-outage,restore,start-member-down -- ./agent.py --ttl 60
  holds '[.rounds[1:][] | select(.code == "ok" and .exited == null and .notes == [])] | length == 5'
  holds '.rounds[2] | (.members | length) == 2 and (.members_in_use - .members | length) == 1'
  holds '.rounds[5].members == ["etcd1"]'
  [ "$(grep -c 'restarting etcd' drill.log)" = 3 ]
  # The restore has taken the term and the revision back.
  jq -es 'all(map(.raft_term), map(.revision); last < max)' /run/headers
}

# tier: slow
test_etcd_shows_a_watch_that_it_has_cancelled_after_a_long_outage() {
  drill 3 --etcd --down 6s --kinds long-outage --request http://127.0.0.1:8000/config -- \
    ./agent.py --ttl 3 --defect ignores-compaction
  holds '.rounds[1].code == "watch-cancelled"'
}

# Each request lasts long enough to span the heal. The agent is a daemon, which must have ended before the next start.
# tier: slow
test_a_request_that_waits_but_writes_nothing_does_not_show_a_first_read() {
  cat >start <<'END'
pgrep -c --full '^[^ ]*python3 ./agent.py' >>/run/survivors
setsid ./agent.py --ttl 3 --defect skips-first-read &
sleep 1000
END
  drill 3 --etcd --down 7s --kinds start-alone --request 'sleep 2; curl -f 127.0.0.1:8000' -- sh start
  holds '.rounds[1].code == "catch-up-unproven"'
  jq -es 'length >= 3 and all(. == 0)' /run/survivors
}

# etcdctl contacts every member. The agent begins with the last one, except in its first start under the fault.
# tier: slow
test_a_helper_in_the_start_script_does_not_try_the_dead_member_for_the_service() {
  cat >start <<'END'
etcdctl get config
echo >>"$PLAYDEAD_WORK/starts"
[ "$(wc -l <"$PLAYDEAD_WORK/starts")" = 3 ] || ETCD_ENDPOINTS=${ETCD_ENDPOINTS##*,},$ETCD_ENDPOINTS
exec ./agent.py --defect waits-for-first-member
END
  drill 3 --etcd --down 7s --kinds start-member-down "${agent[@]}" -- sh start
  holds '.rounds[1] | .result == "failed" and .members == ["etcd3"]'
  grep -q 'start 2 of' drill.log
}

# The helper uses every member, and the watch only those of $1.
# tier: slow
test_a_helper_does_not_stand_in_for_a_service_that_is_the_same_program() {
  cat >start <<'END'
etcdctl lock init sleep 1
ETCDCTL_ENDPOINTS=$1 exec etcdctl watch config >"$PLAYDEAD_WORK/seen"
END
  request='until grep -qx $$ "$PLAYDEAD_WORK/seen"; do etcdctl put config $$; sleep 0.3; done'
  options=(--etcd --down 9s --kinds start-member-down --every 1s --request "$request")
  drill 3 "${options[@]}" -- sh start etcd3:2379
  holds '.rounds[1] | .result == "failed" and .members == ["etcd3"]'
  drill 0 "${options[@]}" -- sh start etcd3:2379,etcd2:2379
}

# The script also overwrites the value for which the request waits.
# tier: slow
test_a_start_script_that_needs_etcd_is_restarted_and_finds_what_setup_has_made() {
  request='etcdctl put config $$; until [ "$(curl -s 127.0.0.1:8000)" = $$ ]; do sleep 0.3; done'
  ends 0 playdead drill --etcd --down 7s --recover-within 15s --kinds start-alone --every 500ms --request "$request" \
    --setup 'mkdir "$PLAYDEAD_WORK/made" && etcdctl put made yes --lease "$(etcdctl lease grant 900 | cut -d" " -f2)"' \
    -- sh -ec 'ls "$PLAYDEAD_WORK/made"; etcdctl get made --command-timeout 2s 2>&1 | grep yes || { echo no key; exit 4; }
      etcdctl put config initial; exec ./agent.py'
  says 'ok, after a restart' 'exited with code 4: no key' 'hint: ' 'drill: passed'
}

# tier: slow
test_a_service_that_starts_only_once_passes_with_the_start_rounds_accepted() {
  ends 0 playdead drill --etcd --down 6s --kinds start-member-down,start-alone,all-refused "${agent[@]}" \
    --accept start-member-down,start-alone -- sh -c 'mkdir "$PLAYDEAD_WORK/initialized" && exec ./agent.py'
  says 'UNTESTED (accepted): ' 'initialized' 'drill: passed; 2 known failures accepted; the service cannot be started twice'
}

# tier: slow
test_nothing_compacts_revokes_or_restores_on_the_users_own_cluster() {
  start_cluster
  export ETCDCTL_ENDPOINTS=10.0.0.1:2379
  etcdctl put old first
  etcdctl put old second --lease "$(etcdctl lease grant 900 | cut -d' ' -f2)"
  drill 3 --etcd --nodes nodes.toml --down 7s --kinds long-outage,restore,start-alone "${agent[@]}" -- ./agent.py
  holds '[.rounds[1:][].code] == ["unavailable", "unavailable", "ok"]'
  [ "$(etcdctl get old --rev 2 --print-value-only)" = first ]
  [ "$(etcdctl get old --print-value-only)" = second ]
}

# tier: slow
test_a_mirror_that_keeps_deleted_keys_after_a_restart_is_not_skipped() {
  sed -i 's|curl -s 127.0.0.1:8000/config|etcdctl get --prefix copy/ --print-value-only|' works.sh
  drill 3 --etcd --down 6s --timeout 15s --kinds start-alone "${agent[@]}" -- \
    sh -c 'sleep 2; exec etcdctl make-mirror --prefix config/ --dest-prefix copy/ 10.77.0.11:2379'
  holds '.rounds[1].code == "broken-after-restart"'
}

# The service registers once with each API, and then only renews both keys. It also keeps asking for the first v2 event.
# tier: slow
test_a_long_outage_ends_leases_and_v2_keys_clears_their_history_and_names_a_longer_lease() {
  cat >service <<'END'
etcdctl lease grant 61
./variants.py RegistersOnce --ttl 15 &
key=10.77.0.11:2379/v2/keys/service/my%20name
curl -sS -X PUT "$key?ttl=15"
while sleep 0.5; do
  curl -sS -X PUT "$key?ttl=15&refresh=true&prevExist=true"
  curl -sS "$key?wait=true&waitIndex=1"
done
END
  drill 3 --etcd --etcd-flag=--enable-v2 --down 5s --kinds long-outage "${agent[@]}" --out record -- sh service
  holds '.rounds[1] | .code == "keys-missing" and (.reasons[0] | test("from 2 to 0"))'
  holds '.rounds[1].notes[0] | test("TTL 61s")'
  grep -q 'outdated and cleared' record/output/2.txt
}
