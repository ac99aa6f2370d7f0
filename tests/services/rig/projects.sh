#!/usr/bin/env bash
# Helpers for the scripts of `Machine::run_script`, which start a Compose project in the working directory.

# Podman is slow to answer every lookup, so playdead must not find it.
ln -s "$(command -v docker)" "$(command -v sh)" "$(command -v sudo)" /run/bin
playdead() { PATH=/run/bin "$PLAYDEAD" "$@"; }

compose() { DOCKER_CONFIG=/run/docker-config docker-compose -p test "$@"; }
trap '[ $? = 0 ] || compose logs --tail 10' EXIT

# project IMAGE: starts the services on stdin. `*base` has that image, this machine's programs and the working directory.
project() {
  local path volumes="/usr/bin:/bin:ro"
  for path in /usr /etc/{alternatives,passwd,group,java-*} "$PWD"; do volumes+=", $path:$path:ro"; done
  docker tag localhost/etcd "localhost/$1"
  {
    echo "x-base: &base { image: localhost/$1, volumes: [$volumes], tmpfs: /tmp, working_dir: $PWD, stop_signal: SIGKILL }"
    echo services:
    sed 's/^/  /'
  } >compose.yaml
  compose up -d >/run/compose.log 2>&1 || fail "$(cat /run/compose.log)"
}

# steps 'OPTION...' STEP...: runs a scenario on the project. Each step is the inside of a TOML table.
steps() {
  { echo "steps = ["; printf '{ %s },\n' "${@:2}"; echo "]"; } >/run/steps.toml
  # shellcheck disable=SC2086 # The options are split on purpose.
  playdead run /run/steps.toml --compose . --seed 1 --privileged $1
}

first_process() { docker inspect --format '{{.State.Pid}}' "test-$1-1"; }

# The process that the start script of a service waits for.
server_process() { pgrep --parent "$(first_process "$1")"; }

# inside SERVICE COMMAND...: runs a command in the network of a service.
inside() { nsenter --net --target "$(first_process "$1")" "${@:2}"; }

address_of() { docker inspect --format '{{.NetworkSettings.Networks.test_default.IPAddress}}' "test-$1-1"; }
