#!/usr/bin/env bash
# Compares the tables of docs/json.md with the real output. A new field needs a run here that prints it.
# json_fields/pages.py explains the names of the objects.
#
# On a busy machine, a drill or a flap can lack the entries that we need, so those runs are repeated until they have
# them. The output of every attempt is checked.

source "$TESTS/kit/src/cluster.sh"
source "$TESTS/kit/src/echo.sh"

# save OBJECT: keeps the documents on stdin as samples.
save() { jq -ec --arg object "$1" '{objects: ["every-document", $object], value: .}' >>samples; }

# any_verdict ARGUMENT...: the fields do not depend on whether an expectation was met.
any_verdict() { playdead --json "$@" || [ $? = 3 ]; }

# sample OBJECT ARGUMENT...
sample() { any_verdict "${@:2}" | tee last.json | save "$1"; }

# recorded OBJECT SUBCOMMAND ARGUMENT...: also keeps the events.
recorded() {
  rm -rf record
  sample "$1" "$2" --out record "${@:3}"
  jq -c '{objects: ["events-in-a-record", "events-in-a-record/\(.event)"], value: .}' record/events.jsonl >>samples
}

# around_client ARGUMENT...: prints the documents of a fault with a COMMAND, which are on stderr.
around_client() {
  ends 0 playdead --json "$@" --privileged -- bash -c 'echo >/dev/udp/10.0.0.2/7000; true'
  grep '^{' <<<"$said"
}

sample_faults() {
  local fault options
  for fault in 'dead-host 10.0.0.0/28 --except 10.0.0.3' 'partition n1 n2 --nodes nodes.toml' \
    'partition n1 n2 --nodes remote.toml'; do
    sample dry-run $fault --for 10m --dry-run
    sample injecting-faults-and-partitions $fault --for 10m --name one
    sample status status
    sample heal heal --netns n1
    playdead heal --no-require-hits --netns n2
    playdead heal --no-require-hits
  done

  playdead dead-host 10.0.0.2 --netns n1 --name one --for 10m
  sample other-subcommands/renew renew one --netns n1 --for 10m
  sample heal heal
  sample heal heal one typo --netns n1
  sample heal heal one --netns n1 --strict

  for options in 'slow 10.0.0.2 --delay 1ms --for 10m' 'dead-host 10.0.0.2 --scope command'; do
    around_client $options >both.json
    sed -n 1p both.json | save injecting-faults-and-partitions
    sed -n 2p both.json | save the-final-document
  done
  playdead dead-host 10.0.0.2 --scope command --privileged -- \
    bash -c 'echo >/dev/udp/10.0.0.2/7000; playdead status --json' | save status

  sample dry-run flap dead-host 10.0.0.2 --down 10m --up 1s --dry-run
  around_client flap dead-host 10.0.0.2 --down 10m --up 1s | save flap
  around_client flap slow 10.0.0.2 --delay 1ms --down 10m --up 1s | save flap

  sample other-subcommands/explain explain dead-host
  sample other-subcommands/doctor doctor
}

sample_probes() {
  sample probe probe 10.0.0.2:7000 --only connect,poll-connect --timeout 1m --expect alive -- true

  playdead unreachable 10.0.0.2
  sample probe probe 10.0.0.2:7000 --only connect,udp-recverr,raw-ping --timeout 1m
  playdead heal --no-require-hits

  playdead dead-host 10.0.0.2
  sample probe-without-a-peer probe --timeout 100ms
  # Without a ping, the verdict is inconclusive.
  sysctl -qw net.ipv4.ping_group_range="1 0"
  not setpriv --bounding-set -net_raw playdead probe 10.0.0.2:7000 --timeout 100ms --expect hush --json | save probe
  playdead heal --no-require-hits
}

# request DO [FIELDS]: sends a request to the session, and keeps the reply.
request() {
  jq -cn "{do: \"$1\", ${2:-}}" >&"${session[1]}"
  read -r reply <&"${session[0]}"
  echo "$1: $reply"
  jq -c --arg object "replies/$1" '{objects: ["replies", if .error then empty else $object end], value: .}' \
    <<<"$reply" >>samples
}

# request_document OBJECT DO [FIELDS]
request_document() {
  request "${@:2}"
  jq .ok.document <<<"$reply" | save "$1"
}

sample_session() {
  coproc session { playdead session; }
  request capabilities 'id: 1'
  request_document quorum quorum 'members: [{netns: "n2"}]'
  request_document probe probe 'peers: "10.0.0.2:7000", only: "connect"'

  request inject 'kind: "slow:delay=1ms", peers: "10.0.0.2", name: "slow"'
  request inject 'kind: "dead-host", peers: "10.0.0.9", name: "slow"'
  request counters 'name: "slow"'
  request count 'name: "slow", heal: false'
  request outcome 'name: "slow"'
  request_document status status
  request_document heal heal

  request inject 'kind: "dead-host", peers: "10.0.0.2", name: "damaged", for: "10m"'
  request_document other-subcommands/renew renew 'name: "damaged", for: "10m"'
  nft "flush $(nft list tables inet | grep damaged)"
  request counters 'name: "damaged"'
  request outcome 'name: "damaged"'
  request_document heal heal

  # The fault closes a connection that this shell never reads.
  exec 7<>/dev/tcp/10.0.0.2/7000
  request inject 'kind: "dead-process", peers: "10.0.0.2:7000", key: "unread"'
  request outcome 'key: "unread", heal: true, later: true'

  # The fault suppresses the close of a killed server.
  exec 7<>/dev/tcp/10.0.0.2/7000
  echo >&7
  read -ru 7
  request inject 'kind: "hush", peers: "10.0.0.2:7000", key: "hushed"'
  signal KILL 2
  eventually prints_nothing ip netns exec n2 ss -Htn state established
  request outcome 'key: "hushed", heal: true'
  exec 7>&-

  request inject 'kind: "dead-host", peers: "10.0.0.9", flap: {up: "1s", down: "10m", jitter: 10}'
  request partition 'groups: [["n1"], ["n2"]], flap: {up: "1s", down: "10m", jitter: 10}'
  local input=${session[1]}
  exec {input}>&-
  wait

  playdead session <<<'{"do": "strict"}' | jq -ec '{objects: ["replies", "replies/strict"], value: .}' >>samples
}

# The client has no timeout. A round that a pause has left untested lists no stuck connections.
sample_stuck_client() {
  recorded drill drill 10.0.0.2:7000 --jobs 2 --kinds dead-host,hung-process --down 2s --notice-within 1s --settle 1s -- \
    bash -c 'exec 7<>/dev/tcp/10.0.0.2/7000; while echo >&7 && read -ru 7; do echo ok; sleep 0.1 7>&-; done' &&
    jq -e '.rounds[1].stuck[0]' last.json
}

# The service exits at its first error, which keeps the round short.
sample_etcd_drill() {
  recorded drill drill --etcd --down 3s --kinds dead-process -- \
    sh -c 'while curl -sf etcd1:2379/version; do echo; sleep 0.2; done' &&
    jq -e '.rounds[1]' last.json
}

sample_pair_drill() {
  recorded drill drill --etcd --leads '[ "$PLAYDEAD_COPY" = copy1 ]' --ttl 1s --kinds leader-blips -- \
    sh -c 'while sleep 0.2; do curl -s etcd1:2379/version; done'
}

# A flap skips a cycle for which it wakes too late.
sample_scenario() {
  cat >scenario.toml <<'END'
steps = [
  { wait = { quorum = "all", within = "2m" } },
  { pick = { as = "victim", of = ["etcd1"] } },
  { fault = "dead-host etcd1 --node agent --name one" },
  { probe = "etcd1:2379 --node agent --only connect --timeout 100ms" },
  { heal = "one" },
  { run = { command = "sleep infinity", background = true, keeps-running = true } },
  { pause = "etcd3", for = "1ms" },
  { flap = "dead-host etcd1 --node agent --down 500ms --up 10ms --cycles 1 --no-require-hits" },
]
END
  recorded run-and-storm run scenario.toml &&
    jq -se 'map(.event) | contains(["edge", "over", "leader"])' record/events.jsonl
}

sample_lab() {
  sample 'other-subcommands/lab up' lab up
  eventually sample_scenario
  recorded run-and-storm storm --kinds pause --for 1s --every 500ms --quiet-end 1ms --seed 1
  sample run---dry-run run scenario.toml --dry-run
  sample run---dry-run storm --for 10s --dry-run
  sample run---dry-run drill 10.0.0.2:7000 --dry-run -- true

  sample 'other-subcommands/lab kill' lab kill etcd2
  sample 'other-subcommands/lab status' lab status
  sample quorum quorum --from agent
  sample quorum quorum --strict
  sample 'other-subcommands/lab down' lab down --purge
}

# tier: slow
test_the_manual_lists_exactly_the_fields_that_are_printed() {
  serve
  nodes 2
  sed 's/netns = "/via = "ip netns exec /' nodes.toml >remote.toml

  sample_faults
  sample_probes
  eventually sample_stuck_client
  sample_session
  eventually sample_etcd_drill
  sample_pair_drill
  sample_lab
  python3 -B "$TESTS/etcd/json_fields/check_output.py" <samples
}

test_the_manual_lists_the_fields_that_a_session_accepts() {
  python3 -B "$TESTS/etcd/json_fields/check_requests.py"
}
