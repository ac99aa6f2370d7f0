#!/bin/sh
# node.sh NAME: runs one node, which joins mq1.
set -eu
mkdir "$PLAYDEAD_WORK/$1"
cd "$PLAYDEAD_WORK/$1"
cat >rabbitmq.conf <<END
cluster_formation.peer_discovery_backend = classic_config
cluster_formation.classic_config.nodes.1 = rabbit@mq1
cluster_partition_handling = autoheal
# With the default, a partition is detected after a minute.
net_ticktime = 4
loopback_users = none
END
# The nodes and rabbitmqctl share the Erlang cookie in HOME.
export HOME="$PLAYDEAD_WORK" RABBITMQ_NODENAME="rabbit@$1" RABBITMQ_CONFIG_FILE="$PWD/rabbitmq.conf" RABBITMQ_LOGS=-
export RABBITMQ_MNESIA_BASE="$PWD" RABBITMQ_LOG_BASE="$PWD" RABBITMQ_ENABLED_PLUGINS_FILE="$PWD/plugins"
"$SERVER" | sed -u "w log"
