#!/usr/bin/env bash
# `playdead session` for an unprivileged user with a sudoers line, against the real sudo.

source "$TESTS/kit/src/cluster.sh"
source "$TESTS/kit/src/sudo.sh"

# open COMMAND...: starts a session. $session is its pid.
open() {
  rm -f /run/requests /run/replies
  mkfifo /run/requests /run/replies
  "$@" </run/requests >/run/replies &
  session=$!
  exec 3>/run/requests 4</run/replies
}
# ask REQUEST FILTER: the jq filter must be true of the reply.
ask() {
  echo "$1" >&3
  read -r -t "$DEADLINE" reply <&4
  jq -e "$2" <<<"$reply" >/dev/null || fail "$1: expected $2, got $reply"
}
# refuses REQUEST CODE TEXT
refuses() { ask "$1" ".code == $2 and (.error | contains(\"$3\"))"; }
close() {
  exec 3>&-
  wait $session
  exec 4<&-
}

# tier: slow
test_faults_end_with_the_relay_and_with_its_client() {
  hosts 2
  start() {
    open as_tester playdead session
    ask '{"do":"inject","require-hits":false,"kind":"dead-host","peers":"10.0.0.1"}' .ok.name
    ask '{"do":"partition","require-hits":false,"groups":[["n1"],["n2"]],"flap":{"up":"20ms","down":"20ms"}}' .ok.name
    ends 1 has_no_rules
  }
  start
  close
  has_no_rules
  start
  kill -KILL $session
  eventually has_no_rules
  # A killed client closes the replies, even during a long request.
  start
  echo '{"do":"probe","peers":"10.0.0.1:80","timeout":"1h"}' >&3
  exec 4<&-
  wait $session
  eventually has_no_rules
  # `heal` ends the root session, and the client must notice.
  start
  playdead heal --no-require-hits
  ends 0 timeout "$DEADLINE" cat <&4
  eventually has_no_rules

  # Replies keep their order, although lookups interrupt the requests.
  for engine in docker podman; do ln -s /bin/false /run/bin/$engine; done
  for id in $(seq 20); do printf '{"do":"status","container":"no-such","id":%s}\n\nnonsense\n{"do":"clock"}\n' $id; done |
    as_tester playdead session | jq -r '.id // .code // "clock"' >replies
  for id in $(seq 20); do printf '%s\n2\nclock\n' $id; done | diff - replies

  # The remote protocol passes through, with its scheduled commit.
  for n in 1 2; do echo "nodes.n$n.via = 'ip netns exec n$n as_tester'"; done >nodes.toml
  playdead partition n1 n2 --nodes nodes.toml --for 10m
  ends 0 playdead status --nodes nodes.toml
  says "n1, n2"
  playdead heal --no-require-hits --nodes nodes.toml
  has_no_rules
}

test_root_runs_no_program_and_reads_no_file_of_the_caller() {
  hosts 1
  start_etcd 1 1
  mkdir bin
  for program in docker podman kubectl; do
    printf '#!/bin/sh\necho "%s $(id -un) ${MARK-}" >>/run/work/ran\necho "no such container" >&2\nexit 1\n' $program >bin/$program
  done
  chmod 755 bin/*
  install -m 666 /dev/null ran
  # This sudoers file has no secure_path, so the root session gets the same PATH.
  export PATH=$PWD/bin:$PATH MARK=marked
  nodes 1 'check = "etcd"'
  install -m 600 nodes.toml secret.toml
  echo 'nodes.n1 = { netns = "n1", check.command = "id -un >>/run/work/ran" }' >command.toml
  echo 'nodes.n1 = { netns = "n1", check = "etcd", cacert = "secret.toml" }' >tls.toml
  echo 'nodes.n1 = { netns = "/run/netns/n1", check = "etcd" }' >path.toml
  echo 'nodes.far = { via = "ip netns exec n1", check = "etcd" }' | cat nodes.toml - >mixed.toml
  echo 'nodes.far = { via = "env", addresses = ["10.0.0.1"], check.command = "echo check $(id -un) $MARK >>/run/work/ran" }' >via.toml
  members='{"do":"quorum","members":[{"netns":"n1"}],"wait":"60s"}'

  open as_tester playdead session
  ask "$members" '.ok.code == 0 and .ok.document.quorum.leader == "n1"'
  ask '{"do":"quorum","nodes":"nodes.toml","wait":"60s"}' '.ok.code == 0'
  ask '{"do":"quorum","members":["n1"],"check":"etcd:1","wait":"1ms"}' '.ok.code == 3'
  ask '{"do":"quorum","nodes":"via.toml","wait":"60s"}' '.ok.code == 0'
  refuses '{"do":"status","container":"db"}' 1 'no running container'
  refuses '{"do":"quorum","kube":"sts/etcd"}' 1 kubectl
  refuses '{"do":"quorum","nodes":"secret.toml"}' 2 'Permission denied'
  ask '{"do":"quorum","nodes":"tls.toml"}' '.error | contains("Permission denied")'
  refuses '{"do":"quorum","nodes":"command.toml"}' 4 'check command'
  refuses '{"do":"quorum","nodes":"path.toml"}' 4 'namespace path'
  refuses '{"do":"quorum","nodes":"mixed.toml"}' 4 'local and remote'
  close
  printf '%s tester marked\n' check docker kubectl podman | diff - <(sort -u ran)

  # The user can also talk to the root session directly.
  : >ran
  open as_tester sudo -n "$PLAYDEAD" session
  ask "$members" '.ok.code == 0'
  refuses '{"do":"quorum","nodes":"secret.toml"}' 4 'without sudo'
  refuses '{"do":"quorum","nodes":"command.toml"}' 4 'without sudo'
  refuses '{"do":"quorum","kube":"sts/etcd"}' 4 'without sudo'
  refuses '{"do":"status","container":"db"}' 1 'no running container'
  node='{"name":"n1","addresses":[],"client_port":2379,"check":{"command":"id -un >>/run/work/ran"},'
  node+='"access":{"server_names":[]},"port_origins":{"client":"user","peer":"user"}}'
  cluster='{"nodes":[{"node":'$node',"location":{"local":{"netns":"n1"}},"servers":[]}],'
  cluster+='"other-names":"rejected","has-kube-pods":false}'
  ask '{"do":"delegate","call":{"open":{"cluster":'"$cluster"',"etcd-access":{"server_names":[]},"verbose":false}}}' 'has("ok")'
  watch='"from":[],"selectors":[],"needs-quorum":true,"timeout":{"secs":1,"nanos":0}'
  refuses '{"do":"delegate","call":{"watch-health":{'"$watch"'}}}' 2 'cannot detect a quorum'
  close
  printf '%s tester \n' docker podman | diff - <(sort -u ran)

  : >ran
  open env DOAS_USER=tester playdead session
  refuses '{"do":"quorum","nodes":"command.toml"}' 4 'without sudo'
  refuses '{"do":"status","container":"db"}' 1 'without sudo'
  close
  # A wrapper may have hidden the caller.
  open playdead session
  refuses '{"do":"quorum","nodes":"command.toml"}' 4 PLAYDEAD_TRUST_CLIENT=1
  close
  open env PLAYDEAD_TRUST_CLIENT=1 DOAS_USER=tester playdead session
  refuses '{"do":"quorum","nodes":"command.toml"}' 4 'without sudo'
  close
  [ ! -s ran ]

  open env PLAYDEAD_TRUST_CLIENT=1 playdead session
  ask '{"do":"quorum","nodes":"command.toml","wait":"60s"}' '.ok.code == 0'
  close
  [ "$(sort -u ran)" = root ]
}
