"""Captures the same tables with Debezium and with Klamm, and compares keys, values, schemas and headers.

Without options both run side by side on one database. `--record FOLDER` runs only Debezium and keeps its records, settings
and offsets; `--against FOLDER` runs only Klamm and compares with them, which needs no JVM and ignores positions in the log.
"""

import argparse
import hashlib
import json
import sys
import time
from functools import partial
from pathlib import Path

from capture.comparison.differences import Group, Record, differences
from capture.comparison.on_purpose import INTENDED
from capture.comparison.settings import sets
from capture.comparison.workload import Workload
from harness.cluster import Broker, Worker
from harness.databases import DATABASES, Database
from harness.debezium import KafkaWorker, capture, failures
from harness.servers import HERE
from harness.waiting import becomes, until

Sets = dict[str, dict[str, str]]


class Side:
    """A worker with its own broker, so that both sides' topics and schemas have the same names."""

    def __init__(self, kind: type[Worker], first_number: int) -> None:
        self.broker = Broker()
        self.worker = kind(self.broker)
        self.first_number = first_number
        self.running: list[str] = []
        self.failed: dict[str, str] = {}

    def start(self, kind: str, database: Database, chosen: Sets) -> None:
        for number, (name, settings) in enumerate(chosen.items(), self.first_number):
            try:
                self.worker.put(name, capture(kind, database, self.broker, name, number), settings)
                self.running.append(name)
            except ValueError as refusal:
                self.failed[name] = str(refusal)

    def topics(self) -> list[str]:
        return [line.split()[0] for line in self.broker.tool("topic", "list").splitlines() if line]

    def read(self, topics: list[str]) -> list[Record]:
        text = self.broker.tool("consume", *topics, "--until-end", "--json") if topics else ""
        return sorted(map(json.loads, filter(None, text.split("\n"))), key=lambda it: (it["topic"], it["offset"]))

    def behind(self, mark: int) -> list[str]:
        """Returns the connectors that have neither delivered this row of `marks` nor failed."""
        marks = self.read([topic for topic in self.topics() if topic.endswith(".marks")])
        arrived = {it["topic"].partition(".")[0] for it in marks if f'{{"id":{mark}}}' in (it["key"] or "")}
        if set(self.running) - arrived:
            self.failed |= failures(self.worker)
        return [name for name in self.running if name not in arrived and name not in self.failed]

    def records(self, name: str) -> list[Record]:
        return self.read([topic for topic in self.topics() if topic.partition(".")[0] == name])


def wait_for_streams(kind: str, database: Database, sides: list[Side]) -> None:
    """Waits until every snapshot is over. A change before that would be in one side's snapshot only."""
    query = "SELECT count(*) FROM information_schema.processlist WHERE command LIKE 'Binlog Dump%'"
    if kind == "postgres":
        query = "SELECT count(*) FROM pg_stat_replication WHERE state IN ('streaming', 'catchup')"

    def waiting() -> int:
        for side in sides:
            side.failed |= failures(side.worker)
        time.sleep(0.5)
        return sum(len(set(side.running) - set(side.failed)) for side in sides) - int(database.admin(query))

    until(waiting, lambda count: count <= 0, seconds=600)


def play(kind: str, workload: Workload, chosen: Sets, sides: list[Side]) -> None:
    database = DATABASES[kind]()
    database.sql(workload.setup)
    for side in sides:
        side.start(kind, database, chosen)
    wait_for_streams(kind, database, sides)
    for mark, phase in enumerate([*workload.phases, ""], 1):
        database.sql(f"{phase} INSERT INTO marks VALUES ({mark})")
        for side in sides:
            becomes(partial(side.behind, mark), [], seconds=240)
    if isinstance(sides[0].worker, KafkaWorker):
        # Offsets are stored every second.
        time.sleep(2)
    database.kill()


def fingerprint(workload: Workload, settings: dict[str, str]) -> str:
    return hashlib.sha256(json.dumps([workload.setup, workload.phases, settings]).encode()).hexdigest()


def save(side: Side, folder: Path, workload: Workload, chosen: Sets) -> None:
    folder.mkdir(parents=True, exist_ok=True)
    (folder / "workload.sql").write_text("\n\n".join([workload.setup, *workload.phases]).replace(";", ";\n"))
    for name, settings in chosen.items():
        (folder / f"{name}.jsonl").write_text("".join(json.dumps(record) + "\n" for record in side.records(name)))
        about = {"fingerprint": fingerprint(workload, settings), "failure": side.failed.get(name)}
        if name in side.running:
            about |= {part: side.worker.rest("GET", f"/{name}/{part}") for part in ["config", "offsets"]}
        (folder / f"{name}.json").write_text(json.dumps(about, indent=2))


def load(folder: Path, workload: Workload, name: str, settings: dict[str, str]) -> list[Record]:
    about = json.loads((folder / f"{name}.json").read_text())
    if about["fingerprint"] != fingerprint(workload, settings) or about["failure"]:
        sys.exit(
            f"the recording of {name} in {folder} failed or has another workload or other settings; record it again"
        )
    return [json.loads(line) for line in (folder / f"{name}.jsonl").read_text().splitlines()]


def report(kind: str, results: dict[str, tuple[list[Record], list[Record]]], same_log: bool, show_all: bool) -> bool:
    """Prints the differences, and returns whether all are on purpose."""
    groups: dict[str, Group] = {}
    intended = dict.fromkeys(INTENDED, 0)
    for name, (theirs, ours) in results.items():
        for table, place, description in differences(theirs, ours, same_log):
            line = f"{kind} {name} {table} {place}: {description}"
            if show_all:
                print(line)
            if known := next((it for it in INTENDED if it.covers(line)), None):
                intended[known] += 1
                continue
            group = groups.setdefault(place, Group(description))
            group.count += 1
            group.sets[name] = group.topics[table] = None
    for place, group in sorted(groups.items()):
        where = (", ".join([*names][:3]) + ", …" * (len(names) > 3) for names in [group.sets, group.topics])
        print(f"{group.count:5} × {place} [{'; '.join(where)}]\n        {group.example}")
    for known, count in intended.items():
        if count:
            print(f"{count:5} × on purpose: {known.reason}")
    records = sum(len(theirs) for theirs, _ in results.values())
    print(
        f"{kind}: {records} records of {len(results)} connectors, {len(groups)} kinds of difference that are not on purpose"
    )
    return not groups


def compare(kind: str, options: argparse.Namespace) -> bool:
    workload = Workload(kind, options.seed)
    chosen = {name: it for name, it in sets(kind).items() if not options.sets or name in options.sets.split(",")}
    if not chosen:
        sys.exit(f"{kind} has these sets: {', '.join(sets(kind))}")
    theirs = {name: load(options.against / kind, workload, name, it) for name, it in chosen.items() if options.against}
    debezium = None if options.against else Side(KafkaWorker, 0)
    klamm = None if options.record else Side(Worker, 100)
    sides = [side for side in [debezium, klamm] if side]
    try:
        play(kind, workload, chosen, sides)
    except AssertionError:
        print(*(side.worker.log() for side in sides), sep="\n\n")
        raise
    for side in sides:
        for name, trace in side.failed.items():
            causes = [line for line in trace.splitlines() if not line.startswith("\t")]
            print(f"{kind} {name} FAILED in {'Klamm' if side is klamm else 'Debezium'}: {' '.join(causes)[:900]}")
        if folder := options.record or (side is klamm and options.keep):
            save(side, folder / kind, workload, chosen)
    is_right = not any(side.failed for side in sides)
    if klamm:
        theirs = {name: debezium.records(name) for name in chosen} if debezium else theirs
        results = {name: (theirs[name], klamm.records(name)) for name in chosen if name not in klamm.failed}
        is_right &= report(kind, results, debezium is not None, options.all)
    for side in sides:
        side.worker.kill()
        side.broker.kill()
    return is_right


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("databases", nargs="+", choices=list(DATABASES))
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("--sets", help="only these sets of comparison/settings.py, with commas between them")
    mode = parser.add_mutually_exclusive_group()
    mode.add_argument("--record", type=Path, metavar="FOLDER")
    mode.add_argument("--against", type=Path, metavar="FOLDER")
    parser.add_argument("--keep", type=Path, metavar="FOLDER", help="keep Klamm's records in the form of a recording")
    parser.add_argument("--all", action="store_true", help="print every difference on a line of its own")
    options = parser.parse_args()
    manual = " ".join(word for page in (HERE / "../../../docs").rglob("*.md") for word in page.read_text().split())
    if missing := [known.manual for known in INTENDED if known.manual not in manual]:
        sys.exit(f"the manual lacks these differences: {missing}")
    results = [compare(kind, options) for kind in options.databases]
    sys.exit(not all(results))


if __name__ == "__main__":
    main()
