#!/usr/bin/env bash
# Checks that write a transcript of JSON lines. The tests run them with today's build, and compare the result with the
# release's own transcript in its directory, $RELEASE.
#
#   source rig.sh RELEASE [TRANSCRIPT]

export RELEASE=$TESTS/stored/$1
http_server=$TESTS/kernel/scenario/http_server.py
# The transcripts list the addresses of localhost, to which Debian's /etc/hosts adds ::1.
echo "127.0.0.1 localhost" >/run/hosts
mount --bind /run/hosts /etc/hosts
hosts 3
echo "/ 200" >/run/routes
for host in 1 2 3; do
  # Link-local addresses are random, and would appear among the peers.
  ip netns exec "n$host" sysctl -qw net.ipv6.conf.all.disable_ipv6=1
  # A remote host reports its MAC addresses.
  ip -n "n$host" link set eth0 address "02:00:00:00:00:0$host"
  spawn "$host" http /usr/bin/python3 "$http_server" 80 /run/routes
done
for host in 1 2 3; do eventually curl -s "10.0.0.$host"; done
exec 3>"${2:-/dev/null}"
cp -r "$RELEASE"/. .
source "$TESTS/stored/cgroups.sh"
source "$TESTS/stored/moved.sh"

is_reachable() { ip netns exec n1 curl -s --max-time 2 "$1" >/dev/null; }

has_no_tables() {
  local host
  for host in n1 n2 n3; do prints_nothing ip netns exec "$host" nft list tables || return; done
}

# record ARGUMENT...: runs playdead and records its exit code and JSON output.
record() {
  local code=0
  playdead "$@" >/run/stdout || code=$?
  jq -cRs --arg command "$*" --argjson code "$code" '{$command, $code, stdout: (try fromjson catch null)}' /run/stdout >&3
}

# record_cleanup ARGUMENT...: like `record heal`, for a fault that no test has used.
record_cleanup() { record heal --no-require-hits "$@" 3>&1 | sed 's/ --no-require-hits//' >&3; }

# Makes this namespace DNAT 10.96.0.1 to n2, so that a fault in n1 on 10.0.0.2 needs a companion here.
publish_service() {
  sysctl -qw net.ipv4.ip_forward=1
  ip -n n1 route add default via 10.0.0.254
  nft -f - <<'END'
table ip proxy {
  chain pre { type nat hook prerouting priority -100; ip daddr 10.96.0.1 dnat to 10.0.0.2; }
  chain post { type nat hook postrouting priority 100; ct status dnat masquerade; }
}
END
  eventually is_reachable 10.96.0.1
}

has_no_companion() { [ "$(nft list tables)" = "table ip proxy" ]; }

# companion_name NAME: the hash is FNV-1a of the name and the inode of n1, which differs in each run.
companion_name() {
  local byte hash=$((0x811c9dc5))
  for byte in $(printf '%s %s' "$1" "$(stat -Lc %i /run/netns/n1)" | od -An -v -tu1); do
    hash=$(((hash ^ byte) * 0x01000193 & 0xffffffff))
  done
  printf '%s.nat-%08x' "$1" "$hash"
}

# The names of a drill's faults and of its private cluster are random. The rules of a dry run may change.
check_commands() {
  enter_own_cgroup
  # shellcheck source=/dev/null
  source commands.sh 3>&1 >&2 | sed -E 's/drill-[0-9a-f]{8}/drill-HASH/g' | jq -c '(.. | .rules? | strings) = ""' >&3
  has_no_tables
}

# The release's rulesets can be listed, renewed and healed.
check_faults() {
  load_rules <faults.nft
  not is_reachable 10.0.0.2
  record status --netns n1 --json
  record renew leased --for 2h --netns n1 --json
  playdead status --netns n1 --json | jq -en 'input.faults[] | select(.name == "leased") | .left_ms > 3600000'
  record_cleanup leased --netns n1 --json
  record_cleanup --netns n1 --json
  has_no_tables
  eventually is_reachable 10.0.0.2
}

# A fault of the release is renewed and healed together with its companion.
check_companion() {
  local name
  name=$(companion_name natted)
  publish_service
  ip netns exec n1 nft -f natted.nft
  sed "s/natted.nat-HASH/$name/" companion.nft | nft -f -
  not is_reachable 10.96.0.1
  record status --json 3>&1 | sed "s/$name/natted.nat-HASH/g" >&3
  record renew natted --for 2h --netns n1 --json
  playdead status --json | jq -en 'input.faults | length == 2 and all(.left_ms > 3600000)'
  record_cleanup natted --netns n1 --json 3>&1 | sed "s/$name/natted.nat-HASH/g" >&3
  has_no_tables
  has_no_companion
  eventually is_reachable 10.96.0.1
}

# A lab with the release's files can be restarted with its data, and removed.
check_lab() {
  playdead lab up --etcd 1
  playdead lab exec agent -- etcdctl --endpoints etcd1:2379 put key kept
  record lab kill etcd1 --json
  rm -f /var/lib/playdead/lab/etcd1/command
  cp lab/hosts /etc/netns/lab-etcd1/
  cp lab/etcd1/* /var/lib/playdead/lab/etcd1/
  record lab start etcd1 --json
  playdead quorum --lab lab --wait 30s
  [ "$(playdead lab exec agent -- etcdctl --endpoints etcd1:2379 get key --print-value-only)" = kept ]
  record lab status --json
  record quorum --lab lab --timeout 30s --json
  record lab down --purge --json
}

# A private cluster outlives its drill if the drill's guard is killed too. Commands must then select it only by name.
check_private_lab() {
  local lab=private-drill-00000000
  playdead lab up --lab $lab
  playdead lab exec agent --lab $lab -- etcdctl --endpoints etcd1:2379 put key kept
  playdead lab kill etcd1 --lab $lab
  cp private-lab/hosts /etc/netns/$lab-etcd1/
  cp private-lab/command /var/lib/playdead/$lab/etcd1/
  record lab start etcd1 --lab $lab --json
  eventually playdead lab exec agent --lab $lab -- etcdctl --endpoints etcd1:2379 endpoint health
  [ "$(playdead lab exec agent --lab $lab -- etcdctl --endpoints etcd1:2379 get key --print-value-only)" = kept ]
  record quorum --json
  record lab down --lab $lab --purge --json
}

# A drill removes abandoned labs before it looks for etcd.
sweep_private_labs() {
  ends 1 playdead drill --etcd --etcd-binary /run/missing --privileged -- true
  says /run/missing
}

# A private cluster with TLS and host names restarts with its data. The next drill removes it once its lock is free.
check_tls_lab() {
  local file lab=private-drill-00000000
  local directory=/var/lib/playdead/$lab etcdctl=(playdead lab exec agent --lab "$lab" -- etcdctl)
  playdead lab up --lab $lab --etcd 1
  "${etcdctl[@]}" --endpoints etcd1:2379 put key kept
  playdead lab kill etcd1 --lab $lab
  cp private-lab/hosts /etc/netns/$lab-etcd1/
  cp private-lab/command $directory/etcd1/

  # One self-signed certificate stands in for all of the release's.
  openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /O=lab -addext subjectAltName=DNS:etcd1 \
    -keyout any.key -out any.crt
  while read -r file; do
    case $file in
      *.crt | *.key) install -D "any.${file##*.}" "$directory/$file" ;;
      *) install -D /dev/null "$directory/$file" ;;
    esac
  done <private-lab/files

  record lab start etcd1 --lab $lab --json
  etcdctl+=(--endpoints https://etcd1:2379 --cacert "$PWD/any.crt" --cert "$PWD/any.crt" --key "$PWD/any.key")
  eventually "${etcdctl[@]}" endpoint health
  [ "$("${etcdctl[@]}" get key --print-value-only)" = kept ]

  exec 6<$directory/agent/lock
  flock 6
  sweep_private_labs
  [ -e /run/netns/$lab-etcd1 ]
  exec 6<&-
  sweep_private_labs
  prints_nothing find /run/netns /etc/netns /var/lib/playdead -name "$lab*"
}

# The release's strict fault has recorded only retransmissions, in both families. They are no hits because it has marked
# their connections as leftovers.
check_leftovers() {
  local family
  load_rules <leftovers.nft
  record heal strict --netns n1 --strict --json
  for family in 4 6; do
    load_rules <leftovers.nft
    ip netns exec n1 nft delete set inet playdead-strict hit_leftovers$family
    record heal strict --netns n1 --strict --json
  done
  has_no_tables
}
