#!/bin/sh -e
# Stores a ConfigMap as another API server would, and waits until this one's watch cache has it. Then writes through
# this API server.
api() { curl -ksSf -H 'Authorization: Bearer test' -H 'Content-Type: application/merge-patch+json' "$@"; }
namespace=https://127.0.0.1:6443/api/v1/namespaces/default
stamp=s$(date +%s%N)
etcdctl put /registry/configmaps/default/test '{"apiVersion": "v1", "kind": "ConfigMap",
  "metadata": {"namespace": "default", "name": "test"}, "data": {"stamp": "'"$stamp"'"}}'
until api "$namespace/configmaps?resourceVersion=0" | grep -q "$stamp"; do sleep 0.5; done
api -X PATCH -d '{"metadata": {"labels": {"stamp": "'"$stamp"'"}}}' -o /dev/null $namespace
