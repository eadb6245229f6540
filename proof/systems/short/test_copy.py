"""One command copies PostgreSQL into a second database and into Iceberg, and the copies follow its migrations."""

import unittest

from copies.command import Copy
from copies.readers import Sql, differences
from harness.servers import PASSWORD, Postgres
from harness.waiting import becomes
from tables.lake import Dev


class DatabaseCopy(unittest.TestCase):
    def test_the_copies_stay_equal_and_delete_frees_the_slot(self):
        dev = Dev()
        source = Postgres()
        target = Postgres()
        for server in (dev, source, target):
            self.addCleanup(server.kill)
        self.addCleanup(lambda: print(dev.log()))
        source.sql("""
            CREATE SCHEMA eu;
            CREATE DOMAIN flag AS boolean;
            CREATE TABLE orders (id int PRIMARY KEY, item text, price numeric(6,2), is_paid flag);
            CREATE TABLE eu.orders (id int PRIMARY KEY);
            CREATE TABLE tags (name text);
            ALTER TABLE tags REPLICA IDENTITY FULL;
            INSERT INTO orders VALUES (1, 'rope', 9.5, true), (2, 'lamp', NULL, false);
            INSERT INTO tags VALUES ('red'), ('red'), (NULL)""")

        copy = Copy(dev, "shop")
        copy.run("copy", "--from", source.url, "--to", target.url, copy.into_lake)

        def unequal():
            return differences(Sql(source.url), Sql(target.url), copy.lake)

        becomes(unequal, [])

        source.sql("""
            ALTER TABLE orders RENAME item TO title;
            ALTER TABLE orders ADD stock int NOT NULL DEFAULT 7, ALTER price TYPE numeric(12,4), DROP is_paid;
            INSERT INTO orders VALUES (3, 'helmet', 12345.6789, 1);
            DELETE FROM tags WHERE ctid = '(0,1)';
            CREATE TABLE notes (id uuid PRIMARY KEY, body jsonb);
            INSERT INTO notes VALUES (gen_random_uuid(), '{"a": [1]}')""")
        becomes(unequal, [])
        copy.becomes_current()
        self.assertNotIn(PASSWORD, copy.run("status"))

        copy.run("delete")
        self.assertEqual(source.sql("SELECT slot_name FROM pg_replication_slots"), "")
        self.assertNotIn("copy-shop", dev.tool("topic", "list"))
        self.assertEqual(target.sql("SELECT count(*) FROM orders"), "3")
