#!/bin/sh
# Run `npm install etcd3@1.1.2` first.
exec playdead drill --etcd --leads 'curl -sSf 127.0.0.1:8000' --jobs 5 "$@" -- node service.js
