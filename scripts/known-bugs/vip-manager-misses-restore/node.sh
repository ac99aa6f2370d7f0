#!/bin/sh
# node.sh NAME ENDPOINTS: holds the address while the key /leader is NAME.
exec "$LIBRARIES/vip-manager" --ip 10.77.0.100 --netmask 24 --interface eth0 --trigger-key /leader --trigger-value "$1" \
  --dcs-endpoints "$2"
