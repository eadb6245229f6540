#!/usr/bin/env python3
"""Captures a PostgreSQL table into Parquet files and an OpenSearch index."""

import json
import os
import sys
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[2] / "crates/connectors/systems"))

from cluster import Broker, Standalone
from servers import PASSWORD, OpenSearch, Postgres, becomes, http, until

print("starting Klamm, PostgreSQL and OpenSearch; the first run fetches 45 MB of jars")
broker, database, search = Broker(), Postgres(), OpenSearch()
broker.tool("topic", "create", "shop.public.orders")
database.sql("""
    CREATE TABLE orders (id serial PRIMARY KEY, item text, price numeric(8,2), placed timestamptz DEFAULT now());
    INSERT INTO orders (item, price) VALUES ('rope', 89.90), ('helmet', 54.50);
""")
os.environ.update(PGPORT=str(database.port), PGPASSWORD=PASSWORD, SEARCH_URL=f"http://{search.address}")
worker = Standalone(broker, Path(__file__).parent)
index = f"http://{search.address}/orders/_search"


def prices() -> dict[str, float]:
    hits = json.loads(http("GET", index)[1]).get("hits", {}).get("hits", [])
    return {hit["_source"]["item"]: hit["_source"]["price"] for hit in hits}


becomes(prices, {"rope": 89.9, "helmet": 54.5})
print("the index after the snapshot:", prices())
database.sql("""
    UPDATE orders SET price = 79.90 WHERE item = 'rope';
    DELETE FROM orders WHERE item = 'helmet';
    INSERT INTO orders (item, price) VALUES ('lamp', 25);
""")
becomes(prices, {"rope": 79.9, "lamp": 25})
print("after an update, a delete and an insert:", prices())
# Five events and the tombstone of the delete.
until(lambda: str(worker.rest("GET", "/lake/offsets")), lambda offsets: "'kafka_offset': 6" in offsets)
print("the history in Parquet:", *sorted(worker.folder.rglob("*.parquet")), sep="\n  ")
worker.stay_if_asked(f"psql {database.url}", f"curl '{index}?q=rope&pretty'")
