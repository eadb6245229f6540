"""Runs greedy producers and slow readers against one node in a memory cgroup of 512 MiB. Needs root.

The run fails if the node is killed, a connection is closed, or a response has an error.
"""

import argparse
import asyncio
import re
import resource
import socket
import statistics
import sys
import threading
import time
from collections import Counter
from collections.abc import Coroutine, Iterator
from contextlib import suppress
from pathlib import Path

from harness.launcher import START_SECONDS_MAX, run
from harness.waiting import PATIENCE_SECONDS, until
from scale.memory_cgroup import MemoryCgroup, memory_cgroup
from scale.memory_requests import Request, fetch, metadata, produce
from scale.nodes import KlammNodes
from scale.wire import record_batch

NODE = 1
LIMIT_BYTES = 512 << 20
TOPIC = "load"
TOPIC_PARTITIONS = 16
IDLE_TOPIC_PARTITIONS_MAX = 1000
RECORD_BYTES = 900_000
REQUESTS_PER_PRODUCER = 2
PIECE_BYTES = 32 << 10
READ_PAUSE_SECONDS = 0.25
# The node's send buffer grows beyond 1 MB. With a single response, the node would hold no memory for a slow reader.
PIPELINED_METADATA_REQUESTS = 6
ETHERNET_SEGMENT_BYTES = 1460
LOAD_SECONDS_MAX = 600


class LimitedNode(KlammNodes):
    def __init__(self, cgroup: MemoryCgroup, *, has_budget: bool) -> None:
        super().__init__(1, are_voters=True)
        self.cgroup = cgroup
        self.has_budget = has_budget
        self.anonymous_kib_max = 0
        if run("stat", "--file-system", "--format=%T", self.folder) in ("tmpfs", "ramfs"):
            sys.exit(f"{self.folder} is in memory, so the data would count against the limit; set TMPDIR to a disk")
        self.format(NODE)

    def settings(self, node: int) -> dict[str, object]:
        return super().settings(node) | ({} if self.has_budget else {"queued.max.request.bytes": 1 << 40})

    def command(self, node: int) -> list[object]:
        return [*self.cgroup.wrapper(), *super().command(node)]

    def wait_until_healthy(self) -> None:
        def check() -> str:
            assert not self.ended(), f"the node exited before the load ({self.cgroup.oom_kill_count()} OOM kills)"
            return self.administer("cluster", "health", "--brokers", 1)

        until(check, seconds=START_SECONDS_MAX, what="a healthy node")

    def create_topics(self, idle_partition_count: int) -> Iterator[str]:
        """Yields the names of the idle topics, which make Metadata responses large."""
        self.administer("topic", "create", TOPIC, "--partitions", TOPIC_PARTITIONS)
        for first in range(0, idle_partition_count, IDLE_TOPIC_PARTITIONS_MAX):
            count = min(IDLE_TOPIC_PARTITIONS_MAX, idle_partition_count - first)
            self.administer("topic", "create", f"idle-{first}", "--partitions", count)
            self.wait_until_healthy()
            yield f"idle-{first}"

    def sample_memory(self) -> int:
        """Returns the anonymous memory in KiB, which is 0 after the node has exited."""
        kib = 0
        with suppress(OSError):
            status = Path(f"/proc/{self.processes[NODE].pid}/status").read_text()
            kib = sum(map(int, re.findall(r"RssAnon:\s+(\d+)", status)))
        self.anonymous_kib_max = max(self.anonymous_kib_max, kib)
        return kib

    def connect(self) -> socket.socket:
        connection = socket.socket()
        # Loopback's large segments and buffers would let the kernel hold far more than on a real network.
        connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_MAXSEG, ETHERNET_SEGMENT_BYTES)
        connection.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, PIECE_BYTES)
        connection.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, PIECE_BYTES)
        connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        connection.settimeout(PATIENCE_SECONDS)
        host, port = self.bootstrap.split(":")
        connection.connect((host, int(port)))
        connection.setblocking(False)
        return connection


async def receive(connection: socket.socket, size: int, pause_seconds: float) -> bytes:
    received = bytearray()
    while len(received) < size:
        piece = await asyncio.get_running_loop().sock_recv(connection, min(PIECE_BYTES, size - len(received)))
        if not piece:
            raise ConnectionError("the node closed the connection")
        received += piece
        await asyncio.sleep(pause_seconds * len(piece) / PIECE_BYTES)
    return bytes(received)


async def call(connection: socket.socket, request: Request, read_pause_seconds: float = 0, count: int = 1) -> float:
    """Pipelines a request `count` times. Returns the seconds until the end of the last response."""
    began = time.monotonic()
    frame = memoryview(request.frame if count == 1 else request.frame * count)
    for start in range(0, len(frame), PIECE_BYTES):
        await asyncio.get_running_loop().sock_sendall(connection, frame[start : start + PIECE_BYTES])
        # The other producers send next, so that many are in the middle of a request at once.
        await asyncio.sleep(0)

    for _ in range(count):
        size = int.from_bytes(await receive(connection, 4, 0))
        request.check(await receive(connection, size, read_pause_seconds))
    return time.monotonic() - began


class Load:
    def __init__(self, node: LimitedNode, idle_partition_count: int) -> None:
        self.node = node
        self.small_metadata = metadata([TOPIC], TOPIC_PARTITIONS)
        self.large_metadata = metadata(list(node.create_topics(idle_partition_count)), idle_partition_count)
        batch = record_batch(-1, -1, -1, bytes(RECORD_BYTES))
        self.writes = [produce(TOPIC, partition, batch) for partition in range(TOPIC_PARTITIONS)]
        self.is_over = threading.Event()
        self.failures: Counter[str] = Counter()
        self.seconds: dict[str, list[float]] = {"Produce": [], "Metadata": [], "Fetch": [], "Small request": []}

    async def prepare(self) -> None:
        """Writes the records that the readers fetch, and parses the large response before the load begins."""
        with self.node.connect() as connection:
            for request in (*self.writes, *self.writes, self.large_metadata):
                await asyncio.wait_for(call(connection, request), PATIENCE_SECONDS)

    async def connect(self) -> socket.socket:
        """Waits for one response, so that the listen backlog cannot overflow."""
        connection = self.node.connect()
        await asyncio.wait_for(call(connection, self.small_metadata), PATIENCE_SECONDS)
        return connection

    async def run(self, producer_count: int, reader_count: int) -> None:
        producers = [await self.connect() for _ in range(producer_count)]
        readers = [await self.connect() for _ in range(reader_count)]
        probe = await self.connect()

        # The probe has its own thread, so that its latency does not include the queue of this event loop.
        background = asyncio.gather(
            asyncio.to_thread(asyncio.run, self.guard("the probe", self.probe(probe))),
            asyncio.to_thread(self.watch_memory),
            *(self.guard("a reader", self.read(each, index)) for index, each in enumerate(readers)),
        )
        try:
            writers = (self.guard("a producer", self.write(each, index)) for index, each in enumerate(producers))
            await asyncio.gather(*writers)
        finally:
            self.is_over.set()
        await background

        # The node may have closed a connection after its last response.
        connections = [*producers, *readers, probe]
        await asyncio.gather(*(self.guard("after the load", call(each, self.small_metadata)) for each in connections))
        for connection in connections:
            connection.close()

    async def guard(self, client: str, work: Coroutine[None, None, object]) -> None:
        try:
            await asyncio.wait_for(work, LOAD_SECONDS_MAX)
        except (OSError, AssertionError) as error:
            self.failures[f"{client}: {error!r}"] += 1

    async def write(self, connection: socket.socket, index: int) -> None:
        for _ in range(REQUESTS_PER_PRODUCER):
            self.seconds["Produce"].append(await call(connection, self.writes[index % TOPIC_PARTITIONS]))

    async def read(self, connection: socket.socket, index: int) -> None:
        if index % 2:
            kind, request, count = "Metadata", self.large_metadata, PIPELINED_METADATA_REQUESTS
        else:
            kind, request, count = "Fetch", fetch(TOPIC, index // 2 % TOPIC_PARTITIONS), 1
        while not self.is_over.is_set():
            self.seconds[kind].append(await call(connection, request, READ_PAUSE_SECONDS, count))

    async def probe(self, connection: socket.socket) -> None:
        while not self.is_over.is_set():
            self.seconds["Small request"].append(await call(connection, self.small_metadata))
            await asyncio.sleep(0.05)

    def watch_memory(self) -> None:
        while not self.is_over.wait(0.01):
            self.node.sample_memory()


def check(node: LimitedNode, options: argparse.Namespace) -> list[str]:
    """Prints the measurements and returns the violations."""
    node.wait_until_healthy()
    load = Load(node, options.partitions)
    asyncio.run(load.prepare())
    idle_kib = node.sample_memory()
    asyncio.run(load.run(options.producers, options.readers))

    print(f"{'Anonymous memory':<18}{idle_kib >> 10} MiB before the load, peak {node.anonymous_kib_max >> 10} MiB")
    for kind, seconds in load.seconds.items():
        if seconds:
            median_ms, longest_ms = statistics.median(seconds) * 1000, max(seconds) * 1000
            print(f"{kind:<18}{len(seconds)} round trips, median {median_ms:.1f} ms, longest {longest_ms:.1f} ms")

    violations = [f"{count} times, {failure}" for failure, count in load.failures.items()]
    if node.ended():
        violations.append(f"the node exited with {node.processes[NODE].returncode}:\n{node.ended()[NODE]}")
    if kill_count := node.cgroup.oom_kill_count():
        violations.append(f"the cgroup's OOM kill counter is {kill_count}")
    return violations


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--producers", type=int, default=1000)
    parser.add_argument("--readers", type=int, default=500, help="half read Metadata responses, and half fetch")
    parser.add_argument("--partitions", type=int, default=20_000, help="partitions in each large Metadata response")
    parser.add_argument("--no-budget", action="store_true", help="lift the limit on large requests, as a control")
    options = parser.parse_args()

    _, open_files_max = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (open_files_max, open_files_max))

    with memory_cgroup(LIMIT_BYTES) as cgroup:
        node = LimitedNode(cgroup, has_budget=not options.no_budget)
        try:
            node.start()
            violations = check(node, options)
        finally:
            node.kill()
    if violations:
        sys.exit("\n".join(violations))
    print("the node was not killed, no connection was closed, and no response had an error")


if __name__ == "__main__":
    main()
