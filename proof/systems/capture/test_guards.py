"""The guards of change capture. `Guards` runs against every database, and the other classes add what only one can do."""

import json
import os
import re
import signal
import subprocess
import threading
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from functools import partial
from typing import Any, ClassVar

from pymongo import MongoClient

from capture.servers import MySql57, Shards, name_server
from harness.case import Case
from harness.cluster import Settings, Worker
from harness.databases import Database, MariaDbWithLog, MySql, Postgres18
from harness.launcher import KLAMM, http
from harness.mongo import ReplicaSet
from harness.servers import PASSWORD
from harness.waiting import becomes, until

GOES_ON = {"event.processing.failure.handling.mode": "warn"}
OVERRIDES = "snapshot.select.statement.overrides"


class Captured(Case):
    """A connector NAME captures the tables that begin with NAME, into the topics `NAME.test.TABLE`."""

    namespace = "test"
    key = "id"
    include_list = "table.include.list"

    def settings(self, name: str) -> dict[str, object]:
        raise NotImplementedError

    def create(self, table: str) -> None:
        raise NotImplementedError

    def insert(self, table: str, key: int) -> None:
        raise NotImplementedError

    def put(self, name: str, settings: Settings | None = None) -> None:
        self.worker.put(name, self.settings(name), settings or {})

    def start(self, name: str, settings: Settings | None = None) -> None:
        """Captures a new table with the rows 1 and 2, of which the second has come in the stream."""
        self.create(name)
        self.insert(name, 1)
        self.put(name, settings)
        self.has(name, [1])
        self.insert(name, 2)
        self.has(name, [1, 2])

    def topic(self, table: str) -> str:
        return f"{table.partition('_')[0]}.{self.namespace}.{table}"

    def rows(self, table: str) -> dict[int, Any]:
        """Returns the rows that a reader of the topic ends with."""
        records = [line.split("|", 1) for line in self.broker.consume(self.topic(table), "%k|%s")]
        events = [[json.loads(it)["payload"] for it in record] for record in records if record[1].startswith("{")]
        rows = {(event["after"] or event["before"] or key)[self.key]: event["after"] for key, event in events}
        return {key: row for key, row in rows.items() if row}

    def has(self, table: str, keys: list[int]) -> None:
        becomes(lambda: sorted(self.rows(table)), keys)

    @contextmanager
    def stopped(self, name: str) -> Iterator[None]:
        self.worker.rest("PUT", f"/{name}/stop")
        self.worker.shows(name, "[]")
        yield
        self.worker.rest("PUT", f"/{name}/resume")

    def status(self, name: str) -> str:
        return str(self.worker.rest("GET", f"/{name}/status")["tasks"])

    def halts(self, name: str, words: str) -> None:
        self.worker.shows(name, words)
        until(lambda: f"task {name}-0 failed and waits for a restart" in self.worker.log())

    def metric(self, name: str, metric: str) -> float | None:
        page = http("GET", f"http://{self.worker.address}/metrics")[1]
        found = re.search(rf'^kafka_connect_source_task_{metric}{{connector="{name}".*}} (.*)$', page, re.MULTILINE)
        return float(found[1]) if found else None

    def gaps(self, name: str) -> dict[str, str]:
        """Returns the ids of the gaps by their tables."""
        return {table: gap for gap, table in re.findall(r"gap (\w{10}) in \w+\.(\w+):", self.status(name))}


class Guards:
    """Discovery does not look into this class, so only the subclasses of its test case run."""

    class OfAll(Captured):
        # The settings with which `empty` does not halt the task.
        tolerant: ClassVar[Settings] = {}
        # The `before` of the delete that a snapshot sends for row 1.
        lost_row: ClassVar[object] = {"id": 1, "v": None}

        def empty(self, table: str) -> None:
            """Removes all rows without an event for any."""
            raise NotImplementedError

        def delete(self, table: str, key: int) -> None:
            raise NotImplementedError

        def drop(self, table: str) -> None:
            raise NotImplementedError

        def rename(self, table: str, name: str) -> None:
            raise NotImplementedError

        def test_a_row_that_is_deleted_after_a_kill_at_the_first_rows_leaves_the_topic(self) -> None:
            self.create("early")
            self.insert("early", 1)
            self.insert("early", 2)
            topics = [f"{part}.storage.topic=early-{part}" for part in ["config", "offset", "status"]]
            worker = Worker(self.broker, "group.id=early", "offset.flush.interval.ms=3600000", *topics)
            self.addCleanup(worker.kill)
            worker.put("early", self.settings("early"))
            self.has("early", [1, 2])
            worker.kill()
            self.delete("early", 1)
            worker.start()
            self.has("early", [2])

        def test_a_dropped_and_a_renamed_table_are_gaps(self) -> None:
            for table in ["went_dropped", "went_renamed"]:
                self.create(table)
                self.insert(table, 1)
            self.start("went", self.tolerant)
            self.drop("went_dropped")
            self.rename("went_renamed", "away")
            becomes(lambda: set(self.gaps("went")), {"went_dropped", "went_renamed"})
            self.put("went", {**self.tolerant, "gaps.accept.tables": ".*"})
            until(lambda: "'gaps': '[]'" in str(self.worker.rest("GET", "/went/offsets")))

        def test_each_signal_from_a_topic_is_obeyed_once(self) -> None:
            def signal(key: str, table: str) -> None:
                data = {"type": "INCREMENTAL", "data-collections": [f"{self.namespace}.{table}"]}
                self.broker.produce("asked-signal", f"{key}|{json.dumps({'type': 'execute-snapshot', 'data': data})}")

            def reads(table: str) -> int:
                return sum(event["op"] == "r" for event in self.broker.events(self.topic(table)))

            self.create("asked_later")
            self.insert("asked_later", 1)
            channel = {"signal.enabled.channels": "kafka", "signal.kafka.bootstrap.servers": self.broker.address}
            self.start("asked", {**channel, "incremental.snapshot.chunk.size": 1})
            self.worker.shows("asked", "signals cannot be read from the topic asked-signal")
            signal("another", "asked")
            signal("asked", "asked")
            becomes(lambda: reads("asked"), 3)
            self.broker.produce("asked-signal", "asked|no JSON")
            self.worker.shows("asked", "the signal at offset 2")
            with self.stopped("asked"):
                signal("asked", "asked_later")
            becomes(lambda: reads("asked_later"), 2)
            self.assertEqual(reads("asked"), 3)
            self.broker.tool("topic", "delete", "asked-signal", "--yes")
            signal("asked", "asked_later")
            becomes(lambda: reads("asked_later"), 3)

        def test_a_gap_outlasts_a_restart_and_ends_when_it_is_accepted(self) -> None:
            self.start("gap", self.tolerant)
            self.assertEqual(self.metric("gap", "gaps"), 0)
            self.empty("gap")
            self.insert("gap", 3)
            self.has("gap", [1, 2, 3])
            gaps = until(lambda: self.gaps("gap"))
            # A later event takes the stored position past the gap, so the log does not bring it again.
            self.insert("gap", 4)
            self.has("gap", [1, 2, 3, 4])
            with self.stopped("gap"):
                self.insert("gap", 5)
            self.has("gap", [1, 2, 3, 4, 5])
            becomes(lambda: (self.gaps("gap"), self.metric("gap", "gaps")), (gaps, 1))
            self.put("gap", {**self.tolerant, "gaps.accept.list": gaps["gap"]})
            becomes(lambda: (self.gaps("gap"), self.metric("gap", "gaps")), ({}, 0))
            until(lambda: "'gaps': '[]'" in str(self.worker.rest("GET", "/gap/offsets")))

        def request_snapshot(self, name: str, settings: Settings) -> None:
            request = {"snapshot.request.id": 1, "snapshot.request.tables": f"{self.namespace}.{name}"}
            self.put(name, {**self.tolerant, **request, "incremental.snapshot.chunk.size": 1, **settings})

        def tombstones(self, name: str) -> list[tuple[int, int]]:
            """Returns the partition and the key of each."""
            records = [line.split("|", 2) for line in self.broker.consume(self.topic(name), "%p|%k|%s")]
            empty = [(partition, key) for partition, key, value in records if not value.startswith("{")]
            return sorted((int(partition), json.loads(key)["payload"][self.key]) for partition, key in empty)

        def gap_findings(self, name: str) -> list[str]:
            done = subprocess.run(
                [KLAMM, "doctor", "--json", "-b", self.broker.address], capture_output=True, check=False
            )
            findings = [it for it in json.loads(done.stdout)["findings"] if it["check"] == "capture-gap"]
            return [it["why"] for it in findings if f"connector {name} has" in it["what"]]

        def test_a_snapshot_closes_a_gap_and_deletes_only_the_rows_that_are_gone(self) -> None:
            self.start("closed", self.tolerant)
            self.empty("closed")
            self.insert("closed", 2)
            self.insert("closed", 3)
            self.has("closed", [1, 2, 3])
            self.assertIn("Request a snapshot", until(lambda: self.gap_findings("closed"))[0])
            # The present rows move to other partitions, and the tombstone must go to that of the old row.
            self.broker.tool("topic", "alter", self.topic("closed"), "--partitions", 5)
            self.request_snapshot("closed", {})
            becomes(lambda: self.tombstones("closed"), [(0, 1)])
            becomes(lambda: (self.gaps("closed"), self.metric("closed", "gaps")), ({}, 0))
            becomes(lambda: self.gap_findings("closed"), [])
            self.assertEqual(self.tombstones("closed"), [(0, 1)])
            [delete] = [event for event in self.broker.events(self.topic("closed")) if event["op"] == "d"]
            self.assertEqual((delete["before"], delete["after"]), (self.lost_row, None))

        def test_a_gap_shows_while_its_connector_has_no_running_task(self) -> None:
            def shown() -> tuple[bool, float | None]:
                return any("gap " in why for why in self.gap_findings("rests")), self.metric("rests", "gaps")

            self.start("rests", self.tolerant)
            self.empty("rests")
            until(lambda: self.gaps("rests"))
            self.worker.rest("PUT", "/rests/pause")
            self.worker.shows("rests", "PAUSED")
            self.worker.stop()
            self.worker.start()
            becomes(shown, (True, 1))
            with self.stopped("rests"):
                becomes(shown, (True, 1))
                self.worker.rest("DELETE", "/rests/offsets")
                becomes(shown, (False, None))

        def test_a_deleted_topic_is_a_gap_that_no_snapshot_closes(self) -> None:
            self.start("cleared")
            until(lambda: "'topics'" in str(self.worker.rest("GET", "/cleared/offsets")))
            with self.stopped("cleared"):
                self.broker.tool("topic", "delete", self.topic("cleared"), "--yes")
                self.insert("cleared", 3)
            self.request_snapshot("cleared", {})
            self.has("cleared", [1, 2, 3])
            self.worker.shows("cleared", f"its topic {self.topic('cleared')} was deleted")
            self.assertIn("Bring the downstream systems up to date", self.status("cleared"))

        def forget_position(self, name: str) -> None:
            self.worker.rest("DELETE", f"/{name}/offsets")

        def test_a_reset_of_the_offsets_is_a_gap_whose_rows_a_snapshot_deletes(self) -> None:
            self.start("again")
            with self.stopped("again"):
                self.delete("again", 1)
                self.insert("again", 3)
                self.forget_position("again")
            self.has("again", [1, 2, 3])
            self.worker.shows("again", "in all tables: the offsets were reset")
            self.request_snapshot("again", {})
            self.has("again", [2, 3])

        def test_a_table_that_was_left_out_for_a_while_is_a_gap(self) -> None:
            for table in ["back_old", "back_new"]:
                self.create(table)
                self.insert(table, 1)

            def include(pattern: str) -> Settings:
                return {self.include_list: f"{self.namespace}.{pattern}"}

            self.start("back", include("back(_old)?"))
            self.has("back_old", [1])
            with self.stopped("back"):
                self.put("back", include("back"))
            self.delete("back_old", 1)
            self.insert("back", 3)
            self.has("back", [1, 2, 3])
            with self.stopped("back"):
                self.put("back")
            self.has("back_new", [1])
            becomes(lambda: list(self.gaps("back")), ["back_old"])
            self.put("back", {"snapshot.request.id": 1, "snapshot.request.tables": f"{self.namespace}.back_old"})
            becomes(lambda: (self.rows("back_old"), self.gaps("back")), ({}, {}))

        def test_a_snapshot_deletes_nothing_without_proof_and_leaves_its_gap_open(self) -> None:
            router = {
                "transforms": "r",
                "transforms.r.type": "org.apache.kafka.connect.transforms.RegexRouter",
                "transforms.r.regex": "(.*)",
            }
            reasons: dict[str, tuple[Settings, str]] = {
                "routed": ({**router, "transforms.r.replacement": "$1-new"}, "has transforms"),
                "bare": ({"tombstones.on.delete": False}, "sends no tombstones"),
                "expired": ({}, "no longer has its oldest records"),
                "shared": ({}, "1 of the keys"),
            }
            for name, (settings, reason) in reasons.items():
                self.start(name, self.tolerant)
                self.empty(name)
                self.insert(name, 2)
                until(partial(self.gaps, name))
                if name == "expired":
                    self.broker.tool("topic", "delete-records", self.topic(name), "--before=1", "--execute", "--yes")
                if name == "shared":
                    first = self.broker.consume(self.topic(name), "%k|%s")[0]
                    self.broker.produce(self.topic(name), first.replace('"name":"shared"', '"name":"another"'))
                self.request_snapshot(name, settings)
                self.worker.shows(name, reason)
                self.assertEqual((list(self.gaps(name)), self.tombstones(name)), ([name], []))
                self.worker.rest("DELETE", f"/{name}")

        def test_the_lag_grows_while_the_task_cannot_read_and_falls_when_it_is_idle(self) -> None:
            def lag() -> float:
                return self.metric("lags", "lag_seconds") or 0

            self.start("lags")
            until(lambda: self.metric("lags", "lag_seconds") is not None)
            self.freeze(True)
            try:
                peak = until(lag, lambda seconds: seconds > 12)
            finally:
                self.freeze(False)
            until(lag, lambda seconds: seconds < peak)

        def freeze(self, is_frozen: bool) -> None:
            raise NotImplementedError

        def test_two_tables_never_share_a_topic(self) -> None:
            self.start("twins")
            for table, key in [("twins_客户", 1), ("twins_订单", 2)]:
                self.create(table)
                self.insert(table, key)
                self.has("twins___", [1])
            self.worker.shows("twins", "would share")
            with self.stopped("twins"):
                self.insert("twins_订单", 3)
            self.worker.shows("twins", "would share")
            self.has("twins___", [1])

    class OfSql(OfAll):
        db: Database
        # A statement that locks a table against all readers, and one that waits.
        lock: str
        sleep: str
        drop_key: str

        def settings(self, name: str) -> dict[str, object]:
            login = {"hostname": "127.0.0.1", "port": self.db.port, "user": "test", "password": PASSWORD}
            chosen = {"topic.prefix": name, "table.include.list": f"{self.namespace}.{name}(_.+)?"}
            return {**chosen, **{f"database.{key}": value for key, value in login.items()}}

        def create(self, table: str) -> None:
            self.db.sql(f"CREATE TABLE {table} (id int PRIMARY KEY, v int)")

        def insert(self, table: str, key: int) -> None:
            self.db.sql(f"INSERT INTO {table} (id) VALUES ({key})")

        def empty(self, table: str) -> None:
            self.db.sql(f"TRUNCATE {table}")

        def delete(self, table: str, key: int) -> None:
            self.db.sql(f"DELETE FROM {table} WHERE id = {key}")

        def drop(self, table: str) -> None:
            self.db.sql(f"DROP TABLE {table}")

        def rename(self, table: str, name: str) -> None:
            self.db.sql(f"ALTER TABLE {table} RENAME TO {name}")

        def freeze(self, is_frozen: bool) -> None:
            children = subprocess.run(["pgrep", "-P", str(self.db.process.pid)], capture_output=True, check=False)
            for process in [self.db.process.pid, *map(int, children.stdout.split())]:
                with suppress(ProcessLookupError):
                    os.kill(process, signal.SIGSTOP if is_frozen else signal.SIGCONT)

        @contextmanager
        def holding(self, statements: str) -> Iterator[None]:
            """Keeps a session open that has run these statements."""

            def hold() -> None:
                with suppress(OSError):
                    self.db.sql(f"{statements}; SELECT {self.sleep}(600)")

            holder = threading.Thread(target=hold)
            holder.start()
            session = until(self.sleeper)
            try:
                yield
            finally:
                self.end_session(session)
                holder.join()

        def sleeper(self) -> str:
            raise NotImplementedError

        def end_session(self, session: str) -> None:
            raise NotImplementedError

        def test_another_key_is_a_gap_also_if_it_came_while_the_task_was_stopped(self) -> None:
            self.start("keyed")
            self.insert("keyed", 3)
            self.has("keyed", [1, 2, 3])
            until(lambda: "'keys'" in str(self.worker.rest("GET", "/keyed/offsets")))
            with self.stopped("keyed"):
                self.db.sql(f"UPDATE keyed SET v = 0; ALTER TABLE keyed {self.drop_key}, ADD PRIMARY KEY (id, v)")
                self.db.sql("DELETE FROM keyed WHERE id = 1")
            self.worker.shows("keyed", "keyed: its key has become (id, v)")

        # Clauses of ALTER TABLE for a table with `v numeric(9,2)`, by whether they change the existing rows.
        changing: ClassVar[list[str]]
        keeping: ClassVar[list[str]]

        def test_a_definition_that_changes_values_is_a_gap_that_a_snapshot_closes(self) -> None:
            changing = {f"valued_c{n}": it for n, it in enumerate(["ADD w int DEFAULT 7", *self.changing])}
            keeping = {f"valued_k{n}": it for n, it in enumerate(["ADD w int", "DROP n", *self.keeping])}
            for table in changing | keeping:
                self.db.sql(f"CREATE TABLE {table} (id int PRIMARY KEY, v numeric(9,2), n int)")
                self.db.sql(f"INSERT INTO {table} VALUES (1, 1.25, 1)")
            self.start("valued")
            self.db.sql("ALTER TABLE valued_c0 ADD w int DEFAULT 7")
            becomes(lambda: list(self.gaps("valued")), ["valued_c0"])
            with self.stopped("valued"):
                for table, clause in list((changing | keeping).items())[1:]:
                    self.db.sql(f"ALTER TABLE {table} {clause}")
                self.insert("valued", 3)
            self.has("valued", [1, 2, 3])
            becomes(lambda: set(self.gaps("valued")), set(changing))
            self.put("valued", {"snapshot.request.id": 1, "snapshot.request.tables": f"{self.namespace}.valued_c.*"})
            becomes(lambda: (self.rows("valued_c0")[1].get("w"), self.gaps("valued")), (7, {}))

        def test_the_lag_in_bytes_grows_in_a_pause_and_falls_after_it(self) -> None:
            def lag() -> float:
                return self.metric("bytes", "lag_bytes") or 0

            self.db.sql("CREATE TABLE bytes_t (id int PRIMARY KEY, body text)")
            self.start("bytes")
            self.worker.rest("PUT", "/bytes/pause")
            self.worker.shows("bytes", "PAUSED")
            self.db.sql("".join(self.thousand_rows(first) for first in range(0, 20_000, 1000)))
            until(lag, lambda size: size > 1_000_000)
            self.worker.rest("PUT", "/bytes/resume")
            until(lag, lambda size: size < 100_000, seconds=180)

        def thousand_rows(self, first: int) -> str:
            return f"INSERT INTO bytes_t VALUES {','.join(f'({first + n}, repeat(concat({n}), 60))' for n in range(1000))};"

        def test_a_newly_included_table_is_read_with_its_own_query(self) -> None:
            self.create("own_late")
            self.db.sql("INSERT INTO own_late VALUES (1, 1), (2, 0), (3, 1)")
            self.start("own", {"table.include.list": f"{self.namespace}.own"})
            table = f"{self.namespace}.own_late"
            query = {OVERRIDES: table, f"{OVERRIDES}.{table}": f"SELECT * FROM {table} WHERE v = 1"}
            self.put("own", {**query, "incremental.snapshot.chunk.size": 1})
            self.has("own_late", [1, 3])

        def test_a_locked_table_holds_no_other_back(self) -> None:
            self.create("locks_held")
            self.insert("locks_held", 1)
            self.db.sql("CREATE TABLE signals (id varchar(42) PRIMARY KEY, type varchar(32), data text)")
            self.start("locks", {"signal.data.collection": f"{self.namespace}.signals"})
            request = json.dumps({"data-collections": [f"{self.namespace}.locks_held"]})
            with self.holding(self.lock.format("locks_held")):
                self.db.sql(f"INSERT INTO signals VALUES ('1', 'execute-snapshot', '{request}')")
                self.insert("locks", 3)
                self.has("locks", [1, 2, 3])
                self.worker.shows("locks", "snapshot of")
            becomes(lambda: len(self.broker.events(self.topic("locks_held"))), 2)

        def test_a_null_in_a_column_with_a_default_is_kept_or_warned_of(self) -> None:
            self.db.sql("CREATE TABLE nulls (id int PRIMARY KEY, v int DEFAULT 7); INSERT INTO nulls VALUES (1, NULL)")
            self.put("nulls")
            self.worker.shows("nulls", "replace.null.with.default=false")
            self.worker.put("kept", self.settings("nulls"), self.own_class, {"topic.prefix": "kept"})
            events = until(lambda: self.broker.events(f"kept.{self.namespace}.nulls"))
            self.assertEqual(events[0]["after"], {"id": 1, "v": None})

        own_class: Settings


class OfPostgres(Guards.OfSql):
    namespace = "public"
    lock = "BEGIN; LOCK TABLE {}"
    sleep = "pg_sleep"
    drop_key = "DROP CONSTRAINT keyed_pkey"
    own_class: ClassVar = {"connector.class": "postgres-source", "slot.name": "kept", "publication.name": "kept"}
    changing: ClassVar = [
        "ALTER v TYPE numeric(9,1)",
        "ALTER n TYPE int USING n * 100",
        "ADD w serial",
        "ADD w float DEFAULT random()",
        "DROP n, ADD n int",
        "RENAME n TO m",
    ]
    keeping: ClassVar = [
        "ALTER v TYPE numeric(12,2)",
        "ALTER n TYPE bigint",
        "ALTER n SET DEFAULT 5, ADD w int; ALTER TABLE valued_k4 ALTER w SET DEFAULT 5",
        "ALTER n SET NOT NULL; COMMIT; CLUSTER valued_k5 USING valued_k5_pkey",
    ]

    @classmethod
    def setUpClass(cls) -> None:
        super().setUpClass()
        cls.db = Postgres18()
        cls.addClassCleanup(cls.db.kill)

    def settings(self, name: str) -> dict[str, object]:
        own = {"database.dbname": "test", "slot.name": name, "publication.name": name}
        return super().settings(name) | own | {"connector.class": "io.debezium.connector.postgresql.PostgresConnector"}

    def sleeper(self) -> str:
        return self.db.sql("SELECT pid FROM pg_stat_activity WHERE wait_event = 'PgSleep'")

    def end_session(self, session: str) -> None:
        self.db.sql(f"SELECT pg_terminate_backend({session})")

    def forget_position(self, name: str) -> None:
        until(lambda: self.db.admin(f"SELECT 1, pg_drop_replication_slot('{name}')"))
        super().forget_position(name)

    def test_a_renamed_label_a_dropped_partition_and_a_wider_integer_are_noticed(self) -> None:
        self.db.sql("""CREATE TYPE mood AS ENUM ('a'); CREATE TYPE size AS ENUM ('s');
            CREATE TABLE quiet_moods (id int PRIMARY KEY, moods mood[]); CREATE TABLE quiet_sizes (id int PRIMARY KEY, s size);
            INSERT INTO quiet_moods VALUES (1, '{a}'); INSERT INTO quiet_sizes VALUES (1, 's')""")
        for table in ["quiet_parts", "quiet_filled", "quiet_grown"]:
            self.db.sql(f"""CREATE TABLE {table} (id int PRIMARY KEY) PARTITION BY LIST (id);
                CREATE TABLE one_{table} PARTITION OF {table} FOR VALUES IN (1); INSERT INTO {table} VALUES (1)""")
        self.start("quiet", {"publish.via.partition.root": True})
        self.db.sql("""ALTER TYPE mood RENAME VALUE 'a' TO 'b'; ALTER TYPE size ADD VALUE 'm'; DROP TABLE one_quiet_parts;
            ALTER TABLE quiet_filled ADD w int DEFAULT 1; ALTER TABLE quiet ALTER v TYPE bigint USING 5;
            CREATE TABLE two_quiet_grown PARTITION OF quiet_grown FOR VALUES IN (2)""")
        self.worker.shows("quiet", "public.quiet was rewritten while the definition of v changed")
        becomes(lambda: set(self.gaps("quiet")), {"quiet_moods", "quiet_parts", "quiet_filled"})

    def test_a_publication_without_deletes_is_a_gap_unless_they_are_skipped(self) -> None:
        self.start("partly")
        self.start("meant", {"skipped.operations": "d"})
        for name in ["partly", "meant"]:
            self.db.sql(f"ALTER PUBLICATION {name} SET (publish = 'insert, update')")
        self.worker.shows("partly", 'in all tables: the publication "partly" does not publish delete, truncate')
        self.worker.shows("meant", "does not publish truncate")
        self.assertEqual(self.metric("meant", "gaps"), 0)

    def test_a_slot_that_the_server_invalidates_in_a_pause_halts_the_task(self) -> None:
        def invalidate() -> str:
            self.db.admin("SELECT pg_logical_emit_message(false, 'x', ''); SELECT pg_switch_wal()")
            self.db.admin("CHECKPOINT")
            return self.db.admin("SELECT wal_status FROM pg_replication_slots WHERE slot_name = 'lapsed'")

        self.start("lapsed")
        self.worker.rest("PUT", "/lapsed/pause")
        self.worker.shows("lapsed", "PAUSED")
        self.delete("lapsed", 1)
        for statement in ["SELECT pg_reload_conf()", "ALTER SYSTEM RESET max_slot_wal_keep_size"]:
            self.addCleanup(self.db.admin, statement)
        self.db.admin("ALTER SYSTEM SET max_slot_wal_keep_size = 0")
        self.db.admin("SELECT pg_reload_conf()")
        becomes(invalidate, "lost")
        self.worker.rest("PUT", "/lapsed/resume")
        self.halts("lapsed", "has invalidated the replication slot")

    def test_a_replaced_table_that_is_read_again_by_itself_is_a_gap(self) -> None:
        self.db.admin("CREATE PUBLICATION whole FOR ALL TABLES")
        self.addCleanup(self.db.admin, "DROP PUBLICATION whole")
        self.start("whole")
        self.db.sql("BEGIN; DROP TABLE whole; CREATE TABLE whole (id int PRIMARY KEY); COMMIT")
        self.worker.shows("whole", "public.whole: the table was replaced")

    def test_a_value_that_cannot_be_sent_halts_the_task_and_is_kept(self) -> None:
        self.db.sql("CREATE TABLE nan_b (id int PRIMARY KEY, v numeric(9,2))")
        strict = {"event.converting.failure.handling.mode": "fail"}
        self.start("nan", strict)
        self.db.sql("INSERT INTO nan_b VALUES (1, 'NaN'); INSERT INTO nan VALUES (3)")
        self.halts("nan", "has kept its position")
        self.put("nan", {**strict, "decimal.handling.mode": "string"})
        self.has("nan_b", [1])
        self.has("nan", [1, 2, 3])


class OfMySql(Guards.OfSql):
    """Without GTIDs, as MySQL 8 comes."""

    lock = "LOCK TABLES {} WRITE"
    sleep = "SLEEP"
    drop_key = "DROP PRIMARY KEY"
    own_class: ClassVar = {"connector.class": "mysql-source"}
    changing: ClassVar = [
        "MODIFY v numeric(9,1)",
        "ADD w int NOT NULL",
        "ADD w int AS (n + 1)",
        "DROP n, ADD n int",
        "CHANGE n m int",
    ]
    keeping: ClassVar = ["MODIFY v numeric(12,3)", "CHANGE n n bigint NOT NULL", "ALTER n SET DEFAULT 5, FORCE"]

    @classmethod
    def server(cls) -> MySql:
        return MySql("--binlog-row-metadata=MINIMAL", "--skip-performance-schema", "--gtid-mode=OFF")

    @classmethod
    def setUpClass(cls) -> None:
        super().setUpClass()
        cls.db = cls.server()
        cls.addClassCleanup(cls.db.kill)

    def settings(self, name: str) -> dict[str, object]:
        return super().settings(name) | {"connector.class": "io.debezium.connector.mysql.MySqlConnector"}

    def sleeper(self) -> str:
        return self.db.admin("SELECT id FROM information_schema.processlist WHERE state = 'User sleep'")

    def end_session(self, session: str) -> None:
        self.db.admin(f"KILL {session}")

    def test_a_change_without_its_row_halts_the_task_until_a_setting_stops_its_table(self) -> None:
        self.create("image_bad")
        self.insert("image_bad", 1)
        self.insert("image_bad", 2)
        self.start("image")
        self.db.admin("SET binlog_row_image = MINIMAL; UPDATE image_bad SET v = 2")
        self.insert("image", 3)
        self.halts("image", "has kept its position")
        self.has("image", [1, 2])
        self.put("image", GOES_ON)
        self.has("image", [1, 2, 3])
        becomes(lambda: self.metric("image", "gaps"), 1)
        self.delete("image_bad", 2)
        self.put("image", {**GOES_ON, "snapshot.request.id": 1, "snapshot.request.tables": "test.image_bad"})
        becomes(lambda: self.rows("image_bad"), {1: {"id": 1, "v": 2}})
        becomes(lambda: self.metric("image", "gaps"), 0)

    def test_a_snapshot_at_each_start_that_skips_changes_is_a_gap(self) -> None:
        self.start("always", {"snapshot.mode": "always"})
        self.assertEqual(self.metric("always", "gaps"), 0)
        with self.stopped("always"):
            self.delete("always", 1)
        self.worker.shows("always", "in all tables: snapshot.mode=always has skipped")

    def test_a_logged_statement_that_only_reads_a_table_does_not_halt_the_task(self) -> None:
        self.db.sql("CREATE TABLE stats (id int PRIMARY KEY, n int); INSERT INTO stats VALUES (1, 0)")
        self.start("joined")
        self.db.admin("SET binlog_format = STATEMENT; UPDATE stats JOIN joined USING (id) SET n = 1")
        self.insert("joined", 3)
        self.has("joined", [1, 2, 3])

    def test_a_table_that_is_swapped_in_during_the_first_snapshot_is_read_again(self) -> None:
        for table in ["swap", "swap_t", "ghost"]:
            self.create(table)
        self.db.sql("INSERT INTO swap (id) VALUES (1); INSERT INTO swap_t (id) VALUES (1), (2), (3)")
        query = "SELECT * FROM test.swap WHERE GET_LOCK('swap', 600)"
        with self.holding("DO GET_LOCK('swap', 0)"):
            self.put("swap", {OVERRIDES: "test.swap", f"{OVERRIDES}.test.swap": query})
            until(lambda: self.db.admin("SELECT id FROM information_schema.processlist WHERE state = 'User lock'"))
            self.db.sql("INSERT INTO ghost SELECT * FROM swap_t; RENAME TABLE swap_t TO retired, ghost TO swap_t")
        self.has("swap_t", [1, 2, 3])

    def test_rows_that_go_without_events_are_gaps(self) -> None:
        parts = "PARTITION BY RANGE (id) (PARTITION p0 VALUES LESS THAN (2), PARTITION p1 VALUES LESS THAN (9))"
        steps = {
            "gone_restored": "DROP TABLE gone_restored; CREATE TABLE gone_restored (id int PRIMARY KEY)",
            "gone_exchanged": "ALTER TABLE parted EXCHANGE PARTITION p1 WITH TABLE gone_exchanged",
            "gone_renamed": "RENAME TABLE gone_renamed TO elsewhere",
            **self.further_losses,
        }
        for table in [*steps, "gone_altered"]:
            self.create(table)
        self.db.sql(f"CREATE TABLE parted (id int PRIMARY KEY, v int) {parts}")
        self.start("gone")
        self.db.sql(";".join(["ALTER TABLE gone_altered ADD w int", *steps.values()]))
        becomes(lambda: set(self.gaps("gone")), set(steps))

    further_losses: ClassVar[Settings] = {"gone_engine": "ALTER TABLE gone_engine ENGINE = BLACKHOLE"}

    def test_a_misread_definition_is_corrected_or_is_a_gap(self) -> None:
        def keys(table: str) -> list[Any]:
            lines = self.broker.tool("consume", self.topic(table), "--until-end", "-f", "%k\n").splitlines()
            return [json.loads(line)["payload"] for line in lines if line.startswith("{")]

        for table in ["ddl_near", "ddl_far"]:
            self.db.sql(f"CREATE TABLE {table} (id int PRIMARY KEY, n int NOT NULL, UNIQUE (n))")
        self.start("ddl")
        self.db.sql("ALTER TABLE ddl_near DROP PRIMARY KEY; INSERT INTO ddl_near VALUES (1, 7)")
        becomes(lambda: keys("ddl_near"), [{"n": 7}])
        with self.stopped("ddl"):
            self.db.admin("ALTER TABLE ddl_far DROP PRIMARY KEY; INSERT INTO ddl_far VALUES (1, 7); FLUSH BINARY LOGS")
        becomes(lambda: set(self.gaps("ddl")), {"ddl_far"})
        self.db.sql("INSERT INTO ddl_far VALUES (2, 8)")
        becomes(lambda: keys("ddl_far")[-1:], [{"n": 8}])

    def test_chunks_are_read_while_every_moment_has_an_open_writer(self) -> None:
        def write(key: int) -> None:
            while not done.is_set():
                self.db.sql(f"BEGIN; UPDATE busy_t SET v = v + 1 WHERE id = {key}; DO SLEEP(0.1); COMMIT;" * 10)

        self.create("busy_t")
        self.db.sql("INSERT INTO busy_t VALUES " + ",".join(f"({key}, 0)" for key in range(100)))
        self.start("busy", {"table.include.list": "test.busy"})
        done = threading.Event()
        writers = [threading.Thread(target=write, args=[key]) for key in range(0, 100, 12)]
        for writer in writers:
            writer.start()
        try:
            self.put("busy", {"incremental.snapshot.chunk.size": 40})
            self.has("busy_t", list(range(100)))
        finally:
            done.set()
            for writer in writers:
                writer.join()
        table = self.db.sql("SELECT id, v FROM busy_t ORDER BY id").splitlines()
        becomes(lambda: [f"{key}|{row['v']}" for key, row in sorted(self.rows("busy_t").items())], table)

    def test_the_converter_gives_a_boolean_one_type(self) -> None:
        kind = "io.debezium.connector.binlog.converters.TinyIntOneToBooleanConverter"
        columns = "(id int PRIMARY KEY, paid boolean, n tinyint)"
        self.db.sql(f"CREATE TABLE bool_old {columns}; INSERT INTO bool_old VALUES (1, TRUE, 1)")
        self.start("bool", {"converters": "b", "b.type": kind})
        self.db.sql(f"CREATE TABLE bool_new {columns}; INSERT INTO bool_new VALUES (1, TRUE, 1)")
        for table in ["bool_old", "bool_new"]:
            becomes(lambda table=table: json.dumps(self.rows(table)), '{"1": {"id": 1, "paid": true, "n": 1}}')
        self.assertNotIn("warnings", str(self.worker.rest("GET", "/bool/status")))


class OfMySql57(OfMySql):
    @classmethod
    def server(cls) -> MySql:
        return MySql57()


class OfMariaDb(OfMySql):
    further_losses: ClassVar = {
        "gone_ignored": "ALTER IGNORE TABLE gone_ignored ADD UNIQUE (v)",
        "gone_replaced": "CREATE OR REPLACE TABLE gone_replaced (id int PRIMARY KEY)",
        "gone_child": "ALTER TABLE gone_child ADD FOREIGN KEY (v) REFERENCES gone (id) ON DELETE CASCADE",
    }

    @classmethod
    def server(cls) -> MySql:
        return MariaDbWithLog("--binlog-row-metadata=NO_LOG")

    def test_rows_that_are_rolled_back_stay_out_or_are_a_gap(self) -> None:
        def undo(rows: str) -> str:
            return f"INSERT INTO undone (id) {rows}; CREATE TEMPORARY TABLE x (i int); DROP TEMPORARY TABLE x; ROLLBACK"

        self.db.sql("CREATE TABLE undone_plain (id int PRIMARY KEY) ENGINE = MyISAM")
        self.start("undone")
        self.db.sql(f"BEGIN; INSERT INTO undone_plain VALUES (1); {undo('VALUES (3)')}")
        self.db.sql(f"BEGIN; INSERT INTO undone (id) VALUES (4); SAVEPOINT s; {undo('VALUES (5)')} TO s; COMMIT")
        self.insert("undone", 6)
        self.has("undone", [1, 2, 4, 6])
        self.has("undone_plain", [1])
        large = f"BEGIN; {undo('SELECT seq FROM seq_100_to_3000')}"
        with self.stopped("undone"):
            self.put("undone", {"binlog.buffer.size": 10_000})
        self.db.sql(f"{large}; INSERT INTO undone (id) VALUES (7)")
        self.has("undone", [1, 2, 4, 6, 7])
        self.assertEqual(self.gaps("undone"), {})
        with self.stopped("undone"):
            self.put("undone")
        self.db.sql(large)
        becomes(lambda: set(self.gaps("undone")), {"undone"})

    def test_hidden_hashes_and_dropped_sequences_do_not_halt_a_task_that_is_behind(self) -> None:
        self.db.sql("CREATE TABLE behind_urls (id int PRIMARY KEY, url text, n int, UNIQUE (url))")
        self.start("behind")
        with self.stopped("behind"):
            self.db.sql("""INSERT INTO behind_urls VALUES (1, 'a', 1); ALTER TABLE behind_urls MODIFY n bigint;
                CREATE SEQUENCE behind_numbers; DO NEXTVAL(behind_numbers); DROP SEQUENCE behind_numbers;
                INSERT INTO behind_urls VALUES (2, 'b', 1)""")
        self.has("behind_urls", [1, 2])


class MongoCaptured(Captured):
    key = "_id"
    include_list = "collection.include.list"
    url: str
    client: MongoClient[dict[str, Any]]

    def settings(self, name: str) -> dict[str, object]:
        chosen = {"topic.prefix": name, "collection.include.list": f"test.{name}(_.+)?"}
        return {"connector.class": "mongodb-source", "mongodb.connection.string": self.url, **chosen}

    def create(self, table: str) -> None:
        self.client.test.create_collection(table)

    def insert(self, table: str, key: int) -> None:
        self.client.test[table].insert_one({"_id": key})


class OfMongoDb(MongoCaptured, Guards.OfAll):
    tolerant: ClassVar = {"collection.drop.behavior": "warn"}
    lost_row = None

    @classmethod
    def setUpClass(cls) -> None:
        super().setUpClass()
        cls.mongo = ReplicaSet("--setParameter=periodicNoopIntervalSecs=1")
        cls.url, cls.client = cls.mongo.url, cls.mongo.client
        cls.addClassCleanup(cls.mongo.kill)

    def empty(self, table: str) -> None:
        self.client.test[table].drop()

    def delete(self, table: str, key: int) -> None:
        self.client.test[table].delete_one({"_id": key})

    def drop(self, table: str) -> None:
        self.client.test[table].drop()

    def rename(self, table: str, name: str) -> None:
        self.client.test[table].rename(name)

    def freeze(self, is_frozen: bool) -> None:
        self.mongo.members[0].process.send_signal(signal.SIGSTOP if is_frozen else signal.SIGCONT)

    def test_the_server_leaves_out_the_changes_of_other_collections(self) -> None:
        def megabytes_sent_for(collection: str, key: int) -> int:
            before = self.client.admin.command("serverStatus")["network"]["bytesOut"]
            for _ in range(100):
                self.client.test[collection].update_one({"_id": 1}, {"$inc": {"n": 1}})
            self.insert("narrow", key)
            self.has("narrow", list(range(1, key + 1)))
            return (self.client.admin.command("serverStatus")["network"]["bytesOut"] - before) // 10**6

        large = {"_id": 1, "n": 0, "text": "x" * 500_000}
        self.client.test.old.insert_one(large)
        self.start("narrow")
        self.assertEqual(megabytes_sent_for("old", 3), 0)
        self.client.test.new.insert_one(large)
        megabytes_sent_for("new", 4)
        self.assertEqual(megabytes_sent_for("new", 5), 0)
        self.client.test.old.rename("narrow_old")
        self.halts("narrow", "test.old was renamed")

    def test_a_signal_in_a_database_that_is_left_out_starts_a_snapshot(self) -> None:
        self.client.orders.signals.insert_one({"type": "log"})
        self.start("told", {"signal.data.collection": "orders.signals", "database.include.list": "test"})
        data: dict[str, object] = {"data-collections": ["test.told"]}
        self.client.orders.signals.insert_one({"type": "execute-snapshot", "data": data})
        becomes(lambda: [event["op"] for event in self.broker.events(self.topic("told"))], ["r", "c", "r", "r"])
        data["additional-conditions"] = [{"data-collection": "test.told", "filter": "{}"}]
        self.client.orders.signals.insert_one({"type": "execute-snapshot", "data": data})
        self.worker.shows("told", "cannot have conditions")

    def test_a_time_series_that_is_created_later_is_warned_of(self) -> None:
        self.start("series")
        self.client.test.create_collection("series_late", timeseries={"timeField": "at"})
        self.worker.shows("series", "test.series_late is a view or a time series")

    def test_a_snapshot_at_the_start_of_a_quiet_stream_waits_for_a_write(self) -> None:
        mongo = ReplicaSet("--setParameter=writePeriodicNoops=false")
        self.addCleanup(mongo.kill)
        mongo.client.test.still.insert_one({"_id": 1})
        self.request_snapshot("still", {"mongodb.connection.string": mongo.url, "snapshot.mode": "no_data"})
        # A write of the server's own may let the snapshot pass at once.
        until(lambda: re.search("is under way|error 72", self.status("still")) or self.rows("still"))
        mongo.client.test.other.insert_one({})
        self.has("still", [1])
        self.assertNotIn("task still-0 failed", self.worker.log())

    def test_the_hosts_of_debezium_1_lead_to_the_members(self) -> None:
        self.insert("hosts", 1)
        old = {"mongodb.hosts": f"rs/{self.mongo.hosts}", "mongodb.name": "hosts", "collection.whitelist": "test.hosts"}
        self.worker.put("hosts", old, {"connector.class": "io.debezium.connector.mongodb.MongoDbConnector"})
        becomes(lambda: len(self.broker.events(self.topic("hosts"))), 1)

    def test_a_name_of_dns_leads_to_the_members(self) -> None:
        # The member's address is also a name in the domain `0.0.1`, so no further look-up is needed.
        with name_server("127.0.0.1", self.mongo.members[0].port, "replicaSet=rs") as address:
            named = {"mongodb.connection.string": "mongodb+srv://cluster.0.0.1/?tls=false"}
            self.start("named", {**named, "mongodb.srv.name.servers": address})

    def test_an_aggregation_into_a_collection_that_is_left_out_does_not_halt_the_task(self) -> None:
        self.start("summed", {"collection.include.list": "test.(summed|tmp.*)"})
        self.client.test.summed.aggregate([{"$out": "sums"}])
        self.insert("summed", 3)
        self.has("summed", [1, 2, 3])


class OfShards(MongoCaptured):
    shards: Shards

    @classmethod
    def setUpClass(cls) -> None:
        super().setUpClass()
        cls.shards = Shards()
        cls.url, cls.client = cls.shards.url, cls.shards.client
        cls.addClassCleanup(cls.shards.kill)

    def test_documents_whose_shard_keys_change_reach_the_topic_and_a_sharded_copy(self) -> None:
        def documents(database: str) -> dict[int, Any]:
            return {document["_id"]: document for document in self.client[database].orders.find()}

        for database in ["test", "copy"]:
            self.shards.shard(database, "orders")
        orders = self.client.test.orders
        orders.insert_many([{"_id": key, "region": "a"} for key in range(1, 6)] + [{"_id": 6, "region": "z"}])
        self.put("orders")
        self.has("orders", [1, 2, 3, 4, 5, 6])
        orders.update_one({"_id": 1, "region": "a"}, {"$set": {"region": "b", "state": "paid"}})
        with self.client.start_session() as session, session.start_transaction():
            orders.update_one({"_id": 2, "region": "a"}, {"$set": {"state": "paid"}}, session=session)
            orders.update_one({"_id": 3, "region": "a"}, {"$set": {"region": "z"}}, session=session)
            orders.update_one({"_id": 6, "region": "z"}, {"$set": {"region": "a"}}, session=session)
            orders.delete_one({"_id": 4, "region": "a"}, session=session)
        orders.insert_one({"_id": 7, "region": "a"})
        becomes(lambda: self.rows("orders"), documents("test"))
        sink = {"connector.class": "mongodb-sink", "mongodb.connection.string": self.url, "database": "copy"}
        self.worker.put("copy", sink, {"topics": self.topic("orders"), "collection": "orders"})
        becomes(lambda: documents("copy"), documents("test"))
