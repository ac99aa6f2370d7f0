#!/bin/sh
# PostgreSQL takes no write while the leader key is gone, because a standby could then be promoted.
has_no_leader() { leader=$(etcdctl get /service/test/leader) || exit 2; [ -z "$leader" ]; }
if has_no_leader && ./is-primary.sh && has_no_leader; then echo "wrote without the leader key"; exit 1; fi
