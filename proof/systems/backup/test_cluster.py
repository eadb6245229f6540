"""Whole clusters are backed up, deleted and restored. librdkafka and the nodes' files are the judges."""

import itertools
import shutil

from confluent_kafka import Consumer, Producer, TopicPartition

from backup.failing_store import FailingStore
from backup.records import batches, is_marker, producer_of, read, values, write
from harness.launcher import KLAMM, address
from harness.nodes import AUTHORIZER, ROOT, Case, rest
from harness.servers import PASSWORD, S3
from harness.waiting import until

EXPORT = "klamm export --only topics,brokers,groups,acls,quotas"
THREE = {
    "default.replication.factor": 3,
    "log.cleaner.backoff.ms": 100,
    "sasl.enabled.mechanisms": "SCRAM-SHA-512",
    "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,SASL_PLAINTEXT:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT",
}


class Cluster(Case):
    def node_file(self, name, node, broker, voters, more):
        """Adds a listener with logins, whose address is then in `self.login`."""
        if "sasl.enabled.mechanisms" in more:
            self.login = address()
            module = "org.apache.kafka.common.security.scram.ScramLoginModule required;"
            more = more | {
                "listeners": f"PLAINTEXT://{broker},SASL_PLAINTEXT://{self.login},CONTROLLER://{voters[node - 1]}",
                "listener.name.sasl_plaintext.scram-sha-512.sasl.jaas.config": module,
            }
        return super().node_file(name, node, broker, voters, more)

    def start(self, name, more, count=1):
        self.environment["KLAMM_BOOTSTRAP"] = broker = self.klamm(name, more, count)
        return broker

    def transact(self, broker, rounds):
        """Aborts every third transaction."""
        settings = {"transactional.id": "shop", "compression.type": "lz4", "log_level": 2}
        producer = Producer({"bootstrap.servers": broker} | settings)
        producer.init_transactions(60)
        for round in rounds:
            producer.begin_transaction()
            for number in range(300):
                producer.produce("payments", f"{round} {number}", partition=number % 3)
            producer.flush()
            (producer.abort_transaction if round % 3 == 1 else producer.commit_transaction)(60)
        return producer

    def commit(self, broker):
        consumer = Consumer({"bootstrap.servers": broker, "group.id": "billing"})
        offsets = [TopicPartition("payments", index, 50 + index) for index in range(3)]
        self.assertEqual([it for it in consumer.commit(offsets=offsets, asynchronous=False) if it.error], [])
        consumer.close()

    def assert_same(self, before, folder):
        """The batches are the same byte for byte. One marker for each producer follows them."""
        for partition, old in before.items():
            producers = sorted({producer_of(it) for it in old} - {-1})
            path, count = self.folder / folder / partition, len(old) + len(producers)
            until(lambda path=path, count=count: len(batches(path)) >= count, seconds=20, what=f"the batches of {path}")
            new = batches(path)
            self.assertTrue(new[: len(old)] == old, f"{path} has other batches")
            self.assertEqual(sorted(producer_of(it) for it in new[len(old) :]), producers, path)
            self.assertTrue(all(map(is_marker, new[len(old) :])), path)

    def run_until(self, proxy, arguments, method, part, count):
        """Kills the command when the store has served so many such requests, before it gets the answer."""
        seen = itertools.count(1)
        process = self.spawn("killed", KLAMM, *arguments.split())

        def watch(it, path):
            if it == method and part in path and next(seen) == count:
                process.kill()

        proxy.watch = watch
        self.assertEqual(process.wait(90), -9, (self.folder / "killed.log").read_text())
        proxy.watch = lambda *_: None

    def test_three_nodes_come_back_from_a_killed_backup_in_a_failing_store(self):
        store, endpoint = S3(), address()
        self.addCleanup(store.kill)
        proxy = FailingStore(endpoint, store.address, 0.12)
        self.addCleanup(proxy.close)
        own = {"endpoint": f"http://{endpoint}", "access.key.id": "test", "secret.access.key": PASSWORD}
        file = self.file("s3", {f"klamm.remote.{key}": it for key, it in (own | {"region": "us-east-1"}).items()})
        place = f"s3://test/prod --store-config {file}"

        old = self.start("old", AUTHORIZER | THREE, 3)
        self.environment["KLAMM_REGISTRY"] = registry = self.registry(old)
        self.sh(f"klamm apply {ROOT}/examples/definitions/cluster.yaml -x; klamm user create shop --password secret")
        self.sh("klamm topic create table --partitions 1 --config cleanup.policy=compact --config segment.ms=100")
        self.sh("klamm config set --topic table min.cleanable.dirty.ratio=0.001")
        write(old, "table", [f"key {it % 7}" for it in range(70)], {"batch.num.messages": 5})
        tail = itertools.count()
        until(lambda: write(old, "table", [f"tail {next(tail)}"]) or read(old, "table")[0][1] == 63, what="compaction")
        self.transact(old, range(3))
        self.commit(old)
        self.sh("klamm config set --topic orders compression.type=producer")
        # A backup adds the topic of its reports, which belongs to this cluster and is not restored.
        definitions, subjects = self.sh(EXPORT), self.sh("klamm export --only schemas")

        kills = [(".batches", 2), ("/manifests/", 1), (".json.zst", 1), ("/newest", 1), (".batches", 1)]
        for codec, (part, count) in zip(["gzip", "snappy", "lz4", "zstd", "none"], kills, strict=True):
            settings = {"compression.type": codec, "enable.idempotence": True}
            write(old, "orders", [f"{codec} {it:0200}" for it in range(3000)], settings)
            self.run_until(proxy, f"backup --to {place} --interval 100ms", "PUT", part, count)
            if codec == "gzip":
                self.assertIn("incomplete", self.sh(f"klamm restore --from {place}", 1))
        open_one = self.transact(old, range(3, 6))
        payments, unread = read(old, "payments", 3), read(old, "payments", 3, "billing")
        self.assertEqual((len(payments), len(unread)), (1200, 1200 - 153))
        open_one.begin_transaction()
        open_one.produce("payments", "never committed", partition=0)
        open_one.flush()
        self.sh(f"klamm backup --to {place} --once; klamm backup verify --from {place}")

        schema = rest(f"{registry}/subjects/orders-value/versions/1")
        topics = {"orders": 6, "payments": 3, "table": 1, "_schemas": 1}
        names = [f"{topic}-{index}" for topic, count in topics.items() for index in range(count)]
        before = {name: batches(self.folder / "old1-data" / name) for name in names}
        self.assertEqual({it[22] & 7 for name in names for it in before[name]}, {0, 1, 2, 3, 4})
        for node, process in enumerate(self.nodes, 1):
            process.kill()
            process.wait()
            shutil.rmtree(self.folder / f"old{node}-data")

        new = self.start("new", AUTHORIZER | THREE, 3)
        self.run_until(proxy, f"restore --from {place} --execute", "GET", ".batches", 8)
        with self.assertRaises(AssertionError, msg="an unfinished topic takes no records"):
            write(new, "orders", ["too early"], {"message.timeout.ms": 1000})
        said = self.sh(f"klamm restore --from {place} --execute")
        self.assertRegex(said, r"orders +orders +6 .* continue")
        self.assertIn("aborted the open transaction in payments-0", said)
        self.assertEqual(said.count("user shop exists"), 1, said)
        self.assertEqual(set(proxy.faults), {"none", "refused", "lost", "cut"})

        for node in (1, 2, 3):
            self.assert_same(before, f"new{node}-data")
        self.assertEqual(read(new, "payments", 3), payments)
        self.assertEqual(read(new, "payments", 3, "billing"), unread)
        self.assertEqual(self.sh(EXPORT), definitions)
        self.environment["KLAMM_REGISTRY"] = registry = self.registry(new)
        self.assertEqual(self.sh("klamm export --only schemas"), subjects)
        self.assertEqual(rest(f"{registry}/subjects/orders-value/versions/1"), schema)

        login = {"security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": "SCRAM-SHA-512", "sasl.username": "shop"}
        write(self.login, "orders", ["allowed"], login | {"sasl.password": "secret"})
        with self.assertRaisesRegex(AssertionError, "TOPIC_AUTHORIZATION_FAILED"):
            write(self.login, "table", ["denied"], login | {"sasl.password": "secret"})
        # The new cluster gives out the old producer ids again.
        self.transact(new, [6])
        until(lambda: len(read(new, "payments", 3)) == 1500, what="the new transaction")

    def test_apache_kafka_comes_back_as_klamm(self):
        self.environment["KLAMM_BOOTSTRAP"] = old = self.kafka(AUTHORIZER)
        self.sh(f"klamm apply {ROOT}/examples/definitions/cluster.yaml --only topics,acls,quotas -x")
        self.sh("klamm user create shop")
        write(old, "first", ["one"])
        self.transact(old, range(3))
        self.commit(old)
        self.sh("klamm backup --to backup --once")
        self.transact(old, range(3, 6))
        until(lambda: len(read(old, "payments", 3)) == 1200, what="the last markers")
        self.sh("klamm backup --to backup --once")
        self.assertIn("restore into Klamm", self.sh("klamm restore --from backup --topic first=other", 1))
        export = "klamm export --only acls,quotas"
        rights, unread = self.sh(export), read(old, "payments", 3, "billing")

        new = self.start("new", AUTHORIZER)
        self.assertEqual(self.sh("klamm restore --from backup --execute").count("shop needs a new password"), 1)
        names = [f"payments-{index}" for index in range(3)]
        self.assert_same({name: batches(self.folder / "kafka-data" / name) for name in names}, "new1-data")
        self.assertEqual((self.sh(export), read(new, "payments", 3, "billing")), (rights, unread))
        self.assertEqual(values(new, "first"), ["one"])
