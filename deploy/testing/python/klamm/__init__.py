"""A Kafka broker for tests, without Docker.

    with klamm.start({"num.partitions": 3}) as broker:
        producer = Producer({"bootstrap.servers": broker.bootstrap_servers})

With pytest, use the `klamm_broker` or `klamm_cluster` fixture instead.
"""

import contextlib
import json
import os
import shutil
import signal
import subprocess
import tempfile
import threading
from collections.abc import Mapping
from pathlib import Path
from typing import Self

from .faults import Fault, FaultError, Faults

__all__ = ["BINARY", "Broker", "Fault", "FaultError", "Faults", "Settings", "StartError", "start"]

BINARY = Path(__file__).resolve().parent / "bin" / "klamm"
"""The path of the `klamm` binary that is bundled with this package."""

Settings = Mapping[str, str | int | float | bool]
"""Broker settings, with the same names as in Kafka."""

# The start of the line with which `klamm cluster test` says that it is ready.
_READY = '{"bootstrap_servers":'
_STOP_SECONDS = 10


class StartError(RuntimeError):
    """The broker did not start. The message includes its log."""


class Broker:
    """A broker or cluster that listens on 127.0.0.1 and uses a temporary directory. Create one with `start`."""

    def __init__(self, settings: Settings, timeout: float, nodes: int = 1, faults: bool = False) -> None:
        flags = [f"--set={name}={_text(value)}" for name, value in settings.items()]
        flags += [f"--nodes={nodes}", *(["--faults"] if faults else [])]
        self._lines: list[str] = []
        self._addresses: dict[str, str] = {}
        self._decided = threading.Event()
        self._folder = tempfile.mkdtemp(prefix="klamm-")
        self._process = subprocess.Popen(
            ["/bin/sh", BINARY.parents[1] / "broker.sh", self._folder, *flags],
            stdin=subprocess.PIPE,
            stdout=subprocess.DEVNULL,
            stderr=subprocess.PIPE,
            encoding="utf-8",
            errors="replace",
            # Ctrl-C must not end the script before it has removed the folder.
            start_new_session=True,
        )
        self._reader = threading.Thread(target=self._read_log, name="klamm-log", daemon=True)
        self._reader.start()
        try:
            has_decided = self._decided.wait(timeout)
        except BaseException:
            self.stop()
            raise
        if not self._addresses:
            self.stop()
            reason = "did not start" if has_decided else f"was not ready after {timeout} s"
            raise StartError(f"the broker {reason}:\n{self.log}")

    @property
    def port(self) -> int:
        """The first node's client port on 127.0.0.1."""
        return int(self.bootstrap_servers.split(",")[0].rpartition(":")[2])

    @property
    def bootstrap_servers(self) -> str:
        """The value for a client's `bootstrap.servers`."""
        return self._addresses["bootstrap_servers"]

    @property
    def registry_url(self) -> str:
        """The URL of the schema registry, which starts when it receives its first request."""
        return self._addresses["registry_url"]

    @property
    def faults(self) -> Faults:
        """The fault injection API. Raises `FaultError` unless fault injection was enabled at startup."""
        if not self._addresses["faults_url"]:
            raise FaultError("faults are off; call start(faults=True), or use the klamm_faults fixture")
        return Faults(self._addresses["faults_url"])

    @property
    def log(self) -> str:
        """Everything that the broker has logged so far."""
        return "".join(self._lines)

    def stop(self) -> None:
        """Stops the broker and deletes its data. Further calls do nothing."""
        # A broker that is just being launched misses the signal, and a pipe that a fork holds does not close.
        if self._process.stdin:
            self._process.stdin.close()
        for ending in (signal.SIGTERM, signal.SIGKILL):
            if self._process.poll() is None:
                with contextlib.suppress(ProcessLookupError, PermissionError):
                    os.killpg(self._process.pid, ending)
                self._reader.join(_STOP_SECONDS)
                if not self._reader.is_alive():
                    self._process.wait()
        shutil.rmtree(self._folder, ignore_errors=True)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.stop()

    def _read_log(self) -> None:
        """Reads until the broker ends, since a full pipe would block it."""
        assert self._process.stderr
        with self._process.stderr as log:
            for line in log:
                self._lines.append(line)
                if not self._addresses and line.startswith(_READY):
                    self._addresses = json.loads(line)
                    self._decided.set()
        self._decided.set()


def start(settings: Settings | None = None, *, timeout: float = 30, nodes: int = 1, faults: bool = False) -> Broker:
    """Starts a new broker, or a cluster of `nodes`, and returns when it is ready for clients.

    It runs until you call `stop`, a `with` block ends, or this process exits. Raises `StartError` if a setting is
    invalid, or if the broker is not ready within `timeout` seconds.
    """
    return Broker(settings or {}, timeout, nodes, faults)


def _text(value: str | float | bool) -> str:
    return str(value).lower() if isinstance(value, bool) else str(value)
