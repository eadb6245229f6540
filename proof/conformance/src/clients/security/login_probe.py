"""librdkafka, taking the orders that probe.rs describes."""

import sys
import time
from pathlib import Path
from typing import Any

from confluent_kafka import Consumer, KafkaError, KafkaException, Producer

PATIENCE_SECONDS = 60


def login(mechanism: str, user: str, secret: str) -> dict[str, Any]:
    if mechanism == "SSL":
        return {"security.protocol": "SSL", "ssl.key.location": secret, "ssl.certificate.location": secret}
    sasl = {"security.protocol": "SASL_SSL", "sasl.mechanism": mechanism}
    if mechanism == "OAUTHBEARER":
        return {**sasl, "oauth_cb": lambda _: (Path(secret).read_text(), time.time() + 3000)}
    return {**sasl, "sasl.username": user, "sasl.password": secret}


class Client:
    def __init__(self, address: str, mechanism: str, user: str, secret: str) -> None:
        self.settings = {"bootstrap.servers": address, "ssl.ca.location": "ca.pem", **login(mechanism, user, secret)}
        self.outcomes: list[str] = []
        # After a refusal librdkafka fails records itself, until it refreshes the topic's metadata.
        refresh = {"topic.metadata.refresh.interval.ms": 500}
        self.producer = Producer({**self.settings, **refresh, "error_cb": self.note_error})

    def note_error(self, error: KafkaError) -> None:
        """A refused login fails no delivery: librdkafka reports it here, and tries again."""
        if error.code() == KafkaError._AUTHENTICATION or "alert" in error.str():
            self.outcomes.append(str(error))

    def produce(self) -> str:
        self.outcomes.clear()
        self.producer.produce("t", b"hello", on_delivery=lambda error, _: self.outcomes.append(str(error or "ok")))
        deadline = time.monotonic() + PATIENCE_SECONDS
        while not self.outcomes and time.monotonic() < deadline:
            self.producer.poll(0.1)
        return self.outcomes[0] if self.outcomes else "no answer"

    def consume(self) -> str:
        group = {"group.id": "g", "auto.offset.reset": "earliest", "enable.auto.commit": False}
        consumer = Consumer({**self.settings, **group})
        consumer.subscribe(["t"])
        message = consumer.poll(PATIENCE_SECONDS)
        consumer.close()
        if message is None:
            return "no record"
        return "ok" if message.value() == b"hello" else str(message.error())


for line in sys.stdin:
    order, *words = line.split()
    if order == "open":
        client = Client(*words)
        print("ok")
    else:
        try:
            print(client.produce() if order == "produce" else client.consume())
        except KafkaException as error:
            print(error)
