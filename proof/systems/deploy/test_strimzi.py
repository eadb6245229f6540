"""Strimzi's own cluster, topic and user operators with Klamm's image. strimzi.sh builds them and runs this."""

import contextlib
import json
import os
import re
import ssl
import urllib.request
from collections.abc import Callable, Iterator
from typing import Any

import manual
import pytest
import strimzi_images
import yaml
from confluent_kafka import KafkaError, KafkaException, Producer
from confluent_kafka.admin import AdminClient, ConfigResource
from containers import GATEWAY, Engine
from load import Load, read
from programs import until
from strimzi import NAMESPACE, PATIENCE_SECONDS, Cluster, Operator, example
from strimzi_pods import Plane

pytestmark = pytest.mark.filterwarnings("error::pytest.PytestUnhandledThreadExceptionWarning")

KLAMM_IMAGE = "registry.example.com/klamm:0.5.0"
TLS, SCRAM, PLAIN = 9093, 9094, 9095
VOLUME = {"type": "persistent-claim", "size": "1Gi"}
REPLICATED: dict[str, Any] = {
    "listeners": [{"name": "tls", "port": TLS, "type": "internal", "tls": True}],
    "config": {"default.replication.factor": 3, "min.insync.replicas": 2, "num.partitions": 6},
}


@pytest.fixture(scope="module")
def operator(engine: Engine, image: str, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Operator]:
    engine.podman("tag", image, KLAMM_IMAGE)
    strimzi_images.load(engine, tmp_path_factory.mktemp("images"))
    plane = Plane(tmp_path_factory.mktemp("kubernetes"))
    try:
        plane.start()
        operator = Operator(plane, engine, tmp_path_factory.mktemp("pods"))
        print(f"the pods' logs are in {operator.folder}")
        operator.install()
        yield operator
        operator.kubelet.stop()
    finally:
        plane.stop()


@pytest.fixture(scope="module")
def blocks() -> list[str]:
    return list(manual.blocks("guides/install/strimzi.md"))


def setting(cluster: Cluster, kind: str, name: str, key: str) -> str:
    admin = AdminClient(cluster.as_operator())
    (answer,) = admin.describe_configs([ConfigResource(kind, name)]).values()
    return str(answer.result(60)[key].value)


def write(settings: dict[str, str], topic: str) -> Any:
    """Returns the code of the error with which a write fails, or of a failed login. `None` if it succeeds."""
    outcomes: list[Any] = []

    def note_login(error: KafkaError) -> None:
        if error.code() == KafkaError._AUTHENTICATION:
            outcomes.append(error)

    producer = Producer(settings | {"error_cb": note_login})
    producer.produce(topic, "hello", partition=0, on_delivery=lambda error, _: outcomes.append(error))
    until("the end of a write", lambda: producer.poll(0.2) is None or outcomes, pause=0)
    return outcomes[0] and outcomes[0].code()


def load_on(cluster: Cluster, topic: str, settings: dict[str, str]) -> Load:
    cluster.add("KafkaTopic", topic, {"partitions": 6, "replicas": 3})
    cluster.operator.wait(f"kafkatopics/{topic}")
    return Load(settings, topic)


def assert_all_replaced(cluster: Cluster, before: dict[str, Any]) -> None:
    now = cluster.nodes()
    assert now.keys() == before.keys() and all(now[name] is not before[name] for name in now)


def assert_serves_metrics(cluster: Cluster) -> None:
    for node in cluster.nodes().values():
        with urllib.request.urlopen(f"http://{node.address}:9404/metrics") as page:
            assert b"\nklamm_" in page.read()


def assert_left_alone(cluster: Cluster) -> None:
    """The operator compares each node's settings with its own file, and changes or restarts a node that differs."""
    before = cluster.nodes()
    logged = cluster.reconcile()
    assert cluster.nodes() == before
    assert not [line for line in logged.splitlines() if "KafkaRoller" in line or "KafkaConfigurationDiff" in line]


@pytest.fixture(scope="class")
def shop(operator: Operator, blocks: list[str]) -> Iterator[Cluster]:
    (operator.folder / "shop.yaml").write_text(example("kind: KafkaUser"))
    # The helper that runs commands ends them before the block's own time limit.
    until("the manual's commands", lambda: operator.shell(blocks[0].replace("=10m", "=1m")), PATIENCE_SECONDS)
    shop = Cluster(operator, "shop")
    yield shop
    shop.close()


class TestTheManualsCluster:
    def test_the_manuals_user_writes_to_its_topic(self, shop: Cluster, blocks: list[str]) -> None:
        assert len(blocks) == 2
        status = shop.operator.wait(shop.path)
        assert (status["kafkaVersion"], status["kafkaMetadataVersion"]) == ("4.3.1", "4.3-IV0")
        assert status["clusterId"] == shop.describe()["cluster_id"]
        checkout = shop.with_password(SCRAM, "checkout")
        assert write(checkout, "orders") is None
        assert read(checkout, "orders", 6) == [["hello"], [], [], [], [], []]
        assert write(checkout, "payments") == KafkaError.TOPIC_AUTHORIZATION_FAILED
        assert_left_alone(shop)

    def test_a_topic_is_made_changed_and_deleted(self, shop: Cluster) -> None:
        def partitions() -> int:
            topics = AdminClient(shop.as_operator()).list_topics(timeout=60).topics
            return len(topics["stock"].partitions) if "stock" in topics else 0

        def has(count: int, policy: str, retention: str) -> bool:
            found = (setting(shop, "topic", "stock", key) for key in ["cleanup.policy", "retention.ms"])
            return partitions() == count and list(found) == [policy, retention]

        shop.add("KafkaTopic", "stock", {"partitions": 2, "config": {"cleanup.policy": "compact"}})
        assert shop.operator.wait("kafkatopics/stock")["topicId"]
        until("the topic", lambda: has(2, "compact", "604800000"))
        change = {"partitions": 4, "config": {"cleanup.policy": None, "retention.ms": 3600000}}
        shop.operator.patch("kafkatopics/stock", {"spec": change})
        shop.operator.wait("kafkatopics/stock")
        until("the changed topic", lambda: has(4, "delete", "3600000"))
        shop.operator.delete("kafkatopics/stock")
        until("the topic's end", lambda: partitions() == 0)

    def test_users_get_and_lose_their_logins_rights_and_quotas(self, shop: Cluster) -> None:
        rights = {"type": "simple", "acls": [{"resource": {"type": "topic", "name": "logs"}, "operations": ["Write"]}]}
        shop.add("KafkaTopic", "logs", {"partitions": 1})
        for name, kind in [("by-key", "tls"), ("by-password", "scram-sha-512")]:
            spec = {"authentication": {"type": kind}, "authorization": rights, "quotas": {"producerByteRate": 123456}}
            shop.add("KafkaUser", name, spec)
        for path in ["kafkatopics/logs", "kafkausers/by-key", "kafkausers/by-password"]:
            shop.operator.wait(path)
        by_key, by_password = shop.with_certificate(TLS, "by-key"), shop.with_password(SCRAM, "by-password")
        until("both writes", lambda: write(by_key, "logs") is None and write(by_password, "logs") is None)
        assert shop.klamm("quota", "list", "--json").count("123456") == 2

        for name in ["by-key", "by-password"]:
            shop.operator.delete(f"kafkausers/{name}")
        until("the end of the rights", lambda: write(by_key, "logs") == KafkaError.TOPIC_AUTHORIZATION_FAILED)
        until("the end of the login", lambda: write(by_password, "logs") == KafkaError._AUTHENTICATION)
        until("the end of the quotas", lambda: "123456" not in shop.klamm("quota", "list", "--json"))

    def test_settings_change_with_a_rolling_restart_only_if_they_need_one(self, shop: Cluster) -> None:
        before = shop.nodes()
        with load_on(shop, "orders-settings", shop.with_password(SCRAM, "checkout")):
            # Klamm has no use for the second setting.
            shop.change(config={"log.retention.ms": 86400000, "num.io.threads": 12})
            assert setting(shop, "broker", "1", "log.retention.ms") == "86400000"
            assert shop.nodes() == before
            shop.change(config={"auto.create.topics.enable": False, "klamm.balance.enable": True})
            assert_all_replaced(shop, before)
        assert setting(shop, "broker", "2", "auto.create.topics.enable") == "false"
        assert_left_alone(shop)

    def test_the_clusters_authority_gets_a_new_key(self, shop: Cluster) -> None:
        # A running client would go on trusting only the old authority, so the load has a listener without TLS.
        plain = {"name": "plain", "port": PLAIN, "type": "internal", "tls": False}
        listeners = shop.operator.get(shop.path)["spec"]["kafka"]["listeners"]
        shop.change(listeners=[*listeners, plain | {"authentication": {"type": "scram-sha-512"}}])
        before, old = shop.nodes(), shop.client(TLS)["ssl.ca.pem"]
        with load_on(shop, "orders-keys", shop.with_password(PLAIN, "checkout", "SASL_PLAINTEXT")):
            shop.operator.shell("kubectl annotate secret shop-cluster-ca strimzi.io/force-replace=true")
            until("a new authority", lambda: shop.client(TLS)["ssl.ca.pem"] != old, PATIENCE_SECONDS)
            # The old authority is dropped in a later reconciliation, with one more rolling restart.
            until("the last restart", lambda: "Rolling Pod" not in shop.reconcile(), PATIENCE_SECONDS)
        assert_all_replaced(shop, before)
        assert write(shop.with_password(SCRAM, "checkout"), "orders") is None

    def test_the_operator_leaves_a_recovering_node_alone(self, shop: Cluster) -> None:
        node = shop.nodes()["shop-nodes-1"]
        assert broker_state(shop, node.name, is_operator=True) == {"brokerState": 3}
        with pytest.raises(OSError):
            broker_state(shop, node.name, is_operator=False)

        # The next start reads this file while it loads the logs, and a pipe in its place holds the start there.
        file = node.data("data") / "kafka-log1/orders-0/partition.metadata"
        content, pipe = file.read_bytes(), file.with_name("pipe")
        os.mkfifo(pipe, 0o644)
        pipe.replace(file)
        shop.operator.shell(f"kubectl delete pod {node.name}")
        recovering = f"Pod {node.name} is not ready because the Kafka node is performing log recovery"
        until("the operator's question", lambda: recovering in shop.operator.log(), PATIENCE_SECONDS)
        held = shop.nodes()[node.name]
        assert broker_state(shop, node.name, is_operator=True)["brokerState"] == 2 and not held.is_ready
        # Opening the pipe lets the start go on. The node takes it for an empty file, and may close it at once.
        held_pipe = file.with_name("held")
        os.link(file, held_pipe)
        pipe.write_bytes(content)
        pipe.replace(file)
        held_pipe.open("wb").close()
        held_pipe.unlink()
        shop.reconcile()
        assert shop.nodes()[node.name] is held and held.is_ready


def broker_state(cluster: Cluster, pod: str, is_operator: bool) -> Any:
    client = cluster.as_operator()
    tls = ssl.create_default_context(cadata=client["ssl.ca.pem"])
    if is_operator:
        identity = cluster.operator.folder / "operator.pem"
        identity.write_text(client["ssl.key.pem"] + client["ssl.certificate.pem"])
        tls.load_cert_chain(identity)
    url = f"https://{pod}.{cluster.name}-kafka-brokers.{NAMESPACE}.svc:8443/v1/broker-state/"
    with urllib.request.urlopen(url, context=tls) as answer:
        return json.load(answer)


def new_cluster(operator: Operator, name: str, pools: dict[str, Any], **kafka: Any) -> Cluster:
    cluster = Cluster(operator, name)
    for pool, spec in pools.items():
        cluster.add("KafkaNodePool", pool, spec)
    cluster.add("Kafka", name, {"kafka": {"version": "4.3.1"} | kafka})
    operator.wait(cluster.path)
    return cluster


def disks(count: int, for_metadata: int) -> dict[str, Any]:
    volumes: list[dict[str, Any]] = [VOLUME | {"id": number} for number in range(count)]
    volumes[for_metadata]["kraftMetadata"] = "shared"
    return {"type": "jbod", "volumes": volumes}


@pytest.fixture(scope="class")
def split(operator: Operator) -> Iterator[Cluster]:
    pools = {
        "brokers": {"replicas": 2, "roles": ["broker"], "storage": disks(2, for_metadata=0)},
        "voters": {"replicas": 1, "roles": ["controller"], "storage": disks(1, for_metadata=0)},
    }
    operator.shell("kubectl create configmap rules --from-literal=rules='rules: []'")
    rules = {"configMapKeyRef": {"name": "rules", "key": "rules"}}
    kafka = {
        "image": KLAMM_IMAGE,
        "metricsConfig": {"type": "jmxPrometheusExporter", "valueFrom": rules},
        "metadataVersion": "4.2-IV1",
        "listeners": [{"name": "outside", "port": PLAIN, "type": "nodeport", "tls": False}],
        "rack": {"type": "topology-label", "topologyKey": "topology.kubernetes.io/zone"},
        "quotas": {"type": "kafka", "producerByteRate": 654321},
    }
    split = new_cluster(operator, "split", pools, **kafka)
    yield split
    split.close()


class TestSeparateControllers:
    def outside(self, split: Cluster) -> dict[str, str]:
        (listener,) = split.operator.wait(split.path)["listeners"]
        assert listener["bootstrapServers"].startswith(GATEWAY)
        return {"bootstrap.servers": listener["bootstrapServers"]}

    def test_racks_node_ports_quotas_and_metrics_take_effect(self, split: Cluster) -> None:
        zones = [split.nodes()[f"split-brokers-{number}"].spec["nodeName"] for number in range(2)]
        assert [node["rack"] for node in split.describe()["nodes"][:2]] == zones
        assert write(self.outside(split), "hello") is None
        assert "654321" in split.klamm("quota", "list", "--json")
        assert_serves_metrics(split)
        assert_left_alone(split)

    def test_the_metadata_version_and_a_controllers_setting_change_without_a_restart(self, split: Cluster) -> None:
        before = split.nodes()
        assert split.operator.wait(split.path)["kafkaMetadataVersion"] == "4.2-IV1"
        split.change(metadataVersion="4.3-IV0", config={"max.connections.per.ip": 500, "min.insync.replicas": 1})
        assert_left_alone(split)
        assert split.operator.wait(split.path)["kafkaMetadataVersion"] == "4.3-IV0" and split.nodes() == before
        assert setting(split, "broker", "0", "max.connections.per.ip") == "500"

    def test_the_metadata_log_moves_to_an_old_or_a_new_disk(self, split: Cluster) -> None:
        assert write(self.outside(split), "kept") is None
        for pool in ["brokers", "voters"]:
            split.operator.patch(f"kafkanodepools/{pool}", {"spec": {"storage": disks(2, for_metadata=1)}})
        split.reconcile()
        for node in split.nodes().values():
            assert [len(list(node.data(f"data-{disk}").glob("*/__cluster_metadata-0"))) for disk in [0, 1]] == [0, 1]
        # The only controller has nobody to fetch the metadata from, so the topic exists only if its log has moved.
        assert read(self.outside(split), "kept", 1) == [["hello"]]
        assert_left_alone(split)


@pytest.fixture
def mixed(operator: Operator) -> Iterator[Callable[..., Cluster]]:
    """Makes a cluster of three nodes with both roles, in a pool of the same name."""
    with contextlib.ExitStack() as clusters:

        def make(name: str, storage: Any = VOLUME, **kafka: Any) -> Cluster:
            clusters.callback(Cluster(operator, name).close)
            pools = {name: {"replicas": 3, "roles": ["controller", "broker"], "storage": storage}}
            return new_cluster(operator, name, pools, **REPLICATED | {"image": KLAMM_IMAGE} | kafka)

        yield make


def test_a_new_broker_is_filled_drained_and_removed(operator: Operator, mixed: Callable[..., Cluster]) -> None:
    def holders() -> set[int]:
        # A busy node may close the connection, and the caller asks again.
        with contextlib.suppress(KafkaException):
            topics = admin.list_topics(timeout=60).topics.values()
            return {broker for topic in topics for it in topic.partitions.values() for broker in it.replicas}
        return set()

    balancing = yaml.safe_load(example("klamm.balance.enable"))["spec"]["kafka"]["config"]
    cluster = mixed("grown", config=REPLICATED["config"] | balancing)
    admin = AdminClient(cluster.client(TLS))
    with Load(cluster.client(TLS), "orders"):
        cluster.add("KafkaNodePool", "more", {"replicas": 1, "roles": ["broker"], "storage": VOLUME})
        until("replicas on the new broker", lambda: 3 in holders(), PATIENCE_SECONDS, pause=3)
        operator.patch("kafkanodepools/more", {"spec": {"replicas": 0}})
        assert "Reverting scale-down" in cluster.reconcile() and "grown-more-3" in cluster.nodes()
        # The command ends when the operator has stopped the empty broker.
        cluster.klamm("broker", "decommission", "3", "--execute")
        cluster.reconcile()
    # The quorum lists the removed node as an observer for some minutes more.
    assert [node["id"] for node in cluster.describe()["nodes"] if "broker" in node["roles"]] == [0, 1, 2]
    assert "grown-more-3" not in cluster.nodes()


def test_nodes_without_volumes_keep_their_records_through_a_rolling_restart(
    operator: Operator, mixed: Callable[..., Cluster]
) -> None:
    cluster = mixed("brief", {"type": "ephemeral"}, **yaml.safe_load(example("metricsConfig"))["spec"]["kafka"])
    assert_serves_metrics(cluster)
    before = cluster.nodes()
    with Load(cluster.client(TLS), "orders"):
        operator.shell("kubectl annotate strimzipodset brief-brief strimzi.io/manual-rolling-update=true")
        cluster.reconcile()
        assert_all_replaced(cluster, before)


@pytest.fixture
def usual_pace(operator: Operator) -> Iterator[None]:
    """Kafka's JVMs keep a replaced pod's address for 30 s, so a faster rolling restart cuts them off from it."""
    operator.kubelet.obeys_first_delay = True
    yield
    operator.kubelet.obeys_first_delay = False


@pytest.mark.usefixtures("usual_pace")
def test_a_running_cluster_of_kafka_moves_to_klamm_and_back(operator: Operator, mixed: Callable[..., Cluster]) -> None:
    def programs() -> set[str]:
        commands = (operator.engine.podman("top", f"{name}.kafka", "comm") for name in cluster.nodes())
        return {"java" if "java" in command.split() else "klamm" for command in commands}

    cluster = mixed("moved", image=None)
    assert programs() == {"java"} and write(cluster.client(TLS), "first") is None
    with Load(cluster.client(TLS), "orders") as load:
        cluster.change(image=KLAMM_IMAGE)
        assert programs() == {"klamm"}
        assert_left_alone(cluster)
        load.goes_on()
        cluster.change(image=None)
        assert programs() == {"java"}


def test_a_volume_is_replaced_and_a_controller_is_added(operator: Operator, mixed: Callable[..., Cluster]) -> None:
    cluster = mixed("mended")
    before = cluster.nodes()["mended-mended-0"]
    volume = before.data("data")
    with Load(cluster.client(TLS), "orders"):
        operator.shell(f"kubectl annotate pod {before.name} strimzi.io/delete-pod-and-pvc=true")
        cluster.reconcile()
        assert cluster.nodes()[before.name].data("data") != volume
        operator.patch("kafkanodepools/mended", {"spec": {"replicas": 4}})
        cluster.reconcile()
    assert [node["roles"] for node in cluster.describe()["nodes"]] == [["broker", "voter"]] * 4


def test_a_volume_of_another_cluster_is_refused_and_the_advice_works(operator: Operator, blocks: list[str]) -> None:
    pools = {"nodes": {"replicas": 1, "roles": ["controller", "broker"], "storage": VOLUME}}
    kafka: dict[str, Any] = {"image": KLAMM_IMAGE, "listeners": REPLICATED["listeners"]}
    cluster = new_cluster(operator, "kept", pools, **kafka)
    assert write(cluster.client(TLS), "orders") is None
    # A running reconciliation would write the old id into the status of the new resource.
    operator.shell("kubectl annotate kafka kept strimzi.io/pause-reconciliation=true")
    operator.shell("kubectl wait kafka kept --for=condition=ReconciliationPaused --timeout=4m")
    cluster.close()

    cluster.add("KafkaNodePool", "nodes", pools["nodes"])
    cluster.add("Kafka", "kept", {"kafka": kafka})
    log, refusal = operator.folder / "kept-nodes-0.log", re.compile(r"belongs to cluster (\S+), but")
    stored = until("the refusal", lambda: refusal.search(log.read_text()), PATIENCE_SECONDS)[1]
    operator.shell(blocks[1].replace("shop", "kept").replace("STORED_ID", stored))
    until("a started node", lambda: [node.is_ready for node in cluster.nodes().values()] == [True], PATIENCE_SECONDS)
    assert operator.wait(cluster.path)["clusterId"] == stored
    assert read(cluster.client(TLS), "orders", 1) == [["hello"]]
    close_after_refusals(cluster)


def test_strimzis_quotas_are_refused_and_the_advice_works(operator: Operator) -> None:
    pools = {"nodes": {"replicas": 1, "roles": ["controller", "broker"], "storage": VOLUME}}
    cluster = new_cluster(operator, "limited", pools, image=KLAMM_IMAGE, listeners=REPLICATED["listeners"])
    assert write(cluster.client(TLS), "orders") is None
    operator.patch(cluster.path, {"spec": {"kafka": {"quotas": {"type": "strimzi", "producerByteRate": 654321}}}})
    log = operator.folder / "limited-nodes-0.log"
    until("the refusal", lambda: "use type kafka" in log.read_text(), PATIENCE_SECONDS)
    cluster.change(quotas={"type": "kafka"})
    assert "654321" in cluster.klamm("quota", "list", "--json")
    assert read(cluster.client(TLS), "orders", 1) == [["hello"]]
    close_after_refusals(cluster)


def close_after_refusals(cluster: Cluster) -> None:
    # The refusals were restarts.
    for pod in cluster.operator.kubelet.pods.values():
        pod.restarts = 0
    cluster.close()
