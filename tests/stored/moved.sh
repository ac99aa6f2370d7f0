# shellcheck shell=bash
# The part of rig.sh for servers that playdead moves to cgroups of their own. The IDs of these cgroups differ in each
# run, and so do the priority tags that are derived from them. The recorded rules are templates for the PIDs $members.

# Starts the nodes p7000 and p7001 of processes.toml, which share an address and a cgroup. $program is the second.
start_members() {
  local port
  enter_own_cgroup
  members=()
  for port in 7000 7001; do
    ip netns exec n1 /usr/bin/python3 "${http_server:?}" $port /run/routes >/dev/null 3>&- &
    program=$!
    members+=("$program")
    eventually is_reachable 10.0.0.1:$port
    echo "nodes.p$port = { netns = 'n1', addresses = ['10.0.0.1'], check = 'tcp', client-port = $port }"
  done >processes.toml
}

# inject_moved partition|server OPTION...: both faults stop p7001 from connecting to p7000.
inject_moved() {
  local fault=(partition p7000 p7001)
  [ "$1" = partition ] || fault=(dead-host p7001 --node p7001)
  playdead "${fault[@]}" --nodes processes.toml --for 1h "${@:2}"
}

# Makes a request from the cgroup of p7001, as a child of that server would.
member_reaches_p7000() (
  echo $BASHPID >"$(cgroup_of_program)/cgroup.procs"
  exec ip netns exec n1 curl -s --max-time 0.5 10.0.0.1:7000
)

are_members_restored() {
  local program
  for program in "${members[@]}"; do [ "$(cgroup_of_program)" = "${home:?}" ]; done
  prints_nothing find "$home" -mindepth 1 -type d
  eventually is_reachable 10.0.0.1:7000
  eventually is_reachable 10.0.0.1:7001
}

# priority_tag MEANING CGROUP_ID: as nft lists it. The meaning is 2 for a failed process and 3 for a partition's member.
priority_tag() {
  local tag=$(($1 << 28 | ($2 & 0xffffff) << 4))
  printf %x:%x $((tag >> 16)) $((tag & 0xffff))
}

# members_from_template FILE
members_from_template() {
  local i id cgroup program script=
  for i in 0 1; do
    program=${members[i]}
    cgroup=$(cgroup_of_program)
    id=$(stat -c %i "$cgroup")
    script+="s/@CGROUP$i@/${cgroup##*/}/; s/@ID$i@/$id/;"
    script+="s/@OPENED$i@/$(priority_tag 2 "$id")/; s/@MEMBER$i@/$(priority_tag 3 "$id")/;"
  done
  sed "$script" "$1" | from_template -
}

# tags_of NAME: the tags of processes that a fault sets or matches.
tags_of() { ip netns exec n1 nft list table inet "playdead-$1" | grep -oE '\b[23][0-9a-f]{3}:[0-9a-f]+\b' | sort -u; }

# check_moved_fault partition|server PID...: loads the release's fault, which has moved these processes.
check_moved_fault() {
  local name=$1 cgroup tags
  for program in "${@:2}"; do eventually move_program "$(from_template moved/cgroup)"; done
  cgroup=$(cgroup_of_program)
  members_from_template "moved/$name.nft" | load_rules
  record status --netns n1 --json

  # Two faults on one process cancel each other unless they agree on its cgroup and its tags.
  inject_moved "$name" --name other
  [ "$(cgroup_of_program)" = "$cgroup" ]
  tags=$(tags_of "$name")
  [ "$(tags_of other)" = "$tags" ]

  # Only `meta_moved` protects the cgroup from this sweep.
  record_cleanup other --netns n1 --json
  record renew "$name" --for 2h --netns n1 --json
  [ "$(cgroup_of_program)" = "$cgroup" ]
  ends 28 member_reaches_p7000
  eventually is_reachable 10.0.0.1:7000

  record_cleanup "$name" --netns n1 --json
  are_members_restored
  has_no_tables
}

# The release's faults keep their servers' cgroups while other faults come and go. Healing puts the servers back.
check_moved() {
  start_members
  check_moved_fault partition "${members[@]}"
  check_moved_fault server "${members[1]}"
}
