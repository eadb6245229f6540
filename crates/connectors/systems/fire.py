"""Copies a changing PostgreSQL table through a topic into a second PostgreSQL, while everything is killed in turn.

A trigger notes each change in the same transaction. In the end the tables must be equal, and the topic must hold
exactly the noted changes: each once, and those of one row in their order.
"""

import argparse
import itertools
import json
import random
import threading
import time
from collections import Counter
from contextlib import suppress

from cluster import MIRROR, Broker, Worker, capture
from servers import Postgres, Server, becomes, until

TOPIC = "db.public.items"
# Enough rows for a kill to interrupt the snapshot. Only those with positive ids change.
STILL_ROWS = 15_000
SETUP = f"""
CREATE TABLE items (id int PRIMARY KEY, version bigserial, amount numeric(12,2), at timestamptz DEFAULT now(), body text);
ALTER TABLE items ALTER body SET STORAGE EXTERNAL;
INSERT INTO items (id) SELECT generate_series(-{STILL_ROWS}, 200);
CREATE TABLE history (n bigserial, id int, version bigint);
CREATE FUNCTION note() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
    INSERT INTO history (id, version) VALUES (coalesce(NEW.id, OLD.id), coalesce(NEW.version, 0)); RETURN NULL;
END $$;
CREATE TRIGGER note AFTER INSERT OR UPDATE OR DELETE ON items FOR EACH ROW EXECUTE FUNCTION note();
"""
DIGEST = "SELECT count(*), md5(string_agg(items::text, '' ORDER BY id)) FROM items"


def transaction(chance: random.Random) -> str:
    new, changed, gone = (chance.randrange(1, 500) for _ in range(3))
    body = f"repeat('{new}', {chance.choice([1, 1, 1, 1000])})"
    return f"""BEGIN;
        INSERT INTO items (id, body) SELECT generate_series({new}, {new + 5}), {body} ON CONFLICT DO NOTHING;
        UPDATE items SET version = DEFAULT, amount = random() * 1000, at = now() WHERE id BETWEEN {changed} AND {changed + 9};
        DELETE FROM items WHERE id BETWEEN {gone} AND {gone + 3};
        SELECT pg_sleep(0.1); {chance.choice(["COMMIT"] * 9 + ["ROLLBACK"])};"""


def work(source: Postgres, chance: random.Random, done: threading.Event) -> None:
    while not done.wait(0.2):
        with suppress(OSError):
            source.sql("".join(transaction(chance) for _ in range(30)))


def kill_in_turn(victims: dict[str, Server], target: Postgres, chance: random.Random, seconds: int) -> None:
    started = time.monotonic()
    rounds = (chance.sample(list(victims), len(victims)) for _ in itertools.count())
    for name in itertools.chain.from_iterable(rounds):
        if time.monotonic() - started > seconds:
            return
        victims[name].kill()
        time.sleep(chance.uniform(0, 2))
        victims[name].start()
        time.sleep(chance.uniform(2, 12))
        copied = "none"
        with suppress(OSError):
            copied = target.sql("SELECT max(version) FROM items")
        print(f"{time.monotonic() - started:4.0f} s  killed {name}; newest copied version: {copied}", flush=True)


def check_topic(broker: Broker, source: Postgres, is_exactly_once: bool) -> None:
    events = broker.events(TOPIC)
    snapshot = [event for event in events if event["op"] == "r"]
    reads = Counter(event["after"]["id"] for event in snapshot)
    changes = []
    for event in events:
        if event["op"] != "r":
            row = event["after"] or event["before"]
            changes.append((row["id"], row["version"] or 0, event["source"]["lsn"]))
    distinct = sorted(dict.fromkeys(changes), key=lambda change: change[0])
    duplicates = len(changes) - len(distinct) + len(snapshot) - len(reads)
    parts = len({event["source"]["ts_us"] for event in snapshot})
    print(f"{len(reads)} rows from a snapshot in {parts} parts, {len(distinct)} changes, {duplicates} duplicates")
    history = source.sql("SELECT id, version FROM history ORDER BY id, n").splitlines()
    assert [f"{key}|{version}" for key, version, _ in distinct] == history, (
        f"the history differs; it has {len(history)} changes"
    )
    assert not (is_exactly_once and duplicates), "the topic has duplicates"


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--seconds", type=int, default=300)
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("--at-least-once", action="store_true", help="run without transactions, and allow duplicates")
    options = parser.parse_args()

    source, target, broker = Postgres(), Postgres(), Broker()
    source.sql(SETUP)
    broker.tool("topic", "create", TOPIC, "--partitions", 3)
    support = f"exactly.once.source.support={'disabled' if options.at_least_once else 'enabled'}"
    first, second = (Worker(broker, support, "consumer.isolation.level=read_committed") for _ in range(2))
    first.put(
        "out", MIRROR, {"topics": TOPIC, "connection.url": target.url, "table.name.format": "items", "tasks.max": 2}
    )
    first.put("in", capture(source, "items"))
    until(lambda: broker.tool("consume", TOPIC, "--until-end", "--read-committed", "-n1"))

    done = threading.Event()
    workload = threading.Thread(target=work, args=(source, random.Random(options.seed), done), daemon=True)
    workload.start()
    victims = {"source": source, "target": target, "broker": broker, "worker 1": first, "worker 2": second}
    # The first kill hits the snapshot.
    first.kill()
    second.kill()
    first.start()
    second.start()
    kill_in_turn(victims, target, random.Random(options.seed), options.seconds)
    done.set()
    workload.join()
    try:
        becomes(lambda: target.sql(DIGEST), source.sql(f"INSERT INTO items (id) VALUES (9999); {DIGEST}"), seconds=180)
        print("the tables are equal")
        check_topic(broker, source, not options.at_least_once)
    except AssertionError:
        print(first.log(), second.log(), json.dumps(first.rest("GET", "?expand=status")), sep="\n\n")
        raise


if __name__ == "__main__":
    main()
