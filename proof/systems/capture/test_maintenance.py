"""Everyday maintenance of a captured database, with the real tools: it publishes nothing hidden, and raises no false alarm."""

import re

from harness.case import Case
from harness.cluster import MIRROR, Settings, capture
from harness.databases import MariaDbWithLog
from harness.launcher import program, run
from harness.servers import PASSWORD, Postgres
from harness.waiting import becomes, until


class Maintained(Case):
    """A connector NAME captures one database or schema, into the topics `NAME.NAME.TABLE`."""

    def warnings(self, name: str) -> list[str]:
        [task] = self.worker.rest("GET", f"/{name}/status")["tasks"]
        if task["state"] != "RUNNING":
            raise OSError(f"the task does not run: {task}")
        return list(task.get("warnings", []))

    def alarms(self, name: str) -> list[str]:
        """Returns the table of each gap, and any other warning as it is."""
        return [found[1] if (found := re.match(r"gap \w+ in \w+\.(\w+):", it)) else it for it in self.warnings(name)]

    def has(self, name: str, table: str, count: int) -> None:
        becomes(lambda: len(self.broker.events(f"{name}.{name}.{table}")), count)

    def published(self, name: str) -> str:
        topics = self.worker.rest("GET", f"/{name}/topics")[name]["topics"]
        return str({topic: self.broker.consume(topic) for topic in topics})


class OfMariaDb(Maintained):
    db: MariaDbWithLog

    @classmethod
    def setUpClass(cls) -> None:
        super().setUpClass()
        cls.db = MariaDbWithLog("--binlog-row-metadata=NO_LOG")
        cls.addClassCleanup(cls.db.kill)

    def sql(self, name: str, statements: str) -> None:
        self.db.admin(f"CREATE DATABASE IF NOT EXISTS {name}; USE {name}; {statements}")

    def put(self, name: str, settings: Settings) -> None:
        login = {"hostname": "127.0.0.1", "port": self.db.port, "user": "admin", "password": PASSWORD}
        own = {"connector.class": "mysql-source", "topic.prefix": name, "database.include.list": name}
        hiding = {"column.exclude.list": f"{name}.users.ssn"}
        self.worker.put(name, {f"database.{key}": value for key, value in login.items()}, own, hiding, settings)

    def start(self, name: str) -> None:
        users = "CREATE TABLE users (id int PRIMARY KEY, ssn text, n int); INSERT INTO users VALUES (1, 'hush', 1)"
        self.sql(name, users)
        self.put(name, {})
        self.has(name, "users", 1)

    def test_pt_online_schema_change_is_a_gap_only_if_it_changes_rows(self) -> None:
        def alter(clause: str, key: int) -> list[str]:
            tool = program("pt-online-schema-change", "apt install percona-toolkit")
            table = f"h=127.0.0.1,P={self.db.port},u=admin,p={PASSWORD},D=percona,t=users"
            alone = ["--no-version-check", "--recursion-method=none", "--no-check-unique-key-change"]
            run(tool, *alone, "--execute", f"--alter={clause}", table)
            self.sql("percona", f"INSERT INTO users (id, ssn) VALUES ({key}, 'hush')")
            self.has("percona", "users", key)
            return self.alarms("percona")

        self.start("percona")
        self.assertEqual(alter("ADD INDEX (n)", 2), [])
        self.assertEqual(alter("ADD m int, MODIFY n bigint", 3), [])
        alter("ADD active int DEFAULT 1", 4)
        becomes(lambda: self.alarms("percona"), ["users"])
        alter("ADD UNIQUE (n)", 5)
        self.worker.shows("percona", "drops the rows that violate")
        self.assertNotIn("hush", self.published("percona"))

    def test_the_statements_of_gh_ost_are_no_gap_although_the_task_restarts_between_them(self) -> None:
        self.start("ghost")
        self.sql("ghost", """create /* gh-ost */ table _users_ghc (id bigint PRIMARY KEY, hint text, value text);
            create /* gh-ost */ table _users_gho like users; alter /* gh-ost */ table _users_gho ADD INDEX (n);
            INSERT INTO users VALUES (2, 'hush', 2); INSERT IGNORE INTO _users_gho SELECT * FROM users""")  # fmt: skip
        self.has("ghost", "users", 2)
        self.worker.stop()
        self.worker.start()
        self.sql("ghost", """create table _users_del (id int PRIMARY KEY); drop table _users_del;
            rename /* gh-ost */ table users to _users_del, _users_gho to users; drop table _users_ghc;
            INSERT INTO users VALUES (3, 'hush', 3); ALTER TABLE users ADD last int DEFAULT 1""")  # fmt: skip
        becomes(lambda: self.alarms("ghost"), ["users"])
        self.assertIn("in last", self.warnings("ghost")[0])
        self.assertNotIn("hush", self.published("ghost"))

    def test_a_swap_by_hand_stays_a_gap_and_a_default_in_an_empty_table_is_none(self) -> None:
        self.start("hand")
        self.sql("hand", """CREATE TABLE bare (id int PRIMARY KEY); ALTER TABLE bare ADD n int DEFAULT 1;
            CREATE TABLE _users_new LIKE users; RENAME TABLE users TO _users_old, _users_new TO users""")  # fmt: skip
        becomes(lambda: self.alarms("hand"), ["users"])

    def test_a_table_that_a_query_has_made_halts_the_task_until_its_column_is_hidden(self) -> None:
        self.start("saved")
        self.sql("saved", "CREATE TABLE backup AS SELECT id, ssn, now() AS at FROM users")
        self.worker.shows("saved", "would publish saved.backup.ssn")
        self.put("saved", {"column.exclude.list": "saved.(users|backup).ssn"})
        self.has("saved", "backup", 1)
        self.assertNotIn("hush", self.published("saved"))


class OfPostgres(Maintained):
    db: Postgres

    @classmethod
    def setUpClass(cls) -> None:
        super().setUpClass()
        cls.db = Postgres()
        cls.addClassCleanup(cls.db.kill)

    def sql(self, name: str, statements: str) -> str:
        return self.db.sql(f"CREATE SCHEMA IF NOT EXISTS {name}; SET search_path = {name}; {statements}")

    def put(self, name: str, settings: Settings) -> None:
        own = {"topic.prefix": name, "table.include.list": f"{name}.*", "column.exclude.list": f"{name}.users.ssn"}
        self.worker.put(name, capture(self.db, ""), own, settings)

    def start(self, name: str, settings: Settings | None = None) -> None:
        self.sql(name, """CREATE TABLE users (id int PRIMARY KEY, ssn text); INSERT INTO users VALUES (1, 'hush');
            ALTER TABLE users ADD n int NOT NULL DEFAULT 1; CREATE TABLE last (id int PRIMARY KEY)""")  # fmt: skip
        self.put(name, settings or {})
        self.has(name, "users", 1)

    def other_alarms(self, name: str) -> list[str]:
        """Returns the alarms once the task has checked the catalog, which a gap on purpose shows."""
        self.sql(name, "DROP TABLE last")
        alarms = until(lambda: self.alarms(name), lambda alarms: "last" in alarms)
        return [alarm for alarm in alarms if alarm != "last"]

    def test_vacuum_full_and_a_default_in_an_empty_table_raise_no_alarm(self) -> None:
        self.sql("tidy", "CREATE TABLE bare (id int PRIMARY KEY)")
        self.start("tidy")
        self.sql("tidy", "VACUUM FULL; ALTER TABLE bare ADD n int DEFAULT 1")
        self.assertEqual(self.other_alarms("tidy"), [])

    def test_a_truncated_partition_is_a_gap_and_a_vacuumed_one_is_none(self) -> None:
        for table in ["emptied", "packed"]:
            statements = f"""CREATE TABLE {table} (id int PRIMARY KEY) PARTITION BY LIST (id);
                CREATE TABLE {table}_1 PARTITION OF {table} FOR VALUES IN (1);
                CREATE TABLE {table}_2 PARTITION OF {table} FOR VALUES IN (2);
                CREATE TABLE {table}_3 PARTITION OF {table} DEFAULT; INSERT INTO {table} VALUES (1)"""
            self.sql("parted", statements)
        self.start("parted")
        self.sql("parted", "TRUNCATE emptied_1; VACUUM FULL packed_1, packed_2")
        self.assertEqual(self.other_alarms("parted"), ["emptied"])

    def test_a_rewrite_with_using_is_still_told_from_vacuum_full(self) -> None:
        self.start("scaled")
        self.sql("scaled", "ALTER TABLE users ALTER n TYPE int USING n * 100")
        self.worker.shows("scaled", "while the definition of n changed")

    def test_pg_repack_publishes_nothing_and_raises_no_alarm(self) -> None:
        self.db = Superuser()
        self.addCleanup(self.db.kill)
        # While pg_repack builds its index, this gives the task time to find the tool's log, and then adds a row to that.
        touch = "BEGIN PERFORM pg_sleep(12); UPDATE packed.users SET n = 2; END"
        self.sql("packed", "CREATE EXTENSION pg_repack SCHEMA public")
        self.sql("packed", f"CREATE FUNCTION touch() RETURNS event_trigger LANGUAGE plpgsql AS '{touch}'")
        self.start("packed", {"table.include.list": ""})
        self.sql(
            "packed", "CREATE EVENT TRIGGER t ON ddl_command_end WHEN TAG IN ('CREATE INDEX') EXECUTE FUNCTION touch()"
        )
        tool = program("pg_repack", "apt install postgresql-15-repack")
        login = ["-h127.0.0.1", f"-p{self.db.port}", "-Utest", "-dtest"]
        run("env", f"PGPASSWORD={PASSWORD}", tool, *login, "--table=packed.users")
        self.has("packed", "users", 2)
        self.assertEqual(self.other_alarms("packed"), [])
        self.assertNotIn("hush", self.published("packed"))

    def test_a_table_that_a_query_has_made_halts_the_task_until_its_column_is_hidden(self) -> None:
        self.start("saved")
        until(lambda: "hidden" in str(self.worker.rest("GET", "/saved/offsets")))
        self.worker.stop()
        self.sql(
            "saved", "CREATE TABLE backup AS SELECT id, ssn, now() FROM users; ALTER TABLE backup ADD PRIMARY KEY (id)"
        )
        self.worker.start()
        self.worker.shows("saved", "would publish saved.backup.ssn")
        self.put("saved", {"column.exclude.list": "saved.(users|backup).ssn"})
        self.has("saved", "backup", 1)
        self.assertNotIn("hush", self.published("saved"))

    def test_a_snapshot_of_a_copied_table_waits_until_its_renamed_column_is_hidden(self) -> None:
        settings = {"column.exclude.list": ".*ssn"}
        self.start("cloned", settings)
        until(lambda: "hidden" in str(self.worker.rest("GET", "/cloned/offsets")))
        self.worker.stop()
        # Only the log shows that the copy had the hidden name.
        statements = """CREATE TABLE backup (LIKE users INCLUDING ALL); ALTER PUBLICATION klamm_cloned ADD TABLE backup;
            INSERT INTO backup SELECT * FROM users; ALTER TABLE backup RENAME ssn TO tax"""
        self.sql("cloned", statements)
        self.worker.start()
        self.worker.shows("cloned", "would publish cloned.backup.tax")
        self.has("cloned", "backup", 1)

        self.put("cloned", {**settings, "snapshot.mode": "always"})
        self.worker.shows("cloned", "FAILED")
        self.worker.shows("cloned", "would publish cloned.backup.tax")

        self.put("cloned", {"column.exclude.list": ".*ssn,.*tax"})
        self.has("cloned", "backup", 2)
        self.assertNotIn("hush", self.published("cloned"))

    def test_a_partition_that_is_published_through_its_root_is_no_copy(self) -> None:
        statements = """CREATE TABLE pay (id int PRIMARY KEY, ssn text) PARTITION BY LIST (id);
            CREATE TABLE pay_1 PARTITION OF pay FOR VALUES IN (1)"""
        self.sql("rooted", statements)
        self.start("rooted", {"column.exclude.list": "rooted.(users|pay).ssn"})
        # An old partition, a new one, and one that the catalog never shows.
        statements = """BEGIN; CREATE TABLE pay_2 PARTITION OF pay FOR VALUES IN (2, 4);
            CREATE TABLE pay_3 PARTITION OF pay FOR VALUES IN (3);
            INSERT INTO pay VALUES (1, 'hush'), (2, 'hush'), (3, 'hush'); DROP TABLE pay_3; COMMIT"""
        self.sql("rooted", statements)
        self.has("rooted", "pay", 3)

        # A detached partition gets its own topic.
        statements = """BEGIN; ALTER TABLE pay DETACH PARTITION pay_2; ALTER PUBLICATION klamm_rooted ADD TABLE pay_2;
            COMMIT; INSERT INTO pay_2 VALUES (4, 'hush')"""
        self.sql("rooted", statements)
        self.worker.shows("rooted", "would publish rooted.pay_2.ssn")
        self.assertNotIn("hush", self.published("rooted"))

    def test_after_retention_a_new_copy_says_what_it_lacks_and_a_snapshot_closes_a_gap(self) -> None:
        self.start("aged")
        self.broker.tool("topic", "delete-records", "aged.aged.users", "--before=end", "--execute", "--yes")
        self.sql("aged", "ALTER TABLE users ADD active bool DEFAULT true; INSERT INTO users (id) VALUES (2)")
        target = {"topics": "aged.aged.users", "connection.url": self.db.url, "table.name.format": "aged_copy"}
        self.worker.put("aged-out", MIRROR, target)
        self.worker.shows("aged-out", "may lack rows")

        becomes(lambda: self.alarms("aged"), ["users"])
        self.put("aged", {"snapshot.request.id": 1, "snapshot.request.tables": "aged.users"})
        becomes(lambda: self.db.sql("SELECT id FROM aged_copy WHERE active ORDER BY 1"), "1\n2")
        becomes(lambda: self.alarms("aged"), [])

    def test_tables_of_one_name_merge_only_with_a_warning(self) -> None:
        self.sql("twins2", "CREATE TABLE users (id int PRIMARY KEY); INSERT INTO users VALUES (1), (2)")
        self.start("twins")
        target = {"topics": "twins.twins.users,twins.twins2.users", "connection.url": self.db.url}
        self.worker.put("merged", MIRROR, target, {"table.name.format": "${table}"})
        self.worker.put("apart", MIRROR, target, {"table.name.format": "${schema}_${table}"})
        self.worker.shows("merged", 'both go to "users"')
        becomes(
            lambda: self.db.sql("SELECT count(*) FROM twins_users UNION ALL SELECT count(*) FROM twins2_users"), "1\n2"
        )
        self.assertEqual(self.warnings("apart"), [])


class Superuser(Postgres):
    """pg_repack needs a superuser, and only such a connector can see its tables."""

    def prepare(self) -> list[str]:
        command = super().prepare()
        run(command[0], "--single", command[1], "postgres", text="ALTER ROLE test SUPERUSER\n", user=self.user)
        return command
