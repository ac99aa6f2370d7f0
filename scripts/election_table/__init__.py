"""Finds out which programs in examples/leaders can have two leaders. Run it with scripts/etcd-leaders."""
