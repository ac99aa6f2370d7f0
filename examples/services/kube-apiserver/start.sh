#!/bin/sh -e
# kube-apiserver alone, with the token "test" for an administrator.
cd "$PLAYDEAD_WORK"
openssl genrsa -out sa.key 2048
echo test,admin,1,system:masters >tokens
exec kube-apiserver --etcd-servers="$ETCD_ENDPOINTS" --cert-dir=. --token-auth-file=tokens \
  --advertise-address=10.77.0.10 --service-cluster-ip-range=10.77.1.0/24 \
  --service-account-issuer=test --service-account-key-file=sa.key --service-account-signing-key-file=sa.key
