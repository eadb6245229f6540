"""MongoDB from conda-forge: replica sets with logins, and a mongos. pymongo reads and writes for the tests."""

import shutil
from contextlib import suppress
from pathlib import Path
from typing import Any

from pymongo import MongoClient
from pymongo.errors import PyMongoError

from harness.databases import conda
from harness.launcher import Server, scratch
from harness.servers import PASSWORD
from harness.waiting import until


def mongodb_programs() -> Path:
    return conda("mongodb", "mongodb=8.0")


class Mongod(Server):
    """A process with these options."""

    def __init__(self, *options: str, program: str = "mongod") -> None:
        self.options, self.program = options, program
        super().__init__()

    @property
    def data(self) -> Path:
        return self.folder / "data"

    def prepare(self) -> list[str]:
        self.data.mkdir()
        storage = ["--dbpath=data", "--wiredTigerCacheSizeGB=0.25"] if self.program == "mongod" else []
        network = ["--bind_ip=127.0.0.1", f"--port={self.port}", "--nounixsocket"]
        tuning = ["--setParameter=enableTestCommands=1", "--setParameter=diagnosticDataCollectionEnabled=false"]
        return [str(mongodb_programs() / self.program), *storage, *network, *tuning, *self.options]

    def command_alone(self, command: str | dict[str, Any]) -> dict[str, Any]:
        """Runs a command on this very process, without a login."""
        client: MongoClient[dict[str, Any]]
        with MongoClient(self.address, directConnection=True) as client:
            return dict(client.admin.command(command))

    def back_up(self) -> Path:
        """Copies the files, while the process is down."""
        self.kill()
        copy = Path(shutil.copytree(self.data, scratch() / "data"))
        self.start()
        return copy

    def restore(self, copy: Path) -> None:
        self.kill()
        shutil.rmtree(self.data)
        shutil.copytree(copy, self.data)
        self.start()


class ReplicaSet:
    """With `has_logins`, the user `test` may do everything."""

    def __init__(self, *options: str, size: int = 1, name: str = "rs", has_logins: bool = False) -> None:
        if has_logins:
            key = scratch() / "key"
            key.write_text("sharedkey")
            key.chmod(0o600)
            options = (*options, f"--keyFile={key}")
        self.members = [Mongod(f"--replSet={name}", *options) for _ in range(size)]
        hosts = [{"_id": index, "host": member.address} for index, member in enumerate(self.members)]
        settings = {"electionTimeoutMillis": 4000, "heartbeatIntervalMillis": 500}
        self.members[0].command_alone({"replSetInitiate": {"_id": name, "members": hosts, "settings": settings}})
        self.hosts = ",".join(member.address for member in self.members)
        primary = self.primary()
        if has_logins:
            primary.command_alone({"createUser": "test", "pwd": PASSWORD, "roles": ["root"]})
        self.url = f"mongodb://{f'test:{PASSWORD}@' if has_logins else ''}{self.hosts}/?replicaSet={name}"
        self.client: MongoClient[dict[str, Any]] = MongoClient(
            self.url, w="majority", datetime_conversion="DATETIME_AUTO"
        )

    def primary(self) -> Mongod:
        def find() -> list[Mongod]:
            with suppress(PyMongoError):
                running = [member for member in self.members if member.process.poll() is None]
                return [member for member in running if member.command_alone("hello")["isWritablePrimary"]]
            return []

        return until(find)[0]

    def kill(self) -> None:
        self.client.close()
        for member in self.members:
            member.kill()
