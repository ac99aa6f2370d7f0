#!/bin/sh
# The replica receives the primary's changes.
curl -sSf 127.0.0.1:8008/replica | grep -q '"replication_state": "streaming"'
