"""Configurations of Confluent's connectors in their usual posted form, with the originals' results."""

import gzip
import json
from urllib.parse import quote

import duckdb

from harness.case import Case, dead_letters
from harness.cluster import SCHEMALESS
from harness.databases import MySql
from harness.launcher import KLAMM, PORTS, http, run, scratch
from harness.servers import PASSWORD, S3, OpenSearch, Postgres
from harness.waiting import becomes, until

LOGIN = {"connection.user": "test", "connection.password": PASSWORD}
SOURCE = {"connector.class": "io.confluent.connect.jdbc.JdbcSourceConnector", "poll.interval.ms": 200, **LOGIN}
SINK = {"connector.class": "io.confluent.connect.jdbc.JdbcSinkConnector", **LOGIN}
PARTITIONERS = "io.confluent.connect.storage.partitioner"
SCHEMA = {
    "type": "struct",
    "fields": [
        {"field": "at", "type": "int64", "name": "org.apache.kafka.connect.data.Timestamp"},
        {
            "field": "price",
            "type": "bytes",
            "name": "org.apache.kafka.connect.data.Decimal",
            "parameters": {"scale": "2"},
        },
        {"field": "userName", "type": "string", "optional": True},
    ],
}
# 2024-12-30 23:30 UTC, in a week that belongs to 2025.
ORDER = {"at": 1735601400000, "price": "MDk=", "userName": "é"}
TYPED = {"key.converter": "StringConverter"}


def order(key, **changes):
    return f"{key}|{json.dumps({'schema': SCHEMA, 'payload': ORDER | changes})}"


class Jdbc(Case):
    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        cls.db = Postgres()
        cls.addClassCleanup(cls.db.kill)
        cls.url = {"connection.url": f"jdbc:postgresql://{cls.db.address}/test"}

    def offsets(self, name):
        """Returns them without the fields that the original passes over."""
        return [
            it | {"offset": {field: value for field, value in it["offset"].items() if not field.startswith("klamm_")}}
            for it in self.worker.rest("GET", f"/{name}/offsets")["offsets"]
        ]

    def test_bulk_copies_the_listed_tables_with_connects_types_and_finds_new_ones(self):
        self.db.sql("""CREATE TABLE b (id int NOT NULL, p numeric(5,2), n numeric(4), d date); CREATE TABLE secret (a int);
            INSERT INTO b SELECT n, 1.5, 7, '1970-01-03' FROM generate_series(1, 5) n; INSERT INTO secret VALUES (1)""")
        settings = {"mode": "bulk", "table.whitelist": "b,public.later", "topic.prefix": "pg-", "batch.max.rows": 2}
        self.worker.put(
            "bulk", SOURCE, self.url, settings, {"numeric.mapping": "best_fit", "table.poll.interval.ms": 500}
        )
        rows = until(lambda: self.broker.events("pg-b"), lambda rows: len(rows) >= 10)
        self.assertEqual(rows[:10], [{"id": n, "p": 1.5, "n": 7, "d": 2} for n in [1, 2, 3, 4, 5] * 2])
        schema = json.loads(self.broker.consume("pg-b")[0])["schema"]
        fields = [(field["type"], field["optional"]) for field in schema["fields"]]
        self.assertEqual(
            (schema["name"], fields), ("b", [("int32", False), ("double", True), ("int16", True), ("int32", True)])
        )
        self.worker.shows("bulk", "public.later is not found")
        self.db.sql("CREATE TABLE later AS SELECT 1 AS a")
        becomes(lambda: self.broker.events("pg-later")[:1], [{"a": 1}])
        self.assertNotIn("secret", self.broker.tool("topic", "list"))

    def test_the_source_goes_on_from_the_originals_offsets_in_a_time_zone(self):
        self.db.sql("""CREATE TABLE z (id serial PRIMARY KEY, made timestamp NOT NULL, changed timestamp);
            INSERT INTO z (made) SELECT '2024-01-01 12:00:00.123456' FROM generate_series(1, 3)""")
        settings = {"mode": "timestamp+incrementing", "timestamp.column.name": "changed,made", "table.whitelist": "z"}
        settings |= {"db.timezone": "America/Bogota", "name": "zoned"}
        self.worker.rest(
            "POST", "", {"name": "zoned", "config": SOURCE | self.url | settings, "initial_state": "STOPPED"}
        )
        offset = {"timestamp": 1704128400123, "timestamp_nanos": 123456000, "incrementing": 2}
        stored = {"partition": {"protocol": "1", "table": "test.public.z"}, "offset": offset}
        self.worker.rest("PATCH", "/zoned/offsets", {"offsets": [stored]})
        self.worker.rest("PUT", "/zoned/resume")
        becomes(lambda: self.offsets("zoned"), [stored | {"offset": offset | {"incrementing": 3}}])
        # A row from the zone's future has to wait, since earlier ones may follow.
        self.db.sql("""UPDATE z SET changed = now() AT TIME ZONE 'America/Bogota' + interval '1 hour' WHERE id = 2;
            UPDATE z SET changed = now() AT TIME ZONE 'America/Bogota' WHERE id = 1""")
        rows = until(lambda: self.broker.events("z"), lambda rows: len(rows) > 1)
        self.assertEqual([(row["id"], row["made"]) for row in rows], [(3, 1704128400123), (1, 1704128400123)])

    def test_the_source_halts_at_another_server(self):
        other = Postgres()
        self.addCleanup(other.kill)
        self.db.sql("CREATE TABLE moved (id serial PRIMARY KEY); INSERT INTO moved VALUES (5)")
        other.sql("CREATE TABLE moved (id serial PRIMARY KEY); INSERT INTO moved VALUES (1)")
        settings = {"mode": "incrementing", "table.whitelist": "moved"}
        self.worker.put("moved", SOURCE, self.url, settings)
        until(lambda: self.offsets("moved"))
        self.worker.put("moved", SOURCE, {"connection.url": f"jdbc:postgresql://{other.address}/test"}, settings)
        self.worker.shows("moved", "has klamm_server")
        self.worker.reset_offsets("moved")
        becomes(lambda: self.broker.events("moved"), [{"id": 5}, {"id": 1}])

    def test_the_source_refuses_nullable_columns_and_values_that_its_types_lack(self):
        self.db.sql("CREATE TABLE r (id int, at timestamp); INSERT INTO r VALUES (1, 'infinity')")
        settings = {"mode": "incrementing", "incrementing.column.name": "id", "table.whitelist": "r"}
        self.worker.put("refusing", SOURCE, self.url, settings)
        self.worker.shows("refusing", "validate.non.null=false")
        self.worker.put("refusing", SOURCE, self.url, settings, {"validate.non.null": False})
        self.worker.shows("refusing", "the column at holds a value that is not a valid Timestamp")

    def test_the_sink_obeys_schema_whitelist_case_zone_and_update(self):
        self.db.sql("CREATE SCHEMA shop")
        self.broker.produce("Orders", order("a"), order("b"), "b|")
        settings = {
            "connection.url": f"jdbc:postgresql://{self.db.address}/test?currentSchema=shop&stringtype=unspecified"
        }
        settings |= {"topics": "Orders", "insert.mode": "UPSERT", "pk.mode": "record_key", "pk.fields": "ID"}
        settings |= {"auto.create": True, "delete.enabled": True, "fields.whitelist": "at,userName"}
        settings |= {"quote.sql.identifiers": "never", "db.timezone": "Europe/Berlin"}
        self.worker.put("orders", SINK, TYPED, settings)
        row = {"id": "a", "at": "2024-12-31T00:30:00", "username": "é"}
        becomes(
            lambda: [json.loads(it) for it in self.db.sql("SELECT to_json(t) FROM shop.orders t").splitlines()], [row]
        )
        self.broker.produce("shop.orders", order("never", userName="x"), order("a", userName="y"))
        self.worker.put("updates", SINK, TYPED, settings, self.url, {"topics": "shop.orders", "insert.mode": "update"})
        becomes(lambda: self.db.sql("SELECT id, username FROM shop.orders"), "a|y")

    def test_validation_finds_a_missing_right_and_key(self):
        self.db.sql("CREATE TABLE v (id int, n int UNIQUE); REVOKE UPDATE ON v FROM test")
        settings = (
            SINK
            | self.url
            | {"name": "v", "topics": "v", "insert.mode": "upsert", "pk.mode": "record_key", "pk.fields": "id"}
        )
        file = scratch() / "v.json"
        file.write_text(json.dumps(settings))
        with self.assertRaises(OSError) as refusal:
            run(KLAMM, "connect", "validate", file, "--url", f"http://{self.worker.address}")
        for remedy in ['GRANT UPDATE ON "v" TO test;', 'ALTER TABLE "v" ADD UNIQUE ("id");']:
            self.assertIn(remedy, str(refusal.exception))
            self.db.sql(remedy)
        run(KLAMM, "connect", "validate", file, "--url", f"http://{self.worker.address}")

    def test_mysql_with_the_usual_url_a_query_and_zero_dates(self):
        mysql = MySql()
        self.addCleanup(mysql.kill)
        mysql.sql("""SET sql_mode = ''; CREATE TABLE m (id int AUTO_INCREMENT PRIMARY KEY, f float, y year, b bit(3), d date);
            INSERT INTO m VALUES (1, 1234567, 1971, 5, NULL)""")
        url = {
            "connection.url": f"jdbc:mysql://{mysql.address}/test?useSSL=false&allowPublicKeyRetrieval=true&serverTimezone=UTC"
        }
        self.worker.put("mysql", SOURCE, url, {"mode": "incrementing", "topic.prefix": "my-"})
        becomes(lambda: self.broker.events("my-m"), [{"id": 1, "f": 1234567, "y": 365, "b": 5, "d": None}])
        stored = {"partition": {"protocol": "1", "table": "test.m"}, "offset": {"incrementing": 1}}
        becomes(lambda: self.offsets("mysql"), [stored])
        self.worker.put("query", SOURCE, url, {"mode": "bulk", "query": "SELECT f FROM m", "topic.prefix": "floats"})
        becomes(lambda: self.broker.events("floats")[:1], [{"f": 1234567}])
        mysql.sql(
            "SET sql_mode = ''; INSERT INTO m (d) VALUES ('0000-00-00'); CREATE TABLE old (n int) ENGINE = MyISAM"
        )
        self.worker.shows("mysql", "the column d holds a value that is not a valid Date")
        self.broker.produce("old", '|{"n":1}')
        self.worker.put("old", SINK, SCHEMALESS, url, {"topics": "old"})
        self.worker.shows("old", "has no transactions")


class Stores(Case):
    def test_objects_have_the_originals_names_and_forms(self):
        s3 = S3()
        self.addCleanup(s3.kill)
        self.broker.produce("o", order("a"), order("b", at=ORDER["at"] - 3_600_000), order("c"))
        sink = {"connector.class": "io.confluent.connect.s3.S3SinkConnector", "topics": "o", **TYPED}
        sink |= {"store.url": f"http://{s3.address}", "s3.bucket.name": "test", "s3.region": "us-east-1"}
        sink |= {
            "aws.access.key.id": "test",
            "aws.secret.access.key": PASSWORD,
            "s3.part.size": 5242880,
            "flush.size": 3,
        }
        sink |= {"storage.class": "io.confluent.connect.s3.storage.S3Storage", "schema.compatibility": "NONE"}
        by_time = {"partitioner.class": f"{PARTITIONERS}.TimeBasedPartitioner", "partition.duration.ms": 3600000}
        by_time |= {
            "path.format": "'year'=YYYY/'month'=MM/'day'=dd/'hour'=HH",
            "locale": "en-US",
            "timezone": "Europe/Berlin",
        }
        by_time |= {"timestamp.extractor": "RecordField", "timestamp.field": "at", "topics.dir": "raw/lake"}
        by_field = {"partitioner.class": f"{PARTITIONERS}.FieldPartitioner", "partition.field.name": "userName"}
        rotating = by_time | {
            "topics.dir": "r",
            "rotate.interval.ms": 600000,
            "partitioner.class": f"{PARTITIONERS}.DailyPartitioner",
        }
        for name, form, settings in [
            ("json", "json.JsonFormat", {}),
            ("parquet", "parquet.ParquetFormat", by_time),
            ("avro", "avro.AvroFormat", by_field | {"topics.dir": ""}),
            (
                "bytes",
                "bytearray.ByteArrayFormat",
                {"value.converter": "ByteArrayConverter", "s3.compression.type": "gzip"},
            ),
            ("rotating", "json.JsonFormat", rotating),
            ("zipped", "parquet.ParquetFormat", {"topics.dir": "z", "parquet.codec": "gzip"}),
        ]:
            self.worker.put(name, sink, {"format.class": f"io.confluent.connect.s3.format.{form}"}, settings)
        paths = [
            "o/userName=é/o+0+0000000000.avro",
            "r/o/year=2024/month=12/day=30/o+0+0000000001.json",
            "r/o/year=2024/month=12/day=31/o+0+0000000000.json",
            "raw/lake/o/year=2024/month=12/day=30/hour=23/o+0+0000000001.snappy.parquet",
            "raw/lake/o/year=2024/month=12/day=31/hour=00/o+0+0000000000.snappy.parquet",
            "topics/o/partition=0/o+0+0000000000.bin.gz",
            "topics/o/partition=0/o+0+0000000000.json",
            "z/o/partition=0/o+0+0000000000.gz.parquet",
        ]
        becomes(lambda: [path for path in s3.paths() if "_journal" not in path], paths)
        self.assertEqual(json.loads(s3.get(quote(paths[6])).splitlines()[0]), ORDER)
        self.assertEqual(gzip.decompress(s3.download(paths[5]).read_bytes()).decode().splitlines()[0], order("a")[2:])
        with duckdb.connect(config={"autoinstall_known_extensions": False}) as engine:
            rows = engine.sql(f"SELECT epoch_ms(\"at\"), price::text FROM '{s3.download(paths[4])}'").fetchall()
            zipped = s3.download(paths[7])
            codecs = engine.sql(f"SELECT DISTINCT compression FROM parquet_metadata('{zipped}')").fetchall()
            prices = engine.sql(f"SELECT DISTINCT price::text FROM '{zipped}'").fetchall()
        self.assertEqual(rows, [(ORDER["at"], "123.45")] * 2)
        self.assertEqual((codecs, prices), ([("GZIP",)], [("123.45",)]))

    def test_documents_have_the_originals_ids_versions_and_mappings(self):
        search = OpenSearch()
        self.addCleanup(search.kill)

        def get(path):
            return json.loads(http("GET", f"http://{search.address}/{path}")[1])

        sink = {"connector.class": "io.confluent.connect.elasticsearch.ElasticsearchSinkConnector", "type.name": "_doc"}
        sink |= {"connection.url": f"http://127.0.0.1:{next(PORTS)},http://{search.address}"}
        self.broker.produce("_Docs", order("a"), order("b"), "b|", order("a", userName="new"))
        self.worker.put("docs", sink, TYPED, {"topics": "_Docs", "behavior.on.null.values": "DELETE"})
        document = {"at": ORDER["at"], "price": 123.45, "userName": "new"}
        becomes(lambda: [get("docs/_doc/a").get(part) for part in ["_version", "_source"]], [3, document])
        self.assertFalse(get("docs/_doc/b")["found"])
        types = {name: it["type"] for name, it in get("docs/_mapping")["docs"]["mappings"]["properties"].items()}
        self.assertEqual(types, {"at": "date", "price": "double", "userName": "text"})
        self.worker.reset_offsets("docs")
        self.broker.produce("_Docs", order("c"))
        until(lambda: get("docs/_doc/c")["found"])
        becomes(lambda: sorted(self.worker.rest("GET", "/docs/status")["tasks"][0]), ["id", "state", "version", "worker_id"])
        # Offsets begin anew in a topic that is made again, and in a key's next partition.
        self.broker.tool("topic", "delete", "_Docs")
        until(lambda: self.broker.produce("_Docs", order("a", userName="lost")) is None)
        self.worker.shows("docs", "offset 0 of _Docs-0 was not written")
        self.worker.shows("docs", "FAILED")
        self.broker.produce("_Docs", *map(order, "defg"))
        self.worker.put("docs", sink, TYPED, {"topics": "_Docs", "klamm.version.conflicts": "warn"})
        until(lambda: get("docs/_doc/g")["found"])
        self.worker.shows("docs", "has version 3, which is not the offset of a later record")

        self.broker.produce("parts", 'a|{"n":1,"o":{"x":1}}', 'a|{"o":{"y":2}}', "a|", 'b|{"n":"text"}', 'a|{"m":3}')
        settings = {
            "topics": "parts",
            "write.method": "upsert",
            "schema.ignore": True,
            "behavior.on.null.values": "ignore",
        }
        self.worker.put("parts", sink, SCHEMALESS, settings, {"behavior.on.malformed.documents": "warn"})
        becomes(lambda: get("parts/_doc/a").get("_source"), {"n": 1, "o": {"x": 1, "y": 2}, "m": 3})
        self.worker.shows("parts", "skipped the record at offset 3")

        self.broker.produce("logs", '|{"n":1}', "a|")
        settings = {"topics": "logs", "key.ignore": True, "topic.index.map": "other:other,logs:lines"}
        self.worker.put("logs", sink, SCHEMALESS, settings, dead_letters("dead"))
        becomes(lambda: get(f"lines/_doc/{quote('logs+0+0')}").get("_source"), {"n": 1})
        becomes(lambda: self.broker.consume("dead", "%k"), ["a"])
