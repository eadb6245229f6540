"""Debezium in Kafka's worker captures a table of PostgreSQL through a restart: BOOTSTRAP TOPIC_PREFIX.

The worker's offsets are in the broker. A worker that did not find them would take a second snapshot.
"""

# mypy: allow-untyped-calls

import json
import sys
from types import SimpleNamespace

from confluent_kafka import OFFSET_BEGINNING, Consumer, TopicPartition
from expectations import expect, fail, reconnecting, skip
from harness.debezium import KafkaWorker, capture, failures, jars
from harness.launcher import program
from harness.servers import Postgres

ROWS = 100
SECONDS_MAX = 120

Row = dict[str, int]
# The key, and the operation with the row before and after it. A tombstone has only a key.
Event = tuple[int, tuple[str, Row | None, Row | None] | None]


def row(key: int, amount: int) -> Row:
    return {"id": key, "amount": amount}


def change(database: Postgres, first: int) -> list[Event]:
    """Inserts rows, updates each, and deletes every other one. Returns the events that must follow."""
    keys = range(first, first + ROWS)
    events: list[Event] = [(key, ("c", None, row(key, 1))) for key in keys]
    events += [(key, ("u", row(key, 1), row(key, 2 * key))) for key in keys]
    for key in keys[::2]:
        events += [(key, ("d", row(key, 2 * key), None)), (key, None)]
    statements = [f"INSERT INTO stock SELECT generate_series({keys[0]}, {keys[-1]}), 1;"]
    statements += [f"UPDATE stock SET amount = {2 * key} WHERE id = {key};" for key in keys]
    statements += ["BEGIN;", *(f"DELETE FROM stock WHERE id = {key};" for key in keys[::2]), "COMMIT;"]
    database.sql("\n".join(statements))
    return events


def expect_next(consumer: Consumer, worker: KafkaWorker, events: list[Event]) -> int:
    """Compares the next records with these events, and returns their number."""
    for event in events:
        message = consumer.poll(SECONDS_MAX)
        if message is None or message.error():
            fail(f"the event {event}", f"{message and message.error()}; {failures(worker)}; {worker.log()}")
        else:
            key, value = (part and json.loads(part)["payload"] for part in [message.key(), message.value()])
            expect("the next event", (key["id"], value and (value["op"], value["before"], value["after"])), event)
    return len(events)


def main(bootstrap: str, prefix: str) -> None:
    try:
        program("initdb", "apt install postgresql")
        jars("worker")
        jars("plugin")
    except (SystemExit, OSError) as missing:
        skip(missing)
    broker, database = SimpleNamespace(address=bootstrap), Postgres()
    database.sql(
        "CREATE TABLE stock (id int PRIMARY KEY, amount int); ALTER TABLE stock REPLICA IDENTITY FULL;"
        f"INSERT INTO stock SELECT generate_series(0, {ROWS - 1}), 0;"
    )
    topics = [f"{name}.storage.topic={prefix}-{name}" for name in ["config", "offset", "status"]]
    worker = KafkaWorker(broker, f"group.id={prefix}", *topics)
    worker.put("stock", capture("postgres", database, broker, prefix), {"table.include.list": "public.stock"})
    consumer = Consumer(reconnecting(bootstrap, group_id="unused", enable_auto_commit=False))
    consumer.assign([TopicPartition(f"{prefix}.public.stock", 0, OFFSET_BEGINNING)])

    count = expect_next(consumer, worker, [(key, ("r", None, row(key, 0))) for key in range(ROWS)])
    count += expect_next(consumer, worker, change(database, ROWS))
    worker.stop()
    missed = change(database, 2 * ROWS)
    worker.start()
    count += expect_next(consumer, worker, missed)
    count += expect_next(consumer, worker, change(database, 3 * ROWS))
    expect("failed tasks", failures(worker), {})
    worker.stop()
    expect("the topic's end", consumer.get_watermark_offsets(consumer.assignment()[0], SECONDS_MAX), (0, count))
    consumer.close()
    print(f"{count} events of a snapshot, inserts, updates and deletes once and in order, through a restart")


main(sys.argv[1], sys.argv[2])
