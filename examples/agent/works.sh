#!/bin/sh
# For --request: writes a new key, deletes the older ones, and waits until the agent shows only the new one.
value=$(date +%s%N)
etcdctl put "config/$value" "$value" || exit
etcdctl del config/ "config/$value" || exit
until [ "$(curl -s 127.0.0.1:8000/config)" = "$value" ]; do sleep 0.1; done
