"""Change capture from the binlog of MySQL and MariaDB, with the servers' own defaults for its metadata."""

import json
import re
import subprocess
import threading
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from typing import Any

from harness.case import Case
from harness.cluster import Settings, Worker
from harness.databases import MariaDbWithLog, MySql
from harness.launcher import KLAMM
from harness.servers import PASSWORD
from harness.waiting import becomes, until

GOES_ON = {"event.processing.failure.handling.mode": "warn"}
CHARSETS = {
    "latin1": "é€",
    "cp1251": "Ж",
    "swe7": "Ä",
    "sjis": "表ｱ",
    "ujis": "丂表",
    "gbk": "中",
    "big5": "中",
}
CHARSETS |= {
    "euckr": "한",
    "utf16": "😀",
    "utf16le": "😀",
    "utf32": "😀",
    "ucs2": "é",
    "utf8mb4": "😀",
}


def numbers(count: int) -> str:
    """Returns a table with the column `n`, from 1 to `count`."""
    digit = "(" + " UNION ".join(f"SELECT {n} d" for n in range(10)) + ")"
    places = range(len(str(count - 1)))
    value, digits = (
        " + ".join(f"{10**p} * t{p}.d" for p in places),
        ", ".join(f"{digit} t{p}" for p in places),
    )
    return f"(SELECT 1 + {value} n FROM {digits} HAVING n <= {count}) numbers"


class OfMySql(Case):
    db: MySql
    compresses = "SET binlog_transaction_compression = ON"
    metadata = "MINIMAL"

    @classmethod
    def server(cls) -> MySql:
        return MySql("--binlog-row-metadata=MINIMAL", "--skip-performance-schema")

    @classmethod
    def setUpClass(cls) -> None:
        super().setUpClass()
        cls.db = cls.server()
        cls.addClassCleanup(cls.db.kill)

    def use_own_server(self) -> None:
        """For a test that needs a binlog without the others' events, or that leaves its server unfit for them."""
        self.db = self.server()
        self.addCleanup(self.db.kill)

    def settings(self, name: str) -> dict[str, object]:
        login = {
            "hostname": "127.0.0.1",
            "port": self.db.port,
            "user": "test",
            "password": PASSWORD,
        }
        chosen = {
            "topic.prefix": self.prefix(name),
            "table.include.list": f"test.{name},test.{name}_[a-z]+",
        }
        return {
            "connector.class": "mysql-source",
            **chosen,
            **{f"database.{key}": it for key, it in login.items()},
        }

    def prefix(self, table: str) -> str:
        return table.partition("_")[0]

    def start(self, table: str, settings: Settings | None = None) -> None:
        """Captures a new table, until the stream has delivered its second row."""
        self.db.sql(f"CREATE TABLE {table} (id int PRIMARY KEY, v int); INSERT INTO {table} (id) VALUES (1)")
        self.worker.put(table, self.settings(table), settings or {})
        self.has(table, [1])
        self.insert(table, 2)
        self.has(table, [1, 2])

    def insert(self, table: str, *ids: int) -> None:
        self.db.sql("".join(f"INSERT INTO {table} (id) VALUES ({it});" for it in ids))

    def events(self, table: str) -> list[Any]:
        return self.broker.events(f"{self.prefix(table)}.test.{table}")

    def rows(self, table: str) -> list[Any]:
        return [event["after"] for event in self.events(table)]

    def has(self, table: str, ids: list[int]) -> None:
        becomes(lambda: [row["id"] for row in self.rows(table)], ids, 60)

    def is_copied(self, table: str) -> None:
        def copy() -> list[str]:
            rows = {(event["after"] or event["before"])["id"]: event["after"] for event in self.events(table)}
            return [f"{row['id']}|{row['v']}" for _, row in sorted(rows.items()) if row]

        becomes(copy, self.db.sql(f"SELECT id, v FROM {table} ORDER BY id").splitlines(), 60)

    @contextmanager
    def stopped(self, name: str) -> Iterator[None]:
        self.worker.rest("PUT", f"/{name}/stop")
        self.worker.shows(name, "[]")
        yield
        self.worker.rest("PUT", f"/{name}/resume")

    @contextmanager
    def writing(self, statements: str) -> Iterator[None]:
        """Repeats statements meanwhile. None of them may fail."""
        done, failures = threading.Event(), list[OSError]()

        def write() -> None:
            while not done.is_set() and not failures:
                try:
                    self.db.sql(statements * 30)
                except OSError as failure:
                    failures.append(failure)

        writer = threading.Thread(target=write)
        writer.start()
        try:
            yield
        finally:
            done.set()
            writer.join()
        self.assertEqual(failures, [])

    def halts(self, name: str, words: str) -> None:
        self.worker.shows(name, words)
        until(lambda: f"task {name}-0 failed and waits for a restart" in self.worker.log())

    def warns(self, name: str, words: str) -> None:
        until(
            lambda: str(self.worker.rest("GET", f"/{name}/status")),
            lambda it: words in it and "FAILED" not in it,
            60,
        )

    def forget_definitions(self, name: str) -> None:
        """Leaves the offsets that Debezium would have."""
        offsets = self.worker.rest("GET", f"/{name}/offsets")["offsets"]
        for it in offsets:
            kept = {key: value for key, value in it["offset"].items() if key in ["file", "pos", "gtids"]}
            it["offset"] = None if "part" in it["partition"] else kept
        self.worker.rest("PATCH", f"/{name}/offsets", {"offsets": offsets})

    def test_rows_keep_their_columns_through_changes_while_it_is_stopped(self) -> None:
        self.start("moved")
        with self.stopped("moved"):
            self.db.sql("""ALTER TABLE moved ADD w int FIRST; INSERT INTO moved VALUES (30, 3, 31);
                ALTER TABLE moved CHANGE v w int, CHANGE w v int; INSERT INTO moved VALUES (40, 4, 41);
                CREATE TABLE ghost LIKE moved; ALTER TABLE ghost DROP w, ADD e enum('x', 'ä');
                RENAME TABLE moved TO old, ghost TO moved; INSERT INTO moved VALUES (50, 5, 'ä');
                CREATE TABLE moved_new (id int PRIMARY KEY, t text); INSERT INTO moved_new VALUES (1, 'é');
                DROP TABLE moved, old, moved_new""")
        expected = [
            {"w": 30, "id": 3, "v": 31},
            {"v": 40, "id": 4, "w": 41},
            {"v": 50, "id": 5, "e": "ä"},
        ]
        becomes(lambda: self.rows("moved")[2:], expected, 60)
        becomes(lambda: self.rows("moved_new"), [{"id": 1, "t": "é"}], 60)

    def test_columns_without_a_stored_definition_are_proven_or_halt_the_task(
        self,
    ) -> None:
        self.start("proven")
        with self.stopped("proven"):
            self.forget_definitions("proven")
            self.db.sql("INSERT INTO proven VALUES (3, 3); ALTER TABLE proven ADD w int FIRST")
            self.db.sql("INSERT INTO proven VALUES (9, 4, 4)")
        becomes(
            lambda: self.rows("proven")[2:],
            [{"id": 3, "v": 3}, {"w": 9, "id": 4, "v": 4}],
            60,
        )
        with self.stopped("proven"):
            self.forget_definitions("proven")
            self.db.admin(f"""SET GLOBAL binlog_row_metadata = FULL; INSERT INTO proven VALUES (9, 5, 5);
                SET GLOBAL binlog_row_metadata = {self.metadata}; INSERT INTO proven VALUES (9, 6, 6);
                ALTER TABLE proven CHANGE v w int, CHANGE w v int""")
        self.halts("proven", "binlog_row_metadata = FULL")
        self.assertEqual(self.rows("proven")[4:], [{"w": 9, "id": 5, "v": 5}])

    def test_misread_rows_are_a_gap_whatever_becomes_of_their_table(self) -> None:
        def status() -> str:
            return str(self.worker.rest("GET", "/late/status"))

        def misread() -> set[str]:
            return set(re.findall(r"in test\.(\w+): its latest rows", status()))

        def session(statement: str) -> str:
            return self.db.admin(f"SELECT id FROM information_schema.processlist WHERE info LIKE '{statement}%'")

        def lock() -> None:
            with suppress(OSError):
                self.db.admin("LOCK TABLES late WRITE; DO SLEEP(120)")

        def swap(table: str, change: str) -> None:
            self.db.sql(f"DROP TABLE IF EXISTS _{table}_del")
            self.db.sql(f"""CREATE TABLE _{table}_gho LIKE {table}; ALTER TABLE _{table}_gho {change};
                INSERT INTO _{table}_gho (id) SELECT id FROM {table};
                ALTER TABLE {table} RENAME _{table}_del; ALTER TABLE _{table}_gho RENAME {table}""")

        self.use_own_server()
        wrong = {"late_denied", "late_dropped", "late_renamed", "late_swapped", "late_unseen"}
        self.db.admin(f"""CREATE USER narrow IDENTIFIED BY '{PASSWORD}'; GRANT {self.db.rights} ON *.* TO narrow;
            GRANT CREATE, SELECT ON test.late TO narrow""")
        for table in [*wrong, "late_sound"]:
            self.db.admin(f"""CREATE TABLE {table} (id int PRIMARY KEY, n int NOT NULL DEFAULT 7, UNIQUE (n));
                GRANT SELECT ON test.{table} TO narrow""")
        self.start("late", {"database.user": "narrow"})

        with self.stopped("late"):
            # The unique key becomes the table's key, which the statement does not say.
            for table in wrong:
                self.db.sql(f"ALTER TABLE {table} DROP PRIMARY KEY; INSERT INTO {table} VALUES (1, 7)")
            self.insert("late_sound", 1)
            swap("late_sound", "DROP n")
            # At each of these statements the stream waits for the lock, to see whether the table is empty.
            # Each opens a gap too, and the status has room for only twenty.
            self.db.sql("".join(f"ALTER TABLE late ADD w{n} int DEFAULT 1;" for n in range(10)))
            self.db.admin("REVOKE SELECT ON test.late_unseen FROM narrow; FLUSH BINARY LOGS")
            threading.Thread(target=lock, daemon=True).start()
            until(lambda: session("DO SLEEP"))

        until(lambda: session("SELECT 1 FROM"))
        swap("late_swapped", "DROP n")
        swap("late_sound", "ADD w int")
        self.db.admin(f"""REVOKE SELECT ON test.late_denied FROM narrow; DROP TABLE late_dropped;
            RENAME TABLE late_renamed TO elsewhere; KILL {session("DO SLEEP")}""")
        becomes(misread, wrong - {"late_unseen"}, 60)
        self.warns("late", "SELECT on test.late_unseen")

        self.db.admin("GRANT SELECT ON test.late_unseen TO narrow")
        becomes(misread, wrong, 60)
        self.assertNotIn("grant the user", status())
        self.assertNotIn("late_sound", status())

    def test_misread_rows_are_a_gap_after_a_restart(self) -> None:
        def status() -> str:
            return str(self.worker.rest("GET", "/again/status"))

        tables = ["again_sound", "again_wrong"]
        grants = "".join(f"GRANT SELECT ON test.{table} TO forgetful;" for table in tables)
        self.use_own_server()
        for table in tables:
            self.db.sql(f"CREATE TABLE {table} (id int PRIMARY KEY, n int NOT NULL DEFAULT 7, UNIQUE (n))")
        self.db.admin(f"""CREATE USER forgetful IDENTIFIED BY '{PASSWORD}'; GRANT {self.db.rights} ON *.* TO forgetful;
            GRANT CREATE, SELECT ON test.again TO forgetful; {grants}""")
        self.start("again", {"database.user": "forgetful"})

        with self.stopped("again"):
            self.db.admin("".join(f"REVOKE SELECT ON test.{table} FROM forgetful;" for table in tables))
            self.db.sql("ALTER TABLE again_wrong DROP PRIMARY KEY")
            # The checks are deferred within a transaction whose earlier rows are held back.
            self.insert("again", 3)
            inserts = "".join(f"INSERT INTO {table} (id) VALUES (4);" for table in ["again", *tables])
            self.db.sql(f"BEGIN; {inserts} COMMIT")
        self.has("again", [1, 2, 3, 4])
        for table in tables:
            self.has(table, [4])
        self.assertNotIn("its latest rows", status())

        with self.stopped("again"):
            self.db.admin(grants)
        self.warns("again", "test.again_wrong: its latest rows")
        self.assertNotIn("again_sound", status())

    def test_the_snapshot_and_the_stream_agree_on_every_character_set(self) -> None:
        charsets = CHARSETS | ({"gb18030": "中ß😀"} if self.metadata == "MINIMAL" else {})
        columns = ", ".join(f"c_{name} varchar(9) CHARSET {name}" for name in charsets)
        insert = "INSERT INTO texts VALUES (" + ", ".join(f"'a{text}'" for text in charsets.values()) + ")"
        self.db.sql(f"CREATE TABLE texts ({columns}); {insert}")
        self.worker.put("texts", self.settings("texts"), {"database.ssl.mode": "disabled"})
        until(lambda: self.rows("texts"))
        self.db.sql(insert)
        becomes(
            lambda: self.rows("texts"),
            [{f"c_{name}": f"a{text}" for name, text in charsets.items()}] * 2,
            60,
        )

    def test_a_snapshot_writes_nothing_to_the_binlog(self) -> None:
        self.db.sql("CREATE TABLE quiet (id int PRIMARY KEY); INSERT INTO quiet VALUES (1)")
        files = self.db.admin("SHOW BINARY LOGS")
        self.worker.put("quiet", self.settings("quiet"), {"heartbeat.interval.ms": 100})
        until(lambda: self.broker.consume("__debezium-heartbeat.quiet"))
        self.assertEqual(self.db.admin("SHOW BINARY LOGS"), files)

    def test_a_snapshot_under_writes_has_each_row_once(self) -> None:
        self.db.sql("CREATE TABLE busy (id int AUTO_INCREMENT PRIMARY KEY, v int DEFAULT 0)")
        with self.writing("INSERT INTO busy VALUES ();"):
            self.worker.put("busy", self.settings("busy"))
            until(
                lambda: {event["op"] for event in self.events("busy")},
                lambda ops: ops == {"r", "c"},
            )
        self.has(
            "busy",
            [int(it) for it in self.db.sql("SELECT id FROM busy ORDER BY id").split()],
        )

    def test_chunks_on_request_and_for_a_new_table_overwrite_no_newer_change(
        self,
    ) -> None:
        self.db.sql(f"""CREATE TABLE signals (id varchar(42) PRIMARY KEY, type varchar(32), data text);
            CREATE TABLE chunks (e enum('z', 'a'), t varchar(9) CHARSET latin1, id int, v int, PRIMARY KEY (e, t, id));
            INSERT INTO chunks SELECT 1 + n % 2, CONCAT('é', n % 7), n, 0 FROM {numbers(600)};
            CREATE TABLE chunks_later (id int PRIMARY KEY, v int); INSERT INTO chunks_later VALUES (1, 1)""")
        settings = self.settings("chunks") | {"signal.data.collection": "test.signals"}
        settings |= {
            "incremental.snapshot.chunk.size": 50,
            "snapshot.include.collection.list": "test.chunks_later",
        }
        self.worker.put("chunks", settings, {"table.include.list": "test.chunks"})
        until(lambda: "catalog" in str(self.worker.rest("GET", "/chunks/offsets")))
        with self.writing("UPDATE chunks SET v = v + 1 WHERE id % 150 = 7; DO SLEEP(0.01);"):
            self.db.sql(
                """INSERT INTO signals VALUES ('1', 'execute-snapshot', '{"data-collections": ["test.chunks"]}')"""
            )
            until(
                lambda: len({row["id"] for row in self.rows("chunks")}),
                lambda count: count == 600,
            )
        self.is_copied("chunks")
        self.worker.put("chunks", settings)
        self.is_copied("chunks_later")

    def test_xa_transactions_appear_only_when_they_are_committed(self) -> None:
        def prepare(name: int, rows: str) -> None:
            self.db.sql(f"XA START '{name}'; INSERT INTO xa (id) {rows}; XA END '{name}'; XA PREPARE '{name}'")

        self.start("xa")
        for name in [3, 4, 5]:
            prepare(name, f"VALUES ({name})")
        self.db.sql("XA ROLLBACK '3'; XA COMMIT '4'")
        self.db.sql("XA START '6'; INSERT INTO xa (id) VALUES (6); XA END '6'; XA COMMIT '6' ONE PHASE")
        self.has("xa", [1, 2, 4, 6])
        with self.stopped("xa"):
            self.db.admin("FLUSH BINARY LOGS; XA COMMIT '5'")
        prepare(7, f"SELECT 10 + n FROM {numbers(15_000)} ORDER BY n")
        self.db.sql("XA COMMIT '7'")
        self.has("xa", [1, 2, 4, 6, 5, *range(11, 15_011)])

    def test_compressed_and_very_large_events_are_read(self) -> None:
        self.start("packed", {"column.truncate.to.600.chars": "test.packed.t"})
        self.db.admin(f"""SET GLOBAL max_allowed_packet = {64 << 20}; {self.compresses};
            ALTER TABLE packed ADD t longtext COMMENT '{"x" * 500}'; INSERT INTO packed VALUES (3, 3, REPEAT('a', 600));
            {self.compresses.replace("ON", "OFF")}""")
        self.db.sql(f"INSERT INTO packed VALUES (4, 4, REPEAT('a', {17 << 20}))")
        becomes(
            lambda: self.rows("packed")[2:],
            [{"id": it, "v": it, "t": "a" * 600} for it in [3, 4]],
            60,
        )

    def test_a_session_that_logs_no_whole_rows_stops_only_its_table(self) -> None:
        faults = {
            "image": "binlog_row_image = MINIMAL",
            "format": "binlog_format = STATEMENT",
        }
        faults |= {"json": "binlog_row_value_options = PARTIAL_JSON"} if self.metadata == "MINIMAL" else {}
        self.start("bad", GOES_ON)
        for name, setting in faults.items():
            self.db.admin(f"""CREATE TABLE bad_{name} (id int PRIMARY KEY, v int, j json);
                INSERT INTO bad_{name} VALUES (1, 1, JSON_ARRAY(1, REPEAT('x', 99)));
                SET {setting}; UPDATE bad_{name} SET v = 2, j = JSON_SET(j, '$[0]', 2)""")
            self.warns("bad", f"test.bad_{name} is stopped")
        with self.stopped("bad"):
            self.insert("bad", 3)
        self.has("bad", [1, 2, 3])
        self.warns("bad", "binlog_row_image=FULL")
        self.worker.put(
            "bad",
            self.settings("bad"),
            {"snapshot.request.id": 1, "snapshot.request.tables": "test.bad_.*"},
        )
        for name in faults:
            self.is_copied(f"bad_{name}")
        self.db.sql("UPDATE bad_image SET v = 3")
        self.is_copied("bad_image")

    def test_a_table_that_a_logged_statement_fills_stops_until_it_is_read(self) -> None:
        self.start("filled", GOES_ON)
        self.db.admin("""CREATE TABLE filled_rows (PRIMARY KEY (id)) SELECT * FROM filled;
            SET binlog_format = STATEMENT; CREATE TABLE filled_text (PRIMARY KEY (id)) SELECT id, 7 v FROM filled""")
        self.warns("filled", "test.filled_text is stopped")
        self.has("filled_rows", [1, 2])
        request = {"snapshot.request.id": 1, "snapshot.request.tables": "test.filled_text"}
        self.worker.put("filled", self.settings("filled"), request)
        self.is_copied("filled_text")

    def test_a_renamed_column_halts_the_task_until_it_is_hidden_again(self) -> None:
        self.start("cards", {"column.exclude.list": "test.cards.v"})
        with self.stopped("cards"):
            self.db.sql("""INSERT INTO cards VALUES (3, 4111); ALTER TABLE cards CHANGE v w int, ADD v int;
                INSERT INTO cards VALUES (4, 4111, 4111)""")
        self.halts("cards", "would publish test.cards.w")
        self.worker.put("cards", self.settings("cards"), {"column.exclude.list": "test.cards.[vw]"})
        becomes(lambda: self.rows("cards"), [{"id": it} for it in [1, 2, 3, 4]], 60)

    def test_a_paused_snapshot_gives_way_to_a_change_of_its_table(self) -> None:
        def sessions(state: str) -> str:
            return self.db.admin(f"SELECT COUNT(*) FROM information_schema.processlist WHERE state = '{state}'")

        self.db.sql(f"CREATE TABLE held (id int PRIMARY KEY); INSERT INTO held SELECT n FROM {numbers(12_000)}")
        # The query stops at row 100 until the session that has the lock is ended.
        query = "SELECT * FROM test.held WHERE id <> 100 OR GET_LOCK('held', 99) ORDER BY id"
        overrides = "snapshot.select.statement.overrides"
        gate = threading.Thread(target=self.hold_lock)
        gate.start()
        holder = until(lambda: self.db.admin("SELECT COALESCE(IS_USED_LOCK('held'), '')"))
        self.worker.put("held", self.settings("held"), {overrides: "test.held", f"{overrides}.test.held": query})
        becomes(lambda: sessions("User lock"), "1")
        self.worker.rest("PUT", "/held/pause")
        self.worker.shows("held", "PAUSED")
        self.db.admin(f"KILL {holder}")
        gate.join()
        self.db.sql("SET lock_wait_timeout = 60; ALTER TABLE held ADD v int; INSERT INTO held VALUES (12001, 1)")
        self.worker.rest("PUT", "/held/resume")
        becomes(lambda: {row["id"] for row in self.rows("held")}, set(range(1, 12_002)))
        self.assertNotIn("task held-0 failed", self.worker.log())

    def hold_lock(self) -> None:
        with suppress(OSError):
            self.db.sql("DO GET_LOCK('held', 0); DO SLEEP(99)")

    def test_transactions_without_gtids_halt_the_task_until_the_server_sends_them(self) -> None:
        def set_modes(*modes: str) -> None:
            self.db.admin("".join(f"SET GLOBAL gtid_mode = {mode};" for mode in modes))

        if "ON" not in self.db.sql("SHOW VARIABLES LIKE 'gtid_mode'"):
            self.skipTest("the server has no such GTIDs")
        self.use_own_server()
        self.start("modes")
        with self.stopped("modes"):
            set_modes("ON_PERMISSIVE", "OFF_PERMISSIVE", "OFF")
            self.insert("modes", 3)
            set_modes("OFF_PERMISSIVE", "ON_PERMISSIVE", "ON")
            self.insert("modes", 4)
        self.halts("modes", "gtid_mode = ON_PERMISSIVE")
        with self.stopped("modes"):
            set_modes("ON_PERMISSIVE")
        self.has("modes", [1, 2, 3, 4])
        set_modes("ON")
        with self.stopped("modes"):
            self.insert("modes", 5)
        self.has("modes", [1, 2, 3, 4, 5])

    def test_kills_within_a_snapshot_and_a_transaction_repeat_nothing(self) -> None:
        def insert(first: int, column: str) -> None:
            """A row in the middle is too large for a record, so the task gets no further until it is cut."""
            large = f"IF(n = {size // 2}, REPEAT('x', 2000000), '')"
            self.db.sql(f"INSERT INTO once (id, {column}) SELECT {first} + n, {large} FROM {numbers(size)} ORDER BY n")

        def kill_and_cut(member: str, columns: str) -> None:
            until(lambda: member in str(worker.rest("GET", "/once/offsets")))
            worker.kill()
            worker.start()
            worker.put("once", settings, {"column.truncate.to.1.chars": f"test.once.{columns}"})

        def ids() -> list[int]:
            return [event["after"]["id"] for event in self.events("once")]

        topics = [f"{name}.storage.topic=once-{name}" for name in ["config", "offset", "status"]]
        worker = Worker(self.broker, "group.id=once", "exactly.once.source.support=enabled", *topics)
        self.addCleanup(worker.kill)
        size, settings = (
            5000,
            self.settings("once") | {"exactly.once.support": "required"},
        )
        self.db.sql("CREATE TABLE once (id int PRIMARY KEY, a longtext, b longtext)")
        insert(0, "a")
        worker.put("once", settings)
        kill_and_cut("snapshot_row", "a")
        becomes(ids, list(range(1, size + 1)))
        insert(size, "b")
        kill_and_cut("partial", "[ab]")
        becomes(ids, list(range(1, 2 * size + 1)))

    def test_a_table_that_the_stream_saw_being_made_has_the_values_of_a_snapshot(
        self,
    ) -> None:
        columns = {
            "int1 zerofill": "255", "serial": "5", "national character varying(5)": "'é'", "long": "'x'",
            "dec": "-7", "decimal(65, 30)": "-0.5", "float(30)": "1.1", "float(5, 2)": "1.1", "real": "0.1",
            "bit(9)": "257", "binary(4)": "x'6100'", "char(2) byte": "'a'", "char(200) binary": "'😀'",
            "time(1)": "'-0:0:1.5'", "time(4)": "'-838:0:0.0001'", "datetime(5)": "'1000-01-01 0:0:0.00001'",
            "year": "1901", "set('a', 'é', 'c')": "'é,c'", "enum('a''b', 'c\\\\d')": "2", "point": "POINT(1, 2)",
            "linestring": "ST_GeomFromText('LINESTRING(0 0, 1 1)')", "mediumint unsigned default 0x10": "16777215",
        }  # fmt: skip
        if self.metadata == "MINIMAL":
            columns |= {"vector(2)": "STRING_TO_VECTOR('[1, 2.5]')"}
            dates = "CAST('2024-02-29' AS DATE), CAST('-1:2:3.5' AS TIME(6)), CAST('2024-02-29 1:2:3' AS DATETIME)"
            columns |= {"json": f"JSON_ARRAY(1.50, 1e30, -70000, {1 << 63}, '\"', {dates}, REPEAT('x', 70000))"}
        else:
            columns |= {
                "uuid": "'123e4567-e89b-12d3-a456-426655440000'",
                "inet6": "'2001:db8::'",
                "inet4": "'1.2.0.0'",
            }
            columns |= {"text unique": "'hashed'"}
        self.start("made")
        self.db.sql(f"""CREATE TABLE made_all ({", ".join(f"c{n} {it}" for n, it in enumerate(columns))});
            INSERT INTO made_all VALUES ({", ".join(columns.values())})""")
        streamed = until(lambda: self.rows("made_all"))[0]
        self.worker.put("made", self.settings("made"), {"snapshot.mode": "always"})
        read = until(lambda: self.rows("made_all")[1:])[0]
        for row in [streamed, read] if self.metadata == "MINIMAL" else []:
            document = f"c{len(columns) - 1}"
            row[document] = json.loads(row[document])
        self.assertEqual(streamed, read)

    def test_tagged_gtids_are_followed(self) -> None:
        if "ON" not in self.db.sql("SHOW VARIABLES LIKE 'gtid_mode'"):
            self.skipTest("the server has no such GTIDs")
        self.start("tagged")
        self.db.admin("SET gtid_next = 'AUTOMATIC:mine'; INSERT INTO tagged (id) VALUES (3)")
        self.has("tagged", [1, 2, 3])
        with self.stopped("tagged"):
            self.insert("tagged", 4)
        self.has("tagged", [1, 2, 3, 4])
        self.assertTrue(self.events("tagged")[2]["source"]["gtid"].endswith(":mine:1"))

    def test_a_paused_connector_does_not_hold_up_a_shutdown(self) -> None:
        self.start("paused")
        self.worker.rest("PUT", "/paused/pause")
        self.worker.shows("paused", "PAUSED")
        self.db.sql(f"""CREATE TABLE paused_large (t text);
            INSERT INTO paused_large SELECT REPEAT('x', 30000) FROM {numbers(1000)}""")
        until(
            lambda: self.db.admin("SHOW PROCESSLIST"),
            lambda it: "Sending to client" in it or "Writing to net" in it,
        )
        self.db.process.terminate()
        self.db.process.wait(timeout=60)
        log = self.db.log()
        self.db.start()
        self.assertNotIn("Forcing close", log)
        self.insert("paused", 3)
        self.worker.rest("PUT", "/paused/resume")
        self.has("paused", [1, 2, 3])

    def test_a_restored_server_halts_the_task_even_if_its_log_has_grown_again(
        self,
    ) -> None:
        self.start("restored")
        backup = self.db.backup()
        self.insert("restored", 3)
        self.has("restored", [1, 2, 3])
        with self.stopped("restored"):
            self.db.restore(backup)
            self.db.sql("DO SLEEP(1)")
            self.insert("restored", 4, 5, 6)
        self.halts("restored", "restore")
        self.worker.reset_offsets("restored")
        self.has("restored", [1, 2, 3, 1, 2, 4, 5, 6])

    def test_a_fail_over_needs_gtids(self) -> None:
        self.use_own_server()
        self.start("failover")
        standby = self.db.standby()
        self.addCleanup(standby.kill)
        with self.stopped("failover"):
            self.insert("failover", 3)
            standby.catch_up()
            standby.promote()
            standby.replace(self.db)
            self.db = standby
            self.insert("failover", 4)
        self.has("failover", [1, 2, 3, 4])

    def test_a_purged_binlog_halts_the_task_only_if_changes_are_missing(self) -> None:
        def purge() -> None:
            self.db.admin("FLUSH BINARY LOGS")
            newest = self.db.admin("SHOW BINARY LOGS").splitlines()[-1].partition("|")[0]
            becomes(
                lambda: len(self.db.admin(f"PURGE BINARY LOGS TO '{newest}'; SHOW BINARY LOGS").splitlines()),
                1,
            )

        self.use_own_server()
        self.start("purged")
        purge()
        newest = self.db.admin("SHOW BINARY LOGS").partition("|")[0]
        until(lambda: f"'file': '{newest}'" in str(self.worker.rest("GET", "/purged/offsets")))
        with self.stopped("purged"):
            self.insert("purged", 3)
        self.has("purged", [1, 2, 3])
        with self.stopped("purged"):
            self.insert("purged", 4)
            for session in self.db.admin(
                "SELECT id FROM information_schema.processlist WHERE command LIKE 'Binlog%'"
            ).split():
                with suppress(OSError):
                    self.db.admin(f"KILL {session}")
            purge()
        self.halts("purged", "purged")
        self.worker.put("purged", self.settings("purged"), {"snapshot.mode": "when_needed"})
        self.has("purged", [1, 2, 3, 1, 2, 3, 4])

    def test_validation_prints_the_statements_that_mend_the_server(self) -> None:
        def validate() -> str:
            done = subprocess.run(
                [
                    KLAMM,
                    "connect",
                    "validate",
                    file,
                    f"--url=http://{self.worker.address}",
                ],
                capture_output=True,
                text=True,
                check=False,
            )
            return done.stdout + done.stderr

        self.db.admin(f"""SET sql_log_bin = 0; CREATE USER weak IDENTIFIED BY '{PASSWORD}'; SET sql_log_bin = 1;
            CREATE TABLE checked (a int); SET sql_log_bin = 0; GRANT INSERT ON test.checked TO weak""")
        settings = self.settings("checked") | {
            "name": "checked",
            "database.user": "weak",
            "database.ssl.mode": "disabled",
        }
        file = self.db.folder / "checked.json"
        file.write_text(json.dumps(settings))
        self.db.admin("SET GLOBAL binlog_row_image = MINIMAL")
        try:
            said = validate()
        finally:
            self.db.admin("SET GLOBAL binlog_row_image = FULL")
        self.assertIn("binlog_row_image = 'FULL'", said)
        grants = [line[line.index("GRANT") :] for line in said.splitlines() if "GRANT" in line]
        self.assertEqual(len(grants), 2, said)
        self.db.admin("SET sql_log_bin = 0;" + "".join(grants))
        self.assertNotIn("GRANT", said := validate())
        self.assertIn("ADD PRIMARY KEY", said)


class OfMySqlWithoutGtids(OfMySql):
    @classmethod
    def server(cls) -> MySql:
        return MySql(
            "--binlog-row-metadata=MINIMAL",
            "--skip-performance-schema",
            "--gtid-mode=OFF",
        )

    def test_a_fail_over_needs_gtids(self) -> None:
        self.use_own_server()
        self.start("failover")
        with self.stopped("failover"):
            self.db.kill()
            (self.db.data / "auto.cnf").unlink()
            self.db.start()
        self.halts("failover", "only a GTID position is valid on another server")


class OfMariaDb(OfMySql):
    compresses = "SET GLOBAL log_bin_compress = ON"
    metadata = "NO_LOG"

    @classmethod
    def server(cls) -> MySql:
        return MariaDbWithLog("--binlog-row-metadata=NO_LOG")
