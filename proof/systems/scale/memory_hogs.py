"""Runs clients that try to exhaust a node's memory, each kind against a new node in a cgroup of 512 MiB. Needs root.

The run fails if a node is killed, or if it does not serve a well-behaved client while the others hold their memory.
"""

import argparse
import asyncio
import re
import resource
import selectors
import socket
import sys
import time
from collections.abc import Callable
from compression import zstd
from contextlib import ExitStack, suppress
from pathlib import Path

from harness.waiting import PATIENCE_SECONDS, until
from scale.memory_cgroup import memory_cgroup
from scale.memory_limit import LIMIT_BYTES, NODE, TOPIC, LimitedNode, call
from scale.memory_requests import NONE, Request, frame, metadata, produce
from scale.wire import Api, array, batch_of, int8, int16, int32, int64, record_batch, string, structure, varint

MIB = 1 << 20
POLLED_PARTITIONS = 500
INFLATED_MIB = 400
ZSTD_ATTRIBUTES = 4
# A record of that size takes about 13 kB in a zstd batch.
HUGE_BATCH_BYTES_MIN = 10_000
# The hogs stop sending when the node has accepted nothing for so long.
STALL_SECONDS = 3
SEND_SECONDS_MAX = 30


class Trial:
    def __init__(self, node: LimitedNode, sockets: ExitStack) -> None:
        self.node = node
        self.sockets = sockets
        self.peak_kib = 0
        self.longest_seconds = 0.0

    def ask(self, request: Request) -> float:
        """Returns the seconds of one round trip on a new connection."""
        with self.node.connect() as connection:
            return asyncio.run(asyncio.wait_for(call(connection, request), PATIENCE_SECONDS))

    def connect(self, count: int) -> list[socket.socket]:
        """Waits for a response now and then, so that the listen backlog cannot overflow."""
        connections = []
        for number in range(count):
            connections.append(self.sockets.enter_context(self.node.connect()))
            if number % 40 == 39:
                self.ask(metadata([TOPIC], 1))
        return connections

    def flood(self, count: int, payload: bytes) -> None:
        """Sends `payload` on each of `count` connections, as far as the node accepts it, and leaves them open."""
        with selectors.DefaultSelector() as selector:
            for connection in self.connect(count):
                selector.register(connection, selectors.EVENT_WRITE, (connection, memoryview(payload)))

            deadline = time.monotonic() + SEND_SECONDS_MAX
            while time.monotonic() < deadline and (ready := selector.select(STALL_SECONDS)):
                for key, _ in ready:
                    connection, unsent = key.data
                    try:
                        unsent = unsent[connection.send(unsent) :]
                    except ConnectionError:
                        unsent = unsent[:0]
                    selector.unregister(connection)
                    if unsent:
                        selector.register(connection, selectors.EVENT_WRITE, (connection, unsent))

    def serve_others(self, requests: list[Request]) -> None:
        for request in requests * 3:
            self.longest_seconds = max(self.longest_seconds, self.ask(request))

    def note_peak(self) -> None:
        """Reads the highest resident size of the running process."""
        with suppress(OSError):
            status = Path(f"/proc/{self.node.processes[NODE].pid}/status").read_text()
            self.peak_kib = max(self.peak_kib, *map(int, re.findall(r"VmHWM:\s+(\d+)", status)), 0)

    def log(self) -> str:
        return (self.node.folder / f"{NODE}.log").read_text()


def unfinished(api: Api, size: int) -> bytes:
    """Returns a frame of zeros that lacks its last byte."""
    return int32(size) + int16(api) + int16(9) + bytes(size - 5)


def small_unfinished_requests(trial: Trial) -> None:
    trial.flood(8000, unfinished(Api.PRODUCE, 60_000))


def large_unfinished_requests(trial: Trial) -> None:
    trial.flood(2000, unfinished(Api.PRODUCE, 900_000)[:60_000])


def unfinished_fetches(trial: Trial) -> None:
    trial.flood(8, unfinished(Api.FETCH, 100_000_000))


def pipelined_long_polls(trial: Trial) -> None:
    trial.node.administer("topic", "create", "polled", "--partitions", POLLED_PARTITIONS)
    trial.node.wait_until_healthy()
    wait_ms, min_bytes, max_bytes, read_uncommitted = int32(600_000), int32(1), int32(MIB), int8(0)
    limits, no_session = wait_ms + min_bytes + max_bytes + read_uncommitted, int32(0) + NONE
    positions = (
        structure(int32(each), NONE, int64(0), NONE, int64(-1), max_bytes) for each in range(POLLED_PARTITIONS)
    )
    topics = array(structure(string("polled"), array(*positions)))
    trial.flood(100, frame(Api.FETCH, 12, NONE, limits, no_session, topics, array(), string("")) * 128)


def keyed_batch(*records: tuple[bytes, int]) -> bytes:
    """Returns a zstd batch. Each record has a key, and a value of so many MiB of zeros."""
    compressor = zstd.ZstdCompressor()
    body = b""
    for index, (key, value_mib) in enumerate(records):
        # Attributes and the timestamp delta come first. Zigzag encoding doubles the other numbers.
        head = bytes(2) + varint(2 * index) + varint(2 * len(key)) + key + varint(2 * value_mib * MIB)
        body += compressor.compress(varint(2 * (len(head) + value_mib * MIB + 1)) + head)
        body += b"".join(compressor.compress(bytes(MIB)) for _ in range(value_mib))
        body += compressor.compress(b"\0")
    return batch_of(body + compressor.flush(), count=len(records), attributes=ZSTD_ATTRIBUTES)


def inflating_records(trial: Trial) -> None:
    """The cleaner keeps one such record in a rewritten batch, and drops it after a restart."""

    def close_segment() -> None:
        assert not trial.node.ended(), "the node has exited"
        trial.ask(produce("table", 0, keyed_batch((b"filler", 0))))

    def is_rewritten() -> bool:
        close_segment()
        ends = re.findall(r"table-0: .* compacted .* up to offset (\d+)", trial.log())
        return any(int(end) > 2 for end in ends)

    def has_huge_record() -> bool:
        close_segment()
        segments = trial.node.folder.glob(f"data-{NODE}/table-0/*.log")
        return any(segment.stat().st_size > HUGE_BATCH_BYTES_MIN for segment in segments)

    settings = ("cleanup.policy=compact", "segment.ms=100", "min.cleanable.dirty.ratio=0.001")
    trial.node.administer("topic", "create", "table", *(word for each in settings for word in ("-c", each)))
    trial.ask(produce("table", 0, keyed_batch((b"small", 0), (b"huge", INFLATED_MIB))))
    trial.ask(produce("table", 0, keyed_batch((b"small", 0))))
    until(is_rewritten, pause=1, what="the compaction of the first batch")

    trial.note_peak()
    trial.node.kill()
    trial.node.start()
    trial.node.wait_until_healthy()
    until(has_huge_record, what="the newest record of its key to stay")
    trial.ask(produce("table", 0, keyed_batch((b"huge", 0))))
    until(lambda: not has_huge_record(), pause=1, what="the removal of the replaced record")


def recompressed_record(trial: Trial) -> None:
    trial.node.administer("topic", "create", "gzipped", "-c", "compression.type=gzip")
    trial.ask(produce("gzipped", 0, keyed_batch((b"huge", INFLATED_MIB))))


def lowered_limit(trial: Trial) -> None:
    trial.node.cgroup.set_limit(LIMIT_BYTES // 2)
    until(lambda: "the memory limit is now 256 MiB" in trial.log(), what="the node to notice its new limit")
    small_unfinished_requests(trial)


LOADS: dict[str, Callable[[Trial], None]] = {
    load.__name__: load
    for load in (
        small_unfinished_requests,
        large_unfinished_requests,
        unfinished_fetches,
        pipelined_long_polls,
        inflating_records,
        recompressed_record,
        lowered_limit,
    )
}


class HoggedNode(LimitedNode):
    def settings(self, node: int) -> dict[str, object]:
        # The default for connections follows the open file limit, and may be below the size of a load.
        return super().settings(node) | {"log.cleaner.backoff.ms": 300, "max.connections": 10_000}

    def command(self, node: int) -> list[object]:
        """The loads wait for log lines below the default level."""
        return [*super().command(node), "--verbose"]


def run_load(name: str, ordinary: list[Request]) -> list[str]:
    """Prints the measurements and returns the violations."""
    violations = []
    with memory_cgroup(LIMIT_BYTES) as cgroup, ExitStack() as sockets:
        node = HoggedNode(cgroup, has_budget=True)
        trial = Trial(node, sockets)
        try:
            node.start()
            node.wait_until_healthy()
            node.administer("topic", "create", TOPIC, "--partitions", 1)
            LOADS[name](trial)
            trial.serve_others(ordinary)
        except (OSError, AssertionError) as error:
            violations.append(f"{name}: {error!r}")
        finally:
            trial.note_peak()
            node.kill()
        if kill_count := cgroup.oom_kill_count():
            violations.append(f"{name}: the cgroup's OOM kill counter is {kill_count}")

    peak_mib = trial.peak_kib >> 10
    print(f"{name:<28}peak {peak_mib:>3} MiB, longest ordinary request {trial.longest_seconds:.1f} s", flush=True)
    return violations


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("loads", nargs="*", choices=LOADS, help="the default is all of them")
    options = parser.parse_args()

    _, open_files_max = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (open_files_max, open_files_max))

    writes = [produce(TOPIC, 0, record_batch(-1, -1, -1, bytes(size))) for size in (100, 20_000, 500_000)]
    ordinary = [metadata([TOPIC], 1), *writes]
    violations = [violation for name in options.loads or LOADS for violation in run_load(name, ordinary)]
    if violations:
        sys.exit("\n".join(violations))
    print("no node was killed, and each served the well-behaved client")


if __name__ == "__main__":
    main()
