#!/bin/sh -e
# Labels a namespace, and waits until the API server's watch cache has the label.
api() { curl -ksSf -H 'Authorization: Bearer test' -H 'Content-Type: application/merge-patch+json' "$@"; }
namespace=https://127.0.0.1:6443/api/v1/namespaces/default
stamp=s$(date +%s%N)
api -X PATCH -d '{"metadata": {"labels": {"stamp": "'"$stamp"'"}}}' -o /dev/null $namespace
until api "$namespace?resourceVersion=0" | grep -q "$stamp"; do sleep 0.5; done
