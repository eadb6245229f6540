"""Stand-ins for systemd's watchdog and the kubelet's probes, with the parameters of the shipped unit and chart.

Each runs in a thread, and records why the real supervisor would have ended the node. Neither sends a signal.
"""

import http.client
import re
import socket
import textwrap
import threading
import time
from contextlib import closing, suppress
from dataclasses import dataclass
from pathlib import Path

import yaml

from harness.nodes import ROOT


def unit_seconds(name: str) -> float | None:
    """Returns a timeout of the packaged unit, or None if it is infinite."""
    (value,) = re.findall(rf"^{name}=(.*)", (ROOT / "deploy/packages/klamm.service").read_text(), re.MULTILINE)
    return None if value == "infinity" else float(value)


@dataclass(frozen=True)
class Probe:
    path: str
    period_seconds: int
    timeout_seconds: int
    failure_threshold: int

    @staticmethod
    def of_chart(name: str) -> Probe:
        template = (ROOT / "deploy/chart/templates/nodes.yaml").read_text()
        ((_, block),) = re.findall(rf"^( +){name}:\n((?:\1 .*\n)+)", template, re.MULTILINE)
        spec = yaml.safe_load(textwrap.dedent(block))
        return Probe(spec["httpGet"]["path"], spec["periodSeconds"], spec["timeoutSeconds"], spec["failureThreshold"])

    def verdict_seconds_max(self) -> int:
        """Returns how long it takes to give up on a process that never responds."""
        return self.period_seconds + self.failure_threshold * max(self.period_seconds, self.timeout_seconds)


WATCHDOG_SECONDS = unit_seconds("WatchdogSec") or 0
STARTUP, LIVENESS = Probe.of_chart("startupProbe"), Probe.of_chart("livenessProbe")


class Supervisor(threading.Thread):
    """Watches one start of a node."""

    def __init__(self) -> None:
        super().__init__(daemon=True)
        self.has_started = False
        self.verdict = ""
        self.is_dismissed = threading.Event()


class Watchdog(Supervisor):
    def __init__(self, socket_path: Path) -> None:
        super().__init__()
        socket_path.unlink(missing_ok=True)
        self.socket = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
        self.socket.bind(str(socket_path))
        self.environment = {"NOTIFY_SOCKET": str(socket_path), "WATCHDOG_USEC": f"{WATCHDOG_SECONDS * 1e6:.0f}"}

    def run(self) -> None:
        with self.socket:
            if not self.receives("READY=1", unit_seconds("TimeoutStartSec")):
                self.verdict = "the start has timed out"
                return

            self.has_started = True
            while self.receives("WATCHDOG=1", WATCHDOG_SECONDS):
                pass
            self.verdict = f"no notification for {WATCHDOG_SECONDS:.0f} s"

    def receives(self, notification: str, seconds: float | None) -> bool:
        """Reads the socket before it looks at the clock, so a delay of this thread never counts against the node."""
        began = time.monotonic()
        self.socket.settimeout(0.5)
        while not self.is_dismissed.is_set():
            try:
                if notification in self.socket.recv(4096).decode().splitlines():
                    return True
            except TimeoutError:
                if seconds is not None and time.monotonic() - began > seconds:
                    break
        return False


class Kubelet(Supervisor):
    def __init__(self, address: str) -> None:
        super().__init__()
        self.address = address
        self.slowest_liveness_seconds = 0.0

    def run(self) -> None:
        if not self.passes_in_time(STARTUP):
            self.verdict = "the startup probe has failed"
            return

        self.has_started = True
        while self.passes_in_time(LIVENESS):
            pass
        self.verdict = "the liveness probe has failed"

    def passes_in_time(self, probe: Probe) -> bool:
        """Repeats the probe until it passes or reaches its failure threshold."""
        for _ in range(probe.failure_threshold):
            began = time.monotonic()
            has_passed = self.passes(probe)
            seconds = time.monotonic() - began
            if self.has_started:
                self.slowest_liveness_seconds = max(self.slowest_liveness_seconds, seconds)

            if self.is_dismissed.wait(max(0, probe.period_seconds - seconds)):
                break
            if has_passed:
                return True
        return False

    def passes(self, probe: Probe) -> bool:
        connection = http.client.HTTPConnection(self.address, timeout=probe.timeout_seconds)
        with suppress(OSError, http.client.HTTPException), closing(connection):
            connection.request("GET", probe.path, headers={"User-Agent": "kube-probe/1"})
            return connection.getresponse().status == 200
        return False
