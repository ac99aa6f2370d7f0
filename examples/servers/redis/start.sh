#!/bin/sh
# To test your own election, replace the `case` with the command that starts it.
rm -f "$PLAYDEAD_WORK/leader.pid"
case ${CLIENT:-redis-py} in
  redis-py) exec python3 redis_leader.py ;;
  python-redis-lock) exec python3 redis_lock_leader.py ;;
  redlock) exec node redlock_leader.js ;;
  redis-semaphore) exec node semaphore_leader.js ;;
  *) echo "unknown CLIENT: $CLIENT" >&2; exit 2 ;;
esac
