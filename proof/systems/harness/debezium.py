"""Debezium in Kafka's own worker, with jars from Maven Central, and the settings that both workers get."""

from pathlib import Path

from harness.cluster import Broker, Settings, Worker
from harness.databases import Database
from harness.launcher import CACHE, Server, fetching, http, program, run
from harness.servers import HERE, PASSWORD

CLASSES = {
    "postgres": "io.debezium.connector.postgresql.PostgresConnector",
    "mysql": "io.debezium.connector.mysql.MySqlConnector",
    "mariadb": "io.debezium.connector.mariadb.MariaDbConnector",
}
# A JVM that starts quickly. A benchmark leaves these out.
QUICK_JVM = ("-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC")
LOGGING = (
    "status=error\nappender.c.type=Console\nappender.c.name=c\nrootLogger.level=warn\nrootLogger.appenderRef.c.ref=c\n"
)


def jars(name: str) -> Path:
    """Returns the folder with the jars of `maven/NAME.xml`."""
    pom, folder = HERE / f"maven/{name}.xml", CACHE / f"debezium/{name}/jars"
    fetched = folder.parent.with_suffix(".xml")
    with fetching(folder.parent):
        if not fetched.exists() or fetched.read_text() != pom.read_text():
            for old in folder.glob("*.jar"):
                old.unlink()
            options = ["dependency:copy-dependencies", "-DincludeScope=runtime", f"-DoutputDirectory={folder}"]
            run(program("mvn", "apt install maven default-jre-headless"), "-q", "-B", "-f", pom, *options)
            fetched.write_text(pom.read_text())
    return folder


def capture(kind: str, database: Database, broker: Broker, prefix: str, number: int = 0) -> dict[str, object]:
    """Returns the least that Debezium needs. Connectors of one database need different numbers."""
    login = {"hostname": "127.0.0.1", "port": database.port, "user": "test", "password": PASSWORD}
    settings: dict[str, object] = {f"database.{name}": value for name, value in login.items()}
    settings |= {"connector.class": CLASSES[kind], "topic.prefix": prefix}
    if kind == "postgres":
        slot = {"slot.name": f"slot_{number}", "publication.name": f"publication_{number}"}
        slot |= {"plugin.name": "pgoutput", "publication.autocreate.mode": "filtered"}
        return {**settings, **slot, "database.dbname": "test"}
    history = {"topic": f"history-{prefix}", "bootstrap.servers": broker.address}
    settings |= {f"schema.history.internal.kafka.{name}": value for name, value in history.items()}
    return {**settings, "database.server.id": 1000 + number, "database.include.list": "test"}


def schema_of(kind: str) -> str:
    """Returns the part of a table's full name that stands before the table."""
    return "public" if kind == "postgres" else "test"


class KafkaWorker(Worker):
    """It has the group and the topics of Klamm's defaults, so that a `Worker` on the same broker can take over."""

    def __init__(self, broker: Broker, *settings: str, jvm: tuple[str, ...] = QUICK_JVM) -> None:
        self.jvm = jvm
        self.settings = [f"bootstrap.servers={broker.address}", "group.id=connect-cluster"]
        for name, topic in {"config": "configs", "offset": "offsets", "status": "status"}.items():
            self.settings += [f"{name}.storage.topic=connect-{topic}", f"{name}.storage.replication.factor=1"]
        self.settings += [f"{part}.converter=org.apache.kafka.connect.json.JsonConverter" for part in ["key", "value"]]
        self.settings += [f"plugin.path={jars('plugin').parent}", "plugin.discovery=service_load"]
        self.settings += ["offset.flush.interval.ms=1000", "scheduled.rebalance.max.delay.ms=0", *settings]
        Server.__init__(self)

    def prepare(self) -> list[str]:
        (self.folder / "worker.properties").write_text("\n".join([*self.settings, f"listeners=http://{self.address}"]))
        (self.folder / "log4j2.properties").write_text(LOGGING)
        java = ["java", *self.jvm, "-Duser.timezone=UTC", "-Dlog4j2.configurationFile=log4j2.properties"]
        return [
            *java,
            "-cp",
            f"{jars('worker')}/*",
            "org.apache.kafka.connect.cli.ConnectDistributed",
            "worker.properties",
        ]

    def is_ready(self) -> bool:
        return http("GET", f"http://{self.address}/health")[0] == 200


def failures(worker: Worker) -> dict[str, str]:
    """Returns the trace of each connector that has failed or has a failed task."""
    statuses: dict[str, Settings] = {}
    for name, found in worker.rest("GET", "?expand=status").items():
        for part in [found["status"]["connector"], *found["status"]["tasks"]]:
            if part["state"] == "FAILED":
                statuses[name] = part
    return {name: str(part.get("trace")) for name, part in statuses.items()}
