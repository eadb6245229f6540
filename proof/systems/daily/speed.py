"""Times `klamm produce` and `klamm consume` beside kcat on one node. Fails if Klamm's median is the longer one."""

import argparse
import statistics
import subprocess
import sys
import time
from pathlib import Path

from harness.launcher import KLAMM, Process, address, clean_environment, program, run, scratch

VALUE = '{"order":%d,"item":"carabiner","quantity":3,"paid":true,"note":"to the back door"}'
FORMAT = "%p %o %k %s\\n"


def seconds(command: list[str], output: Path) -> float:
    with output.open("wb") as file:
        began = time.monotonic()
        subprocess.run(command, stdout=file, env=clean_environment(), check=True)
        return time.monotonic() - began


def lines(file: Path) -> int:
    return file.read_bytes().count(b"\n")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--records", type=int, default=1_000_000)
    parser.add_argument("--rounds", type=int, default=5)
    options = parser.parse_args()

    folder, broker = scratch(), address()
    records, output = folder / "records", folder / "output"
    records.write_text("".join(f"key-{number}|{VALUE % number}\n" for number in range(options.records)))
    start = [KLAMM, "start", "--listen", broker, "--data", "data"]
    Process(folder / "log", start, environment=clean_environment()).wait_for("is ready")

    kcat = [program("kcat", "apt install kcat"), "-b", broker, "-q"]
    # With the count, kcat does not wait for a last, empty fetch.
    kcat_reads = [*kcat, "-C", "-t", "kcat", "-e", "-c", str(options.records)]
    klamm_reads = [KLAMM, "consume", "klamm", "-b", broker, "-e"]
    tasks = {
        "produce": (
            [KLAMM, "produce", "klamm", "-b", broker, "-K", "|", str(records)],
            [*kcat, "-P", "-t", "kcat", "-K", "|", "-l", str(records)],
        ),
        "consume": (klamm_reads, kcat_reads),
        "consume --format": ([*klamm_reads, "-f", FORMAT], [*kcat_reads, "-f", FORMAT]),
        "consume --json": ([*klamm_reads, "-J"], [*kcat_reads, "-J"]),
    }

    times: dict[str, tuple[list[float], list[float]]] = {task: ([], []) for task in tasks}
    for round_number in range(options.rounds):
        run(KLAMM, "topic", "create", "klamm", "kcat", "--partitions", 3, "-b", broker)
        for task, commands in tasks.items():
            # The tools take turns in going first.
            for tool in (round_number % 2, 1 - round_number % 2):
                times[task][tool].append(seconds(commands[tool], output))
                assert task == "produce" or lines(output) == options.records, commands[tool]
        run(KLAMM, "topic", "delete", "klamm", "kcat", "-b", broker)

    print(f"| {options.records:,} records, median of {options.rounds} | Klamm | kcat |\n|---|---|---|")
    slower = []
    for task, (of_klamm, of_kcat) in times.items():
        ours, theirs = statistics.median(of_klamm), statistics.median(of_kcat)
        print(f"| {task} | {ours:.2f} s | {theirs:.2f} s |")
        if ours > theirs:
            slower.append(task)
    if slower:
        sys.exit(f"kcat is faster at: {', '.join(slower)}")


if __name__ == "__main__":
    main()
