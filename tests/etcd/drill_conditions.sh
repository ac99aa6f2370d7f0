#!/usr/bin/env bash
# The private cluster of `playdead drill --etcd` with TLS, authentication, host names and extra flags.

source "$TESTS/kit/src/etcd_drill.sh"

# in_lab OPTION... <SCRIPT: runs the script as the service of an unprivileged user. Its end also ends the drill.
in_lab() {
  ends 1 playdead drill --etcd --user nobody --timeout 1m --request 'sleep 60' "$@" -- sh -exc "$(cat); exit 77"
  says 'exited with code 77'
}

# tier: slow
test_the_sound_agent_passes_under_all_conditions() {
  drill 0 --etcd --every 500ms --etcd-tls --etcd-auth --etcd-host-names --down 9s --kinds hung-process --request ./works.sh -- sh -c '
    etcdctl move-leader "$(etcdctl member list | grep ", etcd1," | cut -d, -f1)" && exec ./agent.py'
  holds '.rounds[1] | .result == "passed" and .members == ["etcd1"]'
  grep -q 'moving the leadership from etcd1' drill.log
  not grep 'cannot move' drill.log
}

# The agent meets the second member's certificate only if the fault covers both addresses of the first.
# tier: extra
test_an_agent_that_expects_the_first_name_cannot_fail_over() {
  drill 3 --etcd --every 500ms --etcd-tls --etcd-host-names --down 4s --kinds dead-process --request ./works.sh --out record -- \
    ./agent.py --defect expects-first-name
  holds '.rounds[1] | .result == "failed" and .members == ["etcd1"]'
  grep -rq "etcd2:2379: .*certificate is not valid for 'etcd1'" record/output
}

# The request writes nothing before the kill, so a replay of the WAL would bring the token back.
# tier: slow
test_a_restart_loses_the_token_and_the_certificate_does_not_replace_it() {
  sed -i 's/Etcd(None)/Etcd(self.defect)/' variants.py
  drill 3 --etcd --every 500ms --etcd-tls --etcd-auth --down 4s --kinds all-restart \
    --request 'if grep -qs refused /run/agent.log; then ./works.sh; fi' -- \
    sh -c 'exec ./variants.py Poller --defect never-logs-in-again 2>/run/agent.log'
  holds '.rounds[1].result == "failed"'
  grep -q 'invalid auth token' /run/agent.log
}

# tier: slow
test_any_user_gets_in_with_the_variables_and_not_without_them() {
  chmod 700 /var/lib/playdead
  umask 077
  ETCDCTL_USER=other:secret ETCDCTL_CACERT=/missing in_lab --etcd-tls --etcd-auth --etcd-host-names <<'END'
test "$ETCD_ENDPOINTS" = etcd1:2379,etcd2:2379,etcd3:2379
etcdctl put key value
etcdctl member list | grep 'http://10.77.0.12:2380, https://etcd2:2379'
env -u ETCDCTL_USER -u ETCDCTL_PASSWORD etcdctl get key 2>&1 | grep -E 'user name is empty|permission denied'
get() { curl -fsS --cacert "$ETCDCTL_CACERT" --cert "$ETCDCTL_CERT" --key "$ETCDCTL_KEY" "$@"; }
get -4 https://etcd2:2379/version
get -6 https://etcd2:2379/version
get --connect-to ::etcd2: https://etcd1:2379/version 2>&1 | grep 'subject name'
if curl --cacert "$ETCDCTL_CACERT" https://etcd2:2379/version; then exit 1; fi
# Only a container that mounts the key reaches it as another user.
test "$(stat -c '%U %a' "${ETCDCTL_KEY%/*/*}")" = 'nobody 700'
test "$(stat -c %a "${ETCDCTL_KEY%/*}")" = 755
test "$(cd "${ETCDCTL_KEY%/*}" && echo *)" = 'ca.crt client.crt client.key'
test "$(stat -c %a "$ETCDCTL_KEY")" = 644
END
}

# tier: slow
test_a_flag_reaches_etcd_and_the_variables_of_another_cluster_do_not_reach_the_service() {
  export ETCDCTL_USER=other ETCDCTL_CACERT=/missing ETCDCTL_CERT=/missing ETCDCTL_KEY=/missing
  in_lab --etcd-flag --max-request-bytes=2000 --cacert /missing <<'END'
etcdctl put key value
etcdctl put key "$(seq 1000)" 2>&1 | grep 'request is too large'
END
}

test_bad_conditions_get_one_line() {
  refuses() {
    ends "$1" playdead drill "${@:3}" -- true
    says "$2"
    [ "$(wc -l <<<"$said")" = 1 ] || fail "more than one line: $said"
  }
  for option in --etcd-tls --etcd-auth --etcd-host-names --etcd-flag=--enable-v2; do
    refuses 2 "${option%=*} applies only to the private cluster" --etcd=etcd://127.0.0.1:2379 "$option"
    refuses 2 --etcd 127.0.0.1:1 "$option"
  done
  refuses 2 'must not contain a newline' --etcd --etcd-flag $'--name=a\nb'
  refuses 1 'not defined: -no-such-flag' --etcd --etcd-tls --etcd-flag --no-such-flag
}
