#!/bin/sh
# write.sh NAME: keeps inserting rows into the local server. Logs the server's time of each one that was committed.
while sleep 0.2; do
  time=$(psql -XAtq -c 'insert into t values (1) returning extract(epoch from clock_timestamp())') || continue
  echo "$time" >>"$PLAYDEAD_WORK/$1.commits"
done
