#!/usr/bin/env bash
# Starts Apache Kafka on the folder that the test of the limits has left, and checks that it loads all groups and
# transactions without an error. PORT is the first of two ports.
# usage: start_kafka.sh KLAMM JARS FOLDER
set -euo pipefail
klamm=$1 jars=$2 folder=$3 port=${PORT:-24890}
work=$(mktemp -d)
trap '{ jobs -p | xargs -r kill -9; wait; } 2>/dev/null; rm -rf "$work"' EXIT

cat >"$work/server.properties" <<END
process.roles=broker,controller
node.id=1
listeners=PLAINTEXT://127.0.0.1:$port,CONTROLLER://127.0.0.1:$((port + 1))
controller.listener.names=CONTROLLER
controller.quorum.voters=1@127.0.0.1:$((port + 1))
log.dirs=$folder
offsets.topic.num.partitions=1
offsets.topic.replication.factor=1
transaction.state.log.num.partitions=1
share.coordinator.state.topic.num.partitions=1
END
java -XX:TieredStopAtLevel=1 -Dlog4j2.configurationFile="$jars/../quiet.xml" -cp "$jars/*" \
  kafka.Kafka "$work/server.properties" >"$work/kafka.log" 2>&1 &

export KLAMM_BOOTSTRAP=127.0.0.1:$port
until "$klamm" group list >"$work/groups" 2>"$work/errors" && "$klamm" transaction list >/dev/null 2>"$work/errors"; do
  if ((SECONDS > 180)) || [[ -z $(jobs -r) ]]; then
    cut -c -300 "$work/errors" "$work/kafka.log" | tail -n 40
    echo 'Kafka does not load the folder' >&2
    exit 1
  fi
  sleep 1
done
# These two only say that loading takes long: the monitor of slow events, and the controller's own registration,
# which is refused until it is active.
if grep -Ev 'EventPerformanceMonitor|apiKey=CONTROLLER_REGISTRATION' "$work/kafka.log" | grep -A 1 -E ' (ERROR|FATAL) ' | cut -c -300; then
  exit 1
fi
groups=$(wc -l <"$work/groups")
echo "Kafka lists $groups lines of groups"
((groups > 20))
