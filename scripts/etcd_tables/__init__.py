"""What scripts/etcd-clients and scripts/etcd-services share. scripts/bench and scripts/fidelity use `evidence`."""
