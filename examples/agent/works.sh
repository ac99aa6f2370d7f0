#!/bin/sh
# For --request: writes a new key, deletes the older ones, and waits until the agent shows only the new one.
value=$(date +%s%N)
etcdctl put "config/$value" "$value" || exit
# The write of an earlier request can arrive late, so each attempt deletes again.
until etcdctl del config/ "config/$value" && [ "$(curl -s 127.0.0.1:8000/config)" = "$value" ]; do
  sleep 0.3
done
