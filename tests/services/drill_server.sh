#!/usr/bin/env bash
# `playdead drill --server` on a server that is an image, and on PostgreSQL as a user runs it.

source "$TESTS/services/rig/agent_image.sh"

install -m 755 "$TESTS/etcd/drills/redis_clients.py" .

# import_redis ENGINE...: creates localhost/redis, which writes into its own file system.
import_redis() {
  { echo /usr/bin/redis-server && ldd /usr/bin/redis-server | grep -oP '\s\K/\S+'; } |
    tar -chf /run/redis.tar --files-from - 2>/dev/null
  "$@" import --change 'ENTRYPOINT ["/usr/bin/redis-server", "--protected-mode", "no"]' - localhost/redis </run/redis.tar
}

# drill_redis ENGINE [OPTION...]: the client works only while the key of --setup exists.
drill_redis() {
  drill 0 --server "$1 run -d --rm --name db -p 6379:6379 localhost/redis --appendonly yes --appendfsync always" \
    --setup 'redis-cli -h server set key ok' --down 3s --kinds hung-process,dead-process,power-cycle "${@:2}" -- \
    /usr/bin/python3 -c 'import redis_clients as c; c.repeat(lambda: c.client.rename("key", "key"))'
  results_are 'hung-process:passed dead-process:passed power-cycle:passed'
  holds 'all(.rounds[1:][]; .down_throughout)'
}

test_the_files_of_a_container_survive_its_kills() {
  import_redis docker
  drill_redis docker
  is_clean docker

  ends 1 playdead drill --server 'docker run localhost/missing' -- true
  says 'pull the image first'
  is_clean docker
}

# tier: extra
test_the_files_of_a_container_of_podman_survive_its_kills() {
  import_redis as_user podman
  drill_redis podman
  is_clean as_user podman

  import_redis podman
  drill_redis podman --privileged
  is_clean podman
}

# tier: extra
test_the_postgresql_example_has_two_leaders_unless_it_is_fixed() {
  cp "$REPOSITORY"/examples/servers/postgresql/* .
  install "$PLAYDEAD" /run/bin/playdead
  ends 3 as_user PATH="/usr/bin:$PATH" ./drill.sh --kinds server-restart
  says 'FAILED: two leaders'
  ends 0 as_user PATH="/usr/bin:$PATH" FIXED=1 ./drill.sh --kinds server-restart,cut-and-restart,leader-blips
}
