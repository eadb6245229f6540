"""Klamm's own readers stay in their zone. Each runs in zone 1, and its topic is led from zone 2. Needs root."""

import os
import subprocess
import unittest
from contextlib import ExitStack

from confluent_kafka import Consumer, TopicPartition

from backup.records import read, write
from harness.launcher import KLAMM, properties, run
from harness.waiting import until
from zones.cluster import BOOTSTRAP, Changes, Cluster

TOPIC = "app-input"
VALUES = [f"{number:03}-{os.urandom(20_000).hex()}" for number in range(200)]
# Each value is also its key.
TOPIC_BYTES = 2 * sum(map(len, VALUES))
TARGET = "10.0.0.1:7092"


class Readers(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.cluster = Cluster(cls.enterClassContext(ExitStack()))
        cls.zone, cls.work = cls.cluster.zones[1], cls.cluster.work
        cls.cluster.create(TOPIC, (2,))
        cls.cluster.create("app-output", (1,))
        write(BOOTSTRAP, TOPIC, VALUES)
        cls.client = properties(cls.work / "client", {"bootstrap.servers": BOOTSTRAP, "client.rack": cls.zone.rack})

    def setUp(self):
        self.before = self.cluster.crossed_bytes()

    def crossed_share(self):
        return (self.cluster.crossed_bytes() - self.before)["to clients"] / TOPIC_BYTES

    def assert_stayed(self):
        self.assertLess(self.crossed_share(), 0.02)

    def klamm(self, *words):
        return run(*self.zone.inside(KLAMM, *words), folder=self.work, seconds=120)

    def spawn(self, name, *command, **options):
        child = self.zone.spawn(name, *command, **options)
        self.addCleanup(child.end)
        return child

    def start_target(self):
        listeners = f"listeners=PLAINTEXT://{TARGET},CONTROLLER://127.0.0.1:7093"
        settings = [f"--set={listeners}", "--set=controller.quorum.voters=1@127.0.0.1:7093", "--set=node.id=1"]
        self.spawn("target", KLAMM, "start", f"--set=log.dirs={self.work / self.id()}", *settings)
        until(lambda: self.klamm("cluster", "health", "-b", TARGET), what="the target")

    def mirror(self, copy, setting, *options):
        self.start_target()
        settings = {"clusters": "A, B", "A.bootstrap.servers": BOOTSTRAP, "B.bootstrap.servers": TARGET}
        settings |= {"A->B.enabled": "true", "A->B.topics": TOPIC, setting: self.zone.rack}
        self.spawn("mirror", KLAMM, "mirror", "--config", properties(self.work / "mm2", settings), *options)
        until(lambda: self.klamm("topic", "describe", copy, "-b", TARGET), what="the copy")
        until(lambda: [value for *_, value in read(TARGET, copy)] == VALUES, what="the records")
        self.assert_stayed()

    def test_a_consumer_without_a_rack_crosses(self):
        self.klamm("consume", TOPIC, "--from-beginning", "--max-messages", len(VALUES), "-b", BOOTSTRAP)
        self.assertGreater(self.crossed_share(), 0.99)

    def test_a_consumer(self):
        options = ["--from-beginning", "--max-messages", len(VALUES), "--command-config", self.client]
        self.assertEqual(self.klamm("consume", TOPIC, *options).split(), VALUES)
        self.assert_stayed()

    def test_a_backup(self):
        self.klamm("backup", "--to", self.work / "backup", "--once", "--topic", TOPIC, "--command-config", self.client)
        self.klamm("backup", "verify", "--from", self.work / "backup")
        self.assertGreater(sum(file.stat().st_size for file in self.work.glob("backup/**/*")), TOPIC_BYTES / 5)
        self.assert_stayed()

    def test_a_sink(self):
        sink = {"name": "file", "connector.class": "FileStreamSink", "topics": TOPIC, "file": self.work / "sink"}
        sink |= {f"{part}.converter": "org.apache.kafka.connect.storage.StringConverter" for part in ("key", "value")}
        file = properties(self.work / "sink.properties", sink)
        self.spawn("connect", KLAMM, "connect", "run", file, "--command-config", self.client)
        until(lambda: (self.work / "sink").read_text().split() == VALUES, what="the sink's file")
        self.assert_stayed()

    def test_a_mirror(self):
        self.mirror(f"A.{TOPIC}", "A.client.rack")

    def test_an_exact_mirror(self):
        self.mirror(TOPIC, "A.consumer.client.rack", "--exact")

    def test_streams(self):
        settings = {"application.id": "app", "bootstrap.servers": BOOTSTRAP, "client.rack": self.zone.rack}
        settings |= {"state.dir": self.work / "state", "commit.interval.ms": 100}
        workloads = os.path.join(os.environ["KLAMM_STREAMS_EXAMPLES"], "workloads")
        self.spawn("streams", workloads, "windowed-count", properties(self.work / "app", settings), has_input=True)
        counts = ["consume", "app-output", "--from-beginning", "--max-messages", len(VALUES), "-b", BOOTSTRAP]
        subprocess.run(list(map(str, self.zone.inside(KLAMM, *counts))), capture_output=True, timeout=120, check=True)
        self.assert_stayed()


class LoneListener(Cluster):
    """Only broker 2 has a listener on port 9095."""

    def changes(self, zone):
        ports = {"CLIENTS": 9092, "QUORUM": 9093, "NODES": 9094, "LONE": 9095}
        listeners = ",".join(f"{name}://{zone.host}:{port}" for name, port in ports.items())
        protocols = ",".join(f"{name}:PLAINTEXT" for name in ports)
        return Changes({"listeners": listeners, "listener.security.protocol.map": protocols} if zone.id == 2 else {})


class Listeners(unittest.TestCase):
    def test_a_consumer_is_not_sent_to_a_follower_that_lacks_its_listener(self):
        LoneListener(self.enterContext(ExitStack())).create("lone", (2,))
        write(BOOTSTRAP, "lone", ["v"])
        settings = {"group.id": "g", "client.rack": "zone-1", "enable.auto.commit": False}
        consumer = Consumer({"bootstrap.servers": "10.0.0.2:9095"} | settings)
        self.addCleanup(consumer.close)
        consumer.assign([TopicPartition("lone", 0, 0)])
        self.assertEqual(until(lambda: consumer.poll(1)).value(), b"v")
