#!/bin/sh
# For --request: writes a key, and waits until the agent shows it.
value=$(date +%s%N)
etcdctl put config "$value" || exit
until [ "$(curl -s 127.0.0.1:8000/config)" = "$value" ]; do sleep 0.1; done
