"""The base of the tests: nodes that Prometheus scrapes, and the check that alerts are first quiet and then fire."""

import json
import threading
import time
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from functools import cache, wraps
from typing import Any

from confluent_kafka import Producer

from alerts import rules
from alerts.prometheus import Prometheus
from harness.launcher import Process, address
from harness.namespaces import enter_namespaces
from harness.waiting import becomes, until
from queues import case

# The alerts for which a test exists.
PROVOKED: set[str] = set()
FIRING_SECONDS_MAX = 240

enter_namespaces_once = cache(enter_namespaces)


class Case(case.Case):
    prometheus: Prometheus
    # The alerts of the running test that it has not yet seen fire, each with the doctor's check for the same cause.
    expected: dict[str, str | None]

    def setUp(self) -> None:
        enter_namespaces_once()
        super().setUp()
        self.metrics: dict[int, str] = {}
        # Settings of single nodes, by their ids.
        self.own_settings: dict[int, dict[str, Any]] = {}

    def node_file(self, name: str, node: int, broker: str, voters: list[str], more: dict[str, Any]) -> str:
        self.metrics[node] = address()
        own = {"klamm.metrics.listener": self.metrics[node], **self.own_settings.get(node, {})}
        return super().node_file(name, node, broker, voters, more | own)

    def restart(self, node: int) -> Process:
        """Stops the node cleanly if it runs, and starts it again."""
        index = node - 1
        if self.nodes[index].poll() is None:
            self.stop(self.nodes[index])
        self.nodes[index] = self.nodes[index].again()
        self.addCleanup(self.nodes[index].end)
        return self.nodes[index]

    def watch(self, **other_jobs: str) -> None:
        """Starts Prometheus. The nodes are one job, and each argument is a job with one address."""
        others = {job: [target] for job, target in other_jobs.items()}
        self.prometheus = Prometheus({"klamm": self.metrics.values(), **others})
        self.addCleanup(self.prometheus.kill)

    def repeat(self, action: Callable[[], object], pause_seconds: float) -> Callable[[], None]:
        """Repeats an action in the background until the test ends, or until the returned function is called."""
        is_over = threading.Event()

        def loop() -> None:
            while not is_over.is_set():
                action()
                is_over.wait(pause_seconds)

        def stop() -> None:
            is_over.set()
            thread.join()

        thread = threading.Thread(target=loop, daemon=True)
        thread.start()
        self.addCleanup(stop)
        return stop

    def keep_writing(self, topic: str, value: bytes = b"x", settings: Mapping[str, Any] | None = None) -> None:
        """Writes about five records a second."""
        limits = {"log_level": 0, "message.timeout.ms": 10_000}
        producer = Producer({"bootstrap.servers": self.broker, **limits, **(settings or {})})
        self.addCleanup(producer.purge)

        def write() -> None:
            producer.produce(topic, value)
            producer.poll(0)

        self.repeat(write, 0.2)

    def doctors_checks(self, options: str = "") -> set[str]:
        report = self.sh(f"klamm doctor --json {options}", None)
        if not report:
            raise OSError("klamm doctor has failed")
        return {finding["check"] for finding in json.loads(report)["findings"]}

    @contextmanager
    def cause_of(self, *alerts: str, quiet_for: str = "2m", doctor: str = "") -> Iterator[None]:
        """The block brings about the cause of these alerts, or of all that the test still expects.

        Before it, they must have been neither pending nor firing for `quiet_for`, a duration as the rules write it.
        After it, each must fire. The doctor, run with the options `doctor`, must report the cause only afterwards.
        """
        names = set(alerts or self.expected)
        checks = {check for name in names if (check := self.expected.pop(name))}
        quiet_seconds = rules.seconds(quiet_for)

        def active() -> set[str]:
            return names & self.prometheus.alerts_since(time.monotonic() - quiet_seconds, "pending|firing")

        time.sleep(quiet_seconds)
        until(lambda: self.prometheus.has_scraped_all_for(quiet_seconds), what="scrapes of all targets")
        becomes(active, set(), FIRING_SECONDS_MAX)
        if checks:
            becomes(lambda: checks & self.doctors_checks(doctor), set())

        began = time.monotonic()
        yield

        def silent() -> dict[str, list[str]]:
            """Returns the alerts that have not fired, with the series that they read."""
            fired = self.prometheus.alerts_since(began, "firing")
            return {name: self.prometheus.latest(rules.metrics_of(name)) for name in names - fired}

        until(silent, lambda found: not found, FIRING_SECONDS_MAX, what="all alerts to fire", pause=1)
        if checks:
            what = f"the doctor to report {checks}"
            until(lambda: self.doctors_checks(doctor), checks.issubset, what=what, pause=2)
        self.assertEqual(self.prometheus.failed_rules(), {})


def provokes[Subclass: Case](**alerts: str | None) -> Callable[[Callable[[Subclass], None]], Callable[[Subclass], None]]:
    """Declares a test's alerts, each with its doctor check. The test fails unless `cause_of` has seen each fire."""
    PROVOKED.update(alerts)

    def declare(test: Callable[[Subclass], None]) -> Callable[[Subclass], None]:
        @wraps(test)
        def checked(self: Subclass) -> None:
            self.expected = dict(alerts)
            test(self)
            self.assertEqual(self.expected, {}, "the test has not provoked these alerts")

        return checked

    return declare
