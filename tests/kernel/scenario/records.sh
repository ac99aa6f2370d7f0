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

test_a_fault_event_reports_the_lifetime_and_the_results_of_the_commit() {
  check() {
    spawn 2 server python3 -c 'import socket; s = socket.create_server(("", 80)); c = s.accept(); input(c[0].recv(1))'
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
