"""Three nodes in three zones, a distant store, and the kernel's count of the bytes between the zones."""

import json
import os
import re
import subprocess
import sys
import tempfile
from collections import Counter
from collections.abc import Mapping, Sequence
from contextlib import ExitStack
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from harness.launcher import KLAMM, Process, http, properties, run
from harness.namespaces import OUTSIDE, Machine, enter_namespaces
from harness.nodes import KAFKA_VERSION, kafka_jars
from harness.servers import PASSWORD, S3
from harness.waiting import until

IDS = (1, 2, 3)
BOOTSTRAP = ",".join(f"10.0.0.{number}:9092" for number in IDS)
STORE = f"{OUTSIDE}:9000"
RELAY = "klamm.replication.relay"
# Each kind of traffic has a port of its own, by which the kernel counts it.
CLIENT_PORT, QUORUM_PORT, REPLICATION_PORT, METRICS_PORT = 9092, 9093, 9094, 9404
# The kinds of traffic, and the packets that a zone sends for each.
TRAFFIC = {
    "to brokers": f"--dport {CLIENT_PORT}",
    "to clients": f"--sport {CLIENT_PORT}",
    "between nodes": f"-m multiport --ports {QUORUM_PORT},{REPLICATION_PORT}",
}
KAFKA = "kafka"
SYSTEMS = Path(__file__).resolve().parents[1]


class StoreInMemory(S3):
    """A cloud's store does not share a disk with the brokers."""

    def prepare(self) -> list[str]:
        run("mount", "-t", "tmpfs", "store", self.folder)
        return super().prepare()


@dataclass
class Changes:
    """The ways in which a node differs from the usual one."""

    # `None` removes a setting.
    settings: dict[str, object] = field(default_factory=dict)
    format_options: Sequence[str] = ()
    wrapper: Sequence[str] = ()


class Zone(Machine):
    """A namespace with one node, and the clients that a test starts in it."""

    def __init__(self, stack: ExitStack, work: Path, number: int) -> None:
        super().__init__(stack, number)
        self.stack, self.work, self.rack, self.data = stack, work, f"zone-{number}", work / f"data-{number}"
        others = ",".join(f"10.0.0.{other}" for other in IDS if other != number)
        for kind, packets in TRAFFIC.items():
            rule = ["OUTPUT", "-d", others, "-p", "tcp", *packets.split(), "-m", "comment", "--comment", kind]
            run(*self.inside("iptables", "-A", *rule))

    def start_node(self, program: str, cluster_id: str, voters: tuple[int, ...], changes: Changes) -> None:
        """The program is KAFKA or the path of a binary."""
        listeners = f"CLIENTS://{self.host}:{CLIENT_PORT},NODES://{self.host}:{REPLICATION_PORT}"
        is_voter = self.id in voters
        settings: dict[str, object] = {
            "node.id": self.id,
            "process.roles": "broker,controller" if is_voter else "broker",
            "log.dirs": self.data,
            "listeners": listeners + (f",QUORUM://{self.host}:{QUORUM_PORT}" if is_voter else ""),
            "listener.security.protocol.map": "CLIENTS:PLAINTEXT,NODES:PLAINTEXT,QUORUM:PLAINTEXT",
            "inter.broker.listener.name": "NODES",
            "controller.listener.names": "QUORUM",
            "controller.quorum.voters": ",".join(f"{voter}@10.0.0.{voter}:{QUORUM_PORT}" for voter in voters),
            "broker.rack": self.rack,
            "replica.selector.class": "org.apache.kafka.common.replica.RackAwareReplicaSelector",
            "default.replication.factor": 3,
            "min.insync.replicas": 2,
            "offsets.topic.num.partitions": 3,
            "transaction.state.log.num.partitions": 3,
            "group.initial.rebalance.delay.ms": 0,
            "log.cleaner.backoff.ms": 1000,
            "klamm.metrics.listener": f"{self.host}:{METRICS_PORT}",
            "klamm.remote.store": "s3",
            "klamm.remote.bucket": "test",
            "klamm.remote.region": "us-east-1",
            "klamm.remote.endpoint": f"http://{STORE}",
            "klamm.remote.access.key.id": "test",
            "klamm.remote.secret.access.key": PASSWORD,
        }
        if program != KAFKA:
            settings["remote.log.storage.system.enable"] = "true"
        settings = {name: value for name, value in (settings | changes.settings).items() if value is not None}
        file = properties(self.work / f"node-{self.id}.properties", settings)
        if program == KAFKA:
            java = ["java", "-Xmx1g", "-cp", f"{kafka_jars(KAFKA_VERSION)}/*"]
            run(*java, "kafka.tools.StorageTool", "format", f"--cluster-id={cluster_id}", "-c", file)
            self.node = self.spawn("node", *java, "kafka.Kafka", file)
        else:
            run(program, "format", f"--cluster-id={cluster_id}", "--config", file, *changes.format_options)
            self.node = self.spawn("node", *changes.wrapper, program, "start", "--config", file)

    def restart_node(self) -> None:
        self.node = self.node.again()
        self.stack.callback(self.node.end)

    def spawn(self, name: str, *command: object, has_input: bool = False) -> Process:
        environment = os.environ | {"PYTHONPATH": str(SYSTEMS)}
        log = self.work / f"{name}-{self.id}.log"
        child = Process(log, self.inside(*command), environment=environment, has_input=has_input)
        self.stack.callback(child.end)
        return child

    def sent_bytes(self) -> Counter[str]:
        """Returns the bytes of all packets to other zones, by kind."""
        sent: Counter[str] = Counter()
        rules = run(*self.inside("iptables-save", "--counters"))
        for count, kind in re.findall(r'^\[\d+:(\d+)\] -A OUTPUT .*--comment "(.*)"', rules, re.MULTILINE):
            sent[kind] += int(count)
        return sent

    def cpu_seconds(self) -> float:
        user_ticks, system_ticks = Path(f"/proc/{self.node.pid}/stat").read_text().rpartition(")")[2].split()[11:13]
        return (int(user_ticks) + int(system_ticks)) / os.sysconf("SC_CLK_TCK")

    def metric(self, name: str, *labels: str) -> float:
        """Returns the sum of the samples that have these labels."""
        lines = http("GET", f"http://{self.host}:{METRICS_PORT}/metrics")[1].splitlines()
        samples = (line for line in lines if line.startswith(name) and all(label in line for label in labels))
        return sum(float(sample.rpartition(" ")[2]) for sample in samples)


class Cluster:
    """Leaves the caller's network for a new one."""

    # The options with which commands log in.
    login: Sequence[object] = ()

    def __init__(
        self, stack: ExitStack, programs: Mapping[int, str] | None = None, voters: tuple[int, ...] = IDS
    ) -> None:
        programs = programs or {}
        if KAFKA in programs.values():
            # They may have to be fetched.
            kafka_jars(KAFKA_VERSION)
        enter_namespaces()
        self.work = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="klamm-zones-")))
        self.store = StoreInMemory()
        stack.callback(run, "umount", "--lazy", self.store.folder)
        stack.callback(self.store.kill)
        proxy = [sys.executable, Path(__file__).with_name("distant_store.py"), STORE, self.store.address]
        self.distance = Process(self.work / "distance.log", proxy)
        stack.callback(self.distance.end)
        self.distance.wait_for("listening")
        self.zones, self.id = {number: Zone(stack, self.work, number) for number in IDS}, run(KLAMM, "random-uuid")
        for zone in self.zones.values():
            zone.start_node(programs.get(zone.id, KLAMM), self.id, voters, self.changes(zone))
        self.wait_until_healthy()

    def changes(self, zone: Zone) -> Changes:
        return Changes()

    def klamm(self, *words: object) -> str:
        return run(KLAMM, *words, "-b", BOOTSTRAP, *self.login, seconds=200)

    def findings(self) -> dict[str, Any]:
        """Returns one of the doctor's findings for each check that has any."""
        doctor = [KLAMM, "doctor", "--json", "-b", BOOTSTRAP, *map(str, self.login)]
        report = json.loads(subprocess.run(doctor, capture_output=True, check=False).stdout)
        return {finding["check"]: finding for finding in report["findings"]}

    def metric(self, name: str, *labels: str) -> float:
        return sum(zone.metric(name, *labels) for zone in self.zones.values())

    def json(self, *words: object) -> Any:
        return json.loads(self.klamm(*words, "--json"))

    def wait_until_healthy(self) -> None:
        until(lambda: self.klamm("cluster", "health", "--brokers", len(IDS)), seconds=180, what="a healthy cluster")

    def create(self, topic: str, leaders: tuple[int, ...], *settings: str) -> None:
        """Creates a partition for each leader, with a replica in every zone."""
        replicas = (":".join(map(str, [leader, *(it for it in IDS if it != leader)])) for leader in leaders)
        options = (f"--config={setting}" for setting in settings)
        self.klamm("topic", "create", topic, "--replica-assignment", ",".join(replicas), *options)

    def crossed_bytes(self) -> Counter[str]:
        return sum((zone.sent_bytes() for zone in self.zones.values()), Counter())
