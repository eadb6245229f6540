"""The state of a share group in commands and metrics, and through a restore, a migration and a fail-over."""

import json
import re
import sys

from confluent_kafka import AcknowledgeType, ShareConsumer

from harness.launcher import KLAMM, address
from harness.nodes import ROOT
from harness.waiting import becomes, until
from queues.case import SHARES, Case, samples
from queues.records import Job, read, write
from queues.test_backoff import CREATE_DEAD_LETTERS, HOUR_MS, LIBRDKAFKA, LOSSLESS, deliveries, received

QUICK = {"group.share.min.heartbeat.interval.ms": 200, "group.share.heartbeat.interval.ms": 200}
# More than share.partition.max.record.locks.
FINISHED = [f"accept-{number}" for number in range(3000)]
LARGE = "reject-" + "x" * 2_000_000
COMPRESSING = {"compression.type": "zstd", "message.max.bytes": 5_000_000}


class State(Case):
    def setUp(self):
        super().setUp()
        self.metrics = address()
        self.old = self.start(QUICK | {"klamm.metrics.listener": self.metrics}, name="old")
        self.sh(f"klamm topic create jobs --partitions 1; {CREATE_DEAD_LETTERS}")

    def configure(self, settings):
        self.sh(f"klamm config set --group workers share.auto.offset.reset=earliest {settings}")

    def work(self, name="worker"):
        return self.spawn(name, *LIBRDKAFKA, self.broker, "workers", "jobs")

    def consumer(self):
        settings = {"bootstrap.servers": self.broker, "group.id": "workers", "share.acknowledgement.mode": "explicit"}
        consumer = ShareConsumer(settings)
        consumer.subscribe(["jobs"])
        return consumer

    def finish(self, values):
        """Acknowledges as the workers do until it has had these jobs, and leaves the group."""
        left = set(values)
        outcomes = {"release": AcknowledgeType.RELEASE, "reject": AcknowledgeType.REJECT}
        with self.consumer() as consumer:
            while left:
                for job in until(lambda: list(consumer.poll(0.5)), what="a job"):
                    value = job.value().decode()
                    left.discard(value)
                    consumer.acknowledge(job, outcomes.get(value.partition("-")[0], AcknowledgeType.ACCEPT))
                consumer.commit_sync()

    def enqueue(self, values, settings=None):
        write(self.broker, "jobs", map(Job, values), settings)

    def records(self, *names):
        records = json.loads(self.sh("klamm group describe workers --json", None) or "[{}]")[0].get("records", {})
        return [records.get(name) for name in names]

    def metric(self, name):
        found = samples(f"http://{self.metrics}/metrics").items()
        return sum(value for series, value in found if re.match(f"klamm_share_{name}", series))

    def leave_one_waiting(self):
        self.configure(f"klamm.share.retry.backoff.ms={HOUR_MS} {LOSSLESS}")
        self.enqueue(["release-1", *FINISHED])
        self.finish(["release-1", *FINISHED])
        self.assertEqual(self.records("ready", "running", "waiting"), [0, 0, 1])

    def assert_only_the_waiting_job_is_left(self, broker):
        self.use(broker)
        self.configure("klamm.share.retry.backoff.ms=0 share.delivery.count.limit=2")
        self.enqueue(["accept-new"])
        worker = self.work()
        until(lambda: received(worker), lambda found: {"accept-new", "release-1"} <= set(found))
        counts = sorted((value, count) for value, count, _ in deliveries(worker))
        self.assertEqual(counts, [("accept-new", 1), ("release-1", 2)])

    def test_a_restore_repeats_no_finished_job(self):
        self.leave_one_waiting()
        self.sh("klamm backup --to backup --once; klamm backup drill --from backup")
        new = self.start(QUICK, name="new")
        self.assertNotIn("share group", self.sh("klamm restore --from backup --execute 2>&1"))
        self.assert_only_the_waiting_job_is_left(new)

    def test_a_migration_repeats_no_finished_job(self):
        self.leave_one_waiting()
        new = self.klamm("new", SHARES | QUICK)
        self.sh(f"klamm migrate --from {self.old} --to {new} --execute --once")
        self.sh(f"klamm migrate finish --from {self.old} --to {new}")
        self.assert_only_the_waiting_job_is_left(new)

    def test_a_fail_over_repeats_no_finished_job(self):
        source = self.nodes[0]
        new = self.klamm("new", SHARES | QUICK)
        clusters = {"clusters": "A, B", "A.bootstrap.servers": self.old, "B.bootstrap.servers": new}
        self.file("mm2", clusters | {"A->B.enabled": "true"})
        mirror = self.spawn("mirror", KLAMM, "mirror", "--exact")
        self.leave_one_waiting()
        becomes(
            lambda: re.findall(r"^lag \d+", self.sh(f"klamm group describe workers -b {new}", None), re.MULTILINE),
            ["lag 1"],
        )
        source.end()
        mirror.end()
        self.sh("klamm mirror promote --force", None)
        self.assert_only_the_waiting_job_is_left(new)

    def test_a_migration_from_apache_kafka_says_how_many_jobs_repeat(self):
        new = self.old
        self.sh("klamm topic delete jobs dlq.jobs")
        old = self.use(self.kafka_4(1, SHARES))
        self.sh("klamm topic create jobs --partitions 1")
        self.configure("")
        self.enqueue(FINISHED[:100])
        with self.consumer() as consumer:
            jobs = until(lambda: list(consumer.poll(0.5)), what="the jobs")
            for job in jobs:
                consumer.acknowledge(job, AcknowledgeType.ACCEPT if job.offset() else AcknowledgeType.RELEASE)
            consumer.commit_sync()
        self.assertIn(f"workers ({len(jobs) - 1})", self.sh(f"klamm migrate check --from {old}", None))

        # Each tool stops before it would repeat those jobs, also in a plan or a dry run.
        self.sh("klamm backup --to backup --once", None)
        self.assertIn("--allow-duplicates", self.sh(f"klamm restore --from backup -b {new}", 1))
        self.sh(f"klamm restore --from backup -b {new} --allow-duplicates")
        self.sh(f"klamm migrate --from {old} --to {new} --execute --once")
        clusters = {"clusters": "old, new", "old.bootstrap.servers": old, "new.bootstrap.servers": new}
        self.file("mm2", clusters | {"old->new.enabled": "true"})
        for switch in [f"migrate finish --from {old} --to {new}", "mirror promote"]:
            self.assertIn("--allow-duplicates", self.sh(f"klamm {switch}", 1))
            self.sh(f"klamm {switch} --dry-run --allow-duplicates")

        self.finish([FINISHED[0], *FINISHED[len(jobs) : 100]])
        self.sh(f"klamm migrate --from {old} --to {new} --execute --once")
        self.sh(f"klamm migrate finish --from {old} --to {new}")
        self.use(new)
        self.enqueue(["accept-new"])
        worker = self.work()
        self.assertEqual(until(lambda: received(worker)), ["accept-new"])

    def test_the_metrics_show_a_queue_without_workers(self):
        self.configure(f"klamm.share.retry.backoff.ms={HOUR_MS} {LOSSLESS}")
        jobs = ["accept-1", "reject-1", "release-1", "accept-2"]
        self.enqueue(jobs)
        self.finish(jobs)
        self.enqueue(FINISHED[:500])
        becomes(lambda: self.metric("lag_records"), 501)
        self.assertGreater(self.metric("lag_seconds"), 0)
        counts = [self.metric(f'acknowledgements_total.*"{kind}"') for kind in ["accept", "release", "reject"]]
        self.assertEqual(counts, [2, 1, 1])
        self.assertEqual(self.metric('dead_letters_total.*"written"'), 1)

        page = " ".join(samples(f"http://{self.metrics}/metrics"))
        for name in re.findall(r"klamm_share_\w+", (ROOT / "monitoring/dashboard.json").read_text()):
            self.assertIn(name + "{", page)

    def test_a_letter_that_is_too_large_takes_no_other_with_it(self):
        self.configure("errors.deadletterqueue.topic.name=dlq.jobs errors.deadletterqueue.copy.record.enable=true")
        self.sh("klamm config set --topic dlq.jobs compression.type=uncompressed")
        jobs = ["reject-1", LARGE, "reject-2"]
        self.enqueue(jobs, COMPRESSING)
        self.finish(jobs)
        becomes(lambda: [letter.value for letter in read(self.broker, "dlq.jobs")], ["reject-1", None, "reject-2"])
        self.assertEqual(self.metric('dead_letters_total.*"without_value"'), 1)

    def test_a_lossless_letter_that_is_too_large_waits_alone_and_the_doctor_says_why(self):
        self.configure(LOSSLESS)
        self.sh("klamm config set --topic dlq.jobs compression.type=uncompressed")
        self.enqueue(["reject-1", LARGE, "reject-2", *FINISHED], COMPRESSING)
        self.work()
        becomes(lambda: self.records("ready", "running", "unwritten"), [0, 0, 1])
        self.assertRegex(self.sh("klamm doctor", None), r"(?s)dead-letters-unwritten.*MESSAGE_TOO_LARGE")

        self.sh("klamm config set --topic dlq.jobs compression.type=producer")
        becomes(lambda: [letter.value == LARGE for letter in read(self.broker, "dlq.jobs")], [False, False, True])

    def test_letters_are_written_once_when_the_last_worker_closes(self):
        self.configure(LOSSLESS)
        for turn in range(4):
            jobs = [f"reject-{turn}-{number}-" + "x" * 40_000 for number in range(20)]
            self.enqueue(jobs)
            self.finish(jobs)
        becomes(lambda: self.metric("lag_records"), 0)
        offsets = [int(letter.headers["__dlq.errors.offset"]) for letter in read(self.broker, "dlq.jobs")]
        self.assertEqual(sorted(offsets), list(range(80)))

    def test_the_job_of_a_worker_that_crashes_waits(self):
        self.configure(f"klamm.share.retry.backoff.ms={HOUR_MS}")
        self.enqueue(["accept-1"])
        settings = {"bootstrap.servers": self.broker, "group.id": "workers"}
        crash = (
            f"consumer = ShareConsumer({settings}); consumer.subscribe(['jobs'])\nwhile not len(consumer.poll(1)): pass"
        )
        self.spawn(
            "crash", sys.executable, "-c", f"import os\nfrom confluent_kafka import *\n{crash}\nos._exit(7)"
        ).wait(90)
        becomes(lambda: self.records("ready", "waiting"), [0, 1])

    def test_the_doctor_names_the_topic_that_a_small_cluster_cannot_create(self):
        self.use(self.klamm("small", QUICK))
        self.sh("klamm topic create jobs")
        self.work()
        critical = r"(?i)critical.*share.coordinator.state.topic.replication.factor is 3"
        until(lambda: re.search(critical, self.sh("klamm doctor", None)), what="the finding")
