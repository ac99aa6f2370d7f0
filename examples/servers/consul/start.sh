#!/bin/sh
# Runs job.sh under `consul lock`, with an agent on the copy's host. A shell around the job could keep SIGTERM from it.
rm -f "$PLAYDEAD_WORK/leader.pid"
consul agent -node "$PLAYDEAD_COPY" -bind "$PLAYDEAD_ADDRESS" -retry-join server -retry-interval 1s \
  -data-dir "$PLAYDEAD_WORK" -hcl 'disable_update_check = true' &
until curl -sf -m 5 -o /dev/null "127.0.0.1:8500/v1/health/node/$PLAYDEAD_COPY"; do sleep 1; done
exec consul lock -shell=false job ./job.sh
