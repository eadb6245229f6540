"""Moves a real Apache Kafka to Klamm with the commands of the manual. librdkafka reads both sides."""

import json
import time
from collections import Counter

from confluent_kafka import Consumer, KafkaError, Producer, TopicPartition
from confluent_kafka.admin import AdminClient

from harness.launcher import KLAMM
from harness.nodes import AUTHORIZER, ROOT, Case, blocks, rest
from harness.waiting import until


def read(broker, topic, partitions):
    settings = {"group.id": "reader", "enable.auto.commit": False, "enable.partition.eof": True}
    consumer, records = Consumer({"bootstrap.servers": broker} | settings), []
    consumer.assign([TopicPartition(topic, index, 0) for index in range(partitions)])
    while partitions:
        it = consumer.poll(60)
        if it.error():
            assert it.error().code() == KafkaError._PARTITION_EOF, it.error()
            partitions -= 1
        else:
            records.append((it.partition(), it.offset(), it.timestamp(), it.key(), it.value()))
    consumer.close()
    return sorted(records)


class Migration(Case):
    moves_replicas = True

    def fill(self, broker, first):
        settings = {"bootstrap.servers": broker, "transactional.id": "shop", "compression.type": "lz4"}
        producer = Producer(settings)
        producer.init_transactions(60)
        for round in range(first, first + 6):
            producer.begin_transaction()
            for number in range(500):
                producer.produce("orders", f"{round} {number}".encode(), str(number).encode())
            producer.flush()
            (producer.abort_transaction if round % 3 == 1 else producer.commit_transaction)(60)

    def test_from_kraft_with_all_definitions(self):
        old = self.kafka(AUTHORIZER | {"num.partitions": 2})
        new = self.klamm("new", AUTHORIZER)
        old_registry, new_registry = self.registry(old), self.registry(new)
        self.environment |= {"KLAMM_BOOTSTRAP": old, "KLAMM_REGISTRY": old_registry}
        self.sh(f"klamm apply {ROOT}/examples/definitions/cluster.yaml --only topics,brokers,acls,quotas,schemas -x")
        self.sh("klamm user create shop; klamm config set --topic first message.downconversion.enable=false")
        rest(f"{old_registry}/subjects/gone/versions", "POST", {"schema": '"string"'})
        rest(f"{old_registry}/subjects/gone", "DELETE")
        self.fill(old, 0)
        self.sh("klamm consume orders --group connect-sink --from-beginning --max-count 700")

        # The commands that need only Kafka's protocol.
        self.sh("klamm export > old.yaml; klamm apply old.yaml --check --prune")
        report = json.loads(self.sh("klamm doctor --json --max-lag 1ms", None))
        checks = {it["check"] for it in report["findings"]}
        self.assertEqual({"group-behind", "not-examined"} & checks, {"group-behind"}, report)
        top = json.loads(self.sh("klamm top --json --interval 200ms"))
        self.assertGreater(top["groups"][0]["lag_seconds"], 0)

        names, check, plan, copy, finish, compare = blocks("guides/install/from-kafka.md")
        names = names.replace("kafka:9092", old).replace("klamm:9092", new)
        names = names.replace("http://kafka:8081", old_registry).replace("http://klamm:8081", new_registry)
        said = self.sh(check.replace("kafka:9092", old))
        for part in ["Apache Kafka 3.9 with KRaft", "exact mirror", "cannot be read: shop", "message.downconversion"]:
            self.assertIn(part, said)
        self.assertIn("The target is Apache Kafka", self.sh(f"klamm migrate --from {new} --to {old} --execute", 1))
        self.assertIn("_schemas", self.sh(f"klamm migrate check --from {old} --to {new}", 1))
        said = self.sh(names + plan)
        self.assertIn("num.partitions=2", said)
        self.assertNotIn("orders", self.sh(f"klamm topic list -b {new}"))
        self.assertIn("nothing has been copied yet", self.sh(names + finish, 1))

        copying = self.spawn("copy", "bash", "-c", f"{names}exec {copy}")
        until(lambda: "caught up" in (self.folder / "copy.log").read_text(), what="the copies")
        copying.kill()
        self.fill(old, 6)
        self.sh("klamm acl add --allow late --consumer --topic orders --group late; klamm topic create late")
        said = self.sh(names + compare, 1)
        for part in ["the copy lacks the batch", "topic late has no copy", "User:late", "quotas of user=shop"]:
            self.assertIn(part, said)

        copying = self.spawn("copy", "bash", "-c", f"{names}exec {copy}")
        member = self.spawn("member", KLAMM, "consume", "orders", "--group", "busy")
        until(lambda: "Stable" in self.sh("klamm group describe busy", None), what="a member")
        self.assertIn("busy", self.sh(names + finish, 1))
        member.terminate()
        member.wait()
        began = time.monotonic()
        said = self.sh(names + finish)
        print(f"finish took {time.monotonic() - began:.1f} s:\n{said}")
        for part in ["Compared 6000 records", "The new cluster has all the compared data.", "cannot be read: shop"]:
            self.assertIn(part, said)
        self.assertEqual(copying.wait(60), 0)

        records = read(old, "orders", 6)
        self.assertEqual((len(records), records), (4000, read(new, "orders", 6)))
        for command in [
            "acl list",
            "quota list",
            "group reset-offsets connect-sink --all-topics --to-current --export",
        ]:
            sides = [sorted(self.sh(f"klamm {command} -b {it}").splitlines()) for it in (old, new)]
            self.assertEqual(*sides)
        for id in (1, 2, 3):
            self.assertEqual(*[rest(f"{it}/schemas/ids/{id}")["schema"] for it in (old_registry, new_registry)])
        self.sh(f"echo a | klamm produce orders -b {old}", 1)
        self.sh(f"echo a | klamm produce orders -b {new}; {names}{compare}")

    def test_a_move_that_would_leave_topics_behind_is_refused(self):
        guarded = AUTHORIZER | {"super.users": "User:root", "allow.everyone.if.no.acl.found": "true"}
        old, second, new = self.klamm("old", guarded), self.klamm("second", {}), self.klamm("new", AUTHORIZER)
        self.sh(f"klamm topic create open pay -b {old}; echo a | klamm produce pay -b {old}")
        self.sh(f"klamm acl add --allow pay --consumer --topic pay --group pay -b {old}")
        until(lambda: "pay" not in self.sh(f"klamm topic list -b {old}"), what="the ACL")
        self.assertIn("deny this user: pay", self.sh(f"klamm migrate --from {old} --to {new} --execute --once", 1))
        self.assertIn("topic pay cannot be compared", self.sh(f"klamm migrate compare --from {old} --to {new}", 1))

        self.sh(f"klamm topic create orders -b {second}; klamm migrate --from {second} --to {new} --execute --once")
        self.sh(f"klamm migrate finish --from {second} --to {new}")
        self.assertIn("from another cluster: orders", self.sh(f"klamm migrate finish --from {old} --to {new}", 1))

    def test_from_zookeeper(self):
        old, new = self.kafka({}, zookeeper=True), self.klamm("new", {})
        self.sh(f"klamm topic create orders --partitions 2 -b {old}")
        self.fill(old, 0)
        self.assertIn("Apache Kafka 3.9 without KRaft", self.sh(f"klamm migrate check --from {old}"))
        checks = {it["check"] for it in json.loads(self.sh(f"klamm doctor --json -b {old}", None))["findings"]}
        self.assertFalse(checks & {"no-controller", "not-examined"})
        self.sh(f"klamm migrate --from {old} --to {new} --execute --once")
        self.assertIn("Compared 3000 records", self.sh(f"klamm migrate finish --from {old} --to {new}"))
        self.assertEqual(read(old, "orders", 2), read(new, "orders", 2))

    def test_kafka_4_is_balanced_and_then_moved(self):
        old, new = self.kafka_4(2), self.klamm("new", {})
        self.sh(f"klamm topic create orders --replica-assignment 1,1,1,1,1,1,1,1 -b {old}")
        self.fill(old, 0)
        records = read(old, "orders", 8)

        def replicas():
            topics = AdminClient({"bootstrap.servers": old}).list_topics(timeout=30).topics.values()
            return Counter(id for topic in topics for it in topic.partitions.values() for id in it.replicas)

        # Each broker also has one partition of the offsets and one of the transactions.
        self.assertEqual(replicas(), {1: 10, 2: 2})
        self.sh(f"klamm cluster balance --execute --throttle 100MB -b {old}")
        until(lambda: replicas() == {1: 6, 2: 6}, what="even replicas")
        self.assertNotIn("throttled", self.sh(f"klamm export -b {old}"))

        self.assertIn("Apache Kafka 4.", self.sh(f"klamm migrate check --from {old}"))
        self.sh(f"klamm migrate --from {old} --to {new} --execute --once")
        self.assertIn("Compared 3000 records", self.sh(f"klamm migrate finish --from {old} --to {new}"))
        self.assertEqual((len(records), records), (2000, read(new, "orders", 8)))
