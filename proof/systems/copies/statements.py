"""The random statements of one history. The source refuses some of them, as it would those of an application."""

from collections import Counter
from collections.abc import Callable
from random import Random

from copies.readers import Sql

Step = Callable[[], list[str]]
KEYS = 60
DAYS = 4


class History:
    """It has a plain table, which may be renamed or replaced, and a partitioned one."""

    types: tuple[str, ...]

    def __init__(self, source: Sql, seed: int, counts: Counter[str]) -> None:
        self.source = source
        self.random = Random(seed)
        self.counts = counts
        self.prefix = f"h{seed}_"
        self.plain = f"{self.prefix}a"
        self.events = f"{self.prefix}events"
        self.table = self.plain
        self.log: list[str] = []

        for statement in self.setup():
            self.run(statement)
        for table in (self.plain, self.events):
            self.table = table
            for statement in self.insert():
                self.run(statement)

    def setup(self) -> list[str]:
        raise NotImplementedError

    def migrations(self) -> list[Step]:
        return [self.add_column, self.drop_column, self.rename_column, self.truncate, self.rename_table, self.replace]

    def step(self) -> None:
        self.table = self.random.choice([self.plain, self.events])
        writes: list[Step] = [self.insert, self.insert, self.update, self.delete, self.change_key]
        step = self.random.choice(writes if self.random.random() < 0.45 else self.migrations())
        try:
            for statement in step():
                self.run(statement)
            self.counts[step.__name__] += 1
        except OSError:
            self.counts["refused by the source"] += 1

    def run(self, statement: str) -> None:
        self.source.query(statement)
        self.log.append(statement)

    def columns(self) -> dict[str, str]:
        """Returns the types of the columns besides `id` and `day`."""
        columns = self.source.types(self.source.home, self.table)
        return {name: of for name, of in columns.items() if name not in {"id", "day"}}

    def column(self) -> str:
        return self.random.choice([*self.columns()] or ["none"])

    def name(self) -> str:
        """There are few names, so that they return with other meanings."""
        return self.random.choice("pqrstu")

    def some(self) -> str:
        return f"id % 5 = {self.random.randrange(5)}"

    def day(self) -> int:
        return self.random.randrange(DAYS)

    def value(self, of: str) -> str:
        """Each type of a history reads a small number."""
        return "NULL" if self.random.random() < 0.15 else f"'{self.random.randrange(1, 4 if 'enum' in of else 99)}'"

    def rows(self, day: int | None = None) -> str:
        """Returns the column list and the `VALUES` of a few rows."""
        columns = self.columns()
        rows = []
        for key in self.random.sample(range(KEYS), 8):
            values = [str(key), str(self.day() if day is None else day), *map(self.value, columns.values())]
            rows.append(f"({', '.join(values)})")
        return f"({', '.join(['id', 'day', *columns])}) VALUES {', '.join(rows)}"

    def insert(self) -> list[str]:
        raise NotImplementedError

    def update(self) -> list[str]:
        column = self.column()
        return [f"UPDATE {self.table} SET {column} = {self.value(self.columns().get(column, ''))} WHERE {self.some()}"]

    def delete(self) -> list[str]:
        return [f"DELETE FROM {self.table} WHERE {self.some()}"]

    def change_key(self) -> list[str]:
        return [f"UPDATE {self.table} SET id = id + {KEYS * self.random.randrange(1, 999)} WHERE {self.some()}"]

    def add_column(self) -> list[str]:
        name = self.name()
        addition = f"ALTER TABLE {self.table} ADD {name} {self.random.choice(self.types)}"
        if self.random.random() < 0.4:
            return [addition]
        return [f"{addition} DEFAULT '2'", f"ALTER TABLE {self.table} ALTER {name} DROP DEFAULT"]

    def drop_column(self) -> list[str]:
        return [f"ALTER TABLE {self.table} DROP COLUMN {self.column()}"]

    def rename_column(self) -> list[str]:
        return [f"ALTER TABLE {self.table} RENAME COLUMN {self.column()} TO {self.name()}"]

    def truncate(self) -> list[str]:
        return [f"TRUNCATE {self.table}", *self.insert()]

    def rename_table(self) -> list[str]:
        old = self.plain
        new = self.prefix + ("b" if old.endswith("a") else "a")
        self.run(f"ALTER TABLE {old} RENAME TO {new}")
        self.plain = new
        return []

    def replace(self) -> list[str]:
        self.table = self.plain
        self.run(f"DROP TABLE {self.plain}")
        self.run(f"CREATE TABLE {self.plain} (id int PRIMARY KEY, day int NOT NULL, {self.name()} text)")
        return self.insert()


class PostgresHistory(History):
    def setup(self) -> list[str]:
        self.enum = f"{self.prefix}enum"
        self.types = ("int", "bigint", "text", "varchar(9)", "varchar(30)", "numeric(8,2)", self.enum)
        partitions = [f"CREATE TABLE {self.events}{n} PARTITION OF {self.events} FOR VALUES IN ({n})" for n in (0, 1)]
        return [
            f"CREATE TYPE {self.enum} AS ENUM ('1', '2', '3')",
            f"CREATE TABLE {self.plain} (id int PRIMARY KEY, day int NOT NULL, p int, q text)",
            f"""CREATE TABLE {self.events} (id int, day int, p int, q {self.enum}, PRIMARY KEY (id, day))
                PARTITION BY LIST (day)""",
            *partitions,
        ]

    def migrations(self) -> list[Step]:
        partitions = [self.attach, self.create_partition, self.drop_partition, self.truncate_partition, self.reattach]
        others = [self.convert, self.new_key, self.lose_key, self.vacuum, self.add_label, self.large_value]
        return [*super().migrations(), *partitions, *others]

    def partition(self) -> tuple[str, int]:
        self.table = self.events
        day = self.day()
        return f"{self.events}{day}", day

    def insert(self) -> list[str]:
        query = f"SELECT right(inhrelid::regclass::text, 1) FROM pg_inherits WHERE inhparent = '{self.table}'::regclass"
        days = sorted(int(day) for (day,) in self.source.query(query))
        if self.table == self.events and not days:
            return []
        day = self.random.choice(days) if days else None
        return [f"INSERT INTO {self.table} {self.rows(day)} ON CONFLICT DO NOTHING"]

    def attach(self) -> list[str]:
        """The statements of one text are one transaction."""
        name, day = self.partition()
        loading = [f"INSERT INTO {name} {self.rows(day)}"] * self.random.randrange(2)
        creation = f"CREATE TABLE {name} (LIKE {self.events} INCLUDING ALL)"
        return ["; ".join([creation, *loading, f"ALTER TABLE {self.events} ATTACH PARTITION {name} FOR VALUES IN ({day})"])]

    def create_partition(self) -> list[str]:
        name, day = self.partition()
        creation = f"CREATE TABLE {name} PARTITION OF {self.events} FOR VALUES IN ({day})"
        ending = self.random.choice([[], [], [f"DROP TABLE {name}"], [f"TRUNCATE {name}"]])
        return [creation, f"INSERT INTO {self.events} {self.rows(day)}", *ending]

    def drop_partition(self) -> list[str]:
        return [f"DROP TABLE {self.partition()[0]}"]

    def truncate_partition(self) -> list[str]:
        return [f"TRUNCATE {self.partition()[0]}"]

    def reattach(self) -> list[str]:
        name, day = self.partition()
        return [
            f"""ALTER TABLE {self.events} DETACH PARTITION {name}; DELETE FROM {name} WHERE {self.some()};
                ALTER TABLE {self.events} ATTACH PARTITION {name} FOR VALUES IN ({day})"""
        ]

    def convert(self) -> list[str]:
        column = self.column()
        of = self.random.choice(self.types)
        expression = self.random.choice([column, "1 + id % 3"])
        return [f"ALTER TABLE {self.table} ALTER {column} TYPE {of} USING ({expression})::text::{of}"]

    def key_removal(self) -> str:
        query = f"SELECT conname FROM pg_constraint WHERE contype = 'p' AND conrelid = '{self.plain}'::regclass"
        return "".join(f"DROP CONSTRAINT {name}, " for (name,) in self.source.query(query))

    def new_key(self) -> list[str]:
        key = self.random.choice(["id", "id, day"])
        return [f"ALTER TABLE {self.plain} {self.key_removal()} ADD PRIMARY KEY ({key}), REPLICA IDENTITY DEFAULT"]

    def lose_key(self) -> list[str]:
        return [f"ALTER TABLE {self.plain} {self.key_removal()} REPLICA IDENTITY FULL"]

    def vacuum(self) -> list[str]:
        return [f"VACUUM FULL {self.table}"]

    def add_label(self) -> list[str]:
        label = self.random.randrange(4, 99)
        uses = [name for name, of in self.columns().items() if of == self.enum]
        updates = [f"UPDATE {self.table} SET {name} = '{label}' WHERE {self.some()}" for name in uses]
        return [f"ALTER TYPE {self.enum} ADD VALUE '{label}' BEFORE '2'", *updates]

    def large_value(self) -> list[str]:
        """The log lacks the value in the second update, and its column is renamed before anyone can look it up."""
        name = self.name()
        large = "(SELECT string_agg(md5(n::text), '') FROM generate_series(1, 200) n)"
        return [
            f"ALTER TABLE {self.table} ADD large text; UPDATE {self.table} SET large = {large} WHERE id < 9",
            f"""UPDATE {self.table} SET id = id + {KEYS * self.random.randrange(1, 999)} WHERE id < 9;
                ALTER TABLE {self.table} DROP COLUMN IF EXISTS {name}; ALTER TABLE {self.table} RENAME large TO {name}""",
        ]


class MySqlHistory(History):
    types = ("int", "bigint", "tinyint unsigned", "varchar(9)", "varchar(30)", "decimal(8,2)", "enum('1','2','3')")

    def setup(self) -> list[str]:
        self.parents = f"{self.prefix}parents"
        self.children = f"{self.prefix}children"
        partitions = ", ".join(f"PARTITION d{day} VALUES IN ({day})" for day in range(DAYS))
        return [
            f"CREATE TABLE {self.plain} (id int PRIMARY KEY, day int NOT NULL, p int, q text)",
            f"""CREATE TABLE {self.events} (id int, day int, p int, q varchar(9), PRIMARY KEY (id, day))
                PARTITION BY LIST (day) ({partitions})""",
            f"CREATE TABLE {self.parents} (id int PRIMARY KEY)",
            f"""CREATE TABLE {self.children} (id int PRIMARY KEY, parent int,
                FOREIGN KEY (parent) REFERENCES {self.parents} (id) ON DELETE CASCADE ON UPDATE CASCADE)""",
        ]

    def migrations(self) -> list[Step]:
        partitions = [self.drop_partition, self.truncate_partition, self.exchange_partition]
        others = [self.convert, self.new_key, self.lose_key, self.cascade, self.swap_columns]
        return [*super().migrations(), *partitions, *others]

    def insert(self) -> list[str]:
        return [f"INSERT IGNORE INTO {self.table} {self.rows()}"]

    def drop_partition(self) -> list[str]:
        day = self.day()
        return [
            f"ALTER TABLE {self.events} DROP PARTITION d{day}",
            f"ALTER TABLE {self.events} ADD PARTITION (PARTITION d{day} VALUES IN ({day}))",
        ]

    def truncate_partition(self) -> list[str]:
        return [f"ALTER TABLE {self.events} TRUNCATE PARTITION d{self.day()}"]

    def exchange_partition(self) -> list[str]:
        self.table = self.events
        day = self.day()
        staged = f"{self.prefix}staged"
        return [
            f"DROP TABLE IF EXISTS {staged}",
            f"CREATE TABLE {staged} LIKE {self.events}",
            f"ALTER TABLE {staged} REMOVE PARTITIONING",
            f"INSERT INTO {staged} {self.rows(day)}",
            f"ALTER TABLE {self.events} EXCHANGE PARTITION d{day} WITH TABLE {staged}",
        ]

    def convert(self) -> list[str]:
        return [f"ALTER TABLE {self.table} MODIFY {self.column()} {self.random.choice(self.types)}"]

    def new_key(self) -> list[str]:
        has_key = self.source.query(f"SHOW KEYS FROM {self.plain} WHERE key_name = 'PRIMARY'")
        removal = "DROP PRIMARY KEY, " if has_key else ""
        return [f"ALTER TABLE {self.plain} {removal} ADD PRIMARY KEY ({self.random.choice(['id', 'id, day'])})"]

    def lose_key(self) -> list[str]:
        return [f"ALTER TABLE {self.plain} DROP PRIMARY KEY"]

    def cascade(self) -> list[str]:
        keys = self.random.sample(range(KEYS), 6)
        return [
            f"INSERT IGNORE INTO {self.parents} VALUES {', '.join(f'({key})' for key in keys)}",
            f"INSERT IGNORE INTO {self.children} VALUES {', '.join(f'({key}, {key})' for key in keys)}",
            f"DELETE FROM {self.parents} WHERE {self.some()}",
        ]

    def swap_columns(self) -> list[str]:
        one = self.column()
        other = self.column()
        return [f"ALTER TABLE {self.table} RENAME COLUMN {one} TO {other}, RENAME COLUMN {other} TO {one}"]
