"""Java's results for the deterministic operators of all scenarios, from one JVM."""

from collections.abc import Iterator
from pathlib import Path

from differential.records import Results, Row
from differential.scenario import PROMPT_EMISSION, Scenario
from harness.debezium import QUICK_JVM, jars
from harness.launcher import program, properties, run, scratch


def java_results(scenarios: list[Scenario]) -> dict[int, Results]:
    """Returns the results by seed."""
    folder = scratch()
    settings = properties(folder / "settings", {"state.dir": folder / "state", **PROMPT_EMISSION})
    options = [*QUICK_JVM, "-Dorg.slf4j.simpleLogger.defaultLogLevel=error", "-cp", f"{jars('streams')}/*"]
    text = "".join(f"{line}\n" for scenario in scenarios if scenario.runs_on_java for line in script(scenario))
    java = program("java", "apt install default-jdk-headless")
    output = run(java, *options, Path(__file__).with_name("Differential.java"), settings, text=text)

    results: dict[int, Results] = {scenario.seed: {} for scenario in scenarios}
    for line in output.splitlines():
        seed, key, value, time_ms = line.split(",")
        operator, row = Row.parse(key, value, int(time_ms))
        results[int(seed)].setdefault(operator, []).append(row)
    return results


def script(scenario: Scenario) -> Iterator[str]:
    """No record crosses partitions on its way to a deterministic operator, so each partition runs on its own."""
    for partition in range(scenario.partitions):
        yield from (f"operator,{operator}" for operator in scenario.deterministic)
        for record in scenario.records:
            if record.partition == partition:
                yield f"record,{record.topic},{record.row.key},{record.row.ids[0]},{record.row.time_ms}"
        yield f"run,{scenario.seed}"
