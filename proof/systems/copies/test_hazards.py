"""The ways in which a copy could show wrong rows under a green status, or publish a hidden column."""

import re

from capture.test_maintenance import Superuser
from copies.readers import Sql
from copies.test_copy import CopyCase
from harness.databases import MariaDbWithLog
from harness.servers import PASSWORD, MariaDb, Postgres
from harness.waiting import becomes, until


class Hazards(CopyCase):
    def test_changes_that_the_log_tells_badly_are_read_again(self):
        source = self.started(Postgres())
        source.sql("""CREATE TABLE ranks (id int PRIMARY KEY DEFERRABLE, v text);
            ALTER TABLE ranks REPLICA IDENTITY FULL; INSERT INTO ranks VALUES (1, 'a'), (2, 'b'), (3, 'c');
            CREATE TYPE pair AS (l int, r text); CREATE TABLE pairs (id int PRIMARY KEY, p pair);
            INSERT INTO pairs VALUES (1, (7, 'x')); CREATE UNLOGGED TABLE cache (id int PRIMARY KEY)""")
        self.start(source, self.started(Postgres()))
        self.become_equal("cache")
        until(self.copy.status, lambda status: "public.cache" in str(status["warnings"]))

        self.migrate(
            """UPDATE ranks SET id = id + 1; ALTER TYPE pair DROP ATTRIBUTE l;
            INSERT INTO cache VALUES (1); ALTER TABLE cache SET LOGGED"""
        )
        self.assertEqual(self.target.sql("SELECT * FROM ranks ORDER BY id"), "2|a\n3|b\n4|c")
        self.assertEqual(self.target.sql("SELECT p FROM pairs"), "(x)")
        becomes(lambda: self.copy.status()["warnings"], [])

    def test_a_truncated_partition_and_a_renamed_label_within_another_type_are_read_again(self):
        source = self.started(Postgres())
        source.sql("""CREATE TABLE logs (id int PRIMARY KEY) PARTITION BY LIST (id);
            CREATE TABLE old PARTITION OF logs FOR VALUES IN (1); CREATE TABLE new PARTITION OF logs DEFAULT;
            CREATE TYPE mood AS ENUM ('sad'); CREATE DOMAIN moods AS mood[]; CREATE TYPE week AS (days moods);
            CREATE TABLE diary (id int PRIMARY KEY, w week);
            INSERT INTO logs VALUES (1), (2); INSERT INTO diary VALUES (1, '({sad})')""")
        self.start(source, self.started(Postgres()))
        self.copy.becomes_current()
        self.migrate("TRUNCATE old; ANALYZE old; ALTER TYPE mood RENAME VALUE 'sad' TO 'blue'")

    def test_a_zero_date_becomes_null_and_no_other_date(self):
        source = self.started(MariaDbWithLog())
        source.sql("""CREATE TABLE posts (id int PRIMARY KEY, at datetime NOT NULL DEFAULT '2020-01-02');
            INSERT INTO posts VALUES (1, 0)""")
        self.start(source, self.started(Postgres()))
        self.copy.becomes_current()
        source.sql("INSERT INTO posts VALUES (2, 0)")
        becomes(lambda: self.target.sql("SELECT * FROM posts ORDER BY id"), "1|\n2|")
        becomes(lambda: [row["at"] for row in self.copy.lake.read_copy(None, "posts")[1]], [None, None])
        self.assertIn("zero date", str(self.copy.status()["warnings"]))

    def test_a_role_that_owns_nothing_gets_its_copy_by_the_printed_statements(self):
        source = self.source = self.started(Superuser())
        self.target = self.started(Postgres())
        source.sql(f"""CREATE ROLE reader LOGIN PASSWORD '{PASSWORD}'; CREATE TABLE links (n int);
            CREATE TABLE a (id int PRIMARY KEY); INSERT INTO a VALUES (1); INSERT INTO links VALUES (1)""")
        options = ["--from", source.url.replace("//test", "//reader"), "--to", self.target.url, self.copy.into_lake]
        with self.assertRaises(OSError) as refusal:
            self.copy.run("copy", *options)
        source.sql("".join(re.findall(r"^    (.*;)", str(refusal.exception), re.MULTILINE)))

        # The printed publication lacks the table that had no replica identity then.
        self.copy.run("copy", *options)
        self.become_equal("links")
        statement = 'ALTER PUBLICATION "klamm_copy_shop" ADD TABLE ONLY "public"."links"'
        self.copy.waits("links", statement)
        self.migrate(statement)
        self.assertEqual(self.copy.status()["warnings"], [])

    def test_a_row_whose_key_is_a_float_is_deleted_in_mariadb(self):
        source = self.started(Postgres())
        target = self.started(MariaDb())
        source.sql("CREATE TABLE rates (rate real PRIMARY KEY); INSERT INTO rates VALUES (0.1), (0.2)")
        self.copy.run("copy", "--from", source.url, "--to", target.url)
        self.copy.becomes_current()
        source.sql("DELETE FROM rates WHERE rate < 0.15")
        becomes(lambda: target.sql("SELECT rate FROM rates"), "0.2")

    def test_a_rebuild_of_a_waiting_table_keeps_the_one_that_has_its_topic(self):
        source = self.started(Postgres())
        source.sql("""CREATE TABLE "a b" (id int PRIMARY KEY); INSERT INTO "a b" VALUES (1);
            CREATE TABLE a_b (id int PRIMARY KEY); INSERT INTO a_b VALUES (2)""")
        self.start(source, self.started(Postgres()))
        becomes(lambda: self.target.sql("SELECT id FROM a_b"), "1")
        self.copy.waits("a_b", "would share its topic")

        self.target.sql("INSERT INTO a_b VALUES (99)")
        self.copy.run("resync", "public.a_b", "--rebuild")
        becomes(lambda: self.target.sql("SELECT id FROM a_b"), "1")

    def test_a_table_with_a_bad_value_keeps_its_reason_and_its_advice_works(self):
        source = self.started(Postgres())
        source.sql("CREATE TABLE prices (id int PRIMARY KEY, n numeric(6,2)); INSERT INTO prices VALUES (1, 'NaN')")
        self.start(source, self.started(Postgres()))
        until(self.copy.status, lambda status: "is postponed" in str(status["warnings"]))

        # The new definition is sent without a row, and that succeeds.
        source.sql("ALTER TABLE prices ADD note text")
        until(lambda: "note" in Sql(self.target.url).types("public", "prices"))
        self.assertIn("source.decimal.handling.mode=string", self.copy.tables()["prices"]["reason"])

        self.start(source, self.target, "--replace", "--set=source.decimal.handling.mode=string")
        becomes(lambda: self.target.sql("SELECT n FROM prices"), "NaN")

        source.sql("CREATE TABLE hours (id int PRIMARY KEY, t time); INSERT INTO hours VALUES (1, '24:00')")
        self.copy.waits("hours", "cannot hold the value")
        self.assertNotIn("rescue.column", self.copy.tables()["hours"]["reason"])

    def restart_after_a_rename(self, source):
        home = Sql(source.url).home
        source.sql(
            "CREATE TABLE users (id int PRIMARY KEY, ssn text); INSERT INTO users VALUES (1, 'hush'), (2, 'hush')"
        )
        self.start(source, self.started(Postgres()), f"--exclude-columns={home}.users.ssn")
        becomes(lambda: self.target.sql("SELECT * FROM users ORDER BY id"), "1\n2")
        self.copy.becomes_current()

        def is_withheld():
            return f"{home}.users.tax is not copied" in str(self.copy.status()["warnings"])

        source.sql("ALTER TABLE users RENAME COLUMN ssn TO tax; INSERT INTO users VALUES (3, 'hush')")
        until(is_withheld)
        source.sql("DELETE FROM users WHERE id = 1")
        self.copy.run("resync", "--restart")
        becomes(lambda: self.target.sql("SELECT * FROM users ORDER BY id"), "2\n3")
        self.copy.becomes_current()
        until(is_withheld)

        self.start(source, self.target, "--replace", f"--exclude-columns={home}.users.ssn,{home}.users.tax")
        becomes(is_withheld, False)
        self.assertNotIn("hush", str(self.dev.events(f"copy-shop.{home}.users")))

    def test_a_restart_of_postgres_remembers_the_hidden_columns(self):
        self.restart_after_a_rename(self.started(Postgres()))

    def test_a_restart_of_mariadb_remembers_the_hidden_columns(self):
        self.restart_after_a_rename(self.started(MariaDbWithLog()))
