"""Three nodes, each with a network namespace and a disk of its own, and the ways to make one sick.

The caller runs in network and mount namespaces of its own, so nothing here is seen outside or outlives it.
Each disk is a loop device whose image lies on another one. Freezing the outer file system stalls the device.
"""

import itertools
import json
import os
import shutil
import subprocess
import threading
from collections.abc import Iterator
from contextlib import AbstractContextManager, ExitStack, contextmanager
from pathlib import Path
from typing import Any

from harness.launcher import KLAMM, Process, run, start_node
from harness.namespaces import Machine
from harness.waiting import until

IDS = (1, 2, 3)
BOOTSTRAP = ",".join(f"10.0.0.{n}:9092" for n in IDS)
DISK_MIB = 1024
INODES = 4000


@contextmanager
def mounted(image: Path, folder: Path, mib: int) -> Iterator[None]:
    run("truncate", "--size", f"{mib}M", image)
    run("mkfs.ext4", "-q", "-m", "0", "-N", INODES, "-E", "lazy_itable_init=0,lazy_journal_init=0", image)
    folder.mkdir()
    run("mount", "-o", "loop", image, folder)
    try:
        yield
    finally:
        run("umount", "--lazy", folder)


@contextmanager
def frozen(folder: Path) -> Iterator[None]:
    run("fsfreeze", "--freeze", folder)
    try:
        yield
    finally:
        run("fsfreeze", "--unfreeze", folder)


class Node(Machine):
    def __init__(self, stack: ExitStack, work: Path, number: int, cluster_id: str, kafka: list[str] | None) -> None:
        """With `kafka`, the command of a JVM that has its jars, the node is Apache Kafka."""
        super().__init__(stack, number)
        self.outer, self.disk = work / f"outer-{number}", work / f"disk-{number}"
        self.log = work / f"{number}.log"
        stack.enter_context(mounted(work / f"{number}.img", self.outer, DISK_MIB + 200))
        stack.enter_context(mounted(self.outer / "disk.img", self.disk, DISK_MIB))
        # Connections are tracked only while a rule asks for that.
        run(*self.inside("iptables", "-A", "INPUT", "-m", "conntrack", "--ctstate", "NEW"))
        settings = work / f"{number}.properties"
        settings.write_text(
            f"node.id={number}\nprocess.roles=broker,controller\nlog.dirs={self.disk}/data\n"
            f"listeners=PLAINTEXT://10.0.0.{number}:9092,CONTROLLER://10.0.0.{number}:9093\n"
            "controller.listener.names=CONTROLLER\ndefault.replication.factor=3\nmin.insync.replicas=2\n"
            f"controller.quorum.voters={','.join(f'{n}@10.0.0.{n}:9093' for n in IDS)}\n"
            "offsets.topic.num.partitions=3\nlog.retention.check.interval.ms=1000\nlog.segment.delete.delay.ms=100\n"
            "log.initial.task.delay.ms=1000\nreplica.lag.time.max.ms=10000\n"
        )
        if kafka:
            run(*kafka, "kafka.tools.StorageTool", "format", f"--cluster-id={cluster_id}", "-c", settings)
            self.process = Process(self.log, self.inside(*kafka, "kafka.Kafka", settings))
        else:
            self.process = start_node(settings, cluster_id, wrapper=self.inside())
        # `revive` replaces the process, so it is looked up only at the end.
        stack.callback(lambda: self.process.end())

    def revive(self) -> None:
        if self.process.poll() is not None:
            self.process = self.process.again()

    @contextmanager
    def filled(self, mib_left: int) -> Iterator[None]:
        filler, room = self.disk / "filler", os.statvfs(self.disk)
        try:
            # The file system keeps a little to itself, so the last step may fail.
            size = room.f_bavail * room.f_frsize - (mib_left << 20)
            subprocess.run(["fallocate", "-l", str(size), filler], capture_output=True, check=False)
            if mib_left == 0:
                rest = ["dd", "if=/dev/zero", f"of={filler}", "bs=4k", "oflag=append", "conv=notrunc"]
                subprocess.run(rest, capture_output=True, check=False)
            yield
        finally:
            filler.unlink()

    @contextmanager
    def without_inodes(self) -> Iterator[None]:
        """The volume shows free bytes, and refuses new files."""
        folder, is_over = self.disk / "others", threading.Event()
        folder.mkdir()

        def fill() -> None:
            # Retention frees inodes now and then.
            for number in itertools.count():
                try:
                    (folder / str(number)).touch()
                except OSError:
                    is_over.wait(0.05)
                if is_over.is_set():
                    return

        filling = threading.Thread(target=fill)
        filling.start()
        try:
            yield
        finally:
            is_over.set()
            filling.join()
            shutil.rmtree(folder)

    def frozen(self) -> AbstractContextManager[None]:
        return frozen(self.disk)

    @contextmanager
    def slowed(self) -> Iterator[None]:
        """The device works for a moment once in two seconds."""
        is_over = threading.Event()

        def stall() -> None:
            while not is_over.is_set():
                with frozen(self.outer):
                    is_over.wait(2)

        stalling = threading.Thread(target=stall)
        stalling.start()
        try:
            yield
        finally:
            is_over.set()
            stalling.join()

    @contextmanager
    def dropping(self, *rules: str) -> Iterator[None]:
        """Each rule has {} for the addresses of the other nodes."""
        others = ",".join(f"10.0.0.{n}" for n in IDS if n != self.id)
        commands = [[*rule.format(others).split(), "-j", "DROP"] for rule in rules]
        for command in commands:
            run(*self.inside("iptables", "-A", *command))
        try:
            yield
        finally:
            for command in commands:
                run(*self.inside("iptables", "-D", *command))


class Cluster:
    def __init__(self, stack: ExitStack, work: Path, kafka: list[str] | None = None) -> None:
        cluster_id = run(KLAMM, "random-uuid")
        self.nodes = {number: Node(stack, work, number, cluster_id, kafka) for number in IDS}
        self.wait_until_healthy()

    def klamm(self, *words: object, at: int | None = None) -> str:
        return run(KLAMM, *words, "-b", f"10.0.0.{at}:9092" if at else BOOTSTRAP, seconds=60)

    def json(self, *words: object, at: int | None = None) -> Any:
        return json.loads(self.klamm(*words, "--json", at=at))

    def wait_until_healthy(self) -> None:
        until(lambda: self.klamm("cluster", "health", "--brokers", len(IDS)), seconds=120, what="a healthy cluster")

    def partitions(self, topic: str, at: int | None = None) -> list[dict[str, Any]]:
        described = self.json("topic", "describe", topic, at=at)
        return list((described[0] if isinstance(described, list) else described)["partitions"])

    def events_since(self, since: float) -> list[dict[str, Any]]:
        return [event for event in self.json("cluster", "events")["events"] if event["at_ms"] >= since * 1000]
