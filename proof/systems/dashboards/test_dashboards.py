"""Runs every query of the dashboards against three nodes and a Connect worker under load.

KLAMM_DASHBOARDS is a directory with checkouts of strimzi-kafka-operator and jmx-monitoring-stacks.
"""

import json
import os
import re
from pathlib import Path
from urllib.parse import urlencode

from dashboards.panels import METRIC, alerts, panels, variable_queries
from harness.launcher import KLAMM, address
from harness.nodes import ROOT, Case, rest
from harness.waiting import becomes, until

STRIMZI = Path(os.environ["KLAMM_DASHBOARDS"], "strimzi-kafka-operator/examples/metrics")
CONFLUENT = Path(os.environ["KLAMM_DASHBOARDS"], "jmx-monitoring-stacks/jmxexporter-prometheus-grafana/assets")
GUIDE = (ROOT / "docs/guides/monitor/dashboards.md").read_text()
ANY = ["kafka_broker", "kraft_node", "kafka_partition", "instance", "broker_id", "user", "client_id"]
VARIABLES = dict.fromkeys(ANY, ".*") | {
    "kubernetes_namespace": "shop",
    "strimzi_cluster_name": "main",
    "strimzi_connect_cluster_name": "main",
    "kafka_topic": ".+",
    "topic": ".+",
    "percentile": "0.99",
    "env": "test",
    "__rate_interval": "1m",
}
TITLES = {
    "Strimzi Kafka": STRIMZI / "grafana-dashboards/strimzi-kafka.json",
    "Strimzi KRaft": STRIMZI / "grafana-dashboards/strimzi-kraft.json",
    "Strimzi Kafka Connect": STRIMZI / "grafana-dashboards/strimzi-kafka-connect.json",
    "Confluent Kafka cluster": CONFLUENT / "grafana/provisioning/dashboards/kafka-cluster-kraft.json",
    "Confluent topics": CONFLUENT / "grafana/provisioning/dashboards/kafka-topics-kraft.json",
    "Confluent KRaft": CONFLUENT / "grafana/provisioning/dashboards/kraft.json",
    "Confluent quotas": CONFLUENT / "grafana/provisioning/dashboards/kafka-quotas.json",
}


def pod(target, name, kind, container):
    """Returns a target with the labels that Strimzi's PodMonitor adds."""
    labels = {"namespace": "shop", "strimzi_io_cluster": "main", "strimzi_io_kind": kind, "container": container}
    labels |= {"strimzi_io_name": "main-kafka", "kubernetes_pod_name": name, "pod": name}
    return {"targets": [target], "labels": labels}


class Dashboards(Case):
    def query(self, expression):
        answer = rest(f"http://{self.prometheus}/api/v1/query?{urlencode({'query': expression})}")
        return [series for series in answer["data"]["result"] if series["value"][1] != "NaN"]

    def empty_panels(self, dashboard):
        return [title for title, queries in panels(dashboard, VARIABLES) if not any(map(self.query, queries))]

    def unserved(self, rules):
        return [name for name, query in rules.items() if not self.query(METRIC.search(query)[0])]

    def firing(self, rules):
        """Ignores the jobs for Confluent's dashboards, which scrape the same nodes without a namespace."""
        fires = {
            name: [series for series in self.query(query) if "namespace" in series["metric"]]
            for name, query in rules.items()
        }
        return sorted(name for name, series in fires.items() if series)

    def start(self):
        brokers, voters, metrics = ([address() for _ in range(3)] for _ in range(3))
        self.environment["KLAMM_BOOTSTRAP"] = brokers[0]
        cluster, self.nodes = self.sh("klamm random-uuid").strip(), []
        for node in (1, 2, 3):
            settings = {"klamm.metrics.listener": metrics[node - 1], "offsets.topic.replication.factor": 3}
            self.nodes.append(
                self.start_node(self.node_file(f"n{node}", node, brokers[node - 1], voters, settings), cluster)
            )
        until(lambda: self.sh("klamm cluster health --brokers 3", None) == "healthy\n")
        self.worker = address()
        self.spawn("connect", KLAMM, "connect", "-b", brokers[0], f"--set=listeners=http://{self.worker}")

        pods = [pod(target, f"main-kafka-{at}", "Kafka", "kafka") for at, target in enumerate(metrics)]
        jobs = {
            "strimzi": [*pods, pod(self.worker, "main-connect-0", "KafkaConnect", "main-connect")],
            "kafka-broker": [{"targets": metrics, "labels": {"env": "test"}}],
            "kafka-controller": [{"targets": metrics, "labels": {"env": "test"}}],
        }
        configuration = {
            "global": {"scrape_interval": "3s", "evaluation_interval": "3s"},
            "rule_files": [str(ROOT / "monitoring/confluent-names.yml")],
            "scrape_configs": [{"job_name": job, "static_configs": targets} for job, targets in jobs.items()],
        }
        (self.folder / "prometheus.yml").write_text(json.dumps(configuration))
        self.prometheus = address()
        self.spawn(
            "prometheus",
            "prometheus",
            "--config.file=prometheus.yml",
            "--storage.tsdb.path=tsdb",
            f"--web.listen-address={self.prometheus}",
        )

    def load(self):
        self.sh("klamm topic create orders --partitions 3 --replication-factor 3 --config min.insync.replicas=3")
        self.sh(
            "klamm quota set --client-id slow producer_byte_rate=100 consumer_byte_rate=100 request_percentage=0.001"
        )
        produce = "klamm produce orders --property"
        repeated = f"seq 300 | {produce} client.id=quick; klamm topic describe missing; sleep 1"
        self.spawn("producer", "bash", "-c", f"while true; do {repeated}; done")
        self.spawn("slow-producer", "bash", "-c", f"while true; do seq 100 | {produce} client.id=slow; done")
        for client in ("quick", "slow"):
            self.spawn(client, KLAMM, "consume", "orders", "--group", client, "--property", f"client.id={client}")

        sink = {"connector.class": "FileStreamSink", "topics": "orders", "value.converter": "StringConverter"}
        for name, file in [("works", "out.txt"), ("fails", "missing/out.txt")]:
            url = f"http://{self.worker}/connectors/{name}/config"
            until(lambda url=url, file=file: rest(url, "PUT", sink | {"file": str(self.folder / file)}))

    def test_the_guide_states_the_coverage(self):
        self.start()
        self.load()

        for title, dashboard in TITLES.items():
            with self.subTest(title):
                total = len(panels(dashboard, VARIABLES))
                stated = re.search(rf"\| {title} \| (\d+) of (\d+) \|", GUIDE)
                self.assertEqual(int(stated[2]), total)
                missing = total - int(stated[1])
                empty = until(
                    lambda dashboard=dashboard: self.empty_panels(dashboard),
                    lambda empty, missing=missing: len(empty) == missing,
                )
                print(f"{title}: no data in {empty}")
                for query in variable_queries(dashboard, VARIABLES):
                    self.assertTrue(self.query(query), query)

        rules = STRIMZI / "prometheus-install/prometheus-rules"
        strimzi = alerts(rules / "prometheus-kafka-rules.yaml") | alerts(rules / "prometheus-kafka-connect-rules.yaml")
        rules = CONFLUENT / "prometheus/prometheus-alerts"
        confluent = alerts(rules / "broker-alerts.yml") | alerts(rules / "connector-alerts.yml")
        self.assertEqual(self.unserved(strimzi), [])
        # Kafka 4 has no control plane listener either.
        self.assertEqual(self.unserved(confluent), ["Broker IO Activity < 0.4", "Broker IO Activity < 40%"])

        becomes(lambda: self.firing(strimzi), ["ConnectFailedTask"])
        until(lambda: self.query(confluent["Failed connector task"]))
        self.nodes[2].end()
        becomes(
            lambda: self.firing(strimzi),
            ["ConnectFailedTask", "UnderMinIsrPartitionCount", "UnderReplicatedPartitions"],
        )
