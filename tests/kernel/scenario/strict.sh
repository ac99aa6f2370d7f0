#!/usr/bin/env bash
# A scenario or storm requires hits unless the user opts out. A strict one is also refused if a step expects nothing.

source "$TESTS/kit/src/cluster.sh"
source "$TESTS/kernel/scenario/helpers.sh"

nodes 2 'check.http = "/", client-port = 8080'

test_every_kind_of_fault_step_needs_hits_unless_it_opts_out() {
  nodes 2
  for step in 'fault = "dead-host n2 --node n1' 'partition = "n1 n2' 'flap = "dead-host n2 --node n1 --down 1h --up 1s'; do
    ends 3 scenario "$step\""
    says "FAILED step 1: " "matched no packets" "--no-require-hits"
    ends 0 playdead run scenario.toml --no-require-hits
    ends 0 scenario "$step --no-require-hits\""
    ends 3 playdead run scenario.toml --strict
    ends 3 scenario "$step --require-hits\""
    ends 3 playdead run scenario.toml --no-require-hits
  done
  ends 3 scenario 'fault = "dead-host 10.0.0.8 --node n1 --no-require-hits"' 'fault = "dead-host 10.0.0.9 --node n1"'
  [[ $said = *"FAILED step 2"* && $said != *"FAILED step 1"* ]]
}

test_a_condition_that_allows_zero_hits_excuses_only_their_absence() {
  fault='fault = "dead-host 10.0.0.9 --node n1 --name idle"'
  none='expect = { hits = "idle", at-most = 0 }'
  PLAYDEAD_STRICT=1 ends 0 scenario "$fault" "$none"
  ends 0 scenario "$fault" 'heal = "all"' 'expect = { hits = "idle", at-least = 0 }'
  ends 3 scenario "$fault" "$none" 'heal = "all"' "$fault"
  says "FAILED step 4: "
  ends 3 scenario 'fault = "dead-host 10.0.0.9 --node n1 --name idle --for 1h"' "$none" \
    'run.command = "playdead heal idle --netns n1 --no-require-hits"'
  says "idle ended early"
}

test_strict_overrides_the_key_that_turns_hits_off() {
  fault='fault = "dead-process n2:8080 --node n1"'
  echo 'require-hits = false' >>nodes.toml
  ends 0 scenario "$fault"
  ends 3 playdead run scenario.toml --require-hits
  ends 3 playdead run scenario.toml --strict
  echo 'strict = false' >>nodes.toml
  PLAYDEAD_STRICT=1 ends 3 scenario "$fault"
  sed -i 's/strict = false/strict = true/' nodes.toml
  ends 3 scenario "$fault"
  says "matched no packets"
  ends 0 scenario "$fault" 'run = { node = "n1", command = "curl -s 10.0.0.2:8080", exit = 7 }'
}

test_a_step_cannot_have_the_flag() {
  for step in 'fault = "dead-host n2' 'partition = "n1 n2' 'probe = "n2:8080 --node n1'; do
    ends 2 scenario "$step --strict\""
    says '--strict is not allowed in this step; set `strict = true`'
  done
}

test_a_step_that_expects_nothing_is_refused_wherever_it_is() {
  # refused NUMBER STEP
  refused() {
    PLAYDEAD_STRICT=1 ends 2 scenario 'run.command = "touch started"' "$2"
    says "scenario.toml:3: step $1: " "a strict"
    [[ $said != *$'\n'* && ! -e started ]] || fail "$said"
    ends 2 playdead run scenario.toml --dry-run --strict
    ends 0 playdead run scenario.toml --dry-run
  }
  probe='probe = "n2:8080 --node n1 --only connect'
  for step in "$probe\"" 'run = { command = "true", background = true, output = "a", within = "1s" }'; do
    refused 2 "$step"
    refused 2.1.1 "repeat = { times = 2, steps = [{ $step }] }"
    refused 2.1.1 "one-of = [{ steps = [{ $step }] }, { steps = [{ heal = 'all' }] }]"
    refused 2.2.1 "one-of = [{ steps = [{ heal = 'all' }] }, { steps = [{ $step }] }]"
  done
  PLAYDEAD_STRICT=1 ends 2 scenario "$probe # --expect alive\""
  PLAYDEAD_STRICT=1 ends 0 scenario "$probe --expect alive\""
}

# tier: slow
test_a_storm_requires_hits_and_so_does_its_replay() {
  storm=(playdead storm --nodes nodes.toml --kinds dead-host --every 2s --for 3s --seed 1)
  ends 0 "${storm[@]}" --no-require-hits --verbose
  says "--for 3s --no-require-hits --verbose --seed 1"
  PLAYDEAD_STRICT=1 ends 3 "${storm[@]}" --no-require-hits
  says "--for 3s --no-require-hits --strict --seed 1"
  ends 3 "${storm[@]}"
  says "matched no packets"
  ends 0 "${storm[@]}" -- sh -c \
    'until [ -e "$PLAYDEAD_WORK/quiet" ]; do curl -sm 0.1 10.0.0.1:8080 10.0.0.2:8080; sleep 0.05; done'
}

test_a_storm_needs_a_quorum_check_or_a_command() {
  nodes 2 'check = "tcp", client-port = 8080'
  ends 0 playdead storm --nodes nodes.toml --dry-run
  ends 2 playdead storm --nodes nodes.toml --dry-run --strict
  says "cannot tell whether node n1 recovers"
  ends 0 playdead storm --nodes nodes.toml --dry-run --strict -- true
}
