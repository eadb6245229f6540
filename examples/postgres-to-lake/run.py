#!/usr/bin/env python3
"""Captures a PostgreSQL table into an Iceberg table, and queries that with DuckDB."""

import os
import sys
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[2] / "proof/systems"))

from harness.cluster import Standalone
from harness.launcher import KLAMM, run
from harness.servers import PASSWORD, Postgres
from harness.waiting import becomes, until
from tables.lake import Dev, by_duckdb, table

print("starting klamm dev and PostgreSQL")
dev, database = Dev(), Postgres()
dev.tool("topic", "create", "shop.public.orders")
database.sql("""
    CREATE TABLE orders (id serial PRIMARY KEY, item text, price numeric(8,2), placed timestamptz DEFAULT now());
    INSERT INTO orders (item, price) VALUES ('rope', 89.90), ('helmet', 54.50);
""")
os.environ.update(PGPORT=str(database.port), PGPASSWORD=PASSWORD)
worker = Standalone(dev, Path(__file__).parent)
until(lambda: dev.count("shop.public.orders"))
print("$ klamm table create shop.public.orders", dev.create_table("shop.public.orders"), sep="\n")
until(lambda: table(dev.url, "shop_public_orders"))


def prices() -> dict[str, str]:
    return {row["item"]: str(row["price"]) for row in by_duckdb(dev.url, "shop_public_orders")}


becomes(prices, {"rope": "89.90", "helmet": "54.50"})
print("the table after the snapshot:", prices())
database.sql("""
    UPDATE orders SET price = 79.90 WHERE item = 'rope';
    DELETE FROM orders WHERE item = 'helmet';
    INSERT INTO orders (item, price) VALUES ('lamp', 25);
""")
becomes(prices, {"rope": "79.90", "lamp": "25.00"})
print("after an update, a delete and an insert:", prices())
print(run(KLAMM, "table", "list", "--url", dev.connect))
worker.stay_if_asked(f"psql {database.url}", f"klamm table list --url {dev.connect}")
