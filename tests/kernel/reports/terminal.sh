#!/usr/bin/env bash
# What a user sees at a terminal, and what Ctrl-C does there.

source "$TESTS/kit/src/cluster.sh"
hosts 2
nodes 2 'check.command = "true"'
export TERM=xterm
unset NO_COLOR CLICOLOR CLICOLOR_FORCE CI
escape=$'\e'

# on_terminal CODE COMMAND_LINE: like `ends`. $said has the terminal's carriage returns and control sequences.
on_terminal() { ends "$1" script -qefc "stty cols 100; $2" screen < <(sleep infinity); }

# type_after TEXT KEYS
type_after() {
  eventually grep -q "$1" screen
  printf '%b' "$2"
}

# is_stopped_by_ctrl_c COMMAND_LINE: at an interactive shell, Ctrl-C ends a loop of this command in its first round.
is_stopped_by_ctrl_c() {
  rm -f screen rounds
  echo 'echo round >>rounds; echo "is ready"; [ "$(wc -l <rounds)" != 1 ] || exec sleep 600' >client
  ends 0 script -qfc 'exec as_tester env PS1=prompt: bash --norc -i' screen < <(
    type_after prompt: "for i in 1 2; do $1 -- sh client; done\n"
    type_after 'is ready' '\003'
    eventually is_prompt_back
    echo 'exit 0'
  )
  [ "$(cat rounds)" = round ] || fail "$said"
  has_no_rules
}

is_prompt_back() { sed -n '/is ready/,$p' screen | grep prompt:; }

test_ctrl_c_heals_and_then_ends_a_shell_loop() {
  source "$TESTS/kit/src/sudo.sh"
  is_stopped_by_ctrl_c 'playdead dead-host 10.0.0.1'
  is_stopped_by_ctrl_c 'playdead dead-host 10.0.0.1 --after 10m'
  sudoers 'tester ALL=(ALL) NOPASSWD: ALL'
  is_stopped_by_ctrl_c "sudo $PLAYDEAD dead-host 10.0.0.1"
  is_stopped_by_ctrl_c 'playdead dead-host 10.0.0.1 --netns n2 --inside'
}

test_only_a_ctrl_c_that_ends_in_130_kills_playdead() {
  cat >returncode.py <<'END'
import os, pty, signal, subprocess, sys

sender, script = sys.argv[1:]
master, slave = pty.openpty()
command = ["setsid", "--ctty", os.environ["PLAYDEAD"], "dead-host", "10.0.0.1", "--privileged", "--", "sh", "-c", script]
playdead = subprocess.Popen(command, stdin=slave, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL)
playdead.stdout.readline()
os.write(master, b"\x03") if sender == "terminal" else playdead.send_signal(signal.SIGINT)
print(playdead.wait())
END
  [ "$(python3 returncode.py terminal 'echo; exec sleep 600')" = -2 ]
  [ "$(python3 returncode.py program 'echo; exec sleep 600')" = 130 ]
  [ "$(python3 returncode.py terminal 'trap "exit 7" INT; echo; while sleep 0.1; do :; done')" = 7 ]
  prints_nothing nft list tables
}

test_lines_start_at_the_left_while_sudo_has_the_terminal_in_raw_mode() {
  source "$TESTS/kit/src/sudo.sh"
  sudoers 'tester ALL=(ALL) NOPASSWD: ALL'
  echo 'until [ -e finish ]; do sleep 0.05; done' >client
  (eventually grep -q 'waiting for the command' screen && touch finish) &
  on_terminal 0 'as_tester playdead dead-host 10.0.0.1 --netns n2 --inside --after 1s --for 100ms --no-require-hits -- sh client'
  says 'active in n2' 'waiting for the command'
  not grep -qv $'\r$' <<<"$said"
}

# tier: slow
test_verdicts_are_coloured_only_on_a_terminal_and_without_no_color() {
  cat - nodes.toml >scenario.toml <<<'steps = [{ run.command = "true" }, { expect.command = "printf \"\\033[5m\"; false" }]'
  on_terminal 3 'playdead run scenario.toml --privileged'
  says "${escape}[32mok${escape}[0m" "${escape}[31mFAILED${escape}[0m"
  [[ $said != *"${escape}[5m"* ]]
  on_terminal 0 'playdead quorum --nodes nodes.toml'
  says "${escape}[32myes${escape}[0m"
  on_terminal 0 'playdead dead-host 10.0.0.1 --privileged --no-require-hits -- true'
  says "${escape}[33mwarning${escape}[0m"
  on_terminal 0 'TERM=dumb CLICOLOR_FORCE=1 playdead doctor | cat'
  says "${escape}[32mok${escape}[0m"

  on_terminal 0 'TERM=dumb env -u CI playdead doctor'
  [[ $said != *"$escape"* ]] || fail "$said"
  for line in 'NO_COLOR=1 playdead doctor' 'playdead doctor | cat' 'playdead doctor --json'; do
    for environment in '' CI=true; do
      on_terminal 0 "$environment $line"
      says ok
      [[ $said != *"$escape"* ]] || fail "$environment $line: $said"
    done
  done
}

# tier: slow
test_a_storm_draws_no_spinner_over_its_command() {
  echo 'until [ -e "$PLAYDEAD_WORK/quiet" ]; do echo working; sleep 0.3; done' >client
  storm='storm --nodes nodes.toml --kinds dead-host --every 1s --for 3s --privileged --no-require-hits'
  on_terminal 0 "NO_COLOR=1 playdead $storm -- sh client"
  says working 'storm: passed'
  [[ $said != *"$escape"* && $said != *'to replay'* ]] || fail "$said"
}

test_tips_appear_after_a_failure_or_with_verbose_and_a_gap_appears_once() {
  lossy='lossy 10.0.0.1 --percent 100 --per-connection --privileged'
  connect='timeout 1 bash -c "exec 3<>/dev/tcp/10.0.0.1/80"'
  ends 0 playdead $lossy -- sh -c "$connect; true"
  [[ $said != *--seed* ]] || fail "$said"
  ends 7 playdead $lossy -- sh -c "$connect; exit 7"
  says 'use --seed'
  ends 0 playdead $lossy -v -- sh -c "$connect; true"
  says 'use --seed'

  cat - nodes.toml >scenario.toml <<<'steps = [{ fault = "hung-process 10.0.0.1:80 --node n2 --no-require-hits" }]'
  for arguments in 'run scenario.toml' 'hung-process 10.0.0.1:80 --no-require-hits '{'-- true','--hold --for 10ms','--for 10ms'}; do
    ends 0 playdead $arguments
    [[ $(grep -c 'still executes requests' <<<"$said") = 1 && $said != *--seed* ]] || fail "$arguments: $said"
  done
}

test_a_missing_separator_is_named() {
  advice='to run a command, put `--` before it'
  while read -r code arguments; do
    ends "$code" playdead $arguments
    says "$advice"
  done <<'END'
1 dead-host 10.0.0.1 true
2 dead-host 10.0.0.1 --for 1s sleep 5
2 dead-host 10.0.0.1 ./test
2 dead-host --netns n1 ./test
2 dead-process 10.0.0.1:80 sh test
2 partition --nodes nodes.toml n1 n2 sh test
2 drill 10.0.0.1:80 sh client
END
  for arguments in 'dead-process sh' 'dead-process 10.0.0.1 --name sh' 'dead-process 10.0.0.1:80 sh -- true' \
    'dead-host 10.0.0.1 sh --for x'; do
    ends 2 playdead $arguments
    [[ $said != *"$advice"* ]] || fail "$said"
  done
  prints_nothing nft list tables
}

test_a_no_break_space_is_named() {
  space=$'\xc2\xa0'
  for step in "sleep${space}= '1s'" "${space}${space}sleep = '1s'" "sleep =${space}'1s'" "fault = 'dead-host${space}n1'" \
    "fault = 'dead-host n1${space}--node n2'"; do
    printf '%s\n[[steps]]\n%s\n' "$(cat nodes.toml)" "$step" >scenario.toml
    ends 2 playdead run scenario.toml
    says 'the invisible character \u{a0}'
  done
  echo "nodes.n1 = {${space}netns = 'n1' }" >pasted.toml
  ends 2 playdead status --nodes pasted.toml
  says 'pasted.toml:1: ' 'the invisible character \u{a0}'
  ends 2 playdead dead-host 10.0.0.1 "--for${space}1s"
  says 'the invisible character \u{a0}'

  echo "nodes.n1 = { bogus = 1 } # harmless${space}here" >pasted.toml
  ends 2 playdead status --nodes pasted.toml
  [[ $said != *invisible* ]] || fail "$said"
}
