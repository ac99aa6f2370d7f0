#!/usr/bin/env bash
# Helpers for the Kubernetes tests. Needs cluster.sh and sudo.sh.

# The cluster's hosts have their own /run, so the files that they share with the test are here.
work=$(mktemp -d)
export KUBE_RIG=$work/rig
PATH=$work/bin:$PATH
chmod 755 "$work"
cp -r /run/bin "$work"
install -d -o tester "$work/home"
usermod --home "$work/home" tester
sudoers
cd "$work/home" || exit

rig() { "$REPOSITORY/tests/services/rig/kubernetes" "$@"; }

# on HOST COMMAND...
on() { rig exec --on "$@"; }

kubectl() { on control kubectl "$@"; }

# The output of a failed test shows how far it got.
step() { echo "[$SECONDS s] $*"; }

finish() {
  [ $? = 0 ] || [ ! -e "$KUBE_RIG/ready" ] || kubectl get pods --all-namespaces -o wide --request-timeout 5s || true
  rig down
  rm -rf "$work"
}
trap finish EXIT

# start_cluster NODES: starts etcd-statefulset.yaml, and gives `tester` a ~/.kube/config.
start_cluster() {
  rig up "$1" || exit
  rig image localhost/etcd:1 etcd etcdctl
  kubectl apply -f - <"$REPOSITORY/tests/services/rig/etcd-statefulset.yaml" >/dev/null
  install -d -o tester .kube
  on control install -o tester -m 600 /run/rig/kubeconfig .kube/config
  eventually is_ready web
  healthy
}

# Applies docs/daemonset.yaml with an image of the binary under test.
deploy_daemonset() {
  strip -o "$work/playdead" "$PLAYDEAD"
  rig image localhost/playdead:1 "$work/playdead"
  sed 's|image: .*|image: localhost/playdead:1|' "$REPOSITORY/docs/daemonset.yaml" | kubectl apply -f - >/dev/null
  kubectl --namespace playdead rollout status daemonset/playdead --timeout "${DEADLINE}s" >/dev/null
}

# run_as USER HOST [WRAPPER...]: selects who runs `playdead` from now on, and where.
run_as() {
  caller=("$2")
  [ "$1" = root ] || caller+=(as_tester env -u KUBECONFIG "HOME=$work/home")
  caller+=("${@:3}")
}

playdead() { on "${caller[@]}" playdead "$@"; }

# refused CODE COMMAND...: the command must fail with one line.
refused() {
  ends "$@"
  [[ $said != *$'\n'* ]] || fail "more than one line from ${*:2}: $said"
}

# shows JQ_CONDITION ARGUMENT...: playdead must succeed, and its JSON document must meet the condition.
shows() {
  playdead "${@:2}" --json >document.json
  holds "$1"
}

# holds JQ_CONDITION: checks the last document.
holds() { jq -en "input | $1" document.json >/dev/null || fail "not $1: $(cat document.json)"; }

# field POD JSONPATH
field() { kubectl get pod "$1" -o "jsonpath={$2}"; }

readiness() { field "$1" '.status.conditions[?(@.type=="Ready")].status'; }
is_ready() { [ "$(readiness "$1")" = True ]; }
is_unready() { [ "$(readiness "$1")" = False ]; }
restarts() { field "$1" '.status.containerStatuses[0].restartCount'; }
has_restarted() { [ "$(restarts "$1")" -gt 0 ]; }

# probes POD Liveness|Readiness successful|failed: prints kubelet's count.
probes() {
  kubectl get --raw "/api/v1/nodes/$(field "$1" .spec.nodeName)/proxy/metrics/probes" |
    awk "/^prober_probe_total.*pod=\"$1\".*probe_type=\"$2\",result=\"$3\"/ { sum += \$2 } END { print sum + 0 }"
}

has_probes() { [ "$(probes "${@:2}")" -ge "$1" ]; }

# put CLIENT_POD HOST: writes a key, which needs a quorum.
put() { kubectl exec "$1" -- etcdctl --endpoints "$2:2379" --dial-timeout 1s --command-timeout 1s put key value; }

# serves MEMBER...: waits until the client pod can write through each of them.
serves() {
  local member
  for member in "$@"; do eventually put web "$member.etcd"; done
}

# times_out HOST: a write from the client pod must time out. The server gets the same deadline, and may notice first.
times_out() {
  ends 1 put web "$1"
  [[ $said = *"etcdserver: request timed out"* ]] || says "deadline exceeded"
}

members=(etcd-0 etcd-1 etcd-2)
others() { printf '%s\n' "${members[@]}" | grep -vx "$1"; }

healthy() {
  local member
  serves "${members[@]}"
  for member in "${members[@]}"; do eventually is_ready "$member"; done
}

# is_cut_off MEMBER: only the other members must serve.
is_cut_off() {
  # shellcheck disable=SC2046
  serves $(others "$1")
  times_out "$1.etcd"
}

# Reads the rules of every pod and node with nft.
has_no_faults() {
  local nodes node tables
  nodes=$(kubectl get nodes -o 'jsonpath={.items[*].metadata.name}') || return
  for node in ${nodes:?}; do
    tables=$(on "$node" sh -c 'nft list tables && ip -all netns exec nft list tables') || return
    ! grep playdead <<<"$tables" || return
  done
}

uids() { kubectl get pods -l app=etcd -o 'jsonpath={range .items[*]}{.metadata.name} {.metadata.uid}{"\n"}{end}'; }

# has_successor POD UIDS: the pod exists, and is not in this earlier output of `uids`.
has_successor() { uids | grep -vxF "$2" | grep "^$1 " >/dev/null; }

# replaces "POD..." ARGUMENT...: playdead must succeed, and exactly these pods must be new afterwards.
replaces() {
  local before replaced
  before=$(uids)
  ends 0 playdead "${@:2}"
  healthy
  replaced=$(uids | grep -vxF "$before" | cut -d ' ' -f 1 | xargs)
  [ "$replaced" = "$1" ] || fail "${*:2} replaced \"$replaced\" instead of \"$1\": $said"
}
