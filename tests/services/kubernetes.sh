#!/usr/bin/env bash
# `--kube` and `--pod` on real Kubernetes. Each test starts one cluster, and checks the effects with etcdctl and kubectl.

source "$TESTS/kit/src/cluster.sh"
source "$TESTS/kit/src/sudo.sh"
source "$TESTS/services/rig/kubernetes.sh"

# Checks that must pass both on the node and through the DaemonSet.
# Only a leader logs this.
step_downs() { kubectl logs "$1" | grep -c "stepped down to follower since quorum is not active" || true; }
has_step_downs() { [ "$(step_downs "$2")" -gt "$1" ]; }

# Leaves the partition active, and sets $cut.
isolates_the_leader() {
  step "partition --isolate leader"
  local -A before
  for member in "${members[@]}"; do before[$member]=$(step_downs $member); done
  shows '.groups | map(length) == [1, 2]' partition --isolate leader --kube sts/etcd --for 5m
  cut=$(jq -r '.groups[0][0]' document.json)
  eventually has_step_downs "${before[$cut]}" $cut
  is_cut_off $cut
  ends 3 playdead quorum --kube app=etcd --wait 1s
  says "${members[@]}"
  shows '.faults | length == 3 and all(.active and .left_ms > 0)' status --kube sts/etcd
  ends 0 playdead status --kube sts/etcd
  says "${members[@]}"
}

heals() {
  step heal
  ends 0 playdead heal --no-require-hits --kube sts/etcd
  has_no_faults
  shows '.quorum.through | sort == ["etcd-0", "etcd-1", "etcd-2"]' quorum --kube app=etcd --wait 60s
  serves "${members[@]}"
}

# Leaves etcd-0 cut off.
cuts_off_a_member() {
  step "dead-host etcd-0"
  ends 0 playdead dead-host etcd-0 --kube sts/etcd --for 5m
  is_cut_off etcd-0
}

# The faults name the old address of etcd-0, so only its successor can complete the quorum.
quorum_follows_a_new_pod() {
  step "quorum follows a recreated pod"
  local address
  address=$(field etcd-0 .status.podIP)
  playdead quorum -v --kube app=etcd --wait 120s >waiting.log 2>&1 &
  local waiting=$!
  eventually grep -q "etcd-0: live " waiting.log
  kubectl delete pod etcd-0 >/dev/null
  wait $waiting || fail "$(tail waiting.log)"
  serves etcd-0
  eventually is_ready etcd-0
  field etcd-0 .status.podIP | not grep -Fx "$address"
}

a_held_fault_ends_with_sigkill() {
  step "SIGKILL of a held fault"
  on "${caller[@]}" sh -c 'echo $$ >held.pid; exec playdead partition --isolate etcd-1 --kube sts/etcd --hold --no-require-hits' >held.log 2>&1 &
  is_active() { playdead status --kube sts/etcd --json | jq -en 'input.faults[0].active'; }
  (eventually is_active) || fail "$(cat held.log)"
  is_cut_off etcd-1
  on "${caller[0]}" kill -KILL "$(cat held.pid)"
  wait $! || true
  serves "${members[@]}"
  shows '.faults | all(.active | not)' status --kube sts/etcd
}

# peers_by_name POD OPTION...
peers_by_name() {
  step "a pod and a Service as the peers of a client pod"
  ends 0 playdead dead-host $1 --pod default/web --for 5m "${@:2}"
  times_out $1.etcd
  # shellcheck disable=SC2046 # One argument per word.
  serves $(others $1)
  eventually put $1 localhost
  ends 0 on node1 playdead status
  says default/web
  [[ $said != *cni-* ]] || fail "$said"
  ends 0 playdead heal --no-require-hits --pod default/web "${@:2}"
  has_no_faults

  eventually put web etcd-client
  ends 0 playdead dead-host etcd-client --pod default/web --for 5m "${@:2}"
  times_out etcd-client
  serves "${members[@]}"
  eventually put etcd-0 etcd-client
  ends 0 playdead heal --no-require-hits --pod default/web "${@:2}"
  eventually put web etcd-client

  refused 2 playdead dead-host etcd-client --kube sts/etcd --for 5m
  says --pod
  has_no_faults
}

session_waits_for_a_quorum() {
  step "quorum in a session"
  echo '{"do":"quorum","kube":"sts/etcd","kube-namespace":"default","wait":"60s"}' |
    on "${caller[@]}" env PLAYDEAD_TRUST_CLIENT=1 playdead session >document.json
  holds '.ok.code == 0 and (.ok.document.quorum.through | sort == ["etcd-0", "etcd-1", "etcd-2"])'
}

session_reports_a_replaced_pod() {
  step "a session's fault in a pod that is replaced"
  mkfifo requests replies
  playdead session <requests >replies &
  exec 3>requests 4<replies
  ask() {
    echo "$1" >&3
    head -n 1 <&4 >document.json
  }
  ask '{"do":"inject","kind":"dead-process","peers":":2379","pod":"default/etcd-0","name":"x"}'
  times_out etcd-0.etcd
  ask '{"do":"counters","name":"x","pod":"default/etcd-0"}'
  holds '.ok.to_peer.packets > 0'
  kubectl delete pod etcd-0 >/dev/null
  healthy
  ask '{"do":"heal","names":"x","pod":"default/etcd-0"}'
  holds '.ok.document | .healed[0].name == "x" and (.early_ends[0] | contains("pod default/etcd-0 restarted"))'
  exec 3>&-
  wait $!
  exec 4<&-
}

a_deleted_pod_ends_its_fault() {
  step "a pod is deleted during its fault"
  ends 3 playdead dead-host etcd-1 --kube sts/etcd --require-hits -- kubectl delete pod etcd-1
  says "ended early"
  healthy
  ends 0 on node1 playdead heal --no-require-hits --everywhere
}

steps_delete_pods() {
  step "kill and restart steps"
  echo 'steps = [{ kill = "etcd-1" }, { restart = { nodes = "etcd-2", ready = "quorum", within = "60s" } }]' >steps.toml
  replaces "etcd-1 etcd-2" run steps.toml --kube sts/etcd

  step "a stopped pod stays down until the run ends"
  echo 'steps = [{ stop = "etcd-1" }, { sleep = "5s" }, { expect = { not-live = "etcd-1", within = "10s" } }]' >steps.toml
  replaces etcd-1 run steps.toml --kube sts/etcd
}

# Makes `kubectl delete` ask for confirmation, and `kubectl exec` fail.
write_kuberc() {
  cat >.kube/kuberc <<END
apiVersion: kubectl.config.k8s.io/v1beta1
kind: Preference
defaults:
  - { command: delete, options: [{ name: interactive, default: "true" }] }
  - { command: exec, options: [{ name: container, default: absent }] }
END
  ends 0 on "${caller[@]}" kubectl delete pod etcd-1 </dev/null
  says cancelled
  ends 1 on "${caller[@]}" kubectl exec web -- etcdctl version
  says absent
}

# ignoring SUBCOMMAND ARGUMENT...: runs playdead with a kubectl that only pretends to run the subcommand.
ignoring() {
  install -D /dev/stdin "$work/idle/kubectl" <<END
#!/bin/sh
case " \$* " in *" $1 pod/"*) exit 0 ;; esac
exec /usr/local/sbin/kubectl "\$@"
END
  on "${caller[@]}" env "PATH=$work/idle:$PATH" playdead "${@:2}"
}

a_kubectl_without_effect_fails_the_run() {
  step "kubectl exits with 0 and does nothing"
  local old_uids
  old_uids=$(uids)
  ends 1 ignoring delete storm --kube sts/etcd --kinds kill --for 300ms --every 200ms --out idle
  says '`kubectl delete` exited with 0, but pod default/etcd-' "was not deleted"
  jq -es 'all(.event != "node")' idle/events.jsonl >/dev/null
  echo 'steps = [{ restart = { nodes = "etcd-1", ready = "live" } }]' >steps.toml
  ends 1 ignoring delete run steps.toml --kube sts/etcd
  says "cannot stop etcd-1" "was not deleted"
  [ "$(uids)" = "$old_uids" ]
  prints_nothing field etcd-1 .metadata.finalizers

  echo 'steps = [{ stop = "etcd-1" }]' >steps.toml
  ends 1 ignoring patch run steps.toml --kube sts/etcd
  says "lacks the finalizer"
  eventually has_successor etcd-1 "$old_uids"
  healthy
}

test_root_on_the_node_enters_pods_directly() {
  start_cluster 1
  run_as root node1

  step "selecting pods"
  has_members='[.views[].member] | sort == ["etcd-0", "etcd-1", "etcd-2"]'
  shows "$has_members" quorum --kube sts/etcd --kube pod/web --kube app=etcd
  refused 2 playdead quorum --kube sts/etcd --kube-context typo
  says typo rig
  ends 0 playdead quorum --kube sts/etcd --kube pod/web
  says "pod web is not in the StatefulSet"
  ends 0 playdead dead-host etcd --pod web --kube sts/etcd --dry-run
  for member in "${members[@]}"; do says "$(field $member .status.podIP)"; done
  shows '[.views[].member] == ["web"]' quorum --kube sts/etcd --kube pod/web --check etcd=none --check web=tcp:1
  refused 2 playdead dead-host etcd-client --kube svc/etcd-client
  says --pod
  kubectl create deployment api --image localhost/etcd:1 --replicas 2 >/dev/null
  kubectl expose deployment api --port 80 --target-port 8080 >/dev/null
  kubectl rollout status deployment/api --timeout "${DEADLINE}s" >/dev/null
  ends 0 playdead dead-process api:80 --pod web --kube deploy/api --dry-run
  says "$(kubectl get service api -o 'jsonpath={.spec.clusterIP}')"
  ends 0 playdead dead-host api --kube deploy/api --dry-run
  # shellcheck disable=SC2046 # One argument per word.
  says $(kubectl get pods -l app=api -o 'jsonpath={.items[*].status.podIP}')
  kubectl delete deployment api >/dev/null
  refused 2 playdead quorum --kube etcd
  says sts/etcd app=etcd
  refused 1 playdead quorum --kube sts/typo
  says sts/typo "not found"
  refused 1 playdead quorum --kube app=typo
  says app=typo "no pods"
  refused 4 on node1 env PATH=/nonexistent "$PLAYDEAD" quorum --kube sts/etcd
  says "kubectl not found"

  step "an unprivileged user needs the DaemonSet"
  run_as tester node1
  refused 4 playdead partition --isolate etcd-0 --kube sts/etcd --for 5m
  says daemonset.yaml
  refused 4 playdead quorum --kube sts/etcd
  says daemonset.yaml
  has_no_faults

  step "under sudo, kubectl runs as the caller with the caller's configuration"
  install -D /dev/stdin "$work/logged/kubectl" <<END
#!/bin/sh
id -un >>"$PWD/kubectl.users"
exec /usr/local/sbin/kubectl "\$@"
END
  sudoers "Defaults secure_path=$work/logged:$work/bin:/usr/bin:/bin" "tester ALL=(root) NOPASSWD: ALL"
  cp .kube/config original.yaml
  chown tester original.yaml
  on "${caller[@]}" sh -c 'kubectl config set-context other --cluster rig --user admin --namespace kube-system &&
  kubectl config use-context other' >/dev/null
  run_as tester node1 sudo
  refused 1 playdead quorum --kube sts/etcd
  says "not found in namespace kube-system"
  for option in --kube-namespace=default --kube-context=rig --kubeconfig=original.yaml; do
    shows "$has_members" quorum --kube sts/etcd --wait 60s $option
  done
  [ "$(sort -u kubectl.users)" = tester ]

  run_as root node1
  isolates_the_leader
  step "the liveness probe passes during the partition"
  eventually has_probes $(($(probes $cut Liveness successful) + 2)) $cut Liveness successful
  [ "$(restarts $cut)" = 0 ]
  heals
  cuts_off_a_member
  quorum_follows_a_new_pod
  heals
  a_held_fault_ends_with_sigkill
  has_no_faults
  peers_by_name etcd-0

  step "dead-host on a pod cuts kubelet's probes"
  eventually is_ready etcd-2
  [ "$(restarts etcd-2)" = 0 ]
  ends 0 playdead dead-host "$(field etcd-2 .status.podIP)" --pod default/etcd-2
  eventually is_unready etcd-2
  eventually has_restarted etcd-2
  has_probes 3 etcd-2 Liveness failed
  step "kubelet has restarted the container"
  times_out etcd-2.etcd
  heals
  steps_delete_pods

  step "a stopped pod comes back after SIGKILL of the run"
  old_uids=$(uids)
  echo 'steps = [{ stop = "etcd-1" }, { sleep = "10m" }]' >steps.toml
  on "${caller[@]}" sh -c 'echo $$ >run.pid; exec playdead run steps.toml --kube sts/etcd' >run.log 2>&1 &
  is_stopped() { [ "$(field etcd-1 .metadata.deletionGracePeriodSeconds)" = 0 ]; }
  eventually is_stopped
  on node1 kill -KILL "$(cat run.pid)"
  wait $! || true
  eventually has_successor etcd-1 "$old_uids"
  healthy

  a_deleted_pod_ends_its_fault
  session_waits_for_a_quorum
  session_reports_a_replaced_pod
}

# tier: extra
test_the_daemonset_reaches_pods_on_other_nodes() {
  start_cluster 2
  # The scheduler only prefers to spread the pods.
  remote=$(kubectl get pods -l app=etcd --field-selector spec.nodeName=node2 -o 'jsonpath={.items[0].metadata.name}')
  [ -n "$(kubectl get pods -l app=etcd --field-selector spec.nodeName=node1 -o name)" ]

  step "root needs the DaemonSet for pods of another node"
  run_as root node1
  refused 4 playdead partition --isolate etcd-0 --kube sts/etcd --for 5m
  says node2 daemonset.yaml
  has_no_faults
  deploy_daemonset
  isolates_the_leader
  heals

  step "faults by hand in the DaemonSet pod"
  agent=$(kubectl --namespace playdead get pods -l app=playdead --field-selector spec.nodeName=node1 -o name)
  in_agent() { kubectl --namespace playdead exec "$agent" -- playdead "$@"; }
  address=$(field $remote .status.podIP)
  ends 2 in_agent dead-host "$address"
  says "--pod NAMESPACE/NAME"
  has_no_faults
  ends 0 in_agent dead-host "$address" --pod default/web
  times_out $remote.etcd
  ends 0 in_agent heal --no-require-hits --pod default/web

  step "an unprivileged user on a host without pods"
  run_as tester control
  refused 4 playdead status --kube sts/etcd --kube-agent-namespace kube-system
  says kube-system daemonset.yaml
  shows '.faults == []' status --kube sts/etcd --kube-agent-namespace playdead
  isolates_the_leader
  heals
  session_waits_for_a_quorum
  a_held_fault_ends_with_sigkill
  # A remote fault is a lease, which stays listed after it expires.
  ends 0 playdead heal --no-require-hits --kube sts/etcd
  has_no_faults
  peers_by_name $remote --kube sts/etcd

  cuts_off_a_member
  node=$(field etcd-0 .spec.nodeName)
  kubectl cordon "$node" >/dev/null
  quorum_follows_a_new_pod
  field etcd-0 .spec.nodeName | not grep -Fx "$node"
  kubectl uncordon "$node" >/dev/null
  heals
  steps_delete_pods
}

# tier: extra
test_a_stateful_set_deadlocks_only_if_ordered_pods_need_a_quorum_to_be_ready() {
  start_cluster 2
  deploy_daemonset
  run_as tester control
  install -m 644 "$REPOSITORY/scripts/scenarios/statefulset-kubernetes.toml" outage.toml

  write_kuberc
  a_kubectl_without_effect_fails_the_run

  step "kill ignores kuberc"
  echo 'steps = [{ kill = "etcd-1" }]' >steps.toml
  replaces etcd-1 run steps.toml --kube sts/etcd

  step "storm"
  ends 0 playdead storm --kube sts/etcd --for 8s --every 3s --seed 1 --quiet-end 60s --out storm
  jq -es 'any(.event == "fault" or .event == "node")' storm/events.jsonl >/dev/null
  has_no_faults
  healthy

  step "Parallel recovers"
  replaces "${members[*]}" run outage.toml --kube sts/etcd

  step "OrderedReady deadlocks"
  # The policy is immutable, and under it these pods would never start. The new StatefulSet adopts them.
  kubectl delete statefulset etcd --cascade=orphan >/dev/null
  sed 's/: Parallel/: OrderedReady/' "$REPOSITORY/tests/services/rig/etcd-statefulset.yaml" | kubectl apply -f - >/dev/null
  kubectl wait statefulset/etcd --for 'jsonpath={.status.readyReplicas}=3' --timeout "${DEADLINE}s" >/dev/null
  ends 3 playdead run outage.toml --kube sts/etcd
  says deadlock OrderedReady "etcd-1 and etcd-2"

  step "the deadlock is real"
  failed=$(probes etcd-0 Readiness failed)
  ends 3 playdead quorum --kube app=etcd --wait 1s
  says "${members[@]}"
  times_out etcd-0.etcd
  eventually has_probes $((failed + 3)) etcd-0 Readiness failed
  [ "$(kubectl get pods -l app=etcd -o name)" = pod/etcd-0 ]
  [ "$(field etcd-0 .status.phase)" = Running ]
  is_unready etcd-0
  shows '.deadlock | contains("OrderedReady")' quorum --kube sts/etcd

  step "a missing pod cannot be killed, but a restart passes over it"
  echo 'steps = [{ kill = "etcd-2" }]' >steps.toml
  ends 1 playdead run steps.toml --kube sts/etcd
  says "cannot kill etcd-2" "does not exist"
  echo 'steps = [{ restart = { nodes = "etcd-2", ready = "live", within = "1s" } }]' >steps.toml
  ends 3 playdead run steps.toml --kube sts/etcd
  says deadlock

  step "OrderedReady recovers with a probe that needs no quorum"
  kubectl patch statefulset etcd --type json --patch '[{ "op": "replace",
  "path": "/spec/template/spec/containers/0/readinessProbe", "value": { "tcpSocket": { "port": 2380 }, "periodSeconds": 1 } }]'
  # A rolling update does not replace an unready pod.
  kubectl delete pod etcd-0 >/dev/null
  kubectl rollout status statefulset/etcd --timeout "${DEADLINE}s" >/dev/null
  replaces "${members[*]}" run outage.toml --kube sts/etcd
}
