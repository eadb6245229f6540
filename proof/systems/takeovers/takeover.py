"""Hands a Connect cluster from Kafka's workers to Klamm's and back while its sources grow.

usage: python3 -m takeovers.takeover JARS

JARS is a folder with Kafka's connect-runtime and connect-file and their dependencies. Two exactly-once file sources
feed a file sink. The topic must end up with every line once and in order, and the sink's file with every line.
"""

import json
import signal
import subprocess
import sys
import tempfile
from collections.abc import Callable
from pathlib import Path
from typing import Any

from harness import launcher
from harness.launcher import KLAMM, Process
from harness.waiting import until

SOURCES = ("a", "b")
STRINGS = "org.apache.kafka.connect.storage.StringConverter"
PATIENCE_SECONDS = 240


def call(worker: str, method: str, path: str, body: object = None) -> Any:
    status, answer = launcher.http(method, f"http://{worker}{path}", "" if body is None else json.dumps(body))
    if status >= 400:
        raise OSError(f"{status}: {answer}")
    return json.loads(answer or "true")


class Cluster:
    """A Klamm broker, and workers of either kind by their addresses."""

    def __init__(self, jars: str, folder: Path) -> None:
        self.jars, self.folder = jars, folder
        self.lines = 0
        self.address = launcher.address()
        self.broker = self.start_broker()
        self.workers: dict[str, Process] = {}

    def start_broker(self) -> Process:
        return Process(self.folder / "broker.log", [KLAMM, "start", "--listen", self.address, "--data", "data"])

    def start_worker(self, kind: str) -> str:
        address = launcher.address()
        settings = [f"bootstrap.servers={self.address}", f"listeners=http://{address}", "group.id=takeover"]
        settings += [f"key.converter={STRINGS}", f"value.converter={STRINGS}", "plugin.discovery=service_load"]
        settings += ["exactly.once.source.support=enabled", "scheduled.rebalance.max.delay.ms=0"]
        settings += ["consumer.isolation.level=read_committed", "consumer.session.timeout.ms=10000"]
        for topic in ("config", "offset", "status"):
            settings += [f"{topic}.storage.topic={topic}", f"{topic}.storage.replication.factor=1"]
        properties = self.folder / f"{address}.properties"
        properties.write_text("\n".join(settings))
        java = ["java", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-cp", f"{self.jars}/*"]
        command = {
            "kafka": [*java, "org.apache.kafka.connect.cli.ConnectDistributed"],
            "klamm": [KLAMM, "connect", "--config"],
        }[kind]
        self.workers[address] = Process(properties.with_suffix(".log"), [*command, properties])
        self.wait(f"a {kind} worker is healthy", lambda: call(address, "GET", "/health"))
        return address

    def stop_worker(self, address: str, how: signal.Signals = signal.SIGTERM) -> None:
        self.workers[address].send_signal(how)
        self.workers.pop(address).wait()

    def wait(self, what: str, is_done: Callable[[], object]) -> None:
        """Appends a line to each source at every look, so that no hand-over happens at rest."""

        def look() -> object:
            for worker in self.workers.values():
                assert worker.poll() is None, f"a worker ended before {what}:\n{worker.log()[-4000:]}"
            for name in SOURCES:
                with (self.folder / name).open("a") as source:
                    source.write(f"{name}{self.lines}\n")
            self.lines += 1
            return is_done()

        until(look, seconds=PATIENCE_SECONDS, what=what, pause=0.5)

    def send(self, worker: str, method: str, path: str, body: object = None) -> None:
        self.wait(f"{method} {path}", lambda: call(worker, method, path, body))

    def configure(self, worker: str, batch_size: int) -> None:
        for name in SOURCES:
            source = {"connector.class": "FileStreamSource", "file": str(self.folder / name), "topic": "lines"}
            self.send(worker, "PUT", f"/connectors/{name}/config", {**source, "batch.size": batch_size})
        sink = {"connector.class": "FileStreamSink", "file": str(self.folder / "out"), "topics": "lines"}
        self.send(worker, "PUT", "/connectors/out/config", sink)
        self.wait("the tasks have the new settings", lambda: self.batch_sizes(worker) == [str(batch_size)] * 2)

    def batch_sizes(self, worker: str) -> list[str]:
        tasks = [task for name in SOURCES for task in call(worker, "GET", f"/connectors/{name}/tasks")]
        return [task["config"]["batch.size"] for task in tasks]

    def is_shared(self) -> bool:
        connectors = call(next(iter(self.workers)), "GET", "/connectors?expand=status").values()
        tasks = [task for connector in connectors for task in connector["status"]["tasks"]]
        running = [task["worker_id"] for task in tasks if task["state"] == "RUNNING"]
        return len(running) == 3 and set(running) == set(self.workers)

    def check(self, stage: str, sink_may_repeat: bool = False) -> None:
        self.wait(f"{stage}: every worker runs tasks", self.is_shared)
        count, out = self.lines + 1, self.folder / "out"
        wanted = {f"{name}{line}" for name in SOURCES for line in range(count)}
        self.wait(f"{stage}: the sink has every line", lambda: wanted <= set(out.read_text().split()))
        consume = [KLAMM, "consume", "lines", "-b", self.address, "--from-beginning", "--until-end"]
        topic = subprocess.check_output([*consume, "--property", "isolation.level=read_committed"], text=True)
        for text in [topic] if sink_may_repeat else [topic, out.read_text()]:
            for name in SOURCES:
                numbers = [int(line[1:]) for line in text.split() if line.startswith(name)]
                if numbers != list(range(max(count, len(numbers)))):
                    raise SystemExit(f"FAILED: {stage}: lines of {name} are {numbers}")
        print(f"ok: {stage} ({len(wanted)} lines)", flush=True)


def hand_over(cluster: Cluster) -> None:
    kafka = cluster.start_worker("kafka")
    cluster.configure(kafka, 1000)
    cluster.check("Kafka Connect runs the connectors")
    cluster.stop_worker(kafka)
    first, second = cluster.start_worker("klamm"), cluster.start_worker("klamm")
    cluster.check("two Klamm workers continue")
    cluster.configure(second, 1001)
    cluster.check("they change the settings")
    cluster.stop_worker(first)
    cluster.stop_worker(second)
    kafka = cluster.start_worker("kafka")
    cluster.check("Kafka Connect continues")
    klamm = cluster.start_worker("klamm")
    cluster.check("a Klamm worker joins a Kafka leader")
    cluster.configure(klamm, 1002)
    cluster.check("the mixed cluster changes the settings")
    cluster.stop_worker(kafka)
    kafka = cluster.start_worker("kafka")
    cluster.check("a Kafka worker joins a Klamm leader")
    cluster.configure(kafka, 1003)
    cluster.check("the mixed cluster changes the settings again")
    cluster.stop_worker(kafka)


def break_things(cluster: Cluster) -> None:
    (leader,) = cluster.workers
    other = cluster.start_worker("klamm")
    cluster.check("two Klamm workers share the work")
    zombie = cluster.workers.pop(leader)
    try:
        zombie.send_signal(signal.SIGSTOP)
        cluster.check("the leader freezes", sink_may_repeat=True)
    finally:
        zombie.send_signal(signal.SIGCONT)
        cluster.workers[leader] = zombie
    cluster.check("it wakes as a zombie", sink_may_repeat=True)
    cluster.stop_worker(other, signal.SIGKILL)
    cluster.broker.kill()
    cluster.broker.wait()
    cluster.wait("the worker gives up its tasks", lambda: "worker_task_count 0" in metrics(leader))
    cluster.broker = cluster.start_broker()
    cluster.check("a worker and the broker are killed", sink_may_repeat=True)


def metrics(worker: str) -> str:
    return launcher.http("GET", f"http://{worker}/metrics")[1]


def main() -> None:
    if len(sys.argv) != 2:
        raise SystemExit(__doc__)
    with tempfile.TemporaryDirectory() as folder:
        cluster = Cluster(str(Path(sys.argv[1]).resolve()), Path(folder))
        try:
            hand_over(cluster)
            break_things(cluster)
        finally:
            for process in [*cluster.workers.values(), cluster.broker]:
                process.end()


if __name__ == "__main__":
    main()
