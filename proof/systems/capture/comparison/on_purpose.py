"""The differences from Debezium that Klamm has on purpose. The comparison fails if the manual lacks one."""

import re
from dataclasses import dataclass


@dataclass(frozen=True)
class Intended:
    # A regular expression for the whole of `DATABASE SET TABLE PLACE: DESCRIPTION`, as `compare.py --all` prints it.
    pattern: str
    reason: str
    # Words that stand in a page under docs/.
    manual: str

    def covers(self, difference: str) -> bool:
        return re.fullmatch(self.pattern, difference, re.DOTALL) is not None


INTENDED: list[Intended] = [
    Intended(
        r'\w+ masks users value.row.note: Debezium "ä€.", Klamm "ä€" .*',
        "a truncation does not split a character",
        "A truncation in the middle of an emoji",
    ),
    Intended(
        r'postgres \w+ docs value(.row)?.(body|raw): Debezium "[\w=]{9,40}", Klamm "\w{99,}… \((c|row) {id: 2}\)',
        "a new key's row has its large values",
        "The create event after a key change",
    ),
    Intended(
        r"postgres \w+ parted topic: \S+ Debezium 1 records, Klamm 0",
        "a partitioned table's rows are read once",
        "The snapshot of a partitioned table",
    ),
    Intended(
        r"\w+ \w+ keyless record only of Debezium: tombstone null",
        "a tombstone needs a key",
        "A delete in a table without a key",
    ),
    Intended(
        r"postgres edges edge_arrays value.row.c_integer_array: Debezium \[null, null\], Klamm null .*",
        "an array of several dimensions is null",
        "A multidimensional array",
    ),
    Intended(
        r'postgres edges edge_times value.row.\w+: Debezium \S+ Klamm "(-?infinity|24:00:00Z)" .*',
        "infinity and the end of a day stay what they are",
        "Infinite dates and `24:00`",
    ),
    Intended(
        r'postgres unknowns unknowns value.row.c_name: Debezium null, Klamm "abc" .*',
        "the type name has its value in the stream too",
        "The type `name` during streaming",
    ),
    Intended(
        r'postgres origins numbers value schema.row.c_numeric.parameters.\S+: Debezium "(131089|0)", Klamm ("0"|nothing) .*',
        "a numeric is described alike in snapshot and stream",
        "The column length that `column.propagate.source.type` reports",
    ),
    Intended(
        r"(mysql|mariadb) edges edge_numbers value.row.c_float: Debezium \S+ Klamm \S+ \(r .*",
        "a snapshot has all digits of a float",
        "A `FLOAT` in a snapshot",
    ),
    Intended(
        r"mysql edges edge_times value.row.c_year: Debezium (2000|1900), Klamm 0 .*",
        "the year 0000 stays what it is",
        "The `YEAR` 0000",
    ),
    Intended(
        r"(mysql|mariadb) \w+ \(prefix\) value.source.row: Debezium \d+, Klamm 0 .*",
        "a statement has no row",
        "`source.row` in a schema change event",
    ),
]
