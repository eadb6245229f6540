"""Moves that pause while the old cluster changes, and files that would destroy records."""

from confluent_kafka import Consumer, Producer, TopicPartition

from backup.records import read, values, write
from harness.nodes import Case
from harness.waiting import until

CLEANER = {"log.cleaner.backoff.ms": 100}
COMPACTED = ["cleanup.policy=compact", "segment.ms=100", "min.cleanable.dirty.ratio=0.001", "delete.retention.ms=200"]


def commit(broker, offset):
    consumer = Consumer({"bootstrap.servers": broker, "group.id": "billing"})
    (answer,) = consumer.commit(offsets=[TopicPartition("orders", 0, offset)], asynchronous=False)
    consumer.close()
    assert answer.error is None, answer.error


class Switches(Case):
    def pause_a_move(self, old):
        """While no mirror runs, a key is deleted and forgotten, records are erased, a topic is created again, and a
        group is reset."""
        new = self.klamm("new", {})
        both, settings = f"--from {old} --to {new}", " ".join(f"--config {setting}" for setting in COMPACTED)
        self.environment["KLAMM_BOOTSTRAP"] = old
        self.sh(f"klamm topic create users --partitions 1 {settings}")
        self.sh("klamm topic create orders --partitions 1; klamm topic create again --partitions 1")
        self.sh("klamm topic create erased --partitions 1")
        for topic in ["users", "orders", "again", "erased"]:
            write(old, topic, ["deleted", "kept"])
        commit(old, 2)
        self.sh(f"klamm migrate {both} --execute --once; klamm migrate compare {both}")

        commit(old, 1)
        self.sh("klamm topic delete again; klamm topic delete-records erased --before 1 --execute")
        self.assertIn("target still has offsets 0 to 0", self.sh(f"klamm migrate compare {both}", 1))
        until(lambda: "created" in self.sh("klamm topic create again --partitions 1", None), what="the new topic")
        write(old, "again", ["second life"])
        producer = Producer({"bootstrap.servers": old})
        producer.produce("users", None, "deleted")
        producer.flush(90)

        def is_forgotten():
            write(old, "users", ["filler"])
            return "deleted" not in self.sh(r"klamm consume users --from-beginning --until-end -f '%k\n'")

        until(is_forgotten, what="the tombstone to expire")

        refusal = self.sh(f"klamm migrate finish {both} 2>&1", 1)
        self.assertNotIn("start the clients", refusal)
        write(old, "orders", ["not fenced yet"])
        self.sh(refusal.splitlines()[-1])
        said = self.sh(f"klamm migrate finish {both} 2>&1")
        self.assertRegex(said, r"(?s)copied again.*users.*has all the compared data.*start the clients")
        self.assertEqual(set(values(new, "users")), {"kept", "filler"})
        self.assertEqual(values(new, "again"), ["second life"])
        self.assertEqual([value for *_, value in read(new, "orders", group="billing")], ["kept", "not fenced yet"])
        self.assertEqual(values(new, "erased"), ["kept"])
        self.sh(f"klamm migrate compare {both}")
        self.sh("klamm quota set --client-id late producer_byte_rate=1000")
        until(lambda: "lacks" in self.sh(f"klamm migrate finish {both}", None), what="a finish that only compares")

    def test_from_klamm(self):
        self.pause_a_move(self.klamm("old", CLEANER))

    def test_from_kafka_3(self):
        self.pause_a_move(self.kafka(CLEANER | {"log.initial.task.delay.ms": 0}))

    def test_from_kafka_4(self):
        self.pause_a_move(self.kafka_4(1, CLEANER))

    def test_an_exported_file_protects_records(self):
        self.environment["KLAMM_BOOTSTRAP"] = self.klamm("node", {})
        self.sh("klamm topic create c --config cleanup.policy=compact --config min.compaction.lag.ms=1000000")
        self.sh("klamm export --only topics >all.yaml; grep -v min.compaction all.yaml >less.yaml")
        self.assertIn("min.compaction.lag.ms: 1000000 -> 0", self.sh("klamm apply less.yaml --execute", 1))
        self.sh("echo 'topics: {c: {}}' | klamm apply - --protect-records --execute", 1)
        self.sh("klamm apply all.yaml --check; klamm apply less.yaml --execute --allow-data-loss")
        until(lambda: self.sh("klamm apply less.yaml --check", None), lambda said: "No change" in said)
