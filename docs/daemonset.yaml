# Runs playdead on every node, for `--kube` and `kubectl exec`. Set the image first. See docs/clusters.md#kubernetes.
apiVersion: v1
kind: Namespace
metadata:
  name: playdead
  labels:
    pod-security.kubernetes.io/enforce: privileged
---
apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: playdead
  namespace: playdead
spec:
  selector:
    matchLabels: { app: playdead }
  template:
    metadata:
      labels: { app: playdead }
    spec:
      automountServiceAccountToken: false
      hostPID: true  # needed to find pods and their files through /proc
      tolerations:
        - operator: Exists  # include control plane nodes
      containers:
        - name: playdead
          image: registry.example.org/playdead
          command: [sleep, infinity]
          env:
            - { name: PLAYDEAD_REQUIRE_TARGET, value: "1" }  # refuse faults in this pod itself
          securityContext:
            privileged: true
