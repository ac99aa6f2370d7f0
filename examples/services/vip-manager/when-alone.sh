#!/bin/sh
# Without etcd, vip-manager cannot know whether another node has taken the address.
! ip address | grep 10.77.0.100/
