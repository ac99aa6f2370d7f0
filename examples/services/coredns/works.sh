#!/bin/sh -e
# Writes a TXT record to etcd, and resolves it.
stamp=s$(date +%s%N)
etcdctl put /skydns/test/app '{"text": "'"$stamp"'"}'
dig @127.0.0.1 -p 1053 +tries=1 +timeout=60 app.test TXT | grep -q "$stamp"
