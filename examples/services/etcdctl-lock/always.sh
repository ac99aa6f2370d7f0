#!/bin/sh
# The job has stopped within 3 s after its lock has expired.
has_no_lock() { keys=$(etcdctl get --prefix --keys-only job/) || exit 2; [ -z "$keys" ]; }
has_no_lock || exec sleep 1
sleep 3
if curl -s -o /dev/null 127.0.0.1:8000 && has_no_lock; then echo "the job runs without the lock"; exit 1; fi
