#!/usr/bin/env bash
# Command lines for release cef9f62. The nodes come from playdead.toml.

record dead-host n2,n3 --netns n1 --with 10.0.0.1 --connections new --name gone --for 1m --json
record list --netns n1 --json
record renew gone --for 2m --netns n1 --json
record probe --fault gone --netns n1 --timeout 200ms --json
record verify 10.0.0.2 --fault gone --netns n1 --timeout 200ms --json
record heal n2 --netns n1 --json
record heal missing --netns n1 --json
record heal --json
record heal n2 n3 --everywhere --json

record dead-process http://10.0.0.2:80/path --connects-to 5432 --open-connections reset --node n1 --name refused --json
record verify n2:80 --node n1 --only connect --timeout 30s --expect dead-process --json
record probe n2:80 --node n1 --only connect --timeout 30s --expect alive --brief
record hung-process n2:80 --backlog 3 --node n1 --name hung --replace --json
record unreachable 10.0.1.0/24 --code net --proto ip --node n1 --name routed --json
record lossy n3 --percent 2.5% --per-connection --seed 7 --node n1 --name lossy --json
record hush n3:80 --then true --node n1 --name hushed --json
record --nodes playdead.toml dead-host n3 --name on-the-peer --allow-lockout --json
record status --json
record heal --nodes playdead.toml --json
record rebooted n3 --node n1 --dry-run --json
record dead-host 10.0.0.2 --node n1 --require-hits --json -- true

record flap dead-host n2 --node n1 --up 10ms --down 2s --cycles 1 --seed 1 --jitter 5 --json
record lossy n2 --percent 5 --node n1 --up 1s --down 1s --cycles 1 --seed 1 --per-connection --dry-run --json

record partition n1 n2,n3 --one-way --name split --json
record heal split --compose playdead.toml --json
record partition --split bridge --seed 1 --dry-run --json
record quorum --from n1 --timeout 30s --json
record storm --kinds dead-host,partition --for 20s --every 5s --seed 1 --dry-run --json -- true
record doctor --netns n1
record explain hush --json
record dead-process 10.0.0.2
