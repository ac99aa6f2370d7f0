#!/bin/sh
# Makes this node the leader.
exec etcdctl put /leader me
