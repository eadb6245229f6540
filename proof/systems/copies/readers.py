"""Reads a database and its copies with other people's drivers, and compares them value by value."""

import json
import threading
from collections import Counter
from collections.abc import Callable
from datetime import UTC, datetime, time, timedelta
from decimal import Decimal
from functools import cached_property
from typing import Any
from urllib.parse import urlsplit
from uuid import UUID

import psycopg
import pymysql
from pyiceberg.catalog import load_catalog

Row = dict[str, Any]
# The names of a table's columns, and its rows.
Content = tuple[set[str], list[Row]]
# The column that a copy adds to a table without a key.
ROW_NUMBER = "_klamm_row"
# PostgreSQL's types that a copy keeps. It has the text of any other.
KEPT = {"bool", "bytea", "int2", "int4", "int8", "float4", "float8", "numeric", "date", "time", "timestamp"}
KEPT |= {"timestamptz", "uuid", "text", "varchar", "bpchar"}


class Sql:
    """A database of PostgreSQL, MySQL or MariaDB. Threads may share it."""

    def __init__(self, url: str) -> None:
        self.url = url
        self.is_postgres = url.startswith("postgres")
        self.home = "public" if self.is_postgres else url.rpartition("/")[2]
        self.connection: Any = None
        self.turn = threading.Lock()

    def connect(self) -> Any:
        if self.is_postgres:
            return psycopg.connect(self.url, autocommit=True, sslmode="disable", prepare_threshold=None)
        parts = urlsplit(self.url)
        login: dict[str, Any] = {"user": parts.username, "password": parts.password, "port": parts.port}
        return pymysql.connect(host="127.0.0.1", database=self.home, autocommit=True, ssl_disabled=True, **login)

    def query(self, statement: str) -> list[Any]:
        """Raises OSError, so that `until` tries again. The server may have been killed, so the connection ends too."""
        with self.turn:
            try:
                self.connection = self.connection or self.connect()
                cursor = self.connection.cursor()
                cursor.execute(statement)
                return list(cursor.fetchall()) if cursor.description else []
            except (psycopg.Error, pymysql.Error) as error:
                self.connection = None
                raise OSError(f"{statement[:200]}: {error}") from error

    def __del__(self) -> None:
        if self.connection:
            self.connection.close()

    def quoted(self, *names: str) -> str:
        quote = '"' if self.is_postgres else "`"
        return ".".join(quote + name.replace(quote, 2 * quote) + quote for name in names)

    def tables(self) -> list[tuple[str, str]]:
        if self.is_postgres:
            return self.query("""SELECT nspname, relname FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace
                WHERE relkind IN ('r', 'p') AND NOT relispartition AND c.oid >= 16384 ORDER BY 1, 2""")
        return self.query("""SELECT table_schema, table_name FROM information_schema.tables
            WHERE table_schema = DATABASE() AND table_type = 'BASE TABLE' ORDER BY 2""")

    def types(self, schema: str, table: str) -> dict[str, str]:
        """Returns the types by column. That of an array begins with an underscore, and a domain has its base type."""
        view = "udt_name" if self.is_postgres else "data_type"
        return dict(
            self.query(f"""SELECT column_name, {view} FROM information_schema.columns
                WHERE table_schema = '{schema}' AND table_name = '{table}' ORDER BY ordinal_position""")
        )

    def read(self, schema: str, table: str) -> Content:
        types = self.types(schema, table)
        if not types:
            raise OSError(f"there is no table {schema}.{table}")

        def selected(column: str) -> str:
            name = self.quoted(column)
            if not self.is_postgres or types[column].lstrip("_") in KEPT:
                return name
            return f"CASE WHEN num_nulls({name}) = 0 THEN format('%s', {name}) END"

        rows = self.query(f"SELECT {', '.join(map(selected, types))} FROM {self.quoted(schema, table)}")
        return set(types), [dict(zip(types, row, strict=True)) for row in rows]

    def read_copy(self, schema: str | None, table: str) -> Content:
        if self.is_postgres:
            return self.read(schema or self.home, table)
        return self.read(self.home, flat(schema, table))


class Lake:
    """The Iceberg tables of one copy."""

    def __init__(self, url: str, namespace: str) -> None:
        self.url = url
        self.namespace = namespace

    @cached_property
    def catalog(self) -> Any:
        return load_catalog("lake", uri=self.url)

    def read_copy(self, schema: str | None, table: str) -> Content:
        name = f"{self.namespace}.{flat(schema, table)}"
        if not self.catalog.table_exists(name):
            raise OSError(f"there is no table {name}")
        found = self.catalog.load_table(name).scan().to_arrow()
        return set(found.column_names), found.to_pylist()


def flat(schema: str | None, table: str) -> str:
    return f"{schema}__{table}" if schema else table


def plain(value: Any, source_type: str) -> Any:
    """Returns one form for a value, however its database stores it."""
    if value is None:
        return None
    if source_type.startswith("_") and source_type[1:] in KEPT:
        items = json.loads(value) if isinstance(value, str) else value
        return tuple(plain(item, source_type[1:]) for item in items)
    if source_type in {"json", "jsonb"}:
        return json.dumps(json.loads(value), sort_keys=True)
    if source_type in {"numeric", "decimal"}:
        return Decimal(value)
    if source_type == "uuid":
        return UUID(bytes=value) if isinstance(value, bytes) else UUID(str(value))
    if isinstance(value, datetime) and value.tzinfo:
        return value.astimezone(UTC).replace(tzinfo=None)
    if isinstance(value, time):
        return timedelta(hours=value.hour, minutes=value.minute, seconds=value.second, microseconds=value.microsecond)
    # NaN is not equal to itself.
    return repr(value) if isinstance(value, float) else value


def difference(source: Sql, read_copy: Callable[[str | None, str], Content], schema: str, table: str) -> str | None:
    types = source.types(schema, table)
    columns, rows = source.read(schema, table)
    copied_columns, copied_rows = read_copy(None if schema == source.home else schema, table)
    if copied_columns - {ROW_NUMBER} != columns:
        return f"{table} has the columns {sorted(copied_columns)}, not {sorted(columns)}"

    def counted(some: list[Row]) -> Counter[tuple[Any, ...]]:
        return Counter(tuple(plain(row[column], of) for column, of in types.items()) for row in some)

    wanted = counted(rows)
    found = counted(copied_rows)
    if wanted == found:
        return None
    return f"{table} lacks {list(wanted - found)[:2]}, and has {list(found - wanted)[:2]}"


def differences(source: Sql, *copies: Sql | Lake, without: tuple[str, ...] = ()) -> list[str]:
    """Returns a line for each table of a copy that is not equal to the source's."""
    found = []
    for schema, table in source.tables():
        for copy in copies if table not in without else ():
            try:
                line = difference(source, copy.read_copy, schema, table)
            except (OSError, ValueError, ArithmeticError) as error:
                line = f"{table}: {error}"
            if line:
                found.append(f"{type(copy).__name__}: {line}")
    return found
