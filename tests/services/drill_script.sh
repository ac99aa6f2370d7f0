#!/usr/bin/env bash
# Drills of a service whose start script runs a container.

source "$TESTS/services/rig/agent_image.sh"

brief=(--etcd --down 6s --recover-within 15s --every 500ms --request ./works.sh)

has_left_nothing() {
  is_clean "$@" && prints_nothing find "${TMPDIR:-/tmp}" -maxdepth 1 -name 'playdead-run-*'
}

test_an_unchanged_script_runs_its_container_in_the_drill() {
  import_agent docker
  printf '# caf\xe9\ndocker version >/dev/null\ndocker run --name app localhost/agent "$@" >/dev/null 2>&1\n' >inner.sh
  echo 'sh inner.sh "$@"' >start.sh
  drill 3 "${brief[@]}" --kinds dead-process,start-member-down --out record -- sh start.sh --defect waits-for-first-member
  results_are 'dead-process:passed start-member-down:failed'
  [ "$(grep -c '"start"' record/events.jsonl)" = 1 ]
  has_left_nothing docker
}

# tier: extra
test_an_unchanged_script_runs_rootless_podman() {
  import_agent as_user podman
  echo 'exec podman --log-level error run localhost/agent --ttl 5' >start.sh
  drill 0 --etcd --leads ./is-leader.sh --kinds leader-frozen -- sh start.sh
  holds '.rounds[0] | .code == "ok" and .takeover_ms > 3000'
  has_left_nothing as_user podman
}

test_the_options_carry_their_values_through_sudo() {
  import_agent docker
  echo 'echo $PLAYDEAD_CONTAINER_OPTIONS >options; sudo docker run $PLAYDEAD_CONTAINER_OPTIONS localhost/agent' >start.sh
  drill 0 "${brief[@]}" --etcd-tls --etcd-auth --kinds dead-process -- sh start.sh
  results_are dead-process:passed
  not grep lab-password options
  grep -qP -- '--volume=\S+/work:z ' options
  has_left_nothing docker
}

test_a_call_that_cannot_work_is_refused_with_the_cure() {
  import_agent docker
  ends 2 playdead drill "${brief[@]}" -- sh -c 'docker run -p 8000:8000 localhost/agent 2>/dev/null'
  says '`docker run -p` cannot work' "container's own port" '--engine none'
  ends 2 playdead drill "${brief[@]}" -- sh -c 'docker run $PLAYDEAD_CONTAINER_OPTIONS --restart always localhost/agent'
  says --allow-restart
  ends 2 playdead drill --etcd --leads true -- sh -c 'docker run --name app localhost/agent'
  says 'two containers'
  for engine in docker /usr/bin/docker; do
    ends 2 playdead drill --server "cd . && $engine run \$PLAYDEAD_CONTAINER_OPTIONS localhost/agent" -- true
    says 'begin --server with `docker run`'
  done
  has_left_nothing docker
}

# tier: extra
test_the_engine_option_chooses_the_calls_that_drill_completes() {
  import_agent docker
  ends 1 playdead drill "${brief[@]}" -- sh -c 'docker run localhost/absent'
  says 'drill pulls nothing'
  ends 1 playdead drill "${brief[@]}" -- sh -c '/usr/bin/docker run $PLAYDEAD_CONTAINER_OPTIONS localhost/absent 2>log'
  says 'add --engine docker'

  both='docker run localhost/etcd sleep 0; podman run localhost/absent'
  ends 2 playdead drill "${brief[@]}" -- sh -c "$both"
  says '`podman`, for which drill is not prepared' --engine
  ends 2 playdead drill "${brief[@]}" --engine none -- sh -c 'docker run $PLAYDEAD_CONTAINER_OPTIONS localhost/etcd true'
  says 'with --engine none'

  tool='docker run -d --rm localhost/etcd sleep 0 && exec ./agent.py'
  drill 0 "${brief[@]}" --engine none --kinds dead-process -- sh -c "$tool"
  eventually has_left_nothing docker
}

# tier: extra
test_a_call_that_escapes_is_named_and_gets_sigterm() {
  import_agent docker
  for engine in /usr/bin/docker 'sudo docker'; do
    printf '%s\n' "$engine run --rm --init localhost/etcd sleep infinity &" wait >start.sh
    ends 1 playdead drill "${brief[@]}" --timeout 5s -- sh start.sh
    says '`docker run` has started a container outside the drill' 'without sudo or a path'
    eventually has_left_nothing docker
  done
  ends 1 playdead drill "${brief[@]}" --engine podman --timeout 5s -- sh start.sh
  says 'give drill --engine docker'
  ends 1 playdead drill --server '/bin/sh start.sh' --timeout 5s -- true
  says 'outside the drill' 'begin --server with'
  eventually has_left_nothing docker
}

# tier: extra
test_a_container_of_roots_podman_is_named_and_removed() {
  import_agent podman
  ends 1 playdead drill "${brief[@]}" --timeout 10s -- \
    sh -c 'sudo podman run $PLAYDEAD_CONTAINER_OPTIONS --entrypoint python3 localhost/agent -c "import time; time.sleep(300)"'
  says "root's Podman" --privileged
  has_left_nothing podman
}
