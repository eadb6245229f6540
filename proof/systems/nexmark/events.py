"""Seeded events of an auction site, with Nexmark's proportions, sizes and hot keys.

An event is a line without a key. Padding brings it to Nexmark's average size for its kind:

    P,person,time,name,padding
    A,auction,time,seller,expires,padding
    B,auction,time,bidder,price,padding

One event happens each millisecond, and goes to a random partition. So each partition is in order, and none is late.
"""

import random
import string
from collections.abc import Iterator
from typing import NamedTuple

# Each round of 50 events has one person, three auctions and 46 bids, in this order.
ROUND_EVENTS = 50
ROUND_AUCTIONS = 3
SIZES_BYTES = {"P": 200, "A": 500, "B": 100}

# The first of every hundred ids is hot until the next hundred begins. It gets this share of the references.
HOT_EVERY = 100
HOT_AUCTION_SHARE = 1 / 2
HOT_PERSON_SHARE = 3 / 4
# The other references go to the newest ids, and to a few that do not exist yet.
ACTIVE_PERSONS = 1000
ACTIVE_AUCTIONS = 100
IDS_AHEAD = 10
# On average, an auction lasts until all active auctions are newer.
AUCTION_MS_MAX = 2 * ACTIVE_AUCTIONS * ROUND_EVENTS // ROUND_AUCTIONS

FIRST_ID = 1000
# These lie below FIRST_ID, and are enough to reach every partition of a repartition topic.
CLOSING_IDS = range(32)
# The first wave closes the windows of the events. The second sends the first on to a second stage of windows.
CLOSING_WAVES_MS = (60_000, 120_000)


class Event(NamedTuple):
    partition: int
    time_ms: int
    line: str


def generate(seed: int, count: int, partitions: int, start_ms: int) -> Iterator[Event]:
    """Yields the events in the order of their times."""
    dice = random.Random(seed)
    letters = "".join(dice.choices(string.ascii_lowercase, k=1 << 16))

    def text(length: int) -> str:
        start = dice.randrange(len(letters) - length)
        return letters[start : start + length]

    def reference(newest: int, hot_share: float, active: int) -> int:
        if dice.random() < hot_share:
            return newest - newest % HOT_EVERY
        return dice.randint(max(FIRST_ID, newest - active), newest + IDS_AHEAD)

    person = auction = FIRST_ID - 1
    for number in range(count):
        time_ms = start_ms + number
        if number % ROUND_EVENTS == 0:
            person += 1
            line = f"P,{person},{time_ms},{text(12)},"
        elif number % ROUND_EVENTS <= ROUND_AUCTIONS:
            auction += 1
            seller = reference(person, HOT_PERSON_SHARE, ACTIVE_PERSONS)
            line = f"A,{auction},{time_ms},{seller},{time_ms + dice.randint(1, AUCTION_MS_MAX)},"
        else:
            wanted = reference(auction, HOT_AUCTION_SHARE, ACTIVE_AUCTIONS)
            bidder = reference(person, HOT_PERSON_SHARE, ACTIVE_PERSONS)
            # Each order of magnitude between one dollar and a million is equally likely.
            cents = round(100 * 10 ** (6 * dice.random()))
            line = f"B,{wanted},{time_ms},{bidder},{cents},"

        yield Event(dice.randrange(partitions), time_ms, line + text(SIZES_BYTES[line[0]] - len(line)))


def closing(partitions: int, end_ms: int) -> Iterator[Event]:
    """Yields later events of each kind for each partition, which close all windows that began before `end_ms`."""
    for wave_ms in CLOSING_WAVES_MS:
        time_ms = end_ms + wave_ms
        for partition in range(partitions):
            for key in CLOSING_IDS:
                yield Event(partition, time_ms, f"P,{key},{time_ms},closing,")
                yield Event(partition, time_ms, f"A,{key},{time_ms},{key},{time_ms},")
                yield Event(partition, time_ms, f"B,{key},{time_ms},{key},0,")
