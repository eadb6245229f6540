"""A rebuild keeps the target's table and all that depends on it, and an Iceberg table recovers from a bad value."""

import threading

from pyiceberg.catalog import load_catalog

from copies.readers import Lake, Sql, differences
from copies.test_copy import CopyCase
from copies.test_trust import SqlCopyCase
from harness.databases import MariaDbWithLog, MySql
from harness.servers import Postgres
from harness.waiting import becomes, until
from tables.lake import Catalog, duckdb_at

ROWS = 3000
TABLE = f"""CREATE TABLE t (id int PRIMARY KEY, code text NOT NULL, list int[], n int);
    INSERT INTO t SELECT n, 'c' || n, ARRAY[n], n FROM generate_series(1, {ROWS}) n"""


class Poller(threading.Thread):
    """Reads a table with pyiceberg without a pause, and collects its UUIDs, its row counts and all errors."""

    def __init__(self, url: str) -> None:
        super().__init__(daemon=True)
        self.catalog = load_catalog("lake", uri=url)
        self.seen: set[object] = set()
        self.reads = 0
        self.done = threading.Event()
        self.start()

    def run(self) -> None:
        while not self.done.wait(0.05):
            try:
                table = self.catalog.load_table("shop.t")
                self.seen.add((table.metadata.table_uuid, table.scan().to_arrow().num_rows))
            except Exception as error:  # noqa: BLE001 - Any failure of a reader must fail the test.
                self.seen.add(repr(error))
            self.reads += 1

    def stop(self) -> None:
        self.done.set()
        self.join()


class IcebergCase(CopyCase):
    """The copy has only an Iceberg target."""

    def begin(self, statements: str, url: str) -> None:
        self.source = self.started(Postgres())
        self.source.sql(statements)
        self.lake = Lake(url, "shop")
        self.configure()
        self.settles()

    def configure(self, *options: str) -> str:
        target = [f"--to=iceberg:{self.lake.url}", "--set=iceberg.commit.interval.ms=1000"]
        return self.copy.run("copy", "--from", self.source.url, *target, *options)

    def settles(self) -> None:
        becomes(lambda: differences(Sql(self.source.url), self.lake), [])
        self.copy.becomes_current()

    def shadow_rows(self) -> list[int]:
        names = [name for name in self.lake.catalog.list_tables("shop") if name[-1] != "t"]
        return [self.lake.catalog.load_table(name).scan().to_arrow().num_rows for name in names]

    def change_key_through_a_kill(self) -> None:
        """The budget holds the snapshot back after its first chunk, so the rebuild is seen half done."""
        self.configure("--replace", "--budget=100")
        self.source.sql("ALTER TABLE t DROP CONSTRAINT t_pkey, ADD PRIMARY KEY (code), ALTER n TYPE text")
        until(self.shadow_rows, lambda counts: counts and 0 < counts[0] < ROWS)
        self.assertNotEqual(self.copy.tables()["t"]["state"], "current")
        self.assertEqual(self.lake.catalog.load_table("shop.t").schema().identifier_field_names(), {"id"})

        self.dev.kill()
        self.dev.start()
        until(lambda: self.configure("--replace"))
        self.settles()
        self.assertEqual(self.lake.catalog.load_table("shop.t").schema().identifier_field_names(), {"code"})

    def rebuild(self) -> None:
        def replacements() -> int:
            summaries = [snapshot.summary for snapshot in self.lake.catalog.load_table("shop.t").snapshots()]
            return sum(summary["deleted-records"] is not None for summary in summaries)

        before = replacements()
        self.copy.run("resync", "public.t", "--rebuild")
        until(replacements, lambda count: count > before)
        self.settles()
        becomes(self.shadow_rows, [])


class Iceberg(IcebergCase):
    def test_readers_of_a_rest_catalog_keep_the_table_and_its_rows(self) -> None:
        self.begin(TABLE, self.started(Catalog()).url)
        table = self.lake.catalog.load_table("shop.t")
        table.transaction().set_properties(team="finance").commit_transaction()
        table.update_schema().update_column("code", doc="As printed.").commit()
        first_snapshot = table.metadata.current_snapshot_id
        poller = Poller(self.lake.url)
        self.addCleanup(poller.stop)

        self.rebuild()
        self.change_key_through_a_kill()
        # The table returns to schemas that the catalog has already.
        for statement in ["ADD extra int", "DROP extra", "DROP CONSTRAINT t_pkey, ADD PRIMARY KEY (id)"]:
            self.source.sql(f"ALTER TABLE t {statement}; UPDATE t SET n = md5(n) WHERE id = 1")
            self.settles()

        poller.stop()
        self.assertEqual(poller.seen, {(table.metadata.table_uuid, ROWS)})
        self.assertGreater(poller.reads, 20)
        table.refresh()
        self.assertEqual((table.properties["team"], table.schema().find_field("code").doc), ("finance", "As printed."))
        self.assertEqual(table.scan(snapshot_id=first_snapshot).to_arrow()["n"].to_pylist().count(7), 1)
        self.assertIn(f"{ROWS} rows equal", self.copy.run("verify").replace(",", ""))

    def test_duckdb_reads_a_rebuilt_table_whose_columns_are_still_followed(self) -> None:
        self.begin(TABLE, self.dev.url)
        self.change_key_through_a_kill()
        self.source.sql("ALTER TABLE t RENAME n TO m; DELETE FROM t WHERE id > 10")
        self.settles()
        query = "SELECT count(m), sum(list[1]) FROM lake.shop.t"
        self.assertEqual(duckdb_at(self.dev.url).execute(query).fetchall(), [(10, 55)])

        self.source.sql("TRUNCATE t")
        self.settles()
        self.rebuild()

    def test_a_refused_row_is_reported_by_its_key_until_the_source_changes_it(self) -> None:
        self.begin("CREATE TABLE t (id time PRIMARY KEY, at time)", self.dev.url)
        self.source.sql("INSERT INTO t VALUES ('01:00', '24:00'), ('24:00', NULL), ('02:00', '02:00')")
        self.copy.waits("t", "2 rows")
        becomes(lambda: [row["id"].hour for row in self.lake.read_copy(None, "t")[1]], [2])

        self.dev.kill()
        self.source.sql("DELETE FROM t WHERE at IS NULL")
        self.dev.start()
        self.copy.waits("t", "1 row: field at")
        self.copy.waits("t", "(key ")

        self.copy.run("resync", "public.t", "--rebuild")
        until(lambda: self.lake.catalog.load_table("shop.t").current_snapshot().summary["deleted-records"])
        self.copy.waits("t", "1 row: field at")
        self.source.sql("UPDATE t SET at = '23:59'")
        self.settles()


class Dependents(SqlCopyCase):
    def begin_with_references(self, target: object) -> None:
        """The target's table has a foreign key, is referenced by a cascading one, and has rows that differ."""
        self.begin(
            Postgres(),
            target,
            """CREATE TABLE t (id int PRIMARY KEY, kind int, v text, doc json, f real);
            INSERT INTO t SELECT n, 1, 'a', '{}', 0.1 FROM generate_series(1, 4) n""",
        )
        self.target.sql("""CREATE TABLE kinds (id int PRIMARY KEY); INSERT INTO kinds VALUES (1);
            ALTER TABLE t ADD CONSTRAINT outgoing FOREIGN KEY (kind) REFERENCES kinds (id);
            CREATE TABLE notes (id int, CONSTRAINT incoming FOREIGN KEY (id) REFERENCES t (id) ON DELETE CASCADE);
            INSERT INTO notes VALUES (1), (2); UPDATE t SET v = 'A' WHERE id = 2; DELETE FROM t WHERE id = 3;
            INSERT INTO t (id) VALUES (99); CREATE TABLE audit (v text)""")

    def keeps_foreign_keys(self) -> None:
        self.copy.run("resync", "public.t", "--rebuild")
        self.settles()
        self.assertEqual(self.target.sql("SELECT id FROM notes ORDER BY id"), "1\n2")

        # A renamed key is a rebuild too. The old values of `v` do not convert.
        self.source.sql("""BEGIN; ALTER TABLE t RENAME id TO t_id;
            ALTER TABLE t ALTER v TYPE int USING t_id, ADD extra int DEFAULT 1; COMMIT""")
        self.settles()

        self.assertEqual(self.target.sql("SELECT id FROM notes ORDER BY id"), "1\n2")
        for statement, name in [("INSERT INTO notes VALUES (99)", "incoming"), ("DELETE FROM kinds", "outgoing")]:
            with self.assertRaisesRegex(OSError, name):
                self.target.sql(statement)

        self.source.sql("ALTER TABLE t DROP CONSTRAINT t_pkey, ADD PRIMARY KEY (v); DELETE FROM t WHERE v = 4")
        self.copy.waits("t", "the foreign key")
        self.assertEqual(self.target.sql("SELECT count(*) FROM notes"), "2")

    def test_postgres_keeps_the_rows_that_reference_a_table(self) -> None:
        self.begin_with_references(Postgres())
        self.keeps_foreign_keys()
        self.copy.waits("t", "incoming of notes")
        self.target.sql("ALTER TABLE notes DROP CONSTRAINT incoming")
        self.settles()
        with self.assertRaisesRegex(OSError, "outgoing"):
            self.target.sql("DELETE FROM kinds")

    def keeps_triggers_and_foreign_keys(self, target: MySql) -> None:
        self.begin_with_references(target)
        target.admin("CREATE TRIGGER test.audited AFTER UPDATE ON test.t FOR EACH ROW INSERT INTO audit VALUES (OLD.v)")
        self.copy.run("resync", "public.t", "--rebuild")
        self.settles()
        self.assertEqual(target.sql("SELECT v FROM audit"), "A")
        self.keeps_foreign_keys()

        target.sql("ALTER TABLE t DROP FOREIGN KEY outgoing")
        self.copy.waits("t", "incoming of notes")
        target.sql("DROP TABLE notes")
        self.copy.waits("t", "the trigger audited")

        # The account's session keeps its privileges until the worker restarts.
        target.admin("REVOKE TRIGGER ON test.* FROM test")
        self.dev.kill()
        self.dev.start()
        self.copy.waits("t", "trigger")
        target.admin("DROP TRIGGER test.audited")
        self.copy.waits("t", "grant the user TRIGGER on `t`")
        target.admin("GRANT TRIGGER ON test.t TO test")
        self.settles()
        self.assertEqual(target.sql("SHOW TABLES LIKE '_klamm_copy_%'"), "_klamm_copy_refused")

    def test_mariadb_keeps_a_hidden_foreign_key_and_exchanges_unique_values(self) -> None:
        target = MariaDbWithLog()
        table = "CREATE TABLE {0} (id int PRIMARY KEY, v int); INSERT INTO {0} VALUES (1, 1), (2, 2);"
        self.begin(Postgres(), target, "".join(map(table.format, "tuw")))
        target.admin("""CREATE DATABASE other;
            CREATE TABLE other.notes (id int, FOREIGN KEY (id) REFERENCES test.t (id));
            CREATE TABLE other.marks (id int, FOREIGN KEY (id) REFERENCES test.w (id));
            UPDATE test.t SET v = 0; UPDATE test.u SET v = 3 - v; CREATE UNIQUE INDEX mine ON test.u (v);
            UPDATE test.w SET v = v + 5; CREATE UNIQUE INDEX mine ON test.w (v)""")
        self.copy.run("resync", "--rebuild")
        self.settles()
        self.assertIn("REFERENCES `test`.`t`", target.admin("SHOW CREATE TABLE other.notes"))
        self.assertIn("REFERENCES `test`.`w`", target.admin("SHOW CREATE TABLE other.marks"))

    def keeps_rows_under_a_foreign_key_between_copied_tables(self, target: Postgres | MySql) -> None:
        tables = """CREATE TABLE parent (id int PRIMARY KEY); CREATE TABLE child (id int PRIMARY KEY, p int, v text);
            INSERT INTO parent VALUES (1); INSERT INTO child VALUES (1, 1, 'a')"""
        self.begin(Postgres(), target, tables)
        reference = "ALTER TABLE child ADD CONSTRAINT mine FOREIGN KEY (p) REFERENCES parent (id)"
        target.sql(f"{reference}; ALTER TABLE child ADD CONSTRAINT once UNIQUE (p)")

        # The rows are retried, even after a restart, once the parent has arrived and the unique key is gone.
        self.source.sql(r"INSERT INTO child VALUES (2, 2, 'it''s a \'), (3, 1, 'c')")
        self.copy.waits("child", "2 rows")
        self.dev.kill()
        self.dev.start()
        self.source.sql("INSERT INTO parent VALUES (2)")
        self.copy.waits("child", "1 row")
        target.sql("ALTER TABLE child DROP CONSTRAINT mine; ALTER TABLE child DROP CONSTRAINT once")
        self.settles()

        target.sql(f"{reference} ON DELETE CASCADE")
        self.source.sql("DELETE FROM parent WHERE id = 1")
        becomes(lambda: target.sql("SELECT id FROM child"), "2")
        self.copy.waits("child", "foreign key mine has an ON DELETE")
        self.dev.kill()
        target.sql("ALTER TABLE child DROP CONSTRAINT mine")
        self.dev.start()
        self.settles()

    def test_postgres_keeps_rows_under_a_foreign_key_between_copied_tables(self) -> None:
        self.keeps_rows_under_a_foreign_key_between_copied_tables(Postgres())

    def test_mysql_keeps_rows_under_a_foreign_key_between_copied_tables(self) -> None:
        self.keeps_rows_under_a_foreign_key_between_copied_tables(MySql())

    def test_mariadb_keeps_rows_under_a_foreign_key_between_copied_tables(self) -> None:
        self.keeps_rows_under_a_foreign_key_between_copied_tables(MariaDbWithLog())

    def test_mysql_keeps_triggers_and_foreign_keys(self) -> None:
        self.keeps_triggers_and_foreign_keys(MySql())

    def test_mariadb_keeps_triggers_and_foreign_keys(self) -> None:
        self.keeps_triggers_and_foreign_keys(MariaDbWithLog())
