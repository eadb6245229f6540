"""One query of one program: its processes, what they cost, and the wait for their last result."""

import os
import time
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path

from harness.debezium import jars
from harness.launcher import Process, program, properties, run, scratch
from harness.waiting import until
from nexmark.topics import Progress, Topics

RUN_SECONDS_MAX = 900
LOOK_SECONDS = 0.2
# Windows close some seconds after the last record, so a run has ended only when nothing has moved for this long.
QUIET_SECONDS = 5


def java_command() -> list[object]:
    """Compiles the Java program, and returns its command."""
    classes, libraries = scratch(), f"{jars('streams')}/*"
    javac = program("javac", "apt install default-jdk-headless")
    run(javac, "-J-XX:TieredStopAtLevel=1", "-cp", libraries, "-d", classes, Path(__file__).with_name("Nexmark.java"))

    options = [
        # A compiler thread that ends could no longer be subtracted from the process's time.
        "-XX:-UseDynamicNumberOfCompilerThreads",
        # Kafka Streams warns of each record that it drops, and this is no benchmark of its logger.
        "-Dorg.slf4j.simpleLogger.defaultLogLevel=error",
        # RocksDB unpacks its library there, and a killed JVM leaves it behind.
        f"-Djava.io.tmpdir={classes}",
    ]
    return ["java", *options, "-cp", f"{classes}:{libraries}", "Nexmark"]


def on_one_core(command: Sequence[object]) -> list[object]:
    return ["taskset", "--cpu-list", max(os.sched_getaffinity(0)), *command]


@dataclass(frozen=True)
class Usage:
    wall_seconds: float
    # Without the JVM's compilers, which a long run would not notice.
    cpu_seconds: float
    peak_mib: float

    @staticmethod
    def of(process: Process) -> Usage:
        folder = Path(f"/proc/{process.pid}")
        ticks = cpu_ticks((folder / "stat").read_text())
        for thread in (folder / "task").iterdir():
            try:
                stat = (thread / "stat").read_text()
            except OSError:
                # The thread has just ended, so it was no compiler.
                continue
            if "Compiler" in stat:
                ticks -= cpu_ticks(stat)

        peak_kib = int((folder / "status").read_text().partition("VmHWM:")[2].split()[0])
        return Usage(time.monotonic(), ticks / os.sysconf("SC_CLK_TCK"), peak_kib / 1024)

    def since(self, before: Usage) -> Usage:
        return Usage(self.wall_seconds - before.wall_seconds, self.cpu_seconds - before.cpu_seconds, self.peak_mib)


def cpu_ticks(stat: str) -> int:
    """Returns the sum of `utime` and `stime`, the 12th and 13th fields behind the name."""
    return sum(map(int, stat.rpartition(")")[2].split()[11:13]))


@dataclass(frozen=True)
class Move:
    """A commit or a result, and the usage when it was seen."""

    progress: Progress
    usage: Usage


class Application:
    """An application id with its input and output. The caller's processes are its instances."""

    def __init__(self, topics: Topics, name: str, source: str, settings: Mapping[str, object]) -> None:
        self.topics = topics
        self.name = name
        self.source = source
        self.settings = {"application.id": name, "bootstrap.servers": topics.address, **settings}
        self.folder = scratch()
        self.instances: list[Process] = []
        self.last_move: Move | None = None
        topics.create(f"{name}-output")

    def settings_file(self, instance: int) -> Path:
        state = {"state.dir": self.folder / f"state-{instance}"}
        return properties(self.folder / f"settings-{instance}", {**self.settings, **state})

    def start(self, command: Sequence[object], query: str) -> Process:
        """Starts a further instance."""
        number = len(self.instances)
        arguments = [query, self.source, self.settings_file(number)]
        self.instances.append(Process(self.folder / f"log-{number}", [*command, *arguments], has_input=True))
        return self.instances[-1]

    def progress(self) -> Progress:
        """Fails if an instance has ended."""
        for instance in self.instances:
            assert instance.poll() is None, f"{self.name} ended with {instance.returncode}:\n{instance.log()[-4000:]}"
        return self.topics.progress(self.name, self.source)

    def wait_for_commit(self, events: int) -> Progress:
        """Waits until so many events of the input are committed."""

        def is_enough(progress: Progress) -> bool:
            return progress.committed_in(self.source) >= events

        return until(self.progress, is_enough, RUN_SECONDS_MAX, what=f"{self.name} to commit", pause=0.02)

    def settle(self, quiet_seconds: float = QUIET_SECONDS) -> Usage:
        """Waits until all is processed and the output has settled.

        Returns the first instance's usage at the last commit or result, so the quiet time is not counted.
        """

        def has_settled(progress: Progress) -> bool:
            if not self.last_move or progress != self.last_move.progress:
                self.last_move = Move(progress, Usage.of(self.instances[0]))
            is_quiet = time.monotonic() - self.last_move.usage.wall_seconds >= quiet_seconds
            return is_quiet and self.topics.is_processed(progress)

        until(self.progress, has_settled, RUN_SECONDS_MAX, what=f"{self.name} to finish", pause=LOOK_SECONDS)
        assert self.last_move
        return self.last_move.usage

    def end(self) -> None:
        for instance in self.instances:
            instance.end()
