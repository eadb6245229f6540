"""Stops Debezium in the middle of a workload, and lets Klamm's worker go on with its stored settings and offsets.

One connector is stopped between small transactions, and one inside a large one. A column is added while neither worker
runs. In the end each topic must have every row, and no second snapshot.
"""

import argparse
import itertools
import json
import threading
from collections import Counter
from functools import partial

from harness.cluster import Broker, Worker
from harness.databases import DATABASES, Database
from harness.debezium import KafkaWorker, capture, failures, schema_of
from harness.waiting import becomes, until

OLD_ROWS = 10
LARGE_ROWS = 60_000
TABLES = ["small", "large"]


def insert(table: str, ids: range) -> str:
    return f"INSERT INTO {table} (id, v) VALUES {','.join(f'({row}, {row})' for row in ids)};"


def keep_writing(database: Database, done: threading.Event) -> None:
    for first in itertools.count(1, 30):
        if done.wait(0.1):
            return
        database.sql("".join(insert("small", range(row, row + 3)) for row in range(first, first + 30, 3)))


def check(database: Database, broker: Broker, topic: str, taken_at: int) -> str:
    table = topic.rpartition(".")[2]
    events = [json.loads(line) for line in broker.consume(topic)]
    sent = Counter(event["after"]["id"] for event in events)
    rows = [int(row) for row in database.sql(f"SELECT id FROM {table} ORDER BY id").splitlines()]
    assert list(sent) == rows, f"{topic} lacks {sorted(set(rows) - set(sent))[:20]}, or has another order"
    assert [it["op"] for it in events] == ["r"] * OLD_ROWS + ["c"] * (len(events) - OLD_ROWS), (
        f"{topic} has a new snapshot"
    )
    assert all(event["after"]["v"] == event["after"]["id"] for event in events), f"{topic} has a wrong value"
    assert events[-1]["after"]["added"] == 1, f"{topic} lacks the new column"
    return f"{topic}: {taken_at} records from Debezium, {len(events) - taken_at} from Klamm, {len(events) - len(sent)} twice"


def take_over(kind: str) -> None:
    database, broker = DATABASES[kind](), Broker()
    topics = {table: f"{table}.{schema_of(kind)}.{table}" for table in TABLES}
    java = KafkaWorker(broker)
    for number, table in enumerate(TABLES):
        database.sql(f"CREATE TABLE {table} (id int PRIMARY KEY, v int); {insert(table, range(-OLD_ROWS, 0))}")
        own = {"table.include.list": f"{schema_of(kind)}.{table}", "value.converter.schemas.enable": False}
        own |= {"value.converter": "org.apache.kafka.connect.json.JsonConverter"}
        java.put(table, capture(kind, database, broker, table, number), own)
        becomes(partial(broker.count, topics[table]), OLD_ROWS)
    done = threading.Event()
    writer = threading.Thread(target=keep_writing, args=(database, done), daemon=True)
    writer.start()
    until(lambda: broker.count(topics["small"]) > 100)
    database.sql(insert("large", range(1, LARGE_ROWS + 1)))
    until(lambda: broker.count(topics["large"]) > OLD_ROWS)
    java.stop()
    taken_at = {table: broker.count(topic) for table, topic in topics.items()}
    assert taken_at["large"] < LARGE_ROWS, "Debezium finished the large transaction before it stopped"
    offsets = dict(line.split("|") for line in broker.consume("connect-offsets", "%k|%s"))
    print(*(f"Debezium stored {key} {value}" for key, value in offsets.items()), sep="\n")

    database.sql("".join(f"ALTER TABLE {table} ADD added int;" for table in TABLES))
    klamm = Worker(broker)
    try:
        until(lambda: broker.count(topics["small"]) > taken_at["small"] + 100 or failures(klamm))
        done.set()
        writer.join()
        for table, topic in topics.items():
            database.sql(f"INSERT INTO {table} VALUES (999999, 999999, 1)")
            last = partial(broker.tool, "consume", topic, "--from", "-1", "--until-end")
            until(last, lambda record: '"id":999999' in record or failures(klamm))
            assert not failures(klamm), failures(klamm)
            print(kind, check(database, broker, topic, taken_at[table]))
    except AssertionError:
        print(klamm.log())
        raise
    for server in [klamm, broker, database]:
        server.kill()


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("databases", nargs="+", choices=list(DATABASES))
    for kind in parser.parse_args().databases:
        take_over(kind)


if __name__ == "__main__":
    main()
