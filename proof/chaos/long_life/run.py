"""Runs a cluster for hours with retention, compaction, tiering, restarts and changing clients.

Nodes 2 and 3 are restarted every five minutes, by SIGTERM and by SIGKILL in turn. Node 1 is
restarted only before the final check, because a restart would hide a leak.
"""

import argparse
import shutil
import signal
import tempfile
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from statistics import median, quantiles
from typing import NamedTuple

from audit import audit
from clients import Clients
from nodes import IDS, Nodes


class Sample(NamedTuple):
    """Node 1 at the end of a minute, and the acknowledgements of that minute."""

    memory_mib: float
    open_files: float
    sockets: float
    p50_ms: float
    p99_ms: float

    def __str__(self) -> str:
        text = "{:7.1f} MiB {:5.0f} open files, {:3.0f} of them sockets  p50 {:5.1f} ms  p99 {:6.1f} ms"
        return text.format(*self)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--klamm", type=Path, required=True, help="the binary")
    parser.add_argument("--minutes", type=int, default=240, help="SIGTERM ends the run earlier")
    parser.add_argument("--rate", type=int, default=1200, help="records per second, most of 1 KiB")
    parser.add_argument("--base-port", type=int, default=29500, help="the first of 24 ports")
    parser.add_argument("--set", action="append", default=[], help="a setting of all nodes")
    arguments = parser.parse_args()
    folder = Path(tempfile.mkdtemp(prefix="klamm-long-life-"))
    print(f"logs and data are in {folder}, which is kept if the run fails")
    nodes = Nodes(arguments.klamm, folder, arguments.base_port, arguments.set)
    try:
        clients = Clients(nodes.bootstrap, arguments.rate)
        signal.signal(signal.SIGTERM, lambda *_: clients.stopping.set())
        samples = live(nodes, clients, arguments.minutes)
        for node in IDS:
            nodes.restart(node, kill=False)
        print(f"{audit(clients)} records are as they should be")
    finally:
        nodes.kill()
    check_flat(samples)
    shutil.rmtree(folder)


def live(nodes: Nodes, clients: Clients, minutes: int) -> list[Sample]:
    def repeat(life: Callable[[], None]) -> None:
        try:
            while not clients.stopping.is_set():
                life()
        finally:
            clients.stopping.set()

    samples: list[Sample] = []
    lives = [clients.produce, clients.transact, clients.tail, clients.look_back]
    with ThreadPoolExecutor(len(lives)) as pool:
        running = [pool.submit(repeat, life) for life in lives]
        try:
            while len(samples) < minutes and not clients.stopping.is_set():
                samples.append(minute(nodes, clients, len(samples) + 1))
                print(f"minute {len(samples):3}: {samples[-1]}", flush=True)
        finally:
            clients.stopping.set()
            for thread in running:
                thread.result()
    return samples


def minute(nodes: Nodes, clients: Clients, number: int) -> Sample:
    until = time.monotonic() + 60
    if number % 5 == 0:
        for node in IDS[1:]:
            nodes.restart(node, kill=number % 10 == 0)
    while not clients.stopping.wait(min(5, until - time.monotonic())) and time.monotonic() < until:
        clients.visit()
    latencies, clients.latencies_ms = clients.latencies_ms, []
    assert len(latencies) > 1, f"no records were acknowledged in minute {number}"
    usage, percentiles = nodes.usage(IDS[0]), quantiles(latencies, n=100)
    (nodes.folder / f"open-files-{number}.txt").write_text("\n".join(sorted(usage.descriptors)) + "\n")
    sockets = sum(target.startswith("socket:") for target in usage.descriptors)
    return Sample(usage.memory_mib, len(usage.descriptors), sockets, percentiles[49], percentiles[98])


def check_flat(samples: list[Sample]) -> None:
    """Compares the last quarter with the second; caches fill in the first. Latency is only shown."""
    assert len(samples) >= 4, "a run of less than four minutes has no trend"
    quarters = []
    for number in range(4):
        quarter = samples[len(samples) * number // 4 : len(samples) * (number + 1) // 4]
        quarters.append(Sample(*map(median, zip(*quarter))))
        print(f"quarter {number + 1}:  {quarters[-1]}")
    assert quarters[3].memory_mib <= quarters[1].memory_mib * 1.2, "memory grows"
    assert quarters[3].open_files <= quarters[1].open_files * 1.1, "open files grow: see open-files-*.txt"


if __name__ == "__main__":
    main()
