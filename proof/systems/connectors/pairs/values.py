"""Generated values of every type, and their meaning whatever form a system returns them in."""

import base64
import json
import math
import random
import re
import struct
import uuid
from collections.abc import Callable
from dataclasses import dataclass
from datetime import date, datetime, timedelta
from decimal import Decimal
from typing import Any

from bson import Decimal128, Int64

DAY = 86_400_000_000
CLOCK = r"(?P<sign>-)?(?P<hours>\d+):(?P<minutes>\d\d):(?P<seconds>\d\d(\.\d+)?)"
MOMENT = rf"(?P<year>[+-]?\d+)-(?P<month>\d\d)-(?P<day>\d\d)([T ]{CLOCK})?(Z|\+00(:00)?)?"
# Keys that a collation, a parser or a file system may take for the same.
KEYS = [
    "a",
    "a ",
    "A",
    " a",
    "á",
    "a\u0301",
    "ss",
    "ß",
    "1",
    "01",
    "1.0",
    "😀",
    "😁",
    "a:b",
    "a/b",
    "'",
    '"',
    "\\",
    "%",
]
TEXTS = [
    "",
    " ",
    "NULL",
    "null",
    "0x41",
    "1e3",
    "007",
    "2024-01-01",
    "'); --",
    'a,"b"\r\n\tc\\',
    "é\u200f𝄞",
    "x" * 9000,
]


@dataclass(frozen=True)
class Micros:
    """A time as a reader has returned it, in microseconds since 1970 or since midnight."""

    count: float


def number(found: Any) -> object:
    value = Decimal(repr(found) if isinstance(found, float) else found)
    return "NaN" if value.is_nan() else value


def double(found: Any) -> object:
    return "NaN" if math.isnan(float(found)) else float(found)


def single(found: Any) -> object:
    return double(struct.unpack("f", struct.pack("f", float(found)))[0])


def truth(found: Any) -> object:
    return {"true": True, "1": True, "false": False, "0": False}[str(found).lower()]


def text(found: Any) -> object:
    return found


def binary(found: Any) -> object:
    if isinstance(found, bytes):
        return found
    return bytes.fromhex(found[2:]) if found.startswith("\\x") else base64.b64decode(found, validate=True)


def document(found: Any) -> object:
    return json.loads(found, parse_float=Decimal) if isinstance(found, str) else found


def clock(parts: re.Match[str]) -> Decimal:
    if parts["hours"] is None:
        return Decimal(0)
    seconds = int(parts["hours"]) * 3600 + int(parts["minutes"]) * 60 + Decimal(parts["seconds"])
    return seconds * (-1_000_000 if parts["sign"] else 1_000_000)


def time(found: Any) -> object:
    if isinstance(found, Micros):
        return found.count
    if found in ("infinity", "-infinity"):
        return float(found)
    if parts := re.fullmatch(CLOCK, found):
        return clock(parts)
    if not (parts := re.fullmatch(MOMENT, bare := re.sub(r" \(?BC\)?", "", found))):
        raise ValueError(found)
    # The calendar repeats every 400 years.
    periods, year = divmod((int(parts["year"]) if bare == found else 1 - int(parts["year"])) - 2000, 400)
    days = (date(2000 + year, int(parts["month"]), int(parts["day"])) - date(1970, 1, 1)).days + periods * 146_097
    return days * DAY + clock(parts)


@dataclass(frozen=True)
class Type:
    """A column, with its declaration in each source that has it."""

    name: str
    meaning: Callable[[Any], object]
    declared: dict[str, str]
    # Every sink has to take these, and may refuse those of `edges`, which are by source.
    usual: list[str]
    edges: dict[str, list[str]]


@dataclass(frozen=True)
class Row:
    """A row has only one value, so that a refusal concerns no other."""

    id: int
    key: str
    type: Type
    text: str
    is_edge: bool


def types(seed: int) -> list[Type]:
    dice = random.Random(seed)

    def some(make: Callable[[], object]) -> list[str]:
        return [str(make()) for _ in range(4)]

    def integers(bits: int) -> list[str]:
        top = 2 ** (bits - 1)
        return [str(-top), str(top - 1), "0", *some(lambda: dice.randrange(-top, top))]

    def decimals(digits: int, scale: int) -> list[str]:
        counts = [10**digits - 1, 1 - 10**digits, 1, 0, *some(lambda: dice.randrange(-(10**digits) + 1, 10**digits))]
        return [format(Decimal(f"{count}e-{scale}"), "f") for count in counts]

    def floats(code: str, bits: int, top: int) -> list[str]:
        return some(lambda: dice.choice([1, -1]) * struct.unpack(code, dice.randrange(top).to_bytes(bits // 8))[0])

    def moments(first: int, last: int, unit: str) -> list[str]:
        span = (datetime(last, 1, 1) - datetime(first, 1, 1)) // timedelta(microseconds=1)
        at = [datetime(first, 1, 1) + timedelta(microseconds=dice.randrange(span)) for _ in range(4)]
        return [it.isoformat(" ", unit) for it in at]

    def column(
        name: str, meaning: Callable[[Any], object], declared: str, usual: list[str], **edges: list[str]
    ) -> Type:
        by_source = zip(["postgres", "mysql", "sqlite", "json", "mongodb"], declared.split("|"), strict=False)
        return Type(name, meaning, {source: it for source, it in by_source if it}, usual, edges)

    not_finite = ["NaN", "Infinity", "-Infinity"]
    doubles = ["1.7976931348623157e308", "5e-324", *floats(">d", 64, 0x7FF << 52)]
    far = ["infinity", "-infinity", "0044-03-15 12:00:00 BC", "12026-01-31 08:00:00.5"]
    stamps = ["1969-12-31 23:59:59.999999", "9999-12-31 23:59:59.999999", *moments(1000, 9999, "microseconds")]
    letters = "aZ09 '\"\\%_,;\n{}[]ßЖ中😀"
    return [
        column("truth", truth, "boolean|boolean|boolean|bare|bool", ["true", "false"]),
        column("tiny", number, "|tinyint", integers(8)),
        column("small", number, "smallint|smallint", integers(16)),
        column("medium", number, "int|int|||int", integers(32)),
        column("large", number, "bigint|bigint|integer|bare|long", [*integers(64), "9007199254740993"]),
        column("positive", number, "|bigint unsigned", ["0", str(2**63 - 1)], mysql=[str(2**64 - 1)]),
        column("price", number, "numeric(12,2)|decimal(12,2)|||decimal", decimals(12, 2)),
        column("wide", number, "numeric(38,18)|decimal(38,18)||bare", decimals(38, 18)),
        column("free", number, "numeric", [*decimals(38, 25), "0.0049"], postgres=["1" + "0" * 80, "0." + "1" * 80]),
        column("single", single, "real|float", ["0.1", "1234567", *floats(">f", 32, 0x7F00_0000)], postgres=not_finite),
        column(
            "twice",
            double,
            "float8|double|real|bare|double",
            ["0.1", "0.30000000000000004", *some(lambda: dice.uniform(-1, 1) * 10 ** dice.randrange(-30, 30))],
            postgres=[*not_finite, *doubles],
            **dict.fromkeys(["mysql", "sqlite", "json", "mongodb"], doubles),
        ),
        column(
            "words",
            text,
            "text|longtext|text|quoted|string",
            [*TEXTS, *some(lambda: "".join(dice.choices(letters, k=30)))],
            **{source: ["a\0b"] for source in ["mysql", "sqlite", "json", "mongodb"]},
        ),
        column(
            "octets",
            binary,
            "bytea|blob|blob||binData",
            ["\\x", "\\x00ff", *some(lambda: "\\x" + dice.randbytes(20).hex())],
        ),
        column("bits", text, "bit(10)", ["0100000010", "0000000000"]),
        column(
            "day",
            time,
            "date|date",
            ["1969-12-31", "1582-10-10", "9999-12-31", *(it[:10] for it in moments(1000, 9999, "seconds"))],
            postgres=["infinity", "-infinity", "0044-03-15 BC", "12026-01-31"],
            mysql=["0000-00-00"],
        ),
        column(
            "clock",
            time,
            "time(6)|time(6)",
            ["00:00:00", "23:59:59.999999", *(it[11:] for it in moments(2000, 2001, "microseconds"))],
            postgres=["24:00:00"],
            mysql=["-838:59:59", "838:59:59", "-00:00:00.000001"],
        ),
        column("clock3", time, "time(3)", [it[11:] for it in moments(2000, 2001, "milliseconds")]),
        column("stamp", time, "timestamp(6)|datetime(6)", stamps, postgres=far, mysql=["0000-00-00 00:00:00"]),
        column("stamp3", time, "timestamp(3)|datetime(3)|||date", moments(1000, 9999, "milliseconds"), postgres=far),
        column("moment", time, "timestamptz|timestamp(6) NULL", moments(1971, 2038, "microseconds"), postgres=far),
        column("uid", text, "uuid", some(lambda: uuid.UUID(int=dice.getrandbits(128), version=4))),
        column("doc", document, "jsonb|json", ['{"a": [1, null, "é\\"\\\\"], "b": 9007199254740993}', "[]"]),
    ]


def rows(source: str, seed: int) -> list[Row]:
    found = [
        (column, value, is_edge)
        for column in types(seed)
        if source in column.declared
        for values, is_edge in [(column.usual, False), (column.edges.get(source, []), True)]
        for value in values
    ]
    keys = [*KEYS, *(f"k{id}" for id in range(len(found)))]
    return [Row(id, keys[id], *parts) for id, parts in enumerate(found)]


def literal(source: str, row: Row) -> str:
    if row.type.meaning is binary and source != "postgres":
        return f"X'{row.text[2:]}'"
    if source == "postgres":
        return quoted(source, row.text)
    return row.text if row.type.meaning in (truth, number, single, double) else quoted(source, row.text)


def quoted(source: str, value: str) -> str:
    digits = value.encode().hex()
    if source == "postgres":
        return "E'" + value.replace("\\", "\\\\").replace("'", "''").replace("\r", "\\r") + "'"
    return f"CONVERT(X'{digits}' USING utf8mb4)" if source == "mysql" else f"CAST(X'{digits}' AS TEXT)"


def create(source: str, table: str, key_type: str, seed: int) -> str:
    columns = ", ".join(f"{it.name} {it.declared[source]}" for it in types(seed) if source in it.declared)
    return f"CREATE TABLE {table} (k {key_type} PRIMARY KEY, id int NOT NULL, {columns});"


def insert(source: str, table: str, some: list[Row]) -> str:
    values = [(row.type.name, f"{quoted(source, row.key)}, {row.id}, {literal(source, row)}") for row in some]
    return "".join(f"INSERT INTO {table} (k, id, {name}) VALUES ({row});\n" for name, row in values)


def json_line(row: Row) -> str:
    value = row.text if row.type.declared["json"] == "bare" else json.dumps(row.text)
    return f'{{"k": {json.dumps(row.key)}, "id": {row.id}, "{row.type.name}": {value}}}\n'


def bson_document(row: Row) -> dict[str, object]:
    makers: dict[str, Callable[[str], object]] = {"bool": truth, "int": int, "long": Int64, "decimal": Decimal128}
    makers |= {"double": float, "string": str, "binData": binary, "date": datetime.fromisoformat}
    value = makers[row.type.declared["mongodb"]](row.text)
    return {"_id": row.key, "k": row.key, "id": row.id, row.type.name: value}
