#!/bin/sh
exec python3 etcd3_leader.py
