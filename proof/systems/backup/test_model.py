"""Seeded mistakes and faults around a backup. The checker knows the truth, and fails on any verdict that is false.

A green run must have missed nothing, and its restore point must give back the cluster. A red one must have a cause,
and its advice, followed word for word, must make the next run green. BACKUP_SEEDS lists the seeds.
"""

import os
import random
import re

from confluent_kafka import Producer

from backup.records import values, write
from harness.launcher import KLAMM, address, http
from harness.nodes import Case
from harness.waiting import becomes

STEPS = 14
ONCE = "klamm backup --to backup --once"
TOPICS = ["debit", "credit"]


class Model(Case):
    def write(self):
        topic, value = self.random.choice(TOPICS), self.new_value()
        write(self.broker, topic, [value])
        self.truth[topic].append(value)
        self.uncopied.add(topic)

    def transfer(self):
        producer, value = Producer({"bootstrap.servers": self.broker, "transactional.id": "bank"}), self.new_value()
        producer.init_transactions(90)
        producer.begin_transaction()
        for topic in TOPICS:
            producer.produce(topic, value)
        producer.flush(90)
        is_committed = self.random.random() < 0.7
        (producer.commit_transaction if is_committed else producer.abort_transaction)(90)
        for topic in TOPICS:
            self.truth[topic] += [value] * is_committed
            self.uncopied.add(topic)
        # A commit returns before its markers are written.
        becomes(lambda: "Complete" in self.sh("klamm transaction describe bank"), True)

    def erase(self):
        topic = self.random.choice(TOPICS)
        self.sh(f"klamm topic delete-records {topic} --before end --execute")
        self.truth[topic] = []
        self.gaps |= {topic} & self.uncopied
        self.uncopied.discard(topic)

    def create_again(self):
        topic = self.random.choice([topic for topic in TOPICS if topic not in self.gaps] or [None])
        if topic:
            self.sh(f"klamm topic delete {topic}; klamm topic create {topic} --partitions 1")
            self.truth[topic] = []
            self.uncopied.discard(topic)

    def lose_an_object(self):
        """Removes the one object of a round that has copied a record which the cluster still has."""
        self.run_and_judge()
        before = set(self.folder.glob("backup/**/*.batches"))
        self.write()
        self.run_and_judge()
        (lost,) = set(self.folder.glob("backup/**/*.batches")) - before
        lost.unlink()
        self.has_lost_an_object = True
        self.run_and_judge()

    def interrupt(self):
        """Kills a run at its start, in its round or after it. The records that it has copied are unknown."""
        process = self.spawn("killed", KLAMM, "backup", "--to", "backup", "--interval", "1h")
        if self.random.random() < 0.5:
            process.wait_for("restore point")
        process.end()
        self.run_and_judge()

    def jump(self):
        shift = self.random.choice(["+400d", "-400d"])
        self.assertIn("clock", self.sh(f"DONT_FAKE_MONOTONIC=1 faketime -f {shift} {ONCE}", 1))
        self.assert_verdicts(is_green=False)

    def new_value(self):
        return f"{self.random.random():.9f}"

    def run_and_judge(self):
        options = self.random.choice(["", "", "--interval 1h", "--throttle 1MB"])
        if self.gaps or self.has_lost_an_object:
            said = self.sh(f"{ONCE} {options}", 1)
            self.assert_verdicts(is_green=False)
            self.assertEqual(set(re.findall(r"gap of .*: (\w+)-0", said)), self.gaps, said)
            self.assertEqual("--anew" in said, self.has_lost_an_object, said)
            # A further run closes nothing by itself.
            self.sh(ONCE, 1)
            self.sh("; ".join(re.findall(r"klamm backup accept .*", said)) or "true")
            options += " --anew" * self.has_lost_an_object
        point = re.search(r"restore point (\d+)", self.sh(f"{ONCE} {options}"))[1]
        self.gaps, self.uncopied, self.has_lost_an_object = set(), set(), False
        self.assert_verdicts(is_green=True)
        self.assert_restores(point, self.truth, f"{self.seed}-{point}")

    def assert_verdicts(self, is_green):
        """The status, the metric and the doctor agree."""
        self.sh("klamm backup status", 0 if is_green else 1)
        states = re.findall(r'klamm_backup_state\{.*state="(\w+)"\} 1', http("GET", self.metrics)[1])
        self.assertEqual([state == "ok" for state in states], [is_green])
        self.assertEqual("The backup to" not in self.sh("klamm doctor", None), is_green)

    def assert_restores(self, point, truth, suffix):
        names = " ".join(f"--topic {topic}={topic}-{suffix}" for topic in TOPICS)
        self.sh(f"klamm restore --from backup --point {point} {names} --execute -b {self.judge}")
        self.assertEqual({topic: values(self.judge, f"{topic}-{suffix}") for topic in TOPICS}, truth)

    def test_no_verdict_is_false(self):
        self.judge = self.klamm("judge", {})
        for self.seed in map(int, os.environ.get("BACKUP_SEEDS", "1 2 3").split()):
            with self.subTest(seed=self.seed):
                self.follow_seed()

    def follow_seed(self):
        self.random, metrics = random.Random(self.seed), address()
        self.broker = self.klamm(f"source{self.seed}-", {"klamm.metrics.listener": metrics})
        self.environment["KLAMM_BOOTSTRAP"], self.metrics = self.broker, f"http://{metrics}/metrics"
        self.sh("rm -rf backup; " + "; ".join(f"klamm topic create {topic} --partitions 1" for topic in TOPICS))
        self.truth, self.uncopied = {topic: [] for topic in TOPICS}, set()
        self.gaps, self.has_lost_an_object = set(), False
        self.write()
        first = {topic: list(written) for topic, written in self.truth.items()}
        self.sh(f"{ONCE} --retention forever")
        self.uncopied.clear()
        steps = [self.write, self.transfer, self.erase] * 2 + [self.run_and_judge] * 2
        steps += [self.create_again, self.lose_an_object, self.interrupt, self.jump]
        for step in self.random.choices(steps, k=STEPS):
            print(self.seed, step.__name__)
            step()
        self.run_and_judge()
        self.assert_restores(1, first, f"{self.seed}-first")
        self.nodes[0].end()
