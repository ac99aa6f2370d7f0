#!/usr/bin/env bash
# Command lines for release 08086de, except those that docs/do/upgrading.md lists as changed.

# The `ssh` key starts this stand-in, which requires the configuration file and runs the command in a namespace.
cat >/run/bin/ssh <<'END'
#!/bin/sh
[ "$1" = -F ] && [ -f "$2" ] || exit 255
until case $1 in root@*) true ;; *) false ;; esac; do shift; done
host=${1#root@}
shift
exec ip netns exec "$host" sh -c "$*"
END
chmod +x /run/bin/ssh
touch ssh.cfg

record --netns n1 --json dead-host 10.0.0.2 10.0.0.3 --with 10.0.0.1 --direction to --proto tcp --name gone --for 1m
record --netns n1 --json status
record --netns n1 --json renew gone --for 2m
record --netns n1 --json verify gone --timeout 200ms
record --netns n1 --json verify --timeout 200ms gone --peer 10.0.0.3:80
record --netns n1 --json verify --peer 10.0.0.2 --timeout 200ms --request 'PING\r\n' --from n1
record --netns n1 verify --peer 10.0.0.9:80
record --netns n1 verify missing
record --netns n1 --json heal gone --wait 5s
record --netns n1 verify --peer 10.0.0.2:80

record --netns n1 --json dead-process 10.0.0.2:80 --open-connections keep --name kept
record --netns n1 --json probe 10.0.0.2:80 --only connect --timeout 30s --expect dead-process
record --netns n1 probe 10.0.0.2:80 --only connect --timeout 30s --expect alive
record --netns n1 --json hung-process 10.0.0.2:80 --backlog 3 --name hung --replace
record --netns n1 --json unreachable 10.0.1.0/24 --code net --name routed
record --netns n1 --json lossy 10.0.0.3 --percent 2.5 --per-connection --seed 7 --name lossy
record --netns n1 --json hush 10.0.0.3:80 --then true --name hushed
record --netns n1 --json rebooted 10.0.0.3 --dry-run
record --netns n1 --json heal --all
record --netns n1 deadhost 10.0.0.2 --privileged -- sh -c 'exit 7'

record --netns n1 --json flap --up 10ms --down 2s --cycles 1 --seed 5000000000 --jitter 5 dead-host 10.0.0.2
record flap --name hush --percent 5 --netns n1 --replace --up 1s --down 1s --seed 1 --per-connection --json --dry-run \
  --cycles 1 lossy 10.0.0.2

record --nodes nodes.toml --json partition n1 n2,n3 --name split
record --nodes nodes.toml --json heal split
record --nodes nodes.toml --json partition --isolate n2 --seed 1 --dry-run
record --nodes nodes.toml --json quorum --timeout 30s
record --nodes ssh.toml --json partition n1 n2 --name remote --for 1m
record --nodes ssh.toml --json status
record --nodes ssh.toml --json heal remote
record --nodes ssh.toml --node n1 doctor

record --nodes nodes.toml --json explain hush
record --netns n1 --json lab status
record lab --nodes nodes.toml status --node n1
record --container db --pid 1 generate completions bash
record dead-process 10.0.0.2
