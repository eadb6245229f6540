"""One suite for all databases: seeded random changes of rows and definitions, while the task is killed.

At the end, a reader of each topic must have the database's rows. Only a table that has lost rows without events may
differ. It must have a gap, and a snapshot must make it equal too.

CAPTURE_SEED and CAPTURE_ROUNDS choose another run. The seed decides the changes and the faults, but not their timing.
"""

import json
import os
import random
import re
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor

from capture.servers import MySql8, MySql57, Shards
from capture.subjects import HOT_KEYS, Mongo, Rows, Sql, Subject
from harness.case import Case
from harness.databases import MariaDbWithLog, MySql, Postgres18
from harness.mongo import ReplicaSet
from harness.waiting import becomes, until

SEED = int(os.environ.get("CAPTURE_SEED", "1"))
ROUNDS = int(os.environ.get("CAPTURE_ROUNDS", "12"))
TRANSACTIONS_PER_WRITE = 15
# This table takes several batches and chunks, so faults interrupt its snapshots.
LARGE, LARGE_ROWS = "t_large", 2500
# Only this table loses rows without events.
LOSSY = "t_lossy"
NAME = "seeded"


class Seeded:
    """Discovery does not look into this class, so only the subclasses of its test case run."""

    class Suite(Case):
        def start_subject(self, chance: random.Random) -> Subject:
            raise NotImplementedError

        def setUp(self) -> None:
            self.chance = random.Random(SEED)
            self.subject = self.start_subject(random.Random(SEED))
            self.addCleanup(self.subject.kill)
            self.tables, self.requests = [LARGE, LOSSY, "t_small"], 0
            self.settings = self.subject.settings() | {"topic.prefix": "db", "incremental.snapshot.chunk.size": 200}
            # `as_today` follows the renames of columns, as that setting says.
            self.settings |= {"gaps.accept.renames": True}
            self.settings |= {f"{part}.converter": "JsonConverter" for part in ["key", "value"]}
            self.settings |= {f"{part}.converter.schemas.enable": False for part in ["key", "value"]}
            self.settings |= {"topic.creation.default.partitions": 3, "topic.creation.default.replication.factor": 1}

        def test_the_topics_end_with_the_rows_of_the_database(self) -> None:
            for table in self.tables:
                self.subject.create(table, LARGE_ROWS if table == LARGE else HOT_KEYS)
            self.worker.put(NAME, self.settings)
            until(lambda: self.copy(LARGE))
            self.run_round(self.kill_worker)
            self.wait_until_equal(self.tables)
            self.assertEqual(self.gaps(), {})

            faults: list[Callable[[], object]] = [self.kill_worker, self.restart_task, self.request_snapshot]
            faults += [self.request_snapshot, self.fall_behind, self.crash_database]
            for number in range(ROUNDS):
                if number % len(faults) == 0:
                    self.chance.shuffle(faults)
                if number == ROUNDS // 2:
                    self.tables.append("t_late")
                    self.subject.create("t_late", HOT_KEYS)
                self.run_round(faults[number % len(faults)])
            self.wait_until_equal(self.tables)
            self.assertEqual(self.gaps(), {})

            for lose in self.subject.losses(LOSSY):
                print(lose.__name__)
                lose()
                self.subject.change_rows(self.tables, TRANSACTIONS_PER_WRITE)
                self.close_gap()

        def write(self) -> None:
            self.subject.change_rows(self.tables, TRANSACTIONS_PER_WRITE)
            for _ in range(2):
                print(self.subject.change_definition(self.subject.chance.choice(self.tables)))
                self.subject.change_rows(self.tables, TRANSACTIONS_PER_WRITE)

        def run_round(self, fault: Callable[[], object]) -> None:
            print(fault.__name__)
            # These two faults write by themselves.
            if fault in [self.fall_behind, self.crash_database]:
                fault()
                return
            with ThreadPoolExecutor() as pool:
                writing = pool.submit(self.write)
                fault()
                writing.result()
            # The next fault must find a task that runs.
            self.wait_until_equal(["t_small"])

        def kill_worker(self) -> None:
            self.worker.kill()
            self.worker.start()

        def restart_task(self) -> None:
            self.worker.rest("POST", f"/{NAME}/restart?includeTasks=true")

        def request_snapshot(self, table: str = LARGE) -> None:
            self.requests += 1
            tables = f"{self.subject.namespace}.{table}"
            self.settings |= {"snapshot.request.id": self.requests, "snapshot.request.tables": tables}
            self.worker.put(NAME, self.settings)

        def fall_behind(self) -> None:
            """The task has to read changes of tables that look different by then."""
            self.worker.kill()
            self.write()
            self.worker.start()

        def crash_database(self) -> None:
            self.write()
            self.subject.crash()

        def close_gap(self) -> None:
            """Follows the manual: a snapshot closes the gap, although rows change and the worker is killed."""
            until(lambda: LOSSY in self.gaps().values() or f"{LOSSY} was replaced" in self.status())
            self.wait_until_equal([table for table in self.tables if table != LOSSY])
            self.assertLessEqual(set(self.gaps().values()), {LOSSY})
            self.request_snapshot(LOSSY)
            self.run_round(self.kill_worker)
            self.wait_until_equal(self.tables)
            becomes(self.gaps, {})
            until(lambda: "'gaps': '[]'" in str(self.worker.rest("GET", f"/{NAME}/offsets")))

        def topic(self, table: str) -> str:
            return f"db.{self.subject.namespace}.{table}"

        def copy(self, table: str) -> Rows:
            """Returns the last value of each of the topic's keys, as compaction would leave it."""
            last = dict(line.split("|", 1) for line in self.broker.consume(self.topic(table), "%k|%s"))
            rows = {key: json.loads(value)["after"] for key, value in last.items() if value.startswith("{")}
            return {
                next(iter(json.loads(key).values())): self.subject.as_today(table, row)
                for key, row in rows.items()
                if row
            }

        def wait_until_equal(self, tables: list[str]) -> None:
            def differences() -> list[str]:
                found = []
                for table, rows in expected.items():
                    copy = self.copy(table)
                    wrong = [key for key in rows.keys() | copy.keys() if rows.get(key) != copy.get(key)]
                    found += [f"{table} {key}: {rows.get(key)!s:.150} != {copy.get(key)!s:.150}" for key in wrong[:3]]
                return found and [*found, self.status()]

            expected = {table: self.subject.rows(table) for table in tables}
            becomes(differences, [], seconds=180)

        def status(self) -> str:
            return str(self.worker.rest("GET", f"/{NAME}/status")["tasks"])

        def gaps(self) -> dict[str, str]:
            """Returns the table of each gap by the gap's id."""
            return dict(re.findall(r"gap (\w{10}) in (?:\w+\.)?([\w ]+):", self.status()))


class OfPostgres(Seeded.Suite):
    def start_subject(self, chance: random.Random) -> Subject:
        return Sql(chance, Postgres18())


class OfMySql57(Seeded.Suite):
    def start_subject(self, chance: random.Random) -> Subject:
        return Sql(chance, MySql57())


class OfMySql8(Seeded.Suite):
    def start_subject(self, chance: random.Random) -> Subject:
        return Sql(chance, MySql8())


class OfMySql9(Seeded.Suite):
    def start_subject(self, chance: random.Random) -> Subject:
        return Sql(chance, MySql("--skip-performance-schema"))


class OfMariaDb(Seeded.Suite):
    def start_subject(self, chance: random.Random) -> Subject:
        return Sql(chance, MariaDbWithLog("--binlog-row-metadata=NO_LOG"))


class OfMongoDb(Seeded.Suite):
    def start_subject(self, chance: random.Random) -> Subject:
        return Mongo(chance, ReplicaSet("--setParameter=periodicNoopIntervalSecs=1"))


class OfShards(Seeded.Suite):
    def start_subject(self, chance: random.Random) -> Subject:
        return Mongo(chance, Shards())
