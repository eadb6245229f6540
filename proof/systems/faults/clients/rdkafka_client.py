"""librdkafka, driven by the commands that ../__init__.py lists."""

import sys
from functools import cache

from confluent_kafka import Consumer, KafkaError, KafkaException, Producer

COMMON = {"bootstrap.servers": sys.argv[1], "client.id": "shop", "retry.backoff.ms": 20, "reconnect.backoff.ms": 20}
KINDS: dict[str, dict[str, str | int]] = {
    "idempotent": {"enable.idempotence": True},
    "plain": {},
    "impatient": {"socket.timeout.ms": 1000},
}
PROTOCOLS: dict[str, dict[str, str | int]] = {"classic": {"heartbeat.interval.ms": 100}, "consumer": {}}


@cache
def producer_of(kind: str) -> Producer:
    return Producer(COMMON | KINDS[kind])


def send(producer: Producer, topic: str, value: str) -> None:
    errors: list[KafkaError | None] = []
    producer.produce(topic, value.encode(), on_delivery=lambda error, _: errors.append(error))
    producer.flush()
    if errors[0]:
        raise KafkaException(errors[0])


class Client:
    consumer: Consumer
    transactional: Producer

    def produce(self, kind: str, topic: str, value: str) -> None:
        send(producer_of(kind), topic, value)

    def join(self, protocol: str, topic: str) -> None:
        if hasattr(self, "consumer"):
            self.consumer.close()
        group: dict[str, str | int] = {
            "group.id": topic,
            "group.protocol": protocol,
            "auto.offset.reset": "earliest",
            "enable.auto.commit": False,
            "fetch.wait.max.ms": 100,
        }
        self.consumer = Consumer(COMMON | group | PROTOCOLS[protocol])
        self.consumer.subscribe([topic])

    def poll(self) -> str:
        record = None
        while record is None:
            record = self.consumer.poll(1)
        if error := record.error():
            raise KafkaException(error)
        return (record.value() or b"").decode()

    def commit(self) -> None:
        for partition in self.consumer.commit(asynchronous=False):
            if partition.error:
                raise KafkaException(partition.error)

    def begin(self, topic: str, value: str) -> None:
        self.transactional = Producer(COMMON | {"transactional.id": topic})
        self.transactional.init_transactions()
        self.transactional.begin_transaction()
        send(self.transactional, topic, value)

    def end(self) -> None:
        self.transactional.commit_transaction()


client = Client()
for line in sys.stdin:
    command, *arguments = line.split()
    try:
        print("= ok", getattr(client, command)(*arguments) or "", flush=True)
    except KafkaException as error:
        print("= error", error.args[0].name(), flush=True)
