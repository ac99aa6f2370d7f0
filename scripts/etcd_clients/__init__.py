"""The code of scripts/etcd-clients. `verdict` and `page` are pure, and only `measure` and its imports need the lab."""
