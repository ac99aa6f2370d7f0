#!/usr/bin/env bash
# The shell side of forms.rs.

source "$TESTS/kit/src/cluster.sh"

# write_transcript RELEASE CHECK FILE
write_transcript() {
  source "$TESTS/stored/rig.sh" "$1" "$3"
  "check_$2"
}

test_the_nodes_and_peers_files_of_every_release_open() {
  hosts 4
  cd "$TESTS/stored" || exit
  for file in 08086de/nodes.toml {cef9f62,27cbf08,2cadd90}/playdead.toml 2cadd90/stores.toml; do
    ends 0 playdead dead-host n2 --node n1 --nodes $file --dry-run
    says 10.0.0.2
  done
  ends 0 playdead dead-host tls ssh --node n1 --nodes 27cbf08/other-keys.toml --dry-run
  says 10.0.0.2 10.0.0.3
  ends 0 playdead quorum --nodes 27cbf08/checks.toml
  says consul cockroachdb patroni nats sentinel live
  ends 0 playdead dead-host --peers-from 27cbf08/peers.txt --netns n1 --dry-run
  says 10.0.0.2 10.0.0.3 10.0.1.0/24
}

test_a_fault_that_has_recorded_no_hits_is_healed_but_does_not_pass() {
  source "$TESTS/stored/rig.sh" cef9f62
  load_rules <faults.nft
  not is_reachable 10.0.0.2
  ends 3 playdead heal --netns n1
  says 'healed leased' 'has no readable record of its hits'
  has_no_tables
}

test_the_ssh_keys_become_a_via_that_starts_beside_the_nodes_file() {
  source "$TESTS/stored/rig.sh" 08086de
  printf '%s\n' '#!/bin/sh' 'echo "in $PWD with $*" >&2; exit 255' >/run/bin/ssh
  chmod +x /run/bin/ssh
  mkdir rig
  mv ssh.toml rig
  ends 1 playdead status --nodes rig/ssh.toml
  says 'in /run/work/rig with -T -oBatchMode=yes' '-F ssh.cfg'
}

# scenario_runs RELEASE CODE: every step runs. With 3, the run then fails, but only for lack of evidence.
scenario_runs() {
  source "$TESTS/stored/rig.sh" "$1"
  start_program_for scenario.toml
  local code=0
  playdead run scenario.toml --privileged --json >result.json || code=$?
  [ $code = "$2" ] || fail "exit code $code: $(<result.json)"
  jq -en 'input.failed | all(test("`keeps-running = true`|--no-require-hits"))' result.json
  has_no_tables
}

# tier: slow
test_the_scenario_of_08086de_runs() { scenario_runs 08086de 0; }

# tier: slow
test_the_scenario_of_cef9f62_runs() { scenario_runs cef9f62 0; }

# tier: slow
test_the_scenario_of_27cbf08_runs() { scenario_runs 27cbf08 0; }

# tier: slow
test_the_scenario_of_2cadd90_runs() { scenario_runs 2cadd90 3; }

# tier: slow
test_the_scenario_of_f8d0fa19_runs() { scenario_runs f8d0fa19 3; }

# tier: slow
test_the_scenario_of_8a23b548_runs() { scenario_runs 8a23b548 3; }

# tier: slow
test_the_scenario_of_a590abc7_runs() { scenario_runs a590abc7 0; }

test_a_step_may_have_its_options_first_and_spell_deadhost() {
  hosts 2
  echo 'nodes = { n1.netns = "n1", n2.netns = "n2" }
    steps = [{ fault = "--node n1 deadhost n2" }, { flap = "--up 1s --name slow --down 1s dead-host n1 --node n2" }]' >scenario.toml
  ends 0 playdead run scenario.toml --dry-run
  says 'in n1' '# slow in n2'
}
