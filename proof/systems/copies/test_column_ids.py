"""With `column.ids.enabled`, the ordinary SQL, Iceberg and object sinks follow a table's migrations."""

import unittest

import duckdb

from copies.readers import Sql
from harness.launcher import properties, scratch
from harness.servers import PASSWORD, MariaDb, Postgres
from harness.waiting import becomes, until
from tables.lake import Dev, by_pyiceberg


class OrdinarySinks(unittest.TestCase):
    def create(self, name, settings):
        file = properties(scratch() / "connector.properties", {"name": name, **settings})
        self.dev.at_worker("connect", "create", str(file))

    def setUp(self):
        self.dev = Dev()
        self.db = Postgres()
        self.maria = MariaDb()
        for server in (self.dev, self.db, self.maria):
            self.addCleanup(server.kill)
        self.addCleanup(lambda: print(self.dev.log()))

        self.db.sql("""CREATE SCHEMA copy; CREATE DOMAIN flag AS boolean;
            CREATE TABLE t (id int PRIMARY KEY, mail text, price numeric(6,2), gone flag);
            INSERT INTO t VALUES (1, 'a', 1.5, true), (2, 'b', 2, false)""")
        login = {"hostname": "127.0.0.1", "port": self.db.port, "user": "test", "password": PASSWORD, "dbname": "test"}
        source = {"connector.class": "postgres-source", "topic.prefix": "shop", "table.include.list": "public.t"}
        source |= {f"database.{name}": value for name, value in login.items()}
        self.create("cdc", source | {"column.ids.enabled": "true", "gaps.accept.renames": "true"})
        until(lambda: self.dev.events("shop.public.t"))

        self.sql = {"connector.class": "sql-sink", "topics": "shop.public.t", "insert.mode": "upsert"}
        self.sql |= {"pk.mode": "record_key", "auto.create": "true", "auto.evolve": "true"}

    def test_a_renamed_column_keeps_its_values_and_a_dropped_one_goes_only_if_that_is_allowed(self):
        files = scratch()
        self.create("postgres", self.sql | {"connection.url": self.db.url, "table.name.format": "copy.t"})
        dropping = {"table.name.format": "t", "column.drop.enabled": "true"}
        self.create("maria", self.sql | {"connection.url": self.maria.url} | dropping)
        objects = {"connector.class": "object-sink", "topics": "shop.public.t", "format": "parquet"}
        self.create("files", objects | {"store.url": files, "flush.size": 1})
        self.dev.create_table("shop.public.t", "-scolumn.drop.enabled=true")

        def rows():
            lake = by_pyiceberg(self.dev.url, "shop_public_t")
            copies = [Sql(self.db.url).read("copy", "t")[1], Sql(self.maria.url).read("test", "t")[1], lake]
            by_id = [sorted(copy, key=lambda row: row["id"]) for copy in copies]
            return [[{name: row[name] for name in row.keys() - {"id", "price"}} for row in copy] for copy in by_id]

        becomes(rows, [[{"mail": "a", "gone": True}, {"mail": "b", "gone": False}]] * 3)
        self.db.sql("""UPDATE t SET price = 3 WHERE id = 1;
            ALTER TABLE t RENAME mail TO email; ALTER TABLE t DROP gone; UPDATE t SET email = 'c' WHERE id = 2""")
        kept = [{"email": "a", "gone": True}, {"email": "c", "gone": False}]
        becomes(rows, [kept, *[[{"email": "a"}, {"email": "c"}]] * 2])

        self.db.sql("ALTER TABLE t ALTER price TYPE numeric(12,4); INSERT INTO t VALUES (3, 'd', 1.2345)")
        until(lambda: len(list(files.glob("shop.public.t/**/*.parquet"))) == 5)

        def last(fields, merges):
            source = f"read_parquet('{files}/shop.public.t/**/*.parquet', union_by_name = {merges})"
            return duckdb.sql(f"SELECT {fields} FROM {source} WHERE after.id = 3").fetchall()

        self.assertEqual(last("after.mail, after.price", False), [("d", None)])
        self.assertEqual(last("after.price__decimal_4::text", True), [("1.2345",)])

    def test_an_error_names_the_table_the_column_and_the_key(self):
        self.db.sql("CREATE TABLE copy.t (id int PRIMARY KEY, mail uuid, price numeric, gone boolean)")
        self.create("postgres", self.sql | {"connection.url": self.db.url, "table.name.format": "copy.t"})

        def described():
            try:
                return self.dev.at_worker("connect", "describe", "postgres")
            except OSError as failure:
                return str(failure)

        until(described, lambda text: '(table "copy"."t", key 1). The column mail of type uuid' in text)
