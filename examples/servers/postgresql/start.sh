#!/bin/sh
# To test your own election, replace the `case` with the command that starts it.
rm -f "$PLAYDEAD_WORK/leader.pid"
case ${CLIENT:-psycopg} in
  psycopg) exec python3 psycopg_leader.py ;;
  django-pglock) exec python3 pglock_leader.py ;;
  *) echo "unknown CLIENT: $CLIENT" >&2; exit 2 ;;
esac
