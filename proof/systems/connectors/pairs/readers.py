"""Reads the rows of a topic from each destination, with that system's own client or a foreign library."""

import csv
import io
import json
import math
import sqlite3
from collections.abc import Callable, Iterable
from contextlib import closing
from decimal import Decimal
from pathlib import Path
from typing import Any

import duckdb
import fastavro
from bson import Binary, CodecOptions, DatetimeConversion, DatetimeMS, Decimal128
from pymongo import MongoClient

from harness.launcher import http, run
from harness.servers import PASSWORD

from .values import DAY, Micros

Rows = list[dict[str, Any]]
Sql = Callable[[str], str]
# Returns each hash as a list of its names and values in hexadecimal, since the client's output is text.
HASHES = """local all = {}
for _, key in ipairs(redis.call('KEYS', ARGV[1])) do
  local parts = redis.call('HGETALL', key)
  for at, part in ipairs(parts) do
    parts[at] = part:gsub('.', function(c) return string.format('%02x', c:byte()) end)
  end
  all[#all + 1] = table.concat(parts, ',')
end
return all"""


def exact(text: str | bytes) -> Any:
    return json.loads(text, parse_float=Decimal)


def unwrapped(values: Iterable[Any]) -> Rows:
    """Returns the rows of the values, of which some are change events."""
    return [value["after"] if value.get("op") else value for value in values]


def postgres(sql: Sql, table: str) -> Rows:
    return [exact(line) for line in sql(f"SELECT to_jsonb(t) FROM {table} t").split("\n") if line]


def mysql(sql: Sql, table: str) -> Rows:
    columns = [line.split("|")[:2] for line in sql(f"SHOW COLUMNS FROM {table}").splitlines()]
    # The server prints a float with six digits.
    printed = [f"`{name}` + 0e0" if kind == "float" else f"`{name}`" for name, kind in columns]
    lines = sql(f"SELECT {', '.join(f'HEX(CAST({it} AS BINARY))' for it in printed)} FROM {table}").splitlines()
    return [
        {
            name: bytes.fromhex(cell) if "blob" in kind else bytes.fromhex(cell).decode()
            for (name, kind), cell in zip(columns, line.split("|"), strict=True)
            if cell != "NULL"
        }
        for line in lines
    ]


def sqlite(file: Path, table: str) -> Rows:
    with closing(sqlite3.connect(file, timeout=30)) as database:
        database.row_factory = sqlite3.Row
        try:
            return [dict(row) for row in database.execute(f"SELECT * FROM {table}")]
        except sqlite3.OperationalError as error:
            raise OSError(error) from error


def redis(port: int, topic: str) -> Rows:
    lines = run("redis-cli", "-p", port, "-a", PASSWORD, "EVAL", HASHES, 0, f"{topic}:*").split()
    hashes = [[bytes.fromhex(part) for part in line.split(",")] for line in lines]
    pairs = [zip(parts[::2], parts[1::2], strict=True) for parts in hashes]
    return [{name.decode(): it if name == b"octets" else it.decode() for name, it in fields} for fields in pairs]


def search(address: str, index: str) -> Rows:
    http("POST", f"http://{address}/{index}/_refresh")
    found = exact(http("GET", f"http://{address}/{index}/_search?size=1000")[1])
    return [hit["_source"] for hit in found.get("hits", {}).get("hits", [])]


def mongodb(client: MongoClient[dict[str, Any]], collection: str) -> Rows:
    def plain(value: object) -> object:
        if isinstance(value, DatetimeMS):
            return Micros(int(value) * 1000)
        if isinstance(value, Binary):
            return str(value.as_uuid())
        return value.to_decimal() if isinstance(value, Decimal128) else value

    options: CodecOptions[dict[str, Any]] = CodecOptions(datetime_conversion=DatetimeConversion.DATETIME_MS)
    documents = client.get_database("copy", options)[collection].find()
    return [{name: plain(value) for name, value in document.items()} for document in documents]


def json_lines(file: Path) -> Rows:
    return unwrapped(exact(line) for line in file.read_bytes().split(b"\n")[:-1])


def csv_rows(file: Path) -> Rows:
    """An empty cell is both null and an empty text; it is returned as the latter."""
    rows = list(csv.DictReader(io.StringIO(file.read_bytes().decode(), newline="")))
    return [exact(row["after"]) if row.get("op") else row for row in rows]


def counted(unit: int, largest: int) -> Callable[..., Micros]:
    return lambda count, *_: Micros(count * math.inf if abs(count) == largest else count * unit)


def avro(file: Path) -> Rows:
    # Python's own dates end at the years 1 and 9999.
    readers = fastavro.read.LOGICAL_READERS
    readers["int-date"] = counted(DAY, 2**31 - 1)
    for name in ["time", "timestamp", "local-timestamp"]:
        readers[f"long-{name}-micros"] = counted(1, 2**63 - 1)
    with file.open("rb") as data:
        return unwrapped(fastavro.reader(data))


def parquet(file: Path) -> Rows:
    with duckdb.connect(config={"autoinstall_known_extensions": False}) as engine:
        engine.sql("SET TimeZone = 'UTC'")
        table = engine.read_parquet(str(file))
        table = table.select("after.*") if "op" in table.columns else table
        kinds = zip(table.columns, map(str, table.types), strict=True)
        columns = [f'"{name}"::VARCHAR' if kind.startswith(("DATE", "TIME")) else f'"{name}"' for name, kind in kinds]
        return [dict(zip(table.columns, row, strict=True)) for row in table.select(", ".join(columns)).fetchall()]
