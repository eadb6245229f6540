"""The plain computation: each operator's final results by its definition, with no notion of lateness."""

from differential.records import Row
from differential.topology import WINDOWS, Operator

UNLIMITED_END_MS = 2**63 - 1


def compute(operator: Operator, rows: list[Row]) -> list[Row]:
    """Takes the input rows of one key. A join's left side has the type `a`, and its right side `b`."""
    if operator.kind in WINDOWS:
        # Only these two kinds include their end.
        end_ms = 1 if operator.kind in ("sliding", "session") else 0
        contents = {
            (start, end): [row for row in rows if start <= row.time_ms < end + end_ms]
            for start, end in windows(operator, sorted(row.time_ms for row in rows))
        }
        return [combine(members, window) for window, members in contents.items() if members]

    lefts, rights = ([row for row in rows if row.ids[0].startswith(side)] for side in "ab")
    if operator.kind == "lookup":
        versions = sorted(rights, key=lambda row: row.time_ms)
        return [combine([left, *[row for row in versions if row.time_ms <= left.time_ms][-1:]]) for left in lefts]

    pairs = [
        [left, right] for left in lefts for right in rights if abs(left.time_ms - right.time_ms) <= operator.size_ms
    ]
    paired = {row for pair in pairs for row in pair}
    outer = {"inner": [], "left": lefts, "outer": rows}[operator.kind]
    return [*map(combine, pairs), *(row for row in outer if row not in paired)]


def windows(operator: Operator, times: list[int]) -> set[tuple[int, int]]:
    size, advance = operator.size_ms, operator.advance_ms
    if operator.kind == "unlimited":
        return {(operator.start_ms, UNLIMITED_END_MS)}
    if operator.kind == "session":
        starts = [time for time in times if not any(0 < time - other <= size for other in times)]
        ends = [time for time in times if not any(0 < other - time <= size for other in times)]
        return set(zip(starts, ends, strict=True))

    if operator.kind == "sliding":
        starts = [start for time in times for start in (time - size, time + 1)]
    else:
        starts = [start for time in times for start in range(time - time % advance, time - size, -advance)]
    return {(start, start + size) for start in starts}


def combine(rows: list[Row], window: tuple[int, ...] = ()) -> Row:
    ids = sorted(record for row in rows for record in row.ids)
    return Row(rows[0].key, window, tuple(ids), max(row.time_ms for row in rows))
