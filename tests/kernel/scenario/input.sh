#!/usr/bin/env bash
# Scenario and nodes files as people write them, and the limits on their size.

source "$TESTS/kit/src/cluster.sh"
hosts 3
nodes 3

test_crlf_and_a_byte_order_mark_change_nothing() {
  cat - nodes.toml >lf.toml <<'EOF'
steps = [
  { expect.command = """
! echo LOST | grep -q LOST
""" },
  { expect = { command = "echo a; echo b", output = '''a
b''' } },
]
EOF
  sed 's/$/\r/' lf.toml >crlf.toml
  sed 's/$/\r/' crlf.toml >twice.toml
  {
    printf '\xef\xbb\xbf'
    cat crlf.toml
  } >bom.toml
  iconv -t UTF-16 crlf.toml >wide.toml
  for file in lf crlf twice bom wide; do
    ends 3 playdead run $file.toml --seed 1 --json
    jq -en 'input | (.failed | length == 1) and (.failed[0] | test("^step 1 .line 2.*exit code 1"))' <<<"$said"
  done
  printf '[nodes.a]\r\nnetns = "n1"\r\ncheck.command = """\r\n! echo LOST | grep -q LOST\r\n"""\r\n' >nodes.toml
  becomes '^a:[a-z]+/no '
}

test_a_node_outside_the_nodes_table_is_never_dropped_silently() {
  with() { {
    head -2 nodes.toml
    printf '%s\n' "$@"
  } >other.toml; }
  partition="playdead partition --isolate n1 --nodes other.toml --dry-run"
  for table in node Nodes ndoes; do
    with "[$table.n3]" 'netns = "n3"'
    ends 2 $partition
    says "other.toml:3: unknown table [$table.n3]; did you mean [nodes.n3]?"
  done
  for table in n3 spare.n3; do
    with "[$table]" 'netns = "n3"'
    ends 0 $partition
    says "other.toml:3: ignoring the table [${table%.*}]"
  done
  with '[node]' 'version = 22' '[modes.fast]' 'level = 1' '[tool.db]' 'container = "db"' 'image = "x"' '[[steps]]' 'sleep = "1s"'
  ends 0 $partition
  [[ $said != *"ignoring the table"* ]]
}

test_variables_may_have_spaces_and_templates_reach_the_shell() {
  template='{{range .X}}{{json .}}{{else}}{{println}}{{end}}{{ end }}'
  ends 0 scenario 'pick = { as = "x", of = "n1" }' 'pick = { as = "y", command = "echo n2" }' \
    "run.command = \"echo '{{ x }} {{ y }} $template' >seen\""
  [ "$(cat seen)" = "n1 n2 $template" ]
  for wrong in '{{victm}}' '{{ victm }}'; do
    ends 2 scenario 'run.command = "touch started"' 'pick = { as = "victim", of = "n1" }' "run.command = 'echo $wrong'"
    says "{{victm}} is undefined"
  done
  [ ! -e started ]
  ends 0 scenario 'pick = { as = "victim", of = "n1" }' "run.command = \"echo '{{ inventory_hostname }}' >seen\""
  says "is left unchanged"
  [ "$(cat seen)" = '{{ inventory_hostname }}' ]
}

# tier: slow
test_pick_takes_a_harmless_word_whole_and_refuses_the_rest() {
  pick() { scenario "pick = { as = 'x', command = 'cat value' }" 'run.command = "echo {{x}} >seen"'; }
  for value in 42 etcd1:2379,etcd3:2379 '[fd00::1]:80' "$(seq -s , 300)"; do
    printf 'noise\n%s\r\n\n' "$value" >value
    ends 0 pick
    [ "$(cat seen)" = "$value" ]
  done
  rm seen
  for value in '' 'a b' '-n' '$(id)' 'a;id' '*'; do
    printf '%s\n' "$value" >value
    ends 1 pick
    says "must print one word"
  done
  seq -s , 2000 >value
  ends 1 pick
  says "more than 4096 bytes"
  ends 1 scenario "pick = { as = 'x', command = 'echo n1; exit 4' }"
  says "exit code 4"
  [ ! -e seen ]
}

# tier: slow
test_the_output_of_a_command_is_not_held_in_memory() {
  cat - nodes.toml >big.toml <<'EOF'
steps = [
  { run = { command = "echo first; head -c 100000000 /dev/zero; echo last", output = "last" } },
  { pick = { as = "x", command = "head -c 100000000 /dev/zero; echo; echo 42" } },
  { run.command = "awk '/VmHWM/ { print $2 }' /proc/$PPID/status >peak; readlink /proc/$$/fd/2 >kind" },
]
EOF
  ends 0 playdead run big.toml --seed 1 --privileged --out o
  [ "$(cat peak)" -lt 96000 ]
  [ "$(stat -c %s o/output/1.txt)" = 100000011 ]
  ends 1 grep memfd kind
}

test_an_oversized_expansion_is_refused_within_a_memory_cap() {
  ulimit -v 1000000
  long="{ run.command = ': $(printf %020000d 0)' }"
  ends 2 scenario "repeat = { times = 1000000, steps = [$long] }"
  says "more than 64 MiB"
  ends 2 scenario "repeat = { times = 1000, steps = [{ repeat = { times = 1000, steps = [$long] } }] }"
  says "more than 64 MiB"
  ends 2 scenario 'pick = { as = "x", of = "ab" }' \
    'repeat = { times = 99, steps = [{ pick = { as = "x", of = "{{x}}{{x}}" } }] }'
  says "larger than 4 MiB"
  for i in $(seq 200); do echo "nodes.m$i = { addresses = ['10.1.0.$i'], check = 'etcd' }"; done >>nodes.toml
  ends 2 playdead storm --nodes nodes.toml --kinds partition --every 1s --for 24h --dry-run
  says "exceed 64 MiB"
}

test_a_step_may_continue_on_the_next_line_and_its_errors_say_what_to_write() {
  ends 0 scenario $'fault = \'\'\'dead-host 10.0.0.9 \\\n  --node n1 --no-require-hits\'\'\''
  ends 2 scenario 'sleep = 5'
  says "the unit is missing; use e.g. 5s"
  ends 2 scenario 'run = "true"'
  says '{ command = "true" }'
}

test_errors_number_a_step_as_the_run_does() {
  nested() { scenario 'sleep = "1ms"' "repeat = { times = 1, steps = [{ sleep = '1ms' }, { one-of = [{ steps = [{ $1 }] }] }] }"; }
  ends 3 nested 'run.command = "false"'
  says "step 2.1.2.1.1 (line 3)"
  ends 0 playdead run scenario.toml --seed 1 --dry-run --json
  jq -en 'input.plan[-1].step == "2.1.2.1.1"' <<<"$said"
  ends 1 nested 'pick = { as = "x", command = "false" }'
  says "step 2.1.2.1.1 (line 3)"
  ends 2 nested 'run.command = 3'
  says "scenario.toml:3: step 2.1.2.1.1: run.command: "
  ends 2 nested 'kill = "{{x}}"'
  says "scenario.toml:3: step 2.1.2.1.1: {{x}} is undefined"
  ends 2 nested 'kill = "n9"'
  says "scenario.toml:3: step 2.1.2.1.1: kill: unknown node"
}

test_a_printed_value_may_be_a_pid_a_port_or_a_duration() {
  spawn 1 sleeper sleep 1000
  picks=('pick = { as = "pid", command = "cat /run/n1.pid" }' 'pick = { as = "port", command = "echo 80" }'
    'pick = { as = "time", command = "echo 30s" }' 'pick = { as = "node", command = "echo n2" }')
  for fault in 'n2 --node n1 --scope pid:{{pid}}' 'n2 --pid {{pid}}' '{{node}}:{{port}} --node n1 --for {{time}}'; do
    ends 0 scenario "${picks[@]}" "fault = 'dead-host $fault --name cut --no-require-hits'" 'heal = "cut"'
  done

  # Other mistakes are still found before the first step.
  for fault in 'n2 --node n1 --scope pid:{{pid}} --bogus' 'n2 --node n9 --scope pid:{{pid}}' '{{node}} --node n9'; do
    ends 2 scenario 'run.command = "touch /run/started"' "${picks[@]}" "fault = 'dead-host $fault'"
    [ ! -e /run/started ]
  done
}
