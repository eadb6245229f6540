"""A copy compares the tables in doubt, keeps its position in the target, and lets no table hold up another."""

import os
import re
import time
from pathlib import Path
from unittest import mock

from capture.test_maintenance import Superuser
from copies.command import Copy
from copies.readers import Sql, differences
from copies.test_copy import CopyCase
from harness.databases import MariaDbWithLog, MySql, Postgres18
from harness.mongo import ReplicaSet
from harness.servers import PASSWORD, Postgres
from harness.waiting import becomes, until
from tables.lake import Dev

EVENTS = """CREATE TABLE events (id int, day int, v int, PRIMARY KEY (id, day)) PARTITION BY LIST (day);
    CREATE TABLE day1 PARTITION OF events FOR VALUES IN (1); CREATE TABLE day2 PARTITION OF events FOR VALUES IN (2);
    INSERT INTO events SELECT n, 1 + (n > 10)::int, n FROM generate_series(1, 3000) n;"""
GUIDE = Path(__file__).parents[3] / "docs/guides/connect/database-copy.md"
OTHER = "CREATE TABLE other (id int PRIMARY KEY); INSERT INTO other VALUES (1);"


class SqlCopyCase(CopyCase):
    """The copy has only a SQL target."""

    def begin(self, source, target, statements, *options):
        self.source = self.started(source)
        self.target = self.started(target)
        source.sql(statements)
        self.configure(*options)
        self.settles()

    def configure(self, *options):
        return self.copy.run("copy", "--from", self.source.url, "--to", self.target.url, *options)

    def settles(self, *without):
        becomes(lambda: differences(Sql(self.source.url), Sql(self.target.url), without=without), [])
        if not without:
            self.copy.becomes_current()

    def operations(self, table):
        """Returns the operations of the rows in a table's topic."""
        events = self.dev.events(f"copy-shop.{Sql(self.source.url).home}.{table}")
        return "".join(event["op"] for event in events if event["op"] != "s")

    def writes_for(self, table, statements):
        before = len(self.operations(table))
        self.source.sql(statements)
        self.settles()
        return self.operations(table)[before:]

    def reports(self, kind, words):
        until(self.copy.status, lambda status: words in "\n".join(status[kind]), what=words)


class Comparisons(SqlCopyCase):
    def test_a_rotation_of_partitions_writes_only_their_rows(self):
        self.begin(Postgres(), Postgres(), EVENTS)
        rotation = """BEGIN; CREATE TABLE day3 (LIKE events INCLUDING ALL);
            INSERT INTO day3 SELECT n, 3, n FROM generate_series(1, 5) n;
            ALTER TABLE events ATTACH PARTITION day3 FOR VALUES IN (3); DROP TABLE day1; COMMIT"""
        self.assertEqual(self.writes_for("events", rotation), 5 * "r" + 10 * "d")

        unseen = """CREATE TABLE day4 PARTITION OF events FOR VALUES IN (4); INSERT INTO events VALUES (1, 4, 1);
            DROP TABLE day4; ALTER TABLE events RENAME v TO w"""
        self.source.sql(unseen)
        until(lambda: self.operations("events").endswith("cd"))

        default = "ALTER TABLE events ADD n int DEFAULT 5; ALTER TABLE events ALTER n DROP DEFAULT"
        self.assertEqual(self.writes_for("events", default), 2995 * "r")

    def test_a_partition_that_was_filled_and_truncated_while_no_task_ran_loses_its_rows(self):
        self.begin(Postgres(), Postgres(), EVENTS)
        self.dev.kill()
        self.source.sql("""CREATE TABLE day3 PARTITION OF events FOR VALUES IN (3);
            INSERT INTO events VALUES (1, 3, 1); TRUNCATE day3""")
        self.dev.start()
        until(lambda: self.operations("events").endswith("cd"))
        self.settles()

    def test_a_column_that_lives_between_two_checks_of_the_catalog_leaves_the_target(self):
        self.begin(Postgres(), Postgres(), "CREATE TABLE t (id int PRIMARY KEY); INSERT INTO t VALUES (1)")
        self.source.sql("ALTER TABLE t ADD n int; UPDATE t SET n = 5")
        until(lambda: self.target.sql("SELECT 1 FROM t WHERE to_jsonb(t) ? 'n'"), pause=0.05)
        self.source.sql("ALTER TABLE t DROP COLUMN n")
        self.settles()

    def test_tables_that_change_while_the_first_snapshot_is_interrupted_are_compared(self):
        self.source = self.started(Postgres())
        self.target = self.started(Postgres())
        self.source.sql(f"""{EVENTS} CREATE TABLE a (id int PRIMARY KEY); INSERT INTO a VALUES (1);
            CREATE TABLE b (id int PRIMARY KEY, v int NOT NULL); INSERT INTO b VALUES (1, 1);
            CREATE TABLE z AS SELECT generate_series(1, 40000) id; ALTER TABLE z ADD PRIMARY KEY (id)""")
        self.configure()
        until(lambda: "copy-shop.public.z" in self.dev.tool("topic", "list"), pause=0.05)

        self.dev.kill()
        self.source.sql("""TRUNCATE day1; DROP TABLE a; CREATE TABLE a (id int PRIMARY KEY); INSERT INTO a VALUES (2);
            ALTER TABLE b DROP CONSTRAINT b_pkey, ADD PRIMARY KEY (id, v)""")
        self.dev.start()
        self.settles()

    def test_a_large_value_whose_column_is_renamed_before_it_is_looked_up_arrives(self):
        self.begin(
            Postgres(),
            Postgres(),
            """CREATE TABLE t (id int PRIMARY KEY, body text);
            INSERT INTO t SELECT 1, string_agg(md5(n::text), '') FROM generate_series(1, 500) n""",
        )
        self.source.sql("BEGIN; UPDATE t SET id = 2; ALTER TABLE t RENAME body TO text; COMMIT")
        self.settles()

    def test_a_cascade_and_a_table_without_a_key_write_only_their_differences(self):
        self.begin(
            MariaDbWithLog(),
            Postgres(),
            """CREATE TABLE hosts (id int PRIMARY KEY); INSERT INTO hosts SELECT seq FROM seq_1_to_200;
            CREATE TABLE items (id int PRIMARY KEY, FOREIGN KEY (id) REFERENCES hosts (id) ON DELETE CASCADE);
            INSERT INTO items SELECT id FROM hosts; CREATE TABLE links AS SELECT id FROM hosts""",
        )
        self.assertEqual(self.writes_for("items", "DELETE FROM hosts WHERE id = 7"), "d")
        self.assertEqual(self.writes_for("links", "INSERT INTO links VALUES (0)"), "r")


class BackgroundVerification(SqlCopyCase):
    OFTEN = "--set=source.database.copy.verify.interval.ms=3000"
    ROWS = "CREATE TABLE t (id int PRIMARY KEY, v int); INSERT INTO t SELECT n, 0 FROM generate_series(1, 50) n;"

    def is_verified_again(self, table):
        earlier_ms = time.time() * 1000
        until(self.copy.tables, lambda tables: (tables[table]["verified_ms"] or 0) > earlier_ms)

    def test_a_change_in_the_source_that_nothing_reports_is_repaired(self):
        self.begin(
            MariaDbWithLog(),
            Postgres(),
            "CREATE TABLE t (id int PRIMARY KEY, v int, secret int); INSERT INTO t SELECT seq, 0, 0 FROM seq_1_to_50",
        )
        self.assertIsNone(self.copy.tables()["t"]["verified_ms"])
        self.source.admin("SET sql_log_bin = 0; UPDATE test.t SET v = 1 WHERE id = 1; DELETE FROM test.t WHERE id = 2")
        self.configure("--replace", self.OFTEN)

        self.settles()
        self.is_verified_again("t")
        self.assertEqual(self.operations("t"), 51 * "r" + "d")

    def test_rows_that_were_edited_in_the_target_are_sent_again_without_excluded_columns(self):
        rows = self.ROWS + "ALTER TABLE t ADD secret text DEFAULT 'hunter2'"
        self.source, self.target = self.started(Postgres()), self.started(Postgres())
        self.source.sql(rows)
        self.configure(self.OFTEN, self.copy.into_lake, "--exclude-columns=public.t.secret")
        self.copy.becomes_current()
        self.is_verified_again("t")

        self.target.sql("UPDATE t SET v = 9 WHERE id = 1; DELETE FROM t WHERE id = 2")
        becomes(lambda: self.target.sql("SELECT count(*), sum(v) FROM t"), "50|0")
        self.is_verified_again("t")
        self.copy.becomes_current()
        self.assertEqual(self.operations("t"), 52 * "r")
        self.assertNotIn("hunter2", str(self.dev.events("copy-shop.public.t")))

    def test_a_table_with_foreign_rows_waits_until_an_operator_repairs_it(self):
        self.begin(Postgres(), MariaDbWithLog(), self.ROWS + OTHER, self.OFTEN)
        self.target.sql("INSERT INTO t VALUES (99, 0)")
        self.copy.waits("t", "1 extra rows in the sql target; run klamm database verify shop --repair")
        self.assertEqual(self.waiting_tables(), 1)

        self.dev.kill()
        self.dev.start()
        self.source.sql("INSERT INTO t VALUES (51, 0); INSERT INTO other VALUES (2)")
        becomes(lambda: self.target.sql("SELECT id FROM t WHERE id > 50 ORDER BY id").split(), ["51", "99"])
        self.copy.waits("t", "1 extra")
        self.is_verified_again("other")

        self.copy.run("verify", "--repair", "--yes")
        self.settles()

    def test_a_document_that_was_edited_in_the_target_is_sent_again(self):
        mongo, target = self.started(ReplicaSet(has_logins=True)), self.started(Postgres())
        mongo.client.shop.things.insert_many([{"_id": 1, "n": 1}, {"_id": "one", "more": {"a": [2.5, "b"]}}])
        url = mongo.url.replace("/?", "/shop?authSource=admin&")
        self.copy.run("copy", "--from", url, "--to", target.url, self.OFTEN)
        self.copy.becomes_current()
        self.is_verified_again("things")

        rows = target.sql("SELECT * FROM things ORDER BY id")
        target.sql("UPDATE things SET document = '{}'")
        becomes(lambda: target.sql("SELECT * FROM things ORDER BY id"), rows)
        self.copy.becomes_current()

    def test_a_password_from_a_config_provider_is_kept_and_serves_the_verification(self):
        self.source, target = self.started(Postgres()), self.started(Postgres())
        self.source.sql(self.ROWS)
        self.dev.kill()
        self.enterContext(mock.patch.dict(os.environ, SECRET=PASSWORD, REFERENCE="${env:SECRET}"))
        self.dev = self.started(Dev())
        self.copy = Copy(self.dev, "shop")

        urls = ["--from", self.source.url, "--to", target.url.replace(f":{PASSWORD}@", "@")]
        self.copy.run("copy", *urls, "--to-password-variable=REFERENCE")
        self.copy.becomes_current()
        self.copy.run("copy", *urls, "--replace", self.OFTEN)
        self.copy.becomes_current()
        self.is_verified_again("t")

    def test_a_repair_survives_renames_of_the_key(self):
        names = [f"k{number}" for number in range(6)]
        self.begin(Postgres(), Postgres(), "".join(self.ROWS.replace(" t ", f" {name} ") for name in names), self.OFTEN)
        self.target.sql(";".join(f"UPDATE {name} SET v = 9 WHERE id = 1" for name in names))
        for name in names:
            time.sleep(3)
            self.source.sql(f"ALTER TABLE {name} RENAME id TO renamed")
        self.settles()

    def test_a_busy_table_without_a_key_is_verified(self):
        table = "CREATE TABLE t (v int); ALTER TABLE t REPLICA IDENTITY FULL; INSERT INTO t VALUES (1)"
        self.begin(Postgres(), Postgres(), table, self.OFTEN)
        self.target.sql("UPDATE t SET v = -1")

        def write_and_look():
            self.source.sql("INSERT INTO t VALUES (2)")
            return self.target.sql("SELECT min(v) FROM t") == "1"

        until(write_and_look, seconds=180, pause=1)

    def test_zero_dates_and_busy_rows_raise_no_alarm(self):
        self.source, self.target = self.started(MariaDbWithLog()), self.started(Postgres())
        self.source.sql("""SET sql_mode = ''; CREATE TABLE t (id int PRIMARY KEY, v int, day date, at datetime NOT NULL);
            INSERT INTO t SELECT seq, 0, '0000-00-00', '0000-00-00' FROM seq_1_to_50""")
        self.configure(self.OFTEN)
        self.copy.becomes_current()

        def write_and_look():
            self.source.sql("UPDATE t SET v = v + 1 WHERE id < 10")
            table = self.copy.tables()["t"]
            self.assertIsNone(table["reason"])
            return table["verified_ms"]

        until(write_and_look, seconds=120)
        self.assertEqual(self.operations("t").count("r"), 50)

    def test_a_copy_without_sinks_is_verified_against_its_topics(self):
        self.source = self.started(MariaDbWithLog())
        self.source.sql("CREATE TABLE t (id int PRIMARY KEY, v int); INSERT INTO t SELECT seq, 0 FROM seq_1_to_50")
        self.copy.run("copy", "--from", self.source.url, "--to=topics", self.OFTEN)
        self.copy.becomes_current()

        self.source.admin("SET sql_log_bin = 0; DELETE FROM test.t WHERE id = 2")
        becomes(lambda: self.operations("t"), 50 * "r" + "d")
        self.is_verified_again("t")


class Targets(SqlCopyCase):
    def restore_and_rebuild(self, target, grants):
        self.begin(Postgres(), target, "CREATE TABLE t (id int PRIMARY KEY, v int); INSERT INTO t VALUES (1, 1), (2, 2)")
        backup = target.backup()
        self.source.sql("INSERT INTO t VALUES (3, 3); DELETE FROM t WHERE id = 1; ALTER TABLE t RENAME v TO w")
        self.settles()
        target.restore(backup)
        self.settles()

        # The budget holds the snapshot back after its first chunk.
        self.source.sql("INSERT INTO t SELECT n, n FROM generate_series(4, 3001) n")
        self.configure("--replace", "--budget=100")
        self.settles()
        target.sql("CREATE INDEX mine ON t (w); CREATE VIEW sums AS SELECT count(w) AS n FROM t")
        target.admin(grants)
        self.source.sql("ALTER TABLE t RENAME id TO t_id")
        until(self.copy.tables, lambda tables: "budget" in str(tables["t"]["reason"]))
        self.assertEqual(target.sql("SELECT count(id) FROM t"), "3000")

        self.configure("--replace")
        self.settles()
        self.assertEqual(target.sql("SELECT n FROM sums"), "3000")

    def test_postgres_catches_up_after_a_restore_and_keeps_what_its_readers_made(self):
        target = Postgres18()
        self.restore_and_rebuild(target, "\\c test\nGRANT SELECT ON t TO PUBLIC")
        self.assertEqual(target.sql("DROP INDEX mine; SELECT has_table_privilege('public', 't', 'SELECT')"), "t")

    def test_mariadb_catches_up_after_a_restore_and_keeps_what_its_readers_made(self):
        target = MariaDbWithLog()
        self.restore_and_rebuild(target, "CREATE USER ann; GRANT SELECT ON test.t TO ann")
        target.sql("DROP INDEX mine ON t")
        self.assertIn("`test`.`t`", target.admin("SHOW GRANTS FOR ann"))

    def test_comments_belong_to_the_user_and_a_reader_holds_up_only_its_table(self):
        self.begin(Postgres(), Postgres(), OTHER + "CREATE TABLE t (id int PRIMARY KEY, v int); INSERT INTO t VALUES (1, 7)")
        self.target.sql("COMMENT ON TABLE t IS 'Orders.'; COMMENT ON COLUMN t.v IS 'In cents.'")
        reader = Sql(self.target.url)
        reader.query("BEGIN; SELECT FROM t")

        self.source.sql("ALTER TABLE t RENAME v TO cents")
        self.copy.waits("t", "lock timeout")
        self.source.sql("INSERT INTO other VALUES (2)")
        self.settles("t")

        reader.query("COMMIT")
        self.settles()
        self.assertEqual(self.operations("t"), "r")
        self.assertEqual(self.target.sql("SELECT col_description('t'::regclass, 2)"), "In cents.")

    def test_a_refused_row_is_reported_by_its_key_until_the_source_changes_it(self):
        self.begin(MariaDbWithLog(), Postgres(), "CREATE TABLE t (id varchar(9) PRIMARY KEY, v text)")
        self.source.sql(r"INSERT INTO t VALUES ('bad', 'a\0'), ('k\0', 'b'), ('good', 'c')")
        self.copy.waits("t", "2 rows")
        self.assertEqual(self.target.sql("SELECT id FROM t"), "good")

        self.dev.kill()
        self.source.sql("DELETE FROM t WHERE v = 'b'")
        self.dev.start()
        self.copy.waits("t", "1 row")
        self.copy.waits("t", "key bad")
        self.source.sql("UPDATE t SET v = 'a' WHERE id = 'bad'")
        self.settles()


class Sources(SqlCopyCase):
    def withholds_a_suspect(self, source):
        home = Sql(source.url).home
        hiding = f"--exclude-columns={home}.users.token"
        self.source = self.started(source)
        self.target = self.started(Postgres())
        source.sql("CREATE TABLE users (id int PRIMARY KEY, token text); INSERT INTO users VALUES (1, 'hush')")
        self.configure(hiding)
        self.copy.becomes_current()

        source.sql("CREATE TABLE coupons (id int PRIMARY KEY, token text); INSERT INTO coupons VALUES (1, 'SALE')")
        self.reports("warnings", f"{home}.coupons.token is not copied")
        source.sql("INSERT INTO users VALUES (2, 'hush'); INSERT INTO coupons VALUES (2, 'SALE')")
        becomes(lambda: self.target.sql("SELECT * FROM users JOIN coupons USING (id) ORDER BY id"), "1\n2")
        self.assertNotIn("SALE", str(self.dev.events(f"copy-shop.{home}.coupons")))

        with self.assertRaisesRegex(OSError, f"hidden now: {home}.users.token"):
            self.configure("--replace")
        self.configure("--replace", "--reveal", hiding, f"--set=source.column.reveal.list={home}.coupons.token")
        self.settles("users")
        self.assertNotIn("hush", str(self.dev.events(f"copy-shop.{home}.users")))

    def test_a_column_of_postgres_that_may_be_an_excluded_one_is_left_out(self):
        self.withholds_a_suspect(Postgres())

    def test_a_column_of_mariadb_that_may_be_an_excluded_one_is_left_out(self):
        self.withholds_a_suspect(MariaDbWithLog())

    def hides_a_key(self, source, rekeying):
        home = Sql(source.url).home
        self.source = self.started(source)
        self.target = self.started(Postgres())
        source.sql(f"""{OTHER}
            CREATE TABLE late (id int PRIMARY KEY, token varchar(9)); INSERT INTO late VALUES (1, 'hush')""")
        self.configure("--exclude-columns=.*token")
        becomes(lambda: self.target.sql("SELECT * FROM late"), "1")
        source.sql("CREATE TABLE early (token varchar(9) PRIMARY KEY); INSERT INTO early VALUES ('hush')")
        self.copy.waits("early", f"{home}.early.token is excluded")

        source.sql(f"""ALTER TABLE late {rekeying}, ADD PRIMARY KEY (token); INSERT INTO late VALUES (2, 'hush2');
            INSERT INTO early VALUES ('hush2'); INSERT INTO other VALUES (2)""")
        self.copy.waits("late", f"{home}.late.token is excluded")
        self.settles("early", "late")
        self.assertEqual(self.target.sql("SELECT * FROM late; SELECT to_regclass('early')"), "1")

        self.configure("--replace", "--reveal")
        self.settles()

    def test_a_table_of_postgres_waits_while_its_key_is_excluded(self):
        self.hides_a_key(Postgres(), "DROP CONSTRAINT late_pkey")

    def test_a_table_of_mariadb_waits_while_its_key_is_excluded(self):
        self.hides_a_key(MariaDbWithLog(), "DROP PRIMARY KEY")

    def test_a_column_that_is_generated_from_an_excluded_one_is_left_out(self):
        self.source = self.started(MySql())
        self.target = self.started(Postgres())
        self.source.sql("""CREATE TABLE users (id int PRIMARY KEY, token text, low text AS (lower(token)),
            twice int AS (2 * id)); INSERT INTO users (id, token) VALUES (1, 'hush')""")
        self.configure("--exclude-columns=test.users.token")
        self.reports("warnings", "test.users.low is not copied")
        self.source.sql("""ALTER TABLE users ADD chained text AS (trim(LOW)) STORED;
            INSERT INTO users (id, token) VALUES (2, 'hush')""")
        self.reports("warnings", "test.users.chained is not copied")
        becomes(lambda: self.target.sql("SELECT * FROM users ORDER BY id"), "1|2\n2|4")
        self.assertNotIn("hush", str(self.dev.events("copy-shop.test.users")))

    def test_a_number_that_the_json_of_mysql_would_round_is_refused(self):
        self.begin(Postgres(), MySql(), "CREATE TABLE t (id int PRIMARY KEY, doc jsonb)")
        self.source.sql("INSERT INTO t VALUES (1, '[12345678901234567890123]'), (2, '[0.1, 9223372036854775807]')")
        self.copy.waits("t", "would round 12345678901234567890123; round the value in the source")
        becomes(lambda: self.target.sql("SELECT id FROM t"), "2")

        self.configure("--replace", "--exclude-columns=public.t.doc")
        until(lambda: self.copy.run("resync", "public.t"))
        becomes(lambda: self.target.sql("SELECT * FROM t ORDER BY id"), "1\n2")
        self.copy.becomes_current()

    def test_an_enum_of_mysql_has_the_same_type_in_a_snapshot_and_in_the_binlog(self):
        table = "CREATE TABLE t (id int PRIMARY KEY, e enum('a', 'b'), s set('x', 'y'), smile enum('😀'))"
        self.begin(MySql(), MySql(), f"{table}; INSERT INTO t VALUES (1, 'a', 'x,y', NULL)")
        types = {"id": "int", "e": "enum", "s": "set", "smile": "longtext"}
        self.assertEqual(Sql(self.target.url).types("test", "t"), types)
        self.assertEqual(self.writes_for("t", "INSERT INTO t VALUES (2, 'b', '', '😀')"), "c")
        self.assertEqual(Sql(self.target.url).types("test", "t"), types)

    def test_the_printed_statements_give_tables_their_replica_identity(self):
        self.begin(Postgres(), Postgres(), OTHER)
        self.source.sql("""ALTER TABLE other DROP CONSTRAINT other_pkey;
            CREATE TABLE codes (code text NOT NULL UNIQUE); INSERT INTO codes VALUES ('a');
            CREATE TABLE hits (id int NOT NULL UNIQUE) PARTITION BY LIST (id);
            CREATE TABLE all_hits PARTITION OF hits DEFAULT; INSERT INTO hits VALUES (1)""")
        self.reports("warnings", "ALTER TABLE other REPLICA IDENTITY FULL;")
        self.source.sql("ALTER TABLE other REPLICA IDENTITY FULL")
        for table in ["codes", "hits"]:
            self.copy.waits(table, "USING INDEX")
            self.source.sql(f"DELETE FROM {table} WHERE false")
            reason = self.copy.tables()[table]["reason"]
            self.source.sql(reason[reason.index(": ALTER TABLE") + 2 :])
        self.settles()

        self.assertEqual(self.writes_for("codes", "UPDATE codes SET code = 'b'"), "dc")
        self.assertEqual(self.writes_for("hits", "DELETE FROM hits"), "d")
        becomes(lambda: self.copy.status()["warnings"], [])

    def test_the_status_names_inheritance_extensions_a_standby_and_the_retained_log(self):
        self.source = self.started(Superuser())
        self.target = self.started(Postgres())
        self.source.sql("""CREATE TABLE pay (id int PRIMARY KEY); CREATE TABLE old (PRIMARY KEY (id)) INHERITS (pay);
            CREATE EXTENSION citext; CREATE TABLE spatial (id int PRIMARY KEY); ALTER EXTENSION citext ADD TABLE spatial;
            SELECT pg_create_physical_replication_slot('standby')""")
        self.configure()
        for words in ["own rows: public.pay", "not copied: public.spatial", "would not survive a failover"]:
            self.reports("notes", words)
        self.assertEqual(list(self.copy.tables()), ["old", "pay"])

        self.copy.run("pause")
        until(self.copy.status, lambda status: status["state"] == "paused")
        self.source.sql("INSERT INTO pay SELECT generate_series(1, 100000)")
        until(self.copy.status, lambda status: status["retained_bytes"] > 10 << 20)
        self.assertIn("MiB of WAL", self.copy.run("status"))


class Types(SqlCopyCase):
    def test_postgres_gets_the_same_types(self):
        self.source = source = self.started(Superuser())
        self.target = target = self.started(Superuser())
        target.sql("CREATE EXTENSION citext; CREATE EXTENSION hstore")
        source.sql(r"""CREATE EXTENSION citext; CREATE EXTENSION hstore; CREATE EXTENSION ltree; CREATE SCHEMA eu;
            CREATE TYPE eu.size AS ENUM ('small', 'large');
            CREATE TABLE t (id citext PRIMARY KEY, took interval, ip inet, paid money, code char(3), name varchar(5),
                span int4range, size eu.size, sizes eu.size[], tags hstore, raw json, grid int[], n numeric(6,2),
                at timestamptz(3), bits bit(3), bytes bytea, f float8, note text);
            INSERT INTO t SELECT 'Key' || n, '1 mon -9 hours', '10.0.0.9', 1234.5, 'a', 'b', '[1,4)', 'large', '{small}',
                'a=>1', '{"b": 1,  "a": 2}', '{{1,2},{3,4}}', 'NaN', '2020-01-02 03:04:05.678', B'101', '\x5c00', 0.1,
                E'\\N\t\n\r\\.' FROM generate_series(1, 300) n;
            CREATE TABLE paths (id int PRIMARY KEY, path ltree)""")
        self.configure()

        def are_equal():
            types = "SELECT format_type(atttypid, atttypmod) FROM pg_attribute WHERE attrelid = 't'::regclass"
            for query in ["SELECT * FROM t ORDER BY id", f"{types} ORDER BY attnum", "SELECT enum_range(NULL::eu.size)"]:
                becomes(lambda query=query: target.sql(query), source.sql(query))
            self.copy.becomes_current()

        are_equal()
        self.reports("warnings", "lacks the type ltree")
        self.assertIn("300 rows equal", self.copy.run("verify"))

        source.sql("""UPDATE t SET took = '1 day' WHERE id = 'key1'; ALTER TYPE eu.size ADD VALUE 'medium' AFTER 'small';
            UPDATE t SET size = 'medium' WHERE id = 'key2'; ALTER TABLE t ALTER name TYPE varchar(9);
            UPDATE t SET name = '123456789' WHERE id = 'key3'""")
        are_equal()
        self.assertEqual(self.operations("t").count("r"), 300)

        # The target takes the new key for the old one, whose delete comes last.
        source.sql("ALTER TABLE t ALTER id TYPE citext USING upper(id), ALTER ip TYPE cidr")
        are_equal()

    def test_mariadb_gets_the_same_types(self):
        self.begin(
            MariaDbWithLog(),
            MariaDbWithLog(),
            """CREATE TABLE t (id varchar(9) PRIMARY KEY, n tinyint unsigned, big bigint unsigned, code char(2), y year,
                size enum('small', 'it''s large'), tags set('a', 'b'), bits bit(9), at datetime(3), ts timestamp NULL,
                took time, raw binary(2));
            INSERT INTO t VALUES ('a', 255, 18446744073709551615, 'é', 2020, 2, 'a,b', b'100000001', '2020-01-02',
                '2020-01-02 03:04:05', '30:00:00', 'a')""",
        )
        self.source.sql("ALTER TABLE t MODIFY size enum('tiny', 'small', 'it''s large'); INSERT INTO t (id, size) VALUES ('b', 1)")
        self.settles()

        types = "SELECT column_type FROM information_schema.columns WHERE table_name = 't' ORDER BY ordinal_position"
        self.assertEqual(self.target.sql(types), self.source.sql(types))
        self.assertIn("2 rows equal", self.copy.run("verify"))

    def assert_maps_as_the_guide_says(self, heading, source, target, query):
        rows = GUIDE.read_text().split(f"| {heading} |")[1].split("\n\n")[0].splitlines()[2:]
        cells = [[re.findall("`(.*?)`", cell) for cell in row.split("|")[1:3]] for row in rows]
        pairs = [(name, mapped[0]) for names, mapped in cells for name in names]
        self.assertGreater(len(pairs), 20)

        columns = ", ".join(f"c{number} {name}" for number, (name, _) in enumerate(pairs))
        self.begin(source, target, f"CREATE TABLE t (id int PRIMARY KEY, {columns})")
        found = [mapped for _, mapped in Sql(target.url).query(query)][1:]
        self.assertEqual(list(zip([name for name, _ in pairs], found, strict=True)), pairs)

    def test_postgres_types_become_those_of_the_guide_in_mysql(self):
        query = """SELECT ordinal_position, CAST(column_type AS CHAR) FROM information_schema.columns
            WHERE table_name = 't' AND table_schema = database() ORDER BY 1"""
        self.assert_maps_as_the_guide_says("PostgreSQL source", Postgres(), MySql(), query)

    def test_mysql_types_become_those_of_the_guide_in_postgres(self):
        query = """SELECT attnum, replace(replace(format_type(atttypid, atttypmod), ' without time zone', ''),
            ' with time zone', 'tz') FROM pg_attribute WHERE attrelid = 't'::regclass AND attnum > 0 ORDER BY 1"""
        self.assert_maps_as_the_guide_says("MySQL or MariaDB source", MySql(), Postgres(), query)
