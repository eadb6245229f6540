"""The load that mod.rs describes, in its plain style, on librdkafka."""

import heapq
import os
import random
import struct
import sys
import threading
import time
from typing import Any, NoReturn

from confluent_kafka import Consumer, Producer

PRODUCERS, GROUPS, MEMBERS, VALUE_BYTES = 20, 2, 3, 1000
GRACE, PATIENCE = 1, 60
# A value begins with the record's number and the time when it was due, which is 0 if it is not counted.
HEAD = struct.Struct(">Qd")
SERVERS, TOPIC = sys.argv[1:3]


def fail(reason: object) -> NoReturn:
    """Ends all threads."""
    print(reason, file=sys.stderr, flush=True)
    os._exit(1)


def consume(group: str, seen: set[int], waits: list[float], joined: threading.Event) -> None:
    consumer = Consumer({"bootstrap.servers": SERVERS, "group.id": group, "auto.offset.reset": "earliest"})
    consumer.subscribe([TOPIC], on_assign=lambda _, partitions: joined.set() if partitions else None)
    while True:
        record = consumer.poll(1)
        if record is None:
            continue
        if record.error():
            fail(record.error())
        if record.key() is not None:
            number, due = HEAD.unpack_from(record.value())
            if due and number not in seen:
                waits.append(time.monotonic() - due)
            seen.add(number)


def produce(producers: list[Any], sent: int, interval: float, counted: float, end: float, waits: list[float]) -> int:
    """Serves the timetables of all producers, since Python runs one thread at a time. Returns the new `sent`."""
    timetable = sorted((time.monotonic() + random.uniform(0, interval), index) for index in range(PRODUCERS))
    while timetable[0][0] < end:
        due, index = timetable[0]
        heapq.heapreplace(timetable, (due + interval, index))
        time.sleep(max(0, due - time.monotonic()))
        if time.monotonic() > end + GRACE:
            waits.extend([time.monotonic() - due] * GROUPS)
            continue
        value = HEAD.pack(sent, due if due >= counted else 0).ljust(VALUE_BYTES, b"\0")
        producers[index].produce(TOPIC, value, str(random.randrange(1_000_000)))
        producers[index].poll(0)
        sent += 1
    if any(producer.flush(PATIENCE) for producer in producers):
        fail("records are not acknowledged")
    return sent


def drain(seen: set[int], sent: int) -> None:
    deadline = time.monotonic() + PATIENCE
    while len(seen) < sent:
        if time.monotonic() > deadline:
            fail(f"a group lacks {sent - len(seen)} of {sent} acknowledged records")
        time.sleep(0.005)


def main() -> None:
    groups: list[set[int]] = [set() for _ in range(GROUPS)]
    waits: list[float] = []
    joining = [threading.Event() for _ in range(GROUPS * MEMBERS)]
    for member, joined in enumerate(joining):
        arguments = (f"{TOPIC}-{member % GROUPS}", groups[member % GROUPS], waits, joined)
        threading.Thread(target=consume, args=arguments, daemon=True).start()
    settings = {
        "bootstrap.servers": SERVERS,
        "linger.ms": 5,
        "enable.idempotence": True,
        "delivery.report.only.error": True,
        "on_delivery": lambda error, _: fail(error) if error else None,
    }
    producers = [Producer(settings) for _ in range(PRODUCERS)]
    for joined in joining:
        joined.wait()
    print("ready", flush=True)
    sent = 0
    for order in sys.stdin:
        per_second, settle_ms, counted_ms = map(int, order.split())
        counted = time.monotonic() + settle_ms / 1000
        sent = produce(producers, sent, PRODUCERS / per_second, counted, counted + counted_ms / 1000, waits)
        for seen in groups:
            drain(seen, sent)
        waits.sort()
        print(waits[len(waits) // 2] * 1000, waits[len(waits) * 99 // 100] * 1000, flush=True)
        waits.clear()


main()
