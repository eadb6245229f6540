"""A user's tests with the wheel. test_for_tests.py runs them where the wheel is installed, and checks their types."""

import json
import time
import urllib.request
from concurrent.futures import ThreadPoolExecutor

import klamm
import pytest
from confluent_kafka import Consumer, Producer
from confluent_kafka.admin import AdminClient


@pytest.mark.parametrize("protocol", ["classic", "consumer"])
def test_a_transaction_reaches_a_group(klamm_broker: klamm.Broker, protocol: str) -> None:
    servers = klamm_broker.bootstrap_servers
    admin = AdminClient({"bootstrap.servers": servers})
    assert not admin.list_topics(timeout=30).topics
    producer = Producer({"bootstrap.servers": servers, "transactional.id": "shop"})
    producer.init_transactions(30)
    producer.begin_transaction()
    producer.produce("orders", b"tea")
    producer.commit_transaction(30)
    consumer = Consumer(
        {"bootstrap.servers": servers, "group.id": "a", "group.protocol": protocol, "auto.offset.reset": "earliest"}
    )
    consumer.subscribe(["orders"])
    message = consumer.poll(30)
    consumer.close()
    assert message and message.value() == b"tea"


@pytest.mark.parametrize("klamm_settings", [{"num.partitions": 3, "auto.create.topics.enable": True}])
def test_settings_count(klamm_broker: klamm.Broker) -> None:
    producer = Producer({"bootstrap.servers": klamm_broker.bootstrap_servers})
    producer.produce("orders", b"tea")
    assert producer.flush(30) == 0
    assert len(producer.list_topics(timeout=30).topics["orders"].partitions) == 3


def test_a_wrong_setting_is_named() -> None:
    with pytest.raises(klamm.StartError, match="num.partitions"):
        klamm.start({"num.partitions": "many"})
    with pytest.raises(klamm.StartError, match="listeners cannot be set"):
        klamm.start({"listeners": "PLAINTEXT://127.0.0.1:0,CONTROLLER://127.0.0.1:0"})


def test_a_start_that_takes_too_long_is_ended() -> None:
    with pytest.raises(klamm.StartError, match="not ready"):
        klamm.start(timeout=0)


def test_brokers_run_side_by_side() -> None:
    began = time.monotonic()
    brokers = [klamm.start() for _ in range(10)]
    print(f"a start took {(time.monotonic() - began) * 100:.0f} ms")
    assert len({broker.port for broker in brokers}) == 10
    for broker in brokers * 2:
        broker.stop()


def register(broker: klamm.Broker) -> int:
    body, headers = json.dumps({"schema": '"int"'}).encode(), {"Content-Type": "application/json"}
    request = urllib.request.Request(f"{broker.registry_url}/subjects/numbers-value/versions", body, headers)
    with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request) as answer:
        return int(json.load(answer)["id"])


@pytest.mark.parametrize("klamm_settings", [{}, {"klamm.registry.listener": "127.0.0.1:0"}])
def test_the_registry_stores_a_schema(klamm_broker: klamm.Broker) -> None:
    assert register(klamm_broker) == 1


def test_the_registry_asks_again_for_its_new_topic(klamm_broker: klamm.Broker, klamm_faults: klamm.Faults) -> None:
    first = klamm_faults.disconnect(request="DescribeConfigs", client_id="schema-registry")
    klamm_faults.disconnect(request="DescribeConfigs", client_id="schema-registry", times=1000)
    admin = AdminClient({"bootstrap.servers": klamm_broker.bootstrap_servers})
    with ThreadPoolExecutor() as threads:
        registered = threads.submit(register, klamm_broker)
        first.wait()
        # The broker then answers as one of a cluster does that has not heard of the topic yet.
        admin.delete_topics(["_schemas"])["_schemas"].result()
        klamm_faults.clear()
        assert registered.result() == 1


def test_faults_are_off_unless_they_are_asked_for(klamm_broker: klamm.Broker) -> None:
    with pytest.raises(klamm.FaultError, match="faults are off"):
        klamm_broker.faults.clear()


def test_a_cluster_outlasts_errors_and_a_node(klamm_cluster: klamm.Broker, klamm_faults: klamm.Faults) -> None:
    klamm_faults.stop_node(3)
    klamm_faults.start_node(3)
    fault = klamm_faults.error("NOT_ENOUGH_REPLICAS", request="Produce", times=2)
    with pytest.raises(klamm.FaultError, match="hit 0 of 2 times"):
        fault.wait(0)

    producer = Producer({"bootstrap.servers": klamm_cluster.bootstrap_servers})
    producer.produce("orders", b"tea")
    assert producer.flush(30) == 0
    assert fault.remove() == 2
    assert len(producer.list_topics(timeout=30).topics["orders"].partitions[0].replicas) == 3
