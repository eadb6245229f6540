"""Tables and their changes as SQL. The same seed gives the same rows, on any day.

Debezium reads PostgreSQL's catalog when it meets a changed table, so its schemas depend on how far behind it is.
The changes therefore come in phases, each of which begins with its migrations, and all connectors catch up between them.
"""

import random
import re
from dataclasses import dataclass, field

from capture.comparison.columns import DEFAULTS, FAMILIES, POSTGRES_TYPES, Family

CHANGES_OF_A_PHASE = 25
LARGE = "'" + random.Random(0).randbytes(6000).hex() + "'"
SHOP = """
    CREATE TABLE marks (id int PRIMARY KEY);
    CREATE TABLE users (id int PRIMARY KEY, name varchar(40) NOT NULL, card varchar(30), email varchar(99), note text, pin int);
    CREATE TABLE pairs (a int, v text, b varchar(9), PRIMARY KEY (b, a));
    CREATE TABLE keyless (a int, v text);
    CREATE TABLE uniques (a int NOT NULL UNIQUE, v text);
    CREATE TABLE docs (id int PRIMARY KEY, n int, body text, raw {bytes});
    CREATE TABLE docs_full (id int PRIMARY KEY, n int, body text, raw {bytes});
    CREATE TABLE shard_1 (id int PRIMARY KEY, v text); CREATE TABLE shard_2 (id int PRIMARY KEY, v text);
    CREATE TABLE {q}Odd-name{q} ({q}the id{q} int PRIMARY KEY, {q}1ä{q} text);
    CREATE TABLE outbox (id varchar(36) PRIMARY KEY, aggregatetype varchar(99) NOT NULL, aggregateid varchar(99) NOT NULL,
        type varchar(99) NOT NULL, payload json);
    INSERT INTO marks VALUES (0);
    INSERT INTO users VALUES (1, 'Ann', '4111111111111111', 'ann@example.org', 'a long note', 1234), (2, 'Bö', NULL, NULL, NULL, NULL);
    INSERT INTO pairs VALUES (1, 'one', 'x'); INSERT INTO keyless VALUES (1, 'one'); INSERT INTO uniques VALUES (1, 'one');
    INSERT INTO docs VALUES (1, 0, {large}, {large}); INSERT INTO docs_full VALUES (1, 0, {large}, {large});
    INSERT INTO shard_1 VALUES (1, 'one'); INSERT INTO {q}Odd-name{q} VALUES (1, 'one');
"""
POSTGRES_SHOP = """
    CREATE TABLE parted (id int PRIMARY KEY, v text) PARTITION BY RANGE (id);
    CREATE TABLE parted_low PARTITION OF parted FOR VALUES FROM (0) TO (10);
    CREATE TABLE parted_high PARTITION OF parted FOR VALUES FROM (10) TO (99); INSERT INTO parted VALUES (1, 'one');
    ALTER TABLE uniques REPLICA IDENTITY USING INDEX uniques_a_key;
""" + "".join(
    f"ALTER TABLE {name} REPLICA IDENTITY FULL;" for name in ["keyless", "docs_full", "users", "numbers", "times"]
)
SHOP_CHANGES = """
    INSERT INTO users VALUES (3, 'Cy', '5500000000000004', 'cy@example.org', 'ä€😀 and more', 1);
    UPDATE users SET card = '340000000000009' WHERE id = 2; UPDATE users SET pin = 2 WHERE id = 3;
    UPDATE users SET id = 4 WHERE id = 3; DELETE FROM users WHERE id = 1;
    INSERT INTO pairs VALUES (2, 'two', 'y'); UPDATE pairs SET v = 'new' WHERE a = 1; UPDATE pairs SET b = 'z' WHERE a = 2;
    DELETE FROM pairs WHERE a = 1;
    INSERT INTO keyless VALUES (2, 'two'); UPDATE keyless SET v = NULL WHERE a = 1; DELETE FROM keyless WHERE a = 2;
    INSERT INTO uniques VALUES (2, 'two'); UPDATE uniques SET a = 3 WHERE a = 1; DELETE FROM uniques WHERE a = 2;
    UPDATE docs SET n = 1; UPDATE docs_full SET n = 1; UPDATE docs SET id = 2; DELETE FROM docs_full;
    INSERT INTO shard_2 VALUES (1, 'other'); UPDATE shard_1 SET v = 'new'; DELETE FROM shard_2;
    INSERT INTO {q}Odd-name{q} VALUES (2, 'two');
    INSERT INTO outbox VALUES ('e1', 'order', '7', 'Created', '{{"id": 7, "lines": [{{"n": 1.5}}], "text": "ä"}}');
    INSERT INTO outbox VALUES ('e2', 'customer', '8', 'Gone', NULL); DELETE FROM outbox WHERE id = 'e1';
    INSERT INTO defaults (id) VALUES (3); UPDATE defaults SET c_smallint = NULL WHERE id = 3; DELETE FROM defaults WHERE id = 1;
    BEGIN; INSERT INTO shard_1 VALUES (5, 'kept'); SAVEPOINT s; INSERT INTO shard_1 VALUES (6, 'undone'); ROLLBACK TO SAVEPOINT s;
    INSERT INTO pairs VALUES (5, 'kept', 'x'); COMMIT;
    TRUNCATE TABLE pairs; INSERT INTO pairs VALUES (9, 'after', 'x');
"""
POSTGRES_CHANGES = "INSERT INTO parted VALUES (11, 'high'); UPDATE parted SET id = 12 WHERE id = 1;"


@dataclass
class Table:
    """Each column has its type and sample values."""

    name: str
    columns: dict[str, tuple[str, list[str]]]
    ids: list[int] = field(default_factory=list)
    last_id: int = 0

    def create(self) -> str:
        columns = ", ".join(f"{name} {kind}" for name, (kind, _) in self.columns.items())
        return f"CREATE TABLE {self.name} (id int PRIMARY KEY, {columns});"

    def new_id(self) -> int:
        self.last_id += 1
        self.ids.append(self.last_id)
        return self.last_id

    def insert(self, values: list[str]) -> str:
        return f"INSERT INTO {self.name} (id, {', '.join(self.columns)}) VALUES ({self.new_id()}, {', '.join(values)});"

    def insert_all_samples(self) -> str:
        samples = [values for _, values in self.columns.values()]
        rows = [[values[row % len(values)] for values in samples] for row in range(max(map(len, samples)))]
        return "".join(map(self.insert, [*rows, ["NULL"] * len(samples)]))

    def change(self, chance: random.Random) -> str:
        values = {name: chance.choice([*samples, "NULL"]) for name, (_, samples) in self.columns.items()}
        action = chance.choice(["insert", "update", "update", "move", "delete"])
        if action == "insert" or not self.ids:
            return self.insert(list(values.values()))
        row = chance.choice(self.ids)
        if action == "update":
            names = chance.sample(list(values), min(3, len(values)))
            return f"UPDATE {self.name} SET {', '.join(f'{name} = {values[name]}' for name in names)} WHERE id = {row};"
        self.ids.remove(row)
        if action == "move":
            return f"UPDATE {self.name} SET id = {self.new_id()} WHERE id = {row};"
        return f"DELETE FROM {self.name} WHERE id = {row};"


def column_name(kind: str) -> str:
    plain = re.sub(r"\('.*", "", kind).replace("[]", " array").replace('"char"', "byte")
    return "c_" + re.sub(r"\W+", "_", plain.lower()).strip("_")


def table_of(name: str, family: Family) -> Table:
    return Table(name, {column_name(kind): (kind, values) for kind, values in family.items()})


class Workload:
    """`setup` runs before the connectors start, and then each of `phases`."""

    def __init__(self, kind: str, seed: int) -> None:
        self.is_postgres, self.chance = kind == "postgres", random.Random(seed)
        families = FAMILIES[kind]
        self.types = [item for name in ["numbers", "texts", "times"] for item in families[name].items()]
        self.moving = table_of("moving", dict(self.chance.sample(self.types, 3)))
        tables = [*(table_of(name, family) for name, family in families.items()), self.moving]
        self.plain = [table for table in tables if not table.name.startswith("edge_")]
        words = {"q": '"', "bytes": "bytea"} if self.is_postgres else {"q": "`", "bytes": "blob"}
        defaults = ", ".join(f"{column_name(name)} {name} {rule}" for name, rule in DEFAULTS[kind].items())
        # The session's clock stands still in MySQL, for the columns that take it as their default.
        session = "" if self.is_postgres else "SET sql_mode = 'STRICT_ALL_TABLES', timestamp = 1700000000;"
        self.setup = session + (POSTGRES_TYPES if self.is_postgres else "")
        self.setup += "".join(table.create() + table.insert_all_samples() for table in tables)
        self.setup += (
            f"CREATE TABLE defaults (id int PRIMARY KEY, {defaults}); INSERT INTO defaults (id) VALUES (1), (2);"
        )
        self.setup += SHOP.format(large=LARGE, **words) + (POSTGRES_SHOP if self.is_postgres else "")
        first = "".join(table.insert_all_samples() for table in tables) + SHOP_CHANGES.format(**words)
        phases = [first + (POSTGRES_CHANGES if self.is_postgres else "")]
        migrations = [self.add_column, self.rename_column, self.retype_column, self.drop_column, self.add_default]
        self.chance.shuffle(migrations)
        phases += [migrate(number) + self.changes() for number, migrate in enumerate(migrations)]
        self.phases = [session + phase for phase in phases]

    def changes(self) -> str:
        tables = [self.moving] * 4 + self.chance.choices(self.plain, k=CHANGES_OF_A_PHASE)
        statements = [self.moving.insert_all_samples(), *(table.change(self.chance) for table in tables)]
        text = ""
        while statements:
            size = self.chance.choice([1, 1, 2, 6])
            text += f"BEGIN; {''.join(statements[:size])} COMMIT;\n"
            statements = statements[size:]
        return text + "BEGIN; DELETE FROM moving; ROLLBACK;"

    def add_column(self, number: int) -> str:
        kind, _ = self.moving.columns[f"added_{number}"] = self.chance.choice(self.types)
        place = "" if self.is_postgres else "AFTER id"
        return f"ALTER TABLE moving ADD added_{number} {kind} {place};"

    def add_default(self, number: int) -> str:
        return f"ALTER TABLE moving ADD filled_{number} int NOT NULL DEFAULT 5;"

    def rename_column(self, number: int) -> str:
        old = self.chance.choice(list(self.moving.columns))
        self.moving.columns[f"renamed_{number}"] = self.moving.columns.pop(old)
        return f"ALTER TABLE moving RENAME COLUMN {old} TO renamed_{number};"

    def retype_column(self, number: int) -> str:
        name = self.chance.choice(list(self.moving.columns))
        self.moving.columns[name] = ("decimal(12,4)", ["1.2345", "-7"])
        if self.is_postgres:
            return f"ALTER TABLE moving ALTER {name} TYPE decimal(12,4) USING NULL;"
        return f"UPDATE moving SET {name} = NULL; ALTER TABLE moving MODIFY {name} decimal(12,4);"

    def drop_column(self, number: int) -> str:
        name = self.chance.choice(list(self.moving.columns))
        del self.moving.columns[name]
        return f"ALTER TABLE moving DROP COLUMN {name};"
