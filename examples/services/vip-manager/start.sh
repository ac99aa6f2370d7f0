#!/bin/sh -e
# vip-manager holds 10.77.0.100 while the key /leader is "me". It needs URLs, or it would use TLS.
exec vip-manager --ip 10.77.0.100 --netmask 24 --interface eth0 --trigger-key /leader --trigger-value me \
  --dcs-endpoints "http://$(echo "$ETCD_ENDPOINTS" | sed 's|,|,http://|g')" >>"$PLAYDEAD_WORK/log" 2>&1
