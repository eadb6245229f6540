"""The load that a binary serves while it counts: three nodes, with the binary's own commands as their clients.

Most of it is single small records, where the broker's own code costs most. Large batches follow, so that their
loops do not look rare.
"""

import os
import random
import socket
import subprocess
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from pathlib import Path

from .release import Failure

NODES = [1, 2, 3]
PRODUCERS = 12
ROUNDS = 4000
ROUND_SECONDS = 0.01
BATCH_RECORDS = 20_000
CODECS = ["none", "lz4", "zstd", "snappy", "gzip"]
WAIT_SECONDS = 300

Process = subprocess.Popen[bytes]


@dataclass(frozen=True)
class Klamm:
    """The binary in the training's folder. Only nodes keep their counts."""

    path: Path
    folder: Path

    def start(self, *arguments: str, counts: str = os.devnull, output: int = subprocess.DEVNULL) -> Process:
        environment = {name: value for name, value in os.environ.items() if not name.startswith("KLAMM_")}
        with (self.folder / "log").open("ab") as log:
            return subprocess.Popen(
                [str(self.path), *arguments],
                cwd=self.folder,
                env=environment | {"LLVM_PROFILE_FILE": counts},
                stdin=subprocess.PIPE,
                stdout=output,
                stderr=log,
            )

    def run(self, *arguments: str, given: bytes = b"") -> bytes:
        with ended(self.start(*arguments, output=subprocess.PIPE)) as process:
            return self.finish(process, given)

    def finish(self, process: Process, given: bytes = b"") -> bytes:
        printed, _ = process.communicate(given, timeout=WAIT_SECONDS)
        if process.returncode != 0:
            raise self.failure(f"{process.args!s} ended with {process.returncode}")
        return printed

    def failure(self, what: str) -> Failure:
        last = (self.folder / "log").read_text(errors="replace").splitlines()[-20:]
        return Failure("\n".join([f"the training failed: {what}", *last]))


@contextmanager
def ended(process: Process) -> Iterator[Process]:
    try:
        yield process
    finally:
        process.kill()
        process.wait()


def run(binary: Path, folder: Path) -> list[Path]:
    """Returns the files with the counts of the nodes."""
    klamm = Klamm(binary, folder)
    counts = [folder / f"{node}.profraw" for node in NODES]
    plain, secure = prepare(klamm)
    with ExitStack() as running:
        nodes = [
            running.enter_context(ended(klamm.start("start", "--config", f"{node}.properties", counts=str(file))))
            for node, file in zip(NODES, counts, strict=True)
        ]
        wait_until_ready(klamm)
        klamm.run("topic", "create", "small", "--partitions", "48", *plain)
        klamm.run("topic", "create", "large", "--partitions", "6", *plain)
        send_small_records(klamm, plain, secure)
        send_large_batches(klamm, plain, secure)
        # The counts are written at a clean end.
        for node in nodes:
            node.terminate()
        for node in nodes:
            klamm.finish(node)
    if not all(file.exists() and file.stat().st_size for file in counts):
        raise klamm.failure("a node has written no counts")
    return counts


def prepare(klamm: Klamm) -> tuple[list[str], list[str]]:
    """Formats the nodes, and returns the options of clients without and with TLS."""
    plain, secure, controller = ({node: f"127.0.0.1:{next(ports)}" for node in NODES} for ports in [free_ports()] * 3)
    klamm.run("cert", "dev", "certs", "--client", "training")
    cluster = klamm.run("random-uuid").decode().strip()
    for node in NODES:
        settings = [
            (klamm.folder / "certs/node.properties").read_text(),
            "process.roles=broker,controller",
            f"node.id={node}",
            f"log.dirs=data-{node}",
            f"listeners=PLAINTEXT://{plain[node]},SSL://{secure[node]},CONTROLLER://{controller[node]}",
            "controller.listener.names=CONTROLLER",
            "listener.security.protocol.map=PLAINTEXT:PLAINTEXT,SSL:SSL,CONTROLLER:PLAINTEXT",
            "controller.quorum.voters=" + ",".join(f"{each}@{controller[each]}" for each in NODES),
            "default.replication.factor=3",
            "min.insync.replicas=2",
        ]
        (klamm.folder / f"{node}.properties").write_text("\n".join(settings) + "\n")
        klamm.run("format", "--config", f"{node}.properties", f"--cluster-id={cluster}")
    return ["-b", plain[1]], ["-b", secure[1], "--command-config", "certs/training.properties"]


def free_ports() -> Iterator[int]:
    """Yields ports below those of outgoing connections, so that none is taken before its node has it."""
    for port in random.sample(range(10_000, 30_000), 1000):
        with socket.socket() as probe:
            try:
                probe.bind(("127.0.0.1", port))
            except OSError:
                continue
        yield port


def wait_until_ready(klamm: Klamm) -> None:
    end = time.monotonic() + WAIT_SECONDS
    while (klamm.folder / "log").read_bytes().count(b" is ready on ") < len(NODES):
        if time.monotonic() > end:
            raise klamm.failure("the nodes have not become ready")
        time.sleep(0.1)


def record(number: int) -> bytes:
    return b"%d:%s\n" % (number, random.randbytes(50).hex().encode() * 10)


def send_small_records(klamm: Klamm, plain: list[str], secure: list[str]) -> None:
    """Each producer gets one record a round. Groups of all three kinds read along."""
    classic = ["--group", "classic", "--group-protocol", "classic"]
    modern = ["--group", "modern", "--group-protocol", "consumer", "--read-committed"]
    members = [classic + plain] * 3 + [modern + plain] * 2 + [modern + secure, ["--share", "shared", *plain]]
    writers = [plain] * (PRODUCERS - 2) + [secure, ["--transactional", *plain]]
    with ExitStack() as running:
        readers = [running.enter_context(ended(klamm.start("consume", "small", *it))) for it in members]
        producers = [running.enter_context(ended(klamm.start("produce", "small", "-K:", *it))) for it in writers]
        for number in range(ROUNDS * PRODUCERS):
            pipe = producers[number % PRODUCERS].stdin
            assert pipe
            pipe.write(record(number))
            pipe.flush()
            time.sleep(ROUND_SECONDS / PRODUCERS)
        for producer in producers:
            klamm.finish(producer)
        for reader in readers:
            reader.terminate()
        for reader in readers:
            klamm.finish(reader)
    check_count(klamm, "small", ROUNDS * PRODUCERS, plain)


def send_large_batches(klamm: Klamm, plain: list[str], secure: list[str]) -> None:
    records = b"".join(map(record, range(BATCH_RECORDS)))
    for codec in CODECS:
        klamm.run("produce", "large", "-K:", "--compression", codec, *plain, given=records)
    klamm.run("produce", "large", "-K:", *secure, given=records)
    for connection in [plain, secure]:
        check_count(klamm, "large", (len(CODECS) + 1) * BATCH_RECORDS, connection)


def check_count(klamm: Klamm, topic: str, sent: int, connection: list[str]) -> None:
    read = klamm.run("consume", topic, "--until-end", *connection).count(b"\n")
    if read != sent:
        raise klamm.failure(f"the topic {topic} has {read} of {sent} records")
