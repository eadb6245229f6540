"""Databases whose log can be captured, with standbys, fail-over and restore: PostgreSQL 18, MySQL and MariaDB.

PostgreSQL 18 and MySQL come from conda-forge at their first use. KLAMM_DATABASES may name a folder that has them
already, as `postgresql/bin` and `mysql/bin`. A constructor's arguments are further options of the server.
"""

import os
import shutil
import signal
import tempfile
from contextlib import suppress
from pathlib import Path
from typing import Self

from harness.launcher import CACHE, Server, fetching, program, run, scratch
from harness.servers import PASSWORD, Postgres
from harness.waiting import becomes, until


def conda(name: str, *packages: str) -> Path:
    """Returns the folder with the programs of these packages."""
    if installed := os.environ.get("KLAMM_DATABASES"):
        return Path(installed, name, "bin")
    folder = CACHE / name
    with fetching(folder):
        if not (folder / "bin").exists():
            micromamba = program("micromamba", "your system's package manager")
            run(micromamba, "create", "-qy", "-p", folder, "-c", "conda-forge", *packages)
    return folder / "bin"


class Database(Server):
    """A primary, or the standby of one. The user `test` owns the database `test` and may read the log."""

    scheme: str

    def __init__(self, *options: str, primary: Self | None = None) -> None:
        self.options, self.primary = options, primary
        super().__init__()

    @property
    def url(self) -> str:
        return f"{self.scheme}://test:{PASSWORD}@{self.address}/test"

    @property
    def data(self) -> Path:
        return self.folder / "data"

    def prepare(self) -> list[str]:
        self.create_data()
        return self.arguments()

    def create_data(self) -> None:
        raise NotImplementedError

    def arguments(self) -> list[str]:
        raise NotImplementedError

    def sql(self, statements: str) -> str:
        """Runs statements as `test`. Columns are separated by `|`."""
        raise NotImplementedError

    def admin(self, statements: str) -> str:
        """Runs statements with all rights."""
        raise NotImplementedError

    def is_ready(self) -> bool:
        return self.sql("SELECT 1") == "1"

    def standby(self) -> Self:
        """Starts a server that follows this one asynchronously."""
        raise NotImplementedError

    def catch_up(self) -> None:
        """Waits until this standby has all that its primary has committed."""
        raise NotImplementedError

    def promote(self) -> None:
        """Makes this standby a primary, with the changes that it has received."""
        raise NotImplementedError

    def replace(self, old: Self) -> None:
        """Kills another server and takes its port, as if a name or a virtual address had moved."""
        old.kill()
        self.kill()
        self.port, self.address = old.port, old.address
        self.command = self.arguments()
        self.start()

    def backup(self) -> Path:
        """Copies the files while the server is frozen, like a snapshot of its disk."""
        copy, frozen = scratch() / "data", [self.process.pid]
        self.process.send_signal(signal.SIGSTOP)
        with suppress(OSError):
            frozen += map(int, run("pgrep", "-P", self.process.pid).split())
        try:
            send(frozen, signal.SIGSTOP)
            run("cp", "-a", self.data, copy)
        finally:
            send(frozen, signal.SIGCONT)
        return copy

    def restore(self, backup: Path) -> None:
        """Kills the server and starts it on a backup. All later changes are lost."""
        self.kill()
        shutil.rmtree(self.data)
        run("cp", "-a", backup, self.data)
        self.start()


def send(processes: list[int], number: signal.Signals) -> None:
    for process in processes:
        with suppress(ProcessLookupError):
            os.kill(process, number)


class Postgres18(Database):
    """`test` is no superuser. A standby copies the slots that were made with `failover`."""

    scheme = "postgresql"

    def tool(self, name: str) -> list[str]:
        path = str(conda("postgresql", "postgresql=18") / name)
        if not Postgres.user:
            return [path]
        # PostgreSQL refuses to run as root, and its programs may be in a folder that only root can enter.
        may_read = ["--securebits=+no_setuid_fixup", "--inh-caps=+dac_read_search", "--ambient-caps=+dac_read_search"]
        return ["setpriv", f"--reuid={Postgres.user}", "--regid=nogroup", "--clear-groups", *may_read, path]

    def create_data(self) -> None:
        if Postgres.user:
            shutil.chown(self.folder, Postgres.user)
        if self.primary:
            self.slot = f"standby_{self.folder.name.rpartition('-')[2]}"
            copy = [f"-d{self.primary.url}", "-RC", f"-S{self.slot}", "--checkpoint=fast", "--no-sync"]
            run(*self.tool("pg_basebackup"), f"-D{self.data}", *copy)
            return
        run(*self.tool("initdb"), f"-D{self.data}", "-Uadmin", "--no-sync", "-Ascram-sha-256", "-EUTF8", "--locale=C",
            f"--pwfile={self.password_file()}")  # fmt: skip
        setup = f"CREATE ROLE test LOGIN REPLICATION PASSWORD '{PASSWORD}'\nCREATE DATABASE test OWNER test\n"
        run(*self.tool("postgres"), "--single", f"-D{self.data}", "postgres", text=setup)

    def password_file(self) -> Path:
        (self.folder / "password").write_text(PASSWORD)
        return self.folder / "password"

    def arguments(self) -> list[str]:
        settings = ["wal_level=logical", "max_replication_slots=40", "max_wal_senders=40", "timezone=UTC"]
        settings += ["dynamic_shared_memory_type=mmap", "unix_socket_directories=", "io_method=sync"]
        settings += ["hot_standby_feedback=on", "sync_replication_slots=on"]
        address = ["-h127.0.0.1", f"-p{self.port}"]
        return [*self.tool("postgres"), f"-D{self.data}", *address, *(f"--{it}" for it in settings), *self.options]

    def start(self) -> None:
        # After a kill, PostgreSQL refuses to start until the last old process has let go of its memory.
        becomes(super().start, None)

    def sql(self, statements: str, user: str = "test") -> str:
        url = f"postgresql://{user}:{PASSWORD}@{self.address}/test?sslmode=disable&client_encoding=UTF8"
        return run(*self.tool("psql"), "-XqAt", "-vON_ERROR_STOP=1", url, text=statements)

    def admin(self, statements: str) -> str:
        return self.sql(statements, "admin")

    def standby(self) -> Self:
        return type(self)(*self.options, primary=self)

    def hold_back_capture(self, standby: Self | None) -> None:
        """Lets slots with `failover` deliver only the changes that this standby has received."""
        slot = standby.slot if standby else ""
        self.admin(f"ALTER SYSTEM SET synchronized_standby_slots = '{slot}'; SELECT pg_reload_conf()")

    def catch_up(self) -> None:
        assert self.primary
        end = self.primary.sql("SELECT pg_current_wal_flush_lsn()")
        becomes(lambda: self.sql(f"SELECT pg_last_wal_replay_lsn() >= '{end}'"), "t")

    def promote(self) -> None:
        self.admin("SELECT pg_promote()")
        self.hold_back_capture(None)
        self.primary = None


class MySql(Database):
    """MySQL with GTIDs, and with the names of columns in its binlog."""

    scheme = "mysql"
    server_id: int
    rights = "RELOAD, SHOW DATABASES, REPLICATION SLAVE, REPLICATION CLIENT"

    def server(self) -> list[str]:
        options = ["--innodb-redo-log-capacity=64M", "--mysqlx=OFF", "--gtid-mode=ON", "--enforce-gtid-consistency=ON"]
        return [self.tool("mysqld"), *self.common_options(), *options]

    def common_options(self) -> list[str]:
        user = ["--user=root"] if os.geteuid() == 0 else []
        return [
            "--no-defaults",
            *user,
            "--skip-name-resolve",
            "--innodb-use-native-aio=OFF",
            "--default-time-zone=+00:00",
        ]

    def tool(self, name: str) -> str:
        return str(conda("mysql", "mysql-server=9.6", "mysql-client=9.6") / name)

    def client(self) -> str:
        return self.tool("mysql")

    def initialize(self) -> None:
        # An empty data folder takes many seconds to make, so one is kept.
        empty = CACHE / f"mysql-empty-{run(self.tool('mysqld'), '--version').split()[2]}"
        if not empty.exists():
            CACHE.mkdir(parents=True, exist_ok=True)
            with tempfile.TemporaryDirectory(dir=CACHE) as work:
                run(*self.server(), f"--datadir={work}/data", "--initialize-insecure")
                Path(work, "data/auto.cnf").unlink()
                with suppress(OSError):
                    Path(work, "data").rename(empty)
        run("cp", "-a", empty, self.data)

    def create_data(self) -> None:
        self.initialize()
        self.server_id = self.primary.server_id + 1 if self.primary else 1
        setup = ["SET sql_log_bin = 0", "CREATE DATABASE IF NOT EXISTS test CHARACTER SET utf8mb4"]
        setup += [f"CREATE USER IF NOT EXISTS {user} IDENTIFIED BY '{PASSWORD}'" for user in ["test", "admin"]]
        setup += ["GRANT ALL ON test.* TO test", f"GRANT {self.rights} ON *.* TO test"]
        setup += ["GRANT ALL ON *.* TO admin WITH GRANT OPTION"]
        (self.folder / "setup.sql").write_text(";\n".join(setup) + ";\n")

    def arguments(self) -> list[str]:
        files = [f"--datadir={self.data}", f"--socket={self.folder}/s", f"--init-file={self.folder}/setup.sql"]
        log = [f"--server-id={self.server_id}", "--log-bin=binlog", "--relay-log=relay", "--binlog-row-metadata=FULL"]
        return [*self.server(), *files, *log, f"--port={self.port}", "--bind-address=127.0.0.1", *self.options]

    def sql(self, statements: str, user: str = "test") -> str:
        login = ["-h127.0.0.1", f"-P{self.port}", f"-u{user}", f"-p{PASSWORD}", "--default-character-set=utf8mb4"]
        return run(self.client(), "--no-defaults", "-NBr", *login, "test", text=statements).replace("\t", "|")

    def admin(self, statements: str) -> str:
        return self.sql(statements, "admin")

    def standby(self) -> Self:
        """The standby replays the whole binlog, so none of it may have been purged."""
        standby = type(self)(*self.options, primary=self)
        standby.admin(f"{standby.follow(self.port)}; START REPLICA")
        return standby

    def follow(self, port: int) -> str:
        return f"""CHANGE REPLICATION SOURCE TO SOURCE_HOST = '127.0.0.1', SOURCE_PORT = {port}, SOURCE_USER = 'test',
            SOURCE_PASSWORD = '{PASSWORD}', SOURCE_AUTO_POSITION = 1, SOURCE_SSL = 1, SOURCE_CONNECT_RETRY = 1,
            SOURCE_RETRY_COUNT = 1000"""

    def catch_up(self) -> None:
        assert self.primary
        end = self.primary.sql("SELECT @@global.gtid_executed")
        until(lambda: self.sql(f"SELECT WAIT_FOR_EXECUTED_GTID_SET('{end}', 1)") == "0")

    def promote(self) -> None:
        received = "SELECT received_transaction_set FROM performance_schema.replication_connection_status"
        self.admin(f"""STOP REPLICA IO_THREAD; SET @received = ({received});
            SELECT WAIT_FOR_EXECUTED_GTID_SET(@received, 10); STOP REPLICA; RESET REPLICA ALL""")
        self.primary = None


class MariaDbWithLog(MySql):
    """Debian's MariaDB, with the names of columns in its binlog."""

    def server(self) -> list[str]:
        options = ["--innodb-log-file-size=32M", "--binlog-format=ROW", "--log-slave-updates", "--sync-binlog=1"]
        return [self.tool("mariadbd"), *self.common_options(), *options]

    def tool(self, name: str) -> str:
        return program(name, "apt install mariadb-server-core mariadb-client-core")

    def client(self) -> str:
        return self.tool("mariadb")

    def initialize(self) -> None:
        options = ["--no-defaults", "--innodb-log-file-size=32M", "--skip-name-resolve", "--skip-test-db"]
        run(self.tool("mariadb-install-db"), *options, f"--datadir={self.data}")

    def follow(self, port: int) -> str:
        return f"""CHANGE MASTER TO MASTER_HOST = '127.0.0.1', MASTER_PORT = {port}, MASTER_USER = 'test',
            MASTER_PASSWORD = '{PASSWORD}', MASTER_USE_GTID = slave_pos, MASTER_CONNECT_RETRY = 1"""

    def catch_up(self) -> None:
        assert self.primary
        end = self.primary.sql("SELECT @@gtid_binlog_pos")
        until(lambda: self.sql(f"SELECT MASTER_GTID_WAIT('{end}', 1)") == "0")

    def promote(self) -> None:
        self.admin("STOP REPLICA; RESET REPLICA ALL")
        self.primary = None


DATABASES: dict[str, type[Database]] = {"postgres": Postgres18, "mysql": MySql, "mariadb": MariaDbWithLog}
