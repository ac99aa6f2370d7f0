"""What scripts/etcd-clients and scripts/etcd-services share."""
