"""Writes at a steady rate with librdkafka, until its input ends.

usage: python3 -m zones.load TOPIC BYTES_PER_SECOND [NAME=VALUE]..

For each line of input it prints the figures since the line before, as JSON.
"""

import json
import os
import select
import sys
import time

from confluent_kafka import KafkaError, Message, Producer

from zones.cluster import BOOTSTRAP

RECORD_BYTES = 4000
STEP_SECONDS = 0.01


def main(topic: str, bytes_per_second: float, settings: dict[str, str]) -> None:
    latencies: list[float] = []
    errors: list[str] = []

    def delivered(error: KafkaError | None, record: Message) -> None:
        if error:
            errors.append(str(error))
        else:
            latencies.append(record.latency() or 0.0)

    producer = Producer({"bootstrap.servers": BOOTSTRAP, "on_delivery": delivered, **settings})
    partitions = len(producer.list_topics(topic, timeout=60).topics[topic].partitions)
    value, began, count = os.urandom(RECORD_BYTES), time.monotonic(), 0
    while True:
        while count * RECORD_BYTES < (time.monotonic() - began) * bytes_per_second:
            producer.produce(topic, value, partition=count % partitions)
            count += 1
        producer.poll(0)
        if select.select([sys.stdin], [], [], STEP_SECONDS)[0]:
            if not sys.stdin.readline():
                return
            print(json.dumps({"latencies": [round(it, 4) for it in latencies], "errors": errors}), flush=True)
            latencies.clear()
            errors.clear()


if __name__ == "__main__":
    main(sys.argv[1], float(sys.argv[2]), dict(setting.split("=") for setting in sys.argv[3:]))
