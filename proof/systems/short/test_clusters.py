"""A backup is restored, a cluster is migrated and a broker is drained. librdkafka writes and reads the records."""

import itertools
import shutil
import threading
from concurrent.futures import ThreadPoolExecutor

from confluent_kafka import Consumer, Producer, TopicPartition
from confluent_kafka.admin import AdminClient

from backup.records import read, write
from harness.launcher import KLAMM, address
from harness.nodes import ANY_DISK, Case
from harness.servers import PASSWORD, S3
from harness.waiting import until

PARTITIONS = 3
RECORDS_IN_TRANSACTION = 90
COMMITTED_OFFSET = 10


class Clusters(Case):
    moves_replicas = True

    def fill(self, broker):
        """Writes two committed transactions around an aborted one, and commits offsets of the group `billing`."""
        self.sh(f"klamm topic create orders --partitions {PARTITIONS} --config retention.ms=987654321 -b {broker}")
        producer = Producer({"bootstrap.servers": broker, "transactional.id": "shop", "compression.type": "lz4"})
        producer.init_transactions(90)
        for turn, end in enumerate(
            [producer.commit_transaction, producer.abort_transaction, producer.commit_transaction]
        ):
            producer.begin_transaction()
            for number in range(RECORDS_IN_TRANSACTION):
                producer.produce("orders", f"{turn} {number}", partition=number % PARTITIONS)
            producer.flush(90)
            end(90)
        consumer = Consumer({"bootstrap.servers": broker, "group.id": "billing"})
        offsets = [TopicPartition("orders", index, COMMITTED_OFFSET) for index in range(PARTITIONS)]
        answers = consumer.commit(offsets=offsets, asynchronous=False)
        self.assertEqual([answer for answer in answers if answer.error], [])
        consumer.close()
        # A commit returns before its markers are written.
        return until(lambda: read(broker, "orders", PARTITIONS), lambda found: len(found) == 2 * RECORDS_IN_TRANSACTION)

    def assert_holds(self, broker, records):
        """The cluster has the records at their offsets and times, the group's offsets and the topic's settings."""
        self.assertEqual(read(broker, "orders", PARTITIONS), records)
        unread = [(partition, offset, *rest) for partition, offset, *rest in records if offset >= COMMITTED_OFFSET]
        self.assertEqual(read(broker, "orders", PARTITIONS, "billing"), unread)
        self.assertIn("987654321", self.sh(f"klamm config describe --topic orders --json -b {broker}"))

    def test_a_backup_in_s3_is_restored(self):
        store = S3()
        self.addCleanup(store.kill)
        login = {"access.key.id": "test", "secret.access.key": PASSWORD, "region": "us-east-1"}
        settings = login | {"endpoint": f"http://{store.address}"}
        file = self.file("s3", {f"klamm.remote.{name}": value for name, value in settings.items()})
        location = f"s3://test/prod --store-config {file}"

        old = self.klamm("old", {})
        records = self.fill(old)
        self.sh(f"klamm backup --to {location} --once -b {old}; klamm backup verify --from {location}")
        self.nodes[0].end()
        shutil.rmtree(self.folder / "old1-data")

        new = self.klamm("new", {})
        self.sh(f"klamm restore --from {location} --execute -b {new}")
        self.assert_holds(new, records)
        write(new, "orders", ["the restored topic takes records"])

    def test_apache_kafka_is_migrated(self):
        old, new = self.kafka_4(1), self.klamm("new", {})
        records = self.fill(old)
        self.sh(f"klamm migrate --from {old} --to {new} --execute --once")
        self.sh(f"klamm migrate finish --from {old} --to {new}")
        self.assert_holds(new, records)
        write(new, "orders", ["the migrated topic takes records"])

    def test_a_broker_is_drained_under_load(self):
        brokers, voter, cluster = [address() for _ in range(3)], address(), self.sh("klamm random-uuid").strip()
        nodes = {}
        for node, broker in enumerate(brokers, 1):
            role = (
                {} if node == 1 else {"node.id": node, "process.roles": "broker", "listeners": f"PLAINTEXT://{broker}"}
            )
            nodes[node] = self.start_node(self.node_file(f"node{node}", 1, broker, [voter], role | ANY_DISK), cluster)
        self.environment["KLAMM_BOOTSTRAP"] = first = brokers[0]
        until(lambda: self.sh("klamm cluster health --brokers 3", None) == "healthy\n", what="three brokers")
        # Broker 3 has the only replica of one partition, so a drain that copies nothing loses records.
        self.sh(
            "klamm topic create orders --replica-assignment 3:1,2:3; klamm topic create single --replica-assignment 3"
        )
        write(first, "single", ["the only copy"])

        is_drained, sent = threading.Event(), []

        def keep_writing():
            for turn in itertools.count():
                batch = [f"{turn} {number}" for number in range(50)]
                write(first, "orders", batch, {"enable.idempotence": True})
                sent.extend(batch)
                if is_drained.wait(0.05):
                    return

        with ThreadPoolExecutor(1) as pool:
            writer = pool.submit(keep_writing)
            try:
                until(lambda: sent or writer.done(), what="the first records")
                drain = self.spawn("drain", KLAMM, "broker", "decommission", "3", "--execute")
                drain.wait_for("stop the process")
                nodes[3].terminate()
                self.assertEqual(drain.wait(90), 0, drain.log())
            finally:
                is_drained.set()
            writer.result()

        metadata = AdminClient({"bootstrap.servers": first}).list_topics(timeout=90)
        self.assertEqual(set(metadata.brokers), {1, 2})
        replicas = [sorted(partition.replicas) for partition in metadata.topics["orders"].partitions.values()]
        self.assertEqual(replicas, [[1, 2], [1, 2]])
        self.assertEqual(sorted(value for *_, value in read(first, "orders", 2)), sorted(sent))
        self.assertEqual([value for *_, value in read(first, "single")], ["the only copy"])
