"""Records without a key, compressed records, a partition that takes no writes, and a reset of the scheduler."""

import re

from harness.waiting import becomes, until
from queues.case import INBOX, TARGET, Case
from queues.records import CANCEL, DAY_MS, DELAY, DELIVER_AT, ID, Job, now_ms, read, values, write

QUIET = {"offsets.topic.num.partitions": 1, "transaction.state.log.num.partitions": 1}


class Deliveries(Case):
    def test_an_id_finds_its_record_in_any_partition(self):
        self.start()
        self.sh("klamm schedule create mails --partitions 3")
        # All is written before a scheduler runs, so each cancellation arrives behind the later records of its id.
        for job in [
            Job("cancelled", {DELAY: DAY_MS, ID: "a"}, partition=0),
            Job(None, {CANCEL: "true", ID: "a"}, partition=1),
            Job("replaced", {DELAY: DAY_MS, ID: "b"}, partition=1),
            Job("replacement", {DELAY: -3, ID: "b"}, partition=2),
            Job(None, {CANCEL: "true", ID: "c"}, partition=2),
            Job("after its cancellation", {DELAY: DAY_MS, ID: "c"}, partition=0),
        ]:
            self.schedule(job)
        self.scheduler()
        self.describes(state="ok", unread=0, pending=1, cancelled=1, replaced=1, delivered=1, missed_cancellations=0)
        self.assertRegex(self.sh("klamm schedule list mails"), r" c ")
        [delivered] = read(self.broker, TARGET)
        self.assertEqual((delivered.value, sorted(delivered.headers)), ("replacement", ["klamm-due-at", ID]))

    def test_a_cancellation_with_a_key_finds_its_record_after_the_inbox_has_grown(self):
        self.start()
        self.sh("klamm schedule create mails --partitions 2")
        times = [{DELAY: DAY_MS}, {DELIVER_AT: now_ms() + DAY_MS}]
        self.schedule(*(Job("cancelled", times[key % 2] | {ID: "a"}, str(key)) for key in range(20)))
        self.sh("klamm schedule create mails --partitions 5")
        self.schedule(*(Job(None, {CANCEL: "true", ID: "a"}, str(key)) for key in range(20)))

        # No scheduler runs yet, so these cancellations reach partition 0 behind the later records.
        self.schedule(*(Job(None, {CANCEL: "true", ID: "b"}, key, partition=1) for key in "xy"))
        self.schedule(
            *(Job("later", time | {ID: "b"}, key, partition=0) for key, time in zip("xy", times, strict=True))
        )
        self.scheduler()
        self.describes(state="ok", unread=0, pending=2, cancelled=20)
        self.assertEqual(self.sh("klamm schedule list mails | grep -c ' b '"), "2\n")

    def test_a_record_that_fits_only_compressed_is_delivered_also_by_the_next_scheduler(self):
        self.start()
        self.sh("klamm schedule create mails")
        first = self.scheduler()
        self.describes(state="ok")
        large = "abc " * 500_000
        compressing = {"compression.type": "zstd", "message.max.bytes": 5_000_000}
        write(self.broker, INBOX, [Job(large, {DELAY: 0})], compressing)
        self.describes(delivered=1, dead_letters=0)

        self.stop(first)
        self.scheduler()
        self.schedule(Job("abc " * 200_000, {DELAY: 0}))
        self.describes(delivered=2)
        logs = self.folder.glob("node1-data/mails-0/*.log")
        self.assertLess(sum(log.stat().st_size for log in logs), 20_000)

    def test_a_partition_without_enough_replicas_holds_only_its_own_records_back(self):
        self.start(QUIET, count=3)
        self.sh("klamm topic create mails --replica-assignment 1:2,1:2,1:3 --config min.insync.replicas=2")
        self.stop(self.nodes[2])
        self.sh("klamm schedule create mails")
        self.scheduler()
        self.schedule(*(Job(f"for {partition}", {DELAY: 0}, partition=partition) for partition in [2, 0, 1]))
        self.delivers("for 0", "for 1")
        self.reports("mails-2 has 1 of the 2 replicas")
        self.assertIn("metadata quorum", self.sh("klamm broker may-stop 2", 1))
        self.assertRegex(self.sh("klamm broker maintenance 2"), r"must not be stopped.*min.insync.replicas")

        self.addCleanup(self.nodes[2].again().end)
        becomes(lambda: values(self.broker, TARGET), ["for 0", "for 1", "for 2"])
        self.describes(state="ok")

    def test_a_reset_is_refused(self):
        self.start()
        self.sh("klamm schedule create mails")
        scheduler = self.scheduler()
        self.schedule(Job("tomorrow", {DELAY: DAY_MS}))
        self.describes(pending=1)
        self.stop(scheduler)
        until(lambda: re.search("is a scheduler", self.sh(f"klamm streams reset {INBOX} --execute", 1)))
        self.scheduler()
        self.describes(state="ok", pending=1)
