"""Captures PostgreSQL into a table on S3 while workers, the broker, the catalog and the store are killed.

Each second kill of a worker is a pause beyond its session instead, which makes its tasks zombies. At the end one
table has to equal the database, and another has to have each record of the topic once.
"""

import argparse
import itertools
import random
import signal
import threading
import time

from harness.cluster import Broker, Worker, capture
from harness.launcher import Server
from harness.servers import S3, Postgres
from harness.waiting import becomes
from tables.lake import Catalog, by_pyiceberg

parser = argparse.ArgumentParser(description=__doc__)
parser.add_argument("--seconds", type=int, default=600)
seconds = parser.parse_args().seconds

broker, database, store = Broker(), Postgres(), S3()
catalog, workers = Catalog(store), [Worker(broker), Worker(broker)]
TOPIC = "db.public.items"
broker.tool("topic", "create", TOPIC, "--partitions", 4)
database.sql(
    "CREATE TABLE items (id int PRIMARY KEY, n bigint, price numeric(12,2)); INSERT INTO items VALUES (0, 0, 0)"
)
sink = {"connector.class": "iceberg-sink", "topics": TOPIC, "tasks.max": 2, "commit.interval.ms": 1000}
sink |= {"upkeep.interval.ms": 3000, "upkeep.orphan.age.ms": 20000, **catalog.settings()}
sink["table.property.history.expire.max-snapshot-age-ms"] = 30000
workers[0].put("source", capture(database, "items"))
workers[0].put("latest", sink, {"mode": "upsert", "table": "default.latest", "partition.by": "bucket(2, id)"})
workers[0].put("history", sink, {"table": "default.history", "kafka.columns": "partition,offset,key"})
deadline = time.monotonic() + seconds


def work() -> None:
    while time.monotonic() < deadline:
        first = random.randrange(5000)
        database.sql(f"""
            INSERT INTO items SELECT i, 0, i / 7.0 FROM generate_series({first}, {first + 15}) i
                ON CONFLICT (id) DO UPDATE SET n = items.n + 1;
            DELETE FROM items WHERE id BETWEEN {first + 14} AND {first + 18};
            BEGIN; UPDATE items SET n = -1 WHERE id = {first}; ROLLBACK;
        """)
        time.sleep(0.25)


workload = threading.Thread(target=work)
workload.start()
victims: list[Server] = [workers[0], store, workers[1], catalog, broker]
faults = 0
for victim in itertools.cycle(victims):
    time.sleep(random.uniform(2, 6))
    if time.monotonic() > deadline:
        break
    faults += 1
    if victim in workers and faults % 4 in (0, 3):
        victim.process.send_signal(signal.SIGSTOP)
        time.sleep(9)
        victim.process.send_signal(signal.SIGCONT)
    else:
        victim.kill()
        victim.start()
workload.join()


def lines(name: str, *columns: str) -> list[str]:
    rows = by_pyiceberg(catalog.url, name, properties=catalog.properties | {"s3.region": "us-east-1"})
    return sorted("|".join(str(row[column]) for column in columns) for row in rows)


expected = sorted(database.sql("SELECT * FROM items").splitlines())
becomes(
    lambda: len(set(found := lines("latest", "id", "n", "price")) ^ set(expected)) + abs(len(found) - len(expected)),
    0,
    180,
)
becomes(
    lambda: lines("history", "_kafka_partition", "_kafka_offset") == sorted(broker.consume(TOPIC, "%p|%o")), True, 180
)
print(f"after {faults} faults in {seconds} s the table equals the database's {len(expected)} rows,")
print(f"and the history has each of the topic's {len(broker.consume(TOPIC, '%o'))} records once")
