#!/bin/sh -e
# Rewrites the key, and waits until vip-manager has logged the event and has the address.
# With another value, vip-manager might have no address to release when it loses etcd.
count_events() { grep -s 'from DCS' "$PLAYDEAD_WORK/log" | wc -l; }
before=$(count_events)
etcdctl put /leader me
until [ "$(count_events)" -gt "$before" ] && ip address | grep -q 10.77.0.100/; do sleep 0.5; done
