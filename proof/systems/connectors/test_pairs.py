"""Values are exact or refused: generated values of every type through every pair of source and sink.

Each source fills one topic, and each sink reads all topics, so each runs once. A row has to arrive with its
meaning and its key, or be a dead letter; only a value at the edge of its type may be one. SEED chooses the values.
"""

import json
import os
import sqlite3
import threading
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from dataclasses import dataclass
from functools import partial
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import duckdb

from connectors.pairs import readers, values
from harness import debezium
from harness.case import Case, dead_letters
from harness.cluster import MIRROR, capture
from harness.databases import MariaDbWithLog, MySql
from harness.launcher import KLAMM, PORTS, Server, http, scratch
from harness.mongo import ReplicaSet
from harness.servers import PASSWORD, S3, OpenSearch, Postgres, Redis
from harness.waiting import until

SEED = int(os.environ.get("SEED", "1"))
KEY_TYPES = {"postgres": "text", "sqlite": "text", "mysql": "varchar(20) COLLATE utf8mb4_0900_bin"}
JDBC = "io.confluent.connect.jdbc.Jdbc"
CONVERTERS = ["avro.AvroConverter", "protobuf.ProtobufConverter", "json.JsonSchemaConverter"]
# By the originals' defaults, a large unsigned integer is negative, and a null in Protobuf is 0.
EXACT_MYSQL = {"include.schema.changes": False, "bigint.unsigned.handling.mode": "precise"}
EXACT_PROTOBUF = {"value.converter.optional.for.nullables": True}
# BSON has decimals of 34 digits and times in milliseconds.
TOO_FINE = {"mongodb": ["wide", "free", "stamp", "moment"]}
POLL = {"mode": "incrementing", "incrementing.column.name": "id", "poll.interval.ms": 500}
KEYED = {"transforms": "key,name", "transforms.key.type": "org.apache.kafka.connect.transforms.ValueToKey"}
KEYED |= {"transforms.key.fields": "k"}


@dataclass
class Source:
    rows: list[values.Row]
    settings: tuple[dict[str, object], ...]
    ids: Sequence[int] = ()

    @property
    def cuts_times(self):
        """Connect's own types end at milliseconds, and the status has to say so."""
        return any(
            str(part.get("connection.url")).startswith(("jdbc:postgresql", "jdbc:mysql")) for part in self.settings
        )

    def expected(self, row):
        if row.text.startswith("0000-00-00"):
            return None
        meaning = row.type.meaning(row.text)
        return (
            meaning - (meaning % 1000 + 1000) % 1000 if self.cuts_times and row.type.meaning is values.time else meaning
        )


class Registry(Server):
    def __init__(self, broker):
        self.broker = broker
        super().__init__()

    def prepare(self):
        return [KLAMM, "registry", "-b", self.broker.address, f"--set=listeners=http://{self.address}"]

    def is_ready(self):
        return http("GET", f"http://{self.address}/subjects")[0] == 200


class Collector(BaseHTTPRequestHandler):
    def do_POST(self):
        self.server.bodies.setdefault(self.path[1:], []).append(self.rfile.read(int(self.headers["Content-Length"])))
        self.send_response(204)
        self.end_headers()

    def log_message(self, *_):
        pass


class Pairs(Case):
    maxDiff = None

    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        kinds = [OpenSearch, MySql, MariaDbWithLog, Postgres, S3, Redis, ReplicaSet]
        with ThreadPoolExecutor(len(kinds)) as pool:
            servers = list(pool.map(lambda kind: kind(), kinds))
        cls.search, cls.mysql, cls.maria, cls.postgres, cls.s3, cls.redis, cls.mongo = servers
        for server in servers:
            cls.addClassCleanup(server.kill)
        cls.folder, cls.sources, cls.sinks = scratch(), {}, {}

    def source(self, topic, rows, *settings):
        route = {"type": "org.apache.kafka.connect.transforms.RegexRouter", "regex": ".*[.]t|t|j", "replacement": topic}
        self.broker.tool("topic", "create", topic)
        self.worker.put(
            topic, {"transforms": "name", **{f"transforms.name.{k}": v for k, v in route.items()}}, *settings
        )
        self.sources[topic] = Source(rows, settings)

    def start_database(self, name, kind, sql, url, captures):
        """Half of the rows are in the captures' snapshots, and the others are changes."""
        rows, key_type = values.rows(kind, SEED), KEY_TYPES[kind]
        key_type = key_type.replace("0900", "nopad") if name == "mariadb" else key_type
        lenient = "SET sql_mode = 'STRICT_ALL_TABLES';" if kind == "mysql" else ""
        # The JDBC source refuses a value that Connect's types lack, which test_confluent.py shows.
        for_jdbc = [row for row in rows if not row.is_edge or row.type.meaning in (values.single, values.double)]
        for_jdbc += [row for row in rows if row.text.startswith("0000-00-00")]
        for table, some in [("t", rows[::2]), ("j", for_jdbc)]:
            sql(lenient + values.create(kind, table, key_type, SEED) + values.insert(kind, table, some))
        for topic, settings in captures.items():
            self.source(topic, rows, settings)
        for topic in captures:
            until(lambda topic=topic: len(self.broker.consume(topic, "%o")) == len(rows[::2]))
        sql(lenient + values.insert(kind, "t", rows[1::2]))
        self.source(
            f"poll_{name}", rows, POLL, KEYED, {"connector.class": "sql-source", "connection.url": url, "tables": "t"}
        )
        jdbc = {"connection.url": f"jdbc:{url}" + ("?zeroDateTimeBehavior=CONVERT_TO_NULL" if kind == "mysql" else "")}
        jdbc |= {"connector.class": f"{JDBC}SourceConnector", "table.whitelist": "j"}
        self.source(f"jdbc_{name}", for_jdbc, POLL, KEYED, jdbc)

    def start_sources(self):
        def original(kind, database):
            return debezium.capture(kind, database, self.broker, kind) | {
                "table.include.list": f"{debezium.schema_of(kind)}.t"
            }

        def sqlite(statements):
            with closing(sqlite3.connect(self.folder / "source.db", timeout=30)) as database:
                database.executescript(f"BEGIN; {statements} COMMIT;")

        captures = {"capture_postgres": capture(self.postgres, "t")}
        captures["debezium_postgres"] = original("postgres", self.postgres)
        self.start_database("postgres", "postgres", self.postgres.sql, self.postgres.url, captures)
        for name, database in [("mysql", self.mysql), ("mariadb", self.maria)]:
            captures = {f"debezium_{name}": original(name, database) | EXACT_MYSQL}
            self.start_database(name, "mysql", database.sql, database.url, captures)
        self.start_database("sqlite", "sqlite", sqlite, f"sqlite:{self.folder}/source.db", {})
        rows, collection = values.rows("mongodb", SEED), self.mongo.client.test.t
        collection.insert_many(map(values.bson_document, rows[::2]))
        source = {"connector.class": "mongodb-source", "mongodb.connection.string": self.mongo.url}
        self.source("capture_mongodb", rows, source, {"topic.prefix": "db", "database.include.list": "test"})
        until(lambda: self.broker.consume("capture_mongodb", "%o"))
        collection.insert_many(map(values.bson_document, rows[1::2]))
        rows = values.rows("json", SEED)
        (self.folder / "source.json").write_text("".join(map(values.json_line, rows)))
        file = {"connector.class": "file-source", "file": f"{self.folder}/source.json", "format": "json", "topic": "t"}
        self.source("file_json", rows, KEYED, file)

    def start_converters(self):
        """Each converter carries two sources' types through the registry, into PostgreSQL."""
        registry = Registry(self.broker)
        self.addCleanup(registry.kill)
        for converter in CONVERTERS:
            name, settings = converter.partition(".")[0], dict(EXACT_PROTOBUF if "protobuf" in converter else {})
            for part in ["key", "value"]:
                settings[f"{part}.converter"] = f"io.confluent.connect.{converter}"
                settings[f"{part}.converter.schema.registry.url"] = f"http://{registry.address}"
            # Protobuf has no place for the names of Debezium's types, so their times would arrive as numbers.
            for origin in ["jdbc_postgres" if name == "protobuf" else "capture_postgres", "jdbc_mysql"]:
                self.source(f"{name}_{origin}", self.sources[origin].rows, *self.sources[origin].settings, settings)
            topics = [topic for topic in self.sources if topic.startswith(f"{name}_")]
            target = {"connection.url": self.postgres.url, "table.name.format": "copy.${topic}"}
            self.sink(name, self.sinks["postgres"][0], MIRROR, target, settings, topics=topics)

    def sink(self, name, read, *settings, topics=None):
        topics = topics or list(self.sources)
        self.broker.tool("topic", "create", f"dead-{name}")
        self.worker.put(f"to-{name}", {"topics": ",".join(topics)}, dead_letters(f"dead-{name}"), *settings)
        self.sinks[name] = (read, topics)

    def objects(self, form, topic):
        read = {"json": readers.json_lines, "avro": readers.avro, "parquet": readers.parquet}[form]
        paths = [path for path in self.s3.paths() if path.startswith(f"{form}/{topic}/")]
        return [row for path in paths for row in read(self.s3.download(path))]

    def files(self, form, read, topic):
        return [row for file in self.folder.glob(f"{topic}.*{form}") for row in read(file)]

    def start_sinks(self):
        postgres, folder = self.postgres, self.folder
        postgres.sql("CREATE SCHEMA copy; CREATE SCHEMA jdbc")
        target = {"connection.url": postgres.url, "table.name.format": "copy.${topic}"}
        self.sink("postgres", lambda topic: readers.postgres(postgres.sql, f"copy.{topic}"), MIRROR, target)
        target = {
            "connector.class": f"{JDBC}SinkConnector",
            "connection.url": f"jdbc:{postgres.url}?currentSchema=jdbc",
        }
        self.sink("jdbc", lambda topic: readers.postgres(postgres.sql, f"jdbc.{topic}"), MIRROR, target)
        for name, it in [("mysql", self.mysql), ("mariadb", self.maria)]:
            self.sink(name, lambda topic, it=it: readers.mysql(it.sql, topic), MIRROR, {"connection.url": it.url})
        target = {"connection.url": f"sqlite:{folder}/copy.db"}
        self.sink("sqlite", lambda topic: readers.sqlite(folder / "copy.db", topic), MIRROR, target)
        target = {"connector.class": "redis-sink", "connection.url": f"redis://:{PASSWORD}@{self.redis.address}"}
        self.sink("redis", lambda topic: readers.redis(self.redis.port, topic), target)
        target = {"connector.class": "opensearch-sink", "connection.url": f"http://{self.search.address}"}
        self.sink("search", lambda topic: readers.search(self.search.address, topic), target)
        target = {"connector.class": "mongodb-sink", "mongodb.connection.string": self.mongo.url, "database": "copy"}
        self.sink("mongodb", partial(readers.mongodb, self.mongo.client), target)
        for form in ["json", "avro", "parquet"]:
            target = {"connector.class": "s3-sink", "store.url": f"s3://test/{form}", "format": form}
            target |= {"s3.endpoint": f"http://{self.s3.address}", "rotate.interval.ms": 1000}
            login = {"aws.access.key.id": "test", "aws.secret.access.key": PASSWORD}
            self.sink(f"s3-{form}", lambda topic, form=form: self.objects(form, topic), target, login)
        for form, read in [("json", readers.json_lines), ("csv", readers.csv_rows)]:
            target = {"connector.class": "file-sink", "file": f"{folder}/${{topic}}.{form}", "format": form}
            self.sink(f"file-{form}", partial(self.files, form, read), target)
        server = ThreadingHTTPServer(("127.0.0.1", next(PORTS)), Collector)
        server.bodies = {}
        threading.Thread(target=server.serve_forever, daemon=True).start()
        self.addCleanup(server.server_close)
        self.addCleanup(server.shutdown)

        def posted(topic):
            items = [item for body in server.bodies.get("", []) for item in readers.exact(body)]
            return readers.unwrapped(item for item in items if item.pop("topic") == topic)

        mark = {"type": "org.apache.kafka.connect.transforms.InsertField$Value", "topic.field": "topic"}
        target = {"connector.class": "http-sink", "connection.url": f"http://127.0.0.1:{server.server_port}"}
        self.sink("http", posted, target, {"transforms": "a", **{f"transforms.a.{k}": v for k, v in mark.items()}})

    def ids(self, topic):
        """Returns the ids of a topic's rows by offset."""
        if len(self.sources[topic].ids) < len(self.sources[topic].rows):
            self.sources[topic].ids = [row["id"] for row in readers.unwrapped(self.broker.events(topic))]
        return self.sources[topic].ids

    def refused(self, sink):
        """Returns the topic and the id of each dead letter, with its reason."""
        letters = map(json.loads, self.broker.tool("consume", f"dead-{sink}", "--until-end", "--json").splitlines())
        found = {}
        for letter in letters:
            headers = {header["name"]: header.get("value") for header in letter["headers"]}
            topic, offset = headers["__connect.errors.topic"], int(headers["__connect.errors.offset"])
            found[topic, self.ids(topic)[offset]] = headers["__connect.errors.exception.message"]
        return found

    def faults(self, sink, topic):
        """Waits until each row has arrived or was refused, and returns what is wrong with them."""
        source, read, refused = self.sources[topic], self.sinks[sink][0], {}

        def missing():
            nonlocal arrived, refused
            arrived = {int(row["id"]): row for row in read(topic)}
            refused = self.refused(sink) if len(arrived) < len(source.rows) else {}
            absent = [row.id for row in source.rows if row.id not in arrived and (topic, row.id) not in refused]
            return absent and (absent[:9], [self.worker.rest("GET", f"/{it}/status") for it in [topic, f"to-{sink}"]])

        arrived = {}
        try:
            until(missing, lambda absent: not absent, 20)
        except (AssertionError, duckdb.Error) as error:
            yield f"{topic} to {sink}: {error}"
            return
        for row in source.rows:
            if row.id in arrived:
                fault = compared(row, source.expected(row), arrived[row.id], sink == "file-csv")
            else:
                fault = (
                    None
                    if row.is_edge or row.type.name in TOO_FINE.get(sink, [])
                    else f"is refused: {refused[topic, row.id]:.200}"
                )
            self.counts["wrong" if fault else "exact" if row.id in arrived else "refused"] += 1
            if fault:
                yield f"{topic} to {sink}: {row.type.name} {row.text!r:.70} {fault}"

    def test_each_value_is_exact_or_refused(self):
        self.start_sources()
        self.start_sinks()
        self.start_converters()
        self.counts = dict.fromkeys(["exact", "refused", "wrong"], 0)
        pairs = [(sink, topic) for sink, (_, topics) in self.sinks.items() for topic in topics]
        faults = [fault for pair in pairs for fault in self.faults(*pair)]
        print(f"seed {SEED}, {len(pairs)} pairs: {self.counts}")
        if faults:
            self.fail("\n".join(["", *faults]))
        for topic in (topic for topic, source in self.sources.items() if source.cuts_times):
            self.worker.shows(topic, "loses its microseconds")


def compared(row, expected, arrived, has_no_nulls):
    """Returns what is wrong with a row that has arrived."""
    found = {name: it for name, it in arrived.items() if it is not None and name not in ("id", "_id")}
    if has_no_nulls:
        found = {name: it for name, it in found.items() if it != "" or (name == row.type.name and expected is not None)}
    if (key := found.pop("k", None)) != row.key:
        return f"has the key {key!r} and not {row.key!r}"
    value = found.pop(row.type.name, None)
    try:
        is_same = (None if value is None else row.type.meaning(value)) == expected
    except (ValueError, TypeError, KeyError, ArithmeticError):
        is_same = False
    return f"has values for {list(found)}" if found else None if is_same else f"arrives as {value!r:.90}"
