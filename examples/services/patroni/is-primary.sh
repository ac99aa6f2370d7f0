#!/bin/sh
# Only a primary assigns transaction IDs.
exec psql -X -h 127.0.0.1 -U postgres -c 'select txid_current()'
