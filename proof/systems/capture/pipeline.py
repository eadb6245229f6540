"""A table that changes all the time, its copy in PostgreSQL by way of a topic, and the checks of both.

Each statement gives its rows a new version and notes them in `history`, in the same transaction. The copy must equal the
table, and the topic must hold exactly the noted changes: each once, and those of one row in their order.
"""

import itertools
import json
import random
import threading
import time
from collections import defaultdict
from collections.abc import Iterator
from contextlib import contextmanager, suppress

from harness.cluster import MIRROR, Broker, Settings, Worker
from harness.databases import Database, MySql
from harness.servers import Postgres
from harness.waiting import becomes, until

# Enough rows for a kill to interrupt the snapshot. The workload leaves the rows with negative ids alone.
STILL_ROWS = 15_000
DELETED = 0


class Items:
    """Every transaction begins with a change of row 0, whose version therefore tells how far a copy has come."""

    def __init__(self, database: Database | Postgres, seed: int) -> None:
        self.database, self.chance = database, random.Random(seed)
        self.is_mysql = isinstance(database, MySql)
        self.versions = itertools.count(2)
        self.extras: list[str] = []
        self.migrations = itertools.cycle([self.add_column, self.rename_column, self.add_column, self.drop_column])
        self.turn = threading.RLock()
        moment = "datetime(6)" if self.is_mysql else "timestamptz"
        rows = ",".join(f"({row}, 1)" for row in range(-STILL_ROWS, 200))
        database.sql(f"""
            CREATE TABLE items (id int PRIMARY KEY, version bigint NOT NULL, amount numeric(12,2), at {moment}, body text);
            {"" if self.is_mysql else "ALTER TABLE items ALTER body SET STORAGE EXTERNAL;"}
            CREATE TABLE history (version bigint, id int, gone int, PRIMARY KEY (version, id));
            INSERT INTO items (id, version) VALUES {rows}""")

    def update(self, condition: str, *assignments: str) -> str:
        version = next(self.versions)
        return f"""UPDATE items SET {", ".join([f"version = {version}", *assignments])} WHERE {condition};
            INSERT INTO history SELECT {version}, id, 0 FROM items WHERE {condition};"""

    def delete(self, condition: str) -> str:
        return f"""INSERT INTO history SELECT {next(self.versions)}, id, 1 FROM items WHERE {condition};
            DELETE FROM items WHERE {condition};"""

    def change_first_rows(self) -> None:
        """Changes rows that an interrupted snapshot has delivered already."""
        with self.turn:
            changes = self.update("id = 0") + self.delete(f"id = {-STILL_ROWS}") + self.update(f"id = {1 - STILL_ROWS}")
            self.database.sql(f"BEGIN; {changes} COMMIT")

    def transaction(self) -> str:
        new, changed, gone = (self.chance.randrange(1, 500) for _ in range(3))
        text = "BEGIN;" + self.update("id = 0")
        version, body = next(self.versions), f"repeat('{new}', {self.chance.choice([1, 1, 1, 1000])})"
        rows = ",".join(f"({row}, {version}, {body})" for row in range(new, new + 6))
        text += f"INSERT INTO items (id, version, body) VALUES {rows} "
        text += "ON DUPLICATE KEY UPDATE id = id;" if self.is_mysql else "ON CONFLICT DO NOTHING;"
        text += f"INSERT INTO history SELECT version, id, 0 FROM items WHERE id > 0 AND version = {version};"
        values = [f"amount = {self.chance.uniform(-1000, 1000):.2f}", "at = current_timestamp(6)"]
        values += [f"{name} = {self.chance.randrange(1000)}" for name in self.extras]
        text += self.update(f"id BETWEEN {changed} AND {changed + 9}", *values)
        text += self.delete(f"id BETWEEN {gone} AND {gone + 3}")
        return text + ("DO sleep(0.1);" if self.is_mysql else "SELECT pg_sleep(0.1);")

    def write(self, count: int) -> None:
        """Commits this many transactions, and rolls one more back."""
        with self.turn:
            endings = self.chance.sample(["COMMIT;"] * count + ["ROLLBACK;"], count + 1)
            self.database.sql("".join(self.transaction() + ending for ending in endings))

    def keep_writing(self) -> None:
        while True:
            with suppress(OSError):
                self.write(9)
            time.sleep(0.5)

    def migrate(self) -> str:
        with self.turn:
            statements = next(self.migrations)()
            self.database.sql(statements)
            return statements.partition(";")[0]

    def add_column(self) -> str:
        self.extras.append(f"extra_{next(self.versions)}")
        return f"ALTER TABLE items ADD {self.extras[-1]} int{' AFTER id' if self.is_mysql else ''}"

    def drop_column(self) -> str:
        return f"ALTER TABLE items DROP COLUMN {self.extras.pop(0)}"

    def rename_column(self) -> str:
        """The copy sees a new column, so the rows that have a value in it are written again."""
        old, self.extras[-1] = self.extras[-1], f"extra_{next(self.versions)}"
        rewrite = self.update("id = 0") + self.update(f"{self.extras[-1]} IS NOT NULL")
        return f"ALTER TABLE items RENAME COLUMN {old} TO {self.extras[-1]}; BEGIN; {rewrite} COMMIT"

    def rows(self, database: Database | Postgres) -> set[str]:
        moment = "unix_timestamp(at)" if isinstance(database, MySql) else "extract(epoch FROM at)"
        values = ["id", "version", "amount", f"round({moment} * 1000000)", "body", *self.extras]
        columns = ", ".join(f"CASE WHEN {it} IS NULL THEN '-' ELSE concat({it}) END" for it in values)
        return set(database.sql(f"SELECT {columns} FROM items").splitlines())

    def history(self) -> list[tuple[int, int, int]]:
        lines = self.database.sql("SELECT version, id, gone FROM history ORDER BY version").splitlines()
        return [(int(version), int(row), int(gone)) for version, row, gone in (line.split("|") for line in lines)]


class Pipeline:
    """Two workers run the source `in` and the sink `out`."""

    def __init__(self, items: Items, broker: Broker, source: Settings, is_exactly_once: bool) -> None:
        self.items, self.broker, self.is_exactly_once = items, broker, is_exactly_once
        self.target, self.topic = Postgres(), f"db.{source['table.include.list']}"
        broker.tool("topic", "create", self.topic, "--partitions", 3)
        support = f"exactly.once.source.support={'enabled' if is_exactly_once else 'disabled'}"
        self.workers = [Worker(broker, support, "consumer.isolation.level=read_committed") for _ in range(2)]
        self.worker = self.workers[0]
        sink = {"topics": self.topic, "connection.url": self.target.url, "table.name.format": "items", "tasks.max": 2}
        self.worker.put("out", MIRROR, sink)
        self.worker.put("in", source)
        self.wait_for_a_record()

    def wait_for_a_record(self) -> None:
        until(lambda: self.broker.tool("consume", self.topic, "--until-end", "--read-committed", "-n1"))

    @contextmanager
    def without_workers(self) -> Iterator[None]:
        for worker in self.workers:
            worker.kill()
        yield
        for worker in self.workers:
            worker.start()

    def wait_for_copy(self) -> None:
        """Waits until the copy has a transaction that begins now."""
        self.items.write(1)
        query = "SELECT version FROM items WHERE id = 0"
        version = int(self.items.database.sql(query))
        until(lambda: int(self.target.sql(query) or 0), lambda copied: copied >= version, seconds=180)

    def check(self) -> str:
        with self.items.turn:
            self.wait_for_copy()
            # The first transaction may be part of a snapshot. The second one is streamed.
            self.wait_for_copy()
            rows = self.items.rows(self.items.database)
            becomes(lambda: sorted(row[:80] for row in rows ^ self.items.rows(self.target))[:10], [])
            return f"the tables are equal; {self.check_topic()}"

    def check_topic(self) -> str:
        reads: list[tuple[int, int]] = []
        changes: dict[int, list[int]] = defaultdict(list)
        for line in self.broker.consume(self.topic):
            if line.startswith("{"):
                event = json.loads(line.partition(',"payload":')[2][:-1])
                if event["op"] == "r":
                    reads.append((event["after"]["id"], event["after"]["version"]))
                elif event["op"] == "d":
                    changes[event["before"]["id"]].append(DELETED)
                else:
                    changes[event["after"]["id"]].append(event["after"]["version"])
        history, first = self.items.history(), min(changes[0])
        # The snapshot may be newer than the beginning of the stream, and never older.
        before = max((version for version, row, _ in history if row == 0 and version < first), default=1)
        assert before <= max(version for row, version in reads if row == 0), "there is a gap behind the snapshot"
        noted: dict[int, list[int]] = defaultdict(list)
        for version, row, gone in history:
            if version >= first:
                noted[row].append(DELETED if gone else version)
        for row in {*noted, *changes}:
            sent = iter(changes[row])
            is_right = changes[row] == noted[row] if self.is_exactly_once else all(it in sent for it in noted[row])
            assert is_right, f"row {row} had the versions {noted[row]}, and the topic has {changes[row]}"
        count, rows = sum(map(len, noted.values())), len(dict(reads))
        # An interrupted snapshot of MySQL is read again from its start; one of PostgreSQL continues.
        may_repeat = self.items.is_mysql or not self.is_exactly_once
        assert may_repeat or rows == len(reads), f"the snapshot sent {len(reads) - rows} rows twice"
        duplicates = sum(map(len, changes.values())) - count + len(reads) - rows
        return f"{rows} rows from a snapshot, {count} changes, {duplicates} duplicates"

    def describe(self) -> str:
        status = json.dumps(self.worker.rest("GET", "?expand=status")) if self.worker.process.poll() is None else ""
        return "\n\n".join([*(worker.log() for worker in self.workers), status])
