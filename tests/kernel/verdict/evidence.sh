#!/usr/bin/env bash
# An early end stays known after its traces in the kernel are gone.

source "$TESTS/kit/src/cluster.sh"

open_session() {
  hosts 1
  coproc playdead session
  # ask REQUEST FILTER: the jq filter must be true of the result.
  ask() {
    echo "$1" >&"${COPROC[1]}"
    read -r -t "$DEADLINE" reply <&"${COPROC[0]}"
    jq -e ".ok | $2" <<<"$reply" >/dev/null || fail "$1: expected $2, got $reply"
  }
  inject() { ask '{"do":"inject","kind":"dead-host","peers":"10.0.0.1:9","name":"db","key":"'$1'","for":"'$2'"}' .name; }
  hit() { echo >/dev/udp/10.0.0.1/9; }
}

test_replacing_its_own_fault_does_not_hide_an_earlier_flush() {
  open_session
  inject flushed 1h
  hit
  nft list tables | sed 's/^/flush /' | nft -f -
  inject replaced 1h
  hit
  inject last 1h
  ask '{"do":"outcome","key":"flushed","heal":true}' '.verdict == "ended-early" and .early_ends[0].cause == "damaged"'
  ask '{"do":"outcome","key":"replaced","heal":true}' '.verdict == "tested"'
}

# tier: slow
test_a_lease_that_was_cut_short_does_not_pass_after_its_planned_end() {
  open_session
  inject short 4s
  hit
  playdead renew db --for 1ms
  playdead dead-host 10.0.0.9 --name timer --for 4s --netns n1
  has_expired() { playdead status --netns n1 --json | jq -e '.faults[0].left_ms == 0'; }
  eventually has_expired
  ask '{"do":"outcome","key":"short","heal":true}' '.verdict == "ended-early" and .early_ends[0].cause == "expired"'
}

test_a_rollback_names_the_held_fault_that_it_cannot_restore() {
  hosts 1
  playdead hush 10.0.0.1:80 --name first --hold --no-require-hits &
  eventually nft list table inet playdead-first
  ends 1 playdead hush 10.0.0.1:80 --replace --then false
  says "first stays healed"
  wait $!
  prints_nothing nft list tables
  ends 2 playdead dead-host 10.0.0.1 --name a.new-12345678
  says reserved
}

test_a_cancelled_at_injects_nothing_even_if_sudo_relays_the_output() {
  source "$TESTS/kit/src/sudo.sh"
  hosts 1
  sudoers 'Defaults log_output, iolog_dir=/run/iolog' "tester ALL=(root) NOPASSWD: $PLAYDEAD session"
  as_tester playdead dead-host 10.0.0.1 --at "$(date -ud '1 hour' +%FT%TZ)" &
  is_waiting() { readlink /proc/"$(pgrep -u root -x playdead)"/fd/* | grep timerfd >/dev/null; }
  eventually is_waiting
  kill $!
  has_exited() { ! pgrep -u root -x playdead; }
  eventually has_exited
  has_no_rules
}

test_a_renewal_does_not_hide_that_one_table_has_lost_its_lease() {
  open_session
  ask '{"do":"inject","kind":"dead-host","peers":"10.0.0.9","name":"db","key":"emptied","for":"1h"}' .name
  nft flush set netdev playdead-db gate
  ends 1 playdead renew db --for 1h
  says 'has expired'
  echo '{"do":"renew","name":"db","for":"1h"}' >&"${COPROC[1]}"
  read -r -t "$DEADLINE" reply <&"${COPROC[0]}"
  jq -e '.error' <<<"$reply"
  ask '{"do":"outcome","key":"emptied","heal":true}' '.verdict == "ended-early" and .early_ends[0].cause == "expired"'
}
