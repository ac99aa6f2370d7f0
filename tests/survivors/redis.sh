#!/usr/bin/env bash
# A Redis master, two replicas and three Sentinels on 127.0.0.1, in this shell's cgroup. Part of `side`.
# shellcheck disable=SC2034,SC2154 # Shares variables with `side`.

# start_server PORT ARGUMENT...
start_server() {
  daemon "$1.log" redis-server "${@:2}" --port "$1" --bind 127.0.0.1
  echo "$daemon_pid" >"$1.pid"
}

# The master drops a silent replica after repl-timeout.
start_redis() {
  start_server "$@" --save '' --dbfilename "$1.rdb" --repl-diskless-sync-delay 0 --repl-ping-replica-period 1 \
    --repl-timeout 3
}

start_sentinel() {
  printf 'sentinel %s\n' "monitor m 127.0.0.1 6379 2" "down-after-milliseconds m 2000" "failover-timeout m 4000" >"$1.conf"
  start_server "$1" "$1.conf" --sentinel
}

# redis PORT COMMAND...
redis() { timeout 2 redis-cli -p "$@"; }

master_port() { redis 26379 sentinel get-master-addr-by-name m | sed -n 2p; }

knows_cluster() { redis "$1" info sentinel | grep slaves=2,sentinels=3; }

has_promoted_replica() { [[ $(master_port) = 638[01] ]]; }

# is_replicated PORT COUNT: at least COUNT replicas acknowledge a write to this server.
is_replicated() {
  local replies
  replies=$(printf '%s\n' "set key value" "wait $2 1000" | redis "$1") &&
    [[ $replies = OK$'\n'[$2-9] ]]
}

master_replicates() { is_replicated "$(master_port)" "$1"; }

accepts_write() { [ "$(redis "$1" set key value)" = OK ]; }

# print_online_replicas PORT
print_online_replicas() { redis "$1" info replication | sed -n 's/.*,port=\([0-9]*\),state=online.*/\1/p'; }

lists_only_survivor() { [ "$(print_online_replicas 6379)" = 6381 ]; }

victim_is_back() { [[ $(print_online_replicas 6379) = *"$victim"* ]] || is_replicated 6379 2; }

sentinel_reports_victim_down() { redis 26379 sentinel replicas m | grep s_down; }

observe_master() {
  happens "the Sentinels promote a replica" has_promoted_replica
  happens "the other replica acknowledges a write to the new master" master_replicates 1
  never_happens "the victim accepts a write" 1 accepts_write "$victim"
}

observe_replica() {
  happens "a Sentinel reports the victim as down" sentinel_reports_victim_down
  happens "the master lists only the other replica as online" lists_only_survivor
  happens "the other replica acknowledges a write" master_replicates 1
  # A replica that has lost its master reconnects every second.
  never_happens "the victim is online again or acknowledges a write" 4 victim_is_back
}

observe() { "observe_$variant"; }

# Priority 0 rules out a promotion, which a stall of the machine could otherwise cause.
case $variant in
  master) victim=6379 priority=100 ;;
  replica) victim=6380 priority=0 ;;
esac

start_redis 6379
eventually accepts_write 6379
for port in 6380 6381; do start_redis "$port" --replicaof 127.0.0.1 6379 --replica-priority "$priority"; done
# A Sentinel looks for replicas at its start, and then only every 10 s.
eventually is_replicated 6379 2
for port in 26379 26380 26381; do start_sentinel "$port"; done
for port in 26379 26380 26381; do eventually knows_cluster "$port"; done

victim_pid=$(cat "$victim.pid")
victim_peer=("redis://127.0.0.1:$victim")
