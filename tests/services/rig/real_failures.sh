#!/usr/bin/env bash
# Causes real failures and judges a client under them, without playdead. Part of examples.sh, which sets the limits.
#
# A log has lines of the form `MILLISECONDS ok|error TEXT`. Two kinds of TEXT identify concurrent operations:
#   worker ID    ends an operation of that thread and begins its next one
#   request ID   ends the request that began with the line `MILLISECONDS start request ID`

now_ms() { echo $((${EPOCHREALTIME//[!0-9]/} / 1000)); }

# stamp LABEL: prints `MILLISECONDS LABEL LINE` for each line.
stamp() {
  local line
  while read -r line; do echo "$((${EPOCHREALTIME//[!0-9]/} / 1000)) $1 $line"; done
}

# send_requests: requests request_url five times a second, without waiting for earlier requests.
send_requests() {
  local id=0
  while sleep 0.2; do
    id=$((id + 1))
    {
      echo "$(now_ms) start request $id"
      if curl --fail --silent --output /dev/null "$request_url"; then result=ok; else result=error; fi
      echo "$(now_ms) $result request $id"
    } &
  done
}

# start_client N VARIANT CLIENT_HOST LOG
start_client() {
  command_of "$1" "$2"
  if [ -z "$request_url" ]; then
    ip netns exec "n$3" "${command[@]}" > >(stamp ok >>"$4") 2> >(stamp error >>"$4") &
  else
    spawn "$3" service "${command[@]}"
    eventually ip netns exec "n$3" curl --fail --max-time 5 "$request_url"
    request_url=$request_url ip netns exec "n$3" bash -c "$(declare -f now_ms send_requests); send_requests" >>"$4" &
  fi
  disown
}

# is_working LOG: ten successes give a pool the time to start all of its workers.
is_working() { [ "$(grep -c '^[0-9]* ok ' "$1")" -ge 10 ]; }

# judge LOG FAILED_AT REPAIRED_AT: prints the outcome. A client that fails over has noticed the failure, even without an
# error. The limits also apply to each request and each worker, so that the successes of others cannot hide a hang.
judge() {
  sort -s -n -k 1,1 "$1" | awk -v failed="$2" -v repaired="$3" -v notice="${notice_within}000" \
    -v recover="${recover_within}000" '
    function check_operation(start, end) {
      if ((end < repaired ? end : repaired) - (start > failed ? start : failed) > notice) hung = 1
      if (start <= repaired && end - repaired > recover) stuck = 1
    }
    BEGIN { last = failed }
    $3 == "request" || $3 == "worker" {
      if ($4 in started) check_operation(started[$4], $1)
      if ($2 == "start" || $3 == "worker") started[$4] = $1; else delete started[$4]
    }
    $1 < failed { next }
    $2 == "error" && $1 - failed <= notice { reported = 1 }
    $2 == "ok" && !resumed {
      if ($1 - last > gap) gap = $1 - last
      last = $1
      resumed = $1 >= repaired && $1 - repaired <= recover
    }
    END {
      for (id in started) check_operation(started[id], repaired + recover + 1)
      noticed = !hung && (reported || (resumed && gap <= notice))
      recovered = resumed && !stuck
      print noticed ? (recovered ? "pass" : "recover") : (recovered ? "notice" : "notice+recover")
    }'
}

# has_recovered LOG: from the last failure.
has_recovered() { [[ $(judge "$1" "$failed_at" "$repaired_at") != *recover ]]; }

is_empty() { prints_nothing ip netns pids "n$1"; }

# A process may exit between the listing and the signal.
signal_all() { ip netns pids "n$2" | xargs -r kill "-$1" 2>/dev/null || true; }

kill_all() { signal_all KILL "$1"; is_empty "$1"; }

# The bridge port of nN.
port_of() {
  local index
  index=$(ip -n "n$1" -j link show eth0 | jq '.[0].link_index')
  ip -j link show master br0 | jq -r ".[] | select(.ifindex == $index).ifname"
}

# Replaces nN with a new namespace that has the same addresses and no sockets.
reboot_host() {
  local mac
  mac=$(ip -n "n$1" -j link show eth0 | jq -r '.[0].address')
  ip netns delete "n$1"
  add_host "$1"
  ip -n "n$1" link set eth0 address "$mac"
}

# cause FAILURE N: returns when the failure has ended.
cause() {
  local port
  port=$(port_of "$2")
  failed_at=$(now_ms)
  case $1 in
    dead-process) eventually kill_all "$2"; sleep "$down"; start_server "$2" ;;
    hung-process) signal_all STOP "$2"; sleep "$down"; signal_all CONT "$2" ;;
    dead-host) ip link set "$port" nomaster; sleep "$down"; ip link set "$port" master br0 ;;
    power-cycle)
      # As in drill, the server hangs first. Its kernel acknowledges requests and accepts reconnects, which leaves
      # nothing to retransmit.
      signal_all STOP "$2"; sleep "$down"
      ip link set "$port" nomaster; eventually kill_all "$2"; sleep 1
      reboot_host "$2"; start_server "$2" ;;
  esac
  eventually is_ready "$2"
  repaired_at=$(now_ms)
}

# really_fail N: appends `FAILURE=OUTCOME` to real-default and real-fixed, without using playdead.
really_fail() {
  local failure variant
  for failure in dead-process hung-process dead-host power-cycle; do
    start_client "$1" default 6 "$failure-default.log"
    start_client "$1" fixed 7 "$failure-fixed.log"
    for variant in default fixed; do eventually is_working "$failure-$variant.log"; done
    cause "$failure" "$1"
    until has_recovered "$failure-default.log" && has_recovered "$failure-fixed.log"; do
      [ "$(now_ms)" -le $((repaired_at + recover_within * 1000)) ] || break
      sleep 0.2
    done
    eventually kill_all 6
    eventually kill_all 7
    for variant in default fixed; do
      echo "$failure=$(judge "$failure-$variant.log" "$failed_at" "$repaired_at")" >>"real-$variant"
    done
  done
}
