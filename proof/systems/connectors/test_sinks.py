"""Sinks against servers that are slow, lenient, or have tables and keys of their own."""

import json

from harness.case import Case, dead_letters
from harness.cluster import SCHEMALESS
from harness.launcher import scratch
from harness.servers import PASSWORD, MariaDb, Postgres, Redis
from harness.waiting import becomes, until

UPSERT = {"connector.class": "sql-sink", "insert.mode": "upsert", "pk.mode": "record_key", "pk.fields": "id"}


class Lenient(MariaDb):
    def prepare(self) -> list[str]:
        return [*super().prepare(), "--sql-mode="]


class Sinks(Case):
    db: Postgres
    maria: MariaDb

    @classmethod
    def setUpClass(cls) -> None:
        super().setUpClass()
        cls.db, cls.maria = Postgres(), Lenient()

    def sink(self, name: str, url: str, settings: dict[str, object] | None = None) -> None:
        target = {"topics": name, "connection.url": url}
        self.worker.put(name, UPSERT, SCHEMALESS, dead_letters(f"{name}-dead"), target, settings or {})

    def has_dead(self, name: str, keys: str) -> None:
        becomes(lambda: set(self.broker.consume(f"{name}-dead", "%k")), set(keys))

    def test_a_write_that_timed_out_never_commits(self) -> None:
        self.db.sql("""CREATE TABLE slow (id text, state text); CREATE SEQUENCE attempts;
            CREATE FUNCTION dawdle() RETURNS trigger LANGUAGE plpgsql
                AS 'BEGIN IF nextval(''attempts'') = 1 THEN PERFORM pg_sleep(600); END IF; RETURN new; END';
            CREATE TRIGGER dawdle BEFORE INSERT ON slow FOR EACH ROW EXECUTE FUNCTION dawdle()""")
        self.broker.produce("slow", 'a|{"state":"open"}')
        self.sink("slow", self.db.url, {"insert.mode": "insert", "write.timeout.ms": 3000})
        becomes(lambda: self.db.sql("TABLE slow"), "a|open")
        becomes(lambda: self.db.sql("SELECT count(*) FROM pg_stat_activity WHERE wait_event = 'PgSleep'"), "0")
        self.assertEqual(self.db.sql("TABLE slow"), "a|open")

    def test_postgres_gets_exact_values_and_the_identity_of_the_source(self) -> None:
        self.db.sql("""CREATE DOMAIN price AS numeric(10,2);
            CREATE TABLE exact (id int GENERATED ALWAYS AS IDENTITY PRIMARY KEY, p price, d date, r real)""")
        rows = ['1|{"p":0.0049}', '2|{"d":"2024-01-01 17:30"}', '3|{"r":1234567.891}', '7|{"p":1.5,"r":0.1}']
        self.broker.produce("exact", *rows)
        self.sink("exact", self.db.url)
        self.has_dead("exact", "123")
        becomes(lambda: self.db.sql("TABLE exact"), "7|1.50||0.1")

    def test_existing_columns_keep_large_values_and_their_form(self) -> None:
        rows = ['a|{"n":1,"body":"large"}', 'a|{"n":2,"body":"__debezium_unavailable_value"}']
        self.db.sql("CREATE TABLE required (id text PRIMARY KEY, n int, body text NOT NULL, m money)")
        self.broker.produce("required", *rows, 'b|{"body":"","m":0.0049}')
        self.sink("required", self.db.url)
        self.has_dead("required", "b")
        becomes(lambda: self.db.sql("TABLE required"), "a|2|large|")
        self.maria.sql("CREATE TABLE folded (id varchar(9) PRIMARY KEY, n int, body text NOT NULL)")
        self.broker.produce("folded", *rows, 'A|{"body":""}')
        self.sink("folded", self.maria.url)
        self.has_dead("folded", "A")
        becomes(lambda: self.maria.sql("SELECT * FROM folded"), "a|2|large")

        self.db.sql("CREATE TABLE forms (id text PRIMARY KEY, d jsonb)")
        parts = [{"field": "scale", "type": "int32"}, {"field": "value", "type": "bytes"}]
        decimal = {"field": "d", "type": "struct", "name": "io.debezium.data.VariableScaleDecimal", "fields": parts}
        value = {"schema": {"type": "struct", "fields": [decimal]}, "payload": {"d": {"scale": 2, "value": "MDk="}}}
        self.broker.produce("forms", f"a|{json.dumps(value)}")
        self.sink("forms", self.db.url, {"value.converter.schemas.enable": True})
        becomes(lambda: self.db.sql("SELECT d ->> 'value' FROM forms"), "MDk=")

    def test_a_lenient_mariadb_changes_no_value_and_no_other_row(self) -> None:
        self.maria.sql("""CREATE TABLE users (id int PRIMARY KEY, mail varchar(5) NOT NULL UNIQUE, at datetime);
            INSERT INTO users VALUES (1, 'a@x', NULL)""")
        rows = ['2|{"mail":"a@x"}', '3|{"mail":"too long"}', '4|{"at":"2024-01-01 17:30:00"}']
        self.broker.produce("users", *rows, '5|{"mail":"c","at":"2024-01-01 17:30:00.9"}', '1|{"mail":"b@x"}')
        self.sink("users", self.maria.url)
        self.has_dead("users", "2345")
        becomes(lambda: self.maria.sql("SELECT * FROM users"), "1|b@x|NULL")

    def test_mariadb_keeps_keys_apart(self) -> None:
        self.broker.produce("blanks", 'a|{"n":1}', 'a |{"n":2}')
        self.sink("blanks", self.maria.url, {"auto.create": True})
        becomes(lambda: self.maria.sql("SELECT n FROM blanks ORDER BY n"), "1\n2")
        self.sink("blanks", self.maria.url, {"pk.mode": "record_value", "pk.fields": "id,n"})
        self.worker.reset_offsets("blanks")
        self.broker.produce("blanks", 'a|{"id":"a","n":3}')
        self.worker.shows("blanks", "has no primary or unique key of (id, n)")

    def test_the_object_sink_halts_at_a_topic_that_was_made_again_until_it_is_reset(self) -> None:
        lake = scratch()
        self.broker.produce("anew", "a|1", "a|2")
        sink = {"connector.class": "object-sink", "topics": "anew", "store.url": str(lake), "flush.size": 1}
        self.worker.put("anew", SCHEMALESS, sink)
        becomes(lambda: len(list(lake.glob("anew/*"))), 2)
        self.worker.rest("PUT", "/anew/stop")
        self.worker.shows("anew", "[]")
        self.broker.tool("topic", "delete", "anew")
        until(lambda: self.broker.produce("anew", "a|3") is None)
        self.worker.rest("PUT", "/anew/resume")
        self.worker.shows("anew", "it was recreated")
        self.worker.reset_offsets("anew")
        becomes(lambda: sorted(path.read_text() for path in lake.glob("anew/*")), ["1\n", "2\n", "3\n"])

    def test_redis_reports_a_key_of_another_type_and_keeps_unchanged_values(self) -> None:
        redis = Redis()
        self.addCleanup(redis.kill)
        redis.ask("SET s:b text")
        sink = {"connector.class": "redis-sink", "connection.url": f"redis://:{PASSWORD}@{redis.address}", **SCHEMALESS}
        self.broker.produce("typed", 'a|{"n":1}', 'b|{"n":2}', 'c|{"n":3}')
        stream = {"topics": "typed", "redis.type": "stream", "redis.key": "s:${key}"}
        self.worker.put("typed", sink, stream, dead_letters("typed-dead"))
        self.has_dead("typed", "b")
        self.assertIn(redis.ask("XLEN s:a"), [["1"], ["2"]])

        update = 'k|{"n":2,"gone":null,"body":"__debezium_unavailable_value"}'
        self.broker.produce("kept", 'k|{"n":1,"gone":1,"body":"large"}', update)
        self.worker.put("kept", sink, {"topics": "kept"})
        becomes(lambda: redis.ask("HMGET kept:k n gone body"), ["2", "", "large"])
