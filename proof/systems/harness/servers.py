"""Starts the systems that the connectors talk to: on 127.0.0.1, with fresh data, without containers.

The user is `test` and the password `test-secret` everywhere.
"""

import os
import urllib.parse
from pathlib import Path
from xml.etree import ElementTree

from harness.launcher import CACHE, PORTS, Server, http, program, run, scratch
from harness.waiting import becomes

HERE = Path(__file__).resolve().parent
PASSWORD = "test-secret"


class Postgres(Server):
    """`test` owns the database and may replicate, but is no superuser."""

    user = "nobody" if os.geteuid() == 0 else None

    def prepare(self) -> list[str]:
        initdb, postgres, self.psql = (
            program(name, "apt install postgresql") for name in ["initdb", "postgres", "psql"]
        )
        self.url = f"postgresql://test:{PASSWORD}@{self.address}/test"
        data = f"-D{self.folder}/data"
        run(initdb, data, "--no-sync", "--auth-host=scram-sha-256", "-EUTF8", "--locale=C", user=self.user)
        setup = f"CREATE ROLE test LOGIN REPLICATION PASSWORD '{PASSWORD}'\nCREATE DATABASE test OWNER test\n"
        run(postgres, "--single", data, "postgres", text=setup, user=self.user)
        self.create_certificate()
        settings = ["wal_level=logical", "max_replication_slots=30", "dynamic_shared_memory_type=mmap", "timezone=UTC"]
        settings += ["unix_socket_directories=", "ssl=on", "ssl_cert_file=../server.crt", "ssl_key_file=../server.key"]
        return [postgres, data, "-h127.0.0.1", f"-p{self.port}", *(f"--{setting}" for setting in settings)]

    def is_ready(self) -> bool:
        return self.sql("SELECT 1") == "1"

    def start(self) -> None:
        # After a kill, PostgreSQL refuses to start until the last old process has let go of its memory.
        becomes(super().start, None)

    def sql(self, statements: str) -> str:
        return run(self.psql, "-XqAt", "-vON_ERROR_STOP=1", f"{self.url}?sslmode=disable", text=statements)


class MariaDb(Server):
    user = Postgres.user

    def prepare(self) -> list[str]:
        server = program("mariadbd", "apt install mariadb-server-core mariadb-client-core")
        self.url = f"mysql://test:{PASSWORD}@{self.address}/test"
        options = ["--no-defaults", f"--datadir={self.folder}/data", "--innodb-log-file-size=8M", "--skip-name-resolve"]
        run("mariadb-install-db", *options, "--skip-test-db", user=self.user)
        setup = self.folder / "setup.sql"
        setup.write_text(
            f"CREATE DATABASE IF NOT EXISTS test;\nGRANT ALL ON test.* TO test IDENTIFIED BY '{PASSWORD}';\n"
        )
        return [
            server,
            *options,
            f"--port={self.port}",
            "--bind-address=127.0.0.1",
            "--socket=s",
            f"--init-file={setup}",
        ]

    def is_ready(self) -> bool:
        return self.sql("SELECT 1") == "1"

    def sql(self, statements: str) -> str:
        login = ["-h127.0.0.1", f"-P{self.port}", "-utest", f"-p{PASSWORD}", "--default-character-set=utf8mb4"]
        return run("mariadb", "--no-defaults", "-NBr", *login, "test", text=statements).replace("\t", "|")


class Redis(Server):
    def prepare(self) -> list[str]:
        self.tls_port = next(PORTS)
        self.create_certificate()
        options = f"--bind 127.0.0.1 --port {self.port} --requirepass {PASSWORD} --appendonly yes --appendfsync always"
        tls = f"--tls-port {self.tls_port} --tls-cert-file server.crt --tls-key-file server.key --tls-auth-clients no"
        return [program("redis-server", "apt install redis-server"), *options.split(), *tls.split()]

    def ask(self, command: str) -> list[str]:
        return run("redis-cli", "-p", self.port, "-a", PASSWORD, *command.split()).splitlines()


class S3(Server):
    """MinIO with the bucket `test`."""

    def prepare(self) -> list[str]:
        minio = program("minio", "micromamba install -c conda-forge minio-server")
        (self.folder / "data/test").mkdir(parents=True)
        settings = ["ROOT_USER=test", f"ROOT_PASSWORD={PASSWORD}", "UPDATE=off", "BROWSER=off"]
        options = ["--quiet", "--certs-dir=certs", f"--address={self.address}"]
        return ["env", *(f"MINIO_{setting}" for setting in settings), minio, "server", *options, "data"]

    def is_ready(self) -> bool:
        return "ListBucketResult" in self.get("?list-type=2")

    def get(self, path: str, *options: object) -> str:
        login = [
            "--aws-sigv4",
            "aws:amz:us-east-1:s3",
            f"-utest:{PASSWORD}",
            "-Hx-amz-content-sha256: UNSIGNED-PAYLOAD",
        ]
        return run("curl", "-fsS", "--noproxy", "*", *login, *options, f"http://{self.address}/test/{path}")

    def download(self, path: str) -> Path:
        file = scratch() / path.rpartition("/")[2]
        self.get(urllib.parse.quote(path), "-o", file)
        return file

    def paths(self) -> list[str]:
        return [key.text or "" for key in ElementTree.fromstring(self.get("?list-type=2")).iterfind(".//{*}Key")]


class OpenSearch(Server):
    def prepare(self) -> list[str]:
        jars, sources = CACHE / "opensearch", HERE / "opensearch"
        if not (jars / "SearchNode.class").exists():
            maven, javac = (program(name, "apt install maven default-jdk-headless") for name in ["mvn", "javac"])
            run(
                maven,
                "-q",
                "-B",
                "-f",
                sources / "pom.xml",
                "dependency:copy-dependencies",
                f"-DoutputDirectory={jars}",
            )
            run(javac, "-cp", f"{jars}/*", "-d", jars, sources / "SearchNode.java")
        options = ["-Xmx512m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-cp", f"{jars}:{jars}/*"]
        return ["java", *options, "SearchNode", str(self.port)]

    def is_ready(self) -> bool:
        return http("GET", f"http://{self.address}/_cluster/health?wait_for_status=yellow")[0] == 200
