"""The one launcher of nodes and other servers: their ports, folders, processes and logs.

Everything listens on 127.0.0.1. All processes are killed, and all folders are deleted, when the program ends.
KLAMM names the binary, unless it is on the PATH. KLAMM_PEERS names the folder for fetched programs.
"""

import atexit
import fcntl
import os
import re
import shutil
import signal
import socket
import subprocess
import sys
import tempfile
import threading
import urllib.error
import urllib.request
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from pathlib import Path

from harness.waiting import PATIENCE_SECONDS, until

KLAMM = os.path.abspath(shutil.which(named := os.environ.get("KLAMM", "klamm")) or named)
CACHE = Path(os.environ.get("KLAMM_PEERS", Path.home() / ".cache/klamm-peers"))
# These ports lie below those of outgoing connections, and below those of the launcher in proof/peers.
PORT_RANGE = range(12_000, 19_000, 2)
START_SECONDS_MAX = 300
FREE_PERCENT_MIN = 8
FREE_BYTES_MIN = 1 << 30

# Python runs its exit handlers after SIGINT, but not after SIGTERM.
signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))

# A debug build of the workspace checks its invariants if it has this variable.
CHECK_INVARIANTS = {"KLAMM_CHECK_INVARIANTS": "1"}
os.environ.update(CHECK_INVARIANTS)
# What the processes that aborted at a broken invariant have said.
violations: set[str] = set()


@atexit.register
def fail_if_an_invariant_broke() -> None:
    """A cluster outlives one node, so a test may pass although a node has aborted. This handler runs last."""
    if violations:
        print(*violations, sep="\n", file=sys.stderr, flush=True)
        sys.stdout.flush()
        os._exit(1)


def reserve_ports() -> Iterator[int]:
    """Yields ports that stay reserved until the program ends.

    The port after each is reserved too, because a broker's controller takes it. A reservation is a lock on one byte
    of a shared file, so programs that run side by side never get the same port, even while a node is down.
    """
    with Path(tempfile.gettempdir(), f"klamm-ports-{os.geteuid()}").open("a") as reservations:
        for port in PORT_RANGE:
            try:
                fcntl.lockf(reservations, fcntl.LOCK_EX | fcntl.LOCK_NB, 1, port)
                for each in (port, port + 1):
                    socket.create_server(("127.0.0.1", each)).close()
            except OSError:
                continue
            yield port
    raise RuntimeError(f"no port of {PORT_RANGE} is free")


class Ports(Iterator[int]):
    """Tests start servers from several threads, and a generator fails if two of them enter it at once."""

    def __init__(self) -> None:
        self.reserved = reserve_ports()
        self.lock = threading.Lock()

    def __next__(self) -> int:
        with self.lock:
            return next(self.reserved)


PORTS = Ports()


def address() -> str:
    """Returns `127.0.0.1:PORT` with a newly reserved port."""
    return f"127.0.0.1:{next(PORTS)}"


def volume_with_room() -> str:
    """Returns where to put nodes between which replicas move. Whatever is set, no move fills a volume beyond 94 %."""
    for folder in (tempfile.gettempdir(), "/dev/shm"):
        volume = shutil.disk_usage(folder)
        if volume.free >= FREE_BYTES_MIN and volume.free * 100 >= volume.total * FREE_PERCENT_MIN:
            return folder
    raise AssertionError(f"set TMPDIR to a volume of which {FREE_PERCENT_MIN} % and 1 GiB are free")


def scratch(volume: str | None = None) -> Path:
    """Returns a new folder."""
    folder = tempfile.mkdtemp(prefix="klamm-systems-", dir=volume)
    atexit.register(shutil.rmtree, folder, ignore_errors=True)
    return Path(folder)


@contextmanager
def fetching(folder: Path) -> Iterator[None]:
    """Locks a folder of the cache, so that programs that run side by side never find it half filled."""
    folder.parent.mkdir(parents=True, exist_ok=True)
    with Path(f"{folder}.fetching").open("a") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        yield


def program(name: str, how_to_get: str) -> str:
    """Returns the path of an installed program. A missing one ends the run; it is never a reason to skip a test."""
    folders = [*sorted(Path("/usr/lib/postgresql").glob("*/bin"), reverse=True), os.environ["PATH"], "/usr/sbin"]
    found = shutil.which(name, path=":".join(map(str, folders)))
    return os.path.abspath(found or sys.exit(f"{name} is missing; get it with: {how_to_get}"))


def clean_environment() -> dict[str, str]:
    """Returns the environment without the variables from which Klamm would take settings."""
    return {name: value for name, value in os.environ.items() if not name.startswith("KLAMM_")} | CHECK_INVARIANTS


def run(
    *command: object,
    text: str = "",
    user: str | None = None,
    folder: Path | None = None,
    environment: Mapping[str, str] | None = None,
    seconds: float | None = None,
    keeps_newlines: bool = False,
) -> str:
    """Returns the output of a command that gets `text` as its input. Raises OSError if the command fails."""
    done = subprocess.run(
        [*map(str, command)],
        input=text,
        capture_output=True,
        text=True,
        user=user,
        cwd=folder,
        env=environment,
        timeout=seconds,
        check=False,
    )
    if done.returncode:
        raise OSError(f"{command[0]} failed: {done.stderr}{done.stdout}")
    return done.stdout if keeps_newlines else done.stdout.rstrip("\n")


def http(method: str, url: str, body: str = "") -> tuple[int, str]:
    """Returns the status and the body of the answer."""
    request = urllib.request.Request(url, body.encode() or None, {"Content-Type": "application/json"}, method=method)
    try:
        with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request, timeout=60) as response:
            return response.status, response.read().decode()
    except urllib.error.HTTPError as refusal:
        with refusal:
            return refusal.code, refusal.read().decode()


def properties(file: Path, settings: Mapping[str, object]) -> Path:
    """Writes a file of settings, and returns its path."""
    file.write_text("".join(f"{key}={value}\n" for key, value in settings.items()))
    return file


class Process(subprocess.Popen[bytes]):
    """A process that runs in the folder of its log, and appends all its output to that log."""

    def __init__(
        self,
        log: Path,
        command: Sequence[object],
        *,
        environment: Mapping[str, str] | None = None,
        user: str | None = None,
        has_input: bool = False,
    ) -> None:
        self.log_file = log
        # Starts the same command once more.
        self.again: Callable[[], Process] = lambda: Process(
            log, command, environment=environment, user=user, has_input=has_input
        )
        with log.open("ab") as output:
            self.log_start = output.tell()
            super().__init__(
                [*map(str, command)],
                stdin=subprocess.PIPE if has_input else subprocess.DEVNULL,
                stdout=output,
                stderr=output,
                cwd=log.parent,
                env=environment,
                user=user,
                bufsize=0,
            )
        atexit.register(self.end)

    def log(self) -> str:
        """Returns the output of this process, without that of earlier ones in the same file."""
        return self.log_file.read_bytes()[self.log_start :].decode(errors="replace")

    def wait_for(self, pattern: str, seconds: float = PATIENCE_SECONDS) -> str:
        """Returns the first match of a regular expression in the log. Fails at once if the process has ended."""

        def search() -> re.Match[str] | None:
            # The process may write the line and end, so its status is read before its log.
            has_ended = self.poll() is not None
            found = re.search(pattern, self.log())
            assert found or not has_ended, f"the process ended with {self.returncode}"
            return found

        try:
            found = until(search, seconds=seconds, what=repr(pattern), pause=0.05)
        except AssertionError as error:
            raise AssertionError(f"{self.log_file.name}: {error}\n{self.log()[-4000:]}") from None
        assert found
        return found[0]

    def end(self) -> None:
        """Sends SIGKILL to the process and its children, and waits for it."""
        if self.poll() is not None:
            with suppress(OSError):
                violations.update(re.findall(r"an invariant is broken.*\n.*", self.log()))
            return
        # A stopped process cannot start a child between the listing and the kill.
        self.send_signal(signal.SIGSTOP)
        with suppress(OSError):
            for child in run("pgrep", "-P", self.pid).split():
                with suppress(ProcessLookupError):
                    os.kill(int(child), signal.SIGKILL)
        self.kill()
        self.wait()


def start_node(
    file: Path,
    cluster_id: str,
    *,
    environment: Mapping[str, str] | None = None,
    wrapper: Sequence[object] = (),
    format_options: Sequence[str] = (),
) -> Process:
    """Formats and starts a node of a cluster. Its log is named after its file of settings.

    It does not wait, because a voter is ready only when a majority has started.
    """
    options = [f"--cluster-id={cluster_id}", *format_options]
    run(KLAMM, "format", "--config", file, *options, folder=file.parent, environment=environment)
    return Process(file.with_suffix(".log"), [*wrapper, KLAMM, "start", "--config", file], environment=environment)


class Server:
    """A process with a port and a folder. After `kill`, `start` runs it again on the same data."""

    user: str | None = None

    def __init__(self) -> None:
        self.port = next(PORTS)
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
        self.process = Process(self.folder / "log", self.command, user=self.user)
        what = f"{self.command[0]} to start"
        until(lambda: self.process.poll() is not None or self.is_ready(), seconds=START_SECONDS_MAX, what=what)
        if self.process.poll() is not None:
            raise OSError(f"{self.command[0]} ended:\n{self.log()}")

    def kill(self) -> None:
        """Sends SIGKILL to the process and its children."""
        self.process.end()

    def log(self) -> str:
        """Returns the end of the log of all starts."""
        return (self.folder / "log").read_text(errors="replace")[-4000:]

    def create_certificate(self) -> None:
        """Writes `server.key` and a self-signed `server.crt` for 127.0.0.1."""
        options = "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=test -addext"
        files = ["-keyout", self.folder / "server.key", "-out", self.folder / "server.crt"]
        run("openssl", *options.split(), "subjectAltName=IP:127.0.0.1", *files, user=self.user)
