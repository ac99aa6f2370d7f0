#!/bin/sh -e
# Changes a response header in etcd, and waits until Traefik sends it.
stamp=s$(date +%s%N)
etcdctl put traefik/http/middlewares/stamp/headers/customResponseHeaders/Stamp "$stamp"
until curl -si 127.0.0.1:8080 | grep -q "$stamp"; do sleep 0.5; done
