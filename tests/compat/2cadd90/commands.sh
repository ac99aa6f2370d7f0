#!/usr/bin/env bash
# Command lines for release 2cadd90. The nodes come from playdead.toml.

add_host 4
ip netns exec n4 sysctl -qw net.ipv6.conf.all.disable_ipv6=1

start_program
{
  record dead-process n2:80 --scope "pid:${program:?}" --node n1 --name scoped --for 10m --json
  query_program | jq -c '{refused}' >&3
  record probe n2:80 --node n1 --only connect --timeout 30s --expect alive --json
  record status --node n1 --json
  record renew scoped --for 20m --node n1 --json
  record heal scoped --node n1 --json
} 3>&1 | hide_pid >&3
is_program_restored

get=(curl -so /dev/null 10.0.0.2)
record_held dead-process n2:80 --node n1 --inside --scope command --require-hits --name scoped --json -- "${get[@]}"
record_held slow n2 --delay 1ms --node n1 --inside --scope command --name scoped --json -- true
record dead-process n3:80 --node n1 --inside --scope command --require-hits -- "${get[@]}"
record dead-host n2 --node n1 --scope command --for 10m
record dead-host n2 --node n1 --scope everything --for 10m
record partition n1 n2 --scope command -- true
record dead-process n2:80 --node n1 --inside --require-hits -- "${get[@]}"
record partition n1 n3 --node n1 --inside -- "${get[@]}"

for peer in 10.0.0.2:2181,10.0.0.3:2181/kafka 'host=10.0.0.2,10.0.0.3 port=1,2 password=secret' \
  'app:secret@tcp(10.0.0.2:3307)/db' 'mongodb://10.0.0.2/db?compressors=snappy,zlib' localhost:6379 n2 followers; do
  record dead-process "$peer" --node n1 --name peers --dry-run --json
done
record dead-process n2 --nodes stores.toml --node app --name ports --dry-run --json
record dead-host n1 --with n3,leader --node n1 --name with --dry-run --json
record dead-host 10.0.0.9 --node n1,n2 --name listed --for 10m --json
record heal listed --node n1,n2 --json
record dead-host 10.0.0.9 --pid "$(</run/n1.pid),$(</run/n2.pid)" --name listed --dry-run --json 3>&1 |
  sed -E 's/pid [0-9,]+/pid PID/g' >&3
record dead-host 10.0.0.9 --node n1 --name reserved.new-0123abcd

# Without a target, :PORT is the local server.
ip netns exec n1 playdead dead-process :80 --name local --dry-run --json | jq -cn input >&3

# Identical held faults coexist, and --replace takes over a held one.
playdead dead-host 10.0.0.9 --node n1 --privileged -- playdead dead-host 10.0.0.9 --node n1 --privileged -- \
  playdead status --node n1 --json | jq -cn '{held: [input.faults[].held]}' >&3
playdead dead-host 10.0.0.9 --node n1 --name held --hold --json >holder.json &
holder=$!
eventually test -s holder.json
record unreachable 10.0.0.9 --node n1 --name held --replace --for 10m --json
wait $holder
record heal held --node n1 --json

record partition leader followers --name split --dry-run --json
record partition --isolate n1,n3 --name split --dry-run --json
record partition --isolate http://10.0.0.1 --name split --dry-run --json
record partition 10.0.0.1 n2,10.0.0.3 --name split --dry-run --json
record partition --isolate n1 --nodes stores.toml --name split --dry-run --json
record quorum --from n1,n3 --timeout 30s --json
record storm --kinds dead-host,partition --for 20s --every 5s --seed 1 --require-hits --dry-run --json -- true
# The steps of a storm depend on timing, and its replay command repeats the path of the binary.
PLAYDEAD=/run/bin/playdead record_held storm --kinds dead-host --for 5s --every 1s --seed 1 --quiet-end 1m --json -- \
  sh -c 'until [ -e "$PLAYDEAD_WORK/quiet" ]; do sleep 0.05; done' 3>&1 | jq -cn 'input | del(.documents[].steps)' >&3
record explain forgotten --json
record explain power-cycle --json
