"""Lets fastavro judge the cases that the seeded test of `klamm-formats` has written to a file.

Each case has a value in a writer's schema, and the copy that Klamm made of it with a later schema. fastavro must
resolve the value to what it reads from the copy.
"""

import io
import json
import struct
import sys
from pathlib import Path
from typing import Any

import fastavro

CASES_MIN = 1000
PROMOTIONS = {
    "int": {"long", "float", "double"},
    "long": {"float", "double"},
    "float": {"double"},
    "string": {"bytes"},
    "bytes": {"string"},
}


def read(data: list[int], writer: Any, reader: Any = None) -> Any:
    # The names of records tell the branches of a union apart.
    return fastavro.schemaless_reader(io.BytesIO(bytes(data)), writer, reader, return_record_name=True)


def agrees(resolved: Any, copied: Any) -> bool:
    if isinstance(copied, tuple) and not isinstance(resolved, tuple):
        # fastavro names a record only if the writer had it in a union.
        return agrees(resolved, copied[1])
    if type(resolved) is not type(copied):
        return False

    if isinstance(copied, dict):
        return resolved.keys() == copied.keys() and all(agrees(resolved[name], copied[name]) for name in copied)
    if isinstance(copied, list | tuple):
        return len(resolved) == len(copied) and all(map(agrees, resolved, copied))
    if isinstance(copied, float) and resolved.is_integer() and abs(resolved) < 2**64:
        # Python has no type for 32 bits, so fastavro promotes an integer to a double in place of a float.
        return copied in (resolved, struct.unpack("f", struct.pack("f", resolved))[0])
    # As a text, NaN equals itself.
    return repr(resolved) == repr(copied)


def has_earlier_promotion(schema: Any) -> bool:
    """Returns whether a union has a type behind one that it can be promoted to.

    fastavro reads such a value as the earlier type. Java and Klamm keep its own.
    """
    if isinstance(schema, dict):
        return any(map(has_earlier_promotion, schema.values()))
    if not isinstance(schema, list):
        return False

    names = [str(branch.get("type") if isinstance(branch, dict) else branch) for branch in schema]
    is_union = not any(isinstance(item, dict) and is_field(item) for item in schema)
    is_shadowed = any(set(names[:place]) & PROMOTIONS.get(name, set()) for place, name in enumerate(names))
    return (is_union and is_shadowed) or any(map(has_earlier_promotion, schema))


def is_field(item: dict[str, Any]) -> bool:
    return "name" in item and item["type"] not in ("record", "enum", "fixed")


def main(path: Path) -> None:
    cases = [json.loads(line) for line in path.read_text().splitlines()]
    judged = [case for case in cases if not has_earlier_promotion(case["reader"])]
    if len(judged) < CASES_MIN:
        sys.exit(f"{path} has only {len(judged)} cases that fastavro can judge")

    for case in judged:
        resolved = read(case["written"], case["writer"], case["reader"])
        copied = read(case["copy"], case["reader"])
        if not agrees(resolved, copied):
            sys.exit(f"fastavro reads {resolved}, and Klamm {copied}, in {json.dumps(case)}")
    print(f"fastavro agrees with {len(judged)} cases, and cannot judge {len(cases) - len(judged)}")


if __name__ == "__main__":
    main(Path(sys.argv[1]))
