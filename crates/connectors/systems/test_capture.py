"""Change capture while the database changes around it."""

import shutil
import signal

from case import Case
from cluster import MIRROR, capture
from servers import Postgres, becomes, run, until

LARGE = "(SELECT string_agg(md5(n::text), '') FROM generate_series(1, 500) n)"


class Capture(Case):
    db: Postgres

    @classmethod
    def setUpClass(cls) -> None:
        super().setUpClass()
        cls.db = Postgres()

    def start(self, table: str, settings: dict[str, object] | None = None) -> None:
        """Captures a new table, until the stream has delivered its second row."""
        self.db.sql(f"CREATE TABLE {table} (id int PRIMARY KEY, v numeric(9,2)); INSERT INTO {table} VALUES (1)")
        self.worker.put(table, capture(self.db, table), settings or {})
        self.has(table, [1])
        self.db.sql(f"INSERT INTO {table} VALUES (2)")
        self.has(table, [1, 2])

    def has(self, table: str, ids: list[int]) -> None:
        becomes(lambda: [event["after"]["id"] for event in self.broker.events(f"db.public.{table}")], ids)

    def stop(self, name: str) -> None:
        self.worker.rest("PUT", f"/{name}/stop")
        self.worker.shows(name, "[]")
        becomes(lambda: self.db.sql(f"SELECT active FROM pg_replication_slots WHERE slot_name = 'klamm_{name}'"), "f")

    def resume(self, name: str) -> None:
        self.worker.rest("PUT", f"/{name}/resume")

    def halts(self, name: str, words: str) -> None:
        self.worker.shows(name, words)
        until(lambda: f"task {name}-0 failed and waits for a restart" in self.worker.log())

    def shut_down(self, mode: signal.Signals = signal.SIGINT) -> None:
        self.db.process.send_signal(mode)
        self.db.process.wait(timeout=30)

    def test_a_slot_that_was_made_again_halts_the_task_until_it_begins_anew(self) -> None:
        self.start("again")
        self.stop("again")
        drop = "SELECT pg_drop_replication_slot('klamm_again')"
        self.db.sql(f"{drop}; INSERT INTO again VALUES (3)")
        self.db.sql("SELECT pg_create_logical_replication_slot('klamm_again', 'pgoutput')")
        self.resume("again")
        self.halts("again", "ahead of the stored offset")
        self.db.sql(drop)
        self.worker.reset_offsets("again")
        self.has("again", [1, 2, 1, 2, 3])

    def test_offsets_without_an_identity_are_adopted(self) -> None:
        self.start("old")
        self.stop("old")
        offsets = self.worker.rest("GET", "/old/offsets")["offsets"]
        for entry in offsets:
            released = {name: entry["offset"].get(name) for name in ["commit_lsn", "lsn", "sequence"]}
            entry["offset"] = released if entry["partition"] == {"server": "db"} else None
        self.worker.rest("PATCH", "/old/offsets", {"offsets": offsets})
        self.db.sql("INSERT INTO old VALUES (3)")
        self.resume("old")
        self.has("old", [1, 2, 3])
        until(lambda: "klamm_old" in str(self.worker.rest("GET", "/old/offsets")))

    def test_a_restore_is_noticed_after_the_log_has_grown_past_the_offset(self) -> None:
        data, copy = self.db.folder / "data", self.db.folder / "copy"
        self.start("restored")
        self.stop("restored")
        self.shut_down()
        run("cp", "-a", data, copy)
        self.db.start()
        self.resume("restored")
        self.db.sql("INSERT INTO restored VALUES (3)")
        self.has("restored", [1, 2, 3])
        self.stop("restored")
        self.shut_down()
        shutil.rmtree(data)
        copy.rename(data)
        self.db.start()
        self.db.sql("INSERT INTO restored VALUES (4); CREATE TABLE filler AS SELECT generate_series(1, 99999)")
        self.resume("restored")
        self.halts("restored", "lacks the last transaction")

    def test_a_replaced_table_or_publication_halts_the_task(self) -> None:
        self.start("swapped")
        self.db.sql("CREATE TABLE t (LIKE swapped INCLUDING ALL); DROP TABLE swapped; ALTER TABLE t RENAME TO swapped")
        self.halts("swapped", "public.swapped was replaced")
        self.start("dropped")
        self.stop("dropped")
        self.db.sql("DROP PUBLICATION klamm_dropped")
        self.resume("dropped")
        self.halts("dropped", "the publication is gone")

    def test_a_paused_task_with_a_backlog_lets_the_server_shut_down(self) -> None:
        self.start("paused")
        self.worker.rest("PUT", "/paused/pause")
        self.worker.shows("paused", "PAUSED")
        self.db.sql("INSERT INTO paused SELECT generate_series(3, 5000)")
        self.shut_down()
        self.db.start()
        self.resume("paused")
        self.has("paused", list(range(1, 5001)))
        self.shut_down(signal.SIGTERM)
        self.db.start()

    def test_unfit_tables_are_not_published(self) -> None:
        self.db.sql("""CREATE TABLE parted (n int) PARTITION BY RANGE (n); ALTER TABLE parted REPLICA IDENTITY FULL;
            CREATE TABLE made (a int, b int GENERATED ALWAYS AS (a + 1) STORED, PRIMARY KEY (a, b));
            CREATE TABLE "twinä" (id int PRIMARY KEY); CREATE TABLE "twinö" (id int PRIMARY KEY)""")
        for tables, words in [("parted", "partitions inherit"), ("made", "generated"), ("twin.", "share its topic")]:
            self.worker.put("unfit", capture(self.db, tables))
            self.worker.shows("unfit", words)
        self.assertEqual(self.db.sql("SELECT count(*) FROM pg_publication WHERE pubname = 'klamm_unfit'"), "0")

    def test_one_bad_table_or_value_does_not_stop_the_others(self) -> None:
        self.start("mixed", {"table.include.list": "public.mixed.*", "errors.tolerance": "all"})
        self.stop("mixed")
        self.db.sql("""CREATE TABLE mixed_copy AS TABLE mixed; INSERT INTO mixed VALUES (3, 'NaN');
            CREATE TABLE mixed_late (id int PRIMARY KEY DEFERRABLE); ALTER TABLE mixed_late REPLICA IDENTITY FULL""")
        self.resume("mixed")
        self.has("mixed", [1, 2, 3])
        for words in ["has no primary key", "sent as null", "deferrable primary key", "RUNNING"]:
            self.worker.shows("mixed", words)

    def test_filters_are_obeyed_without_reading_what_they_hide_and_masks_are_refused(self) -> None:
        self.db.sql("""CREATE TABLE users (id int PRIMARY KEY, card text); INSERT INTO users VALUES (1, '4111');
            CREATE SCHEMA hr; CREATE TABLE hr.users (keyless int); REVOKE SELECT ON users FROM test;
            GRANT SELECT (id) ON users TO test""")
        filters = {"table.include.list": ".*users", "schema.include.list": "public", "column.include.list": ".*id"}
        with self.assertRaisesRegex(ValueError, "does not obey column.mask"):
            self.worker.put("users", capture(self.db, "users"), {"column.mask.with.8.chars": "public.users.card"})
        self.worker.put("users", capture(self.db, "users"), filters)
        becomes(lambda: [event["after"] for event in self.broker.events("db.public.users")], [{"id": 1}])

    def test_large_values_survive_changes_of_their_columns(self) -> None:
        self.db.sql(f"""CREATE TABLE docs (id int PRIMARY KEY, n int, a text, b text, c text);
            INSERT INTO docs VALUES (1, 0, {LARGE}, {LARGE}, {LARGE})""")
        self.worker.put("docs", capture(self.db, "docs"))
        target = {"topics": "db.public.docs", "connection.url": self.db.url, "table.name.format": "docs_copy"}
        self.worker.put("docs-out", MIRROR, target)
        becomes(lambda: self.db.sql("SELECT n FROM docs_copy"), "0")
        self.stop("docs")
        self.db.sql("UPDATE docs SET n = 1; ALTER TABLE docs DROP b; ALTER TABLE docs RENAME c TO d")
        self.resume("docs")
        becomes(lambda: self.db.sql("SELECT n, length(a), length(c) FROM docs_copy"), "1|16000|16000")
        self.assertEqual(len(self.broker.events("db.public.docs")[1]["after"]["a"]), 16000)
