#!/bin/sh -e
# CoreDNS serves the zone "test" from etcd, without a cache.
cd "$PLAYDEAD_WORK"
cat >Corefile <<END
test:1053 {
  etcd {
    endpoint $(echo "$ETCD_ENDPOINTS" | tr , ' ')
  }
}
END

# CoreDNS has no keepalive setting, so the kernel must give up sooner. This changes only the lab's network namespace.
[ -z "$FIXED" ] || sysctl net.ipv4.tcp_retries2=4
exec coredns
