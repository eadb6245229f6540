"""Alerts about consumer groups, transactions, queues and schedulers."""

import signal
import time

from confluent_kafka import Producer, ShareConsumer

from alerts.case import Case, provokes
from harness.launcher import KLAMM, address
from harness.waiting import until
from queues.records import DELAY, Job, write
from queues.test_backoff import LIBRDKAFKA, received


class Groups(Case):
    @provokes(KlammGroupFallsBehind="group-behind", KlammHangingTransaction="transaction-long")
    def test_a_consumer_and_a_transaction_hang(self):
        self.start()
        self.sh("klamm topic create orders payments")
        self.keep_writing("orders")
        self.keep_writing("payments")
        options = ["--group=billing", "--property=auto.commit.interval.ms=500"]
        consumer = self.spawn("consumer", KLAMM, "consume", "orders", *options)
        transactional = {"transactional.id": "checkout", "transaction.timeout.ms": 900_000}
        producer = Producer({"bootstrap.servers": self.broker, **transactional})
        producer.init_transactions(90)

        def begin():
            producer.begin_transaction()
            producer.produce("payments", b"x")
            producer.flush()

        def transact():
            begin()
            time.sleep(1)
            producer.commit_transaction(90)

        stop_transactions = self.repeat(transact, 0)
        self.watch()
        with self.cause_of(quiet_for="21m", doctor="--max-lag 45s --max-transaction 45s"):
            consumer.send_signal(signal.SIGSTOP)
            stop_transactions()
            begin()


class Queues(Case):
    def worker(self, queue):
        """Starts a worker that rejects the jobs whose value begins with `reject`, and waits until it has done a job."""
        worker = self.spawn(queue, *LIBRDKAFKA, self.broker, queue, queue)
        write(self.broker, queue, [Job("accept")])
        until(lambda: received(worker), what="the first job")
        return worker

    @provokes(
        KlammJobsAreGivenUp=None,
        KlammDeadLettersAreNotWritten="dead-letters-unwritten",
        KlammJobsAreDeleted=None,
    )
    def test_jobs_are_rejected_and_deleted(self):
        self.start()
        self.sh("klamm queue create mails --config klamm.share.retry.backoff.ms=3600000")
        worker = self.worker("mails")
        self.watch()
        with self.cause_of("KlammJobsAreGivenUp"):
            write(self.broker, "mails", [Job("reject-first")])

        with self.cause_of("KlammJobsAreDeleted"):
            write(self.broker, "mails", [Job("release")])
            until(lambda: "release" in received(worker), what="the job")
            self.sh("klamm topic delete-records mails --before end --execute")

        with self.cause_of("KlammDeadLettersAreNotWritten"):
            self.sh("klamm topic delete dlq.mails --yes")
            write(self.broker, "mails", [Job("reject-second")])

    @provokes(KlammQueueStands=None)
    def test_the_only_worker_dies(self):
        self.start()
        self.sh("klamm queue create mails")
        worker = self.worker("mails")
        self.keep_writing("mails")
        self.watch()
        with self.cause_of():
            worker.end()

    @provokes(KlammLocksExpire=None)
    def test_a_worker_outlasts_its_locks(self):
        self.start({"group.share.min.record.lock.duration.ms": 1000})
        self.sh("klamm queue create mails --config share.record.lock.duration.ms=3000")
        worker = self.worker("mails")
        self.keep_writing("mails")
        self.watch()
        with self.cause_of():
            worker.end()
            slow = ShareConsumer({"bootstrap.servers": self.broker, "group.id": "mails"})
            slow.subscribe(["mails"])
            self.addCleanup(slow.close)
            self.repeat(lambda: slow.poll(1), 4)


class Schedulers(Case):
    @provokes(
        KlammScheduledRecordsAreRefused="inbox-dead-letters",
        KlammDeliveriesAreLate="inbox-failing",
        KlammSchedulerIsGone="inbox-unserved",
    )
    def test_a_scheduler_gets_a_bad_record_loses_its_target_and_dies(self):
        self.start()
        self.sh("klamm schedule create mails")
        metrics = address()
        scheduler = self.scheduler(f"--metrics={metrics}")
        self.schedule(Job("first", {DELAY: 0}))
        self.describes(state="ok", delivered=1)
        self.watch(schedulers=metrics)
        with self.cause_of("KlammScheduledRecordsAreRefused"):
            self.schedule(Job("without a delay"))

        with self.cause_of("KlammDeliveriesAreLate"):
            self.sh("klamm topic delete mails --yes")
            self.schedule(Job("second", {DELAY: 1000}))

        with self.cause_of("KlammSchedulerIsGone"):
            scheduler.end()
