"""Finds the differences between two sides' records, and groups them by their place and kind.

A place is a path such as `numbers value.row.c_real` or `users value schema.source.lsn.optional`; `row` stands for both
`before` and `after`. Numbers are compared as their text, and the order of fields counts, since keys are hashed as bytes.
"""

import difflib
import json
import re
from collections import defaultdict
from collections.abc import Iterator
from dataclasses import dataclass, field
from functools import cache
from typing import Any

Record = dict[str, Any]
Found = Iterator[tuple[str, object, object]]

# Only the type of these values is compared. They are times, versions, and the id of a task's run.
ALWAYS_OTHER = re.compile(r"(?<!row)[._](ts_[mun]s|version)$|runId$")
# The same for positions in the log, unless both sides have read the same change of one database.
POSITIONS = re.compile(
    r"source\.(lsn|txId|sequence|xmin|file|pos|gtid|thread)$|transaction(\.| value\.)id$|transaction key\.id$"
)
ROW = re.compile(r"\.(before|after)(?=\.)")


class Number(str):
    """A number as it was written."""


class Missing:
    """Stands for a field or a record that one side lacks."""


@dataclass
class Group:
    """All differences of one place, with the first as their example."""

    example: str
    count: int = 0
    sets: dict[str, None] = field(default_factory=dict)
    topics: dict[str, None] = field(default_factory=dict)


def parse(text: str | None) -> Any:
    try:
        return json.loads(text or "null", parse_int=Number, parse_float=Number)
    except ValueError:
        return text


@cache
def split(text: str | None) -> tuple[str | None, Any]:
    """Returns the text of the schema, and the payload."""
    if text and text.startswith('{"schema":'):
        schema, _, payload = text.removeprefix('{"schema":').partition(',"payload":')
        return schema, parse(payload[:-1])
    return None, parse(text)


def by_names(schema: Any) -> Any:
    """Turns the lists of fields into objects, so that a path names its field."""
    if not isinstance(schema, dict):
        return schema
    own = {name: by_names(value) for name, value in schema.items() if name not in ["fields", "field"]}
    return own | {f".{item['field']}": by_names(item) for item in schema.get("fields", [])}


def walk(place: str, theirs: Any, ours: Any) -> Found:
    if isinstance(theirs, dict) and isinstance(ours, dict):
        for name in theirs | ours:
            yield from walk(f"{place}.{name}".replace("..", "."), theirs.get(name, Missing), ours.get(name, Missing))
        orders = [[name for name in side if name in theirs and name in ours] for side in [theirs, ours]]
        if orders[0] != orders[1]:
            yield f"{place} (order)", orders[0], orders[1]
    elif isinstance(theirs, list) and isinstance(ours, list) and len(theirs) == len(ours):
        for pair in zip(theirs, ours, strict=True):
            yield from walk(f"{place}[]", *pair)
    elif type(theirs) is not type(ours) or theirs != ours:
        yield place, theirs, ours


@cache
def schema_differences(part: str, theirs: str | None, ours: str | None) -> list[tuple[str, object, object]]:
    return list(walk(f"{part} schema", by_names(parse(theirs)), by_names(parse(ours))))


def record_differences(topic: str, theirs: Record, ours: Record, same_log: bool) -> Found:
    for part in ["key", "value"]:
        (their_schema, their_payload), (our_schema, our_payload) = split(theirs.get(part)), split(ours.get(part))
        yield from schema_differences(part, their_schema, our_schema)
        yield from without_variables(
            topic, walk(part, their_payload, our_payload), same_log and operation(theirs) != "r"
        )
    headers = [
        {it["name"]: it.get("value", it.get("value_base64")) for it in side.get("headers", [])}
        for side in [theirs, ours]
    ]
    yield from without_variables(topic, walk("header", *headers), same_log)


def without_variables(topic: str, found: Found, same_log: bool) -> Found:
    for place, theirs, ours in found:
        path = ROW.sub(".row", f"{topic} {place}")
        varies = ALWAYS_OTHER.search(path) or (not same_log and POSITIONS.search(path))
        if not varies or type(theirs) is not type(ours):
            yield place, theirs, ours


def operation(record: Record) -> str:
    payload = split(record.get("value"))[1]
    if isinstance(payload, dict):
        return str(payload.get("op") or payload.get("__op") or payload.get("status") or "row")
    return "tombstone" if payload is None else "value"


def label(record: Record) -> str:
    if record["topic"].endswith(".transaction"):
        # Its key is a position in the log.
        return f"{operation(record)} {show(split(record['value'])[1].get('data_collections'))}"
    return f"{operation(record)} {show(split(record.get('key'))[1])}"


def show(value: object, width: int = 110) -> str:
    if value is Missing:
        return "nothing"
    if isinstance(value, dict):
        text = "{" + ", ".join(f"{name}: {show(item)}" for name, item in value.items()) + "}"
    elif isinstance(value, list):
        text = "[" + ", ".join(map(show, value)) + "]"
    else:
        text = value if isinstance(value, Number) else json.dumps(value, ensure_ascii=False)
    return text if len(text) <= width else f"{text[:width]}…"


def pairs(theirs: list[Record], ours: list[Record]) -> Iterator[tuple[Record | None, Record | None]]:
    """Aligns two topics by operations and keys, so that one missing record is one difference."""
    matcher = difflib.SequenceMatcher(None, [*map(label, theirs)], [*map(label, ours)], autojunk=False)
    for _, their_start, their_end, our_start, our_end in matcher.get_opcodes():
        if their_end - their_start == our_end - our_start:
            yield from zip(theirs[their_start:their_end], ours[our_start:our_end], strict=True)
        else:
            yield from ((record, None) for record in theirs[their_start:their_end])
            yield from ((None, record) for record in ours[our_start:our_end])


def differences(theirs: list[Record], ours: list[Record], same_log: bool) -> Iterator[tuple[str, str, str]]:
    """Returns the table, the place and a description of each difference between the records of one connector."""
    topics: dict[str, tuple[list[Record], list[Record]]] = defaultdict(lambda: ([], []))
    for side, records in enumerate([theirs, ours]):
        for record in records:
            topics[record["topic"]][side].append(record)
    for name, (their_records, our_records) in topics.items():
        topic = name.rpartition(".")[2] if "." in name else "(prefix)"
        if not their_records or not our_records:
            yield topic, "topic", f"{name}: Debezium {len(their_records)} records, Klamm {len(our_records)}"
            continue
        for their, our in pairs(their_records, our_records):
            if their and our:
                for place, first, second in record_differences(topic, their, our, same_log):
                    image = "before, " if ".before." in place and "schema" not in place else ""
                    yield (
                        topic,
                        ROW.sub(".row", place),
                        f"Debezium {show(first)}, Klamm {show(second)} ({image}{label(their)})",
                    )
            elif record := their or our or {}:
                yield topic, f"record only of {'Debezium' if their else 'Klamm'}", label(record)
