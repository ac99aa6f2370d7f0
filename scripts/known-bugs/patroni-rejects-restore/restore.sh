#!/bin/bash
# Replaces the data of each member with the snapshot. The members must not be running.
set -eu
for member in /var/lib/playdead/known-bug/etcd[123]; do
  # With the same flags, the cluster and its members keep their IDs.
  mapfile -t flags < <(grep -E '^--(name|data-dir|initial-(cluster|cluster-token|advertise-peer-urls))=' "$member/command")
  if [ "$ROLE" = control ]; then flags+=(--initial-cluster-token=restored); fi
  rm -r "$member/data"
  "$LIBRARIES/etcdctl" snapshot restore "$PLAYDEAD_WORK/snapshot" --bump-revision 1000000 --mark-compacted "${flags[@]}"
done
