"""`klamm database copy` and its commands, with each kind of source and the changes that used to need a person."""

import json
import re
import unittest
from pathlib import Path

from bson import json_util

from copies import online_tools
from copies.command import Copy
from copies.readers import Sql, differences
from harness.databases import MariaDbWithLog, MySql
from harness.launcher import KLAMM, http, run, scratch
from harness.mongo import ReplicaSet
from harness.servers import PASSWORD, MariaDb, Postgres
from harness.waiting import becomes, until
from tables.lake import Dev

PAGE = Path(__file__).resolve().parents[3] / "docs" / "guides/connect/database-copy.md"


class CopyCase(unittest.TestCase):
    def setUp(self):
        self.dev = self.started(Dev())
        self.addCleanup(lambda: print(self.dev.log()))
        self.copy = Copy(self.dev, "shop")

    def started(self, server):
        self.addCleanup(server.kill)
        return server

    def start(self, source, target, *options):
        self.source = source
        self.target = target
        return self.copy.run("copy", "--from", source.url, "--to", target.url, self.copy.into_lake, *options)

    def become_equal(self, *without):
        sides = [Sql(self.source.url), Sql(self.target.url), self.copy.lake]
        becomes(lambda: differences(*sides, without=without), [])

    def migrate(self, *steps):
        for statements in steps:
            self.source.sql(statements)
            self.become_equal()
        self.copy.becomes_current()

    def is_renamed_in_place(self, table, statements):
        """The targets rename the column themselves, so the source reads no row again."""

        def rows_read():
            events = self.dev.events(f"copy-shop.{Sql(self.source.url).home}.{table}")
            return [event["after"] for event in events if event and event["op"] == "r"]

        self.copy.becomes_current()
        before = rows_read()
        self.migrate(statements)
        self.assertEqual(rows_read(), before)

    def waiting_tables(self):
        _, page = http("GET", f"{self.dev.connect}/metrics")
        return sum(map(float, re.findall(r"^kafka_connect_task_waiting_tables\{.*\} (.*)", page, re.MULTILINE)))


class OfPostgres(CopyCase):
    def setUp(self):
        super().setUp()
        self.source = self.started(Postgres())
        self.source.sql("CREATE TABLE a (id int PRIMARY KEY, v text); INSERT INTO a VALUES (1, 'x'), (2, '2')")

    def test_tables_follow_new_keys_types_and_names(self):
        self.source.sql("""CREATE TABLE b (id int PRIMARY KEY, n numeric(6,2), f float8, list int[], gone text);
            INSERT INTO b VALUES (1, 1.5, 'NaN', '{1,NULL}', 'old'), (2, NULL, '-Infinity', NULL, 'old')""")
        self.start(self.source, self.started(Postgres()))
        self.become_equal()
        self.migrate(
            """ALTER TABLE a ALTER v TYPE int USING length(v), ALTER id TYPE bigint;
            INSERT INTO a VALUES (5000000000, 1); ALTER TABLE b ALTER n TYPE numeric, DROP gone""",
            "ALTER TABLE b ADD gone text; ALTER TABLE a DROP CONSTRAINT a_pkey, ADD PRIMARY KEY (v, id)",
            "TRUNCATE b; ALTER TABLE a RENAME TO c; CREATE TABLE a (id text PRIMARY KEY); INSERT INTO a VALUES ('n')",
            "DROP TABLE c; CREATE TABLE c (id bigint, v int, PRIMARY KEY (v, id)); INSERT INTO c VALUES (8, 9)",
        )

        self.source.sql("DROP TABLE c")
        until(self.copy.tables, lambda tables: tables["c"]["state"] == "dropped")
        self.assertEqual(self.target.sql("SELECT * FROM c"), "8|9")

    def test_a_negative_zero_keeps_its_sign_also_in_a_resync_straight_after_a_change_of_settings(self):
        self.source.sql("CREATE TABLE z (id int PRIMARY KEY, r real, d float8); INSERT INTO z VALUES (1, '-0', '-0')")
        self.start(self.source, self.started(Postgres()))
        self.copy.becomes_current()
        self.source.sql("INSERT INTO z VALUES (2, '-0', '-0')")
        self.start(self.source, self.target, "--replace", "--budget=1000000")
        self.copy.run("resync", "public.z")
        self.become_equal()
        self.assertEqual(self.target.sql("SELECT r, d FROM z").split(), ["-0|-0", "-0|-0"])

    def test_columns_are_known_by_their_ids(self):
        self.start(self.source, self.started(Postgres()))
        self.become_equal()
        self.is_renamed_in_place("a", "ALTER TABLE a RENAME v TO w; INSERT INTO a VALUES (3, 'new')")

        # Each of these is over before the catalog is looked at.
        self.migrate(
            "ALTER TABLE a ADD x int; UPDATE a SET x = id; ALTER TABLE a RENAME x TO y",
            "ALTER TABLE a ADD z int; UPDATE a SET z = id; ALTER TABLE a DROP z; ALTER TABLE a ADD z int",
            "ALTER TABLE a DROP z; ALTER TABLE a RENAME y TO z; UPDATE a SET w = 'last' WHERE id = 1",
        )

        self.source.sql("ALTER TABLE a ADD twice int GENERATED ALWAYS AS (2 * id) STORED")
        until(self.copy.status, lambda status: "public.a.twice" in str(status["warnings"]))
        self.migrate("ALTER TABLE a ALTER twice DROP EXPRESSION")

    def test_tables_keep_their_letters_beyond_ascii(self):
        self.source.sql("""CREATE TABLE 订单 (编号 int PRIMARY KEY); INSERT INTO 订单 VALUES (1);
            CREATE TABLE 用户 (id int PRIMARY KEY); INSERT INTO 用户 VALUES (2)""")
        self.start(self.source, self.started(Postgres()))
        self.become_equal()
        self.migrate("TRUNCATE 用户; CREATE SCHEMA süd; CREATE TABLE süd.größe (id int PRIMARY KEY)")
        self.assertIn("public.订单 in iceberg: 1 row", self.copy.run("verify"))

    def test_a_column_that_is_no_longer_excluded_gets_its_values(self):
        self.start(self.source, self.started(Postgres()), "--exclude-columns=public.a.v")
        self.copy.becomes_current()
        self.start(self.source, self.target, "--replace", "--reveal")
        self.become_equal()

    def test_a_large_table_without_a_key_is_copied_through_a_kill(self):
        self.source.sql("""CREATE TABLE links (l int, r int); ALTER TABLE links REPLICA IDENTITY FULL;
            INSERT INTO links SELECT n % 1000, n / 2000 FROM generate_series(1, 120000) n""")
        self.start(self.source, self.started(Postgres()))
        until(self.copy.tables, lambda tables: tables.get("links", {}).get("rows_estimated") == 120_000)
        until(lambda: self.target.sql("SELECT 1 FROM links LIMIT 1"))

        self.dev.kill()
        self.source.sql("DELETE FROM links WHERE l > 100")
        self.dev.start()
        self.copy.becomes_current(300)
        self.become_equal()

    def test_a_table_that_cannot_be_carried_waits_alone(self):
        self.source.sql("""CREATE TABLE keyless (n int); INSERT INTO keyless VALUES (1), (1);
            CREATE TABLE prices (id int PRIMARY KEY, n numeric(6,2)); INSERT INTO prices VALUES (1, 1);
            CREATE TABLE floats (id int PRIMARY KEY, f float8); INSERT INTO floats VALUES (1, 1);
            CREATE TABLE taken (id int PRIMARY KEY)""")
        target = self.started(MariaDb())
        target.sql("CREATE TABLE taken (mine int); INSERT INTO taken VALUES (1)")
        self.start(self.source, target)
        self.become_equal("keyless", "taken")

        self.source.sql("UPDATE prices SET n = 'NaN'; UPDATE floats SET f = 'NaN'; INSERT INTO a VALUES (3, 'on')")
        self.copy.waits("keyless", "REPLICA IDENTITY FULL")
        self.copy.waits("taken", "did not create")
        self.copy.waits("prices", "NaN")
        self.copy.waits("prices", "key 1")
        self.copy.waits("floats", "key 1")
        becomes(self.waiting_tables, 4)
        self.become_equal("keyless", "taken", "prices", "floats")
        with self.assertRaisesRegex(OSError, "needs attention"):
            self.copy.run("status")
        self.assertEqual(target.sql("SELECT mine FROM taken"), "1")

        self.source.sql("ALTER TABLE keyless REPLICA IDENTITY FULL; UPDATE prices SET n = 2; UPDATE floats SET f = 2")
        target.sql("DROP TABLE taken")
        self.become_equal()
        self.copy.becomes_current()
        becomes(self.waiting_tables, 0)

    def test_pause_resync_and_a_lost_slot(self):
        self.start(self.source, self.started(Postgres()))
        self.become_equal()

        self.target.sql("UPDATE a SET v = 'by hand'")
        self.copy.run("resync", "public.a")
        self.become_equal()

        self.copy.run("pause")
        until(self.copy.status, lambda status: status["state"] == "paused")
        self.target.sql("DROP TABLE a")
        self.source.sql("INSERT INTO a VALUES (3, 'later')")
        self.copy.run("resume")
        self.become_equal()

        self.dev.kill()
        until(lambda: self.source.sql("SELECT 1 FROM pg_drop_replication_slot('klamm_copy_shop')"))
        self.source.sql("DELETE FROM a WHERE id = 1")
        self.dev.start()
        until(self.copy.status, lambda status: "--restart" in str(status["problems"]))
        self.copy.run("resync", "--restart")
        self.become_equal()
        self.copy.becomes_current()

        # A later copy of this name must not take the tables of this one for its own state.
        self.copy.run("delete")
        self.source.sql("DELETE FROM a WHERE id = 2")
        self.start(self.source, self.target)
        self.become_equal()

    def test_snapshots_wait_for_their_budget(self):
        self.source.sql("INSERT INTO a SELECT n, 'x' FROM generate_series(3, 3000) n")
        self.start(self.source, self.started(Postgres()), "--budget=100")
        self.become_equal()

        self.source.sql("ALTER TABLE a ADD n int DEFAULT 1")
        until(self.copy.tables, lambda tables: "budget" in str(tables["a"]["reason"]))
        until(self.copy.tables, lambda tables: (tables["a"]["rows_estimated"] or 0) >= 3000)
        self.assertNotEqual(self.target.sql("SELECT count(*) FROM a WHERE to_jsonb(a) ->> 'n' = '1'"), "3000")

        self.start(self.source, self.target, "--replace")
        self.become_equal()

    def test_export_and_apply_know_a_copy_and_show_no_password(self):
        folder = scratch()
        (folder / "password").write_text(f"{PASSWORD}\n")
        url = self.source.url.replace(f":{PASSWORD}", "")
        options = ["--from-password-file", folder / "password", "--exclude-columns=public.a.v"]
        self.copy.run("copy", "--from", url, "--to=topics", *options)
        self.copy.becomes_current()

        exported = self.dev.tool("export", "--connect", self.dev.connect)
        self.assertNotIn(PASSWORD, exported)
        self.assertNotIn("copy-shop.public.a", exported)
        file = folder / "cluster.yaml"
        file.write_text(exported)

        def apply(*options):
            return self.dev.tool("apply", file, "--connect", self.dev.connect, *options)

        self.assertEqual(apply("--prune", "--check"), "No change is needed.")
        self.copy.run("delete")
        file.write_text(exported.replace("  shop:\n", "  shop:\n    from-password-file: password\n"))
        self.assertIn("+ copy shop", apply("--execute"))
        self.copy.becomes_current()
        rows = [event["after"] for event in self.dev.events("copy-shop.public.a") if event["op"] == "r"]
        self.assertEqual(rows, [{"id": 1}, {"id": 2}])

        console = next(flag for flag in self.dev.command if flag.startswith("--console-port")).partition("=")[2]
        for path, words in [("databases", "shop"), ("databases/shop", "public.a")]:
            _, page = http("GET", f"http://127.0.0.1:{console}/{path}")
            self.assertIn(words, page)
            self.assertNotIn(PASSWORD, page)

    def test_the_commands_of_the_page_run(self):
        target = self.started(Postgres())
        folder = scratch()
        (folder / "password.txt").write_text(PASSWORD)
        places = {"ann@db/shop": f"test@{self.source.address}/test", "bob@reports/shop": f"test@{target.address}/test"}
        environment = {"KLAMM_CONNECT_URL": self.dev.connect, "KLAMM_BOOTSTRAP": self.dev.address}
        environment |= {"BOB": PASSWORD, "PATH": f"{Path(KLAMM).parent}:/usr/bin:/bin"}
        self.source.sql("ALTER TABLE a RENAME TO orders")

        blocks = re.findall(r"```sh\n(.*?)```", PAGE.read_text(), re.DOTALL)
        commands = "".join(blocks).replace("\\\n", "").splitlines()
        self.assertGreater(len(commands), 5)
        for command in commands:
            for written, real in places.items():
                command = command.replace(written, real)
            run("sh", "-c", command, folder=folder, environment=environment)
            if not re.search("pause|delete", command):
                self.copy.becomes_current()


class OfMySql(CopyCase):
    def follow_migrations(self, source, target):
        source.sql("""CREATE TABLE a (id int PRIMARY KEY, v varchar(9), big bigint unsigned, at datetime, ok boolean);
            INSERT INTO a VALUES (1, 'x', 18446744073709551615, '0050-01-02', 2), (2, 'é😀', NULL, NULL, 0);
            CREATE TABLE pairs (l int, r int); INSERT INTO pairs VALUES (1, 2), (1, 2);
            CREATE TABLE unused (id int PRIMARY KEY)""")
        self.start(source, target)
        self.become_equal()
        self.is_renamed_in_place("a", "ALTER TABLE a RENAME COLUMN at TO since")
        self.migrate(
            "ALTER TABLE a DROP since; ALTER TABLE a ADD since datetime",
            """ALTER TABLE a CHANGE v w text, ADD n decimal(6,2) NOT NULL DEFAULT 1.5, MODIFY ok boolean;
            DELETE FROM pairs LIMIT 1; INSERT INTO pairs VALUES (NULL, 3); ALTER TABLE unused ADD note text""",
            """ALTER TABLE a MODIFY n decimal(12,4), DROP big; ALTER TABLE pairs ADD id serial PRIMARY KEY;
            DROP TABLE unused; CREATE TABLE unused (name varchar(9) PRIMARY KEY); INSERT INTO unused VALUES ('a')""",
            "TRUNCATE pairs; RENAME TABLE a TO b",
        )

    def test_mysql_into_postgres(self):
        self.follow_migrations(self.started(MySql()), self.started(Postgres()))

    def test_mariadb_into_mariadb(self):
        self.follow_migrations(self.started(MariaDbWithLog()), self.started(MariaDb()))

    def test_gh_ost_publishes_nothing_hidden_and_causes_no_snapshot(self):
        source = self.started(MySql())
        source.sql("CREATE TABLE users (id int PRIMARY KEY, ssn text, n int); INSERT INTO users VALUES (1, 'hush', 7)")
        self.start(source, self.started(Postgres()), "--exclude-columns=test.users.ssn")
        self.copy.becomes_current()

        online_tools.gh_ost(source, "users", "ADD INDEX (n)")
        source.sql("INSERT INTO users VALUES (2, 'hush', 8)")
        becomes(lambda: self.target.sql("SELECT * FROM users ORDER BY id"), "1|7\n2|8")
        self.copy.becomes_current()

        status = self.copy.status()
        self.assertEqual(([table["table"] for table in status["tables"]], status["warnings"]), (["users"], []))
        events = self.dev.events("copy-shop.test.users")
        self.assertEqual([event["op"] for event in events if event["op"] != "s"], ["r", "c"])
        self.assertNotIn("hush", str(events))
        self.assertNotIn("_users", self.dev.tool("topic", "list"))

    def test_a_table_without_a_key_is_read_in_several_pages(self):
        source = self.started(MariaDbWithLog())
        source.sql("CREATE TABLE links (l int, r text); INSERT INTO links SELECT seq % 100, 'x' FROM seq_1_to_11000")
        self.start(source, self.started(Postgres()))
        self.copy.becomes_current(300)
        self.become_equal()

    def test_the_check_prints_the_missing_statements_and_starts_nothing(self):
        source = self.started(MariaDbWithLog())
        source.admin("SET GLOBAL binlog_row_image = MINIMAL; REVOKE REPLICATION SLAVE ON *.* FROM test")
        with self.assertRaises(OSError) as refusal:
            self.copy.run("copy", "--from", source.url, "--to=topics")
        self.assertNotIn(PASSWORD, str(refusal.exception))
        self.assertEqual(json.loads(self.dev.at_worker("database", "status", "--json")), [])

        statements = re.findall(r"^    ((?:SET|GRANT REPL).*;)", str(refusal.exception), re.MULTILINE)
        self.assertEqual(len(statements), 2, refusal.exception)
        source.admin("\n".join(statements))
        self.copy.run("copy", "--from", source.url, "--to=topics")
        self.copy.becomes_current()

    def test_a_database_that_the_user_cannot_see_is_refused_with_its_grant(self):
        source = self.started(MariaDbWithLog())
        source.admin("CREATE DATABASE `my-shop`; CREATE TABLE `my-shop`.a (id int PRIMARY KEY)")
        options = ["--from", source.url.removesuffix("test") + "my-shop", "--to=topics"]
        with self.assertRaisesRegex(OSError, "may not read it") as refusal:
            self.copy.run("copy", *options)

        source.admin("".join(re.findall(r"^    (GRANT.*;)", str(refusal.exception), re.MULTILINE)))
        self.copy.run("copy", *options)
        self.copy.becomes_current()
        self.assertEqual(list(self.copy.tables()), ["a"])


class OfMongoDb(CopyCase):
    def test_a_document_is_one_column(self):
        mongo = self.started(ReplicaSet(has_logins=True))
        target = self.started(Postgres())
        things = mongo.client.shop.things
        things.insert_many([{"_id": 1, "n": 1}, {"_id": "one", "n": 2.5, "more": {"a": [1, "b"]}}])
        mongo.client.shop.create_collection("unused")
        url = mongo.url.replace("/?", "/shop?authSource=admin&")
        self.copy.run("copy", "--from", url, "--to", target.url, self.copy.into_lake)

        def unequal():
            found = []
            for name in mongo.client.shop.list_collection_names():
                wanted = {document["_id"]: document for document in mongo.client.shop[name].find()}
                for copy in (Sql(target.url), self.copy.lake):
                    _, rows = copy.read_copy(None, name)
                    copied = {json_util.loads(row["id"]): json_util.loads(row["document"]) for row in rows}
                    found += [(name, copied)] if copied != wanted else []
            return found

        becomes(unequal, [])
        things.update_one({"_id": 1}, {"$set": {"n": "text"}})
        things.delete_one({"_id": "one"})
        mongo.client.shop["später"].insert_one({"_id": 7})
        becomes(unequal, [])

        things.drop()
        things.insert_one({"_id": 3})
        becomes(unequal, [])
        self.copy.becomes_current()
