"""klamm export, apply, doctor and top, and the questions at a terminal, against real nodes."""

import json
import shutil
import socket
import struct
import threading
import time

from confluent_kafka import Consumer, Producer

from harness.launcher import address
from harness.nodes import AUTHORIZER, ROOT, Case, blocks, rest
from harness.waiting import until
from scale.wire import crc32c

HOUR_MS = 3_600_000


def hang(broker, topic):
    """Opens a transaction of producer 4000 that no coordinator knows, with Produce in version 3."""
    record = bytes([14, 0, 0, 0, 1, 2, 120, 0])
    old = int(time.time() * 1000) - HOUR_MS
    body = struct.pack(">hiqqqhii", 0x10, 0, old, old, 4000, 0, 0, 1) + record
    batch = struct.pack(">qiibI", 0, len(body) + 9, -1, 2, crc32c(body)) + body
    request = struct.pack(">hhih h1s hi i h", 0, 3, 1, -1, 1, b"t", -1, 30000, 1, len(topic)) + topic.encode()
    request += struct.pack(">iii", 1, 0, len(batch)) + batch
    with socket.create_connection(("127.0.0.1", int(broker.split(":")[1]))) as connection:
        connection.sendall(struct.pack(">i", len(request)) + request)
        connection.recv(1000)


class Definitions(Case):
    def test_a_file_rebuilds_a_cluster(self):
        first, second = self.klamm("a", AUTHORIZER), self.klamm("b", AUTHORIZER)
        registry, other = self.registry(first), self.registry(second)
        self.environment |= {"KLAMM_BOOTSTRAP": first, "KLAMM_REGISTRY": registry}
        shutil.copytree(ROOT / "examples/definitions", self.folder / "shop")
        self.sh("klamm apply shop/cluster.yaml --check", 1)
        self.sh("klamm apply shop/cluster.yaml --execute; klamm apply shop/cluster.yaml --check")
        order = {"name": "Order", "subject": "orders-value", "version": 1}
        for subject, body in [
            ("batch", {"schema": '{"type":"array","items":"Order"}', "references": [order]}),
            (":.eu:name", {"schema": '"string"'}),
            ("gone", {"schema": '"long"'}),
        ]:
            rest(f"{registry}/subjects/{subject}/versions", "POST", body)
        rest(f"{registry}/subjects/gone", "DELETE")
        rest(f"{registry}/mode/batch", "PUT", {"mode": "READONLY"})
        self.sh("".join(blocks("guides/operate/definitions.md")).replace("http://127.0.0.1:8081", registry))
        there = f"-b {second} --registry {other}"
        self.sh(f"klamm apply cluster.yaml --execute {there}")
        self.assertEqual(self.sh(f"klamm export {there}"), self.sh("klamm export"))
        known = [
            [(it["subject"], it["id"], it["guid"]) for it in rest(f"{url}/schemas?deleted=true")]
            for url in (registry, other)
        ]
        self.assertEqual(*known)

        # One refused change stops all of them.
        versions = (
            "schemas: {subjects: {orders-value: {settings: {compatibility: FULL}, versions: [{schema: '\"int\"'}]}}}"
        )
        topics = "topics: {fresh: , orders: {partitions: 1}, wide: {replication-factor: 3}}"
        (self.folder / "bad.yaml").write_text(f"{topics}\n{versions}")
        said = self.sh("klamm apply bad.yaml --execute", 1)
        for part in ["cannot be lowered", "topic wide", "rejects the new schema"]:
            self.assertIn(part, said)
        self.assertNotIn("fresh", self.sh("klamm topic list"))

        (self.folder / "less.yaml").write_text("topics: {orders: {settings: {retention.ms: 1h}}}")
        status, shown = self.at_terminal("klamm apply less.yaml --prune --execute", "[y/N]", "n\n")
        self.assertTrue(
            status == 1 and "will retain fewer records" in shown and "payments will be deleted" in shown, shown
        )
        self.assertIn("payments", self.sh("klamm topic list"))
        self.sh("klamm apply less.yaml --prune --execute")
        self.assertEqual([it["name"] for it in json.loads(self.sh("klamm topic list --json"))], ["_schemas", "orders"])


class Questions(Case):
    def test_a_person_is_asked_and_a_script_is_not(self):
        self.environment["KLAMM_BOOTSTRAP"] = self.klamm("a", {})
        self.sh("klamm topic create a b c d; seq 5 | klamm produce a; klamm user create u")
        self.sh("klamm consume a --group g --from-beginning --max-count 2")
        state = "klamm export; klamm topic offsets a; klamm user list; klamm group describe g --json | grep -v seconds"
        before = self.sh(state)
        for command in [
            "topic delete '^[ab]'",
            "topic delete-records a --before end -x",
            "topic alter a --partitions 2",
            "topic alter a --config retention.ms=1h",
            "config set --topic a cleanup.policy=compact",
            "config set --cluster log.retention.ms=1h",
            "group delete g",
            "group delete-offsets g --topic a",
            "group reset-offsets g --topic a --to-latest -x",
            "user delete u",
            "user create u --replace",
            "partition elect-leader --all --unclean",
            "transaction abort --transactional-id t",
        ]:
            status, shown = self.at_terminal(f"klamm {command}", "[y/N]", "\n")
            self.assertTrue(status == 1 and "[y/N]" in shown, f"{command}: {shown}")
        self.assertEqual(self.sh(state), before)
        self.assertEqual(self.at_terminal("klamm topic delete a", "[y/N]", "y\n")[0], 0)
        for command in [
            "klamm config set --topic b retention.ms=30d",
            "klamm topic delete b --yes",
            "KLAMM_YES=1 klamm topic delete c",
            "klamm topic delete d >/dev/null",
            "klamm kafka-consumer-groups --bootstrap-server $KLAMM_BOOTSTRAP --delete --group g || true",
        ]:
            status, shown = self.at_terminal(command, "[y/N]", "n\n")
            self.assertTrue(status == 0 and "[y/N]" not in shown, f"{command}: {shown}")


class Doctor(Case):
    def findings(self, options=""):
        report = json.loads(self.sh(f"klamm doctor --json {options}", None))
        return {it["check"]: it for it in report["findings"]}

    def test_each_fault_is_found_and_its_command_mends_it(self):
        safe = {
            "default.replication.factor": 3,
            "min.insync.replicas": 2,
            "offsets.topic.replication.factor": 3,
            "transaction.state.log.replication.factor": 3,
            "transaction.state.log.min.isr": 2,
        }
        broker = self.environment["KLAMM_BOOTSTRAP"] = self.klamm("a", safe, 3)
        machine = {"disk-nearly-full", "disk-filling"}
        self.sh("klamm topic create orders --partitions 3")
        self.assertEqual(self.findings().keys() - machine, set())
        self.sh(blocks("guides/monitor/on-call.md")[0].replace("doctor", "doctor --skip " + ",".join(machine)))
        self.sh("""klamm topic create one --replication-factor 1; klamm topic create old
            klamm topic create low --config min.insync.replicas=1 --config unclean.leader.election.enable=true
            klamm topic create high --config min.insync.replicas=3""")
        producer = Producer({"bootstrap.servers": broker})
        for hours in (3, 2, 1):
            producer.produce("old", b"x", timestamp=int(time.time() * 1000) - hours * HOUR_MS)
        producer.flush()
        self.sh('klamm group reset-offsets "it\'s" --topic old --to-offset 1 -x')
        self.assertAlmostEqual(json.loads(self.sh("klamm group list --lag --json"))[0]["lag_seconds"], 7200, delta=300)
        self.sh("klamm topic delete-records old --before 2 -x")
        stuck = Producer({"bootstrap.servers": broker, "transactional.id": "s t", "transaction.timeout.ms": 600000})
        stuck.init_transactions(60)
        stuck.begin_transaction()
        stuck.produce("orders", b"x")
        stuck.flush()
        faults = [
            "single-replica",
            "minimum-too-low",
            "minimum-too-high",
            "unclean-election",
            "transaction-long",
            "group-overtaken",
            "group-behind",
        ]
        found = self.findings("--max-transaction 1ms")
        print(self.sh("klamm doctor --max-transaction 1ms", 1))
        self.assertIn("is 1h", found["group-behind"]["what"])
        for check in faults:
            self.sh("\n".join(line for line in found[check]["mend"] if "DURATION" not in line))
        until(lambda: not self.findings("--max-transaction 1ms").keys() & set(faults), seconds=20, what="the mends")

        self.nodes[2].kill()
        until(lambda: "broker-fenced" in self.findings(), what="a fenced broker")
        self.assertIn("Broker 3 is unavailable", self.findings()["partitions-out-of-sync"]["why"])

    def test_a_hanging_transaction(self):
        unverified = {"transaction.partition.verification.enable": "false"}
        broker = self.environment["KLAMM_BOOTSTRAP"] = self.klamm("a", unverified)
        self.sh("klamm topic create orders")
        hang(broker, "orders")
        self.sh(self.findings()["transaction-hanging"]["mend"][0])
        self.assertNotIn("transaction-hanging", self.findings())

    def test_a_busy_node_with_a_flapping_group_and_an_old_certificate(self):
        self.sh(
            "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 3 -subj /CN=node "
            "-keyout key.pem -out cert.pem; cat key.pem cert.pem > node.pem"
        )
        broker, voter = address(), address()
        tls = {
            "listeners": f"PLAINTEXT://{broker},CONTROLLER://{voter},SSL://{address()}",
            "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,SSL:SSL",
            "ssl.keystore.type": "PEM",
            "ssl.keystore.location": "node.pem",
        }
        file = self.node_file("a", 1, broker, [voter], tls)
        self.sh(f"klamm format --config {file} --cluster-id=$(klamm random-uuid)")
        self.spawn("a", "bash", "-c", f"exec klamm start --config {file}")
        self.environment["KLAMM_BOOTSTRAP"] = broker
        until(lambda: "created" in self.sh("klamm topic create busy idle", None), what="the node")
        stop = threading.Event()

        def flap():
            while not stop.is_set():
                consumer = Consumer({"bootstrap.servers": broker, "group.id": "flaps"})
                consumer.subscribe(["idle"])
                consumer.poll(1)
                consumer.close()

        def produce():
            producer = Producer({"bootstrap.servers": broker, "client.id": "hose"})
            while not stop.wait(0.05):
                for _ in range(10):
                    producer.produce("busy", bytes(1000))
                producer.flush()

        for thread in [threading.Thread(target=it) for it in (flap, produce)]:
            thread.start()
            self.addCleanup(thread.join)
        self.addCleanup(stop.set)
        # The doctor watches the groups that exist when it begins.
        until(lambda: "flaps" in self.sh("klamm group list"), what="the group")
        found = self.findings("--sample 8s")
        self.assertIn("group-flapping", found)
        top = json.loads(self.sh("klamm top --json"))
        self.assertEqual(top["topics"][0]["topic"], "busy")
        status, shown = self.at_terminal("klamm top; stty -a", "busy", "cq")
        self.assertTrue(status == 0 and " icanon" in shown, shown)
        print(self.sh("klamm top"))
        self.assertEqual(top["clients"][0]["client_id"], "hose")
        self.assertAlmostEqual(top["topics"][0]["bytes_in"] / top["topics"][0]["records_in"], 1000, delta=400)
        self.assertIn("expires in 2d23h", found["certificate-expires"]["what"])
