#!/usr/bin/env bash
# `drill --etcd` of release a590abc7, in a private cluster with TLS, a login and host names. The fixtures of 8a23b548
# pin the older fields of a round.

cat >setup <<'END'
set -e
test -r "$ETCDCTL_CACERT" -a -r "$ETCDCTL_CERT" -a -r "$ETCDCTL_KEY"
test -n "$ETCDCTL_USER" -a -n "$ETCDCTL_PASSWORD"
echo "$ETCD_ENDPOINTS $ETCDCTL_ENDPOINTS" >/run/endpoints
etcdctl --dial-timeout 1m --command-timeout 1m put k v
END
cat >service <<'END'
while sleep 0.1; do etcdctl watch k; done
END

# Only the recovery has a time limit in this round. The round's other fields depend on timing.
record drill --etcd --etcd-tls --etcd-auth --etcd-host-names --setup 'sh setup' --kinds all-refused \
  --request 'etcdctl --dial-timeout 1m --command-timeout 1m put k v' --every 500ms \
  --max-gap 5s --down 5s --recover-within 2m --timeout 2m --out record --privileged --json -- sh service 3>&1 |
  jq -cn 'input | .stdout.rounds |= [.[1:][] | {kind, result, code, caused_by, last_messages, notes, log}]' >&3
jq -cR '{endpoints: .}' /run/endpoints >&3
jq -cn '[inputs | select(.event == "round")] | last | {kind, result, code, caused_by}' record/events.jsonl >&3
