#!/usr/bin/env bash
# Command lines for release 27cbf08. The nodes come from playdead.toml.

record dead-host 10.0.0.0/24 --except 10.0.0.3,10.0.0.2:22 --netns n1 --name spared --for 1m --json
record status --netns n1 --json
record renew spared --for 2m --netns n1 --json
record probe 10.0.0.3:80 --netns n1 --only connect --timeout 30s --expect alive --json
record heal spared --netns n1 --json
record dead-process 0.0.0.0/0:80 '[::/0]:80' --netns n1 --name every-host --json
record probe 10.0.0.2:80 --netns n1 --only connect --timeout 30s --expect dead-process --json
record heal missing --netns n1 --json
record heal every-host --netns n1 --json
record dead-host n2 --node n1 --direction from --name inbound --json
record heal n2 --node n1 --json

record dead-host --peers-from peers.txt --netns n1 --name listed --json
record probe --fault listed 10.0.0.2:80 --netns n1 --timeout 200ms --json
record unreachable 10.0.2.1 --peers-from - --netns n1 --name listed --replace --json <peers.txt
record dead-host --peers-from missing.txt --netns n1
record heal --netns n1 --json
record hung-process postgres://user:secret@10.0.0.2,10.0.0.3:80/db --node n1 --dry-run --json
record dead-process 10.0.0.2:80 --open-connections keep --node n1 --name kept --json
record lossy n3 --percent 2.5% --per-connection --seed 5000000000 --node n1 --name lossy --json
record dead-host --node n2 --name itself --json
record dead-process :80 --node n3 --name own-port --json
record status --json
record heal --nodes playdead.toml --json
record rebooted leader --node n1 --dry-run --json
record dead-host 10.0.0.2 --netns n1 --name reserved.nat-0123abcd
PLAYDEAD_REQUIRE_TARGET=1 record dead-host 10.0.0.2 --dry-run

shape=(--delay 20ms --delay-jitter 5ms --rate 1mbit --reorder 1 --duplicate 2 --corrupt 3 --mtu 1400)
record slow n2 "${shape[@]}" --except n2:22 --node n1 --dry-run --json
record_held slow 10.0.0.9 "${shape[@]}" --node n1 --name slow --for 50ms --json
record_held slow 10.0.0.9 --delay 1ms --node n1 --name slow --json -- true
record slow n2 --delay 1ms --node n1 --require-hits --privileged -- ip netns exec n1 curl -so /dev/null 10.0.0.2
record slow n2 --delay 1ms --node n1 --up 1s --down 1s --cycles 1 --seed 1 --jitter 5 --dry-run --json
record slow n2 --node n1

record dead-host 10.0.0.9 --node n1 --after 10ms --for 1m --name later --json
record heal later --node n1 --json
record_held dead-host 10.0.0.9 --node n1 --after 10ms --name later --privileged --json -- \
  sh -c 'until ip netns exec n1 nft list tables | grep -q later; do sleep 0.05; done'
record_held dead-host 10.0.0.9 --node n1 --after 1h --json -- true
record dead-host 10.0.0.9 --node n1 --after 1h --require-hits -- true
record_held dead-host 10.0.0.9 --node n1 --for 1h --name bounded --json -- sh -c 'exit 7'
record_held dead-host 10.0.0.9 --node n1 --for 50ms --hold --name bounded --json
record flap dead-host n2 --node n1 --up 10ms --down 2s --cycles 1 --seed 1 --jitter 5 --json

record partition n1 n2,n3 --one-way --name split --json
record status --nodes playdead.toml --json
record heal split --nodes playdead.toml --json
record partition --isolate leader --seed 1 --dry-run --json
record quorum --from n1 --timeout 30s --json
record quorum --check n1=http:80/ --check n3=none --timeout 30s --json
record quorum --nodes checks.toml --timeout 30s --json
record dead-host 10.0.0.9 --nodes other-keys.toml --node n1 --dry-run --json
record storm --kinds dead-host,partition,slow,lossy --for 20s --every 5s --seed 1 --dry-run --json -- true

# The names of a drill's faults are random.
{
  record drill n2:80 --node n1 --dry-run --json -- true
  record drill n2:80 --node n1 --inside --kinds slow,power-cycle,forgotten --delay 10ms --down 2s --notice-within 1s \
    --recover-within 5s --ok up --error down --judge lines --settle 100ms --timeout 10s --allow-restart \
    --except 10.0.0.3 --dry-run --json -- true
} 3>&1 | sed -E 's/drill-[0-9a-f]{8}/drill-HASH/g' >&3
record drill n2:80 --node n1 --inside --kinds dead-process --down 5s --settle 100ms --judge exit-code --json -- \
  curl -so /dev/null 10.0.0.2
record doctor --netns n1
record explain slow --json
record dead-host 10.0.0.2 --duration 1s
