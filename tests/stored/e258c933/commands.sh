#!/usr/bin/env bash
# Commands from the manual of 0.7.0. The nodes come from playdead.toml.

# Each kind, with its options and the filters.
while read -r -a fault; do
  record "${fault[@]}" --node n1 --name planned --dry-run --json
done <<'END'
dead-host n2 10.0.1.0/24 --except 10.0.0.2:22 --direction to --proto tcp --for 1m
dead-host redis://app:secret@10.0.0.2/0 --with 10.0.0.1 --connections new
dead-process n2:80 --open-connections reset --connects-to 80
hush n2:80
hung-process n2:80 --backlog 5
unreachable n2 --code net
lossy n2 --percent 20 --per-connection --seed 5
slow n2 --delay 100ms --delay-jitter 20ms --rate 1mbit --for 1m
rebooted n2
END

# A fault from its injection to its heal.
record dead-process n2:80 --node n1 --name db --for 10m --json
not is_reachable 10.0.0.2
record status --node n1 --json
record probe --node n1 --only connect --timeout 30s
record probe n2:80 --node n1 --only connect --timeout 30s --expect dead-process --json
record renew db --for 1h --node n1 --json
record heal db --node n1 --json

record partition n1 n2,n3 --name split --for 10m --json
not is_reachable 10.0.0.2
record heal split --nodes playdead.toml --json

record flap dead-process n2:80 --node n1 --inside --down 1m --up 1s --require-hits -- sh -c '! curl -so /dev/null 10.0.0.2'
record dead-host n2 --node n1 -- sh -c 'exit 7'
record explain dead-host --json
record dead-process 10.0.0.2

# A strict heal needs hits, and a fault to heal. The Ansible module puts the global options first.
inject=(dead-process n2:80 --node n1 --name strict --for 10m --strict)
playdead "${inject[@]}"
not is_reachable 10.0.0.2
record heal strict --node n1 --strict --json
playdead "${inject[@]}"
record --json --strict heal strict --netns n1
record heal strict --node n1 --strict --json
for value in 1 true Yes ON '' 0 false No OFF 2; do PLAYDEAD_STRICT=$value record heal --node n1; done

# A held fault needs hits without --require-hits.
held=(dead-process n2:80 --node n1 --inside --name held --strict)
record "${held[@]}" -- true
record "${held[@]}" -- sh -c '! curl -so /dev/null 10.0.0.2'

record probe 10.0.0.2:80 --node n1 --only connect --timeout 30s --strict
record probe 10.0.0.2:81 --node n1 --only connect --timeout 30s --strict

record quorum --timeout 30s --strict --json
echo 'nodes.n1 = { netns = "n1", check = "tcp", client-port = 81 }' >closed.toml
record quorum --nodes closed.toml --timeout 30s --strict --json

# A strict scenario refuses a step that expects nothing.
echo 'steps = [{ run = { command = "true", background = true } }]' >open.toml
record run open.toml --dry-run
record run open.toml --dry-run --strict

# These drills start no lab.
drill=(drill --request true --privileged --json --dry-run)
rounds=rolling-restart,majority-down,long-outage,restore,start-member-down,start-alone
lab=(--etcd-tls --etcd-auth --etcd-host-names --etcd-flag=--enable-v2 --etcd-flag --quota-backend-bytes=100000000)

record "${drill[@]}" --etcd --kinds "$rounds" --setup true "${lab[@]}" -- true
record "${drill[@]}" --etcd --kinds dead-process,dead-host --jobs 4 --jobs 2 -- true
record "${drill[@]}" --etcd --leads true -- true
record "${drill[@]}" n2:80 --node n1 --kinds forgotten,power-cycle -- true

# A start round needs the service's command, and --setup needs --etcd.
record "${drill[@]}" --etcd --kinds start-alone
record "${drill[@]}" n2 --node n1 --setup true -- true

playdead session --netns n1 <session.jsonl >&3

# At EOF, a strict session judges the faults that it still holds.
request='{"do":"inject","kind":"dead-host","peers":["10.0.0.9"],"name":"idle"}'
record session --netns n1 --strict <<<"$request"
PLAYDEAD_STRICT=1 record session --netns n1 <<<"$request"
