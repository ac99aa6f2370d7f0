#!/usr/bin/env bash
# Runs docs/guide.md as its reader does: in order, in one shell, as a user with sudo.
# An `sh` block must succeed silently. In a `console` block, a command follows `$ ` and continues after a backslash. It
# must print the lines below it, where `...` stands for any lines.

source "$TESTS/kit/src/cluster.sh"
source "$TESTS/kit/src/sudo.sh"

GUIDE=$REPOSITORY/docs/guide.md
# For each command: NNN.command and NNN.shown from the guide, and NNN.printed and NNN.code from the run.
STEPS=/run/steps
ETCD_3_5=$REPOSITORY/target/tools/etcd-trixie

extract_steps() {
  awk -v steps="$STEPS" '
    function begin_step() { step = sprintf("%s/%03d", steps, ++count); printf "" >(step ".shown") }
    function add_to_command(line) { print line >(step ".command"); is_continued = line ~ /\\$/ }

    /^```/ { language = substr($0, 4); if (language == "sh") begin_step(); next }
    language == "sh" && !/^sudo apt-get / { add_to_command($0) }
    language != "console" { next }
    /^\$ / { begin_step(); add_to_command(substr($0, 3)); next }
    is_continued { add_to_command($0); next }
    { print >(step ".shown") }
  ' "$GUIDE"
}

# Prints the version that each running member reports, and that of the reader's etcdctl.
print_versions() {
  local member
  for member in etcd1 etcd2 etcd3; do
    sudo playdead lab exec agent -- curl -sS -m 30 "$member:2379/version" | jq -r .etcdserver
  done
  sudo playdead lab exec agent -- etcdctl version | sed -n 's/^etcdctl version: //p'
}

run_steps() {
  local command
  for command in "$STEPS"/*.command; do
    # By then, the guide has restarted every member.
    if grep -q 'lab down' "$command"; then declare -f print_versions && echo "print_versions >$STEPS/versions 2>&1"; fi
    echo "source $command >${command%.*}.printed 2>&1; echo \$? >${command%.*}.code"
  done >/run/reader.sh
  # The clone may be in a home directory that `tester` cannot enter.
  mkdir scripts
  cp -r "$REPOSITORY/scripts/scenarios" scripts
  rm /run/bin/playdead
  cp "$PLAYDEAD" /run/bin/playdead
  chown tester "$STEPS"
  sudoers "Defaults secure_path=\"$PATH\"" 'tester ALL=(ALL) NOPASSWD: ALL'
  TMPDIR=$PWD as_tester bash /run/reader.sh </dev/null
}

# Removes what varies between runs. A packet count of 0 stays, and so does curl's error code, but not its wording.
# A member's link-local address is listed only if the agent has it in its neighbour cache.
without_measurements() {
  sed -E '
    s/^(curl: \([0-9]+\)).*/\1/
    s/^started etcd [0-9][^ ]* \(\/.+\)$/started etcd VERSION (PATH)/
    s/[0-9:]{8} etcd1/TIME etcd1/
    s/[0-9.]+ m?s\b/TIME/g
    s/\b[1-9][0-9]* (packets?|times|from)/SOME \1/g
    s/SOME packets?/SOME packets/g
    s/\b(process|term|seed|ack|id) [0-9]+/\1 N/g
    s/(hit by [a-z]+) \(pid [0-9]+\)(, [a-z]+ \(pid [0-9]+\))*/\1/
    s/, related \((fe80::[0-9a-f:]+(, )?)+\)//
    s/related \([^)]*\)/related/
    s/ +/ /g
  '
}

# Any member can lead, and any member can serve the watch of client-failover.toml.
without_chosen_members() {
  sed -E '
    s/the leader is etcd[1-3]/the leader is MEMBER/
    s/ yes etcd[1-3] [0-9]+$/ yes MEMBER TERM/
    s/(dies \(dead-[a-z]+) etcd[1-3]/\1 MEMBER/
  '
}

# When the lock scenario ends, worker A may have time to complain that it is being stopped.
without_cleanup_output() { sed -E '/^ TIME Error: exit status 1$/,$ { //!d }'; }

# The monitor polls, so an outage may begin during one of its requests. Only then does the peer send anything.
without_request_in_flight() { sed -E 's/, [12] open connections? closed;/;/; s/ and SOME from it$/ and 0 from it/'; }

# with_roles shown|printed: names each member by its side of the partition. The isolated one reports itself as the
# leader until it steps down.
with_roles() {
  local isolated
  isolated=$(sed -nE 's/^sides: (etcd[1-3]) .*/\1/p' "$STEPS"/*."$1")
  sed -E "s/$isolated/ISOLATED/g; s/etcd[1-3]/OTHER/g; /^ISOLATED itself/ s/( ISOLATED)? [0-9]+$//"
}

# normalize STEP shown|printed
normalize() {
  local text
  text=$(without_measurements <"$1.$2" | without_chosen_members | without_cleanup_output)
  case $(cat "$1.command") in
    sudo*' playdead partition '*) with_roles "$2" <<<"$text" ;;
    # The guide runs this during the partition. The order of the rows follows the names, not the roles.
    sudo*' playdead quorum') with_roles "$2" <<<"$text" | sort ;;
    sudo*' playdead flap '*) without_request_in_flight <<<"$text" ;;
    *) echo "$text" ;;
  esac
}

# matches SHOWN PRINTED
matches() {
  local line pattern=
  while IFS= read -r line; do
    if [ "$line" = ... ]; then pattern+='(.*\n)*'; else pattern+="\\Q$line\\E\\n"; fi
  done <<<"$1"
  grep -Pzq "\\A$pattern\\z" <<<"$2"
}

# The exit code that goes with the output in the guide.
expected_code() {
  if grep -qE '^(FAILED|not healthy:)' "$1.shown"; then
    echo 3
  else
    grep -oP '^curl: \(\K[0-9]+' "$1.shown" || echo 0
  fi
}

check_step() {
  local step=$1 shown printed report
  shown=$(normalize "$step" shown)
  printed=$(normalize "$step" printed)
  report=$(printf '$ %s\n' "$(cat "$step.command")" && cat "$step.printed")
  [ "$(cat "$step.code")" = "$(expected_code "$step")" ] || fail "exit code $(cat "$step.code"): $report"
  matches "$shown" "$printed" || fail "$report"$'\nThe guide shows:\n'"$(cat "$step.shown")"
  # The lines that the guide leaves out must not alarm its reader either.
  not grep -E 'warning|cannot|"level"' "$step.printed" || fail "$report"
}

# The guide as it reads under the variable. Only the two tables with a "no" change: each gets one more line.
print_strict_guide() {
  local isolated
  local cut_off='is not live (checked from agent)'
  isolated=$(sed -nE 's/^sides: (etcd[1-3]) .*/\1/p' "$GUIDE")
  sed -E "
    /^[$] sudo playdead quorum --from agent$/,/^quorum through/ {
      /^quorum through/a not healthy: etcd1 $cut_off; etcd2 $cut_off; etcd3 $cut_off
    }
    /^[$] sudo playdead quorum$/,/^quorum through/ {
      /^quorum through/a not healthy: $isolated has no quorum
    }
    # The next line is a part of the output of lab up.
    /^to remove the lab, run:$/ { n; b }
    s/sudo playdead/sudo env PLAYDEAD_STRICT=1 playdead/g
  " "$GUIDE"
}

check_guide() {
  local command
  mkdir "$STEPS"
  extract_steps
  run_steps
  for command in "$STEPS"/*.command; do check_step "${command%.*}"; done
}

# tier: slow
test_commands_print_what_the_guide_shows() {
  check_guide
}

# tier: slow
test_strict_changes_only_the_quorum_tables_that_show_a_failure() {
  print_strict_guide >/run/strict-guide.md
  [ "$(grep -c '^not healthy:' /run/strict-guide.md)" = 2 ] || fail "the guide's quorum tables have changed"
  GUIDE=/run/strict-guide.md check_guide
}

# tier: extra
test_commands_print_the_same_with_etcd_3_5() {
  [[ -x $ETCD_3_5/etcd && -x $ETCD_3_5/etcdctl ]] ||
    fail "etcd 3.5 is not in $ETCD_3_5; run scripts/provision services, or scripts/test --all"
  cp "$ETCD_3_5"/{etcd,etcdctl} /run/bin
  check_guide
  grep -qE '^started etcd 3\.5\.[0-9]+ \(/run/bin/etcd\)$' "$STEPS"/*.printed || fail "lab up did not report etcd 3.5"
  [ "$(grep -c '^3\.5\.' "$STEPS/versions")" = 4 ] || fail "not every version is 3.5: $(cat "$STEPS/versions")"
}
