"""Processes of the binary $KLAMM for the tests of this folder, on loopback ports from $KLAMM_PORTS on."""

import itertools
import os
import socket
import struct
import subprocess
import tempfile
import time
from collections.abc import Callable
from pathlib import Path
from typing import TypeVar

T = TypeVar("T")
KLAMM = os.environ["KLAMM"]
PATIENCE_SECONDS = 90
JAVA = ["java", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-cp", os.environ.get("KAFKA_JARS", "") + "/*"]
# Every second port, because a broker's controller takes the one behind its own.
PORTS = itertools.count(int(os.environ.get("KLAMM_PORTS", "28100")), 2)
os.environ["no_proxy"] = "127.0.0.1,localhost"


def address() -> str:
    return f"127.0.0.1:{next(PORTS)}"


def until(condition: Callable[[], T]) -> T:
    deadline = time.monotonic() + PATIENCE_SECONDS
    while not (result := condition()):
        assert time.monotonic() < deadline, "the condition never came true"
        time.sleep(0.05)
    return result


def klamm(*arguments: str) -> str:
    done = subprocess.run([KLAMM, *arguments], capture_output=True, text=True, timeout=PATIENCE_SECONDS, check=False)
    assert done.returncode == 0, done.stderr
    return done.stdout


def string(text: str) -> bytes:
    return struct.pack(">h", len(text)) + text.encode()


class Wire:
    """A connection for requests that a client library would not send on demand."""

    def __init__(self, broker: str) -> None:
        host, port = broker.split(":")
        self.socket = socket.create_connection((host, int(port)), PATIENCE_SECONDS)

    def call(self, api: int, version: int, body: bytes) -> bytes:
        frame = struct.pack(">hhi", api, version, 1) + string("test") + body
        self.socket.sendall(struct.pack(">i", len(frame)) + frame)
        with self.socket.makefile("rb") as answer:
            return answer.read(int.from_bytes(answer.read(4), "big"))[4:]


class Stage:
    """A folder, and the processes that end with it."""

    def __init__(self) -> None:
        self.temporary = tempfile.TemporaryDirectory()
        self.folder = Path(self.temporary.name)
        self.processes: list[subprocess.Popen[bytes]] = []

    def file(self, name: str, settings: dict[str, str]) -> str:
        (self.folder / name).write_text("".join(f"{key}={value}\n" for key, value in settings.items()))
        return str(self.folder / name)

    def log(self, name: str) -> str:
        return (self.folder / f"{name}.log").read_text()

    def start(self, name: str, *arguments: str, ready: tuple[str, ...] = (" is ready on ",)) -> subprocess.Popen[bytes]:
        with (self.folder / f"{name}.log").open("w") as log:
            process = subprocess.Popen([KLAMM, *arguments], stderr=log)
        self.processes.append(process)
        until(lambda: all(text in self.log(name) for text in ready) or process.poll() is not None)
        assert process.poll() is None, self.log(name)
        return process

    def close(self) -> None:
        for process in self.processes:
            process.kill()
            process.wait()
        self.temporary.cleanup()
