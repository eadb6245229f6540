"""The relay sends directly while its wait is useless or throttles a producer. It needs no namespaces and no S3."""

import os
import time
from contextlib import suppress

from confluent_kafka import Producer

from harness.launcher import address
from harness.waiting import until
from queues.case import Case, samples

LARGE = os.urandom(900_000)
# Behind the relay, each write of a producer that waits for its answers takes a beat of its own.
BEATS_PER_SECOND = 5


class Gate(Case):
    def node_file(self, name, node, broker, voters, more):
        own = {"broker.rack": f"zone-{node}", "klamm.metrics.listener": self.metrics[node - 1]}
        return super().node_file(name, node, broker, voters, more | own)

    def relayed_bytes(self):
        found = samples(f"http://{self.metrics[1]}/metrics").items()
        return sum(value for series, value in found if 'route="store"' in series)

    def write(self, value):
        self.producer.produce("clicks", value)
        self.assertEqual(self.producer.flush(60), 0)

    def write_until_relayed(self):
        before = self.relayed_bytes()
        until(lambda: self.write(LARGE) or self.relayed_bytes() > before, seconds=120, what="bytes through the store")

    def writes_in_a_second(self):
        count, end = 0, time.monotonic() + 1
        while time.monotonic() < end:
            self.write(b"small")
            count += 1
        return count

    def setUp(self):
        super().setUp()
        self.metrics = [address() for _ in range(2)]
        (self.folder / "store").mkdir()
        store = {"klamm.remote.store": "folder", "klamm.remote.folder": self.folder / "store"}
        store |= {"remote.log.storage.system.enable": "true"}
        self.start(store | {"rlmm.config.remote.log.metadata.topic.replication.factor": 2}, count=2)
        relayed = "--config klamm.replication.relay=true --config min.insync.replicas=2"
        self.sh(f"klamm topic create clicks --replica-assignment 1:2 {relayed}")

    def test_a_producer_that_fills_beats_and_is_throttled_by_them_is_released(self):
        # It gets eight records into each beat, so they queue for five seconds. The leader suspects it from two on.
        settings = {"enable.idempotence": True, "batch.size": 450_000, "queue.buffering.max.messages": 200}
        producer = Producer({"bootstrap.servers": self.broker} | settings)

        def fill_queue():
            with suppress(BufferError):
                while True:
                    producer.produce("clicks", LARGE[:100_000])
            producer.poll(0)
            return "through the object store is slowing down a producer" in self.nodes[0].log()

        until(fill_queue, seconds=120, what="the leader's verdict", pause=0.1)
        self.assertGreater(self.relayed_bytes(), 0)

    def test_small_writes_wait_for_no_beat_and_large_ones_are_relayed_again(self):
        self.producer = Producer({"bootstrap.servers": self.broker, "linger.ms": 0, "acks": "all"})

        self.write_until_relayed()
        until(self.writes_in_a_second, lambda count: count > 2 * BEATS_PER_SECOND, what="more writes than beats")
        self.write_until_relayed()
