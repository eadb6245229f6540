"""`klamm database verify` on real copies: it agrees with equal ones, and sees each value that a person has changed."""

import random
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from datetime import UTC, datetime

from bson import Binary, Decimal128, Int64, ObjectId

from capture.verified import Copy
from harness.case import Case
from harness.databases import Database, MariaDbWithLog, MySql, Postgres18
from harness.launcher import KLAMM, Server, run, scratch
from harness.mongo import ReplicaSet
from harness.servers import PASSWORD, MariaDb, Postgres
from harness.waiting import until

# Each type has two values that differ as little as possible.
POSTGRES_TYPES = {
    "boolean": ("true", "false"),
    "bigint": ("9007199254740993", "9007199254740992"),
    "numeric(30,10)": ("12345678901234567890.0000000001", "12345678901234567890"),
    "numeric": ("0.100000000000000000001", "0.1"),
    "real": ("0.1", "0.10000001"),
    "float8": ("0.30000000000000004", "0.3"),
    "text": ("'é😀 '", "'é😀'"),
    "char(3)": ("'a'", "'A'"),
    "varchar(9)": ("''", "NULL"),
    "bytea": ("'\\x00ff'", "'\\x00ff00'"),
    "date": ("'1582-10-10'", "'1582-10-11'"),
    "time": ("'23:59:59.999999'", "'23:59:59.999998'"),
    "timestamp": ("'1969-12-31 23:59:59.999999'", "'1970-01-01'"),
    "timestamptz": ("'2024-02-29 12:00+05:30'", "'2024-02-29 12:00+00'"),
    "interval": ("'1 mon'", "'30 days'"),
    "uuid": ("'b68a35a7-17ad-35b3-af2a-ae46edb45450'", "'b68a35a7-17ad-35b3-af2a-ae46edb45451'"),
    "json": ("""'{"b": 1.0,  "a": "é"}'""", """'{"b": "1", "a": "é"}'"""),
    "jsonb": ("'[null]'", "'[]'"),
    "int[]": ("'{1,NULL}'", "'{1,0}'"),
    "text[]": ("""'{"a,b","NULL"}'""", """'{"a,b",NULL}'"""),
    "timestamptz[]": ("'{2024-01-01}'", "'{2024-01-02}'"),
    "bytea[]": ("ARRAY['a'::bytea]", "ARRAY['b'::bytea]"),
    "mood": ("'up'", "'down'"),
    "flag": ("true", "false"),
    "int4range": ("'[1,3)'", "'[1,3]'"),
    "bit(3)": ("B'010'", "B'011'"),
    "inet": ("'::1'", "'::2'"),
}
MYSQL_TYPES = {
    "boolean": ("1", "0"),
    "bigint unsigned": ("18446744073709551615", "18446744073709551614"),
    "decimal(30,10)": ("-0.0000000001", "0"),
    "float": ("1.2345678", "1.2345679"),
    "double": ("0.30000000000000004", "0.3"),
    "text": ("'é😀 '", "'é😀'"),
    "varchar(9) CHARACTER SET latin1": ("'é'", "'e'"),
    "binary(3)": ("'a'", "'b'"),
    "blob": ("X'00ff'", "X'00ff00'"),
    "date": ("'1000-01-01'", "'1000-01-02'"),
    "time(6)": ("'23:59:59.999999'", "'23:59:59.999998'"),
    "datetime(6)": ("'1969-12-31 23:59:59.999999'", "'1970-01-01'"),
    "timestamp(3) NULL": ("'2024-02-29 12:00:00.001'", "'2024-02-29 12:00:00'"),
    "year": ("1901", "1902"),
    "enum('b','a')": ("'a'", "'b'"),
    "set('x','y')": ("'x,y'", "'x'"),
    "bit(1)": ("1", "0"),
    "bit(10)": ("b'0100000010'", "b'0100000011'"),
    "json": ("""'{"b": 1.5, "a": "é"}'""", """'{"b": "1.5", "a": "é"}'"""),
    "point": ("POINT(1, 2)", "POINT(2, 1)"),
}
# More rows than one query of a comparison reads.
MANY_ROWS = 20_050


class Verified(Case):
    def copy(self, name: str, source: str, *targets: str) -> Copy:
        return Copy(self.broker, self.worker, name, "--from", source, *(f"--to={target}" for target in targets))

    def server[S: Server](self, server: S) -> S:
        self.addCleanup(server.kill)
        return server

    def assert_equal(self, copy: Copy, rows: dict[str, int]) -> None:
        """Expects that each table has this many rows in each target and in its topic, and that all were compared."""
        for name, found in (copy.findings() | copy.findings("--target=topics")).items():
            shown = {part: found[part] for part in ["verdict", "rows", "rows_in_flight", "skipped_columns", "notes"]}
            self.assertEqual(list(shown.values()), ["equal", rows[name.partition(" ")[0]], 0, [], []], found)

    def sees_each_type(self, name: str, source: Database, target: str, types: dict[str, tuple[str, str]]) -> None:
        """Row N gets another value in column N, in a way that the log of the source does not show."""
        columns = ", ".join(f"c{number} {kind}" for number, kind in enumerate(types))
        values = ", ".join(first for first, _ in types.values())
        rows = ", ".join(f"({number}, {values})" for number in range(len(types)))
        source.sql(f"""CREATE TABLE typed (id int PRIMARY KEY, {columns}); INSERT INTO typed VALUES {rows};
            INSERT INTO typed (id) VALUES (-1)""")
        copy = self.copy(name, source.url, target, f"iceberg:{scratch()}")
        copy.wait(tables=1)
        self.assert_equal(copy, {"typed": len(types) + 1})

        changes = [f"UPDATE typed SET c{n} = {second} WHERE id = {n};" for n, (_, second) in enumerate(types.values())]
        run_unlogged(source, "".join(changes))
        for found in (copy.findings() | copy.findings("--target=topics")).values():
            self.assertEqual([found.get(count) for count in ["changed", "missing", "extra"]], [len(types), 0, 0], found)
            for row in found["first_rows"]:
                self.assertRegex(row, r"^id=(\d+): c\1 is [^;]*$")

        status, output = copy.verify("--repair")
        self.assertEqual(status, 0, output)


def run_unlogged(source: Database, changes: str) -> None:
    """Runs updates or deletes that the copy never sees."""
    if isinstance(source, MySql):
        source.admin(f"SET sql_log_bin = 0; {changes}")
        return
    # The publication lacks them only within this transaction, so the capture notices no gap.
    alter = f"ALTER PUBLICATION {source.sql('SELECT pubname FROM pg_publication')} SET"
    source.admin(f"""BEGIN; {alter} (publish = 'insert'); {changes}
        {alter} (publish = 'insert, update, delete, truncate'); COMMIT""")


class OfTypes(Verified):
    def postgres(self) -> Postgres18:
        source = self.server(Postgres18())
        source.sql("CREATE TYPE mood AS ENUM ('up', 'down'); CREATE DOMAIN flag AS boolean")
        return source

    def test_postgres_into_postgres(self) -> None:
        self.sees_each_type("pg_pg", self.postgres(), self.server(Postgres()).url, POSTGRES_TYPES)

    def test_postgres_into_mariadb(self) -> None:
        self.sees_each_type("pg_maria", self.postgres(), self.server(MariaDb()).url, POSTGRES_TYPES)

    def test_mysql_into_postgres(self) -> None:
        source = self.server(MySql("--skip-performance-schema"))
        self.sees_each_type("my_pg", source, self.server(Postgres()).url, MYSQL_TYPES)

    def test_mariadb_into_mysql(self) -> None:
        target = self.server(MySql("--skip-performance-schema"))
        self.sees_each_type("maria_my", self.server(MariaDbWithLog()), target.url, MYSQL_TYPES)

    def test_mongodb_into_postgres(self) -> None:
        mongo, target = ReplicaSet(has_logins=True), self.server(Postgres())
        self.addCleanup(mongo.kill)
        fields = {"z": Int64(1), "a": [1, 1.0, Decimal128("1.10")], "at": datetime(1960, 1, 1, tzinfo=UTC)}
        ids = [1, "1", ObjectId(), {"b": 1, "a": 2}, Binary(b"\0")]
        mongo.client.shop.things.insert_many([{"_id": each, **fields} for each in ids])
        url = f"mongodb://test:{PASSWORD}@{mongo.hosts}/shop?replicaSet=rs&authSource=admin"
        copy = self.copy("documents", url, target.url, f"iceberg:{scratch()}")
        copy.wait(tables=1)
        self.assert_equal(copy, {"things": len(ids)})

        target.sql("""UPDATE things SET document = jsonb_set(document, '{z}', '{"$numberInt": "1"}')""")
        self.assertEqual(copy.findings("--target=sql")["things in sql"]["changed"], len(ids))
        self.assertEqual(copy.verify("--repair", "--target=sql")[0], 0)


class OfRows(Verified):
    def pair(self) -> tuple[Postgres, Postgres]:
        return self.server(Postgres()), self.server(Postgres())

    def test_keys_with_odd_texts_are_found_across_chunks_and_repaired_alone(self) -> None:
        source, target = self.server(MariaDbWithLog()), self.server(Postgres())
        source.sql(f"""CREATE TABLE `odd` (`a"b` varchar(40), n int, v int, PRIMARY KEY (`a"b`, n));
            INSERT INTO odd SELECT elt(seq % 3 + 1, 'a', 'B', 'é''; --\\\\ ${{x:y}}'), seq, 0 FROM seq_1_to_{MANY_ROWS}""")
        copy = self.copy("odd", source.url, target.url)
        copy.wait(tables=1)
        self.assert_equal(copy, {"odd": MANY_ROWS})

        target.sql(f"UPDATE odd SET v = 1 WHERE n IN (1, 2); DELETE FROM odd WHERE n = {MANY_ROWS - 2}")
        status, output = copy.verify("--repair")
        self.assertEqual(status, 0, output)
        self.assertIn("2 changed, 1 missing and 0 extra", output)
        self.assertIn("copying the rows that differ", output)
        self.assertEqual(target.sql("SELECT count(*), sum(v) FROM odd"), f"{MANY_ROWS}|0")

    def test_extra_rows_and_tables_without_a_key_are_repaired_by_a_rebuild(self) -> None:
        source, target = self.pair()
        source.sql("""CREATE TABLE keyed (name text PRIMARY KEY, n int); INSERT INTO keyed VALUES ('a;''${x:y}', 1);
            CREATE TABLE bag (n int); ALTER TABLE bag REPLICA IDENTITY FULL; INSERT INTO bag VALUES (1), (1), (2);
            CREATE TABLE few (LIKE keyed INCLUDING ALL); INSERT INTO few SELECT * FROM keyed""")
        copy = self.copy("extra", source.url, target.url)
        copy.wait(tables=3)
        self.assert_equal(copy, {"keyed": 1, "bag": 3, "few": 1})

        target.sql("INSERT INTO keyed VALUES ('b', 2); UPDATE bag SET n = 3 - n; DELETE FROM few")
        status, output = copy.verify("--repair")
        self.assertEqual(status, 0, output)
        self.assertIn("name='b': only the copy has this row", output)
        self.assertIn("n=1: the source has 2 instance(s) of this row, but the copy has 1", output)
        self.assertIn("copying the rows that differ of public.few", output)
        for query in ["SELECT * FROM keyed", "SELECT * FROM few", "SELECT n FROM bag ORDER BY n"]:
            self.assertEqual(target.sql(query), source.sql(query))

    def test_writes_raise_no_alarm_and_hide_no_change(self) -> None:
        source, target = self.pair()
        source.sql("""CREATE TABLE busy (id int PRIMARY KEY, n bigint DEFAULT 0, flag boolean DEFAULT false);
            INSERT INTO busy SELECT generate_series(1, 1000)""")
        copy = self.copy("busy", source.url, target.url, f"iceberg:{scratch()}")
        copy.wait(tables=1)
        chance = random.Random(1)

        def write() -> None:
            """Counters grow, flags flip, and rows come and go."""
            keys = [chance.randrange(100, 400) for _ in range(20)]
            source.sql("".join(f"""UPDATE busy SET n = n + 1 WHERE id IN (1, {key});
                UPDATE busy SET flag = NOT flag WHERE id BETWEEN 10 AND 60; DELETE FROM busy WHERE id = {key + 300};
                INSERT INTO busy VALUES ({keys[key % 20] + 300}) ON CONFLICT DO NOTHING; SELECT pg_sleep(0.03);"""
                for key in keys))  # fmt: skip

        with repeating(write):
            self.assertEqual({found["verdict"] for found in copy.findings().values()}, {"equal"})
            # The copy may catch up with any row between two writes, so a trigger keeps one row behind.
            target.sql("""CREATE FUNCTION skip() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN NULL; END';
                CREATE TRIGGER behind BEFORE UPDATE ON busy FOR EACH ROW WHEN (OLD.id = 1) EXECUTE FUNCTION skip();
                UPDATE busy SET n = 5 WHERE id = 999""")
            until(lambda: len({side.sql("SELECT n FROM busy WHERE id = 1") for side in (source, target)}) == 2)
            found = copy.findings("--target=sql")["busy in sql"]
        self.assertEqual(found["first_rows"], ["id=999: n is 0 in the source and 5 in the copy"])
        self.assertGreater(found["rows_in_flight"], 0)

    def test_nothing_is_called_equal_that_was_not_compared(self) -> None:
        source, target = self.pair()
        source.sql("""CREATE TABLE t (id int PRIMARY KEY, ssn text, twice int GENERATED ALWAYS AS (id * 2) STORED);
            INSERT INTO t VALUES (1, 'hush'); CREATE TABLE left_out (id int PRIMARY KEY)""")
        options = ["--to", target.url, "--exclude-tables=public.left_out", "--exclude-columns=public.t.ssn"]
        copy = Copy(self.broker, self.worker, "partly", "--from", source.url, *options)
        copy.wait(tables=1)
        status, output = copy.verify()
        self.assertEqual(status, 0, output)
        for words in ["1 row equal in the other columns", "ssn (hidden), twice (generated)", "public.left_out"]:
            self.assertIn(words, output)

        run(KLAMM, "database", "pause", "partly", *copy.worker)
        self.worker.shows("copy-partly", "PAUSED")
        self.worker.shows("copy-partly-sql", "PAUSED")
        source.sql("INSERT INTO t VALUES (2, 'hush')")
        status, output = copy.verify()
        self.assertEqual(status, 1, output)
        self.assertIn("BEHIND: at least 1 row not equal yet, and the source connector is paused", output)

        source.sql("ALTER TABLE t ENABLE ROW LEVEL SECURITY; ALTER TABLE t FORCE ROW LEVEL SECURITY")
        self.assertEqual(copy.findings()["t in sql"]["verdict"], "failed")
        status, output = copy.verify("--to", target.url.replace(PASSWORD, "wrong-secret"))
        self.assertEqual(status, 1)
        self.assertNotIn("wrong-secret", output)

    def test_topics_are_compared_by_the_last_record_of_each_key(self) -> None:
        source = self.server(Postgres18())
        source.sql("CREATE TABLE t (id int PRIMARY KEY, n int); INSERT INTO t VALUES (1, 1), (2, 2), (3, 3)")
        copy = self.copy("bare", source.url, "topics")
        copy.wait(tables=1)
        source.sql("UPDATE t SET n = 0 WHERE id = 1; DELETE FROM t WHERE id = 2; ALTER TABLE t ADD note text")
        self.assert_equal(copy, {"t": 2})

        run_unlogged(source, "DELETE FROM t WHERE id = 3;")
        status, output = copy.verify("--repair")
        self.assertEqual(status, 0, output)
        self.assertIn("id=3: only the copy has this row", output)
        self.assertIn("public.t in topics: 1 row equal", output)
        self.assertIn("has no sql target", copy.verify("--target=sql")[1])


@contextmanager
def repeating(work: Callable[[], None]) -> Iterator[None]:
    done = threading.Event()

    def repeat() -> None:
        while not done.is_set():
            work()

    thread = threading.Thread(target=repeat)
    thread.start()
    try:
        yield
    finally:
        done.set()
        thread.join()
