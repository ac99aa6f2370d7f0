#!/bin/sh
# To test your own election, replace the `case` with the command that starts it.
rm -f "$PLAYDEAD_WORK/leader.pid"
case ${CLIENT:-kazoo} in
  kazoo) exec python3 kazoo_leader.py ;;
  curator) exec java -Xmx64m -XX:+UseSerialGC -XX:TieredStopAtLevel=1 -XX:-UsePerfData CuratorLeader ;;
  go-zookeeper) exec go-zookeeper-leader ;;
  *) echo "unknown CLIENT: $CLIENT" >&2; exit 2 ;;
esac
