#!/bin/sh
exec python3 etcd3gw_leader.py
