# Three etcd members whose readiness probe needs a quorum, their Services, and the client pod `web`.
# First run: kubernetes image localhost/etcd:1 etcd etcdctl
apiVersion: v1
kind: Service
metadata: { name: etcd }
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: { app: etcd }
  ports: [{ name: client, port: 2379 }, { name: peer, port: 2380 }]
---
apiVersion: v1
kind: Service
metadata: { name: etcd-client }
spec:
  selector: { app: etcd }
  ports: [{ name: client, port: 2379 }]
---
apiVersion: apps/v1
kind: StatefulSet
metadata: { name: etcd }
spec:
  serviceName: etcd
  replicas: 3
  podManagementPolicy: Parallel
  selector:
    matchLabels: { app: etcd }
  template:
    metadata:
      labels: { app: etcd }
    spec:
      terminationGracePeriodSeconds: 1
      # etcd-0 and etcd-1 run on different nodes if there are several.
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels: { app: etcd }
      volumes:
        - name: data
          hostPath: { path: /run/rig/volumes/etcd, type: DirectoryOrCreate }
      containers:
        - name: etcd
          image: localhost/etcd:1
          env:
            - name: POD
              valueFrom: { fieldRef: { fieldPath: metadata.name } }
          volumeMounts: [{ name: data, mountPath: /data }]
          command:
            - etcd
            - --name=$(POD)
            - --data-dir=/data/$(POD)
            - --listen-client-urls=http://0.0.0.0:2379
            - --listen-peer-urls=http://0.0.0.0:2380
            - --advertise-client-urls=http://$(POD).etcd:2379
            - --initial-advertise-peer-urls=http://$(POD).etcd:2380
            - --initial-cluster=etcd-0=http://etcd-0.etcd:2380,etcd-1=http://etcd-1.etcd:2380,etcd-2=http://etcd-2.etcd:2380
          readinessProbe: { httpGet: { path: /health, port: 2379 }, periodSeconds: 2, timeoutSeconds: 2 }
          livenessProbe: { tcpSocket: { port: 2380 }, periodSeconds: 5, initialDelaySeconds: 5 }
---
apiVersion: v1
kind: Pod
metadata: { name: web }
spec:
  nodeName: node1
  terminationGracePeriodSeconds: 0
  containers: [{ name: client, image: "localhost/etcd:1" }]
