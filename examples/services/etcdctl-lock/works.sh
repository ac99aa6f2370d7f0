#!/bin/sh -e
# Waits until the lock's lease is renewed, and checks that the job runs. The job itself does not use etcd.
lease=$(etcdctl get --prefix --keys-only job/ | grep -m1 -oP 'job/\K.+')
seconds_left() { etcdctl lease timetolive "$lease" | grep -oP 'remaining\(\K[0-9]+'; }
now=$(seconds_left)
until [ "$now" -gt "${before:-$now}" ]; do sleep 0.5; before=$now; now=$(seconds_left); done
curl -sSf -o /dev/null 127.0.0.1:8000
