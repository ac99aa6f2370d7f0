"""Measures how the programs in examples/services survive the loss of etcd. Run it with scripts/etcd-services."""
