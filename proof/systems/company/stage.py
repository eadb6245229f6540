"""The processes and the raw connections of this package's tests."""

import os
import re
import socket
import struct
import tempfile
from pathlib import Path

from harness.launcher import KLAMM, Process, properties, run
from harness.waiting import PATIENCE_SECONDS

JAVA = ["java", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-cp", os.environ.get("KAFKA_JARS", "") + "/*"]
os.environ["no_proxy"] = "127.0.0.1,localhost"


def klamm(*arguments: str) -> str:
    return run(KLAMM, *arguments, seconds=PATIENCE_SECONDS, keeps_newlines=True)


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
        self.processes: list[Process] = []

    def file(self, name: str, settings: dict[str, str]) -> str:
        return str(properties(self.folder / name, settings))

    def log(self, name: str) -> str:
        return (self.folder / f"{name}.log").read_text()

    def start(self, name: str, *arguments: str, ready: tuple[str, ...] = (" is ready on ",)) -> Process:
        log = self.folder / f"{name}.log"
        log.unlink(missing_ok=True)
        process = Process(log, [KLAMM, *arguments])
        self.processes.append(process)
        for text in ready:
            process.wait_for(re.escape(text))
        return process

    def close(self) -> None:
        for process in self.processes:
            process.end()
        self.temporary.cleanup()
