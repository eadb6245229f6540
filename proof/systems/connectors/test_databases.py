"""Change capture, and the SQL source and sink, against PostgreSQL and MariaDB."""

from decimal import Decimal

import duckdb
import fastavro

from harness.case import Case, dead_letters
from harness.cluster import MIRROR, SCHEMALESS, capture
from harness.launcher import scratch
from harness.servers import PASSWORD, MariaDb, Postgres
from harness.waiting import becomes, until

COLUMNS = """id int PRIMARY KEY, a bool, b int2, c int8, d real, e float8, f numeric(12,2), g numeric, "h ""'x" text, i bytea,
    j date, k time, l timestamp, m timestamptz, n uuid, o jsonb, p text[], q int[], r inet"""
USUAL = r"""true, -5, 9223372036854775807, 0.1, 1e-300, -12.50, 1.000000000000000000001, '''); -- \ 😀', '\x00ff',
    '1969-12-31', '23:59:59.000001', '2026-01-31 08:00:00.123456', '2026-01-31 08:00+02',
    'a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11', '{"a": [1]}', '{a,NULL,"NULL","\"\\,"}', '{1,2}', '192.0.2.1'"""
EXTREME = """false, 0, 0, 'NaN', '-Infinity', 0, 'NaN', '', '', 'infinity', '24:00', '0044-03-15 12:00 BC', '-infinity',
    NULL, 'null', '{}', '{NULL}', NULL"""
LARGE = "(SELECT string_agg(md5(n::text), '') FROM generate_series(1, 500) n)"


class Databases(Case):
    db: Postgres

    @classmethod
    def setUpClass(cls) -> None:
        super().setUpClass()
        cls.db = Postgres()
        cls.db.sql("CREATE SCHEMA copy")

    def mirror(self, table: str, settings: dict[str, object] | None = None) -> None:
        self.worker.put(table, capture(self.db, table), settings or {})
        target = {"topics": f"db.public.{table}", "connection.url": self.db.url, "table.name.format": "copy.${table}"}
        self.worker.put(f"{table}-out", MIRROR, target)
        self.change(table, "")

    def change(self, table: str, statements: str) -> None:
        """Runs statements and waits until the table's copy equals it."""
        expected = self.db.sql(f"{statements}; SELECT t::text FROM {table} t ORDER BY 1")
        becomes(lambda: self.db.sql(f"SELECT t::text FROM copy.{table} t ORDER BY 1"), expected)

    def test_all_types_survive_snapshot_and_stream_over_tls(self) -> None:
        self.db.sql(f"CREATE TABLE kinds ({COLUMNS}); INSERT INTO kinds VALUES (1, {USUAL}), (2, {EXTREME})")
        self.worker.put("kinds", capture(self.db, "kinds"), {"database.sslmode": "verify-full"})
        self.worker.shows("kinds", "TLS failed")
        self.mirror(
            "kinds", {"database.sslmode": "verify-full", "database.sslrootcert": f"{self.db.folder}/server.crt"}
        )
        self.change("kinds", f"INSERT INTO kinds VALUES (3, {USUAL}), (4, {EXTREME}); INSERT INTO kinds VALUES (5)")

    def test_large_values_new_keys_new_columns_and_truncate(self) -> None:
        self.db.sql(
            f"CREATE TABLE docs (id int PRIMARY KEY, n int, body text); INSERT INTO docs VALUES (1, 0, {LARGE})"
        )
        self.mirror("docs", {"skipped.operations": "none"})
        self.change("docs", "UPDATE docs SET n = 1; UPDATE docs SET id = 2")
        self.change("docs", "ALTER TABLE docs REPLICA IDENTITY FULL, ADD extra date; UPDATE docs SET extra = now()")
        self.change("docs", "TRUNCATE docs; INSERT INTO docs VALUES (7), (8); DELETE FROM docs WHERE id = 7")
        self.assertEqual("".join(event["op"] for event in self.broker.events("db.public.docs")), "rudcutccd")

    def test_partitions_and_keys_of_two_columns(self) -> None:
        self.db.sql("""CREATE TABLE parts (a text, b int, n int, PRIMARY KEY (b, a)) PARTITION BY RANGE (b);
            CREATE TABLE low PARTITION OF parts FOR VALUES FROM (0) TO (5); CREATE TABLE high PARTITION OF parts DEFAULT;
            INSERT INTO parts VALUES ('x', 1, 0), ('y', 9, 0)""")
        self.mirror("parts")
        self.change("parts", "UPDATE parts SET b = 9, n = 1")

    def test_the_slot_advances_while_idle_and_its_loss_is_reported(self) -> None:
        self.db.sql("CREATE TABLE quiet (id int PRIMARY KEY); INSERT INTO quiet VALUES (1)")
        self.mirror("quiet")
        lsn = self.db.sql("CREATE TABLE busy AS SELECT generate_series(1, 999); SELECT pg_current_wal_lsn()")
        slot = "FROM pg_replication_slots WHERE slot_name = 'klamm_quiet'"
        becomes(lambda: self.db.sql(f"SELECT confirmed_flush_lsn >= '{lsn}' {slot}"), "t")
        self.worker.rest("PUT", "/quiet/stop")
        becomes(
            lambda: self.db.sql(f"SELECT pg_drop_replication_slot(slot_name) {slot}; INSERT INTO quiet VALUES (2)"), ""
        )
        self.worker.rest("PUT", "/quiet/resume")
        self.worker.shows("quiet", "slot klamm_quiet is gone")
        self.worker.reset_offsets("quiet")
        self.change("quiet", "")

    def test_a_source_says_what_is_wrong_and_recovers(self) -> None:
        self.worker.put("late", capture(self.db, "late"), {"database.password": "wrong"})
        self.worker.shows("late", "password authentication failed")
        self.worker.put("late", capture(self.db, "late"))
        self.worker.shows("late", "no table to capture")
        self.db.sql("CREATE TABLE late (id int, a int[]); INSERT INTO late VALUES (1, '{{1},{2}}')")
        self.worker.shows("late", "has no primary key")
        self.db.sql("ALTER TABLE late ADD PRIMARY KEY (id)")
        self.worker.shows("late", "set array.handling.mode=string")
        self.mirror("late", {"array.handling.mode": "string"})

    def check_bad_input(self, name: str, database: Postgres | MariaDb, refusal: str) -> None:
        lines = [
            'a|{"n":1}',
            "b|{oops",
            'c|{"n":"text"}',
            'd|{"n":-1}',
            'e|{"n":2,"new":1}',
            'f|{"n":"\\u0000"}',
            'g|{"n":3}',
        ]
        self.broker.produce(name, *lines, 'h|{"n":1.5}')
        sink = {"connector.class": "sql-sink", "topics": name, "connection.url": database.url, **SCHEMALESS}
        self.worker.put(name, sink, {"connection.password": "wrong"})
        self.worker.shows(name, refusal)
        self.worker.put(name, sink, {"connection.password": PASSWORD}, dead_letters(f"{name}-dead"))
        self.worker.shows(name, "does not exist; create it")
        database.sql(f"CREATE TABLE {name} (n int CHECK (n > 0))")
        becomes(lambda: database.sql(f"SELECT n FROM {name} ORDER BY n"), "1\n3")
        becomes(lambda: set(self.broker.consume(f"{name}-dead", "%k")), set("bcdefh"))

    def test_bad_records_go_to_the_dead_letter_queue(self) -> None:
        self.check_bad_input("checked", self.db, "password authentication failed")

    def test_restarts_at_a_bad_record_do_not_repeat_those_before_it(self) -> None:
        self.db.sql("CREATE TABLE stuck (n int CONSTRAINT positive CHECK (n > 0))")
        self.broker.produce("stuck", '|{"n":1}', '|{"n":-1}', '|{"n":2}')
        self.worker.put(
            "stuck", SCHEMALESS, {"connector.class": "sql-sink", "topics": "stuck", "connection.url": self.db.url}
        )
        self.worker.shows("stuck", "offset 1 of stuck-0")
        self.db.sql("ALTER TABLE stuck DROP CONSTRAINT positive")
        becomes(lambda: self.db.sql("SELECT n FROM stuck ORDER BY n"), "-1\n1\n2")

    def test_rows_travel_through_mariadb_and_back(self) -> None:
        maria = MariaDb()
        self.addCleanup(maria.kill)
        self.check_bad_input("refused", maria, "Access denied")
        self.db.sql(
            f"CREATE TABLE trip ({COLUMNS}); CREATE TABLE copy.trip ({COLUMNS}); INSERT INTO trip VALUES (1, {USUAL})"
        )
        self.db.sql("ALTER TABLE trip ALTER g TYPE numeric(40,30)")
        poll = {
            "connector.class": "sql-source",
            "tables": "trip",
            "mode": "timestamp+incrementing",
            "poll.interval.ms": 300,
        }
        poll |= {"timestamp.column.name": "l", "incrementing.column.name": "id"}
        write = MIRROR | {"pk.mode": "record_value", "pk.fields": "id", "delete.enabled": False}
        for name, source, target, table in [
            ("to", self.db.url, maria.url, "trip"),
            ("from", maria.url, self.db.url, "copy.trip"),
        ]:
            self.worker.put(f"{name}-in", poll, {"connection.url": source, "topic.prefix": name})
            self.worker.put(
                f"{name}-out", write, {"connection.url": target, "topics": f"{name}trip", "table.name.format": table}
            )
        self.change("trip", "")
        maria.kill()
        self.db.sql("UPDATE trip SET b = 6, l = now(); INSERT INTO trip (id, l) VALUES (2, now())")
        maria.start()
        self.change("trip", "")

        self.broker.produce("cased", 'a|{"n":1}', 'A|{"n":2}', 'b|{"n":3}', "b|", 'a|{"n":4,"m":"x"}')
        self.worker.put("cased", MIRROR, SCHEMALESS, {"connection.url": maria.url, "topics": "cased"})
        becomes(lambda: maria.sql("SELECT * FROM cased ORDER BY n"), "A|2|NULL\na|4|x")

    def test_foreign_readers_understand_parquet_and_avro(self) -> None:
        lake = scratch()
        self.db.sql(f"CREATE TABLE lake ({COLUMNS}); INSERT INTO lake VALUES (1, {USUAL})")
        self.worker.put("lake", capture(self.db, "lake"))
        sink = {"connector.class": "object-sink", "topics": "db.public.lake", "store.url": str(lake), "flush.size": 1}
        sink |= {
            "partition.fields": "op",
            "partition.time.field": "after.l",
            "partition.time.format": "'day'=yyyy-MM-dd",
        }
        for name in ["avro", "parquet"]:
            self.worker.put(name, sink, {"format": name})
        avro, parquet = until(
            lambda: sorted(lake.glob("db.public.lake/op=r/day=2026-01-31/*")), lambda files: len(files) == 2
        )
        with avro.open("rb") as file:
            [event] = fastavro.reader(file)
        assert isinstance(event, dict)
        with duckdb.connect(config={"autoinstall_known_extensions": False}) as engine:
            [row] = engine.sql(
                f"SELECT {', '.join(f'after.{name}' for name in 'acefijklpq')} FROM '{parquet}'"
            ).fetchall()
        self.assertEqual(list(row), [event["after"][name] for name in "acefijklpq"])
        self.assertEqual(row[:5], (True, 2**63 - 1, 1e-300, Decimal("-12.50"), b"\x00\xff"))
        self.assertEqual(
            [str(time) for time in row[5:8]], ["1969-12-31", "23:59:59.000001", "2026-01-31 08:00:00.123456"]
        )
        self.assertEqual(row[8:], (["a", None, "NULL", '"\\,'], [1, 2]))
