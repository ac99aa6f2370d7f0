# shellcheck shell=bash
# The part of rig.sh for faults that refer to cgroups. Their paths and IDs differ in each run, so the recorded rules are
# templates, which are filled in for the process $program.

# Moves the script to the new cgroup $home, which scripts/isolate removes.
enter_own_cgroup() {
  cgroups=$(findmnt --first-only -nt cgroup2 -o TARGET)
  home=$(mktemp -d "$cgroups$(sed -n 's|/$||; s/^0:://p' /proc/self/cgroup)/playdead-test-XXXXXX")
  echo "$home" >>"$ISOLATE_CGROUPS"
  echo $$ >"$home/cgroup.procs"
}

cgroup_of_program() { sed -n "s|^0::|$cgroups|p" "/proc/$program/cgroup"; }

# move_program NAME: fails if a playdead process of another test removes the cgroup while it is empty.
move_program() { mkdir -p "$home/$1" && echo "$program" >"$home/$1/cgroup.procs"; }

# start_program [PRIORITY]: starts program.py in n1.
start_program() {
  enter_own_cgroup
  mkfifo /run/program.{in,out}
  ip netns exec n1 /usr/bin/python3 "$RELEASE/../program.py" "${1:-0}" </run/program.in >/run/program.out 3>&- &
  program=$!
  exec 4>/run/program.in 5</run/program.out
  query_program >/dev/null
}

# start_program_for FILE: if the file has the scope pid:PID, starts the program and fills in its PID.
start_program_for() {
  [[ $(<"$1") = *pid:PID* ]] || return 0
  start_program
  sed -i "s/pid:PID/pid:$program/" "$1"
  # A session's root client needs this for a PID scope.
  export PLAYDEAD_TRUST_CLIENT=1
}

query_program() { echo >&4 && timeout "$DEADLINE" head -n 1 <&5; }

is_program_restored() {
  [ "$(cgroup_of_program)" = "$home" ]
  prints_nothing find "$home" -mindepth 1 -type d
  query_program | jq -en 'input == {refused: false, priority: 0}'
}

# start_server CGROUP: starts a server on 10.0.0.1:7000 in a new cgroup, as a service manager does.
start_server() {
  [ -v home ] || enter_own_cgroup
  (
    program=$BASHPID
    move_program "$1"
    exec ip netns exec n1 /usr/bin/python3 "${http_server:?}" 7000 /run/routes
  ) &
  program=$!
  eventually is_server_listening
}

is_server_listening() { ip netns exec n1 ss -Hltnp sport 7000 | grep -F "pid=$program,"; }

hide_pid() { sed -E "s/pid:${program:-PID}\b/pid:PID/g"; }

# The key that tells the program from earlier processes with its PID.
program_key() {
  local started namespace
  started=$(cut -d ' ' -f 22 "/proc/$program/stat") || return
  namespace=$(stat -Lc %i /proc/self/ns/pid) || return
  printf %x $(((started << 24 | program) ^ namespace << 32))
}

# from_template FILE: a cgroup namespace hides the real level, so rules are repeated for deeper levels, as in playdead.
from_template() {
  local key id slashes=${home#"$cgroups"}/
  slashes=${slashes//[^\/]/}
  key=$(program_key)
  id=$(stat -c %i "$(cgroup_of_program)")
  sed "s/@PID@/$program/g; s/@KEY@/$key/g; s/@CGROUP_ID@/$id/" "$1" |
    HOME_PATH=${home#/sys/fs/cgroup/} jq -Rr --argjson level "${#slashes}" 'sub("@HOME@"; env.HOME_PATH)
      | if test("@LEVEL@") then range($level; $level + 8) as $each | sub("@LEVEL@"; "\($each)") else . end'
}

# nft looks up cgroups in /sys, which `ip netns exec` replaces. From 1.0.9, it rejects the statement with which some
# fixtures set the source of ICMP errors.
load_rules() {
  local edit=''
  nft --check 'table ip t { chain c { ip saddr set @th,192,32; }; }' 2>/dev/null || edit='s/ ip6? saddr set @th,[0-9,]+//'
  sed -E "$edit" | nsenter --net=/run/netns/n1 nft -f -
}

# A scoped fault of the release keeps its cgroup while other faults come and go. Healing it restores the program.
check_scope() {
  local name priority
  priority=$(<scope/priority)
  start_program "$priority"
  name=$(from_template scope/cgroup)
  eventually move_program "$name"
  # nft 1.0.6 rejects the text of the rules that match ICMP packets to flows. This check uses only TCP.
  from_template scope/rules.nft | sed -E '/ icmp(v6)? type .*@scope_(tcp|udp)/d' | load_rules

  playdead dead-host 10.0.0.9 --scope "pid:$program" --netns n1 --name other --for 1h
  [ "$(cgroup_of_program)" = "$home/$name" ]
  record_cleanup other --netns n1 --json
  record renew scoped --for 2h --netns n1 --json
  query_program | jq -en "input == {refused: true, priority: $priority}"
  eventually is_reachable 10.0.0.2
  record status --netns n1 --json 3>&1 | hide_pid >&3

  record_cleanup scoped --netns n1 --json
  is_program_restored
  has_no_tables
}

# The cgroup that the release stored with a process fault reveals a restart.
check_restart() {
  start_server first
  from_template server.nft | load_rules
  record status --netns n1 --json
  kill "$program"
  wait "$program" || [ $? = 143 ]
  eventually rmdir "$home/first"
  start_server second
  playdead status --netns n1 --json | jq -en 'input.faults[0].stale | type == "string"'
  record_cleanup server --netns n1 --json
  has_no_tables
}
