#!/usr/bin/env bash
# keepalived on n1..n3, in order of priority, and a client on n4. Each node serves its name over HTTP. Part of `side`.
# shellcheck disable=SC2034,SC2154 # Shares variables with `side`.

virtual_address=10.0.0.100

start_node() {
  mkdir "n$1"
  echo "n$1" >"n$1/index.html"
  spawn "$1" httpd busybox httpd -f -h "n$1"
  cat >"n$1.conf" <<END
vrrp_instance service {
  version 3
  interface eth0
  virtual_router_id 1
  priority $((250 - 50 * $1))
  advert_int 0.5
  virtual_ipaddress {
    $virtual_address/24
  }
}
END
  spawn "$1" keepalived keepalived --dont-fork --log-console --no-syslog --vrrp --use-file "$PWD/n$1.conf" \
    --pid "$PWD/n$1.pid" --vrrp_pid "$PWD/n$1-vrrp.pid"
  eventually grep "Entering BACKUP STATE" "/run/n$1-keepalived.log"
}

# answers CLIENT NODE: the node answers the client's request to the virtual address.
answers() { [ "$(ip netns exec "$1" curl --silent --max-time 1 "http://$virtual_address")" = "$2" ]; }

print_owners() {
  local node
  for node in "$@"; do
    [ -z "$(ip -n "$node" address show to "$virtual_address")" ] || echo "$node"
  done
}

# is_only_owner NODE OTHER...
is_only_owner() { [ "$(print_owners "$@")" = "$1" ]; }

observe() {
  # A backup that receives no advertisements takes the address after 2 s.
  never_happens "the victim answers at the virtual address" 4 answers n4 "$victim"
  happens "only the survivor with the higher priority holds the virtual address" is_only_owner "$successor" n3
  happens "that survivor answers the client at the virtual address" answers n4 "$successor"
  happens "that survivor answers the other survivor at the virtual address" answers n3 "$successor"
}

hosts 4
# Without health checks, `partition --isolate` cuts the victim off from the client too, as the switch does.
nodes 4
for i in 1 2 3; do start_node "$i"; done
eventually is_only_owner n1 n2 n3
eventually answers n4 n1

case $variant in
  master) victim=n1 successor=n2 ;;
  backup) victim=n2 successor=n1 ;;
esac
victim_port=p${victim#n}
victim_peer=("$victim" --nodes nodes.toml)
