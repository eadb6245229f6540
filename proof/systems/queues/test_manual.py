"""The manual's page on delayed delivery, word for word, and `klamm dev`."""

import re

from confluent_kafka import Producer

from harness.nodes import ROOT, blocks
from harness.waiting import becomes
from queues.case import INBOX, TARGET, Case
from queues.records import DAY_MS, DELAY, ID, Job, now_ms, values, write

PAGE = "guides/develop/scheduling.md"


def code(language):
    return re.findall(rf"```{language}\n(.*?)```", (ROOT / "docs" / PAGE).read_text(), re.DOTALL)


def without_times(output):
    return re.sub(r"\d{13}", "MS", re.sub(r"\d{4}-\d\d-\d\dT[\d:.]+Z", "TIME", output))


class Page(Case):
    def test_the_commands_print_what_the_page_shows(self):
        self.start()
        serving, using = blocks(PAGE)
        self.spawn("serving", "bash", "-ec", serving).wait_for("the scheduler delivers")
        self.assertEqual(without_times(self.sh(using)), without_times(code("text")[1]))
        self.describes(state="ok", pending=0, delivered=1, cancelled=1)

        producer, before_ms = Producer({"bootstrap.servers": self.broker}), now_ms()
        exec(code("python")[0], {"producer": producer})  # noqa: S102
        self.assertEqual(producer.flush(60), 0)
        after_ms = now_ms()
        self.assertIn(self.describes(pending=1)["next_due_ms"] - 600_000, range(before_ms, after_ms + 1))
        self.assertRegex(self.sh("klamm schedule list mails"), "order-7 +reminder")

    def test_an_inbox_gets_more_partitions(self):
        self.start()
        self.sh("klamm schedule create mails --partitions 2")
        first = self.scheduler()
        keys = [f"order-{number}" for number in range(6)]
        self.schedule(*(Job(key, {DELAY: DAY_MS, ID: "reminder"}, key) for key in keys))
        self.describes(pending=6)
        self.stop(first)
        self.sh("klamm schedule create mails --partitions 12")
        self.scheduler()
        self.schedule(*(Job(f"in {number}", {DELAY: 0}, partition=number) for number in range(12)))
        self.delivers(*(f"in {number}" for number in range(12)))
        for key in keys:
            self.assertIn("is cancelled", self.sh(f"klamm schedule cancel mails --key {key} --id reminder"))
        self.describes(state="ok", pending=0, cancelled=6, delivered=12)

    def test_a_running_scheduler_takes_new_partitions(self):
        self.start()
        scheduler = self.scheduler("--create")
        self.describes(state="ok")
        self.schedule(Job("before", {DELAY: 0}))
        self.delivers("before")
        self.sh("klamm schedule create mails --partitions 3")
        self.schedule(*(Job(f"in {number}", {DELAY: 0}, partition=number) for number in range(3)))
        becomes(lambda: scheduler.poll() or values(self.broker, TARGET), ["before", "in 0", "in 1", "in 2"])


class Dev(Case):
    def test_a_service_on_the_controllers_port_is_refused_with_the_cause(self):
        self.assertIn("the controller uses port 19093", self.sh("klamm dev --port 19092 --registry-port 19093", 1))

    def test_dev_serves_inboxes_that_appear_and_goes_on_after_a_restart(self):
        dev = self.dev()
        self.sh("klamm schedule create orders; echo created | klamm produce orders --delay 1s")
        becomes(lambda: values(self.broker, "orders"), ["created"])

        # The producer's request creates these two topics, and only the first is an inbox.
        self.schedule(Job("automatic", {DELAY: 1000}))
        write(self.broker, "meeting.scheduled", [Job("an ordinary event")])
        self.describes(state="ok", delivered=1)
        self.delivers("automatic")

        delivered = ["automatic"]
        for end in [self.stop, lambda process: process.end()]:
            delivered.append(f"after {len(delivered)}")
            self.schedule(Job(delivered[-1], {DELAY: 2000}), Job("tomorrow", {DELAY: DAY_MS}))
            end(dev)
            dev = dev.again()
            self.addCleanup(dev.end)
            dev.wait_for(self.broker)
            self.delivers(*delivered)
        self.describes(state="ok", pending=2)
        topics = self.sh("klamm topic list")
        self.assertIn(f"{INBOX}.dlq", topics)
        self.assertEqual(re.findall(r"meeting\S*", topics), ["meeting.scheduled"])
