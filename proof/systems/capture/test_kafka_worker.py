"""The manual's commands for a Java connector in Kafka's own worker, run as they stand but for the ports."""

import os
import re
import unittest
from pathlib import Path

from harness.cluster import Broker
from harness.databases import Postgres18
from harness.debezium import QUICK_JVM, capture, jars
from harness.launcher import KLAMM, Server, run
from harness.servers import HERE
from harness.waiting import becomes

SECTION = (HERE / "../../../docs/connect.md").read_text().split("## Java connectors beside Klamm")[1].split("\n## ")[0]


class Manual(Server):
    def __init__(self, broker: Broker, connector: dict[str, object]) -> None:
        self.broker, self.connector = broker, connector
        super().__init__()

    def prepare(self) -> list[str]:
        section = SECTION.replace("127.0.0.1:9092", self.broker.address).replace("127.0.0.1:8084", self.address)
        properties, commands = re.findall(r"```\w+\n(.*?)```", section, re.DOTALL)
        (self.folder / "java-worker.properties").write_text(properties)
        (self.folder / "connector.properties").write_text("\n".join(f"{k}={v}" for k, v in self.connector.items()))
        for link, target in {"libs": jars("worker"), "plugins": jars("plugin").parent}.items():
            run("ln", "-s", target, self.folder / link)
        variables = [f"KAFKA_HOME={self.folder}", f"PATH={Path(KLAMM).parent}:{os.environ['PATH']}", "no_proxy=*"]
        return [
            "env",
            *variables,
            f"JAVA_TOOL_OPTIONS={' '.join(QUICK_JVM)}",
            "bash",
            "-ec",
            f"{commands}echo done; wait",
        ]

    def is_ready(self) -> bool:
        return "done" in self.log().splitlines()


class KafkasWorker(unittest.TestCase):
    def test_a_java_connector_writes_to_klamm_and_is_managed_by_its_commands(self) -> None:
        broker, database = Broker(), Postgres18()
        self.addCleanup(broker.kill)
        self.addCleanup(database.kill)
        database.sql("CREATE TABLE t (id int PRIMARY KEY); INSERT INTO t VALUES (1)")
        manual = Manual(broker, {"name": "in-java", **capture("postgres", database, broker, "db")})
        self.addCleanup(manual.kill)
        becomes(lambda: [event["after"] for event in broker.events("db.public.t")], [{"id": 1}])
        self.assertIn("in-java", manual.log())
