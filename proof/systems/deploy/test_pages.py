"""The manual's commands that need only the binary. The tests have a network of their own, so the usual ports are free."""

import json
import re
import socket
import ssl
import threading
import urllib.request
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import manual
import pytest
from confluent_kafka import Producer
from opentelemetry.proto.collector.metrics.v1.metrics_service_pb2 import ExportMetricsServiceRequest
from opentelemetry.proto.collector.trace.v1.trace_service_pb2 import ExportTraceServiceRequest
from programs import ROOT, run, until

NODE = f"klamm start --config '{ROOT}/proof/systems/deploy/broker.properties'"


def console_page(path):
    def fetch():
        try:
            with urllib.request.urlopen(f"http://127.0.0.1:8080{path}") as answer:
                return answer.read().decode()
        except OSError as error:
            raise AssertionError(error) from error

    return until("the console", fetch, 60)


@pytest.fixture
def exports():
    """The requests that reach OTLP's port, by their paths, as OpenTelemetry's own definitions read them."""
    kinds = {"/v1/metrics": ExportMetricsServiceRequest, "/v1/traces": ExportTraceServiceRequest}
    received = {path: [] for path in kinds}

    class Collector(BaseHTTPRequestHandler):
        def do_POST(self):
            body = self.rfile.read(int(self.headers["Content-Length"]))
            received[self.path].append(kinds[self.path].FromString(body))
            self.send_response(200)
            self.end_headers()

    with ThreadingHTTPServer(("127.0.0.1", 4318), Collector) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        yield received
        server.shutdown()


def test_a_node_exports_metrics_and_traces(terminal, blocks, exports):
    (start,) = blocks
    terminal.variables["OTEL_METRIC_EXPORT_INTERVAL"] = "500"
    terminal.serve(start)
    producer, trace = Producer({"bootstrap.servers": "127.0.0.1"}), "4bf92f3577b34da6a3ce929d0e0e4736"
    producer.produce("orders", "one", headers={"traceparent": f"00-{trace}-00f067aa0ba902b7-01"})
    assert producer.flush(60) == 0

    def spans():
        return [it for sent in exports["/v1/traces"] for it in sent.resource_spans[0].scope_spans[0].spans]

    until("the span of the record", lambda: any(it.trace_id.hex() == trace for it in spans()), 60)
    until("the topic's metrics", lambda: '"orders"' in str(exports["/v1/metrics"][-1:]), 60)


def test_each_console_shows_its_cluster(terminal, blocks, engine):
    cluster, inside, beside = "".join(blocks).splitlines()
    engine.publish("console", {"kafka-1": "127.0.0.1"})
    for number, scripts in enumerate([[cluster], [inside], [NODE, beside]]):
        jobs = [terminal.serve(script, 3 if script == cluster else 1) for script in scripts]
        terminal.run(f"klamm topic create topic-{number}")
        until("the topic", lambda number=number: f"topic-{number}" in console_page("/topics"), 60)
        for job in jobs:
            job.stop()


def test_filters_select_records(terminal, blocks):
    orders, payments = "".join(blocks).splitlines()
    terminal.serve(f"{NODE} --set klamm.registry.listener=127.0.0.1:8081")
    records = [{"amount": amount, "country": country} for amount, country in [(99, "DE"), (101, "DE"), (101, "AT")]]
    (terminal.folder / "orders").write_text("\n".join(map(json.dumps, records)))
    assert json.loads(terminal.run(f"klamm produce orders orders\n{orders}")) == records[1]

    card = {"type": "record", "name": "Card", "fields": [{"name": "brand", "type": "string"}]}
    schema = {"type": "record", "name": "Payment", "fields": [{"name": "card", "type": card}]}
    records = [{"card": {"brand": brand}} for brand in ["other", "amex"]]
    (terminal.folder / "payment.avsc").write_text(json.dumps(schema))
    (terminal.folder / "payments").write_text("\n".join(map(json.dumps, records)))
    terminal.run("klamm produce payments payments --schema payment.avsc")
    assert json.loads(until("a payment", terminal.start(payments).output.read_text, 60)) == records[1]


def test_a_console_masks_fields(terminal, blocks):
    console, grant = "".join(blocks).splitlines()
    (terminal.folder / "masks.properties").write_text(manual.blocks("guides/console/masks.md", "properties")[0])
    authorizer = "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer"
    terminal.serve(f"{NODE} --set {authorizer} --set allow.everyone.if.no.acl.found=true")
    terminal.run(f"""echo '{{"email": "ann@example.com", "city": "Graz"}}' | klamm produce customers\n{grant}""")
    terminal.start(console)
    page = console_page("/topics/customers")
    assert "Graz" in page and "[masked]" in page and "ann@example.com" not in page
    assert "User:ann" in terminal.run("klamm acl check ann --operation alter --topic /masks/personal")


def test_a_cluster_is_evened_out(terminal, blocks):
    plan, execute = "".join(blocks).splitlines()
    terminal.serve("klamm cluster dev --no-console", 3)
    terminal.run("klamm topic create orders --replica-assignment 1,1,1,1,1,1; seq 100 | klamm produce orders")

    def leaders():
        (topic,) = json.loads(terminal.run("klamm topic describe orders --json"))
        return sorted(it["leader"] for it in topic["partitions"])

    assert "orders-" in terminal.run(plan) and leaders() == [1] * 6
    terminal.run(execute)
    until("even brokers", lambda: leaders() == [1, 1, 2, 2, 3, 3], 60)
    assert len(terminal.run("klamm consume orders --until-end").split()) == 100


def test_events_tell_of_a_rebalance(terminal, blocks):
    recent, rebalances = "".join(blocks).splitlines()
    terminal.serve(NODE)
    terminal.run("echo one | klamm produce orders")
    for group in ["billing", "shipping"]:
        terminal.run(f"klamm consume orders --group {group} --from-beginning --max-count 1")
    until("both groups' events", lambda: {"billing", "shipping"} <= set(terminal.run(recent).split()), 60)
    said = terminal.run(rebalances)
    assert "billing" in said and "shipping" not in said


def test_a_backup_is_restored(terminal, blocks):
    place = terminal.folder / "backup"
    backup, restore = (block.replace("/mnt/backup", str(place)) for block in blocks)
    continuous, others = backup.split("\n", 1)
    source = terminal.serve(NODE)
    terminal.run("seq 3 | klamm produce orders")
    copying = terminal.start(continuous)
    until("a restore point", lambda: "restore point 1" in copying.printed(), 60)
    copying.stop()
    terminal.run(f"seq 4 5 | klamm produce orders\n{others}")
    source.stop()

    terminal.serve(f"{NODE} --data empty")
    # No restore point is two hours old.
    terminal.run(restore.replace("--at 2h", "--at 1ms"))
    for topic in ["orders", "old"]:
        assert terminal.run(f"klamm consume {topic} --until-end").split() == list("12345")


def test_a_tiered_topic_is_verified(terminal, blocks):
    start, verify = (block.replace("/tmp/tier", str(terminal.folder / "tier")) for block in blocks)
    terminal.run(start)
    terminal.run("klamm config set --topic events segment.bytes=1MiB; seq 300000 | klamm produce events")
    settings = f"klamm.remote.store=folder\nklamm.remote.folder={terminal.folder}/tier\n"
    (terminal.folder / "server.properties").write_text(settings)
    verify = verify.replace("[TOPIC…]", "events")
    until("a verified segment", lambda: re.search(r"\b[1-9]\d* intact remote segment", terminal.run(verify)), pause=2)
    min((terminal.folder / "tier").rglob("*.log")).write_bytes(b"")
    terminal.run(verify, 1)


def test_a_certificate_is_served_and_replaced(terminal, blocks):
    start, replace = blocks
    terminal.run(start)
    client, certs = "--command-config certs/alice.properties", terminal.folder / "certs"
    assert terminal.run(f"klamm consume greetings --until-end {client}") == "hello\n"

    def served():
        context = ssl.create_default_context(cafile=certs / "ca.pem")
        context.load_cert_chain(certs / "alice.pem")
        with context.wrap_socket(socket.create_connection(("localhost", 9092)), server_hostname="localhost") as node:
            return str(node.getpeercert()["subjectAltName"])

    terminal.run("mkdir next; cp certs/ca.* next; klamm cert dev next --host next.example.com")
    assert "next.example.com" not in served()
    terminal.run(replace.replace("/etc/klamm/next.pem", f"{terminal.folder}/next/node.pem"))
    until("the next certificate", lambda: "next.example.com" in served(), 60)


def test_certificates_are_judged(terminal, blocks):
    command, verdicts = "".join(blocks).removeprefix("$ ").split("\n", 1)
    listener = "listeners=EXTERNAL://:9094\nlistener.security.protocol.map=EXTERNAL:SSL"
    terminal.run(f"klamm cert dev certs; echo '{listener}' | cat certs/node.properties - >server.properties")
    request = ["openssl", "req", "-x509", "-newkey", "rsa:2048", "-noenc", "-keyout", "key"]
    request += ["-CA", "certs/ca.pem", "-CAkey", "certs/ca.key", "-addext", "basicConstraints=CA:FALSE"]
    for name, digest in [("alice", "-sha256"), ("batch", "-sha1")]:
        run(*request, digest, "-subj", f"/O=Example/CN={name}", "-out", f"{name}.pem", cwd=terminal.folder)
    assert terminal.run(command, 1) == verdicts


def test_a_jaas_file_has_the_users(terminal, blocks):
    (start,) = blocks
    listeners = "CLIENTS://127.0.0.1:9094,PLAINTEXT://127.0.0.1:9092,CONTROLLER://127.0.0.1:9093"
    (terminal.folder / "server.properties").write_text(f"""
        listeners={listeners}
        listener.security.protocol.map=CLIENTS:SASL_PLAINTEXT,PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT
        controller.listener.names=CONTROLLER
        sasl.enabled.mechanisms=PLAIN
    """)
    module = "org.apache.kafka.common.security.plain.PlainLoginModule"
    (terminal.folder / "jaas.conf").write_text(f'clients.KafkaServer {{ {module} required user_alice="secret"; }};')
    terminal.serve(start.replace("/etc/kafka", str(terminal.folder)))
    login = ["security.protocol=SASL_PLAINTEXT", "sasl.mechanism=PLAIN", "sasl.username=alice", "sasl.password"]
    command = "klamm topic list -b 127.0.0.1:9094 --property " + " --property ".join(login)
    terminal.run(f"{command}=secret")
    terminal.run(f"{command}=wrong", 1)
