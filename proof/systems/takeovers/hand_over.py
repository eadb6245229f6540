"""Hands a mirror from MirrorMaker 2 to Klamm and back while its topics grow.

usage: python3 -m takeovers.hand_over JARS [exactly-once]

JARS is a folder with Kafka's connect-mirror and its dependencies.
Each stage adds a topic, which the next stages have to continue.
"""

import json
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Callable
from pathlib import Path

from harness.cluster import Broker
from harness.launcher import KLAMM, Process
from harness.waiting import until

PATIENCE_SECONDS = 600
FACTORS = (
    "checkpoints.topic",
    "heartbeats.topic",
    "offset-syncs.topic",
    "config.storage",
    "offset.storage",
    "status.storage",
)
INTERVALS = ("refresh.topics", "refresh.groups", "emit.checkpoints", "sync.group.offsets")


class Mirror:
    """The nodes of one flow, and a producer for each of its topics."""

    def __init__(self, arguments: list[str], folder: Path) -> None:
        self.jars, self.source, self.target = Path(arguments[0]).resolve(), Broker().address, Broker().address
        self.is_exactly_once = arguments[1:] == ["exactly-once"]
        self.alias = f"A{int(time.time())}"
        self.file = folder / "mm2.properties"
        self.file.write_text("\n".join(self.settings()))
        self.nodes: dict[str, Process] = {}
        self.topics: list[str] = []
        self.read_by_group = 0
        self.is_over = threading.Event()

    def settings(self) -> list[str]:
        a = self.alias
        lines = [f"clusters={a},B", f"{a}.bootstrap.servers={self.source}", f"B.bootstrap.servers={self.target}"]
        lines += [f"{a}->B.enabled=true", f"B->{a}.emit.heartbeats.enabled=false", f"topics={a}-.*", "tasks.max=2"]
        lines += ["sync.group.offsets.enabled=true", "B.offset.flush.interval.ms=2000", "replication.factor=1"]
        lines += [f"{name}.replication.factor=1" for name in FACTORS]
        lines += [f"{name}.interval.seconds=2" for name in INTERVALS]
        lines += ["plugin.discovery=service_load", "B.plugin.discovery=service_load"]
        if self.is_exactly_once:
            lines += ["B.exactly.once.source.support=enabled", f"{a}.consumer.isolation.level=read_committed"]
            lines += ["dedicated.mode.enable.internal.rest=true", "listeners=http://127.0.0.1:0"]
        return lines

    def start(self, kind: str) -> None:
        java = ["java", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-cp", f"{self.jars}/*"]
        java += ["org.apache.kafka.connect.mirror.MirrorMaker"]
        command = java if kind == "kafka" else [KLAMM, "mirror", "-c"]
        self.nodes[kind] = Process(self.file.with_name(f"{kind}.log"), [*command, self.file])

    def stop(self, kind: str) -> None:
        self.nodes[kind].terminate()
        self.nodes.pop(kind).wait()

    def run(self, line: str) -> str:
        return subprocess.run([KLAMM, *line.split()], capture_output=True, text=True, check=False).stdout

    def read(self, cluster: str, topic: str, more: str = "") -> list[str]:
        line = f"consume {topic} -b {cluster} --from-beginning --until-end --property isolation.level=read_committed"
        return self.run(f"{line} {more}").splitlines()

    def wait(self, subject: str, is_done: Callable[[], object]) -> None:
        def look() -> object:
            for node in self.nodes.values():
                assert node.poll() is None, f"a node ended before {subject}:\n{node.log()[-4000:]}"
            return is_done()

        try:
            until(look, seconds=PATIENCE_SECONDS, what=subject, pause=2)
        except AssertionError as error:
            raise SystemExit(f"FAILED: {error}\n{self.run(f'mirror status -c {self.file}')}") from None

    def produce(self, topic: str) -> None:
        with subprocess.Popen(
            [KLAMM, "produce", topic, "-b", self.source], stdin=subprocess.PIPE, text=True
        ) as producer:
            count = 0
            while not self.is_over.wait(0.25):
                print(*range(count, count + 10), sep="\n", file=producer.stdin, flush=True)
                count += 10

    def add_topic(self) -> None:
        self.topics.append(topic := f"{self.alias}-{len(self.topics)}")
        self.run(f"topic create {topic} --partitions 1 -b {self.source}")
        threading.Thread(target=self.produce, args=[topic]).start()

    def is_shared(self) -> bool:
        records = [json.loads(line) for line in self.read(self.target, f"mm2-status.{self.alias}.internal", "--json")]
        tasks = {
            it["key"]: json.loads(it["value"]) for it in records if it["key"].startswith("status-task") and it["value"]
        }
        return len({it["worker_id"] for it in tasks.values() if it["state"] == "RUNNING"}) == len(self.nodes)

    def check_topic(self, topic: str) -> tuple[int, int]:
        """Returns how many records are copied, and how many of the copies are repeats."""
        remote, newer = f"{self.alias}.{topic}", str(len(self.read(self.source, topic)) + 1)
        self.wait(f"{remote} grows", lambda: newer in self.read(self.target, remote))
        copies = [int(line) for line in self.read(self.target, remote)]
        firsts = list(dict.fromkeys(copies))
        if firsts != list(range(len(firsts))) or copies.count(0) > 1 or (self.is_exactly_once and copies != firsts):
            raise SystemExit(f"FAILED: {remote} holds {copies}")
        return len(firsts), len(copies) - len(firsts)

    def move_group(self) -> int:
        """Lets a group read on the source. Returns the record at which it would continue on the target."""
        topic, group = self.topics[0], self.alias
        self.read_by_group += len(self.read(self.source, topic, f"--group {group}"))
        found = json.loads(self.run(f"group describe {group} --json -b {self.target}") or "[]")
        offset = max((it["offset"] for one in found for it in one["offsets"]), default=0)
        records = [json.loads(line) for line in self.read(self.target, f"{self.alias}.{topic}", "--json")]
        first = next((int(it["value"]) for it in records if it["offset"] >= offset), 0)
        if first > self.read_by_group:
            raise SystemExit(f"FAILED: the group would skip record {self.read_by_group}")
        return first

    def check(self, stage: str) -> None:
        self.wait(f"{stage}: every node runs tasks", self.is_shared)
        # Without the internal REST API, a MirrorMaker that does not lead cannot reconfigure its tasks.
        if self.is_exactly_once or list(self.nodes) != ["klamm", "kafka"]:
            self.add_topic()
        counts, repeats = zip(*map(self.check_topic, self.topics), strict=True)
        self.wait(f"{stage}: the group follows", lambda: self.move_group() > counts[0])
        self.wait(
            f"{stage}: a clean status",
            lambda: not json.loads(self.run(f"mirror status --json -c {self.file}"))[0]["problems"],
        )
        print(f"ok: {stage} ({sum(counts)} records, {sum(repeats)} repeated)", flush=True)


def hand_over(mirror: Mirror) -> None:
    mirror.start("kafka")
    mirror.check("MirrorMaker runs")
    mirror.start("klamm")
    mirror.check("Klamm joins it")
    mirror.stop("kafka")
    mirror.check("Klamm has taken over")
    mirror.start("kafka")
    mirror.check("MirrorMaker joins Klamm")
    mirror.stop("klamm")
    mirror.check("MirrorMaker has taken over")


def main() -> None:
    if len(sys.argv) < 2 or sys.argv[2:] not in ([], ["exactly-once"]):
        raise SystemExit(__doc__)
    with tempfile.TemporaryDirectory() as folder:
        mirror = Mirror(sys.argv[1:], Path(folder))
        try:
            hand_over(mirror)
        finally:
            mirror.is_over.set()
            for node in mirror.nodes.values():
                node.end()


if __name__ == "__main__":
    main()
