"""The queries in SQL, and the comparison of a program's results with DuckDB's.

A row is a result's key and value with a comma between them. crates/streams/proof/nexmark.rs describes them.
"""

from collections import Counter
from collections.abc import Iterable
from dataclasses import dataclass
from pathlib import Path

import duckdb

from nexmark.events import Event

READ_EVENTS = """
CREATE TABLE event AS
    SELECT string_split(line, ',') AS field FROM read_csv($file, header = false, delim = '|', columns = {line: TEXT})
"""
SPLIT_BY_KIND = """
CREATE TABLE person AS
    SELECT field[2]::BIGINT AS id, field[3]::BIGINT AS time, field[4] AS name FROM event WHERE field[1] = 'P';
CREATE TABLE auction AS
    SELECT field[2]::BIGINT AS id, field[3]::BIGINT AS time, field[4]::BIGINT AS seller, field[5]::BIGINT AS expires
    FROM event WHERE field[1] = 'A';
CREATE TABLE bid AS
    SELECT field[2]::BIGINT AS auction, field[3]::BIGINT AS time, field[4]::BIGINT AS bidder, field[5]::BIGINT AS price
    FROM event WHERE field[1] = 'B';
DROP TABLE event;
"""


@dataclass(frozen=True)
class Query:
    name: str
    # Whether a key's last record replaces its earlier ones. Otherwise each record is final, and a repeat is wrong.
    sends_updates: bool
    sql: str
    # The part of the events that Java gets.
    java_share: float = 1


HOT_ITEMS = """
WITH counted AS (
    SELECT time - time % 2000 - 2000 * hops AS start, auction, count(*) AS bids
    FROM bid, range(5) AS earlier(hops) GROUP BY ALL
)
SELECT start, start, auction, bids FROM counted
QUALIFY row_number() OVER (PARTITION BY start ORDER BY bids DESC, auction) = 1
"""
HIGHEST_BID = """
SELECT time - time % 10000 AS start, time, price, auction, bidder FROM bid
QUALIFY row_number() OVER (PARTITION BY start ORDER BY price DESC, time) = 1
"""
NEW_SELLERS = """
SELECT person.id, person.time, name, auction.time, auction.id
FROM person JOIN auction ON seller = person.id AND person.time // 10000 = auction.time // 10000
"""
WINNING_BIDS = """
SELECT id, bid.time, price, id, bidder, expires
FROM auction JOIN bid ON bid.auction = id AND bid.time BETWEEN auction.time AND expires
QUALIFY row_number() OVER (PARTITION BY id ORDER BY price DESC, bid.time) = 1
"""
USER_SESSIONS = """
WITH paused AS (
    SELECT bidder, time, time - lag(time) OVER (PARTITION BY bidder ORDER BY time) AS pause FROM bid
), numbered AS (
    SELECT bidder, time, count(*) FILTER (pause > 10000) OVER (PARTITION BY bidder ORDER BY time) AS session FROM paused
)
SELECT bidder, min(time), max(time), count(*) FROM numbered GROUP BY bidder, session
"""
QUERIES = {
    query.name: query
    for query in [
        Query("q5", sends_updates=True, sql=HOT_ITEMS),
        Query("q7", sends_updates=False, sql=HIGHEST_BID),
        Query("q8", sends_updates=False, sql=NEW_SELLERS),
        Query("q9", sends_updates=True, sql=WINNING_BIDS),
        # Each bid replaces its bidder's session, and Java reads past all replaced ones. All events would take minutes.
        Query("q11", sends_updates=False, sql=USER_SESSIONS, java_share=0.1),
    ]
}


@dataclass(frozen=True)
class Verdict:
    expected: int
    missing: Counter[str]
    unexpected: Counter[str]

    def is_right(self) -> bool:
        return not self.missing and not self.unexpected

    def share_right(self) -> float:
        return 1 - self.missing.total() / self.expected


class Judge:
    """Knows the events, without the closing ones."""

    def __init__(self, events: list[Event], folder: Path) -> None:
        self.events = len(events)
        self.last_ms = events[-1].time_ms
        file = folder / "events.txt"
        with file.open("w") as lines:
            lines.writelines(f"{event.line}\n" for event in events)

        self.database = duckdb.connect()
        self.database.execute(READ_EVENTS, {"file": str(file)})
        self.database.execute(SPLIT_BY_KIND)
        file.unlink()

    def compare(self, query: Query, records: Iterable[str]) -> Verdict:
        """Takes the rows of an output topic, each key's in their order."""
        expected = Counter(",".join(map(str, row)) for row in self.database.execute(query.sql).fetchall())
        assert expected, f"{query.name} has no results; it needs more events"

        # The second field is a time, which tells the results of the closing events from the others.
        rows = [row for row in records if int(row.split(",")[1]) <= self.last_ms]
        if query.sends_updates:
            rows = list({row.partition(",")[0]: row for row in rows}.values())

        found = Counter(rows)
        return Verdict(expected.total(), missing=expected - found, unexpected=found - expected)
