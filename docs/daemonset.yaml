# Runs playdead on every node for use with `kubectl exec`. See kubernetes.md.
apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: playdead
spec:
  selector:
    matchLabels: { app: playdead }
  template:
    metadata:
      labels: { app: playdead }
    spec:
      hostPID: true  # needed to find pods and their files through /proc
      tolerations:
        - operator: Exists  # include control plane nodes
      containers:
        - name: playdead
          image: registry.example.org/playdead
          command: [sleep, infinity]
          securityContext:
            privileged: true
