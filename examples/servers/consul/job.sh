#!/bin/sh
# Stands in for a job that runs until this process exits. is-leader.sh reads the file.
# Set FIXED=1 to end the job when the server does not confirm its session in time.
echo $$ >"$PLAYDEAD_WORK/leader.pid"
[ -n "$FIXED" ] || exec sleep infinity

read_owner() { curl -sSf -m 5 '127.0.0.1:8500/v1/kv/job/.lock?consistent' | grep -o '"Session":"[^"]*"'; }
session=$(read_owner) || exit
while [ "$(read_owner)" = "$session" ]; do sleep 2; done
