#!/bin/sh -e
# kube-apiserver with its own etcd. Writes an administrator's kubeconfig to $PLAYDEAD_SHARED.
cd "$PLAYDEAD_WORK"

# After a restart, the clients must still be able to use their credentials.
if [ ! -e "$PLAYDEAD_SHARED/kubeconfig" ]; then
  openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout key.pem -out cert.pem \
    -subj /CN=server -addext subjectAltName=DNS:server
  cp cert.pem "$PLAYDEAD_SHARED"
  token=$(openssl rand -hex 16)
  echo "$token,admin,admin,system:masters" >tokens.csv
  cat >"$PLAYDEAD_SHARED/kubeconfig" <<END
apiVersion: v1
kind: Config
current-context: drill
contexts:
  - name: drill
    context: {cluster: drill, user: admin, namespace: default}
clusters:
  - name: drill
    cluster:
      server: https://server:6443
      certificate-authority: cert.pem
users:
  - name: admin
    user: {token: "$token"}
END
fi

etcd --data-dir etcd &
exec kube-apiserver --etcd-servers http://127.0.0.1:2379 --advertise-address "$PLAYDEAD_SERVER" \
  --tls-cert-file cert.pem --tls-private-key-file key.pem --token-auth-file tokens.csv --authorization-mode RBAC \
  --service-account-key-file cert.pem --service-account-signing-key-file key.pem --service-account-issuer drill \
  --service-cluster-ip-range 10.96.0.0/24
