"""The base of tests that run commands against clusters of Klamm and Apache Kafka."""

import json
import os
import pty
import re
import select
import subprocess
import tempfile
import unittest
from pathlib import Path
from typing import Any

from harness.launcher import (
    CACHE,
    KLAMM,
    Process,
    address,
    clean_environment,
    fetching,
    http,
    properties,
    start_node,
    volume_with_room,
)
from harness.waiting import until

ROOT = Path(__file__).resolve().parents[3]
KAFKA_VERSION = "4.4.0"
JVM = ["-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-Xmx512m"]
AUTHORIZER = {
    "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "super.users": "User:ANONYMOUS",
}
SMALL = {
    "offsets.topic.replication.factor": 1,
    "offsets.topic.num.partitions": 2,
    "transaction.state.log.replication.factor": 1,
    "transaction.state.log.min.isr": 1,
    "transaction.state.log.num.partitions": 2,
    "group.initial.rebalance.delay.ms": 0,
}
# Lets the balancer fill a volume as far as it ever does, so that a test does not need a nearly empty one.
ANY_DISK = {"klamm.balance.disk.max.percent": 100}


def blocks(page: str) -> list[str]:
    """Returns the shell blocks of a page of the manual."""
    return re.findall(r"```sh\n(.*?)```", (ROOT / "docs" / page).read_text(), re.DOTALL)


def rest(url: str, method: str = "GET", body: object = None) -> Any:
    """Returns the answer to a request. Raises OSError if it is refused."""
    status, answer = http(method, url, "" if body is None else json.dumps(body))
    if status >= 400:
        raise OSError(f"{method} {url} is answered with {status}: {answer}")
    return json.loads(answer)


def kafka_jars(version: str) -> Path:
    folder = CACHE / f"kafka/earlier-{version}"
    with fetching(folder):
        if not (folder / ".done").exists():
            pom = str(Path(__file__).with_name("kafka.pom.xml"))
            fetch = ["mvn", "-q", "-B", "-f", pom, "dependency:copy-dependencies", f"-DoutputDirectory={folder}"]
            subprocess.run([*fetch, f"-Dkafka.version={version}"], check=True)
            (folder / ".done").touch()
    return folder


def java_with(kafka_version: str) -> list[str]:
    return ["java", *JVM, "-cp", f"{kafka_jars(kafka_version)}/*"]


class Case(unittest.TestCase):
    """A test with a folder of its own. All that it starts ends with it."""

    maxDiff = None
    moves_replicas = False

    def setUp(self) -> None:
        volume = volume_with_room() if self.moves_replicas else None
        self.folder = Path(self.enterContext(tempfile.TemporaryDirectory(dir=volume)))
        (self.folder / "klamm").symlink_to(KLAMM)
        self.environment = clean_environment()
        self.environment["PATH"] = f"{self.folder}:{os.environ['PATH']}"

    def spawn(self, name: str, *command: str) -> Process:
        process = Process(self.folder / f"{name}.log", command, environment=self.environment)
        self.addCleanup(process.end)
        return process

    def start_node(self, file: str, cluster: str) -> Process:
        process = start_node(Path(file), cluster, environment=self.environment)
        self.addCleanup(process.end)
        return process

    def sh(self, script: str, status: int | None = 0) -> str:
        """Returns what a script prints, and on failure its errors too."""
        done = subprocess.run(
            ["bash", "-eo", "pipefail", "-c", script],
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
            cwd=self.folder,
            env=self.environment,
            timeout=200,
            check=False,
        )
        assert status in (None, done.returncode), f"{script}\nended with {done.returncode}:\n{done.stdout}{done.stderr}"
        return done.stdout + (done.stderr if status else "")

    def at_terminal(self, command: str, prompt: str, keys: str) -> tuple[int, str]:
        """Types the keys once the prompt is shown. Returns the exit code and all that was shown."""
        child, terminal = pty.fork()
        if child == 0:
            os.chdir(self.folder)
            os.execvpe("bash", ["bash", "-c", command], self.environment)
        shown = b""
        while select.select([terminal], [], [], 60)[0]:
            try:
                shown += os.read(terminal, 65536)
            except OSError:
                break
            if keys and prompt.encode() in shown:
                os.write(terminal, keys.encode())
                keys = ""
        else:
            os.kill(child, 9)
        status = os.waitstatus_to_exitcode(os.waitpid(child, 0)[1])
        os.close(terminal)
        return status, shown.decode()

    def file(self, name: str, settings: dict[str, Any]) -> str:
        return str(properties(self.folder / f"{name}.properties", settings))

    def node_file(self, name: str, node: int, broker: str, voters: list[str], more: dict[str, Any]) -> str:
        settings = {
            "process.roles": "broker,controller",
            "node.id": node,
            "listeners": f"PLAINTEXT://{broker},CONTROLLER://{voters[node - 1]}",
            "controller.listener.names": "CONTROLLER",
            "controller.quorum.voters": ",".join(f"{i}@{it}" for i, it in enumerate(voters, 1)),
            "log.dirs": f"{name}-data",
        }
        return self.file(name, settings | SMALL | more)

    def klamm(self, name: str, more: dict[str, Any], count: int = 1) -> str:
        """Starts a cluster, and returns its first broker. Its processes are then in `self.nodes`."""
        brokers, voters = [address() for _ in range(count)], [address() for _ in range(count)]
        cluster, self.nodes = self.sh("klamm random-uuid").strip(), []
        for node, broker in enumerate(brokers, 1):
            file = self.node_file(f"{name}{node}", node, broker, voters, more)
            self.nodes.append(self.start_node(file, cluster))
        health = f"klamm cluster health -b {brokers[0]} --brokers {count}"
        until(lambda: self.sh(health, None) == "healthy\n", what="Klamm")
        return brokers[0]

    def kafka(self, more: dict[str, Any], zookeeper: bool = False) -> str:
        """Starts one node of Apache Kafka 3.9."""
        broker, java = address(), java_with("3.9.1")
        if zookeeper:
            keeper = address()
            own = {"dataDir": "zk", "clientPort": keeper.split(":")[1], "clientPortAddress": "127.0.0.1"}
            file = self.file("zk", own | {"admin.enableServer": "false"})
            self.spawn("zk", *java, "org.apache.zookeeper.server.ZooKeeperServerMain", file)
            own = {"zookeeper.connect": keeper, "listeners": f"PLAINTEXT://{broker}", "log.dirs": "kafka-data"}
            file = self.file("kafka", own | {"zookeeper.connection.timeout.ms": 90000} | SMALL | more)
        else:
            file = self.node_file("kafka", 1, broker, [address()], more)
            self.format_kafka(java, file)
        self.spawn("kafka", *java, "kafka.Kafka", file)
        until(lambda: "created" in self.sh(f"klamm topic create first -b {broker}", None), seconds=180, what="Kafka")
        return broker

    def kafka_4(self, count: int, more: dict[str, Any] | None = None) -> str:
        """Starts a cluster of Apache Kafka 4.4, and returns its first broker."""
        brokers, voters = [address() for _ in range(count)], [address() for _ in range(count)]
        java = java_with(KAFKA_VERSION)
        for node, broker in enumerate(brokers, 1):
            file = self.node_file(f"kafka{node}", node, broker, voters, more or {})
            self.format_kafka(java, file)
            self.spawn(f"kafka{node}", *java, "kafka.Kafka", file)
        health = f"klamm cluster health -b {brokers[0]} --brokers {count}"
        until(lambda: self.sh(health, None) == "healthy\n", seconds=180, what="Kafka")
        return brokers[0]

    def format_kafka(self, java: list[str], file: str) -> None:
        storage = [*java, "kafka.tools.StorageTool", "format", "-t", "q1Sh-9_ISia_zwGINzRvyQ", "-c", file]
        assert self.spawn("format", *storage).wait() == 0, (self.folder / "format.log").read_text()

    def registry(self, broker: str) -> str:
        url = f"http://{address()}"
        self.spawn("registry", KLAMM, "registry", "--bootstrap-server", broker, "--set", f"listeners={url}")
        ready = f"curl -sf -X PUT -H 'Content-Type: application/json' -d '{{\"mode\": \"READWRITE\"}}' {url}/mode"
        until(lambda: self.sh(ready, None), what="the registry")
        return url
