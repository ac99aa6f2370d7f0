#!/usr/bin/env bash
# Runs `playdead drill --etcd` with the agent of examples/agent, and reads its report.

source "$TESTS/kit/src/cluster.sh"

install -m 755 "$TESTS"/../examples/agent/*.* "$TESTS/etcd/drills/variants.py" .

# drill CODE ARGUMENT...: other tests run beside this one, so it has one job unless the arguments ask for more.
drill() { drill_by_default "$1" --jobs 1 "${@:2}"; }

# The proxy does not exist, so a command that uses it fails.
drill_by_default() {
  local code=0
  http_proxy=http://127.0.0.1:9 https_proxy=http://127.0.0.1:9 \
    playdead drill --json "${@:2}" >drill.json 2>drill.log || code=$?
  [ "$code" = "$1" ] || fail "drill exits with $code instead of $1: $(cat drill.log drill.json)"
}

holds() { jq -e "$1" drill.json >/dev/null || fail "not true: $1: $(cat drill.log drill.json)"; }

# On a busy machine, a drill with several jobs may repeat a round. This keeps only the attempt that has the verdict.
drop_repeated_attempts() {
  if grep -q 'will run again with 1 job' drill.log; then fail "the jobs share something: $(cat drill.log)"; fi
  jq '.rounds |= map(select(.hint // "" | contains("drill repeats the round") | not))' drill.json >verdicts.json
  mv verdicts.json drill.json
}

# results_are 'KIND:RESULT ...': a kind whose turns agree appears once.
results_are() {
  local results
  results=$(jq -r '.rounds[1:][] | select(.result != "skipped") | "\(.kind):\(.result)"' drill.json | uniq | xargs)
  [ "$results" = "$1" ] || fail "results: $results: $(cat drill.log drill.json)"
}

has_no_lab() {
  prints_nothing ip netns list && ! compgen -G '/etc/netns/*' && ! compgen -G '/var/lib/playdead/*' &&
    ! pgrep -f -- '--initial-cluster-token=private-drill|agent\.py'
}

# The members n1 to n3, which this namespace reaches.
start_cluster() {
  hosts 4
  nodes 3 'check = "etcd"'
  for i in 1 2 3; do start_etcd $i 3 --pre-vote; done
  becomes 'n1:yes/yes n2:yes/yes n3:yes/yes leader:n[123]'
}

# Creates ./snap, which runs a command in another cgroup. It needs --privileged.
install_snap() {
  local elsewhere
  elsewhere=$(findmnt -nt cgroup2 -o TARGET | sed -n 1p)/playdead-test-$RANDOM$RANDOM.scope
  echo "$elsewhere" >>"$ISOLATE_CGROUPS"
  mkdir "$elsewhere"
  printf '%s\n' '#!/bin/sh -e' "echo 0 >$elsewhere/cgroup.procs" 'exec "$@"' | install /dev/stdin snap
}
