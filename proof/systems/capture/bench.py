"""Measures change capture beside Debezium, one after the other on one database and one broker.

Both have their default settings, and write JSON without schemas unless `--schemas` is given. Kafka's worker has the heap and
the collector of Kafka's start script. Each worker does all the work once before it is measured. Processor time and memory are
the worker's own. A snapshot is timed from its first record to its last; the changes are a backlog of inserts and updates.
"""

import argparse
import math
import os
import re
import sys
import time
from functools import partial
from operator import lt
from pathlib import Path

from harness.cluster import Broker, Worker
from harness.databases import DATABASES
from harness.debezium import KafkaWorker, capture, failures, schema_of
from harness.waiting import until

LOOK_SECONDS = 0.3
KAFKAS_JVM = ("-Xms256M", "-Xmx2G", "-XX:+UseG1GC", "-XX:MaxGCPauseMillis=20", "-XX:InitiatingHeapOccupancyPercent=35")
SERIES = 10_000
ROWS_OF_A_TRANSACTION = 100
# The allocator's noise, by which the peak of the larger transaction may exceed that of the smaller one.
MEMORY_MARGIN = 1.25


def cpu_seconds(worker: Worker) -> float:
    fields = Path(f"/proc/{worker.process.pid}/stat").read_text().rpartition(")")[2].split()
    return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")


def peak_mib(worker: Worker) -> float:
    return int(re.findall(r"VmHWM:\s*(\d+)", Path(f"/proc/{worker.process.pid}/status").read_text())[0]) / 1024


def stop(worker: Worker, name: str) -> None:
    worker.rest("PUT", f"/{name}/stop")
    worker.shows(name, "[]")


class Bench:
    def __init__(self, kind: str, rows: int, schemas: bool) -> None:
        self.kind, self.rows = kind, rows
        options = ["--max_wal_size=8GB"] if kind == "postgres" else ["--innodb-buffer-pool-size=1G"]
        options += ["--innodb-redo-log-capacity=1G"] if kind == "mysql" else []
        self.database, self.broker = DATABASES[kind](*options), Broker()
        self.converters = [f"{part}.converter.schemas.enable={str(schemas).lower()}" for part in ["key", "value"]]
        moment = "timestamp" if kind == "postgres" else "datetime(6)"
        self.database.sql(f"""CREATE TABLE series (n int PRIMARY KEY);
            INSERT INTO series VALUES {",".join(f"({n})" for n in range(SERIES))};
            CREATE TABLE orders (id bigint PRIMARY KEY, customer int, status varchar(20), amount decimal(12,2),
                paid boolean, created {moment}, note text)""")
        self.database.sql("".join(self.orders(first, SERIES) for first in range(0, rows, SERIES)))
        self.next_id, self.connectors = rows, 0

    def orders(self, first: int, count: int) -> str:
        values = "n * 7, 'shipped', n * 1.01, n < 50, localtimestamp(6), concat('Leave the parcel at door ', n)"
        return f"INSERT INTO orders SELECT n + {first}, {values} FROM series WHERE n < {count};"

    def write_backlog(self) -> None:
        statements = []
        for first in range(0, self.rows // 2, ROWS_OF_A_TRANSACTION):
            statements.append(self.orders(self.next_id + first, ROWS_OF_A_TRANSACTION))
            last = first + ROWS_OF_A_TRANSACTION - 1
            statements.append(f"UPDATE orders SET amount = amount + 1 WHERE id BETWEEN {first} AND {last};")
        self.database.sql("".join(statements))

    def start(self, worker: Worker, name: str, table: str, *more: dict[str, str]) -> str:
        """Starts a connector and returns its topic."""
        self.connectors += 1
        source = capture(self.kind, self.database, self.broker, name, self.connectors)
        worker.put(name, source, {"table.include.list": f"{schema_of(self.kind)}.{table}"}, *more)
        return f"{name}.{schema_of(self.kind)}.{table}"

    def wait(self, worker: Worker, topic: str, records: int) -> None:
        # Ten million rows take many minutes on a busy machine, so only a standstill fails.
        count = 0
        while count < records:
            time.sleep(LOOK_SECONDS)
            count = until(partial(self.broker.count, topic), partial(lt, count), 300, what=f"more records in {topic}")
        assert self.broker.count(topic) == records and not failures(worker), f"{topic} has too many records, or failed"

    def catch_up(self, worker: Worker, name: str, topic: str, records: int) -> float:
        """Runs a stopped connector until its topic has these records, and returns the worker's processor time."""
        began = cpu_seconds(worker)
        worker.rest("PUT", f"/{name}/resume")
        self.wait(worker, topic, records)
        seconds = cpu_seconds(worker) - began
        stop(worker, name)
        return seconds

    def seconds_of(self, topic: str) -> float:
        first, last = (int(self.broker.tool("consume", topic, "--from", at, "-n1", "-f", "%T")) for at in [0, -1])
        return max(last - first, 1) / 1000

    def side_by_side(self) -> dict[str, list[float]]:
        """Returns each figure for Klamm and for Debezium."""
        own_topics = [f"{name}.storage.topic=java-{name}" for name in ["config", "offset", "status"]]
        workers = {
            "klamm": Worker(self.broker, *self.converters),
            "debezium": KafkaWorker(self.broker, "group.id=java", *own_topics, *self.converters, jvm=KAFKAS_JVM),
        }
        figures: dict[str, list[float]] = {"changes per CPU second": [], "rows a second in a snapshot": []}
        jobs = [(worker, f"{side}-{stage}") for stage in ["warm", "timed"] for side, worker in workers.items()]
        topics = {}
        for worker, name in jobs:
            topics[name] = self.start(worker, name, "orders")
            self.wait(worker, topics[name], self.rows)
            if name.endswith("timed"):
                figures["rows a second in a snapshot"].append(self.rows / self.seconds_of(topics[name]))
            stop(worker, name)
        # A backlog of one change shows the cost of a task's start, which is no part of the cost of a change.
        self.database.sql("UPDATE orders SET customer = -1 WHERE id = 0")
        starts = {name: self.catch_up(worker, name, topics[name], self.rows + 1) for worker, name in jobs}
        self.write_backlog()
        for worker, name in jobs:
            seconds = self.catch_up(worker, name, topics[name], 2 * self.rows + 1) - starts[name]
            if name.endswith("timed"):
                figures["changes per CPU second"].append(self.rows / seconds if seconds > 0 else math.nan)
            worker.rest("DELETE", f"/{name}")
        figures["peak MiB"] = [peak_mib(worker) for worker in workers.values()]
        for worker in workers.values():
            worker.stop()
        return figures

    def transaction_peak(self, rows: int) -> float:
        """Returns the peak memory of a new worker of Klamm that has delivered one transaction of this size."""
        name, worker = f"rows_{rows}", Worker(self.broker, *self.converters)
        self.database.sql(f"CREATE TABLE {name} (id int PRIMARY KEY, v int); INSERT INTO {name} VALUES (-1, 0)")
        # Compression spares the broker's disk several gigabytes.
        topic = self.start(worker, name, name, {"producer.override.compression.type": "lz4"})
        self.wait(worker, topic, 1)
        inserts = (f"INSERT INTO {name} SELECT n + {first}, n FROM series;" for first in range(0, rows, SERIES))
        self.database.sql(f"BEGIN; {''.join(inserts)} COMMIT")
        self.wait(worker, topic, rows + 1)
        peak = peak_mib(worker)
        worker.rest("DELETE", f"/{name}")
        worker.stop()
        return peak


def row_count(text: str) -> int:
    if int(text) <= 0 or int(text) % SERIES:
        raise argparse.ArgumentTypeError(f"it must be a multiple of {SERIES}")
    return int(text)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("databases", nargs="+", choices=list(DATABASES))
    parser.add_argument("--rows", type=row_count, default=300_000, help="of the snapshot, and changes behind it")
    parser.add_argument("--transaction", type=row_count, default=1_000_000, help="rows; a second has ten times as many")
    parser.add_argument("--schemas", action="store_true", help="write the schema into each record")
    options = parser.parse_args()
    grew = []
    print("| Database | Figure | Klamm | Debezium | Ratio |\n|---|---|---|---|---|")
    for kind in options.databases:
        bench = Bench(kind, options.rows, options.schemas)
        for figure, (ours, theirs) in bench.side_by_side().items():
            print(f"| {kind} | {figure} | {ours:,.0f} | {theirs:,.0f} | {ours / theirs:.2f} |", flush=True)
        peaks = []
        for rows in [options.transaction, 10 * options.transaction]:
            peaks.append(bench.transaction_peak(rows))
            print(f"| {kind} | peak MiB with a transaction of {rows:,} rows | {peaks[-1]:,.0f} | | |", flush=True)
        grew += [kind] if peaks[1] > peaks[0] * MEMORY_MARGIN else []
        bench.database.kill()
        bench.broker.kill()
    if grew:
        sys.exit(f"the memory grows with the size of a transaction: {', '.join(grew)}")


if __name__ == "__main__":
    main()
