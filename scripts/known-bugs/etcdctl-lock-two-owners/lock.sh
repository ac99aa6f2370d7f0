#!/bin/sh
# lock.sh NAME: runs a job under the lock. The job holds a file lock on $PLAYDEAD_WORK/NAME for as long as it runs.
job="flock --no-fork $PLAYDEAD_WORK/$1 sleep 600"
export ETCDCTL_ENDPOINTS=10.77.0.11:2379,10.77.0.12:2379,10.77.0.13:2379
# shellcheck disable=SC2086
[ "$ROLE" = control ] || exec "$LIBRARIES/etcdctl" lock job -- $job

"$LIBRARIES/etcdctl" lock job | { read -r _ || exit; $job & cat; kill $!; }
