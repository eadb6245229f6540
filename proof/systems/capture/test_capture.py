"""Change capture while the database changes around it."""

import json
import shutil
import signal
import subprocess
from contextlib import ExitStack

from harness.case import Case
from harness.cluster import MIRROR, capture
from harness.databases import Postgres18
from harness.launcher import KLAMM, run
from harness.servers import Postgres
from harness.waiting import becomes, until

LARGE = "(SELECT string_agg(md5(n::text), '') FROM generate_series(1, 500) n)"
DEBEZIUM = {"connector.class": "io.debezium.connector.postgresql.PostgresConnector"}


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

    def test_a_dropped_publication_halts_the_task(self) -> None:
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
        with self.assertRaisesRegex(ValueError, "does not support column.mask"):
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

    def replayed(self, table: str) -> dict[int, object]:
        """Returns the column `v` of a copy that has applied all events."""
        rows = {}
        for event in self.broker.events(f"db.public.{table}"):
            if event["op"] == "d":
                rows.pop(event["before"]["id"], None)
            else:
                rows[event["after"]["id"]] = event["after"]["v"]
        return rows

    def test_a_replaced_table_stops_alone_until_its_snapshot_is_asked_for(self) -> None:
        self.db.sql("CREATE TABLE swap_b (id int PRIMARY KEY, v int); INSERT INTO swap_b VALUES (1)")
        both = {"table.include.list": "public.swap_."}
        self.start("swap_a", both)
        self.db.sql("""CREATE TABLE t (LIKE swap_b INCLUDING ALL); DROP TABLE swap_b; ALTER TABLE t RENAME TO swap_b;
            INSERT INTO swap_b VALUES (2)""")
        self.worker.shows("swap_a", "public.swap_b was replaced")
        self.stop("swap_a")
        self.resume("swap_a")
        self.db.sql("INSERT INTO swap_a VALUES (3)")
        self.has("swap_a", [1, 2, 3])
        self.worker.shows("swap_a", "public.swap_b was replaced")
        request = {"snapshot.request.id": "1", "snapshot.request.tables": "public.swap_b"}
        self.worker.put("swap_a", capture(self.db, ""), both, request)
        becomes(lambda: list(self.replayed("swap_b")), [2])
        self.stop("swap_a")
        self.resume("swap_a")
        self.db.sql("INSERT INTO swap_b VALUES (3)")
        becomes(lambda: list(self.replayed("swap_b")), [2, 3])
        self.assertNotIn("replaced", str(self.worker.rest("GET", "/swap_a/status")))

    def test_a_bad_value_stops_its_table_and_a_snapshot_makes_the_copy_right(self) -> None:
        self.db.sql("CREATE TABLE nan_b (id int PRIMARY KEY, v numeric(9,2)); INSERT INTO nan_b VALUES (1), (2)")
        both = {"table.include.list": "public.nan_.", "event.processing.failure.handling.mode": "warn"}
        self.start("nan_a", both)
        self.db.sql("""INSERT INTO nan_b VALUES (3, 'NaN'), (4, 4); DELETE FROM nan_b WHERE id = 1;
            UPDATE nan_b SET id = 5 WHERE id = 2; INSERT INTO nan_a VALUES (3)""")
        self.has("nan_a", [1, 2, 3])
        self.worker.shows("nan_a", "public.nan_b.v holds NaN")
        self.assertEqual(self.replayed("nan_b"), {})
        request = {"snapshot.request.id": "1", "snapshot.request.tables": ".*_b", "decimal.handling.mode": "string"}
        self.worker.put("nan_a", capture(self.db, ""), both, request)
        self.db.sql("INSERT INTO nan_b VALUES (6, 6)")
        becomes(lambda: self.replayed("nan_b"), {3: "NaN", 4: "4.00", 5: None, 6: "6.00"})

    def test_a_new_table_joins_with_the_rows_of_a_writer_that_began_before(self) -> None:
        self.db.sql("CREATE TABLE join_b (id int PRIMARY KEY, v int); INSERT INTO join_b VALUES (1)")
        self.start("join_a")
        with subprocess.Popen([self.db.psql, "-Xq", self.db.url], stdin=subprocess.PIPE, text=True) as writer:
            print("BEGIN; INSERT INTO join_b VALUES (2);", file=writer.stdin, flush=True)
            becomes(lambda: self.db.sql("SELECT count(*) FROM pg_locks WHERE relation = 'join_b'::regclass"), "1")
            self.worker.put("join_a", capture(self.db, "join_."))
            self.worker.shows("join_a", "a snapshot of public.join_b is under way")
            self.db.sql("INSERT INTO join_a VALUES (3)")
            self.has("join_a", [1, 2, 3])
            writer.communicate("COMMIT;")
        self.db.sql("CREATE TABLE join_c (id int PRIMARY KEY, v int); INSERT INTO join_c VALUES (7)")
        becomes(lambda: [sorted(self.replayed(table)) for table in ["join_b", "join_c"]], [[1, 2], [7]])

    def test_a_snapshot_beside_writes_and_a_restart_never_goes_back_in_time(self) -> None:
        # At any speed, the filter holds each chunk open until a write has committed, and lets none pass the gate.
        self.db.sql("""CREATE TABLE signals (id text PRIMARY KEY, type text, data text);
            CREATE TABLE hot (id int PRIMARY KEY, v int); INSERT INTO hot SELECT generate_series(1, 1500), 0;
            CREATE TABLE gate AS SELECT 700 last;
            CREATE FUNCTION paced(n int) RETURNS bool LANGUAGE plpgsql AS $$ DECLARE seen bigint; BEGIN
                IF n > (TABLE gate) THEN RAISE 'the gate is closed'; END IF;
                IF n % 20 <> 10 THEN RETURN true; END IF;
                seen := (SELECT sum(v) FROM hot); PERFORM pg_advisory_xact_lock_shared(1);
                WHILE seen = (SELECT sum(v) FROM hot) LOOP PERFORM pg_sleep(0.002); END LOOP;
                RETURN true; END $$""")
        settings = {"snapshot.mode": "no_data", "signal.data.collection": "public.signals", "slot.name": "klamm_hot"}
        self.worker.put("hot", capture(self.db, "hot"), DEBEZIUM, settings, {"incremental.snapshot.chunk.size": 20})
        becomes(lambda: self.db.sql("SELECT active FROM pg_replication_slots WHERE slot_name = 'klamm_hot'"), "t")
        until(lambda: "identity" in str(self.worker.rest("GET", "/hot/offsets")))
        # Each round changes one row of every chunk.
        writes = """DO $$ BEGIN FOR n IN 1..99999 LOOP
            IF n <= 400 OR EXISTS (SELECT FROM pg_locks WHERE locktype = 'advisory') THEN
                UPDATE hot SET v = v + 1 WHERE id % 20 = n % 3; END IF; COMMIT;
            PERFORM pg_sleep(0.02); EXIT WHEN EXISTS (SELECT FROM signals WHERE id = 'end'); END LOOP; END $$"""
        data = {"data-collections": ["public.hot"]}
        data["additional-conditions"] = [{"data-collection": "public.hot", "filter": "id <> 5 AND paced(id)"}]
        with subprocess.Popen([self.db.psql, "-Xq", self.db.url, "-c", writes]), ExitStack() as ending:
            ending.callback(self.db.sql, "INSERT INTO signals VALUES ('end', 'no-such-type')")
            self.db.sql(f"INSERT INTO signals VALUES ('1', 'execute-snapshot', '{json.dumps(data)}')")
            until(lambda: '[[\\"id\\"' in json.dumps(self.worker.rest("GET", "/hot/offsets")))
            self.stop("hot")
            self.assertNotIn(1499, self.replayed("hot"))
            self.db.sql("UPDATE gate SET last = 1500")
            self.resume("hot")
            until(lambda: 1499 in self.replayed("hot"))
        rows = [line.split("|") for line in self.db.sql("SELECT id, v FROM hot WHERE id <> 5").splitlines()]
        becomes(lambda: self.replayed("hot"), {int(key): int(value) for key, value in rows})
        self.worker.shows("hot", "the signal end was ignored")
        newest, reads = {}, []
        for event in self.broker.events("db.public.hot"):
            row = event["after"]
            self.assertGreaterEqual(row["v"], newest.get(row["id"], 0), event)
            newest[row["id"]] = row["v"]
            reads += [row["id"]] * (event["source"]["snapshot"] == "incremental")
        self.assertEqual(reads, sorted(set(reads)))

    def test_debeziums_settings_choose_rows_and_add_events(self) -> None:
        self.db.sql("""CREATE TABLE some_rows (id int PRIMARY KEY, v text, secret text); CREATE TABLE beats (n int);
            INSERT INTO some_rows VALUES (1, 'a', 's'), (2, 'b', 's')""")
        settings = {
            "topic.prefix": "more",
            "slot.name": "klamm_more",
            "publication.name": "more",
            "database.sslmode": "require",
            "snapshot.mode": "when_needed",
            "snapshot.select.statement.overrides": "public.some_rows",
            "snapshot.select.statement.overrides.public.some_rows": "SELECT v, id FROM some_rows WHERE id > 1",
            "replica.identity.autoset.values": "public.some_rows:FULL",
            "heartbeat.interval.ms": 200,
            "heartbeat.action.query": "INSERT INTO beats VALUES (1)",
            "message.prefix.exclude.list": "private",
        }
        self.worker.put("more", capture(self.db, "some_rows"), DEBEZIUM, settings)
        until(lambda: self.broker.events("__debezium-heartbeat.more") and self.db.sql("TABLE beats"))
        self.stop("more")
        # The catalog of today forbids the null that the log has.
        self.db.sql("""UPDATE some_rows SET v = NULL WHERE id = 1; DELETE FROM some_rows WHERE id = 1;
            ALTER TABLE some_rows ALTER v SET NOT NULL; SELECT pg_logical_emit_message(false, 'alone', 'x');
            SELECT pg_logical_emit_message(true, prefix, 'x') FROM unnest(ARRAY['private', 'within']) prefix""")
        self.resume("more")
        becomes(lambda: [it["message"]["prefix"] for it in self.broker.events("more.message")], ["alone", "within"])
        read, update, _ = self.broker.events("more.public.some_rows")
        self.assertEqual(read["after"], {"id": 2, "v": "b"})
        self.assertEqual([update["before"]["v"], update["after"]["v"]], ["a", None])
        self.stop("more")
        self.db.sql("SELECT pg_drop_replication_slot('klamm_more'); INSERT INTO some_rows VALUES (3, 'c')")
        self.resume("more")
        self.worker.shows("more", "all tables are read again")
        becomes(lambda: [it["after"]["id"] for it in self.broker.events("more.public.some_rows")[3:]], [2, 3])

    def test_a_renamed_column_or_table_halts_the_task_until_it_is_hidden_again(self) -> None:
        def hide(columns: str, revealed: str = "") -> None:
            settings = {"column.exclude.list": columns, "column.reveal.list": revealed, "snapshot.mode": "no_data"}
            self.worker.put("cards", capture(self.db, "cards.?"), settings)

        self.db.sql("CREATE TABLE cards (id int PRIMARY KEY, note text, card text)")
        hide("public.cards.card,public.cards.typo")
        self.worker.shows("cards", "so they hide nothing: public.cards.typo")
        becomes(lambda: self.db.sql("SELECT active FROM pg_replication_slots WHERE slot_name = 'klamm_cards'"), "t")
        until(lambda: "hidden" in str(self.worker.rest("GET", "/cards/offsets")))
        self.stop("cards")
        # Only the log has this name.
        self.db.sql("""ALTER TABLE cards RENAME card TO pan; INSERT INTO cards VALUES (1, 'a', 'secret');
            ALTER TABLE cards RENAME pan TO card""")
        self.resume("cards")
        self.halts("cards", "would publish public.cards.pan")
        hide("public.cards.(card|pan)")
        self.has("cards", [1])
        # Only the columns' numbers show this one.
        self.db.sql("""ALTER TABLE cards RENAME card TO old; ALTER TABLE cards ADD card text;
            INSERT INTO cards VALUES (2, 'b', 'secret', 'secret')""")
        self.halts("cards", "would publish public.cards.old")
        hide("public.cards.(card|pan|old)")
        self.has("cards", [1, 2])
        self.stop("cards")
        self.db.sql("""UPDATE cards SET old = 'open'; ALTER TABLE cards RENAME TO cards2;
            INSERT INTO cards2 VALUES (3, 'c', 'open', 'secret')""")
        self.resume("cards")
        self.halts("cards", "would publish public.cards2.")
        hide("public.cards.(card|pan|old),public.cards2.card", "public.cards2.old")
        becomes(lambda: self.broker.events("db.public.cards2")[:1] != [], True)
        self.assertEqual(self.broker.events("db.public.cards2")[0]["after"], {"id": 3, "note": "c", "old": "open"})
        self.assertNotIn("secret", str([self.broker.events(f"db.public.{it}") for it in ["cards", "cards2"]]))

    def test_a_column_that_is_renamed_during_the_halt_at_its_new_table_stays_hidden(self) -> None:
        self.db.sql("CREATE TABLE staff (id int PRIMARY KEY, ssn text)")
        settings = capture(self.db, "staff.?")
        self.worker.put("staff", settings, {"column.exclude.list": "public.staff.ssn"})
        until(lambda: "hidden" in str(self.worker.rest("GET", "/staff/offsets")))
        self.db.sql("CREATE TABLE staff2 (id int PRIMARY KEY, ssn text); INSERT INTO staff2 VALUES (1, 'secret')")
        self.halts("staff", "would publish public.staff2.ssn")
        self.db.sql("ALTER TABLE staff2 RENAME ssn TO tax")
        self.worker.put("staff", settings, {"column.exclude.list": ".*ssn"})
        self.halts("staff", "would publish public.staff2.tax")
        self.worker.put("staff", settings, {"column.exclude.list": ".*ssn,.*tax"})
        becomes(lambda: [event["after"] for event in self.broker.events("db.public.staff2")[:1]], [{"id": 1}])

    def test_a_hidden_column_that_the_log_never_has_makes_no_new_one_suspect(self) -> None:
        self.db.sql("CREATE TABLE texts (id int PRIMARY KEY, words int GENERATED ALWAYS AS (id + 1) STORED)")
        settings = {"column.exclude.list": "public.texts.words", "snapshot.mode": "no_data"}
        self.worker.put("texts", capture(self.db, "texts"), settings)
        until(lambda: "hidden" in str(self.worker.rest("GET", "/texts/offsets")))
        self.db.sql("ALTER TABLE texts ADD title text; INSERT INTO texts (id) VALUES (1)")
        self.has("texts", [1])

    def test_a_partition_with_its_own_topic_needs_the_mask_of_its_table(self) -> None:
        self.db.sql("""CREATE TABLE pay (id int PRIMARY KEY, card text) PARTITION BY RANGE (id);
            CREATE TABLE pay_all PARTITION OF pay DEFAULT; INSERT INTO pay VALUES (1, 'secret')""")
        settings = capture(self.db, "pay.*") | DEBEZIUM | {"slot.name": "klamm_pay", "publication.name": "pay"}
        self.worker.put("pay", settings, {"column.mask.with.1.chars": "public.pay.card"})
        self.halts("pay", "would expose it as public.pay_all.card")
        self.worker.put("pay", settings, {"column.mask.with.1.chars": "public.pay.*card"})
        becomes(lambda: [it["after"]["card"] for it in self.broker.events("db.public.pay_all")], ["*"])

    def test_absences_that_no_check_has_seen_are_noticed(self) -> None:
        self.db.sql("""CREATE TABLE away_b (id int PRIMARY KEY, v int); CREATE TABLE away_c (id int PRIMARY KEY);
            CREATE TABLE away_d (id int PRIMARY KEY) PARTITION BY RANGE (id)""")
        tables = {"table.include.list": "public.away_."}
        self.start("away_a", tables)
        self.stop("away_a")
        self.db.sql("""ALTER PUBLICATION klamm_away_a DROP TABLE away_b; INSERT INTO away_b VALUES (1, 1);
            ALTER PUBLICATION klamm_away_a ADD TABLE away_b;
            ALTER TABLE away_c RENAME TO aside; INSERT INTO aside VALUES (1); ALTER TABLE aside RENAME TO away_c;
            CREATE TABLE low PARTITION OF away_d FOR VALUES FROM (0) TO (9); CREATE TABLE high (id int PRIMARY KEY)""")
        self.resume("away_a")
        for table in ["away_b", "away_c"]:
            self.worker.shows("away_a", f"public.{table} was replaced, has left the publication")
        self.assertNotRegex(str(self.worker.rest("GET", "/away_a/status")), "away_[ad] was|attached")
        self.db.sql("ALTER TABLE away_d ATTACH PARTITION high DEFAULT")
        self.worker.shows("away_a", "a partition was attached to public.away_d")
        request = {"snapshot.request.id": "1", "snapshot.request.tables": "public.away_[bc]"}
        self.worker.put("away_a", capture(self.db, ""), tables, request)
        becomes(lambda: self.replayed("away_b"), {1: 1})
        until(lambda: self.broker.events("db.public.away_c"))
        self.assertNotIn("was replaced", str(self.worker.rest("GET", "/away_a/status")))

    def test_a_paused_snapshot_gives_way_to_a_change_of_its_table(self) -> None:
        self.db.sql("CREATE TABLE held (id int PRIMARY KEY); INSERT INTO held SELECT generate_series(1, 20000)")
        # The query stops at row 3000 until the task is paused.
        query = "SELECT * FROM held WHERE id <> 3000 OR pg_advisory_xact_lock_shared(2) IS NOT NULL"
        overrides = "snapshot.select.statement.overrides"
        settings = {"slot.name": "klamm_held", "publication.name": "held", "value.converter.schemas.enable": False}
        settings |= {overrides: "public.held", f"{overrides}.public.held": query, "value.converter": "JsonConverter"}
        with subprocess.Popen([self.db.psql, "-Xqt", self.db.url], stdin=subprocess.PIPE, text=True) as gate:
            print("DO $$ BEGIN PERFORM pg_advisory_lock(2); END $$;", file=gate.stdin, flush=True)
            locks = "SELECT count(*) FROM pg_locks WHERE locktype = 'advisory'"
            becomes(lambda: self.db.sql(locks), "1")
            self.worker.put("held", capture(self.db, "held"), DEBEZIUM, settings)
            becomes(lambda: self.db.sql(locks), "2")
            self.worker.rest("PUT", "/held/pause")
            self.worker.shows("held", "PAUSED")
        self.db.sql("SET lock_timeout = '60s'; ALTER TABLE held ADD v int; INSERT INTO held VALUES (20001, 1)")
        self.resume("held")

        def ids() -> set[int]:
            return {json.loads(line)["after"]["id"] for line in self.broker.consume("db.public.held")}

        becomes(ids, set(range(1, 20002)))
        self.assertNotIn("task held-0 failed", self.worker.log())

    def test_a_snapshot_alone_needs_no_slot(self) -> None:
        self.db.sql("CREATE TABLE once (id int); INSERT INTO once VALUES (1)")
        self.worker.put("once", capture(self.db, "once"), {"snapshot.mode": "initial_only"})
        self.has("once", [1])
        self.assertEqual(self.db.sql("SELECT count(*) FROM pg_replication_slots WHERE slot_name = 'klamm_once'"), "0")


class Servers(Case):
    """Each test has its own PostgreSQL 18."""

    def server(self, *options: str) -> Postgres18:
        db = Postgres18(*options)
        self.addCleanup(db.kill)
        return db

    def has(self, table: str, ids: list[int]) -> None:
        becomes(lambda: [event["after"]["id"] for event in self.broker.events(f"db.public.{table}")], ids)

    def test_a_slot_fails_over_and_commits_wait_only_for_the_standby(self) -> None:
        primary = self.server()
        primary.sql("CREATE TABLE t (id int PRIMARY KEY); INSERT INTO t VALUES (1)")
        self.worker.put("over", capture(primary, "t"))
        self.has("t", [1])
        self.worker.put("over", capture(primary, "t"), {"slot.failover": True})
        slot = "FROM pg_replication_slots WHERE slot_name = 'klamm_over'"
        becomes(lambda: primary.sql(f"SELECT failover AND active {slot}"), "t")
        # Of two clients, PostgreSQL prefers the earlier one as its synchronous standby.
        standby = primary.standby()
        self.addCleanup(standby.kill)
        primary.hold_back_capture(standby)
        primary.admin("ALTER SYSTEM SET synchronous_standby_names = '*'; SELECT pg_reload_conf()")
        lsn = primary.sql("INSERT INTO t VALUES (2); SELECT pg_current_wal_lsn()")
        becomes(lambda: primary.sql(f"SELECT confirmed_flush_lsn >= '{lsn}' {slot}"), "t")
        states = "SELECT application_name, sync_state FROM pg_stat_replication ORDER BY 1"
        becomes(lambda: primary.admin(states), "klamm-connect|async\nwalreceiver|sync")

        def is_copied() -> bool:
            primary.admin("SELECT pg_log_standby_snapshot()")
            return standby.sql(f"SELECT synced AND NOT temporary {slot}") == "t"

        until(is_copied)
        primary.sql("INSERT INTO t VALUES (3)")
        self.has("t", [1, 2, 3])
        primary.kill()
        standby.promote()
        standby.sql("INSERT INTO t VALUES (4)")
        standby.replace(primary)
        standby.sql("INSERT INTO t VALUES (5)")
        self.has("t", [1, 2, 3, 4, 5])

    def test_a_backlog_is_decoded_with_the_definitions_of_its_time(self) -> None:
        db = self.server()
        db.sql("""CREATE TABLE late (id int PRIMARY KEY, n int, m int, body text);
            ALTER TABLE late ALTER body SET STORAGE EXTERNAL; INSERT INTO late VALUES (1, 1, 1);
            CREATE TABLE plain (LIKE late INCLUDING ALL); INSERT INTO plain VALUES (1, 1, 1)""")
        self.worker.put("late", capture(db, "(late|plain)"))
        self.has("late", [1])
        self.has("plain", [1])
        self.worker.stop()

        # The rewrite gives a table another toast relation, and its rows another layout.
        for table, body in [("plain", "NULL"), ("late", LARGE)]:
            db.sql(f"INSERT INTO {table} VALUES (2, 20, 200, {body}); ALTER TABLE {table} ALTER n TYPE bigint")
            db.sql(f"INSERT INTO {table} VALUES (3, 30, 300, {body})")
        self.worker.start()

        for table, length in [("plain", 0), ("late", 16000)]:
            self.has(table, [1, 2, 3])
            rows = [event["after"] for event in self.broker.events(f"db.public.{table}")[1:]]
            values = [(row["n"], row["m"], len(row["body"] or "")) for row in rows]
            self.assertEqual(values, [(20, 200, length), (30, 300, length)])

    def test_the_statements_of_validate_mend_the_server(self) -> None:
        db = self.server()
        db.admin("""ALTER ROLE test NOREPLICATION; CREATE TABLE theirs (id int); INSERT INTO theirs VALUES (1);
            ALTER TABLE theirs ENABLE ROW LEVEL SECURITY""")
        file = db.folder / "checked.json"
        file.write_text(json.dumps({"name": "checked", "config": capture(db, "theirs")}))

        def validate() -> tuple[int, str]:
            command = [KLAMM, "connect", "validate", str(file), f"--url=http://{self.worker.address}"]
            done = subprocess.run(command, capture_output=True, text=True, check=False)
            return done.returncode, done.stdout + done.stderr

        db.kill()
        db.command += ["--wal_level=replica", "--sync_replication_slots=off", "--max_replication_slots=0"]
        db.start()
        for words in ["SET wal_level = logical", "SET max_replication_slots = 10"]:
            self.assertIn(words, validate()[1])
        db.kill()
        db.command = [*db.arguments(), "--max_wal_senders=0"]
        db.start()
        self.assertIn("SET max_wal_senders = 10", validate()[1])
        db.kill()
        db.command = db.arguments()
        db.start()
        self.assertNotIn("max_wal_senders", validate()[1])
        # The table can be published only once it has a replica identity.
        for _ in range(2):
            status, text = validate()
            self.assertNotEqual(status, 0, text)
            db.admin("\n".join(line for line in text.splitlines() if line.endswith(";")))
        self.assertEqual(validate()[0], 0)
        self.worker.put("checked", capture(db, "theirs"))
        self.has("theirs", [1])
