"""Prints the rates of backup and restore beside a plain copy of the node's files, and their peak memory.

It needs an optimised binary. BACKUP_MEGABYTES lists the sizes. The plain copy is `cp` with a flush of each file.
A backup flushes its objects itself, and the restored files are flushed within the measured time.
All three get their page cache from memory that was just in use; `page_supply` says why.
"""

import os
import shutil
import statistics
import sys
import time

from confluent_kafka import Producer

from backup.page_supply import recently_used_pages
from harness.nodes import Case

RUNS = 5
SHARE_MIN = 0.5
MEMORY_MIB_MAX = 256


class Speed(Case):
    def timed(self, script):
        """Returns the seconds and the peak memory in MiB."""
        size = sum(file.stat().st_size for file in self.folder.glob("old1-data/t-*/*.log"))
        with recently_used_pages(size):
            began = time.monotonic()
            self.sh(f"/usr/bin/time -f %M -o peak bash -ec '{script}'")
            seconds = time.monotonic() - began
        return seconds, int((self.folder / "peak").read_text()) / 1024

    def stop(self):
        self.nodes[0].kill()
        self.nodes[0].wait()

    def measure(self, megabytes):
        source, runs = self.klamm("old", {}), {"copy": [], "backup": [], "restore": []}
        (old,) = self.nodes
        self.sh(f"klamm topic create t --partitions 6 -b {source}")
        producer = Producer({"bootstrap.servers": source, "linger.ms": 50, "log_level": 2})
        value = os.urandom(10_000)
        for number in range(megabytes * 100):
            producer.produce("t", value, partition=number % 6)
            if number % 5000 == 4999:
                producer.flush()
        producer.flush()
        self.sh("sync old1-data/t-*/*.log")
        for _ in range(RUNS):
            copy = "mkdir copy; cp -r --reflink=never old1-data/t-* copy; sync copy/*/* copy/* copy"
            runs["copy"].append(self.timed(copy))
            shutil.rmtree(self.folder / "copy")
            runs["backup"].append(self.timed(f"klamm backup --to backup --once -b {source}"))
            target = self.klamm("new", {})
            restore = f"klamm restore --from backup --execute -b {target}; sync new1-data/t-*/*.log"
            runs["restore"].append(self.timed(restore))
            offsets = [self.sh(f"klamm topic offsets t -b {it}") for it in (source, target)]
            self.assertEqual(*offsets)
            self.stop()
            self.sh(f"klamm backup retire backup -b {source}; rm -r backup new1-data")
        self.nodes = [old]
        self.stop()
        shutil.rmtree(self.folder / "old1-data")
        return runs

    def test_rate_and_memory(self):
        missed = []
        for megabytes in map(int, os.environ.get("BACKUP_MEGABYTES", "300 3000").split()):
            runs = self.measure(megabytes)
            rates = {name: [megabytes / seconds for seconds, _ in it] for name, it in runs.items()}
            for name, it in rates.items():
                share = statistics.median(it) / statistics.median(rates["copy"])
                peak = max(memory for _, memory in runs[name])
                each = ", ".join(f"{rate:.0f}" for rate in it)
                line = f"{megabytes} MB, {name}: {each} MB/s; median {share:.2f} of the copy's; {peak:.0f} MiB"
                # The harness drops what a test prints when it passes.
                print(line, file=sys.__stdout__, flush=True)
                if share < SHARE_MIN or peak > MEMORY_MIB_MAX:
                    missed.append(line)
        self.assertEqual(missed, [])
