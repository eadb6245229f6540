"""Starts the systems that the connectors talk to: on 127.0.0.1, with fresh data, without containers.

All of them are killed, and their data is deleted, when the program ends. The user is `test` and the password
`test-secret` everywhere. FIRST_PORT chooses the ports.
"""

import atexit
import itertools
import os
import shutil
import signal
import socket
import subprocess
import sys
import tempfile
import time
import urllib.error
import urllib.parse
import urllib.request
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from typing import TypeVar
from xml.etree import ElementTree

T = TypeVar("T")

HERE = Path(__file__).resolve().parent
CACHE = Path(os.environ.get("PEERS_HOME", Path.home() / ".cache/klamm-peers"))
PORTS = itertools.count(int(os.environ.get("FIRST_PORT", "27100")))
PASSWORD = "test-secret"

signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))


def program(name: str, how_to_get: str) -> str:
    folders = [*sorted(Path("/usr/lib/postgresql").glob("*/bin"), reverse=True), os.environ["PATH"], "/usr/sbin"]
    found = shutil.which(name, path=":".join(map(str, folders)))
    return os.path.abspath(found or sys.exit(f"{name} is missing; get it with: {how_to_get}"))


def run(*command: object, text: str = "", user: str | None = None) -> str:
    """Returns the output of a command that gets `text` as its input."""
    done = subprocess.run([*map(str, command)], input=text, capture_output=True, text=True, user=user, check=False)
    if done.returncode:
        raise OSError(f"{command[0]} failed: {done.stderr}{done.stdout}")
    return done.stdout.rstrip("\n")


def http(method: str, url: str, body: str = "") -> tuple[int, str]:
    request = urllib.request.Request(url, body.encode() or None, {"Content-Type": "application/json"}, method=method)
    try:
        with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request, timeout=60) as response:
            return response.status, response.read().decode()
    except urllib.error.HTTPError as refusal:
        with refusal:
            return refusal.code, refusal.read().decode()


def until(read: Callable[[], T], is_right: Callable[[T], object] = bool, seconds: int = 90) -> T:
    """Repeats `read` until its result is right."""
    deadline = time.monotonic() + seconds
    while True:
        try:
            if is_right(found := read()):
                return found
            last = repr(found)
        except OSError as error:
            last = str(error)
        if time.monotonic() > deadline:
            raise AssertionError(f"after {seconds} s the result is still {last[:3000]}")
        time.sleep(0.4)


def becomes(read: Callable[[], object], expected: object, seconds: int = 90) -> None:
    until(read, lambda found: found == expected, seconds)


def scratch() -> Path:
    folder = tempfile.mkdtemp(prefix="klamm-systems-")
    atexit.register(shutil.rmtree, folder, ignore_errors=True)
    return Path(folder)


class Server:
    """A process with a port and a folder. After `kill`, `start` runs it again on the same data."""

    user: str | None = None

    def __init__(self) -> None:
        self.port = next(port for port in PORTS if is_free(port))
        self.address = f"127.0.0.1:{self.port}"
        self.folder = scratch()
        if self.user:
            shutil.chown(self.folder, self.user)
        self.command = self.prepare()
        self.start()

    def prepare(self) -> list[str]:
        """Sets up the folder and returns the command."""
        raise NotImplementedError

    def is_ready(self) -> bool:
        socket.create_connection(("127.0.0.1", self.port)).close()
        return True

    def start(self) -> None:
        with (self.folder / "log").open("a") as log:
            self.process = subprocess.Popen(
                self.command, cwd=self.folder, stdin=subprocess.DEVNULL, stdout=log, stderr=log, user=self.user
            )
        atexit.register(self.kill)
        until(lambda: self.process.poll() is not None or self.is_ready(), seconds=300)
        if self.process.poll() is not None:
            raise OSError(f"{self.command[0]} ended:\n{self.log()}")

    def kill(self) -> None:
        """Sends SIGKILL to the process and its children."""
        if self.process.poll() is not None:
            return
        self.process.send_signal(signal.SIGSTOP)
        with suppress(OSError):
            for child in run("pgrep", "-P", self.process.pid).split():
                os.kill(int(child), signal.SIGKILL)
        self.process.kill()
        self.process.wait()

    def log(self) -> str:
        return (self.folder / "log").read_text(errors="replace")[-4000:]

    def create_certificate(self) -> None:
        """Writes `server.key` and a self-signed `server.crt` for 127.0.0.1."""
        options = "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=test -addext"
        files = ["-keyout", self.folder / "server.key", "-out", self.folder / "server.crt"]
        run("openssl", *options.split(), "subjectAltName=IP:127.0.0.1", *files, user=self.user)


def is_free(port: int) -> bool:
    with suppress(OSError), socket.create_server(("127.0.0.1", port)):
        return True
    return False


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
