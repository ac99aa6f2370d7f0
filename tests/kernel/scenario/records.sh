#!/usr/bin/env bash
# What a record contains, and what it must not contain.

source "$TESTS/kit/src/cluster.sh"
hosts 2
nodes 2
# record STEP...: like `scenario`, with a record in the directory o.
record() {
  {
    echo "steps = ["
    printf '{ %s },\n' "$@"
    echo "]"
    cat nodes.toml
  } >scenario.toml
  rm -rf o
  playdead run scenario.toml --seed 1 --privileged --out o
}

# tier: slow
test_a_fault_event_reports_the_lifetime_and_the_results_of_the_commit() {
  echo 'require-hits = false' >>nodes.toml
  check() {
    spawn 2 server python3 -c 'import signal, socket; s = socket.create_server(("", 80)); c = s.accept(); signal.pause()'
    eventually ip netns exec n1 python3 -c 'import os, socket, time
c = socket.create_connection(("10.0.0.2", 80))
os.fork() or time.sleep(600)'
    ends 0 record 'fault = "dead-process 10.0.0.2:80 --node n1 --name a"' 'heal = "all"' \
      'fault = "dead-host 10.0.0.9 --node n1 --name b --for 1m"' \
      'fault = "dead-host 10.0.0.9 --node n1 --name c --replace"' 'heal = "all"' 'partition = "n1 n2 --name d"'
    ends 0 jq -cn '[inputs | select(.event == "fault").faults[] | select(has("lease_ms") and .took_ms > 0)
    | [.name, .lease_ms, .held, .connections_ended, .replaced]]' o/events.jsonl
    says '[["a",null,true,1,[]],["b",60000,false,0,[]],["c",null,true,0,["b"]],["d",null,true,0,[]],["d",null,true,0,[]]]'
    # shellcheck disable=SC2046 # One argument per word.
    kill -9 $(
      ip netns pids n1
      ip netns pids n2
    ) || true
    eventually has_no_listener 2
  }
  check
  ends 0 record 'flap = "dead-host 10.0.0.9 --node n1 --up 1s --down 1s"'
  jq -en 'first(inputs | select(.event == "fault")).faults[0] | .held and .lease_ms == null and .replaced == []' o/events.jsonl
  sed -i 's/netns = "/via = "ip netns exec /' nodes.toml
  check
}

# tier: slow
test_a_storm_passes_credentials_to_its_command_but_does_not_record_them() {
  nodes 2 'check.command = "true"'
  printf '#!/bin/sh\necho "$@" >seen; exit 5\n' >./test
  chmod +x test
  storm() { playdead storm --nodes nodes.toml --seed 1 --privileged --quiet-end 5s "$@" -- ./test postgres://app:s3cret@db/app; }
  for options in "--out o" --json --dry-run "--dry-run --json"; do
    storm $options >>printed 2>&1 || [ $? = 5 ]
  done
  [ "$(cat seen)" = postgres://app:s3cret@db/app ]
  for file in printed o/{events.jsonl,summary.md,junit.xml,timeline.svg}; do grep -qF 'postgres://app:***@db/app' $file; done
  ends 1 grep -r s3c printed o
}

test_credentials_are_masked_in_output_logs_and_errors_before_they_are_truncated() {
  nodes 2 'log = "server.log"'
  url=postgres://app:s3cret@db/app
  ends 3 record "run = { command = 'echo $url | tee server.log', output = '$url' }" \
    "run.command = 'printf %0182d 0; echo $url'" "run.command = 'echo $url; printf %065520d 0'" \
    "pick = { as = 'x', command = 'echo $url' }" "run.command = 'echo {{x}} >seen'" \
    "expect.command = 'PGPASSWORD=s3cret false --user root:s3cret --password s3cret'"
  echo "$said" >printed
  says "PGPASSWORD=*** false --user root:*** --password ***"
  [ "$(cat seen)" = $url ]
  [ "$(cat o/output/1.txt)" = 'postgres://app:***@db/app' ]
  cmp o/output/1.txt o/logs/n1.log
  ends 1 grep -r 's3c\|3cret' printed o
  ends 2 playdead run $url
  says 'postgres://app:***@db/app'
}

test_no_file_has_the_value_of_a_secret_variable_or_the_password_of_a_client() {
  nodes 2 'log = "server.log"'
  echo 'env = { API_TOKEN = "s3cret-of-file", REGION = "harmless-1" }' >>nodes.toml
  cat >leak <<'END'
echo "login with $DB_PASSWORD, $API_TOKEN and $A_SECRET in $REGION as $SHORT_PASSWORD" | tee server.log "$PLAYDEAD_WORK/text"
printf 'a\0password=1' >"$PLAYDEAD_WORK/binary"
exit 1
END
  DB_PASSWORD=s3cret-of-caller SHORT_PASSWORD=app ends 3 record "run.command = ': redis-cli -a s3cret ping'" \
    "run.command = 'A_SECRET=s3cret-of-step sh leak'"
  echo "$said" >printed
  ends 1 grep -r s3c printed o
  for file in o/{output/2.txt,logs/n1.log,work/text,events.jsonl,junit.xml}; do
    grep -F 'login with ***, *** and *** in harmless-1 as app' $file
  done
  printf 'a\0password=1' | cmp - o/work/binary
}

test_user_text_stays_text_in_every_view() {
  sed -i '1i about = "# ![x](http://h/x.png)\\n\\n<b>"' nodes.toml
  ends 3 record "run.command = ': tests/__init__.py 2*3*4 | cat'" 'name = "]]></text>&amp;\n`a`", expect.command = "false"' \
    "run.command = 'printf \"a\\\\tb \\\\033]c\\\\nd\\\\n\"'"
  ends 0 cat o/summary.md
  says '`# ![x](http://h/x.png)  <b>`' '| `run: : tests/__init__.py 2*3*4 \| cat` |' '| `` ]]></text>&amp; `a` `` |'
  python3 - <<'EOF'
from xml.etree.ElementTree import parse
cases = list(parse("o/junit.xml").iter("testcase"))
assert cases[1].get("name").split() == ["2", "]]></text>&amp;", "`a`"], cases[1].attrib
assert "a    b \ufffd]c\nd\n" in cases[2].findtext("system-out"), cases[2].findtext("system-out")
text = "".join(parse("o/timeline.svg").getroot().itertext())
assert "]]></text>&amp; `a`" in text and "# ![x](http://h/x.png) <b>" in text, text
EOF
}

test_the_work_directory_is_kept_only_after_a_failure_and_within_its_limits() {
  cat >fill <<'END'
cd "$PLAYDEAD_WORK"
mkdir logs
echo password=s3cret >logs/a
echo hidden >logs/.a
head -c 20M /dev/zero >large
head -c 21M /dev/zero >larger
ln -s /etc/shadow link
ln -s /etc directory-link
mkfifo fifo
END
  ends 0 record "run.command = 'sh fill'"
  [ ! -e o/work ]

  ends 3 record "run.command = 'sh fill'" "expect.command = 'false'"
  [ "$(cd o/work && find . -not -type d | sort | xargs)" = './large ./logs/.a ./logs/a' ]
  [ "$(cat o/work/logs/a)" = 'password=***' ]
  cmp -n 20M o/work/large /dev/zero
  says 'some files in $PLAYDEAD_WORK were not saved: fifo,directory-link,link,larger;'

  ends 3 record "run.command = 'cd \$PLAYDEAD_WORK; touch \$(seq 250); false'"
  [ "$(find o/work -type f | wc -l)" = 200 ]
}

test_root_keeps_only_the_files_of_the_user_who_ran_the_commands() {
  source "$TESTS/kit/src/sudo.sh"
  sudoers 'tester ALL=(ALL) NOPASSWD: ALL'
  cat - nodes.toml >scenario.toml <<'END'
steps = [{ run.command = 'cd $PLAYDEAD_WORK; echo a >own; echo b >foreign; chown nobody foreign; false' }]
END
  ends 3 as_tester sudo "$PLAYDEAD" run scenario.toml --out o --privileged
  [ "$(as_tester ls o/work | xargs)" = 'foreign own' ]

  # Without --privileged, the command runs as the user, so root adds its own file from outside.
  cat - nodes.toml >scenario.toml <<'END'
steps = [{ run.command = 'echo $PLAYDEAD_WORK >where; cd $PLAYDEAD_WORK; echo a >own; until [ -e foreign ]; do sleep 0.1; done; false' }]
END
  (eventually test -s where && echo b >"$(cat where)/foreign") &
  ends 3 as_tester sudo "$PLAYDEAD" run scenario.toml --out p
  [ "$(as_tester ls p/work)" = own ]
}

# tier: slow
test_output_lines_have_their_times_and_a_background_step_its_own_duration() {
  ends 0 record \
    "name = 'writer', run = { command = 'echo early; until [ -e go ]; do sleep 0.05; done; echo late', background = true }" \
    "name = 'server', run = { command = 'echo up; sleep 600', node = 'n1', background = true, keeps-running = true }" \
    "wait.command = 'sleep 1; touch go'" "sleep = '2s'" "run.command = 'true'"
  says '1  writer: started' '2  server: started'

  # The writer's second line and its exit belong between the `touch` and the end of the sleep.
  begin_of() { jq "select(.event == \"begin\" and .step == \"$1\").ms / 1000" o/events.jsonl; }
  time_of() { awk -v line="$1" '$3 == line { print $1 }' o/output/1.timed.txt; }
  took=$(jq 'select(.event == "command" and .step == "1").took_ms / 1000' o/events.jsonl)
  jq -ne "$(time_of early) < $(time_of late) and $(begin_of 3) + 0.99 <= $(time_of late) and $(time_of late) < $(begin_of 5)"
  jq -ne "0.99 <= $took and $took < $(begin_of 5) - 0.5"
  [ ! -e o/output/5.timed.txt ]

  ends 0 cat o/summary.md
  says "| $(printf %.2f "$took") s | writer | exit code 0; last output: late |" '| server | ran until the end |'
  [[ $said != *killed* ]]
  grep -Eq '^\| 2 \|[^|]+\| ([3-9]|[0-9]{2,})\.[0-9]+ s \| server ' o/summary.md
  [ "$(grep -c '<title>.*\(server\|output: up\)' o/timeline.svg)" = 1 ]
  not grep -q '<title>2</title>' o/timeline.svg
}

test_a_fault_without_a_target_is_injected_on_its_peers() {
  ping() { echo "expect = { command = 'ping -c1 -W1 10.0.0.$1', exit = $2 }"; }
  ends 0 record 'fault = "dead-host n2 --name cut"' "$(ping 2 1)" "$(ping 1 0)" 'heal = "cut"' \
    "wait.command = 'ping -c1 -W1 10.0.0.2'"
  [ "$(jq -r 'select(.event == "fault").faults[].place' o/events.jsonl)" = n2 ]

  ends 2 record 'fault = "dead-host n2 10.0.0.9"'
  says 'only some of the peers are nodes'
  ends 2 record 'fault = "dead-host 10.0.0.9"'
  says 'the step needs a target'
  ends 2 record 'fault = "dead-host m2"'
  says 'unknown node "m2"; nodes: n1, n2'
}

test_output_that_a_full_tmpdir_has_lost_makes_the_record_incomplete() {
  mkdir /run/full
  mount -t tmpfs -o size=4k tmpfs /run/full
  not cp /dev/zero /run/full/filler
  TMPDIR=/run/full ends 1 record 'run.command = "echo lost; true"'
  says 'incomplete record in o' '$TMPDIR: No space left'
  umount /run/full
}

test_no_line_of_the_report_is_a_workflow_command() {
  printf '%s\n' 'steps = [{ sleep = "0s" }]' >'::stop-commands::x ##[error].toml'
  ends 0 playdead run ./::stop* --nodes nodes.toml
  says '\::stop-commands::x ##\[error]: passed'
}

test_junit_gets_the_steps_that_have_ended_while_a_long_one_runs() {
  echo 'steps = [{ run.command = "echo first" }, { run.command = "echo second" }, { sleep = "1h" }]' >s.toml
  "$PLAYDEAD" run s.toml --nodes nodes.toml --out o &
  eventually grep -q '^second$' o/junit.xml
  kill -KILL $!
  wait $! || [ $? = 137 ]
  grep -q 'the run did not finish' o/junit.xml
}
