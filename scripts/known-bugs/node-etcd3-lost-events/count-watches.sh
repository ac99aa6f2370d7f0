#!/bin/sh
# Prints how many watch streams have reached the member $1.
curl -fsS "$1:2379/metrics" | sed -n 's/^grpc_server_started_total{.*"etcdserverpb.Watch".*} //p' | grep -x '[0-9][0-9]*'
