"""The nodes of one trial, of Klamm or of Apache Kafka."""

import json
import signal
import subprocess
from collections.abc import Mapping
from pathlib import Path
from typing import Any

from damage.files import Disk
from harness.launcher import KLAMM, Process, address, clean_environment, properties, run
from harness.nodes import KAFKA_VERSION, java_with

CLUSTER_ID = "q1Sh-9_ISia_zwGINzRvyQ"
# The id of a controller that is no broker.
CONTROLLER = 9
STOP_SECONDS_MAX = 120
KAFKA_LOGGING = {
    "log4j.rootLogger": "WARN, out",
    "log4j.appender.out": "org.apache.log4j.ConsoleAppender",
    "log4j.appender.out.layout": "org.apache.log4j.SimpleLayout",
}
SETTINGS = {
    "controller.listener.names": "CONTROLLER",
    "listener.security.protocol.map": "CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT",
    "auto.create.topics.enable": "false",
    "auto.leader.rebalance.enable": "false",
    "transaction.state.log.num.partitions": 1,
    "transaction.state.log.min.isr": 1,
    "offsets.topic.num.partitions": 1,
    # A trial takes seconds, and its disks have to be as complete as those of a cluster that has run for long.
    "replica.high.watermark.checkpoint.interval.ms": 500,
    "log.flush.offset.checkpoint.interval.ms": 500,
    "log.initial.task.delay.ms": 500,
}


class Cluster:
    """Brokers with the ids 1, 2 and so on. They are also the voters, or else node 9 is the only one."""

    def __init__(self, folder: Path, broker_count: int, *, is_kafka: bool, are_voters: bool) -> None:
        self.folder = folder
        self.is_kafka = is_kafka
        self.brokers = list(range(1, broker_count + 1))
        self.addresses = {node: address() for node in self.brokers}
        self.voters = {node: address() for node in (self.brokers if are_voters else [CONTROLLER])}
        self.bootstrap = ",".join(self.addresses.values())
        self.nodes = sorted({*self.brokers, *self.voters})
        self.disks = {node: Disk(folder / f"data-{node}", []) for node in self.brokers}
        self.processes: dict[int, Process] = {}

        tool = [*java_with(KAFKA_VERSION), "kafka.tools.StorageTool"] if is_kafka else [KLAMM]
        for node in self.nodes:
            run(*tool, "format", "--cluster-id", CLUSTER_ID, "--config", self.write_settings(node))

    def write_settings(self, node: int) -> Path:
        listeners = {}
        if node in self.addresses:
            listeners["broker"] = f"PLAINTEXT://{self.addresses[node]}"
        if node in self.voters:
            listeners["controller"] = f"CONTROLLER://{self.voters[node]}"

        own = {
            "node.id": node,
            "process.roles": ",".join(listeners),
            "listeners": ",".join(listeners.values()),
            "controller.quorum.voters": ",".join(f"{voter}@{at}" for voter, at in self.voters.items()),
            "log.dirs": self.folder / f"data-{node}",
            "transaction.state.log.replication.factor": len(self.brokers),
            "offsets.topic.replication.factor": len(self.brokers),
        }
        return properties(self.folder / f"{node}.properties", {**SETTINGS, **own})

    def start(self) -> None:
        """Starts the nodes that are down, and does not wait for them."""
        command = [KLAMM, "start", "--config"]
        if self.is_kafka:
            logging = properties(self.folder / "log4j.properties", KAFKA_LOGGING)
            command = [*java_with(KAFKA_VERSION), f"-Dlog4j.configuration={logging.as_uri()}", "kafka.Kafka"]

        for node in self.nodes:
            if node not in self.processes:
                file = self.folder / f"{node}.properties"
                log = file.with_suffix(".log")
                self.processes[node] = Process(log, [*command, file], environment=clean_environment())

    def stop_brokers(self) -> None:
        """Node 1 stops last, and so is the last leader of all partitions."""
        for node in reversed(self.brokers):
            process = self.processes.pop(node)
            process.terminate()
            process.wait(STOP_SECONDS_MAX)
            process.end()

    def kill(self) -> None:
        """Pauses all nodes first, so that none sees another end."""
        for process in self.processes.values():
            process.send_signal(signal.SIGSTOP)
        while self.processes:
            self.processes.popitem()[1].end()

    def ended(self) -> dict[int, str]:
        """Returns the last words of the nodes that have ended by themselves."""
        ended = (item for item in self.processes.items() if item[1].poll() is not None)
        return {node: "\n".join(process.log().splitlines()[-3:]) for node, process in ended}

    def klamm(self, *arguments: object) -> str:
        """Returns what a command prints, also if it fails."""
        command = [KLAMM, *map(str, arguments), "--bootstrap-server", self.bootstrap]
        return subprocess.run(command, capture_output=True, text=True, env=clean_environment(), check=False).stdout

    def copies(self) -> Any:
        """Returns what the health check says of suspects and losses. Raises OSError if it gets no answer."""
        printed = self.klamm("cluster", "health", "--json")
        if not printed:
            raise OSError("the health check has no answer")
        # Earlier releases name none.
        return json.loads(printed).get("copies", {"suspects": [], "losses": []})

    def active_controller(self) -> int:
        return int(json.loads(self.klamm("quorum", "describe", "--json"))["leader"])

    def reorder(self, replicas: Mapping[str, list[int]]) -> None:
        """Gives each topic its replicas in this order. librdkafka has no such request."""
        partitions = [{"topic": topic, "partition": 0, "replicas": order} for topic, order in replicas.items()]
        plan = self.folder / "plan.json"
        plan.write_text(json.dumps({"version": 1, "partitions": partitions}))
        self.klamm("partition", "reassign", "--plan", plan, "--execute", "--no-wait")
