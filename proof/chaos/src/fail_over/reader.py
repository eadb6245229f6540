"""Prints partition, offset and value of each record.

reader.py BOOTSTRAP TOPIC GROUP             joins the group and commits after each poll
reader.py BOOTSTRAP TOPIC GROUP OFFSET...   starts each partition at an offset
"""

import sys

from confluent_kafka import Consumer, TopicPartition

bootstrap, topic, group, *offsets = sys.argv[1:]
consumer = Consumer(
    {
        "bootstrap.servers": bootstrap,
        "group.id": group,
        "auto.offset.reset": "earliest",
        "enable.auto.commit": False,
        "session.timeout.ms": 6000,
        "heartbeat.interval.ms": 1000,
    }
)
if offsets:
    consumer.assign([TopicPartition(topic, at, int(it)) for at, it in enumerate(offsets)])
else:
    consumer.subscribe([topic])
while True:
    records = [it for it in consumer.consume(500, 0.05) if it.error() is None]
    for record in records:
        print(record.partition(), record.offset(), (record.value() or b"").decode())
    sys.stdout.flush()
    if records and not offsets:
        consumer.commit()
