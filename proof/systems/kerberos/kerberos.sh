#!/bin/bash
# Tests SASL/GSSAPI against a KDC of its own on loopback: between two nodes, and with Klamm's commands, librdkafka and Java.
#
#   apt install krb5-kdc krb5-admin-server libkrb5-dev libclang-dev kcat libsasl2-modules-gssapi-mit
#   cargo build -p klamm --features gssapi
#   proof/systems/kerberos/kerberos.sh target/debug/klamm ~/.cache/klamm-peers/kafka/tools-*
#
# The second argument is a folder with the jars of Kafka's tools, as klamm-conformance fetches it. PORT is the first of four ports.
set -euo pipefail
klamm=$(realpath "$1") jars=$(realpath "$2") port=${PORT:-24880}
folder=$(mktemp -d) && cd "$folder"
trap '{ jobs -p | xargs -r kill -9; wait; } 2>/dev/null; rm -rf "$folder"' EXIT
export PATH=$PATH:/usr/sbin KRB5_CONFIG=$folder/krb5.conf KRB5_KDC_PROFILE=$folder/krb5.conf
export KRB5CCNAME=$folder/tickets KRB5RCACHEDIR=$folder KLAMM_BOOTSTRAP=localhost:$((port + 2))
module="com.sun.security.auth.module.Krb5LoginModule required useKeyTab=true storeKey=true"

# expect TITLE TEXT COMMAND...: the command's output has to hold the text
expect() {
  local output
  output=$("${@:3}" 2>&1) || true
  [[ $output == *"$2"* ]] || { echo "FAILED: $1: $output" && tail ./*.log && exit 1; }
  echo "ok: $1"
}

wait_for() {
  timeout 120 sh -c 'until grep -s "$0" "$1"; do sleep 0.2; done' "$@"
}

start_kdc() {
  cat >krb5.conf <<END
[libdefaults]
  default_realm = KLAMM.TEST
  dns_lookup_kdc = false
  dns_lookup_realm = false
  dns_canonicalize_hostname = false
  qualify_shortname = ""
[realms]
  KLAMM.TEST = {
    kdc = 127.0.0.1:$port
    kdc_listen = 127.0.0.1:$port
    kdc_tcp_listen = 127.0.0.1:$port
    database_name = $folder/principals
    key_stash_file = $folder/stash
  }
[logging]
  kdc = FILE:$folder/kdc.log
END
  kdb5_util create -s -P master-secret >/dev/null
  for principal in kafka/localhost mail/localhost alice bob batch/job; do
    kadmin.local addprinc -randkey $principal
    kadmin.local ktadd -k "${principal%/*}.keytab" $principal >/dev/null
  done
  krb5kdc -n 2>/dev/null &
  wait_for "commencing operation" kdc.log >/dev/null
}

# start_node ID ROLES MORE_LISTENERS
start_node() {
  cat certs/node.properties - >"$1.properties" <<END
node.id=$1
process.roles=$2
log.dirs=data-$1
listeners=SASL_SSL://localhost:$((port + $1))$3
listener.security.protocol.map=SASL_SSL:SASL_SSL,CONTROLLER:SASL_PLAINTEXT
inter.broker.listener.name=SASL_SSL
controller.listener.names=CONTROLLER
controller.quorum.voters=1@localhost:$((port + 3))
default.replication.factor=2
min.insync.replicas=2
sasl.jaas.config=$module keyTab="kafka.keytab" principal="kafka/localhost@KLAMM.TEST";
sasl.kerberos.service.name=kafka
sasl.kerberos.principal.to.local.rules=RULE:[2:\$1](kafka),RULE:[1:\$1]/U
connections.max.reauth.ms=5000
authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer
super.users=User:kafka;User:ALICE
END
  "$klamm" format --cluster-id a2xhbW0ta2VyYmVyb3MtMQ --config "$1.properties" >/dev/null
  # The first node gets its keytab from the environment, the second from the option keyTab.
  local given="KRB5_KTNAME=kafka.keytab KRB5_CLIENT_KTNAME=kafka.keytab KRB5CCNAME=MEMORY:node"
  [[ $1 == 1 ]] || given="-u KRB5CCNAME"
  env $given "$klamm" start -v --config "$1.properties" 2>"$1.log" &
}

client() { "$klamm" "$@" --command-config client.properties; }

start_kdc
"$klamm" cert dev certs >/dev/null
printf 'security.protocol=SASL_SSL\nsasl.kerberos.service.name=kafka\n' | cat certs/client.properties - >client.properties
echo "sasl.jaas.config=$module keyTab=\"alice.keytab\" principal=alice;" | cat client.properties - >java.properties
start_node 1 broker,controller ",CONTROLLER://localhost:$((port + 3))"
start_node 2 broker ""
expect "the controller starts" "is ready" wait_for "is ready" 1.log
expect "a broker logs in to it" "is ready" wait_for "is ready" 2.log
expect "a node without its keytab does not start" "KRB5_KTNAME=kafka.keytab" \
  env KRB5_KTNAME=mail.keytab "$klamm" start --config 2.properties
expect "a client without a ticket is told so" "run kinit" client topic list

kinit -kt alice.keytab alice
expect "a record is replicated" "0 0" client produce orders --print-offsets <<<hello
expect "librdkafka reads it" hello kcat -C -e -m 60 -b "$KLAMM_BOOTSTRAP" -t orders -X security.protocol=SASL_SSL \
  -X ssl.ca.location=certs/ca.pem -X sasl.kerberos.min.time.before.relogin=0
expect "Java sees it" orders:0:1 java -XX:TieredStopAtLevel=1 -Djava.security.krb5.conf=krb5.conf -cp "$jars/*" \
  org.apache.kafka.tools.GetOffsetShell --bootstrap-server "$KLAMM_BOOTSTRAP" --command-config java.properties
expect "a ticket for another service is refused" "refused the GSSAPI login" \
  client topic list --property sasl.kerberos.service.name=mail

kinit -kt batch.keytab batch/job
expect "a principal without a rule is refused" "maps batch/job@KLAMM.TEST" client topic list
kinit -kt bob.keytab bob
client topic describe orders &>/dev/null || true
expect "ACLs see the mapped name" "User:BOB" cat 1.log 2.log
