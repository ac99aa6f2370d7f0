#!/usr/bin/env bash
# Sends the endings of a fault through one entry point. Needs the helpers of tests/kit/src/sudo.sh.
#
# Each row injects KIND with a lease of LEASE seconds (0 for a held fault), sends traffic and then runs `end_ENDING`.
# Hits are required unless STRICT is false. A cell is the expected exit code, and the output must match REASON.
# A letter marks a cell that cannot occur:
#   a  drill injects no partitions, chooses its own leases and always requires hits
#   b  the fault has no lease that `renew` can change
#   c  playdead never signals a program that uses the library, so `heal` and `--replace` refuse (see replacing.sh)
#   d  a remote node is not watched, because the restart of a real host also ends its session

# Every ending, for each backend: local, the root session and remote. The library is local too, but its faults can be
# renewed and cannot be interrupted. A new way for a fault to end needs a row here.
backends() {
  cat <<'END'
ENDING   KIND      LEASE STRICT command sudo via library REASON
lasted   dead-host 0     true   0       0    0   0       .
lasted   dead-host 60    true   0       0    0   0       .
lasted   partition 60    true   0       0    0   0       .
lasted   slow      0     true   0       0    0   0       .
expired  dead-host 3     true   0       0    0   0       .
swept    dead-host 3     true   0       0    0   0       .
no_hits  dead-host 0     true   3       3    3   3       matched no (packets|traffic)
no_hits  dead-host 0     false  0       0    0   0       .
healed   dead-host 0     true   3       3    3   c       healed by a signal|removed the rules|interrupted|session (has )?(ended|exited)
healed   dead-host 60    true   3       3    3   3       ended early: .*(removed the rules|healed by a signal)|interrupted|was removed by
table    dead-host 60    true   3       3    3   3       ended early: .*removed some of the rules
chain    dead-host 60    true   3       3    3   3       ended early: .*removed some of the rules
set      dead-host 60    true   3       3    3   3       ended early: .*removed some of the rules
gate     dead-host 60    true   3       3    3   3       ended early: .*(cut short|renewed|removed some)
cut      dead-host 60    true   b       b    b   3       ended early: .*cut short
outlived dead-host 8     true   b       b    b   3       ended early: .*cut short
share    partition 60    true   3       3    3   3       ended early: .*(removed the rules|healed by a signal)
restart  dead-host 0     true   3       3    3   3       ended early: .*restarted
restart  partition 0     true   3       3    3   3       ended early: .*restarted
vanished dead-host 0     true   3       3    d   3       ended early: .*restarted
lapsed   slow      0     true   3       3    3   3       ended early: .*(stalled|stopped|in time)
lapsed   slow      0     false  3       3    3   3       ended early: .*(stalled|stopped|in time)
replaced dead-host 0     true   3       3    3   c       ended early: .*replaced
replaced dead-host 60    true   3       3    3   3       ended early: .*replaced|was removed by
moved    dead-host 0     true   3       3    3   3       ended early: .*db moved from 10.0.0.2 to 10.0.0.3
address  partition 0     true   3       3    3   3       ended early: .*moved from 10.0.0.2 to 10.0.0.3
leaked   dead-host 0     true   3       3    3   3       ended early: .*10.0.0.2:7000 .*despite the fault
leaked   dead-host 0     false  0       0    0   0       .
leaked   partition 60    true   3       3    3   3       ended early: .*10.0.0.2:7000 .*despite the fault
END
}

# The other entry points use those backends and only report the verdict, so they get a row for each verdict: tested,
# untested, ended early and lost. With the code 1, `heal` has terminated the session or run, so there is an error instead
# of a verdict. The Python and Go entry points exit with 3 for both.
other_entry_points() {
  cat <<'END'
ENDING  KIND      LEASE STRICT scenario drill drill_sudo session python go REASON
lasted  dead-host 0     true   0        0     0          0       0      0  .
lasted  partition 60    true   0        a     a          0       0      0  .
no_hits dead-host 0     true   3        3     3          3       3      3  matched no (packets|traffic)
no_hits dead-host 0     false  0        a     a          0       0      0  .
healed  dead-host 0     true   1        1     1          1       3      3  healed by a signal|removed the rules|interrupted|session (has )?(ended|exited)
table   dead-host 60    true   3        3     3          3       3      3  ended early: .*removed some of the rules
lapsed  slow      0     true   3        3     3          3       3      3  ended early: .*(stalled|stopped|in time)
lapsed  slow      0     false  3        a     a          3       3      3  ended early: .*(stalled|stopped|in time)
END
}

# The endings. The fault is in the namespace $CLIENT, and its peer is `db` in $SERVER.

in_client() { ip netns exec "$CLIENT" "$@"; }
faults() { playdead status --netns "$CLIENT" --json | jq -er ".faults | $1"; }
own_table() { echo "playdead-$(faults '.[0].name')"; }

end_lasted() { :; }
end_no_hits() { :; }
end_expired() { eventually faults 'all(.active | not)'; }
end_healed() { playdead heal --no-require-hits --netns "$CLIENT"; }
end_table() { in_client nft flush table netdev "$(own_table)"; }
end_chain() { in_client nft flush chain netdev "$(own_table)" to_peer; }
end_set() { in_client nft flush set netdev "$(own_table)" hosts4; }
end_gate() { in_client nft flush set netdev "$(own_table)" gate; }
end_cut() { playdead renew "$(faults '.[0].name')" --netns "$CLIENT" --for 1ms; end_expired; }
end_share() { playdead heal --no-require-hits --netns "$SERVER"; }
end_restart() { ip -n "$CLIENT" link del eth0; ip netns del "$CLIENT"; add_client; }
end_replaced() { playdead unreachable 10.0.0.2 --netns "$CLIENT" --name "$(faults '.[0].name')" --replace --for 1m; }
end_address() { printf 'addr %s dev eth0\n' 'del 10.0.0.2/24' 'add 10.0.0.3/24' | ip -n "$SERVER" -batch -; }
end_moved() { echo '10.0.0.3 db' >"/etc/netns/$CLIENT/hosts"; }

# A later injection deletes the tables of expired faults.
end_swept() {
  end_expired
  playdead dead-host 10.0.0.9 --netns "$CLIENT" --name later --for 1m
  faults 'map(.name) == ["later"]'
}

# After the planned end, the kernel no longer shows that the lease was cut short.
end_outlived() { end_cut; sleep "$LEASE"; }

# A test can tear a restarted node down before the heal. The holder needs time to see the new namespace.
end_vanished() { end_restart; sleep 5; ip netns del "$CLIENT"; }

end_lapsed() { stall "$entry_pid" "$CLIENT"; }

# Another program's rules rewrite the server's address around playdead's hooks. The connection outlasts the fault.
end_leaked() {
  ip -n "$SERVER" addr add 10.0.0.7/24 dev eth0
  ip -n "$CLIENT" addr add 10.0.0.8/24 dev eth0
  in_client nft 'table ip other {
    chain out { type route hook output priority -400; tcp dport 7000 ip saddr set 10.0.0.8 ip daddr set 10.0.0.7; }
    chain in { type filter hook prerouting priority -200; tcp sport 7000 ip saddr set 10.0.0.2 ip daddr set 10.0.0.1; }
  }'
  # A partition also blocks the MAC addresses.
  ip -n "$SERVER" link set eth0 address 02:00:00:00:00:07
  ip -n "$CLIENT" link set eth0 address 02:00:00:00:00:08
  ip netns exec "$SERVER" python3 -I "$TESTS/kernel/effect/member.py" server 10.0.0.7:7000 &
  members=($!)
  ip netns exec "$CLIENT" python3 -I "$TESTS/kernel/effect/member.py" client 10.0.0.1:7000 10.0.0.2:7000 &
  members+=($!)
  trap 'kill "${members[@]}"; wait' EXIT
  eventually has_ten_replies
}

has_ten_replies() { [ "$(grep -c 'server reply' client.heard)" -ge 10 ]; }

# The entry points. Each injects the fault, runs `pause` and exits with its verdict.

fault_arguments() {
  case $KIND in
    dead-host) echo -n "dead-host db --node $CLIENT" ;;
    slow) echo -n "slow db --delay 1ms --node $CLIENT" ;;
    partition) echo -n "partition $CLIENT $SERVER" ;;
  esac
  [ "$LEASE" = 0 ] || echo -n " --for ${LEASE}s"
}

# These entry points hold every fault, and other processes can change a held fault only without owner tables.
allow_changes() { [ "$LEASE" != 60 ] || export PLAYDEAD_KERNEL_LACKS=owner; }

run_command() {
  local arguments
  read -ra arguments <<<"$(fault_arguments)"
  [ "$STRICT" = true ] || arguments+=(--no-require-hits)
  "$@" "$PLAYDEAD" "${arguments[@]}" --nodes nodes.toml -- pause
}

# The client reports one error under the fault and carries on, so only the ending can fail the round.
# The fault must outlast the ending, which takes several seconds on a busy machine.
run_drill() {
  allow_changes
  { eventually grep -q 'the fault is active' log; touch ready; } &
  "$@" "$PLAYDEAD" drill db --netns "$CLIENT" --kinds "$KIND" --down 15s --settle 200ms -- \
    sh -c 'until [ -e ready ]; do echo ok; sleep 0.1; done; echo lost >&2; while echo ok; do sleep 0.1; done'
}

enter_command() { allow_changes; run_command env; }
enter_sudo() { allow_changes; run_command as_tester; }
enter_via() { sed -i 's/netns = "/via = "ip netns exec /' nodes.toml; run_command env; }
enter_drill() { run_drill env; }
enter_drill_sudo() { run_drill as_tester; }
enter_python() { PYTHONPATH=$REPOSITORY/clients/python python3 -B "$TESTS/kernel/verdict/endings/client.py"; }
enter_library() { "$TEST_BINARY" --exact verdict::endings::library_process --ignored --nocapture; }
# A Go test has one exit code for verdicts and errors.
enter_go() { go-client || return 3; }

enter_scenario() {
  local step
  step=$(fault_arguments | sed -E 's/^partition /partition = "/; t; s/^/fault = "/')
  echo "require-hits = $STRICT"$'\n'"steps = [{ $step\" }, { run.command = \"pause\" }]" | cat - nodes.toml >run.toml
  playdead run run.toml
}

enter_session() {
  local verdict=ended-early
  case $ENDING in
    lasted) verdict=tested ;;
    no_hits) verdict=untested ;;
    lapsed) verdict=lost ;;
  esac
  {
    jq -cn 'if env.KIND == "partition" then {do: "partition", groups: [[env.CLIENT], [env.SERVER]]}
      else {do: "inject", kind: (env.KIND | sub("slow"; "slow:delay=1ms")), peers: ["db"], netns: env.CLIENT} end
      | .key = "k" | if env.LEASE == "0" then . else .for = env.LEASE + "s" end'
    eventually test -s replies
    pause
    echo '{"do": "outcome", "key": "k", "heal": true, "require-hits": '"$STRICT}"
  } | playdead session >replies || true
  cat replies
  [ "$(wc -l <replies)" = 2 ] || { echo "the session has ended"; return 1; }
  jq -se --arg verdict "$verdict" '.[1].ok | .verdict == $verdict and (.problems == []) == ($verdict == "tested")
    and (.early_ends | map(.cause) | index({table: "damaged"}[env.ENDING] // env.ENDING) != null) == ($verdict | IN("ended-early", "lost"))' replies || return 9
  jq -se '.[1].ok.fails == false' replies || return 3
}

# It exits with 0 even after SIGTERM, so that its exit code cannot hide the verdict.
cat >/run/bin/pause <<'END'
#!/bin/sh
trap 'exit 0' TERM
touch ready
until [ -e ended ]; do sleep 0.05; done
END
chmod 755 /run/bin/pause
sudoers 'Defaults env_keep += PLAYDEAD_KERNEL_LACKS' "tester ALL=(root) NOPASSWD: $PLAYDEAD session"

add_client() {
  ip netns add "$CLIENT"
  ip -n "$CLIENT" link add eth0 up type veth peer name eth0 netns "$SERVER"
  printf 'link set lo up\naddr add 10.0.0.1/24 dev eth0\n' | ip -n "$CLIENT" -batch -
  printf 'link set eth0 up\naddr add 10.0.0.2/24 dev eth0\n' | ip -n "$SERVER" -batch -
}

is_ready_or_gone() { [ -e ready ] || ! kill -0 "$entry_pid"; }
is_gone() { ! kill -0 "$entry_pid"; }

# cell ENTRY CODE REASON: runs one cell in its own directory and namespaces.
cell() {
  local entry_pid code=0
  ip netns add "$SERVER"
  add_client
  mkdir -p "/etc/netns/$CLIENT"
  echo '10.0.0.2 db' >"/etc/netns/$CLIENT/hosts"
  printf 'nodes.%s = { netns = "%s" }\n' "$CLIENT" "$CLIENT" "$SERVER" "$SERVER" >nodes.toml
  (trap - ERR; "enter_$1") >log 2>&1 &
  entry_pid=$!
  eventually is_ready_or_gone
  [ -e ready ]
  [ "$ENDING" = no_hits ] || in_client bash -c 'echo >/dev/udp/10.0.0.2/9'
  "end_$ENDING"
  touch ended
  eventually is_gone
  wait "$entry_pid" || code=$?
  [ "$code" = "$2" ] || fail "the exit code is $code instead of $2"
  [ "$code" = 0 ] || grep -Eq "$3" log || fail "the output does not match: $3"
  touch passed
}

# column ENTRY: runs the entry point's cells, a few at a time, and reports all that fail.
column() {
  local code reason directory row=0 failed=0
  while read -r ENDING KIND LEASE STRICT code reason; do
    [[ $code != [a-z] ]] || continue
    export ENDING KIND LEASE STRICT CLIENT=client$((++row)) SERVER=server$row
    directory=cell-$ENDING-$KIND-$LEASE-$STRICT
    mkdir -m 777 "$directory"
    (cd "$directory" && cell "$1" "$code" "$reason") </dev/null >"$directory/steps" 2>&1 &
    [ "$row" -lt 7 ] || wait -n || true
  done < <({ backends; other_entry_points; } | awk -v entry="$1" '
    $1 == "ENDING" { split("", at); for (i = 1; i <= NF; i++) at[$i] = i; next }
    !(entry in at) { next }
    { printf "%s %s %s %s %s", $1, $2, $3, $4, $at[entry]; for (i = at["REASON"]; i <= NF; i++) printf " %s", $i; print "" }')
  wait
  for directory in cell-*; do
    [ -e "$directory/passed" ] || { failed=1; tail -n 20 "$directory"/{steps,log}; }
  done
  [ "$row" -gt 0 ]
  [ "$failed" = 0 ]
}
