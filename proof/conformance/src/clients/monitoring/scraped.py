"""Prometheus scrapes three nodes: every panel has data, and alerts begin when nodes are killed."""

import atexit
import json
import os
import re
import subprocess
import sys
from pathlib import Path
from urllib.parse import urlencode
from urllib.request import ProxyHandler, build_opener

from confluent_kafka import Consumer, Producer
from expectations import expect, reconnecting, wait

klamm, bootstrap = sys.argv[1:3]
prometheus, *targets = (f"127.0.0.1:{port}" for port in sys.argv[3:7])
klamm = os.path.abspath(klamm)
os.chdir(Path(__file__).parent)


def start(*command):
    process = subprocess.Popen(command, stdout=subprocess.DEVNULL)
    atexit.register(process.kill)
    return process


def succeeds(command):
    return subprocess.call([klamm, *command.split(), "--bootstrap-server", bootstrap]) == 0


def query(expression):
    producer.produce("orders", "x")
    producer.poll(0)
    consumer.poll(0.2)
    url = f"http://{prometheus}/api/v1/query?" + urlencode({"query": expression})
    try:
        series = json.load(build_opener(ProxyHandler({})).open(url))["data"]["result"]
    except OSError:
        return []
    return [it["metric"] for it in series if it["value"][1] != "NaN"]


def alerts():
    """Leaves out the alerts that depend on the machine."""
    sick = {"KlammNodeGivesWay", "KlammDiskSick", "KlammReplicasResting"}
    return {it["alertname"] for it in query("ALERTS")} - {"KlammDiskAlmostFull", "KlammSlowProduce"} - sick


nodes = [
    start(klamm, "start", "--config", file, "--set", f"klamm.metrics.listener={target}")
    for file, target in zip(sys.argv[7:], targets)
]
configuration = {
    "global": {"scrape_interval": "1s", "evaluation_interval": "1s"},
    "rule_files": ["alerts.yml"],
    "scrape_configs": [{"job_name": "klamm", "static_configs": [{"targets": targets}]}],
}
Path("prometheus.yml").write_text(json.dumps(configuration))
start("prometheus", "--config.file=prometheus.yml", "--storage.tsdb.path=tsdb", f"--web.listen-address={prometheus}")
wait("three brokers", lambda: succeeds("topic create orders --partitions 3 --replication-factor 3"))
for command in (
    "config set --topic orders min.insync.replicas=3",
    "config set --client-metrics all metrics=* interval.ms=1000",
    "topic create single --partitions 3 --replication-factor 1",
):
    expect(command, succeeds(command), True)

java = Path("java.txt").read_text().splitlines()
start(*java, "--bootstrap-server", bootstrap, "--topic", "orders", "--throughput", "10")
CLIENT_ID = 'a "b"\\\n} 1'
producer = Producer(reconnecting(bootstrap, client_id=CLIENT_ID))
consumer = Consumer(reconnecting(bootstrap, group_id="billing", auto_commit_interval_ms=500))
consumer.subscribe(["orders"])

pushed = [
    'org_apache_kafka_producer_record_send_total{client_software_name="apache-kafka-java"} > 20',
    f"org_apache_kafka_producer_connection_creation_total{{client_id={json.dumps(CLIENT_ID)}}} > 0",
    'org_apache_kafka_consumer_coordinator_assigned_partitions{group_id="billing"} == 3',
]
panels = json.loads(Path("dashboard.json").read_text())["panels"]
shown = [target["expr"] for panel in panels for target in panel["targets"]]
watched = re.findall(r"\b(?:kafka|klamm|process)_\w+", Path("alerts.yml").read_text())
# These nodes have no TLS, so they declare this metric without a sample.
CERTIFICATES = "klamm_certificate_expiry_seconds"
watched.remove(CERTIFICATES)
# No Connect worker runs here. The tests of change capture read its metrics.
watched = [name for name in watched if not name.startswith("kafka_connect_")]
# No standalone registry runs here. The tests of alerts read this metric.
watched.remove("klamm_registry_build_info")
# No backup runs here either. The tests of backups read this metric.
watched.remove("klamm_backup_state")
# These nodes have no racks. The tests of zones read this metric.
watched.remove("klamm_relay_failures_total")
# They have no remote store either. The tests of tiered storage read this metric.
watched.remove("kafka_server_brokertopicmetrics_remotecopyerrors_total")
# No scheduler or share group runs here. The tests of queues read their metrics.
watched = [name for name in watched if not name.startswith(("klamm_schedule_", "klamm_share_"))]
shown = [expression for expression in shown if "klamm_share_" not in expression]
page = build_opener(ProxyHandler({})).open(f"http://{targets[0]}/metrics").read().decode()
expect("the metric of certificates", f"# TYPE {CERTIFICATES} gauge\n" in page, True)
for text in pushed + shown + watched:
    expression = text.replace("$job", "klamm").replace("$__rate_interval", "20s")
    wait(f"data for {expression}", lambda expression=expression: query(expression))
wait("no alerts for a healthy cluster", lambda: not alerts())

nodes[0].kill()
for alert in ("NodeDown", "OfflinePartitions", "UnderReplicatedPartitions", "WritesRefused"):
    wait(f"the alert {alert}", lambda alert=alert: "Klamm" + alert in alerts())
consumer.unsubscribe()
producer.purge()
nodes[1].kill()
wait("the alert NoActiveController", lambda: "KlammNoActiveController" in alerts())
