"""Rules for topics, with Kafka's admin client and tools, and beside Klamm's own commands and services."""

import json
import shlex
from pathlib import Path

from confluent_kafka import AcknowledgeType, KafkaException, ShareConsumer
from confluent_kafka.admin import AdminClient, ConfigResource

from harness.launcher import KLAMM, address
from harness.nodes import JVM, KAFKA_VERSION, Case, blocks, kafka_jars, rest
from harness.waiting import until
from platform_team.test_scripts import tools_jar

STRICT = {
    "topics": ".*",
    "name": "shop[.][a-z]+",
    "partitions": "..4",
    "replication-factor": "2..",
    "retention.ms": "..86400000",
    "cleanup.policy": "delete",
    "deletable": "false",
}


class Rules(Case):
    def start(self, name="node", settings=None, count=1):
        """Starts a cluster, which the following commands then use."""
        self.broker = self.klamm(name, settings or {}, count)
        self.environment["KLAMM_BOOTSTRAP"] = self.broker
        return self.broker

    def set_rule(self, clauses):
        settings = (f"klamm.topic.rule.all.{clause}={value}" for clause, value in clauses.items())
        self.sh(f"klamm config set --cluster {shlex.join(settings)}")

    def apply(self, text, options="", status=0):
        (self.folder / "file.yaml").write_text(text)
        return self.sh(f"klamm apply file.yaml --execute {options} 2>&1", status)

    def violations(self):
        found = json.loads(self.sh("klamm topic rules --json"))["violations"]
        return [(violation["topic"], violation["found"]) for violation in found]

    def test_the_commands_of_the_page_run(self):
        self.start()
        self.sh("klamm topic create shop.old")
        self.assertIn("shop covers 1 topic", self.sh("".join(blocks("guides/operate/topic-rules.md"))))
        self.assertIn(
            "(replication-factor must be at least 2): shop.old", " ".join(self.sh("klamm doctor", None).split())
        )
        self.assertIn("at most 24, not 25", self.sh("klamm topic create shop.new --partitions 25", 1))
        self.assertIn("protects", self.sh("klamm topic delete shop.old --dry-run", 1))
        self.assertIn("whole cluster", self.sh("klamm config set --broker 1 klamm.topic.rule.x.topics=a", 1))

    def test_kafkas_clients_set_rules_and_meet_them(self):
        self.start(count=2)
        self.sh("klamm topic create old --replication-factor 1")
        java = shlex.join(["java", *JVM, "-cp", f"{kafka_jars(KAFKA_VERSION)}/*:{tools_jar()}"])
        configs = f"{java} org.apache.kafka.tools.ConfigCommand --bootstrap-server {self.broker} --broker-defaults"
        file = self.file("rule", {f"klamm.topic.rule.all.{clause}": value for clause, value in STRICT.items()})
        self.sh(f"{configs} --alter --add-config-file {file}")
        self.assertIn("klamm.topic.rule.all.name=shop[.][a-z]+ ", self.sh(f"{configs} --describe"))
        self.assertIn("brackets", self.sh(f"{configs} --alter --add-config 'klamm.topic.rule.all.name=[a-z]+'", 1))

        self.sh(f"{java} {Path(__file__).with_name('Rules.java')} {self.broker}")

        # Java's client no longer has the request that replaces all settings.
        admin = AdminClient({"bootstrap.servers": self.broker})
        (outcome,) = admin.alter_configs([ConfigResource("topic", "shop.new", {"flush.ms": "5"})]).values()
        with self.assertRaisesRegex(KafkaException, "POLICY_VIOLATION.*retention.ms"):
            outcome.result(60)
        self.assertEqual(admin.list_topics("automatic", 60).topics["automatic"].error.name(), "POLICY_VIOLATION")
        until(self.violations, lambda found: found == [("old", "old"), ("old", "1"), ("old", "172800000")])

    def test_a_file_changes_rules_and_topics_together(self):
        self.start()
        rule = "topic-rules: {r: {topics: '.*', deletable: false, partitions: ..%d}}\n"
        self.assertIn("new rules are applied after", self.apply(rule % 2 + "topics: {old: {partitions: 9}}"))
        refused = [
            ("topics: {new: {partitions: 3}}", "", "at most 2"),
            (rule % 3 + "topics: {new: {partitions: 4}}", "", "at most 3"),
            ("topics: {}", "--prune", "protects"),
        ]
        for text, options, cause in refused:
            self.assertRegex(self.apply(text, options, 1), f"(?s)nothing was changed.*{cause}")
        self.apply(rule % 3 + "topics: {new: {partitions: 3}}")
        self.assertIn("No change", self.apply("brokers: {default: {}}", "--prune"))
        self.assertNotIn("rule", self.sh("klamm export --only brokers"))

        exported = self.sh("klamm export")
        self.start("second")
        self.apply(exported)
        self.assertEqual(self.sh("klamm export"), exported)
        self.assertEqual(self.violations(), [("old", "9")])
        self.apply("topics: {}\ntopic-rules: {}", "--prune")
        self.assertIn("topic-rules: {}", self.sh("klamm export --only topic-rules"))

    def test_an_inherited_value_follows_the_clusters_default(self):
        self.start()
        self.set_rule({"topics": ".*", "retention.ms": "10d.."})
        self.assertIn("the cluster's default", self.sh("klamm topic create orders", 1))
        self.apply("brokers: {default: {log.retention.ms: 10d}}\ntopics: {orders: {}}")
        self.sh("klamm config set --cluster log.retention.ms=1d")
        self.assertEqual(self.violations(), [("orders", "86400000 (the cluster's default)")])

    def test_services_start_and_a_backup_restores_older_topics(self):
        self.start()
        self.sh("echo one | klamm produce old --create")
        self.set_rule(STRICT)
        self.registry(self.broker)
        worker = f"http://{address()}"
        self.spawn("connect", KLAMM, "connect", f"--set=bootstrap.servers={self.broker}", f"--set=listeners={worker}")
        until(lambda: rest(f"{worker}/connectors") == [])
        self.sh("klamm backup --to $PWD/backup --once")
        self.assertIn("_klamm-backups", self.sh("klamm topic list"))
        self.assertEqual({topic for topic, _ in self.violations()}, {"old"})
        rules = self.sh("klamm export --only topic-rules")

        self.start("second")
        self.set_rule({"topics": "old", "retention.ms": "..1d"})
        self.sh("klamm config set --cluster log.retention.ms=1d")
        self.assertIn("rule 'all'", self.sh("klamm restore --from $PWD/backup", 1))
        self.apply("topic-rules: {}", "--prune")
        self.sh("klamm restore --from $PWD/backup --execute")
        self.assertEqual(self.sh("klamm consume old --until-end"), "one\n")
        self.assertEqual(self.sh("klamm export --only topic-rules"), rules)

    def test_a_mirror_starts_and_names_the_rule_that_refuses_a_copy(self):
        source = self.start()
        self.sh("echo one | klamm produce orders --create; klamm topic create wide --partitions 9")
        self.set_rule(STRICT)
        target = self.start("second")
        self.set_rule({"topics": ".*", "name": "A[.](orders|wide)", "partitions": "..4"})

        clusters = {"clusters": "A,B", "A.bootstrap.servers": source, "B.bootstrap.servers": target}
        file = self.file("mirror", clusters | {"A->B.enabled": "true", "refresh.topics.interval.seconds": 1})
        self.spawn("mirror", KLAMM, "mirror", "--config", file)
        until(lambda: self.sh("klamm consume A.orders --until-end", None) == "one\n")
        until(lambda: "A.heartbeats" in self.sh("klamm topic list"))
        self.assertIn("'A.wide' would break rule 'all'", self.sh(f"klamm mirror status --config {file}", 1))

    def test_an_exact_mirror_copies_a_topic_once_the_rule_allows_it(self):
        source = self.start()
        self.sh("echo one | klamm produce orders --create")
        self.set_rule(STRICT)
        target = self.start("second")
        self.set_rule(STRICT)

        clusters = {"clusters": "A,B", "A.bootstrap.servers": source, "B.bootstrap.servers": target}
        self.file("mm2", clusters | {"A->B.enabled": "true", "refresh.topics.interval.seconds": 1})
        self.spawn("mirror", KLAMM, "mirror", "--exact")
        until((self.folder / "mirror.log").read_text, lambda log: "'orders' would break rule 'all'" in log)
        self.set_rule({"except": "orders"})
        until(lambda: self.sh("klamm consume orders --until-end", None) == "one\n")

        # Both topics now break a rule, which must not stop a fail-over.
        self.set_rule({"except": "other"})
        self.sh("klamm mirror promote; echo two | klamm produce orders")

    def test_the_broker_creates_a_dead_letter_topic_only_within_the_rules(self):
        automatic = {"errors.deadletterqueue.auto.create.topics.enable": "true"}
        self.start(settings=automatic | {"share.coordinator.state.topic.replication.factor": 1})
        self.sh("klamm queue create mails; klamm topic delete dlq.mails; echo one | klamm produce mails")
        self.set_rule(STRICT)
        settings = {"bootstrap.servers": self.broker, "group.id": "mails", "share.acknowledgement.mode": "explicit"}
        with ShareConsumer(settings) as consumer:
            consumer.subscribe(["mails"])
            (job,) = until(lambda: list(consumer.poll(0.5)), what="the job")
            consumer.acknowledge(job, AcknowledgeType.REJECT)
            consumer.commit_sync()
            until((self.folder / "node1.log").read_text, lambda log: "'dlq.mails' would break rule 'all'" in log)

            self.set_rule({"except": "dlq.mails"})
            until(lambda: self.sh("klamm consume dlq.mails --until-end", None) == "one\n")

    def test_undeletion_and_queues_obey_rules(self):
        self.start(
            settings={"klamm.trash.retention.ms": 3600000, "share.coordinator.state.topic.replication.factor": 1}
        )
        self.sh("echo one | klamm produce old --create; klamm topic delete old; klamm queue create mails")
        self.set_rule(STRICT | {"except": "mails"})
        until(lambda: "rule 'all'" in self.sh("klamm topic undelete old 2>&1", None))
        self.assertIn("protects topic 'dlq.mails'", self.sh("klamm queue delete mails", 1))
        self.assertIn("mails", self.sh("klamm topic list").split())

        self.set_rule({"except": "old"})
        self.sh("klamm topic undelete old")
        self.assertEqual(self.sh("klamm consume old --until-end"), "one\n")

    def test_a_queue_and_an_inbox_are_refused_before_their_first_step(self):
        self.start(settings={"share.coordinator.state.topic.replication.factor": 1})
        self.set_rule({"topics": ".*", "retention.ms": "..30d", "partitions": "..2", "deletable": "false"})
        for command in ["queue create mails --inbox", "schedule create mails"]:
            self.assertIn("'mails.scheduled' would break", self.sh(f"klamm {command}", 1))
            self.assertNotIn("mails", self.sh("klamm topic list"))

        # A scheduler needs as many partitions in the changelogs as in the inbox.
        self.set_rule({"except": "mails[.]scheduled.*"})
        self.sh("klamm queue create mails --inbox --partitions 2")
        before = self.sh("klamm export --only topics")
        self.assertIn("at most 2, not 3", self.sh("klamm schedule create mails --partitions 3", 1))
        self.assertEqual(self.sh("klamm export --only topics"), before)

    def test_a_tolerant_source_skips_no_record_of_a_refused_topic(self):
        self.start()
        self.set_rule(STRICT)
        worker = f"http://{address()}"
        self.spawn("connect", KLAMM, "connect", f"--set=bootstrap.servers={self.broker}", f"--set=listeners={worker}")
        until(lambda: rest(f"{worker}/connectors") == [])

        file = self.folder / "lines.txt"
        file.write_text("first line\n")
        source = {"connector.class": "FileStreamSource", "file": str(file), "topic": "lines", "errors.tolerance": "all"}
        rest(f"{worker}/connectors/lines/config", "PUT", source)
        until(lambda: str(rest(f"{worker}/connectors/lines/status")), lambda status: "a topic rule" in status)
        self.set_rule({"except": "lines"})
        until(lambda: "first line" in self.sh("klamm consume lines --until-end", None))

    def test_the_plan_of_a_migration_names_the_topics_that_a_rule_refuses(self):
        old = self.start()
        self.sh("klamm topic create wide --partitions 9; klamm topic create small")
        self.set_rule({"topics": "other"})
        both = f"--from {old} --to {self.start('second')}"
        self.set_rule({"topics": ".*", "partitions": "..4"})
        for command in ["migrate check", "migrate", "migrate --execute --once"]:
            self.assertIn("'wide' would break rule 'all'", self.sh(f"klamm {command} {both}", 1))
        self.assertNotIn("small", self.sh("klamm topic list"))

        self.set_rule({"except": "wide"})
        self.assertIn("to be set after the migration", self.sh(f"klamm migrate {both} --execute --once"))
        self.assertIn("wide", self.sh("klamm topic list"))
