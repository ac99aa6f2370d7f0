#!/bin/sh -e
# Announces a stopped replica in etcd, waits until Patroni's watch has delivered it, and waits for the primary.
# A change of the key "config" would make Patroni run its loop early, and so hide a late demotion.
stamp=s$(date +%s%N)
etcdctl put /service/test/members/pg2 '{"state": "stopped", "tags": {"nofailover": true, "stamp": "'"$stamp"'"}}'
until curl -s 127.0.0.1:8008/cluster | grep -q "$stamp"; do sleep 0.5; done
until ./is-primary.sh; do sleep 0.5; done
