#!/usr/bin/env bash
# What a service of `playdead drill --etcd` gets of its user and its host.

source "$TESTS/kit/src/etcd_drill.sh"
source "$TESTS/kit/src/sudo.sh"

ip link set lo up
sudoers 'Defaults logfile=/run/sudo.log' 'ALL ALL=(ALL) NOPASSWD: ALL'

start_redis() {
  daemon redis.log redis-server --save '' --bind 127.0.0.1
  eventually redis-cli ping
}

# tier: slow
test_a_user_drills_from_a_virtualenv_beside_the_hosts_redis() {
  start_redis
  python3 -m venv --without-pip venv
  mv agent.py venv/lib/python3*/site-packages
  cat >service.sh <<'END'
redis-cli -r -1 -i 0.5 -n "$PLAYDEAD_JOB" incr "$COUNTER" >>"counts$PLAYDEAD_JOB" 2>&1 &
# This port is a member's on other addresses.
redis-cli -r -1 -i 0.5 -h ::1 -p 2379 ping &
exec python -m agent --defect pinned
END
  playdead() { as_tester env "PATH=$PWD/venv/bin:$PATH" COUNTER=beats "$PLAYDEAD" "$@"; }
  # Neither the request nor the data from Redis shows a failover.
  drill 3 --etcd --down 6s --recover-within 15s --every 1s --jobs 2 --kinds dead-process,all-refused \
    --forward 6379,2379:localhost:6379 --request 'curl -f 127.0.0.1:8000' -- sh service.sh
  drop_repeated_attempts
  holds '[.rounds[1:][].code] == ["cached", "ok"]'
  for job in 1 2; do
    [ "$(redis-cli -n $job get beats)" -gt 10 ]
    not grep -vx '[0-9]*' counts$job
  done
  has_no_lab
}

test_the_commands_get_the_callers_environment_and_root_does_not() {
  mkdir bin
  printf '#!/bin/sh\ntouch /run/work/wrong-etcd\n' | install /dev/stdin bin/etcd
  printf '#!/bin/sh\necho "$(id -un) $WORD job $PLAYDEAD_JOB [$https_proxy]"; exit 7\n' | install /dev/stdin bin/app
  caller=(as_tester env "PATH=$PWD/bin:$PATH" 'WORD=plum tree' $'BYTES=\xff\n' https_proxy=http://127.0.0.1:9)

  ends 1 "${caller[@]}" playdead drill --etcd --request true --setup 'printf %s "$BYTES" >bytes' -- app
  says 'tester plum tree job 1 []'
  cmp bytes <(printf '\xff\n')
  ends 1 "${caller[@]}" playdead drill --etcd --privileged --request true -- app
  says 'app: not found' 'do not get your PATH'
  not test -e wrong-etcd
  grep -q sudo-drill /run/sudo.log
  not grep plum /run/sudo.log
  has_no_lab
}

# tier: slow
test_drill_says_why_a_service_does_not_start() {
  start_redis
  ends 1 playdead drill --etcd --request true -- redis-cli ping
  says 'dialled 127.0.0.1:6379' 'add --forward 6379'
  ends 1 playdead drill --etcd --request true -- redis-cli -p 6380 ping
  [[ $said != *--forward* ]]
  ends 1 playdead drill --etcd --request true -- curl 127.0.0.1:2379
  says 'the members are in $ETCD_ENDPOINTS'
  ends 1 playdead drill --etcd --request true -- redis-cli -h 10.0.0.9 ping
  says '--forward LOCAL:HOST:PORT'
  ends 1 playdead drill --etcd --forward 6380 --request true -- ./agent.py
  says 'cannot connect to port 6380 of this host'
  ends 1 as_tester sudo "$PLAYDEAD" drill --etcd --request true -- python3 -m only_in_a_virtualenv
  says 'sudo has reset your PATH'
  has_no_lab
}

# A client that tries each address would wait twice as long for a repeated one.
test_a_members_name_has_each_address_once() {
  local check='[ "$(getent ahosts etcd1 | grep -c STREAM)" = 2 ]'
  playdead lab up --etcd 1
  ends 0 playdead dead-host 10.77.0.99 --node agent --inside --no-require-hits -- sh -c "$check"
  echo "steps = [{ run = { node = 'agent', command = '$check' } }]" >scenario.toml
  ends 0 playdead run scenario.toml
  playdead lab down --purge

  ends 1 playdead drill --etcd --etcd-host-names --setup "$check" --request false -- sh -c 'exit 77'
  says 'exited with code 77'
}

test_a_lab_has_the_host_name_and_no_proxy() {
  playdead lab up --etcd 1
  export http_proxy=http://127.0.0.1:9 ALL_PROXY=http://127.0.0.1:9
  health=(curl -fsS "$HOSTNAME:2379/health")
  ends 0 playdead lab exec agent -- getent ahostsv4 "$HOSTNAME"
  says 10.77.0.10
  ends 0 playdead lab exec etcd1 -- "${health[@]}"
  ends 0 playdead dead-host 10.77.0.99 --node etcd1 --inside --no-require-hits -- "${health[@]}"
  ends 0 as_tester playdead dead-host 10.77.0.99 --node etcd1 --inside --no-require-hits -- "${health[@]}"
  echo "steps = [{ run = { node = 'etcd1', command = '${health[*]}' } }]" >scenario.toml
  ends 0 playdead run scenario.toml
  playdead lab down --purge
}

test_bad_options_and_the_narrow_rule_get_one_line() {
  sudoers "tester ALL=(root) NOPASSWD: $PLAYDEAD session"
  while IFS='|' read -r code message arguments; do
    # shellcheck disable=SC2086 # The arguments are split on purpose.
    ends "$code" as_tester playdead drill --request true $arguments
    says "$message"
    [ "$(wc -l <<<"$said")" = 1 ]
  done <<'END'
4|full sudo access|--etcd -- app
2|LOCAL:HOST:PORT|--etcd --forward db:5432 -- app
2|twice|--etcd --forward 1 --forward 1:db:2 -- app
2|only to the private cluster|--etcd=etcd://127.0.0.1:2379 --forward 1 -- app
2|foreground|--etcd -- docker run -d app
2|remove --engine|--etcd --engine podman -- docker run app
END
  # Without a request, the stream of a line decides whether it is a success.
  ends 2 as_tester playdead drill --etcd -- podman run -it app
  says 'errors would count as successes'
  ends 4 as_tester playdead drill --etcd --ok '^ok' -- podman run -it app
}
