"""A Klamm broker and Connect workers as processes."""

import json
import sys
from collections.abc import Mapping, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Any

from harness.launcher import KLAMM, Server, http, run
from harness.servers import PASSWORD, Postgres
from harness.waiting import until

Settings = Mapping[str, object]

SCHEMALESS = {
    "key.converter": "StringConverter",
    "value.converter": "JsonConverter",
    "value.converter.schemas.enable": False,
}
MIRROR = {
    "connector.class": "sql-sink",
    "insert.mode": "upsert",
    "pk.mode": "record_key",
    "delete.enabled": True,
    "auto.create": True,
    "auto.evolve": True,
}


def capture(database: Postgres, tables: str) -> dict[str, object]:
    """Returns the settings of a source that writes to `db.public.TABLE`."""
    login = {"hostname": "127.0.0.1", "port": database.port, "user": "test", "password": PASSWORD, "dbname": "test"}
    settings = {f"database.{name}": value for name, value in login.items()}
    return {
        "connector.class": "postgres-source",
        "topic.prefix": "db",
        "table.include.list": f"public.{tables}",
        **settings,
    }


class Broker(Server):
    def prepare(self) -> list[str]:
        # As in Kafka, deleted records return after a kill unless the log start was written to its checkpoint.
        settings = ["group.initial.rebalance.delay.ms=0", "log.flush.start.offset.checkpoint.interval.ms=200"]
        return [KLAMM, "start", "--listen", self.address, *(f"--set={setting}" for setting in settings)]

    def tool(self, *arguments: object, text: str = "") -> str:
        return run(KLAMM, *arguments, "-b", self.address, text=text)

    def produce(self, topic: str, *lines: str) -> None:
        """Writes lines of the form `key|value`; an empty value is a tombstone."""
        self.tool("produce", topic, "--create", "-K|", "--null-marker=", text="\n".join(lines) + "\n")

    def consume(self, topic: str, pattern: str = "%s") -> list[str]:
        return self.tool("consume", topic, "--until-end", "--read-committed", "-f", pattern + "\\n").splitlines()

    def count(self, topic: str) -> int:
        """Returns the end offset of a topic with one partition."""
        return int(self.tool("consume", topic, "--from", "-1", "--until-end", "-f", "%o") or -1) + 1

    def events(self, topic: str) -> list[Any]:
        """Returns the payloads of all records that are no tombstones."""
        return [json.loads(line)["payload"] for line in self.consume(topic) if line.startswith("{")]


class Worker(Server):
    def __init__(self, broker: Broker, *settings: str, wrapper: Sequence[str] = ()) -> None:
        quick = [
            "offset.flush.interval.ms=1000",
            "klamm.restart.backoff.max.ms=2000",
            "scheduled.rebalance.max.delay.ms=0",
        ]
        quick += [
            f"{client}{name}"
            for client in ["", "consumer."]
            for name in ["session.timeout.ms=6000", "heartbeat.interval.ms=1000"]
        ]
        quick += ["consumer.metadata.max.age.ms=2000", f"bootstrap.servers={broker.address}"]
        self.arguments = [*wrapper, KLAMM, "connect", *(f"--set={setting}" for setting in [*quick, *settings])]
        super().__init__()

    def prepare(self) -> list[str]:
        return [*self.arguments, f"--set=listeners=http://{self.address}"]

    def rest(self, method: str, path: str, body: Settings | None = None) -> Any:
        """Repeats a request below /connectors while the cluster is not ready for it."""
        url, text = f"http://{self.address}/connectors{path}", json.dumps(body) if body else ""
        status, answer = until(lambda: http(method, url, text), lambda response: response[0] <= 400)
        if status == 400:
            raise ValueError(answer)
        return json.loads(answer or "null")

    def stop(self) -> None:
        """Lets the worker store its offsets and leave its group."""
        self.process.terminate()
        self.process.wait()

    def put(self, name: str, *parts: Settings) -> None:
        self.rest("PUT", f"/{name}/config", {key: value for part in parts for key, value in part.items()})

    def shows(self, name: str, words: str) -> None:
        """Waits until the status of a connector's tasks has these words."""
        until(lambda: str(self.rest("GET", f"/{name}/status")["tasks"]), lambda status: words in status)

    def reset_offsets(self, name: str) -> None:
        self.rest("PUT", f"/{name}/stop")
        self.shows(name, "[]")
        self.rest("DELETE", f"/{name}/offsets")
        self.rest("PUT", f"/{name}/resume")


class Standalone(Worker):
    """`klamm connect run` with the properties files of an example."""

    def __init__(self, broker: Broker, example: Path) -> None:
        provider = "config.providers.env.class=org.apache.kafka.common.config.provider.EnvVarConfigProvider"
        files = map(str, sorted(example.resolve().glob("*.properties")))
        self.arguments = [
            KLAMM,
            "connect",
            "run",
            *files,
            "-b",
            broker.address,
            "--set=config.providers=env",
            f"--set={provider}",
        ]
        Server.__init__(self)

    def stay_if_asked(self, *commands: str) -> None:
        if "--stay" in sys.argv:
            print(
                "running until Ctrl-C; try:", *commands, f"klamm connect list --url http://{self.address}", sep="\n  "
            )
            with suppress(KeyboardInterrupt):
                self.process.wait()
