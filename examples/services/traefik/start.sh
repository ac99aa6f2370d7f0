#!/bin/sh -e
# Traefik with one route, which it reads from etcd.

# Traefik has no keepalive setting, but uses the kernel's. These change only the lab's network namespace.
[ -z "$FIXED" ] || sysctl net.ipv4.tcp_keepalive_time=5 net.ipv4.tcp_keepalive_intvl=1 net.ipv4.tcp_keepalive_probes=3 \
  net.ipv4.tcp_retries2=4
exec traefik --global.checknewversion=false --ping.manualrouting --entrypoints.web.address=127.0.0.1:8080 \
  --providers.etcd.endpoints="$ETCD_ENDPOINTS"
