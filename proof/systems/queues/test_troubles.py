"""Rights, bad records and missing topics: what is delivered, and what the status, the metrics and the doctor say."""

import json
import os
import re

from harness.launcher import address
from harness.nodes import AUTHORIZER
from harness.waiting import until
from queues.case import DEAD_LETTERS, INBOX, TARGET, Case, samples
from queues.records import DAY_MS, DELAY, DELIVER_AT, Job, now_ms, read, write

USERS = ["scheduler", "application", "stranger"]
PLAIN = "org.apache.kafka.common.security.plain.PlainLoginModule required"


class Rights(Case):
    def setUp(self):
        super().setUp()
        self.login = address()
        self.start(AUTHORIZER)
        printed = self.sh("klamm schedule create mails")
        self.acls = re.findall(r"^  (klamm acl add .*)", printed, re.MULTILINE)
        self.sh("\n".join(self.acls))

    def node_file(self, name, node, broker, voters, more):
        """Adds a listener with logins. The tests' own commands use the open one, as a super user."""
        passwords = " ".join(f'user_{user}="secret"' for user in USERS)
        more = more | {
            "listeners": f"PLAINTEXT://{broker},SASL_PLAINTEXT://{self.login},CONTROLLER://{voters[0]}",
            "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,SASL_PLAINTEXT:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT",
            "sasl.enabled.mechanisms": "PLAIN",
            "listener.name.sasl_plaintext.plain.sasl.jaas.config": f"{PLAIN} {passwords};",
        }
        return super().node_file(name, node, broker, voters, more)

    def options_of(self, user):
        login = {"security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": "PLAIN"}
        file = self.file(user, login | {"sasl.jaas.config": f'{PLAIN} username="{user}" password="secret";'})
        return [f"--bootstrap-server={self.login}", f"--command-config={file}"]

    def write_as(self, user, topic, job):
        login = {"security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": "PLAIN", "enable.idempotence": False}
        write(self.login, topic, [job], login | {"sasl.username": user, "sasl.password": "secret", "log_level": 0})

    def test_the_printed_acls_suffice_and_open_no_other_way(self):
        metrics = address()
        scheduler = self.scheduler(*self.options_of("scheduler"), f"--metrics={metrics}", "--inbox-retention=1s")
        self.write_as("application", INBOX, Job("allowed", {DELAY: 100}))
        self.write_as("application", INBOX, Job("no header"))
        self.sh(f"echo command | klamm produce mails --delay 1s {' '.join(self.options_of('application'))}")
        self.delivers("allowed", "command")
        self.assertEqual(list(self.reasons()), ["no header"])
        until(lambda: samples(f"http://{metrics}/metrics")[f'klamm_schedule_delivered_total{{inbox="{INBOX}"}}'] == 2)
        until(lambda: not read(self.broker, INBOX), what="the deletion of the records that were read")

        own = [TARGET, DEAD_LETTERS, *(f"{INBOX}-{store}-changelog" for store in ["pending", "ids", "totals"])]
        for user, topic in [("stranger", INBOX), *((user, topic) for user in USERS[1:] for topic in own)]:
            with self.assertRaisesRegex(OSError, "TOPIC_AUTHORIZATION_FAILED"):
                self.write_as(user, topic, Job("forbidden", {DELAY: 0}))
        stranger = " ".join(self.options_of("stranger"))
        self.sh(f"klamm schedule cancel mails --id any {stranger}", 1)
        self.sh(f"klamm schedule list mails {stranger}", 1)
        self.describes(state="ok", delivered=2)
        self.assertNotRegex(scheduler.log(), "(?i)authoriz")

    def test_unread_records_of_unknown_age_are_a_problem(self):
        self.schedule(Job("unread", {DELAY: 0}))
        allow = "klamm acl add --allow stranger --operation"
        self.sh(f"{allow} describe --topic {INBOX}; {allow} describe --group {INBOX}")
        self.sh(f"{allow} read --topic {INBOX}- --prefixed")
        # The command exits with 1, and its error would follow the JSON.
        describe = f"klamm schedule describe mails --json {' '.join(self.options_of('stranger'))} 2>errors"
        self.assertRegex(" ".join(json.loads(self.sh(describe, 1))["problems"]), "age of the unread records")
        self.sh(f"{allow} read --topic {INBOX}")
        self.assertEqual(json.loads(self.sh(describe, 1))["problems"], [])

    def test_a_refused_command_leaves_a_queue_as_it_was(self):
        self.sh("klamm queue create jobs")
        write(self.broker, "dlq.jobs", [Job("dead", {"__dlq.errors.topic": "jobs", "__dlq.errors.group": "jobs"})])
        allow = "klamm acl add --allow stranger --operation"
        stranger = " ".join(self.options_of("stranger"))
        self.sh(f"{allow} read,write --prefixed --topic jobs --topic dlq.jobs; {allow} read --group jobs")
        self.assertIn("jobs: ", self.sh(f"klamm queue describe {stranger}", 1))

        self.sh(f"{allow} all --group jobs")
        self.assertIn("dlq.jobs", self.sh(f"klamm queue retry jobs --dead {stranger}", 1))
        self.assertEqual(read(self.broker, "jobs"), [])
        self.assertRegex(self.sh(f"klamm queue delete jobs --execute {stranger}", 1), "(?i)authoriz")
        self.assertIn("jobs", self.sh("klamm group list"))

    def test_a_missing_right_pauses_and_is_named(self):
        scheduler, delivered = self.scheduler(*self.options_of("scheduler")), []
        self.describes(state="ok")
        for topic in [TARGET, DEAD_LETTERS, INBOX]:
            denial = f"--deny scheduler --operation write --topic {topic}"
            self.sh(f"klamm acl add {denial}")
            self.schedule(Job(topic, {DELAY: 3000}))
            self.reports("(?i)write|authoriz")
            self.delivers(*delivered)
            self.sh(f"klamm acl remove {denial} --execute")
            delivered.append(topic)
            self.delivers(*delivered)
            self.describes(state="ok", dead_letters=0)
        self.assertIsNone(scheduler.poll())


class Status(Case):
    def findings(self):
        found = json.loads(self.sh("klamm doctor --json", None))["findings"]
        return [finding for finding in found if finding["check"].startswith("inbox-")]

    def advice(self, command, verb):
        """Returns the `klamm schedule VERB` that a failing command prints."""
        return re.search(rf"klamm schedule {verb} .*", self.sh(command, 1))[0]

    def test_each_state_is_shown_and_its_advice_helps(self):
        self.start()
        self.assertIn("no inbox", self.sh("klamm schedule run mails", 1))
        self.assertIn("no inbox", self.sh("echo early | klamm produce mails --delay 1s", 1))
        self.sh("klamm schedule create mails")
        self.schedule(Job("first", {DELAY: 0}), Job("tomorrow", {DELAY: DAY_MS}))
        self.assertIn("unserved", self.sh("klamm schedule describe mails", 1))
        self.assertEqual([finding["check"] for finding in self.findings()], ["inbox-unserved"])
        metrics = address()
        self.spawn("advised", "bash", "-c", f"exec {self.advice('klamm doctor', 'run')} --metrics {metrics}")
        self.describes(state="ok", pending=1, delivered=1)
        self.sh("klamm schedule describe mails")
        self.assertEqual(self.findings(), [])

        def metric(name, more=""):
            return samples(f"http://{metrics}/metrics")[f'klamm_schedule_{name}{{inbox="{INBOX}"{more}}}']

        self.assertEqual([metric("pending_records"), metric("schedulers"), metric("state", ',state="ok"')], [1, 1, 1])

        self.sh(f"klamm config set --topic {INBOX} retention.ms=86400000")
        self.reports("retention.ms")
        self.sh(self.advice("klamm doctor", "create"))
        self.describes(state="ok")

        self.sh("klamm topic delete mails --yes")
        self.schedule(Job("second", {DELAY: 3000}))
        self.reports("mails does not exist")
        self.assertEqual([finding["check"] for finding in self.findings()], ["inbox-failing"])
        self.assertEqual(metric("state", ',state="failing"'), 1)
        until(lambda: metric("lateness_seconds") > 0, what="lateness")
        self.sh("klamm topic create mails")
        self.delivers("second")
        self.describes(state="ok")
        self.assertIn("no such record", self.sh("klamm schedule cancel mails --id none", 1))

    def test_deleted_records_are_reported(self):
        self.start()
        scheduler = self.scheduler("--create")
        self.describes(state="ok")
        self.schedule(Job("read", {DELAY: DAY_MS}))
        self.describes(pending=1)
        self.stop(scheduler)
        self.schedule(Job("deleted", {DELAY: 0}))
        self.sh(f"klamm topic delete-records {INBOX} --before end --execute")
        self.schedule(Job("later", {DELAY: 0}))
        self.scheduler()
        self.delivers("later")
        self.reports("up to 1 delayed records were lost")

    def test_a_deleted_changelog_is_reported(self):
        self.start()
        self.sh("klamm schedule create mails")
        scheduler = self.scheduler()
        self.schedule(*[Job("tomorrow", {DELAY: DAY_MS})] * 3)
        self.describes(state="ok", pending=3)
        # The group's coordinator creates the topic again at once, without its records.
        self.sh(f"klamm topic delete {INBOX}-pending-changelog --yes")
        until(lambda: "pending-changelog" in self.sh("klamm topic list"), what="the new topic")
        scheduler.end()
        self.scheduler()
        self.reports("deleted")

    def test_a_quota_only_slows_deliveries(self):
        self.start()
        self.sh("klamm schedule create mails")
        # Under the quota these take 20 s for the changelog and 20 s for the target, far beyond a transaction's timeout.
        self.schedule(*(Job(os.urandom(500).hex(), {DELAY: 0}) for _ in range(4000)))
        self.sh("klamm quota set producer_byte_rate=200000 --default-client-id")
        self.scheduler()
        until(self.described, lambda found: found["delivered"] == 4000, 240, what="all deliveries")
        self.assertEqual(len(read(self.broker, TARGET)), 4000)


class BadRecords(Case):
    def test_each_goes_to_the_dead_letters_with_its_reason(self):
        self.start()
        # A new inbox takes its target's limit, and would itself refuse the large records.
        self.sh("klamm schedule create mails; klamm config set --topic mails max.message.bytes=1000")
        self.scheduler()
        bad = {
            "neither the header": Job("none"),
            "both": Job("two", {DELAY: 1, DELIVER_AT: now_ms()}),
            "no offset": Job("local", {DELIVER_AT: "2027-03-31T18:00:00"}),
            "seconds": Job("seconds", {DELIVER_AT: now_ms() // 1000}),
            "not text": Job("binary", {DELAY: (500).to_bytes(8)}),
            "not a number": Job("unit", {DELAY: "10m"}),
            "maximum delay": Job("far", {DELAY: 401 * DAY_MS}),
            "max.message.bytes": Job("x" * 2000, {DELAY: 0}),
            "MESSAGE_TOO_LARGE": Job("x" * 970, {DELAY: 0}),
        }
        times = ["2020-01-01T10:00:00Z", "2020-01-01 10:00:00.5+05:30", "2020-01-01t10:00:00z", "2016-12-31T23:59:60Z"]
        self.schedule(*bad.values(), *(Job(time, {DELIVER_AT: time}) for time in times))
        self.describes(state="ok", pending=0, delivered=len(times), dead_letters=len(bad))
        self.delivers(*times)
        reasons = until(self.reasons, lambda found: len(found) == len(bad))
        for words, job in bad.items():
            self.assertIn(words, reasons[job.value])

    def test_a_target_validates_schemas(self):
        registry = address()
        self.start({"klamm.registry.listener": registry})
        self.environment["KLAMM_REGISTRY"] = f"http://{registry}"
        schema = {"type": "record", "name": "Mail", "fields": [{"name": "id", "type": "long"}]}
        (self.folder / "mail.avsc").write_text(json.dumps(schema))
        self.sh("klamm topic create mails --config confluent.value.schema.validation=true; klamm schedule create mails")
        for first in [0, 100, 200]:
            self.sh(f"""seq {first} {first + 99} | sed 's/.*/{{"id": &}}/' |
                        klamm produce mails --delay 1s --schema mail.avsc""")
            self.schedule(Job(f"no schema {first}", {DELAY: 1000}))
        self.scheduler()
        self.describes(state="ok", pending=0, delivered=300, dead_letters=3)
        lines = self.sh("klamm consume mails --from-beginning --max-count 300 --read-committed --schema").splitlines()
        self.assertEqual([json.loads(line)["id"] for line in lines], list(range(300)))
        for reason in until(self.reasons, lambda found: len(found) == 3).values():
            self.assertIn("does not begin with a schema id", reason)
