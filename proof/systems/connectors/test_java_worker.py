"""Connectors in Kafka's own worker, behind the REST API of Klamm's."""

import base64
import json
import os
import re
import unittest
from http.client import HTTPConnection
from pathlib import Path
from typing import Any

from harness.cluster import Broker, Settings, Worker
from harness.databases import Postgres18
from harness.debezium import CLASSES, QUICK_JVM, KafkaWorker, capture, jars
from harness.launcher import KLAMM, Server, address, run
from harness.nodes import AUTHORIZER
from harness.servers import HERE, PASSWORD
from harness.waiting import becomes, until

SECTION = (HERE / "../../../docs/guides/connect/connect.md").read_text().split("## Java connectors beside Klamm")[1].split("\n## ")[0]
TOOLS = "org.apache.kafka.connect.tools"
# Klamm lacks the first two classes.
SOURCE = {"connector.class": f"{TOOLS}.SchemaSourceConnector", "id": "0", "num.messages": "3", "throughput": "100"}
FAILING = {"connector.class": f"{TOOLS}.MockSinkConnector", "mock_mode": "task-failure", "delay_ms": "1", "topics": "t"}
OWN = {"connector.class": "FileStreamSink", "topics": "t"}


class Manual(Server):
    """The manual's commands, run as they stand but for the ports."""

    def __init__(self, broker: Broker, connector: Settings) -> None:
        self.broker, self.connector = broker, connector
        super().__init__()

    def prepare(self) -> list[str]:
        section = SECTION.replace("127.0.0.1:9092", self.broker.address).replace("127.0.0.1:8084", address())
        section = section.replace("127.0.0.1:8083", self.address)
        properties, commands = re.findall(r"```\w+\n(.*?)```", section, re.DOTALL)
        (self.folder / "java-worker.properties").write_text(properties)
        (self.folder / "connector.properties").write_text("\n".join(f"{k}={v}" for k, v in self.connector.items()))
        for link, target in {"libs": jars("worker"), "plugins": jars("plugin").parent}.items():
            run("ln", "-s", target, self.folder / link)
        variables = [f"KAFKA_HOME={self.folder}", f"PATH={Path(KLAMM).parent}:{os.environ['PATH']}", "no_proxy=*"]
        variables += [f"JAVA_TOOL_OPTIONS={' '.join(QUICK_JVM)}", f"KLAMM_CONNECT_URL=http://{self.address}"]
        return ["env", *variables, "bash", "-ec", f"{commands}echo done; wait"]

    def is_ready(self) -> bool:
        return "done" in self.process.log().splitlines()


class ByTheManual(unittest.TestCase):
    def test_a_java_connector_is_created_through_klamm_and_writes_to_it(self) -> None:
        broker = Broker()
        self.addCleanup(broker.kill)
        manual = Manual(broker, {"name": "in-java", "topic": "made", **SOURCE})
        self.addCleanup(manual.kill)
        becomes(lambda: [event["seqno"] for event in broker.events("made")], [0, 1, 2])
        self.assertRegex(manual.process.log(), "created connector in-java")


class GuardedBroker(Broker):
    """Its first listener is that of a super user. The users of the second one log in."""

    def prepare(self) -> list[str]:
        self.users, controller = address(), address()
        logins = " ".join(f"user_{name}={PASSWORD}" for name in ["admin", "ann", "watcher", "robot"])
        settings = f"""
            process.roles=broker,controller node.id=1 controller.quorum.voters=1@{controller}
            listeners=OPEN://{self.address},USERS://{self.users},CONTROLLER://{controller}
            listener.security.protocol.map=OPEN:PLAINTEXT,USERS:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT
            controller.listener.names=CONTROLLER inter.broker.listener.name=OPEN sasl.enabled.mechanisms=PLAIN
            authorizer.class.name={AUTHORIZER["authorizer.class.name"]} super.users=User:ANONYMOUS;User:admin
            klamm.acl.wildcard.topics.only=false
            offsets.topic.replication.factor=1 offsets.topic.num.partitions=1 group.initial.rebalance.delay.ms=0"""
        login = f"listener.name.users.plain.sasl.jaas.config=PlainLoginModule required {logins};"
        (self.folder / "node.properties").write_text("\n".join([*settings.split(), login]))
        return [KLAMM, "start", "-c", "node.properties", "-d", "data"]


class BehindKlamm(unittest.TestCase):
    """Two workers of Klamm check rights, so a request may pass their leader on its way to Java."""

    broker: GuardedBroker
    java: KafkaWorker
    workers: list[Worker]

    @classmethod
    def setUpClass(cls) -> None:
        cls.broker = GuardedBroker()
        cls.addClassCleanup(cls.broker.kill)
        topics = [f"{name}.storage.topic=java-{name}" for name in ["config", "offset", "status"]]
        cls.java = KafkaWorker(cls.broker, "group.id=java", *topics)
        cls.addClassCleanup(cls.java.kill)

        settings = [f"klamm.java.worker.url=http://klamm:{PASSWORD}@{cls.java.address}", "klamm.authorization=acls"]
        settings += [f"klamm.callers.bootstrap.servers={cls.broker.users}"]
        settings += ["klamm.callers.security.protocol=SASL_PLAINTEXT", "klamm.callers.sasl.mechanism=PLAIN"]
        cls.workers = [Worker(cls.broker, *settings) for _ in range(2)]
        for worker in cls.workers:
            cls.addClassCleanup(worker.kill)

        for rule in [
            "--allow ann --operation all --prefixed --connector shop",
            "--deny ann --operation all --connector shop-secret",
            "--allow ann --operation read --topic t",
            "--allow robot --operation describe,alter-configs --topic *",
            "--allow robot --operation alter --cluster",
            "--allow watcher --operation describe --connector shop-java",
            "--allow watcher --operation describe --topic letters",
            "--allow watcher --operation describe,describe-configs --connector shop-secret",
        ]:
            cls.broker.tool("acl", "add", *rule.split())

    def tearDown(self) -> None:
        for name in self.ok("GET", "/connectors"):
            self.ok("DELETE", f"/connectors/{name}")

    def ask(self, method: str, path: str, body: object = None, user: str = "admin", at: int = 0) -> tuple[int, Any]:
        """Repeats a request while a group rebalances."""

        def once() -> tuple[int, Any]:
            login = base64.b64encode(f"{user}:{PASSWORD}".encode()).decode()
            headers = {"Authorization": f"Basic {login}", "Content-Type": "application/json"}
            connection = HTTPConnection(self.workers[at].address, timeout=100)
            try:
                connection.request(method, path, None if body is None else json.dumps(body), headers)
                response = connection.getresponse()
                return response.status, json.loads(response.read() or "null")
            finally:
                connection.close()

        return until(once, lambda answer: not re.search("Cannot complete request|because a rebalance", str(answer)))

    def ok(self, method: str, path: str, body: object = None, user: str = "admin", at: int = 0) -> Any:
        status, answer = self.ask(method, path, body, user, at)
        if status >= 300:
            raise OSError(f"{method} {path} is answered with {status}: {answer}")
        return answer

    def state(self, name: str) -> str:
        return str(self.ok("GET", f"/connectors/{name}/status")["connector"]["state"])

    def test_both_kinds_are_listed_and_managed_alike(self) -> None:
        self.ok("POST", "/connectors", {"name": "own", "config": OWN})
        self.ok("POST", "/connectors", {"name": "first", "config": SOURCE | {"topic": "first"}})
        stopped = {"name": "second", "config": SOURCE | {"topic": "second"}, "initial_state": "STOPPED"}
        self.ok("POST", "/connectors", stopped, at=1)
        self.assertEqual(sorted(self.java.rest("GET", "")), ["first", "second"])
        self.assertEqual(self.ok("GET", "/connectors", at=1), ["first", "own", "second"])
        becomes(lambda: len(self.broker.events("first")), 3)
        becomes(lambda: self.state("second"), "STOPPED")

        self.ok("PUT", "/connectors/first/pause")
        becomes(lambda: self.state("first"), "PAUSED")
        self.ok("PUT", "/connectors/second/config", SOURCE | {"topic": "changed"})
        self.ok("PATCH", "/connectors/second/config", {"num.messages": "2"})
        self.ok("PUT", "/connectors/second/resume")
        becomes(lambda: len(self.broker.events("changed")), 2)
        until(lambda: self.ok("GET", "/connectors/second/offsets")["offsets"])

        parts = self.ok("GET", "/connectors?expand=info&expand=status")
        self.assertEqual([set(found) for found in parts.values()], [{"info", "status"}] * 3)
        listed = run(KLAMM, "connect", "list", "--url", f"http://admin:{PASSWORD}@{self.workers[0].address}")
        self.assertRegex(listed, r"(?s)first.*PAUSED.*own.*second")
        self.assertEqual(self.ask("GET", "/connectors/nobody/status")[0], 404)

    def test_the_plugins_are_merged_and_each_worker_validates_its_own(self) -> None:
        classes = [plugin["class"] for plugin in self.ok("GET", "/connector-plugins")]
        self.assertLessEqual({"sql-sink", SOURCE["connector.class"]}, set(classes))
        self.assertEqual(classes.count(CLASSES["postgres"]), 1)
        self.assertEqual(self.ask("GET", "/connector-plugins/SchemaSourceConnector/config")[0], 200)
        self.assertEqual(self.ask("GET", "/connector-plugins/example.Unknown/config")[0], 404)

        path = "/connector-plugins/SchemaSourceConnector/config/validate"
        self.assertEqual(self.ok("PUT", path, SOURCE | {"name": "a"})["error_count"], 0)
        self.assertEqual(self.ok("PUT", path, SOURCE | {"name": "a", "tasks.max": "0"})["error_count"], 1)

    def test_a_name_belongs_to_one_worker(self) -> None:
        self.ok("PUT", "/connectors/own/config", OWN)
        self.ok("PUT", "/connectors/java/config", FAILING)
        for name, settings, owner in [("own", FAILING, "Klamm's worker"), ("java", OWN, "the Java worker")]:
            refusal = (409, {"error_code": 409, "message": f"Connector {name} already exists in {owner}"})
            self.assertEqual(self.ask("POST", "/connectors", {"name": name, "config": settings}), refusal)
            self.assertEqual(self.ask("PUT", f"/connectors/{name}/config", settings, at=1), refusal)
        self.assertEqual(self.java.rest("GET", ""), ["java"])
        self.assertEqual(self.ok("GET", "/connectors/own/config")["connector.class"], OWN["connector.class"])

    def test_a_class_of_both_workers_stays_in_java_if_it_was_created_there(self) -> None:
        database = Postgres18()
        self.addCleanup(database.kill)
        database.sql("CREATE TABLE t (id int PRIMARY KEY); INSERT INTO t VALUES (1)")
        settings = capture("postgres", database, self.broker, "db")
        self.java.put("shared", settings)
        becomes(lambda: [event["after"] for event in self.broker.events("db.public.t")], [{"id": 1}])

        self.ok("PUT", "/connectors/shared/config", settings | {"poll.interval.ms": "77"})
        self.assertEqual(self.java.rest("GET", "/shared/config")["poll.interval.ms"], "77")

    def test_only_an_administrator_gives_settings_to_java(self) -> None:
        self.ok("PUT", "/connectors/shop-java/config", FAILING)
        for method, path, body in [
            ("POST", "/connectors", {"name": "shop-new", "config": FAILING}),
            ("PUT", "/connectors/shop-java/config", FAILING),
            ("PATCH", "/connectors/shop-java/config", {"topics": "payroll"}),
            ("PUT", "/connector-plugins/MockSinkConnector/config/validate", FAILING | {"name": "shop-new"}),
        ]:
            status, answer = self.ask(method, path, body, "ann")
            self.assertEqual(status, 403, answer)
            self.assertIn("ALTER on the cluster", answer["message"])
        self.assertEqual(self.java.rest("GET", ""), ["shop-java"])
        self.assertEqual(self.java.rest("GET", "/shop-java/config")["topics"], "t")

        # Her other rights hold there too.
        self.ok("PUT", "/connectors/shop-java/pause", user="ann")
        becomes(lambda: self.state("shop-java"), "PAUSED")
        self.ok("DELETE", "/connectors/shop-java", user="ann")

    def test_a_caller_sees_of_a_java_connector_only_what_her_rights_allow(self) -> None:
        letters = {"errors.deadletterqueue.topic.name": "letters", "errors.deadletterqueue.topic.replication.factor": 1}
        for name in ["shop-java", "shop-secret"]:
            self.ok("PUT", f"/connectors/{name}/config", FAILING | letters | {"pin": "hush"})
        until(lambda: "trace" in str(self.ok("GET", "/connectors/shop-java/status")))

        self.assertEqual(self.ok("GET", "/connectors", user="ann"), ["shop-java"])
        self.assertIn("hush", str(self.ok("GET", "/connectors/shop-java", user="ann")))
        for method, path in [("GET", "/config"), ("PUT", "/pause"), ("DELETE", "")]:
            self.assertEqual(self.ask(method, f"/connectors/shop-secret{path}", user="ann")[0], 403)
        # Kafka's web server would read this name without its end.
        self.assertEqual(self.ask("GET", "/connectors/shop-secret;x/config", user="ann")[0], 404)

        listed = self.ok("GET", "/connectors?expand=info&expand=status", user="watcher")
        self.assertEqual(set(listed["shop-java"]), {"status"})
        self.assertIn("FAILED", str(listed["shop-java"]))
        shown = [listed["shop-java"], listed["shop-secret"]["info"]]
        for path in ["shop-java/status", "shop-java/tasks/0/status", "shop-secret", "shop-secret/config"]:
            shown.append(self.ok("GET", f"/connectors/{path}", user="watcher"))
        self.assertNotRegex(str(shown), "hush|trace")
        self.assertIn("MockSinkConnector", str(shown))
        self.assertEqual(self.ask("GET", "/connectors/shop-secret/tasks", user="watcher")[0], 403)

        # A console needs the sources of dead letters for its masks.
        sinks = self.ok("GET", "/klamm/dead-letters", user="watcher")["sinks"]
        self.assertEqual([sink["topics"] for sink in sinks], ["t", "t"])

    def test_a_grant_on_all_topics_gives_no_secret_of_a_java_connector(self) -> None:
        self.ok("PUT", "/connectors/pay/config", FAILING | {"pin": "hush"})
        self.ok("PUT", "/connectors/feed/config", SOURCE | {"topic": "fed"})
        until(lambda: "Exception" in str(self.ask("GET", "/connectors/pay/status")))
        until(lambda: self.ok("GET", "/connectors/feed/offsets")["offsets"])

        paths = [f"/pay{end}" for end in ["", "/config", "/tasks", "/status", "/tasks/0/status", "/offsets"]]
        for path in [*paths, "?expand=info&expand=status"]:
            self.assertNotRegex(str(self.ok("GET", f"/connectors{path}", user="robot")), "hush|Exception")
        self.assertEqual(self.ask("GET", "/connectors/feed/offsets", user="robot")[0], 403)
        self.assertEqual(self.ask("PATCH", "/connectors/pay/config", {"url": "other"}, "robot")[0], 403)
        self.assertEqual(self.ask("PUT", "/connectors/pay/config", FAILING | {"pin": "[hidden]"}, "robot")[0], 400)
        self.assertEqual(self.ask("PUT", "/connectors/pay/config", FAILING | {"pin": "own"}, "robot")[0], 200)

    def test_without_the_java_worker_no_list_looks_complete_and_no_name_looks_free(self) -> None:
        self.ok("PUT", "/connectors/own/config", OWN)
        self.java.kill()
        try:
            for status, answer in [self.ask("GET", "/connectors"), self.ask("PUT", "/connectors/new/config", OWN)]:
                self.assertEqual(status, 502)
                self.assertIn(f"The Java worker at http://{self.java.address}", answer["message"])
                self.assertNotIn(PASSWORD, answer["message"])
            self.ok("PUT", "/connectors/own/config", OWN | {"tasks.max": "2"})
            self.ok("PUT", "/connectors/own/pause")
        finally:
            self.java.start()

    def test_a_url_that_leads_back_to_klamm_is_named(self) -> None:
        own = address()
        topics = [f"{name}.storage.topic=circle-{name}" for name in ["config", "offset", "status"]]
        worker = Worker(self.broker, "group.id=circle", *topics, f"klamm.java.worker.url=http://{own}")
        self.addCleanup(worker.kill)
        worker.kill()
        worker.port, worker.address = int(own.partition(":")[2]), own
        worker.command = worker.prepare()
        worker.start()
        with self.assertRaisesRegex(OSError, "points to a Klamm worker"):
            run(KLAMM, "connect", "list", "--url", own)
