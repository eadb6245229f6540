"""Seeded input records with mixed clocks, disorder, gaps and outliers, and the rows that operators exchange.

A record's value is its id, such as `aq17`: its type, a second key and a number. The types `a` and `b` are data, and
`h` is a heartbeat, which most pipelines filter out. Timestamps are unique, and windows last a few milliseconds, so
that many records lie exactly on a boundary.
"""

from dataclasses import dataclass
from random import Random

from confluent_kafka import murmur2

# These keys cover all partitions of a topic with up to three.
KEYS = "pqt"
START_MS = 1_600_000_000_000
CENTURY_MS = 100 * 365 * 24 * 60 * 60 * 1000
# The input ends with two rounds of records for each key and type, this far apart. They close the windows of the
# first and of the second stateful operator.
ROUND_MS = 10_000_000


@dataclass(frozen=True, order=True)
class Row:
    key: str
    # The start and the end; empty outside an aggregation.
    window: tuple[int, ...]
    # Empty in a tombstone.
    ids: tuple[str, ...]
    time_ms: int

    @staticmethod
    def parse(key: str, value: str, time_ms: int) -> tuple[str, Row]:
        """Returns the operator's name and the row of an output record."""
        operator, plain_key, *window = key.split()
        return operator, Row(plain_key, tuple(map(int, window)), tuple(value.split("+") if value else ()), time_ms)

    def __str__(self) -> str:
        window = [time_ms - START_MS for time_ms in self.window] or ""
        return f"{self.key}{window}={'+'.join(self.ids)}@{self.time_ms - START_MS}"


# Each stateful operator's output, by its name.
Results = dict[str, list[Row]]


@dataclass(frozen=True)
class Record:
    topic: str
    partition: int
    row: Row
    # How far it is behind the highest earlier timestamp in its partition.
    lateness_ms: int


def generate(random: Random, topics: list[str], partitions: int, grace_ms: int) -> list[Record]:
    records = []
    highest: dict[tuple[str, int], int] = {}
    used = set()
    for number, (key, prefix, time_ms) in enumerate([*events(random, partitions, grace_ms), *closing_events()]):
        while time_ms in used:
            time_ms += 1
        used.add(time_ms)

        place = topics[-1 if prefix.startswith("b") else 0], partition_of(key, partitions)
        highest[place] = max(highest.get(place, 0), time_ms)
        records.append(Record(*place, Row(key, (), (f"{prefix}{number}",), time_ms), highest[place] - time_ms))
    return records


def partition_of(key: str, partitions: int) -> int:
    return int(murmur2(key.encode(), partitions))


def events(random: Random, partitions: int, grace_ms: int) -> list[tuple[str, str, int]]:
    """Returns the key, the id's two letters and the timestamp of each record."""
    # Only the plain computation judges most operators with several partitions, and it needs punctual records.
    flaw_probability = 0.35 if partitions == 1 else 0.15

    def sometimes(*values: int) -> int:
        return random.choice(values) if random.random() < flaw_probability else 0

    partition_skews_ms = [random.choice([0, 0, 40, 200, 60_000]) for _ in range(partitions)]
    type_skews_ms = {"a": 0, "b": sometimes(-60, 8, 60), "h": sometimes(100, 600_000)}
    late_ms_max = sometimes(30, 100)
    count = random.randint(60, 120)
    outliers = {
        random.randrange(count // 2): ("h", sometimes(CENTURY_MS)),
        random.randrange(count // 2, count): (random.choice("ab"), sometimes(-500_000, 150, CENTURY_MS)),
    }

    found = []
    now_ms = START_MS
    for number in range(count):
        now_ms += random.randint(1, 5) if random.random() < 0.97 else random.randint(50, 300)
        key = random.choice(KEYS)
        record_type, error_ms = outliers.get(number, (random.choice("aabbh"), 0))
        delay_ms = random.randint(0, grace_ms + late_ms_max) if random.random() < 0.25 else 0
        skew_ms = partition_skews_ms[partition_of(key, partitions)] + type_skews_ms[record_type]
        found.append((key, record_type + random.choice(KEYS), now_ms + skew_ms + error_ms - delay_ms))
    return found


def closing_events() -> list[tuple[str, str, int]]:
    times_ms = START_MS + ROUND_MS, START_MS + 2 * ROUND_MS
    return [(key, record_type + key, time_ms) for time_ms in times_ms for key in KEYS for record_type in "ab"]
