#!/bin/sh
# Only a primary assigns transaction IDs. Patroni's /primary would miss a PostgreSQL that has outlived it.
# Debian's psql is a slow wrapper, so this runs the program itself.
psql=$(printf '%s\n' /usr/lib/postgresql/*/bin/psql | tail -n 1)
exec "$psql" -X -h 127.0.0.1 -U postgres -c 'select txid_current()'
