#!/usr/bin/env bash
# Checks that must fail, for shell.rs. Each is on one line, which the report must name.

pipeline() { false | cat; :; }
empty_json() { true | jq -e .x; :; }
empty_json_with_more_flags() { true | jq -r --arg a b -ce .x; :; }
false_json() { jq -e .x <<<'{"x": false}'; :; }
substitution() { text=$(false; echo); echo "$text"; }
subshell() { (false; :); :; }
redirected() { { false; :; } 2>/dev/null; }
negation() { not true; :; }
negation_of_a_typo() { not no-such-program; :; }
silent_failure() { prints_nothing false; :; }
wrong_code() { ends 1 true; }
wrong_text() { ends 0 echo a; says b; }
background_job() { ends 1 true >/dev/null 2>&1 & wait; }
never_true() { DEADLINE=0 eventually sh -c 'echo attempt $((6 * 7)); false'; }

# These would wait for ever.
missing_program() { no-such-server >/dev/null 2>&1 & sleep infinity; }
missing_server() { ip netns add one; daemon /run/log ip netns exec one no-such-server; sleep infinity; }
exited_server() { daemon /run/log sh -c 'echo port $((6 * 7)) is taken; exit 1'; sleep infinity; }
missing_client_in_a_namespace() { ip netns add one; DEADLINE=9999 eventually ip netns exec one no-such-client; }
missing_client_in_a_shell() { DEADLINE=9999 eventually sh -c no-such-client; }

early_exit() { exit 0; }

sound_checks() {
  jq -e .x <<<'{"x": true}'
  not false
  prints_nothing true
  ends 3 sh -c 'echo a; exit 3'
  says a
  eventually true
  daemon /run/log sleep infinity
  wait
  kill "$daemon_pid"
  eventually not kill -0 "$daemon_pid"
}

waits_for_its_reader() {
  echo "line $((6 * 7))"
  eventually rm "$TMPDIR/line-was-read"
}
