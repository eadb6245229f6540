"""Three nodes with tiered storage, and timers short enough that everything expires many times."""

import subprocess
import time
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

from confluent_kafka import KafkaException
from confluent_kafka.admin import AdminClient

IDS = (1, 2, 3)

SETTINGS = """\
process.roles=broker,controller
controller.listener.names=CONTROLLER
auto.create.topics.enable=false
default.replication.factor=3
min.insync.replicas=2
leader.imbalance.check.interval.seconds=10
log.segment.delete.delay.ms=5000
log.retention.check.interval.ms=5000
log.cleaner.delete.retention.ms=60000
metadata.log.max.snapshot.interval.ms=120000
group.initial.rebalance.delay.ms=0
offsets.topic.num.partitions=3
offsets.topic.segment.bytes=1048576
offsets.retention.minutes=2
offsets.retention.check.interval.ms=20000
producer.id.expiration.ms=180000
producer.id.expiration.check.interval.ms=20000
transaction.state.log.num.partitions=3
transaction.state.log.segment.bytes=1048576
transactional.id.expiration.ms=120000
transaction.remove.expired.transaction.cleanup.interval.ms=20000
remote.log.storage.system.enable=true
remote.log.manager.task.interval.ms=5000
rlmm.config.remote.log.metadata.topic.num.partitions=5
klamm.remote.store=folder
klamm.remote.cache.bytes=16777216
"""


@dataclass
class Usage:
    """The resources of one process. Memory leaves out the mapped pages of the binary."""

    memory_mib: float
    # What each file descriptor refers to: a path, `socket:[…]` or the like.
    descriptors: list[str]


class Nodes:
    def __init__(self, klamm: Path, folder: Path, base_port: int, settings: list[str]) -> None:
        self.klamm, self.folder = klamm, folder
        self.bootstrap = ",".join(f"127.0.0.1:{base_port + node}" for node in IDS)
        self.processes: dict[int, subprocess.Popen[bytes]] = {}
        voters = ",".join(f"{node}@127.0.0.1:{base_port + 10 + node}" for node in IDS)
        (folder / "tier").mkdir()
        cluster_id = self.command("random-uuid")
        for node in IDS:
            port = base_port + node
            own = [
                f"node.id={node}",
                f"listeners=PLAINTEXT://127.0.0.1:{port},CONTROLLER://127.0.0.1:{port + 10}",
                f"controller.quorum.voters={voters}",
                f"log.dirs={folder}/data-{node}",
                f"klamm.metrics.listener=127.0.0.1:{port + 20}",
                f"klamm.remote.folder={folder}/tier",
            ]
            self.file(node).write_text(SETTINGS + "\n".join(own + settings) + "\n")
            self.command("format", f"--cluster-id={cluster_id}", f"--config={self.file(node)}")
            self.start(node)
        self.wait_in_sync()

    def file(self, node: int) -> Path:
        return self.folder / f"node-{node}.properties"

    def command(self, *arguments: str) -> str:
        return subprocess.check_output([self.klamm, *arguments], text=True).strip()

    def start(self, node: int) -> None:
        command = [str(self.klamm), "start", "--stop-with-stdin", f"--config={self.file(node)}"]
        with (self.folder / f"node-{node}.log").open("ab") as log:
            self.processes[node] = subprocess.Popen(command, stdin=subprocess.PIPE, stderr=log)

    def restart(self, node: int, kill: bool) -> None:
        with self.processes[node] as process:
            assert process.poll() is None, f"node {node} ended by itself"
            if kill:
                process.kill()
            else:
                process.terminate()
                assert process.wait(120) == 0, f"node {node} did not stop cleanly"
        # The node stays away long enough to fall behind.
        time.sleep(10)
        self.start(node)
        self.wait_in_sync()

    def wait_in_sync(self) -> None:
        deadline = time.monotonic() + 180
        while not all(is_in_sync(address) for address in self.bootstrap.split(",")):
            assert time.monotonic() < deadline, "the replicas are not in sync after three minutes"
            time.sleep(1)

    def usage(self, node: int) -> Usage:
        assert self.processes[node].poll() is None, f"node {node} ended by itself"
        process = Path(f"/proc/{self.processes[node].pid}")
        status = dict(line.split(":", 1) for line in (process / "status").read_text().splitlines())
        kib = sum(int(status[name].split()[0]) for name in ("RssAnon", "VmSwap"))
        descriptors = []
        for descriptor in (process / "fd").iterdir():
            with suppress(FileNotFoundError):
                descriptors.append(str(descriptor.readlink()))
        return Usage(kib / 1024, descriptors)

    def kill(self) -> None:
        for process in self.processes.values():
            process.kill()
            process.wait()


def is_in_sync(address: str) -> bool:
    admin = AdminClient({"bootstrap.servers": address, "log_level": 0})
    try:
        metadata = admin.list_topics(timeout=5)
    except KafkaException:
        return False
    partitions = (it for topic in metadata.topics.values() for it in topic.partitions.values())
    return len(metadata.brokers) == len(IDS) and all(len(it.isrs) == len(IDS) for it in partitions)
