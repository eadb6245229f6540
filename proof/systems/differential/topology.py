"""Seeded topologies, in the format that Differential.java and the example `differential` both read.

Aggregations and joins collect the ids of their records, so a result shows exactly which records were kept.
"""

from dataclasses import dataclass, fields, replace
from math import ceil
from random import Random

from differential.records import CENTURY_MS, KEYS, START_MS

FIXED_WINDOWS = ("tumbling", "hopping", "unlimited")
WINDOWS = (*FIXED_WINDOWS, "sliding", "session")
STREAM_JOINS = ("inner", "left", "outer")
# A lookup is a left join with a versioned table, with a grace period.
STATEFUL = (*WINDOWS, *STREAM_JOINS, "lookup")


@dataclass(frozen=True)
class Operator:
    # One of STATEFUL, or source, filter, branch, merge, rekey or repartition.
    kind: str
    input: Operator | None = None
    other: Operator | None = None
    name: str = ""
    # The record types that a filter or branch keeps.
    types: str = ""
    # The new key: "second" for the second key of the value's first id, or the constant "all".
    key: str = ""
    # Also the gap of sessions, and the time difference of sliding windows and joins.
    size_ms: int = 0
    advance_ms: int = 0
    start_ms: int = 0
    grace_ms: int = 0
    retention_ms: int = 0
    # "updates", "close" (the emit strategy), "suppress" (until the window closes) or "limit" (suppress for a time).
    emit: str = ""
    rows_max: int = 0
    is_cached: bool = False

    def __str__(self) -> str:
        values = {field.name: getattr(self, field.name) for field in fields(self)}
        return " ".join(f"{name}={getattr(value, 'name', value)}" for name, value in values.items() if value)

    def parents(self) -> list[Operator]:
        return [parent for parent in (self.input, self.other) if parent]

    def follows(self, *kinds: str) -> bool:
        return any(parent.kind in kinds or parent.follows(*kinds) for parent in self.parents())

    def is_repartitioned(self) -> bool:
        return self.follows("rekey")

    def depends_on_outer_grace(self) -> bool:
        """Java's left and outer joins give an out-of-order record no grace period, but the default mode does."""
        has_grace = self.kind in ("left", "outer") and self.grace_ms > 0
        return has_grace or any(parent.depends_on_outer_grace() for parent in self.parents())

    def emits_final_results(self) -> bool:
        return self.kind in STREAM_JOINS or self.emit in ("close", "suppress")

    def topics(self) -> set[str]:
        """Returns the operators whose input or repartition topics deliver this one's records."""
        if self.kind in ("source", "rekey"):
            return {self.name}
        return {topic for parent in self.parents() for topic in parent.topics()}

    def is_deterministic(self, partitions: int) -> bool:
        """Returns whether each of its tasks receives and forwards records in the same order in every run."""
        has_several_writers = self.kind == "rekey" and partitions > 1
        if has_several_writers or self.is_cached or len(self.topics()) > 1:
            return False
        return all(parent.is_deterministic(partitions) for parent in self.parents())


class Topology:
    """Two or three pipelines that share their sources. Each has one or two stateful operators."""

    def __init__(self, random: Random, topics: int, partitions: int, grace_ms: int) -> None:
        self.random = random
        self.partitions = partitions
        self.grace_ms = grace_ms
        self.operators: list[Operator] = []
        self.sources = [self.add(Operator("source")) for _ in range(topics)]
        for _ in range(random.randint(2, 3)):
            first = self.join() if random.random() < 0.3 else self.first_window()
            if first.emits_final_results() and random.random() < 0.5:
                self.second_window(first)

    def add(self, operator: Operator) -> Operator:
        self.operators.append(replace(operator, name=f"{operator.kind}{len(self.operators)}"))
        return self.operators[-1]

    def select(self, stream: Operator, types: str) -> Operator:
        return self.add(Operator(self.random.choice(["filter", "branch"]), stream, types=types))

    def rekey(self, stream: Operator, key: str = "second") -> Operator:
        return self.add(Operator("rekey", stream, key=key))

    def repartition(self, stream: Operator) -> Operator:
        return self.add(Operator("repartition", self.rekey(stream)))

    def first_window(self) -> Operator:
        stream = self.sources[0]
        types = self.random.choice(["a", "a", "ab", "ab", "abh"])
        if len(self.sources) > 1:
            stream = self.rekey(self.select(self.add(Operator("merge", stream, self.sources[1])), types))
        elif (draw := self.random.random()) < 0.3:
            stream = self.select(stream, types)
        elif draw < 0.8:
            stream = self.rekey(self.select(stream, types))
        else:
            stream = self.select(self.repartition(stream), types)
        [kind] = self.random.choices(WINDOWS, weights=[5, 4, 1, 4, 4])
        return self.window(stream, kind)

    def second_window(self, first: Operator) -> None:
        if first.kind in WINDOWS or self.random.random() < 0.5:
            first = self.rekey(first, self.random.choice(["second", "all"]))
        self.window(first, self.random.choice(["tumbling", "hopping"]))

    def window(self, stream: Operator, kind: str) -> Operator:
        if kind == "unlimited":
            return self.add(Operator(kind, stream, start_ms=START_MS + 20, emit="updates"))

        emit = self.random.choice(["updates", "close", "suppress", "suppress", "limit"])
        size_ms = self.random.choice([10, 20, 30])
        window = Operator(kind, stream, size_ms=size_ms, grace_ms=self.grace_ms, emit=emit)
        if kind in FIXED_WINDOWS:
            window = replace(window, advance_ms=size_ms if kind == "tumbling" else size_ms * 2 // 5)
            if emit == "suppress" and self.random.random() < 0.7:
                # Java never has more open windows than this, in any arrival order.
                window = replace(window, rows_max=len(KEYS) * ceil((size_ms + self.grace_ms) / window.advance_ms))

        if emit != "close" and window.is_repartitioned():
            window = replace(window, is_cached=self.random.random() < (0.5 if self.partitions > 1 else 0.15))
        if emit == "close" and window.is_deterministic(self.partitions):
            # A documented difference: Java loses final results when stream time jumps past the retention.
            window = replace(window, retention_ms=2 * CENTURY_MS)
        return self.add(window)

    def join(self) -> Operator:
        shapes = ["one rekeyed", "both rekeyed"]
        shape = self.random.choice(shapes if len(self.sources) > 1 else [*shapes, "direct", "shared", "shared"])
        streams = [self.repartition(self.sources[0])] if shape == "shared" else self.sources
        left, right = self.select(streams[0], "a"), self.select(streams[-1], "b")
        if shape in shapes:
            left = self.rekey(left)
        if shape == "both rekeyed":
            right = self.rekey(right)

        if shape in shapes and self.random.random() < 0.25:
            return self.add(Operator("lookup", left, right, grace_ms=self.grace_ms, retention_ms=2 * CENTURY_MS))
        size_ms = self.random.choice([5, 15])
        kind = self.random.choice(STREAM_JOINS)
        return self.add(Operator(kind, left, right, size_ms=size_ms, grace_ms=self.grace_ms))
