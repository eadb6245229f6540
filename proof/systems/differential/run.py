"""Runs seeded topologies on klamm-streams, and compares them with Kafka Streams and with a plain computation.

A disagreement prints its topology and input. A row is KEY[START, END]=IDS@TIMESTAMP, with times relative to the
input's start.
"""

import argparse
import sys
from collections import Counter
from collections.abc import Iterable, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field
from pathlib import Path

from differential.application import Application, SharedBroker
from differential.java import java_results
from differential.judge import Verdict
from differential.scenario import Scenario
from harness.waiting import PATIENCE_SECONDS

MODES = ("default", "java")
# Applications mostly wait for commits.
CONCURRENT_APPLICATIONS = 16


@dataclass
class Summary:
    runs: int = 0
    failed: list[str] = field(default_factory=list)
    applied: Counter[str] = field(default_factory=Counter)


def compare(
    program: Path, seeds: Iterable[int], modes: Sequence[str] = MODES, patience_seconds: float = PATIENCE_SECONDS
) -> Summary:
    scenarios = list(map(Scenario, seeds))
    java = java_results(scenarios)
    broker = SharedBroker()

    def run(scenario: Scenario, mode: str) -> Verdict | None:
        application = Application(broker, program, scenario, mode)
        try:
            return application.run(java[scenario.seed], patience_seconds)
        except AssertionError as error:
            print(f"FAILED {application.name}: {error}\n{scenario}\n{application.process.log()[-1500:]}", flush=True)
            return None
        finally:
            application.remove()

    with ThreadPoolExecutor(CONCURRENT_APPLICATIONS) as pool:
        runs = {
            f"{mode}-{scenario.seed}": pool.submit(run, scenario, mode)
            for scenario in scenarios
            for mode in modes
            if mode != "java" or scenario.runs_on_java
        }
    broker.kill()

    summary = Summary(runs=len(runs))
    for name, finished in runs.items():
        if verdict := finished.result():
            summary.applied += verdict.applied
        else:
            summary.failed.append(name)
    return summary


def seed_range(text: str) -> range:
    first, _, end = text.partition("..")
    return range(int(first), int(end) if end else int(first) + 1)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("program", type=Path, metavar="PROGRAM", help="the example `differential` of klamm-streams")
    parser.add_argument("--seeds", nargs="+", type=seed_range, required=True, help="such as 7, or 0..500")
    parser.add_argument("--modes", nargs="+", choices=MODES, default=MODES, help="of klamm.window.closing")
    parser.add_argument("--patience", type=float, default=PATIENCE_SECONDS, help="seconds to wait for right results")
    options = parser.parse_args()

    seeds = sorted({seed for seeds in options.seeds for seed in seeds})
    summary = compare(options.program.resolve(), seeds, options.modes, options.patience)
    print(f"{len(seeds)} topologies, {summary.runs} runs")
    for rule, count in sorted(summary.applied.items()):
        print(f"{count:6} times: {rule}")
    if summary.failed:
        sys.exit(f"{len(summary.failed)} runs failed: {' '.join(summary.failed)}")
    if not summary.applied:
        sys.exit("nothing was compared")


if __name__ == "__main__":
    main()
