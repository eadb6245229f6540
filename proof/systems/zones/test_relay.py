"""Relayed topics under transactions and compaction, while leaders die and the store fails. Needs root."""

import os
import shutil
import signal
import threading
import unittest
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from functools import partial

from confluent_kafka import Consumer, KafkaError, KafkaException, Producer, TopicPartition

from backup.records import batches
from harness.waiting import until
from zones.cluster import BOOTSTRAP, IDS, KAFKA, RELAY, Cluster

TOPICS = ("events", "states")
PADDING = os.urandom(20_000)
RECORDS_IN_TRANSACTION = 60
WRITERS = 4
# A change of the way counts once so many bytes have taken it.
SURE_BYTES = 30_000_000


class Writer:
    """Writes transactions to a plain and a compacted topic, and aborts every fifth. It has keys of its own."""

    def __init__(self, number):
        self.number, self.committed, self.is_over = number, [], threading.Event()

    def run(self):
        producer = Producer({"bootstrap.servers": BOOTSTRAP, "transactional.id": f"w{self.number}", "log_level": 0})
        producer.init_transactions(120)
        turn = 0
        while not self.is_over.is_set():
            turn += 1
            producer.begin_transaction()
            for key in range(RECORDS_IN_TRANSACTION):
                for topic in TOPICS:
                    label = f"{self.number} {key}"
                    producer.produce(topic, b"%d " % turn + PADDING, label, partition=key % len(IDS))
            producer.flush(120)
            self.end(producer, turn)

    def end(self, producer, turn):
        try:
            if turn % 5:
                producer.commit_transaction(120)
                self.committed.append(turn)
                return
        except KafkaException as error:
            if not error.args[0].txn_requires_abort():
                raise
        producer.abort_transaction(120)


def read(topic, rack):
    """Returns the key and the turn of each committed record, as the replica in this rack has them."""
    settings = {"group.id": "judge", "enable.partition.eof": True, "client.rack": rack, "fetch.wait.max.ms": 20}
    consumer = Consumer({"bootstrap.servers": BOOTSTRAP, "check.crcs": True, "log_level": 0} | settings)
    consumer.assign([TopicPartition(topic, index, 0) for index in range(len(IDS))])
    records, ended = [], set()
    while len(ended) < len(IDS):
        record = consumer.poll(60)
        if record.error():
            assert record.error().code() == KafkaError._PARTITION_EOF, record.error()
            ended.add(record.partition())
            continue
        turn, _, padding = record.value().partition(b" ")
        assert padding == PADDING
        records.append((record.key().decode(), int(turn)))
    consumer.close()
    return records


class Case(unittest.TestCase):
    def start(self, *arguments):
        self.cluster = Cluster(self.enterContext(ExitStack()), *arguments)
        self.cluster.create("events", IDS, f"{RELAY}=true")
        compaction = ["cleanup.policy=compact", "segment.bytes=5000000", "min.cleanable.dirty.ratio=0.1"]
        self.cluster.create("states", IDS, f"{RELAY}=true", *compaction)

    @contextmanager
    def load(self):
        """Afterwards every replica must have exactly what was committed."""
        writers = [Writer(number) for number in range(WRITERS)]
        with ThreadPoolExecutor(WRITERS) as pool:
            self.writing = [pool.submit(writer.run) for writer in writers]
            try:
                yield
            finally:
                for writer in writers:
                    writer.is_over.set()
            for writing in self.writing:
                writing.result()
        self.cluster.wait_until_healthy()
        keys = range(RECORDS_IN_TRANSACTION)
        events = sorted((f"{it.number} {key}", turn) for it in writers for turn in it.committed for key in keys)
        zones = self.cluster.zones.values()
        for zone in zones:
            until(lambda zone=zone: sorted(read("events", zone.rack)) == events, what=f"the events in {zone.rack}")
            states = until(partial(read, "states", zone.rack), lambda it: len(it) < len(events), what="a compaction")
            self.assertEqual(dict(states), dict(events))
            self.assertLessEqual(set(states), set(events))
        for partition in range(len(IDS)):
            copies = {hash(tuple(batches(zone.data / f"events-{partition}"))) for zone in zones}
            self.assertEqual(len(copies), 1, f"the replicas of partition {partition} differ")

    def replicated(self, route, numbers):
        labels = 'traffic="replicated"', f'route="{route}"'
        return sum(self.cluster.zones[number].metric("klamm_rack_bytes_total", *labels) for number in numbers)

    def wait_for_route(self, wanted, numbers=IDS, share_min=0.9):
        """Waits until a stretch of the replication goes nearly all this way."""

        def counts():
            for writing in self.writing:
                assert not writing.done(), writing.exception()
            return {route: self.replicated(route, numbers) for route in ("store", "other_rack")}

        def share():
            before = counts()
            after = until(counts, lambda it: sum(it.values()) > sum(before.values()) + SURE_BYTES, what="replication")
            return (after[wanted] - before[wanted]) / (sum(after.values()) - sum(before.values()))

        until(share, lambda found: found >= share_min, seconds=120, what=f"replication by {wanted}")


class Faults(Case):
    def test_the_store_fails_in_every_way_and_leaders_die(self):
        self.start()
        cluster, store = self.cluster, self.cluster.store
        foreign = [f"{cluster.id}/klamm-relay/AAAAAAAAAAAAAAAAAAAAAQ/1-1/1", "another/klamm-relay/x/1-1/1"]
        with self.load():
            self.wait_for_route("store")
            with self.subTest("the store stands still"):
                store.process.send_signal(signal.SIGSTOP)
                self.wait_for_route("other_rack")
                until(cluster.findings, lambda found: "relay-fails" in found, what="the doctor")
                store.process.send_signal(signal.SIGCONT)
                self.wait_for_route("store")
            with self.subTest("the store is down, and comes back empty"):
                store.kill()
                self.wait_for_route("other_rack")
                shutil.rmtree(store.folder / "data")
                (store.folder / "data/test").mkdir(parents=True)
                store.start()
                self.wait_for_route("store")
            with self.subTest("the store returns wrong bytes"):
                failures = cluster.zones[1].metric("klamm_relay_failures_total", 'request="get"')
                cluster.distance.send_signal(signal.SIGUSR1)
                self.wait_for_route("other_rack")
                self.assertGreater(cluster.zones[1].metric("klamm_relay_failures_total", 'request="get"'), failures)
                cluster.distance.send_signal(signal.SIGUSR1)
                self.wait_for_route("store")
            for value, route in [("false", "other_rack"), ("true", "store")]:
                for topic in TOPICS:
                    cluster.klamm("config", "set", "--topic", topic, f"{RELAY}={value}")
                self.wait_for_route(route)
            self.assertEqual(cluster.metric("kafka_server_replicamanager_isrshrinks_total"), 0)
            until(cluster.findings, lambda found: "relay-fails" not in found, what="the doctor")

            for key in foreign:
                store.get(key, "-X", "PUT", "-d", "not this cluster's")
            for zone in cluster.zones.values():
                zone.node.end()
                self.wait_for_route("store", [number for number in IDS if number != zone.id])
                zone.restart_node()
                cluster.wait_until_healthy()
                cluster.klamm("partition", "elect-leader", "--all")
            self.assertGreater(len(store.paths()), len(foreign))
        until(lambda: sorted(store.paths()), sorted(foreign).__eq__, seconds=180, what="an empty store")


class OtherNodes(Case):
    def run_beside(self, program):
        self.start({3: program}, (1,))
        with self.load():
            # Nodes 1 and 2 relay to each other, and send as much directly to node 3.
            self.wait_for_route("store", (1, 2), share_min=0.4)
            self.assertEqual(sum(self.cluster.zones[n].metric("klamm_relay_failures_total") for n in (1, 2)), 0)
            self.cluster.zones[2].node.end()
            self.cluster.zones[2].restart_node()
            self.cluster.wait_until_healthy()
            self.cluster.klamm("partition", "elect-leader", "--all")
            self.wait_for_route("store", (1, 2), share_min=0.4)

    def test_apache_kafka_gets_the_bytes_directly(self):
        self.run_beside(KAFKA)
