"""Runs seeded histories against a database copy, and checks that `current` never hides a difference.

usage: python3 -m copies.histories postgres|mysql|mariadb [--first SEED] [--count N] [--together N]

A history is a random sequence of writes, migrations and changes of partitions in tables of its own. Several histories
share one copy, whose worker and target are killed and whose target is restored in between. After each round the source
is quiet, and as soon as the status is `current`, other people's drivers must find the target equal to the source.

The background comparison is off, so that it repairs nothing that the copy has overlooked. A seed decides the
statements and the faults, but not their timing.
"""

import argparse
import shutil
import time
from collections import Counter
from collections.abc import Callable
from pathlib import Path
from random import Random
from typing import Any

from copies.command import Copy
from copies.readers import Sql, differences
from copies.statements import History, MySqlHistory, PostgresHistory
from harness.databases import Database, MariaDbWithLog, MySql, Postgres18
from harness.waiting import until
from tables.lake import Dev

ROUNDS = 3
STEPS_PER_ROUND = 10
FAULTS_PER_ROUND = 4
SETTLE_SECONDS_MAX = 900
SOURCES: dict[str, type[Database]] = {"postgres": Postgres18, "mysql": MySql, "mariadb": MariaDbWithLog}


class Run:
    """One copy, with the histories of these seeds."""

    def __init__(self, engine: str, seeds: range, counts: Counter[str]) -> None:
        self.seeds = seeds
        self.counts = counts
        self.random = Random(f"faults {seeds.start}")
        self.dev = Dev()
        self.source = SOURCES[engine]()
        # Successive runs alternate between the two kinds of target.
        self.target = [Postgres18, MariaDbWithLog][seeds.start // len(seeds) % 2]()
        self.copy = Copy(self.dev, "shop")
        self.backup: Path | None = None

        kind = PostgresHistory if engine == "postgres" else MySqlHistory
        session = Sql(self.source.url)
        self.histories: list[History] = [kind(session, seed, counts) for seed in seeds]

    def play(self) -> None:
        options = ["--from", self.source.url, "--to", self.target.url]
        self.copy.run("copy", *options, "--set=source.database.copy.verify.interval.ms=0")
        self.backup = self.target.backup()

        faults: list[Callable[[], None]] = [self.kill_worker, self.kill_target, self.back_up, self.restore]
        for _ in range(ROUNDS):
            steps: list[Callable[[], None]] = [history.step for history in self.histories] * STEPS_PER_ROUND
            steps += self.random.choices(faults, k=FAULTS_PER_ROUND)
            self.random.shuffle(steps)
            for step in steps:
                step()
            self.check()

    def kill_worker(self) -> None:
        self.counts["fault: worker killed"] += 1
        self.dev.kill()
        # The catalog also changes while no task watches it.
        for history in self.histories:
            history.step()
        self.dev.start()

    def kill_target(self) -> None:
        self.counts["fault: target killed"] += 1
        self.target.kill()
        self.target.start()

    def back_up(self) -> None:
        assert self.backup
        shutil.rmtree(self.backup)
        self.backup = self.target.backup()

    def restore(self) -> None:
        assert self.backup
        self.counts["fault: target restored"] += 1
        self.target.restore(self.backup)

    def check(self) -> None:
        """`current` is a claim about the times in the status, so those must have passed the last change."""
        for clock in ["read_until_ms", "sinks_checked_ms"]:
            self.wait_until_current(clock, time.time() * 1000)

        found = differences(Sql(self.source.url), Sql(self.target.url))
        self.counts["checks"] += 1
        if found:
            failed = [history for history in self.histories if any(history.prefix in line for line in found)]
            logs = ["\n".join(history.log) for history in failed]
            raise AssertionError("\n".join([f"seeds {self.seeds}: the copy is current, but", *found, *logs]))

    def wait_until_current(self, clock: str, since_ms: float) -> None:
        def unsettled() -> Any:
            status = self.copy.status()
            if status["state"] == "current" and (status[clock] or 0) >= since_ms:
                return None
            tables = [table for table in status["tables"] if table["state"] not in {"current", "dropped"}]
            return status["state"], status["problems"], [(it["table"], it["state"], it["reason"]) for it in tables]

        until(unsettled, lambda found: found is None, SETTLE_SECONDS_MAX, what="the state current", pause=1)

    def end(self) -> None:
        for server in (self.dev, self.source, self.target):
            server.kill()
            shutil.rmtree(server.folder, ignore_errors=True)
        if self.backup:
            shutil.rmtree(self.backup, ignore_errors=True)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("engine", choices=SOURCES)
    parser.add_argument("--first", type=int, default=0)
    parser.add_argument("--count", type=int, default=200)
    parser.add_argument("--together", type=int, default=20)
    arguments = parser.parse_args()

    counts: Counter[str] = Counter()
    end = arguments.first + arguments.count
    for first in range(arguments.first, end, arguments.together):
        run = Run(arguments.engine, range(first, min(first + arguments.together, end)), counts)
        try:
            run.play()
        except AssertionError:
            print((run.dev.folder / "log").read_text(errors="replace"))
            raise
        finally:
            run.end()
        print(f"seeds {run.seeds.start} to {run.seeds.stop - 1} into {type(run.target).__name__}: equal", flush=True)

    for name, count in sorted(counts.items()):
        print(f"{count:6} {name}")


if __name__ == "__main__":
    main()
