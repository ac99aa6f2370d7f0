#!/usr/bin/env bash
# Helpers for the tests of --scope. Needs those of echo.sh. Clients run in the script's own namespace.

source "$TESTS/kit/src/hold.sh"

declare -A pids
CLIENT=$(cat "$TESTS/kernel/scope/client.py")
# The unprivileged user may be unable to search the caller's PATH.
PATH=/run/bin:/usr/sbin:/usr/bin
export HEALTHY='echo connected echo connected echo echo'

# The script gets its own cgroup, so that it sees only its own scopes.
cgroups=$(findmnt -nt cgroup2 -o TARGET | sed -n 1p)
home=$(mktemp -d "${cgroups}$(sed -n 's|^0::/*|/|p' /proc/self/cgroup)/playdead-test-XXXXXX")
chmod 755 "$home"
chmod 777 .
echo "$home" >>"$ISOLATE_CGROUPS"
echo $$ >"$home/cgroup.procs"
ip addr add fd00::fe/64 dev br0 nodad
ln -s /proc/1/ns/net /run/netns/n0

has_no_scopes() { prints_nothing find "$home" -name 'playdead-scope-*'; }
cgroup_of() { sed -n 's/^0:://p' "/proc/$1/cgroup"; }

# client NAME HOST...: starts client.py. Its PID is ${pids[NAME]}.
client() {
  rm -f "$1".*
  mkfifo -m 666 "$1.in"
  ${as:-} python3 -Ic "$CLIENT" "$@" &
  pids[$1]=$!
  eventually test -e "$1.ready"
}

# reports NAME EXPECTED [NAME EXPECTED]...: lets the clients use their sockets at the same time.
reports() {
  local all=("$@") i
  for ((i = 0; i < $#; i += 2)); do echo "${all[i + 1]}" >"${all[i]}.in"; done
  while [ $# -gt 0 ]; do
    wait "${pids[$1]}"
    [ "$(cat "$1.out")" = "$2" ] || fail "${context:-}: $1 sees \"$(cat "$1.out")\" instead of \"$2\""
    shift 2
  done
}

# only_the_program_sees EXPECTED "HOST..." KIND ARGUMENT...
only_the_program_sees() {
  local context="${*:3}"
  # shellcheck disable=SC2086 # One argument per host.
  { client program $2; client bystander $2; }
  hold "${@:3}" --scope "pid:${pids[program]}"
  reports program "$1" bystander "$HEALTHY"
  release
  has_no_scopes
}

# publish: DNATs 10.9.9.9:7000 and [fd09::9]:7000 to n2, as a container engine does for a published port.
publish() {
  ip addr add 10.9.9.9/32 dev lo
  ip addr add fd09::9/128 dev lo nodad
  ip -n n2 route add default via 10.0.0.254
  ip -n n2 route add default via fd00::fe
  eventually ping -c1 -W1 -I fd09::9 fd00::2
  nft -f - <<END
table inet engine {
  chain output { type nat hook output priority -100
    ip daddr 10.9.9.9 dnat ip to 10.0.0.2; ip6 daddr fd09::9 dnat ip6 to fd00::2; }
}
END
}

masquerade() {
  nft add chain inet engine postrouting '{ type nat hook postrouting priority 100; }'
  nft add rule inet engine postrouting ct status dnat masquerade
}
