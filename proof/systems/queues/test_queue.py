"""`klamm queue` and its entry in a file, with the workers of Java and librdkafka."""

import json
import re

from harness.launcher import KLAMM, address, http
from harness.nodes import KAFKA_VERSION, ROOT, blocks, java_with
from harness.waiting import becomes, until
from queues.case import INBOX, TARGET, Case, samples
from queues.records import DELAY, Job, read, write
from queues.test_backoff import HOUR_MS, LIBRDKAFKA, WORKERS, deliveries, received
from queues.test_state import QUICK

PAGE = "guides/develop/queues.md"
PARTS = [f"dlq.{TARGET}", TARGET, *(INBOX + part for part in ["", "-ids-changelog", "-pending-changelog"])]
PARTS += [f"{INBOX}-totals-changelog", f"{INBOX}.dlq"]


def code(language):
    return re.findall(rf"```{language}\n(.*?)```", (ROOT / "docs" / PAGE).read_text(), re.DOTALL)


class Queues(Case):
    def setUp(self):
        super().setUp()
        self.start(QUICK, name="first")

    def has(self, **expected):
        def described():
            return json.loads(self.sh(f"klamm queue describe {TARGET} --json", None) or "{}")

        return until(described, lambda found: found | expected == found, seconds=120, what=str(expected))

    def work(self, name, command=LIBRDKAFKA):
        return self.spawn(name, *command, self.broker, TARGET, TARGET)

    def partition_counts(self):
        topics = json.loads(self.sh("klamm topic list --json"))
        return {topic["name"]: topic["partitions"] for topic in topics if not topic["name"].startswith("_")}

    def test_the_commands_print_what_the_page_shows(self):
        [commands] = blocks(PAGE)
        self.sh(commands)
        self.has(workers=0, ready=0)
        self.assertEqual(self.sh("klamm queue describe").strip(), code("text")[1].strip())
        # The finding of a nearly full disk names the largest topic, and says nothing of the queue.
        findings = json.loads(self.sh("klamm doctor --json", None))["findings"]
        self.assertNotIn("mails", str([finding for finding in findings if finding["check"] != "disk-nearly-full"]))

    def test_an_entry_in_a_file_is_the_command(self):
        settings = "--config share.delivery.count.limit=5 --config retention.ms=14d"
        self.sh(f"klamm queue create mails --partitions 2 --inbox {settings}")
        (self.folder / "queues.yaml").write_text(code("yaml")[0])
        self.sh("klamm apply queues.yaml --check")
        self.assertIn("--prune would remove", self.sh("klamm apply queues.yaml --prune", 2))

        self.sh("klamm queue delete mails --execute")
        becomes(self.partition_counts, {})
        self.assertNotIn("mails", self.sh("klamm export; klamm group list"))
        self.sh("klamm apply queues.yaml --execute")
        self.assertEqual(sorted(self.partition_counts()), PARTS)
        self.scheduler()
        self.has(problems=[], partitions=2, delayed=0)

    def test_a_queue_is_deleted_under_dev_and_comes_back_empty(self):
        self.dev()
        for _ in range(2):
            self.sh("klamm queue create mails --inbox")
            self.schedule(Job("later", {DELAY: HOUR_MS}), Job("now", {DELAY: 0}))
            self.delivers("now")
            self.has(problems=[], delayed=1)
            self.sh("klamm queue delete mails --execute")
            until(lambda: "mails" not in self.sh("klamm topic list; klamm group list"))

    def test_a_job_that_the_scheduler_refuses_is_a_problem_until_it_is_given_up(self):
        self.sh("klamm queue create mails --inbox")
        self.scheduler()
        self.schedule(Job("with a unit", {DELAY: "1m"}))
        self.describes(state="ok", dead_letters=1)

        [problem] = self.has(delayed=0)["problems"]
        show, give_up = re.findall(r"`(.*?)`", problem)
        self.assertIn("with a unit", self.sh(show))
        self.sh(give_up)
        self.has(problems=[])

    def test_a_rule_does_not_refuse_a_repeated_creation_that_changes_nothing(self):
        self.sh("klamm topic create mails --partitions 4; klamm schedule create mails --partitions 2")
        self.sh("klamm config set --cluster 'klamm.topic.rule.few.topics=.*' klamm.topic.rule.few.partitions=..2")
        self.sh("klamm queue create mails --inbox")
        self.assertEqual(self.partition_counts()[INBOX], 2)

    def test_an_ordinary_topic_is_no_queue(self):
        self.sh("klamm topic create mails")
        for command in ["delete mails --execute", "grow mails --partitions 3", "retry mails --dead"]:
            self.assertIn("there is no queue mails", self.sh(f"klamm queue {command}", 1))
        self.sh("klamm queue create other --config share.delivery.count.limit=99", 1)
        self.assertEqual(self.partition_counts(), {"mails": 1})

    def test_a_name_that_is_too_long_for_an_inbox_hides_no_queue(self):
        self.sh(f"klamm queue create mails; klamm queue create {'x' * 240}")
        self.assertIn("mails", self.sh("klamm queue describe"))

    def test_a_queue_without_its_dead_letter_topic_is_listed_with_that_problem(self):
        self.sh("klamm queue create mails; klamm topic delete dlq.mails")
        becomes(self.partition_counts, {"mails": 1})
        self.assertIn("the topic dlq.mails is missing", self.sh("klamm queue describe", 1))

    def test_a_queue_without_its_topic_is_listed_and_comes_back_only_with_a_warning(self):
        self.sh("klamm queue create mails; klamm queue create other")
        write(self.broker, TARGET, [Job("accept-1")])
        self.sh("klamm topic delete mails")
        until(lambda: "mails" not in self.partition_counts())
        self.assertRegex(self.sh("klamm queue describe", 1), r"(?s)other .*the topic of queue mails is missing")
        until(lambda: "finished jobs" in self.sh("klamm topic undelete mails", 1), what="the refusal")
        self.sh("klamm topic undelete mails --allow-loss")
        self.has(ready=1)

    def test_only_the_queues_own_letters_are_sent_back(self):
        self.sh("klamm queue create mails")
        origin = {"__dlq.errors.topic": TARGET, "__dlq.errors.group": TARGET}
        letters = [Job(None, origin), Job("foreign", origin | {"__dlq.errors.topic": "sms"}), Job("own", origin)]
        write(self.broker, "dlq.mails", letters)
        refusal = self.sh("klamm queue retry mails --dead", 1)
        self.has(ready=1, dead=2)

        self.sh(re.search(r"`(klamm topic delete-records .*)`", refusal)[1])
        self.sh("klamm queue retry mails --dead")
        self.assertEqual([job.value for job in read(self.broker, TARGET)], [None, "own"])

    def test_deleted_jobs_are_counted_and_free_their_locks(self):
        metrics = address()
        self.start(QUICK | {"klamm.metrics.listener": metrics}, name="second")
        settings = f"--config klamm.share.retry.backoff.ms={HOUR_MS} --config share.partition.max.record.locks=100"
        self.sh(f"klamm queue create mails {settings}")
        write(self.broker, TARGET, (Job(f"release-{number}") for number in range(100)))
        worker = self.work("worker")
        self.has(waiting=100)

        def metric(name):
            found = samples(f"http://{metrics}/metrics").items()
            return sum(value for series, value in found if series.startswith(f"klamm_share_{name}"))

        self.sh("klamm topic delete-records mails --before end --execute")
        becomes(lambda: [metric("deleted_records_total"), metric("lag_records")], [100, 0])
        write(self.broker, TARGET, [Job("accept-new")])
        until(lambda: "accept-new" in received(worker), what="the new job")

    def test_the_console_shows_a_queue(self):
        self.sh(f"klamm queue create mails --config klamm.share.retry.backoff.ms={HOUR_MS}")
        write(self.broker, TARGET, [Job("release-1")])
        self.work("worker")
        self.has(waiting=1)
        console = address()
        self.spawn("console", KLAMM, "console", "--listen", console).wait_for(console)
        self.assertIn("/queues/mails", http("GET", f"http://{console}/queues")[1])
        self.assertIn("retry in", http("GET", f"http://{console}/queues/mails")[1])

    def test_waiting_jobs_and_dead_letters_run_again(self):
        self.sh(f"klamm queue create mails --config klamm.share.retry.backoff.ms={HOUR_MS}")
        write(self.broker, TARGET, [Job("release-1"), Job("reject-1", {"trace": "7"}, "key"), Job("accept-1")])
        self.has(ready=3)
        worker = self.work("worker")
        self.has(ready=0, running=0, waiting=1, dead=1)
        self.assertIn("has workers", self.sh("klamm queue delete mails --execute", 1))

        self.assertEqual(self.sh("klamm queue retry mails"), "released 1 job for immediate retry\n")
        becomes(lambda: received(worker), ["accept-1", "reject-1", "release-1", "release-1"])
        self.has(running=0, waiting=1)
        worker.end()

        self.assertEqual(self.sh("klamm queue retry mails --dead"), "sent 1 job back\n")
        self.has(ready=1, dead=0)
        again = read(self.broker, TARGET)[-1]
        self.assertRegex(again.headers.pop("klamm.sent.from"), r"^dlq\.mails/0/0@\d+$")
        self.assertEqual((again.key, again.value, again.headers), ("key", "reject-1", {"trace": "7"}))
        self.assertEqual(self.sh("klamm queue retry mails"), "released 1 job for immediate retry\n")
        self.has(ready=2, waiting=0)

    def test_no_finished_job_runs_again_through_a_restore_a_migration_and_more_partitions(self):
        self.sh(f"klamm queue create mails --partitions 2 --inbox --config klamm.share.retry.backoff.ms={HOUR_MS}")
        self.schedule(Job("accept-next-week", {DELAY: 7 * 24 * HOUR_MS}))
        java = [*java_with(KAFKA_VERSION), WORKERS / "Worker.java"]
        ran = []

        def work_a_while(turn):
            """Both workers finish new and delayed jobs, and each turn leaves one more waiting and one more dead."""
            scheduler = self.scheduler()
            workers = [self.work(f"java{turn}", java), self.work(f"librdkafka{turn}")]
            self.has(workers=2)
            jobs = [f"release-{turn}", f"reject-{turn}", *(f"accept-{turn}-{number}" for number in range(300))]
            write(self.broker, TARGET, (Job(value, key=value) for value in jobs[:200]))
            self.schedule(*(Job(value, {DELAY: 200}, value) for value in jobs[200:]))
            until(lambda: set(jobs) <= {value for worker in workers for value in received(worker)}, what="all jobs")
            self.has(ready=0, running=0, waiting=turn, dead=turn, delayed=1, problems=[])
            self.stop(scheduler)
            for worker in workers:
                worker.end()
                ran.extend(value for value, _, _ in deliveries(worker))

        work_a_while(1)
        self.sh("klamm backup --to backup --once")
        self.start(QUICK, name="restored")
        self.sh("klamm restore --from backup --execute")
        work_a_while(2)

        old, new = self.broker, self.start(QUICK, name="migrated")
        self.sh(f"klamm migrate --from {old} --to {new} --execute --once")
        self.sh(f"klamm migrate finish --from {old} --to {new} --ignore-members")
        self.sh("klamm queue grow mails --partitions 5")
        self.assertEqual(list(self.partition_counts().values()).count(5), 5)
        work_a_while(3)
        self.assertEqual((len(ran), len(set(ran))), (3 * 302, 3 * 302))

        # The unfinished jobs of all three clusters are still there, and the waiting ones have kept their counts.
        self.sh("klamm queue retry mails; klamm queue retry mails --dead")
        last = self.work("last", java)
        again = [(f"reject-{turn}", 1) for turn in (1, 2, 3)] + [(f"release-{turn}", 2) for turn in (1, 2, 3)]
        becomes(lambda: sorted((value, count) for value, count, _ in deliveries(last)), again, seconds=120)
        self.has(ready=0, running=0, waiting=3, dead=3, delayed=1)
