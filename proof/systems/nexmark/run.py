"""Runs Nexmark's queries, compares their results with DuckDB's, and prints what each run cost.

  backlog  All events are stored before the program starts, on one core. The baseline and Java run too.
  live     The events are sent while the program runs.
  kills    Two exactly-once instances work on the backlog, and get SIGKILL in turn.

The run fails if a result of PROGRAM differs. The results of the baseline and of Java are only reported. A program that
drops records does less work, so read its speed together with its share of right results. KLAMM names the broker.
"""

import argparse
import shutil
import sys
import time
from collections.abc import Sequence
from pathlib import Path

from harness.launcher import scratch
from nexmark import events
from nexmark.application import Application, Usage, java_command, on_one_core
from nexmark.queries import QUERIES, Judge, Query, Verdict
from nexmark.topics import Topics

MODES = ["backlog", "live", "kills"]
FULL_EVENTS = 1_000_000
SMOKE_EVENTS = 100_000
LIVE_EVENTS_PER_SECOND = 25_000
KILLS = 4
# A busy machine must not fail the run, so wrong results get this long to become right.
LAST_QUIET_SECONDS = 20

# Both libraries keep their defaults, except that they commit every second and send batches of one size.
SETTINGS = {"commit.interval.ms": "1000", "batch.size": "65536"}
# Frequent commits let the kills fall between the first commit and the last, also in a short run.
EXACTLY_ONCE = {"processing.guarantee": "exactly_once_v2", "commit.interval.ms": "20"}

HEAD = """\
| Query | Run | Events | Results | Right | Unexpected | Records per CPU s | CPU s | Wall s | Peak MiB |
|---|---|---|---|---|---|---|---|---|---|"""


class Nexmark:
    """A broker with the backlog, and the runs on it."""

    def __init__(self, options: argparse.Namespace) -> None:
        self.program: Path = options.program.resolve()
        self.settings = SETTINGS | dict(setting.split("=", 1) for setting in options.set)
        self.failures: list[str] = []
        self.topics = Topics(options.partitions)

        # The events end about now, so that the broker neither refuses nor deletes them. They begin with a minute, so
        # that a seed always gives the same windows.
        start_ms = time.time_ns() // 1_000_000 - options.events - max(events.CLOSING_WAVES_MS)
        start_ms -= start_ms % 60_000
        self.events = list(events.generate(options.seed, options.events, options.partitions, start_ms))
        self.judge = Judge(self.events, scratch())
        self.loaded: set[str] = set()

    def closed(self, some: list[events.Event]) -> list[events.Event]:
        return [*some, *events.closing(self.topics.partitions, some[-1].time_ms)]

    def backlog(self, some: list[events.Event]) -> str:
        """Returns a topic that has these first events, and closing ones."""
        topic = f"backlog-{len(some)}"
        if topic not in self.loaded:
            self.topics.create(topic)
            self.topics.send(topic, self.closed(some))
            self.loaded.add(topic)
        return topic

    def rust_on_backlog(self, query: Query, program: Path, label: str, *, must_be_right: bool) -> None:
        application = Application(self.topics, f"{query.name}-{label}", self.backlog(self.events), self.settings)
        before = Usage.of(application.start(on_one_core([program]), query.name))
        self.finish(query, label, application, self.judge, measured_since=before, must_be_right=must_be_right)

    def java_on_backlog(self, query: Query, command: Sequence[object]) -> None:
        some = self.events[: int(len(self.events) * query.java_share)]
        judge = self.judge if len(some) == len(self.events) else Judge(some, scratch())

        # The JVM compiles its code while another application runs the same query.
        warm_up = Application(self.topics, f"{query.name}-warm-up", self.backlog(some[: len(some) // 2]), self.settings)
        jvm = warm_up.start(on_one_core(command), query.name)
        warm_up.settle(quiet_seconds=1)

        application = Application(self.topics, f"{query.name}-java", self.backlog(some), self.settings)
        application.instances.append(jvm)
        assert jvm.stdin
        jvm.stdin.write(f"{application.source} {application.settings_file(0)}\n".encode())
        jvm.wait_for("starting the next application")
        self.finish(query, "java", application, judge, measured_since=Usage.of(jvm), must_be_right=False)

    def live(self, query: Query) -> None:
        source = f"live-{query.name}"
        self.topics.create(source)
        application = Application(self.topics, f"{query.name}-live", source, self.settings)
        application.start([self.program], query.name)

        # The commit of the first event shows that the program runs, so no backlog grows while it starts.
        first, *rest = self.closed(self.events)
        self.topics.send(source, [first])
        application.wait_for_commit(1)
        self.topics.send(source, rest, LIVE_EVENTS_PER_SECOND)
        self.finish(query, "klamm, live", application, self.judge)

    def kills(self, query: Query) -> None:
        source = self.backlog(self.events)
        application = Application(self.topics, f"{query.name}-kills", source, self.settings | EXACTLY_ONCE)
        for _ in range(2):
            application.start([self.program], query.name)

        # Only a kill that leaves work undone proves something.
        interruptions = 0
        for kill in range(KILLS):
            application.wait_for_commit(1 + len(self.events) * kill // KILLS)
            number = kill % len(application.instances)
            application.instances[number].end()
            interruptions += not self.topics.is_processed(self.topics.progress(application.name, source))

            # One instance also loses its disk, and restores its stores from their changelogs.
            if kill == KILLS // 2:
                shutil.rmtree(application.folder / f"state-{number}", ignore_errors=True)
            application.instances[number] = application.instances[number].again()

        assert interruptions, f"{application.name} had finished before the first kill; it needs more events"
        self.finish(query, f"klamm, {interruptions} kills", application, self.judge)

    def finish(
        self,
        query: Query,
        label: str,
        application: Application,
        judge: Judge,
        *,
        measured_since: Usage | None = None,
        must_be_right: bool = True,
    ) -> None:
        """Waits for the results, judges them, and prints a row of the table."""
        usage = application.settle()
        verdict = judge.compare(query, self.topics.results(application.name))
        if must_be_right and not verdict.is_right():
            usage = application.settle(LAST_QUIET_SECONDS)
            verdict = judge.compare(query, self.topics.results(application.name))
        application.end()

        if must_be_right and not verdict.is_right():
            self.failures.append(failure(application, verdict))

        cells = [query.name, label, f"{judge.events:,}", f"{verdict.expected:,}"]
        cells += [share(verdict), f"{verdict.unexpected.total():,}"]
        if measured_since:
            cost = usage.since(measured_since)
            cells += [f"{judge.events / cost.cpu_seconds:,.0f}", f"{cost.cpu_seconds:.2f}"]
            cells += [f"{cost.wall_seconds:.1f}", f"{cost.peak_mib:.0f}"]
        else:
            cells += [""] * 4
        print(f"| {' | '.join(cells)} |", flush=True)


def share(verdict: Verdict) -> str:
    """Never rounds up to 100 %."""
    return f"{min(verdict.share_right() * 100, 99.9):.1f} %" if verdict.missing else "all"


def failure(application: Application, verdict: Verdict) -> str:
    return (
        f"{application.name} differs from DuckDB\n"
        f"{verdict.missing.total()} rows are missing, such as {sorted(verdict.missing)[:5]}\n"
        f"{verdict.unexpected.total()} are unexpected, such as {sorted(verdict.unexpected)[:5]}\n"
        + "".join(instance.log()[-1500:] for instance in application.instances)
    )


def parse_options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("program", type=Path, metavar="PROGRAM", help="the example `nexmark` of klamm-streams")
    parser.add_argument("--baseline", type=Path, help="the same example, built with another version of the library")
    parser.add_argument("--no-java", action="store_true", help="leave Java's Kafka Streams out")
    parser.add_argument("--queries", nargs="+", choices=QUERIES, default=list(QUERIES))
    parser.add_argument("--modes", nargs="+", choices=MODES, default=MODES)
    parser.add_argument("--events", type=int, default=FULL_EVENTS, help=f"default: {FULL_EVENTS}")
    parser.add_argument("--smoke", dest="events", action="store_const", const=SMOKE_EVENTS, help="a tenth of that")
    parser.add_argument("--partitions", type=int, default=4, help="default: 4")
    parser.add_argument("--seed", type=int, default=1, help="default: 1")
    parser.add_argument("--set", action="append", default=[], metavar="NAME=VALUE", help="a setting for all programs")
    return parser.parse_args()


def main() -> None:
    options = parse_options()
    nexmark = Nexmark(options)
    java = java_command() if "backlog" in options.modes and not options.no_java else None

    print(f"partitions {options.partitions}, seed {options.seed}\n\n{HEAD}", flush=True)
    for query in (QUERIES[name] for name in options.queries):
        if "backlog" in options.modes:
            nexmark.rust_on_backlog(query, nexmark.program, "klamm", must_be_right=True)
            if options.baseline:
                nexmark.rust_on_backlog(query, options.baseline.resolve(), "baseline", must_be_right=False)
            if java:
                nexmark.java_on_backlog(query, java)
        if "live" in options.modes:
            nexmark.live(query)
        if "kills" in options.modes:
            nexmark.kills(query)

    if nexmark.failures:
        sys.exit("\n".join(["", *nexmark.failures]))


if __name__ == "__main__":
    main()
