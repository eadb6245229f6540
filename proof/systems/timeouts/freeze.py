"""Freezes one of three nodes under the load of all clients, and measures their pauses."""

import json
import re
import shutil
import signal
import socket
import subprocess
import sys
import threading
import time
from collections import defaultdict
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass
from functools import cache
from itertools import pairwise
from pathlib import Path

from harness.launcher import KLAMM, clean_environment, run, scratch
from harness.namespaces import process
from harness.node_set import NodeSet
from harness.nodes import KAFKA_VERSION, ROOT, java_with
from harness.waiting import becomes, until
from scale.wire import Api, int16, int32, record_batch

PAGE = (ROOT / "docs/guides/develop/client-timeouts.md").read_text()
CLIENTS = Path(__file__).with_name("clients")
OFFSETS = "__consumer_offsets"
# The node stays frozen for at least this long, so that a second pause shows too.
FROZEN_SECONDS = 100
GO_OPTIONS = """package main

import (
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

func tuned() []kgo.Opt {
%s	return options
}
"""


@dataclass(frozen=True)
class Role:
    """What the frozen node is. It always has a replica of every partition."""

    is_leader: bool = False
    is_coordinator: bool = False
    is_controller: bool = False


def settings_of(library: str) -> str:
    """Returns the block of code below the library's heading in the manual."""
    (block,) = re.findall(rf"^### {library}\n[^#`]*(?:`[^`]+`[^#`]*)*```\w+\n(.*?)```", PAGE, re.DOTALL | re.MULTILINE)
    return str(block)


@cache
def programs() -> tuple[Path, dict[str, list[object]]]:
    """Builds the clients. Returns the directory in which they run, and their commands."""
    folder = scratch()
    (folder / "java.properties").write_text(settings_of("Java"))
    (folder / "librdkafka.properties").write_text(settings_of("librdkafka"))
    (folder / "tuned.go").write_text(GO_OPTIONS % settings_of("franz-go"))

    shutil.copy(CLIENTS / "main.go", folder)
    for name in ["go.mod", "go.sum"]:
        shutil.copy(ROOT / f"proof/peers/src/failover/franz_go/{name}.txt", folder / name)
    run("go", "build", "-o", "franz-go", ".", folder=folder)
    return folder, {
        "Java": [*java_with(KAFKA_VERSION), CLIENTS / "Client.java"],
        "librdkafka": [sys.executable, CLIENTS / "rdkafka_client.py"],
        "franz-go": [folder / "franz-go"],
    }


class Client:
    """Records when each kind of event happened to a client."""

    def __init__(self) -> None:
        self.times: dict[str, list[float]] = defaultdict(list)
        self.failures: list[str] = []

    def follow(self, child: subprocess.Popen[bytes], event: str | None = None) -> None:
        """Reads the output of a process. With `event`, each line counts as that event."""

        def read() -> None:
            for line in map(bytes.decode, child.stdout or ()):
                self.times[event or line.split()[0]].append(time.monotonic())
                if "-failed" in line:
                    self.failures.append(line.strip())

        threading.Thread(target=read, daemon=True).start()

    def has_all(self, events: Sequence[str], since: float) -> bool:
        return all(self.times[event] and self.times[event][-1] > since for event in events)

    def longest_pause(self, event: str, since: float, now: float) -> float:
        times = [since, *(at for at in self.times[event] if since < at < now), now]
        return max(after - before for before, after in pairwise(times))


@contextmanager
def feeding(broker: str) -> Iterator[None]:
    """Offers one broker ten records a second for the topic `read`. Only the leader accepts them.

    With a feeder for each broker, the topic gets records as soon as it has a leader, whatever any client library does.
    """
    host, port = broker.split(":")
    is_over = threading.Event()

    def feed() -> None:
        with suppress(OSError), socket.create_connection((host, int(port))) as connection:
            responses = connection.makefile("rb")
            while not is_over.wait(0.1):
                batch = record_batch(producer_id=-1, producer_epoch=-1, sequence=-1)
                no_name = int16(-1)
                header = int16(Api.PRODUCE) + int16(3) + int32(0) + no_name
                partitions = int32(1) + int32(0) + int32(len(batch)) + batch
                # No transactional id, acks=1, a timeout, and one topic.
                request = header + no_name + int16(1) + int32(1000) + int32(1) + int16(4) + b"read" + partitions
                connection.sendall(int32(len(request)) + request)
                responses.read(int.from_bytes(responses.read(4)))

    threading.Thread(target=feed, daemon=True).start()
    try:
        yield
    finally:
        is_over.set()


class Trial:
    """A cluster with default timeouts, and all clients. They are named as the rows of the manual's table."""

    def __init__(self, stack: ExitStack) -> None:
        self.stack = stack
        self.cluster = NodeSet(scratch(), 3, is_kafka=False, are_voters=True)
        stack.callback(self.cluster.kill)
        for node in self.cluster.nodes:
            self.cluster.format(node)
        self.cluster.start()
        self.wait_until_healthy()

        self.klamm("topic", "create", "written", "read", "--replication-factor=3", "--config=min.insync.replicas=2")
        self.errors = stack.enter_context((self.cluster.folder / "clients.log").open("wb"))
        self.clients: dict[str, Client] = {}

    def klamm(self, *arguments: object) -> str:
        return run(KLAMM, *arguments, "-b", self.cluster.bootstrap, environment=clean_environment())

    def wait_until_healthy(self) -> None:
        becomes(lambda: self.cluster.klamm("cluster", "health", "--brokers", 3), "healthy\n", 300)

    def place(self, role: Role) -> int:
        """Moves the leaders, and returns the node that has this role."""
        # Looking up a group creates the offsets topic.
        until(lambda: self.cluster.klamm("group", "describe", "any") + self.klamm("topic", "describe", OFFSETS))
        controller = int(json.loads(self.klamm("quorum", "describe", "--json"))["leader"])
        victim = controller if role.is_controller else controller % 3 + 1
        others = [node for node in self.cluster.nodes if node != victim]
        leads = {"written": role.is_leader, "read": role.is_leader, OFFSETS: role.is_coordinator}
        replicas = {topic: [victim, *others] if does else [*others, victim] for topic, does in leads.items()}

        def leaders() -> list[int]:
            self.cluster.reorder(replicas)
            self.cluster.klamm("partition", "elect-leader", "--all")
            described = (json.loads(self.klamm("topic", "describe", topic, "--json")) for topic in replicas)
            return [topics[0]["partitions"][0]["leader"] for topics in described]

        becomes(leaders, [order[0] for order in replicas.values()])
        self.wait_until_healthy()
        return victim

    def start(self, *command: object, folder: Path | None = None) -> subprocess.Popen[bytes]:
        options = {"stdout": subprocess.PIPE, "stderr": self.errors, "cwd": folder, "env": clean_environment()}
        return self.stack.enter_context(process(list(command), **options))

    def start_clients(self) -> None:
        for broker in self.cluster.addresses.values():
            self.stack.enter_context(feeding(broker))

        folder, commands = programs()
        for library, command in commands.items():
            for kind in ["default", "tuned"]:
                client = self.clients[f"{library}, {kind}"] = Client()
                client.follow(self.start(*command, self.cluster.bootstrap, f"{library}-{kind}", kind, folder=folder))

        own = self.clients["Klamm, default"] = Client()
        lines = "<(while sleep 0.1 && echo x; do :; done)"
        produce = f'exec "$0" produce written --print-offsets -b "$1" < {lines}'
        own.follow(self.start("bash", "-c", produce, KLAMM, self.cluster.bootstrap), "write")
        own.follow(self.start(KLAMM, "consume", "read", "--group=klamm", "-b", self.cluster.bootstrap), "read")

    def stalled(self, since: float) -> list[str]:
        """Returns the clients that have not done all their kinds of work since then."""
        return [name for name, client in self.clients.items() if not client.has_all(events_of(name), since)]

    def freeze(self, node: int) -> dict[str, dict[str, float]]:
        """Returns each client's longest pause for each event. Waits for all clients but those with stock timeouts."""
        becomes(lambda: self.stalled(0), [], 300)
        self.cluster.processes[node].send_signal(signal.SIGSTOP)
        began = time.monotonic()
        time.sleep(FROZEN_SECONDS)

        waited = time.monotonic() - 1
        becomes(lambda: [name for name in self.stalled(waited) if not has_stock_timeouts(name)], [], 300)
        now = time.monotonic()
        # The kernel continues a stopped process if its process group is orphaned, which would end every pause.
        assert run("ps", "-o", "state=", "-p", self.cluster.processes[node].pid) == "T", (
            "the node has not stayed frozen"
        )
        return {
            name: {event: client.longest_pause(event, began, now) for event in events_of(name)}
            for name, client in self.clients.items()
        }


def events_of(name: str) -> list[str]:
    """`klamm consume` commits in the background, and does not report its commits."""
    return ["write", "read"] if name.startswith("Klamm") else ["write", "read", "commit"]


def has_stock_timeouts(name: str) -> bool:
    return name.endswith("default") and not name.startswith("Klamm")
