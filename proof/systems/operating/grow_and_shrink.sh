#!/usr/bin/env bash
# Three nodes with TLS, SASL and ACLs grow to five and shrink to four under the load of librdkafka clients, with
# no command but start and decommission. Then a broker stays away, and all are restarted. No record may be lost,
# and no throttle may be left. No client may have the balancer's rights. PORT is the first of 16 ports.
# usage: grow_and_shrink.sh KLAMM
set -euo pipefail
klamm=$(realpath "$1") port=${PORT:-21100}
work=$(mktemp -d) && cd "$work"
finish() {
  local status=$?
  ((status == 0)) || grep -h -i 'balancer\|panic' ./*.log | sort | tail -n 30 || true
  { cat ./*.pid; jobs -p; } | xargs -r kill -9 2>/dev/null || true
  wait 2>/dev/null
  rm -rf "$work"
}
trap finish EXIT
say() { echo "$SECONDS s: $*"; }
fail() { say "$*" >&2 && exit 1; }
k() { "$klamm" "$@" --command-config admin.properties; }
soon() {
  local end=$((SECONDS + 180))
  until "$@" >last 2>&1; do
    ((SECONDS < end)) || fail "gave up on $*: $(tail -n 20 last)"
    sleep 1
  done
}

"$klamm" cert dev certs >/dev/null 2>&1
scram="org.apache.kafka.common.security.scram.ScramLoginModule required"
cluster=$("$klamm" random-uuid) servers=127.0.0.1:$((port + 1)),127.0.0.1:$((port + 2))
printf '%s\n' "bootstrap.servers=$servers" security.protocol=SASL_SSL sasl.mechanism=SCRAM-SHA-256 | tee kcat.properties >admin.properties
printf '%s\n' ssl.truststore.type=PEM ssl.truststore.location=certs/ca.pem \
  "sasl.jaas.config=$scram username=\"admin\" password=\"admin-secret\";" >>admin.properties
printf '%s\n' ssl.ca.location=certs/ca.pem sasl.username=admin sasl.password=admin-secret >>kcat.properties
cat >start <<END
#!/bin/sh
"$klamm" start --config \$1.properties >>\$1.log 2>&1 &
echo \$! >\$1.pid
END
cat >stop <<'END'
#!/bin/sh
kill "$(cat "$1.pid")"
while ps -o stat= -p "$(cat "$1.pid")" | grep -qv Z; do sleep 0.1; done
rm "$1.pid"
END
chmod +x start stop

new_node() {
  local roles=broker listeners=BROKER://127.0.0.1:$((port + $1)),OPEN://127.0.0.1:$((port + 10 + $1))
  (($1 > 3)) || roles+=,controller listeners+=,CONTROLLER://127.0.0.1:$((port + 6 + $1))
  cat certs/node.properties - >"$1.properties" <<END
process.roles=$roles
node.id=$1
log.dirs=data-$1-a,data-$1-b
listeners=$listeners
controller.quorum.voters=1@127.0.0.1:$((port + 7)),2@127.0.0.1:$((port + 8)),3@127.0.0.1:$((port + 9))
controller.listener.names=CONTROLLER
inter.broker.listener.name=BROKER
listener.security.protocol.map=BROKER:SASL_SSL,CONTROLLER:SASL_SSL,OPEN:PLAINTEXT
sasl.enabled.mechanisms=SCRAM-SHA-256
sasl.mechanism.inter.broker.protocol=SCRAM-SHA-256
sasl.mechanism.controller.protocol=SCRAM-SHA-256
listener.name.broker.scram-sha-256.sasl.jaas.config=$scram username="node" password="node-secret";
listener.name.controller.scram-sha-256.sasl.jaas.config=$scram username="node" password="node-secret";
authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer
super.users=User:admin
default.replication.factor=3
min.insync.replicas=2
offsets.topic.num.partitions=2
klamm.worker.threads=1
klamm.balance.enable=true
klamm.balance.interval.ms=1500
klamm.balance.rebuild.after.ms=20000
klamm.balance.disk.max.percent=100
END
  "$klamm" format --config "$1.properties" --cluster-id "$cluster" --add-scram 'SCRAM-SHA-256=[name=node,password=node-secret]' \
    --add-scram 'SCRAM-SHA-256=[name=admin,password=admin-secret]' --add-scram 'SCRAM-SHA-256=[name=guest,password=guest-secret]' >/dev/null
  ./start "$1"
}

# is_even N: N brokers serve and share all 60 replicas and 20 leaders evenly, and no throttle is set.
is_even() {
  k cluster balance --watch 0s --json | python3 -c '
import json, sys
plan, count = json.load(sys.stdin), int(sys.argv[1])
loads = [broker["before"] for broker in plan["brokers"] if broker["state"] == "serving"]
print(loads)
near = lambda name, total: all(abs(it[name] - total / count) < max(1, total / count / 10 + 0.01) for it in loads)
sys.exit(len(loads) != count or plan["steps"] != [] or not near("replicas", 60) or not near("leaders", 20))' "$1" &&
    k config list >settings && ! grep 'throttled\|in.flight\|alter.log.dirs' settings
}

for node in 1 2 3; do new_node $node; done
soon k cluster health --brokers 3
k topic create orders --partitions 18 >/dev/null
(
  sent=0
  until [[ -e enough ]]; do
    seq -f '%0200.0f' $((sent + 1)) $((sent += 100))
    sleep 0.1
  done
  echo $sent >sent
) | kcat -F kcat.properties -P -t orders -X enable.idempotence=true -X sticky.partitioning.linger.ms=0 2>producer.log &
producer=$!
kcat -F kcat.properties -u -q -G readers -X auto.offset.reset=earliest orders >consumed 2>consumer.log &
soon is_even 3
say "three brokers are even"

# The clients may see everything, so that their changes get as far as the controller.
for user in guest ANONYMOUS; do
  k acl add --allow $user --operation describe --operation describe-configs --cluster --topic orders >/dev/null
done
sed 's/"admin/"guest/g' admin.properties >guest.properties
echo "bootstrap.servers=127.0.0.1:$((port + 11))" >anonymous.properties
is_refused() {
  ! "$klamm" "$@" >answer 2>&1 || fail "a client was allowed to: $*"
  cat answer && grep -qi 'authoriz' answer
}
for client in guest anonymous; do
  soon is_refused config set --topic orders retention.ms=1000000 --command-config $client.properties
  soon is_refused partition reassign --topic orders:0 --to 1,2 --replication-factor 2 --execute --command-config $client.properties
  soon is_refused config set --cluster klamm.balance.interval.ms=1000 --command-config $client.properties
done
say "clients do not have the balancer's rights"

new_node 4 && new_node 5
soon is_even 5
say "five brokers are even"

k broker decommission 5 --execute >decommission.log &
decommission=$!
soon grep -q 'stop the process' decommission.log
# The balancer has several looks at the empty broker, and must leave it empty.
sleep 6
k broker decommission 5 | grep -q 'holds nothing' || fail "the balancer has filled the broker that is leaving"
./stop 5
wait $decommission
soon is_even 4
say "four brokers are even"

kill -9 "$(cat 4.pid)" && rm 4.pid
soon is_even 3
say "the replicas of a broker that stays away are rebuilt"
./start 4
soon is_even 4
say "the broker is back, and filled again"

# shellcheck disable=SC2016 # The command's shell expands the variable.
k cluster restart --timeout 2m --execute --command './stop $KLAMM_NODE_ID && ./start $KLAMM_NODE_ID'
soon is_even 4

touch enough
wait $producer || fail "the producer has failed: $(tail -n 3 producer.log)"
seq -f '%0200.0f' "$(cat sent)" >expected
kcat -F kcat.properties -C -q -e -t orders 2>/dev/null | sort | cmp - expected || fail "records are lost or there twice"
has_read_all() { sort -u consumed | cmp - expected; }
soon has_read_all
grep -h 'the balancer' ./?.log | sort
say "all $(cat sent) records are there once, and the group has read them"
