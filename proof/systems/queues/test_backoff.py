"""Back-off and lossless dead letters, with the unchanged share consumers of librdkafka, Java and franz-go."""

import itertools
import json
import re
import shutil
import sys
from pathlib import Path

from confluent_kafka import Producer, ShareConsumer

from harness.launcher import address, run
from harness.nodes import KAFKA_VERSION, ROOT, java_with
from harness.waiting import becomes, until
from queues.case import Case, samples
from queues.records import Job, read, send, write

WORKERS = Path(__file__).with_name("workers")
LIBRDKAFKA = [sys.executable, WORKERS / "librdkafka.py"]
HOUR_MS = 3_600_000
LOSSLESS = "klamm.share.dead.letters.lossless=true errors.deadletterqueue.topic.name=dlq.jobs"
CREATE_DEAD_LETTERS = "klamm topic create dlq.jobs --config errors.deadletterqueue.group.enable=true"
# More than share.partition.max.record.locks, which without back-off bounds the span of unfinished offsets.
MANY = [f"accept-{number}" for number in range(5000)]


def job_of(value):
    return Job(value, {"trace": f"of {value}"}, f"key {value}")


def deliveries(worker):
    """Returns the value, the delivery count and the time of each delivery."""
    lines = re.findall(r"^got (\S+) (\d+) (\d+)\n", worker.log(), re.MULTILINE)
    return [(value, int(count), int(at_ms)) for value, count, at_ms in lines]


def received(worker):
    return sorted(value for value, _, _ in deliveries(worker))


class Shares(Case):
    def setUp(self):
        super().setUp()
        self.metrics = address()
        self.start({"klamm.metrics.listener": self.metrics, "group.share.min.record.lock.duration.ms": 1000})
        self.sh("klamm topic create jobs")

    def configure(self, settings):
        self.sh(f"klamm config set --group workers share.auto.offset.reset=earliest {settings}")

    def work(self, command=LIBRDKAFKA):
        return self.spawn("worker", *command, self.broker, "workers", "jobs")

    def enqueue(self, *values):
        write(self.broker, "jobs", map(job_of, values))

    def gauge(self, name):
        return samples(f"http://{self.metrics}/metrics").get(f'klamm_share_{name}{{group="workers"}}', 0)

    def assert_letters(self, expected):
        """The dead letters have these values and delivery counts, and their records' keys and headers."""
        letters = until(lambda: read(self.broker, "dlq.jobs"), lambda found: len(found) >= len(expected))
        counts = {letter.value: int(letter.headers["__dlq.errors.delivery.count"]) for letter in letters}
        self.assertEqual(counts, expected)
        for letter in letters:
            self.assertEqual((letter.key, letter.headers["trace"]), (f"key {letter.value}", f"of {letter.value}"))

    def assert_backs_off(self, command):
        self.sh(CREATE_DEAD_LETTERS)
        self.configure(f"klamm.share.retry.backoff.ms=500 share.delivery.count.limit=4 {LOSSLESS}")
        self.enqueue("release-1", "reject-1", "accept-1")
        worker = self.work(command)
        self.assert_letters({"release-1": 4, "reject-1": 1})
        retries = [(count, at_ms) for value, count, at_ms in deliveries(worker) if value == "release-1"]
        self.assertEqual([count for count, _ in retries], [1, 2, 3, 4])
        waits_ms = [later - earlier for (_, earlier), (_, later) in itertools.pairwise(retries)]
        print("waits in ms:", waits_ms)
        # The broker's clock and the worker's both round to milliseconds.
        self.assertTrue(all(wait >= least - 2 for wait, least in zip(waits_ms, [500, 1000, 2000])), waits_ms)

        self.configure(f"klamm.share.retry.backoff.ms={HOUR_MS} klamm.share.retry.backoff.max.ms={HOUR_MS}")
        before = received(worker)
        self.enqueue("release-2", *MANY)
        becomes(lambda: received(worker), sorted([*before, "release-2", *MANY]))
        becomes(lambda: self.gauge("backing_off_records"), 1)

    def test_librdkafka(self):
        self.assert_backs_off(LIBRDKAFKA)

    def test_java(self):
        self.assert_backs_off([*java_with(KAFKA_VERSION), WORKERS / "Worker.java"])

    def test_franz_go(self):
        shutil.copy(WORKERS / "main.go", self.folder)
        for name in ["go.mod", "go.sum"]:
            shutil.copy(ROOT / f"proof/peers/src/failover/franz_go/{name}.txt", self.folder / name)
        run("go", "build", "-o", "franz-go", ".", folder=self.folder)
        self.assert_backs_off([self.folder / "franz-go"])

    def test_the_longest_wait_bounds_the_doubling(self):
        self.sh(CREATE_DEAD_LETTERS)
        # Without the bound, these deliveries would take more than four minutes.
        waits = "klamm.share.retry.backoff.ms=500 klamm.share.retry.backoff.max.ms=500"
        self.configure(f"{waits} share.delivery.count.limit=10 {LOSSLESS}")
        self.enqueue("release-1")
        self.work()
        self.assert_letters({"release-1": 10})

    def test_the_records_of_a_worker_that_hangs_wait_too(self):
        self.configure(f"klamm.share.retry.backoff.ms={HOUR_MS} share.record.lock.duration.ms=1000")
        self.enqueue("accept-1")
        settings = {"bootstrap.servers": self.broker, "group.id": "workers", "share.acknowledgement.mode": "explicit"}
        with ShareConsumer(settings) as hanging:
            hanging.subscribe(["jobs"])
            until(lambda: len(hanging.poll(1)), what="the record")
            becomes(lambda: self.gauge("backing_off_records"), 1)

    def test_aborted_records_are_neither_jobs_nor_letters(self):
        self.sh(CREATE_DEAD_LETTERS)
        waits = "klamm.share.retry.backoff.ms=200 share.delivery.count.limit=2"
        self.configure(f"{waits} share.isolation.level=read_committed {LOSSLESS}")
        producer = Producer({"bootstrap.servers": self.broker, "transactional.id": "shop"})
        producer.init_transactions(60)
        for number in range(30):
            producer.begin_transaction()
            send(producer, "jobs", [job_of(f"release-{number}"), job_of(f"accept-{number}")])
            (producer.abort_transaction if number % 3 == 1 else producer.commit_transaction)(60)
        committed = [number for number in range(30) if number % 3 != 1]
        worker = self.work()
        self.assert_letters({f"release-{number}": 2 for number in committed})
        expected = [f"{kind}-{number}" for number in committed for kind in ["release", "release", "accept"]]
        self.assertEqual(received(worker), sorted(expected))

    def test_letters_wait_for_their_topic_through_a_kill(self):
        self.configure(f"klamm.share.retry.backoff.ms=100 share.delivery.count.limit=2 {LOSSLESS}")
        self.enqueue("reject-1", "release-1", *MANY)
        worker = self.work()
        becomes(lambda: received(worker), sorted(["reject-1", "release-1", "release-1", *MANY]))
        becomes(lambda: self.gauge("unwritten_dead_letters"), 2)
        self.nodes[0].wait_for("not be written to its dead-letter topic: the topic does not exist")
        self.nodes[0].end()
        node = self.nodes[0].again()
        self.addCleanup(node.end)
        node.wait_for("is ready")
        becomes(lambda: self.gauge("unwritten_dead_letters"), 2)
        self.sh(CREATE_DEAD_LETTERS)
        self.assert_letters({"release-1": 2, "reject-1": 1})
        becomes(lambda: self.gauge("unwritten_dead_letters"), 0)

    def assert_opened_by(self, *command):
        """Another broker starts on the folder, and delivers the records that wait, and no finished one."""
        self.configure(f"klamm.share.retry.backoff.ms={HOUR_MS} klamm.share.retry.backoff.max.ms={HOUR_MS}")
        kinds = [
            "release" if number % 1000 == 7 else "reject" if number % 9 == 0 else "accept" for number in range(6000)
        ]
        jobs = [f"{kind}-{number}" for number, kind in enumerate(kinds)]
        waiting = {job for job in jobs if job.startswith("release")}
        self.enqueue(*jobs)
        worker = self.work()
        becomes(lambda: received(worker), sorted(jobs))
        becomes(self.lag, len(waiting))
        worker.end()
        self.stop(self.nodes[0])

        self.spawn("other", *command)
        until(lambda: self.sh("klamm cluster health", None) == "healthy\n", seconds=180, what="the other broker")
        self.enqueue("accept-last")
        worker = self.work()
        expected = {*waiting, "accept-last"}
        until(lambda: set(received(worker)), expected.issubset, seconds=180, what="the unfinished records")
        self.assertEqual(set(received(worker)), expected)
        self.assertEqual(min(count for value, count, _ in deliveries(worker) if value in waiting), 2)

    def lag(self):
        return json.loads(self.sh("klamm group describe workers --json"))[0]["lag"]

    def test_apache_kafka_opens_the_state(self):
        self.assert_opened_by(*java_with(KAFKA_VERSION), "kafka.Kafka", self.folder / "node1.properties")
