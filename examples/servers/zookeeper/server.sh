#!/bin/sh
# A standalone ZooKeeper in a small JVM. The last arguments are its port, its data directory and its tick in ms.
exec java -Xmx64m -XX:+UseSerialGC -XX:TieredStopAtLevel=1 -XX:-UsePerfData \
  -Dzookeeper.admin.enableServer=false -Dzookeeper.preAllocSize=1024 \
  -cp /usr/share/java/zookeeper.jar:/usr/share/java/slf4j-simple.jar \
  org.apache.zookeeper.server.ZooKeeperServerMain 2181 "$PLAYDEAD_WORK" 1000
