"""Captures MySQL or MongoDB into tables through kills, pauses, changes of definitions and added partitions.

One table also loses its rows without events, and the script requests a snapshot for each gap that the status shows.
At the end no gap may be open, and pyiceberg, DuckDB and Spark must each read exactly the database's rows. A column
that the database has renamed is compared under its new name, since the table keeps old rows in the old column.
"""

import argparse
import itertools
import json
import random
import re
import signal
import time
from collections import Counter
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from functools import partial

from capture.subjects import HOT_KEYS, Mongo, Sql, Subject
from harness.cluster import Broker, Worker
from harness.databases import MySql
from harness.launcher import Server
from harness.mongo import ReplicaSet
from harness.waiting import becomes
from tables.lake import Catalog, Rows, Spark, by_duckdb, by_pyiceberg

SUBJECTS: dict[str, Callable[[random.Random], Subject]] = {
    "mysql": lambda chance: Sql(chance, MySql("--skip-performance-schema")),
    "mongodb": lambda chance: Mongo(chance, ReplicaSet("--setParameter=periodicNoopIntervalSecs=1")),
}
LOSSY = "t_lossy"
ROWS = {"t_large": 2500, LOSSY: HOT_KEYS}
TRANSACTIONS_PER_ROUND = 30
# The seconds between two faults, and those of a pause beyond a worker's session.
FAULT_SECONDS = (5, 15)
PAUSE_SECONDS = 9
CATCH_UP_SECONDS = 300


class Fire:
    def __init__(self, kind: str, seed: int) -> None:
        self.seed, self.subject, self.broker, self.catalog = (
            seed,
            SUBJECTS[kind](random.Random(seed)),
            Broker(),
            Catalog(),
        )
        own = ["exactly.once.source.support=enabled", "producer.metadata.max.age.ms=2000"]
        self.workers = [Worker(self.broker, *own) for _ in range(2)]
        self.partitions = dict.fromkeys(ROWS, 1)
        self.gaps_seen: set[str] = set()
        self.counts: Counter[str] = Counter()
        self.source = self.subject.settings() | {"topic.prefix": "db", "incremental.snapshot.chunk.size": 20}
        self.source |= {"gaps.accept.renames": True}
        for table, rows in ROWS.items():
            self.subject.create(table, rows)
            self.broker.tool("topic", "create", self.topic(table), "--partitions", 1)
        sink = {"connector.class": "iceberg-sink", "topics": ",".join(map(self.topic, ROWS)), "mode": "upsert"}
        sink |= {"tasks.max": "2", "commit.interval.ms": "2000", "upkeep.interval.ms": "10000"}
        self.workers[0].put("in", self.source)
        self.workers[0].put("out", sink, self.catalog.settings())
        self.wait_until_equal()

    def topic(self, table: str) -> str:
        return f"db.{self.subject.namespace}.{table}"

    def write(self, deadline: float) -> None:
        """Changes rows all the time. The database's own faults come in between, since its clients do not retry."""
        chance = self.subject.chance
        steps = [self.alter, self.alter, self.alter, self.add_partition, self.lose_rows, self.crash_database]
        order = itertools.chain.from_iterable(chance.sample(steps, len(steps)) for _ in itertools.count())
        for number, step in enumerate(order):
            for _ in range(3):
                self.subject.change_rows(list(ROWS), TRANSACTIONS_PER_ROUND)
                self.counts["transactions"] += TRANSACTIONS_PER_ROUND
                self.follow_gaps()
            if time.monotonic() > deadline and number >= len(steps):
                return
            step()

    def alter(self) -> None:
        self.subject.change_definition(self.subject.chance.choice(list(ROWS)))
        self.counts["changes of definitions"] += 1

    def add_partition(self) -> None:
        table = self.subject.chance.choice(list(ROWS))
        self.partitions[table] += 1

        def count() -> int:
            described = json.loads(self.broker.tool("topic", "describe", self.topic(table), "--json"))
            if (found := len(described[0]["partitions"])) < self.partitions[table]:
                self.broker.tool("topic", "alter", self.topic(table), "--partitions", self.partitions[table])
            return found

        becomes(count, self.partitions[table])
        self.counts["added partitions"] += 1

    def lose_rows(self) -> None:
        self.subject.chance.choice(self.subject.losses(LOSSY))()
        self.counts["losses of rows"] += 1

    def crash_database(self) -> None:
        self.subject.crash()
        self.counts["kills of the database"] += 1

    def follow_gaps(self) -> set[str]:
        """Requests a snapshot if the status has a new gap, and returns the ids of the open ones."""
        gaps = set(re.findall(r"gap (\w{10}) in ", self.status("in")))
        if gaps - self.gaps_seen:
            self.gaps_seen |= gaps
            tables = f"{self.subject.namespace}.{LOSSY}"
            self.source |= {"snapshot.request.id": len(self.gaps_seen), "snapshot.request.tables": tables}
            self.workers[0].put("in", self.source)
        return gaps

    def status(self, name: str) -> str:
        return str(self.workers[0].rest("GET", f"/{name}/status")["tasks"])

    def kill(self, victim: Server) -> None:
        victim.kill()
        victim.start()
        self.counts["kills"] += 1

    def pause(self, worker: Worker) -> None:
        worker.process.send_signal(signal.SIGSTOP)
        time.sleep(PAUSE_SECONDS)
        worker.process.send_signal(signal.SIGCONT)
        self.counts["pauses"] += 1

    def burn(self, seconds: int) -> None:
        chance, deadline = random.Random(self.seed), time.monotonic() + seconds
        faults = [partial(self.kill, victim) for victim in [*self.workers, self.broker, self.catalog]]
        faults += [partial(self.pause, worker) for worker in self.workers]
        with ThreadPoolExecutor() as pool:
            writing = pool.submit(self.write, deadline)
            for fault in itertools.chain.from_iterable(chance.sample(faults, len(faults)) for _ in itertools.count()):
                time.sleep(chance.uniform(*FAULT_SECONDS))
                if writing.done():
                    break
                fault()
            writing.result()

    def differences(self, read: Callable[[str], Rows]) -> list[str]:
        found = []
        for table in ROWS:
            expected, rows = self.subject.rows(table), read(self.topic(table).replace(".", "_"))
            values = [{name: value for name, value in row.items() if value is not None} for row in rows]
            copy = {row["id" if "id" in row else "_id"]: self.subject.as_today(table, row) for row in values}
            wrong = [key for key in expected.keys() | copy.keys() if expected.get(key) != copy.get(key)]
            found += [f"{table} {key}: {expected.get(key)!s:.150} != {copy.get(key)!s:.150}" for key in wrong[:3]]
            found += [f"{table} has {len(rows)} rows for {len(copy)} keys"] * (len(rows) != len(copy))
        return found

    def wait_until_equal(self) -> None:
        def remains() -> list[str]:
            found = [*self.follow_gaps(), *self.differences(partial(by_pyiceberg, self.catalog.url))]
            return found and [*found, self.status("in"), self.status("out")]

        becomes(remains, [], CATCH_UP_SECONDS)

    def check(self) -> None:
        self.wait_until_equal()
        spark = Spark(lake=self.catalog.url)
        assert not (found := self.differences(partial(by_duckdb, self.catalog.url))), f"DuckDB: {found}"
        found = self.differences(lambda name: spark.sql(f"SELECT * FROM lake.default.{name}"))
        assert not found, f"Spark: {found}"
        assert self.gaps_seen, "the status has shown no gap"
        assert "FAILED" not in self.status("in") + self.status("out")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("database", choices=list(SUBJECTS))
    parser.add_argument("--seconds", type=int, default=600)
    parser.add_argument("--seed", type=int, default=1)
    options = parser.parse_args()
    fire = Fire(options.database, options.seed)
    try:
        fire.burn(options.seconds)
        fire.check()
    except (AssertionError, OSError):
        print(*(worker.log() for worker in fire.workers), sep="\n\n")
        raise
    finally:
        print(", ".join(f"{count} {what}" for what, count in fire.counts.items()))
    rows = sum(len(fire.subject.rows(table)) for table in ROWS)
    print(f"{len(fire.gaps_seen)} gaps were closed, and all three readers have the database's {rows} rows")


if __name__ == "__main__":
    main()
