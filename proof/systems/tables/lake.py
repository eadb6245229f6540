"""Catalogs, and the three readers of tables: pyiceberg, DuckDB and Spark."""

import atexit
import json
import os
import subprocess
from functools import cache
from typing import Any

import duckdb
import duckdb_extensions
import pyarrow.parquet
from confluent_kafka import Producer
from pyiceberg.catalog import load_catalog

from harness.cluster import Broker
from harness.databases import conda
from harness.debezium import QUICK_JVM, jars
from harness.launcher import KLAMM, PORTS, Server, http, run, scratch
from harness.servers import HERE, PASSWORD, S3
from harness.waiting import until

Rows = list[dict[str, Any]]

# No library may ask a cloud's metadata service for credentials.
os.environ.update(AWS_EC2_METADATA_DISABLED="true", SPARK_LOCAL_IP="127.0.0.1")


def java(jar_set: str, name: str) -> list[str]:
    """Returns the command that runs a class of this folder."""
    libraries, source = jars(jar_set), HERE.parent / f"tables/{name}.java"
    compiled = libraries / f"{name}.class"
    if not compiled.exists() or compiled.stat().st_mtime < source.stat().st_mtime:
        run("javac", f"-J{QUICK_JVM[0]}", "-proc:none", "-cp", f"{libraries}/*", "-d", libraries, source)
    return ["java", *QUICK_JVM, "-Xmx1g", "-cp", f"{libraries}:{libraries}/*", name]


def s3_properties(store: S3) -> dict[str, str]:
    login = {"s3.access-key-id": "test", "s3.secret-access-key": PASSWORD, "client.region": "us-east-1"}
    return {**login, "s3.endpoint": f"http://{store.address}", "s3.path-style-access": "true"}


class Catalog(Server):
    """Iceberg's own catalog, with its tables in a folder or in S3."""

    def __init__(self, store: S3 | None = None) -> None:
        self.properties = s3_properties(store) if store else {}
        super().__init__()

    def prepare(self) -> list[str]:
        self.url = f"http://{self.address}"
        own = {"type": "jdbc", "uri": "jdbc:sqlite:catalog.db", "clients": "1", "warehouse": f"file://{self.folder}/w"}
        if self.properties:
            own |= {"warehouse": "s3://test/lake", "io-impl": "org.apache.iceberg.aws.s3.S3FileIO", **self.properties}
        return [*java("iceberg-catalog", "Catalog"), str(self.port), *(f"{name}={it}" for name, it in own.items())]

    def is_ready(self) -> bool:
        return http("GET", f"{self.url}/v1/config")[0] == 200

    def settings(self) -> dict[str, object]:
        """Returns a sink's settings for this catalog."""
        properties = {"uri": self.url, **self.properties}
        return {f"iceberg.catalog.{name}": value for name, value in properties.items()}


class Nessie(Server):
    """Nessie with its Iceberg REST catalog. It keeps its commits in memory and its tables in S3."""

    def __init__(self, store: S3) -> None:
        self.properties = s3_properties(store)
        super().__init__()

    def prepare(self) -> list[str]:
        self.url = f"http://{self.address}/iceberg"
        store = {"endpoint": self.properties["s3.endpoint"], "region": "us-east-1", "path-style-access": "true"}
        store |= {"auth-type": "STATIC", "access-key": "urn:nessie-secret:quarkus:login"}
        settings = {f"nessie.catalog.service.s3.default-options.{name}": value for name, value in store.items()}
        settings |= {"login.name": "test", "login.secret": PASSWORD, "nessie.catalog.default-warehouse": "lake"}
        settings |= {"nessie.catalog.warehouses.lake.location": "s3://test/nessie", "quarkus.otel.sdk.disabled": "true"}
        for server, port in [("http", self.port), ("management", next(PORTS))]:
            settings |= {f"quarkus.{server}.host": "127.0.0.1", f"quarkus.{server}.port": str(port)}
        options = [f"-D{name}={value}" for name, value in settings.items()]
        java_21, jar = conda("java-21", "openjdk=21") / "java", next(jars("nessie").glob("*-runner.jar"))
        return [str(java_21), *QUICK_JVM, "-Xmx512m", *options, "-jar", str(jar)]

    def is_ready(self) -> bool:
        return http("GET", f"{self.url}/v1/config")[0] == 200


class Dev(Broker):
    """`klamm dev`, with a reserved port for each of its services."""

    def prepare(self) -> list[str]:
        ports = [next(PORTS) for _ in range(5)]
        self.registry, self.connect, self.url = (f"http://127.0.0.1:{port}" for port in ports[:3])
        names = ["registry", "connect", "catalog", "console", "rest"]
        flags = [f"--{name}-port={port}" for name, port in zip(names, ports, strict=True)]
        return [KLAMM, "dev", f"--port={self.port}", "--set=group.initial.rebalance.delay.ms=0", *flags]

    def is_ready(self) -> bool:
        return http("GET", f"{self.url}/v1/config")[0] == 200

    def create_table(self, topic: str, *options: str) -> str:
        addresses = ["--url", self.connect, "--registry", self.registry]
        catalog = [] if "--catalog" in options else ["--catalog", self.url]
        return self.tool("table", "create", topic, *addresses, *catalog, "-scommit.interval.ms=1000", *options)

    def rebuild_table(self, topic: str, *options: str) -> str:
        return self.tool("table", "rebuild", topic, "--url", self.connect, "--registry", self.registry, *options)

    def at_worker(self, *arguments: str) -> str:
        """Runs a command that needs only Connect's address."""
        return run(KLAMM, *arguments, "--url", self.connect)

    def status(self, topic: str) -> Any:
        return next(it for it in json.loads(self.at_worker("table", "list", "--json")) if it["topic"] == topic)

    def failure(self, topic: str) -> str:
        """Waits until the topic's task has failed, and returns its error."""
        return str(until(lambda: self.status(topic), lambda it: it["state"] == "FAILED")["error"])

    def stop_table(self, topic: str) -> None:
        self.at_worker("connect", "stop", f"table-{topic}")
        url = f"{self.connect}/connectors/table-{topic}/status"
        until(lambda: not json.loads(http("GET", url)[1])["tasks"])

    def resume_table(self, topic: str) -> None:
        self.at_worker("connect", "resume", f"table-{topic}")

    def send(self, topic: str, *records: Any, partition: int = 0, timestamp_ms: int = 0) -> None:
        """A record is a value or a pair of a key and a value. Each is written as JSON, unless it is a text or None."""
        producer = Producer({"bootstrap.servers": self.address})
        for record in records:
            pair = record if isinstance(record, tuple) else (None, record)
            key, value = (it if it is None or isinstance(it, str | bytes) else json.dumps(it) for it in pair)
            producer.produce(topic, value, key, partition=partition, timestamp=timestamp_ms)
        assert producer.flush(90) == 0


def table(url: str, name: str, properties: dict[str, str] | None = None) -> Any:
    """Raises OSError while the table does not exist, so that `until` tries again."""
    catalog = load_catalog("lake", uri=url, **(properties or {}))
    if not catalog.table_exists(f"default.{name}"):
        raise OSError(f"there is no table {name}")
    return catalog.load_table(f"default.{name}")


def by_pyiceberg(url: str, name: str, where: str = "true", properties: dict[str, str] | None = None) -> Rows:
    return list(table(url, name, properties).scan(where).to_arrow().to_pylist())


@cache
def duckdb_at(url: str) -> Any:
    database = duckdb.connect(config={"autoinstall_known_extensions": False})
    for name in ["avro", "httpfs", "iceberg"]:
        duckdb_extensions.import_extension(name)
        database.execute(f"LOAD {name}")
    return database.execute(f"ATTACH '' AS lake (TYPE iceberg, ENDPOINT '{url}', AUTHORIZATION_TYPE 'none')")


def by_duckdb(url: str, name: str, where: str = "true") -> Rows:
    return list(duckdb_at(url).execute(f"SELECT * FROM lake.default.{name} WHERE {where}").to_arrow_table().to_pylist())


class Spark:
    """One session for all queries, with a catalog for each given URL."""

    def __init__(self, **catalogs: str) -> None:
        self.folder, self.count = scratch(), 0
        settings = {"master": "local[1]", "app.name": "test", "ui.enabled": "false", "sql.shuffle.partitions": "1"}
        settings |= {"driver.host": "127.0.0.1", "driver.port": str(next(PORTS)), "blockManager.port": str(next(PORTS))}
        settings |= {"sql.parquet.outputTimestampType": "TIMESTAMP_MICROS", "sql.session.timeZone": "UTC"}
        settings |= {"sql.parquet.datetimeRebaseModeInWrite": "CORRECTED", "local.dir": str(self.folder)}
        settings["sql.extensions"] = "org.apache.iceberg.spark.extensions.IcebergSparkSessionExtensions"
        for name, url in catalogs.items():
            own = {"": "org.apache.iceberg.spark.SparkCatalog", ".type": "rest", ".uri": url, ".cache-enabled": "false"}
            settings |= {f"sql.catalog.{name}{suffix}": value for suffix, value in own.items()}
        program, *rest = java("spark", "Spark")
        opened = [f"--add-opens=java.base/{it}=ALL-UNNAMED" for it in ["java.nio", "sun.nio.ch", "sun.util.calendar"]]
        # Arrow needs sun.misc.Unsafe through Netty, which does not use it on Java 25 unless it is allowed.
        opened.append("--sun-misc-unsafe-memory-access=allow")
        command = [program, *opened, *(f"-Dspark.{name}={value}" for name, value in settings.items()), *rest]
        with (self.folder / "log").open("w") as log:
            pipe = subprocess.PIPE
            self.process = subprocess.Popen(command, cwd=self.folder, stdin=pipe, stdout=pipe, stderr=log, text=True)
        atexit.register(self.process.kill)

    def sql(self, statement: str) -> Rows:
        assert self.process.stdin
        assert self.process.stdout
        self.count += 1
        folder = self.folder / str(self.count)
        print(folder, statement, file=self.process.stdin, flush=True)
        answer = self.process.stdout.readline()
        assert answer == "done\n", answer or (self.folder / "log").read_text()[-3000:]
        return list(pyarrow.parquet.read_table(folder).to_pylist()) if folder.exists() else []
