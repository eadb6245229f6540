"""Records without a key, compressed records, a partition that takes no writes, and a reset of the scheduler."""

import re

from harness.waiting import becomes, until
from queues.case import INBOX, TARGET, Case
from queues.records import CANCEL, DAY_MS, DELAY, DELIVER_AT, ID, Job, now_ms, read, values, write

QUIET = {"offsets.topic.num.partitions": 1, "transaction.state.log.num.partitions": 1}
# The coordinators must outlive the node that a test stops.
REPLICATED = QUIET | {"offsets.topic.replication.factor": 3, "transaction.state.log.replication.factor": 3}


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
        self.assertIn("no scheduler has read", self.sh("klamm schedule create mails --partitions 5"))
        self.schedule(*(Job(None, {CANCEL: "true", ID: "a"}, str(key)) for key in range(20)))

        # No scheduler runs yet, so these cancellations reach partition 0 behind the later records.
        self.schedule(*(Job(None, {CANCEL: "true", ID: "b"}, key, partition=1) for key in "xy"))
        self.schedule(
            *(Job("later", time | {ID: "b"}, key, partition=0) for key, time in zip("xy", times, strict=True))
        )
        self.scheduler()
        self.describes(state="ok", unread=0, pending=2, cancelled=20)
        self.assertEqual(self.sh("klamm schedule list mails | grep -c ' b '"), "2\n")

    def test_a_cancellation_in_another_partition_wins_after_an_outage(self):
        self.start()
        self.sh("klamm schedule create mails --partitions 2")
        # The cancellations lie behind a backlog, so partition 0 is ready for its tick long before they are read.
        self.schedule(*[Job("backlog", {DELAY: DAY_MS}, partition=1)] * 20_000)
        due_ms = now_ms() + 10_000
        self.schedule(*(Job(name, {DELIVER_AT: due_ms, ID: name}, partition=0) for name in ["a", "b", "kept"]))
        self.schedule(*(Job(None, {CANCEL: "true", ID: name}, partition=1) for name in "ab"))
        until(lambda: now_ms() > due_ms)
        self.scheduler()
        self.describes(unread=0, pending=20_000)
        self.delivers("kept")

    def test_a_replacement_finds_its_record_after_the_inbox_has_grown(self):
        self.start()
        self.sh("klamm queue create mails --inbox --partitions 2")
        scheduler = self.scheduler()
        keys = [str(key) for key in range(30)]
        self.schedule(*(Job("first", {DELAY: DAY_MS, ID: "a"}, key) for key in keys))
        self.describes(pending=30)

        self.assertNotIn("miss", self.sh("klamm queue grow mails --partitions 6"))
        self.schedule(*(Job("second", {DELAY: DAY_MS, ID: "a"}, key) for key in keys))
        self.schedule(Job("keyless", {DELAY: DAY_MS, ID: "b"}, partition=5))
        self.schedule(Job(None, {CANCEL: "true", ID: "b"}, partition=0))
        self.describes(state="ok", unread=0, pending=30, replaced=30, cancelled=1)

        # The next scheduler knows the former numbers only from the totals.
        self.stop(scheduler)
        self.assertNotIn("miss", self.sh("klamm queue grow mails --partitions 7"))
        self.schedule(*(Job(key, {DELAY: 0, ID: "a"}, key) for key in keys))
        self.scheduler()
        self.describes(state="ok", unread=0, pending=0, replaced=60)
        self.delivers(*keys)

    def test_an_unwritable_partition_of_the_inbox_or_a_changelog_stops_no_other(self):
        self.start(REPLICATED, count=3)
        replicas = {INBOX: "1:2,1:2,1:3", f"{INBOX}-pending-changelog": "1:2,1:3,1:2"}
        for topic in [TARGET, INBOX, *(f"{INBOX}-{store}-changelog" for store in ["pending", "ids", "totals"])]:
            assignment = replicas.get(topic, "1:2,1:2,1:2")
            self.sh(f"klamm topic create {topic} --replica-assignment {assignment} --config min.insync.replicas=2")
        self.sh("klamm schedule create mails")
        first = self.scheduler()
        due_ms = now_ms() + 30_000
        self.schedule(*(Job(name, {DELIVER_AT: due_ms, ID: name}, partition=2) for name in ["cancelled", "kept"]))
        self.describes(state="ok", pending=2)

        self.stop(self.nodes[2])
        self.schedule(Job(None, {CANCEL: "true", ID: "cancelled"}, partition=0))
        self.schedule(*(Job(f"for {index}", {DELAY: 0, ID: index}, partition=index) for index in [1, 0]))
        self.delivers("for 0")
        self.reports(f"{INBOX}-2 has 1 of the 2 replicas")

        # Only the changelog brings the owed cancellation to the next scheduler.
        first.end()
        self.scheduler()
        until(lambda: now_ms() > due_ms)
        self.addCleanup(self.nodes[2].again().end)
        self.describes(state="ok", unread=0, pending=0, cancelled=1)
        self.delivers("for 0", "for 1", "kept")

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
        self.start(REPLICATED, count=3)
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

    def test_a_partition_that_loses_its_replicas_under_load_stops_no_other(self):
        self.start(REPLICATED, count=3)
        self.sh("klamm schedule create mails --partitions 2 --replication-factor 3")
        self.sh("klamm topic delete mails --yes")
        self.sh("klamm topic create mails --replica-assignment 1:2,1:3 --config min.insync.replicas=2")
        self.scheduler()
        self.describes(state="ok")
        # Each transaction of the next half minute has deliveries for both partitions.
        jobs = [Job(str(number), {DELAY: number * 25}, partition=number % 2) for number in range(1200)]
        self.schedule(*jobs)
        until(self.described, lambda found: found["delivered"] > 0)

        self.nodes[2].end()
        self.reports("mails-1 has 1 of the 2 replicas")
        for_first = {job.value for job in jobs[::2]}
        until(lambda: for_first <= set(values(self.broker, TARGET)), seconds=120, what="the deliveries to mails-0")

        self.addCleanup(self.nodes[2].again().end)
        self.delivers(*(job.value for job in jobs))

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
