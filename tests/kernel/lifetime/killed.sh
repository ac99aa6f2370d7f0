#!/usr/bin/env bash
# What becomes of COMMAND after SIGKILL of playdead.

source "$TESTS/kit/src/cluster.sh"
hosts 2
nodes 2

# Starts a child, a daemon and a child without an environment. It then drops its own, and ignores $IGNORED.
cat >family <<'END'
sleep 900 &
(setsid sleep 901 &)
env -i sleep 902 &
trap '' "${IGNORED:-USR1}"
exec env -i sleep 903
END
family_has() { [ "$(pgrep -cf '^sleep 90[0-3]$')" = "$1" ]; }

# ends_with_playdead PLAYDEAD_COMMAND...
ends_with_playdead() {
  "$@" -- sh family &
  eventually family_has 4
  eventually pgrep -P $! -x pd-guard
  kill -KILL $!
  wait $! || true
  eventually family_has 0
  eventually not pgrep -x pd-guard
}

test_the_command_and_its_descendants_end() {
  sleep 899 &
  bystander=$!
  ends_with_playdead "$PLAYDEAD" dead-host 10.0.0.1
  ends_with_playdead "$PLAYDEAD" dead-host 10.0.0.1 --netns n2 --inside --user nobody
  kill $bystander
}

test_a_daemon_outlives_a_command_that_exits() {
  ends 7 playdead dead-host 10.0.0.1 -- sh -c 'setsid sleep 900 >/dev/null 2>&1 & echo $! >pid; exit 7'
  not pgrep -x pd-guard
  eventually family_has 1
  kill "$(cat pid)"
}

# tier: slow
test_the_command_ends_with_every_way_to_start_it() {
  source "$TESTS/kit/src/sudo.sh"
  IGNORED=TERM ends_with_playdead "$PLAYDEAD" dead-host 10.0.0.1 --after 1h
  ends_with_playdead "$PLAYDEAD" partition n1 n2 --nodes nodes.toml
  ends_with_playdead "$PLAYDEAD" dead-host 10.0.0.1 --scope command
  ends_with_playdead as_tester playdead dead-host 10.0.0.1
  sudoers 'tester ALL=(ALL) NOPASSWD: ALL'
  ends_with_playdead as_tester playdead dead-host 10.0.0.1 --netns n2 --inside
  eventually has_no_rules
}
