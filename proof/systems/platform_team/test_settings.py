"""Listeners and TLS that change while a node runs, and the bound on the memory of requests."""

import json
import re
import select
import shlex
import socket
import ssl
import struct
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from harness.launcher import KLAMM, PORTS, address
from harness.nodes import Case, java_with
from harness.waiting import PATIENCE_SECONDS, becomes, until

# The last release whose broker jar has kafka-configs.
CONFIG_TOOL_VERSION = "4.3.1"
MIB = 1 << 20
API_VERSIONS = struct.pack(">ihhih", 10, 18, 0, 1, -1)
MAP = "listener.security.protocol.map"


def connect(where):
    host, port = where.split(":")
    return socket.create_connection((host, int(port)), PATIENCE_SECONDS)


def receive(connection):
    """Returns the next answer, or nothing if the connection has ended."""
    with connection.makefile("rb") as stream:
        return stream.read(int.from_bytes(stream.read(4)))


def answers(where, context=None):
    try:
        with connect(where) as plain, context.wrap_socket(plain) if context else plain as connection:
            connection.sendall(API_VERSIONS)
            return bool(receive(connection))
    except OSError:
        return False


def produce_request(size):
    """Returns a Produce of this size, for a topic that does not exist."""
    head = struct.pack(">hhihhhiih1sii", 0, 3, 1, -1, -1, 1, 30000, 1, 1, b"x", 1, 0)
    records = size - len(head) - 4
    return size.to_bytes(4) + head + records.to_bytes(4) + bytes(records)


class Listeners(Case):
    def start(self, more, protocol="PLAINTEXT"):
        self.sh("klamm cert dev certs --client alice")
        self.broker, self.secure, self.added, controller = address(), address(), address(), address()
        self.listeners = f"PLAINTEXT://{self.broker},SSL://{self.secure},CONTROLLER://{controller}"
        self.map = f"PLAINTEXT:PLAINTEXT,SSL:SSL,CONTROLLER:{protocol}"
        own = {"ssl.keystore.location": "certs/node.pem", "ssl.truststore.location": "certs/ca.pem"}
        own |= {"listeners": self.listeners, MAP: self.map}
        self.config = self.node_file("node", 1, self.broker, [controller], own | more)
        self.node = self.start_node(self.config, self.sh("klamm random-uuid").strip())
        until(lambda: answers(self.broker))

    def restart(self):
        self.node.terminate()
        self.assertEqual(self.node.wait(), 0)
        self.node = self.spawn("node", KLAMM, "start", "--config", self.config)

    def change(self, settings, status=0):
        pairs = shlex.join(f"{name}={value}" for name, value in settings.items())
        return self.sh(f"klamm config set --broker 1 -b {self.broker} {pairs}", status)

    def troubles(self):
        findings = json.loads(self.sh(f"klamm doctor --json -b {self.broker}", None))["findings"]
        return "".join(finding["what"] for finding in findings if finding["check"] == "listener-fails")

    def with_added(self, protocol):
        return {"listeners": f"{self.listeners},NEW://{self.added}", MAP: f"{self.map},NEW:{protocol}"}

    def tls(self, newest=ssl.TLSVersion.TLSv1_3):
        context = ssl.create_default_context(cafile=self.folder / "certs/ca.pem")
        context.check_hostname, context.maximum_version = False, newest
        return context

    def test_a_listener_is_added_used_kept_moved_and_removed(self):
        self.start({})
        tool = [*java_with(CONFIG_TOOL_VERSION), "kafka.admin.ConfigCommand", "--bootstrap-server", self.broker]
        pairs = ",".join(f"{name}=[{value}]" for name, value in self.with_added("SSL").items())
        self.sh(shlex.join([*tool, "--alter", "--broker", "1", "--add-config", pairs]))
        options = f"-b {self.added} --command-config certs/alice.properties"
        self.sh(f"echo hello | klamm produce t --create {options}")
        self.restart()
        becomes(lambda: self.sh(f"klamm consume t --until-end {options}", None), "hello\n")

        before, self.added = self.added, address()
        self.change(self.with_added("SSL"))
        until(lambda: answers(self.added, self.tls()))
        self.assertRaises(ConnectionRefusedError, connect, before)

        with self.tls().wrap_socket(connect(self.added)) as removed, connect(self.broker) as kept:
            self.sh(f"klamm config delete --broker 1 listeners {MAP} -b {self.broker}")
            self.assertFalse(receive(removed))
            kept.sendall(API_VERSIONS)
            self.assertTrue(receive(kept))

    def test_a_new_listener_demands_its_login(self):
        self.start({})
        module = "org.apache.kafka.common.security.plain.PlainLoginModule required user_ann=secret;"
        own = {"sasl.enabled.mechanisms": "PLAIN", "plain.sasl.jaas.config": module}
        self.change(self.with_added("SASL_PLAINTEXT") | {f"listener.name.new.{name}": own[name] for name in own})
        login = {"security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": "PLAIN", "sasl.username": "ann"}
        file = self.file("ann", login | {"sasl.password": "secret"})
        self.sh(f"echo hello | klamm produce t --create -b {self.added} --command-config {file}")
        self.sh(f"! klamm topic list -b {self.added}")

        names = " ".join(f"listener.name.new.{name}" for name in own)
        self.sh(f"klamm config delete --broker 1 listeners {names} -b {self.broker}")
        becomes(lambda: answers(self.added), False)

    def test_a_taken_port_is_tried_again_and_a_changed_file_wins(self):
        self.start({})
        with socket.create_server(("127.0.0.1", port := next(PORTS))):
            self.added = f"127.0.0.1:{port}"
            self.change(self.with_added("PLAINTEXT"))
            self.restart()
            self.node.wait_for("listener NEW cannot listen")
            self.assertTrue(answers(self.broker))
            until(self.troubles, lambda text: "listener NEW cannot listen" in text)
        until(lambda: answers(self.added))
        becomes(self.troubles, "")

        before, self.broker = self.broker, address()
        self.sh(f"sed -i s/{before}/{self.broker}/ {self.config}")
        self.restart()
        self.node.wait_for("ignoring the listeners that were set at run time")
        self.change({"log.retention.ms": 1000})
        until(self.troubles, lambda text: "ignoring the listeners" in text)
        self.sh(f"klamm config delete --broker 1 listeners {MAP} -b {self.broker}")
        becomes(self.troubles, "")

    def test_the_doctor_names_listeners_that_are_not_advertised_or_reloaded(self):
        self.start({})
        self.sh(f"echo advertised.listeners=PLAINTEXT://{self.broker} >> {self.config}")
        self.restart()
        becomes(self.troubles, "")
        self.sh("mv certs/node.pem away.pem")
        until(self.troubles, lambda text: "listener SSL" in text)
        self.sh("mv away.pem certs/node.pem")
        becomes(self.troubles, "")

        self.change(self.with_added("PLAINTEXT"))
        until(self.troubles, lambda text: "it is not in advertised.listeners" in text)

    def test_changes_that_would_lock_out_are_refused(self):
        self.start({"ssl.enabled.protocols": "TLSv1.2"}, "SSL")
        for settings, reason in [
            ({"listeners": self.listeners.replace(self.broker, self.added)}, "must keep PLAINTEXT"),
            ({MAP: self.map.replace("SSL:SSL", "SSL:PLAINTEXT")}, "must keep SSL"),
            (self.with_added("SSL") | {"listener.name.new.ssl.keystore.location": "none"}, "listener NEW"),
            ({"ssl.cipher.suites": "NONE"}, "ssl.cipher.suites"),
            ({"ssl.enabled.protocols": "TLSv1.3"}, "could not reach the controllers"),
            ({"ssl.keystore.location": "certs/alice.pem"}, "only for a single listener"),
        ]:
            self.assertIn(reason, self.change(settings, 1))

    def test_tls_changes_without_a_prefix_and_holds_from_the_first_connection(self):
        self.start({})
        old, known = self.tls(ssl.TLSVersion.TLSv1_2), self.tls()
        known.load_cert_chain(self.folder / "certs/alice.pem")
        self.assertTrue(answers(self.secure, old))
        self.change({"ssl.enabled.protocols": "TLSv1.3", "ssl.cipher.suites": "TLS_CHACHA20_POLY1305_SHA256"})
        becomes(lambda: answers(self.secure, old), False)
        with known.wrap_socket(connect(self.secure)) as connection:
            self.assertIn("CHACHA20", connection.cipher()[0])

        self.change({"ssl.client.auth": "required"})
        becomes(lambda: answers(self.secure, self.tls()), False)
        self.restart()
        until(lambda: connect(self.secure), pause=0.005).close()
        self.assertFalse(answers(self.secure, self.tls()))
        self.assertTrue(answers(self.secure, known))

    def test_a_key_on_a_curve_from_keytool_serves_a_new_listener(self):
        self.start({})
        for curve in ["secp256r1", "secp384r1"]:
            store = f"-keystore {curve}.p12 -storepass secret -alias a"
            self.sh(f"keytool -genkeypair -keyalg EC -groupname {curve} -dname CN={curve} {store}")
            context = self.tls()
            context.load_verify_locations(cadata=self.sh(f"keytool -exportcert -rfc {store}"))
            self.added = address()
            own = {"location": f"{curve}.p12", "password": "secret"}
            settings = {name: value.replace("NEW", curve) for name, value in self.with_added("SSL").items()}
            self.change(settings | {f"listener.name.{curve}.ssl.keystore.{name}": own[name] for name in own})
            until(lambda context=context: answers(self.added, context))

    def test_a_listener_has_its_own_max_connections(self):
        self.start({})
        self.change(self.with_added("PLAINTEXT") | {"listener.name.new.max.connections": 1})
        with until(lambda: connect(self.added)) as first, connect(self.added) as second:
            second.sendall(API_VERSIONS)
            self.node.wait_for("listener.name.new.max.connections has been reached")
            first.sendall(API_VERSIONS)
            self.assertTrue(receive(first) and answers(self.broker))
            self.assertFalse(select.select([second], [], [], 0)[0])
            first.close()
            self.assertTrue(receive(second))


class SetupTimeout(Case):
    def test_a_silent_controller_is_given_up_at_the_maximum(self):
        # Linux drops the first packet of a connection while the queue of a listener is full.
        self.enterContext(socket.create_server(("127.0.0.1", port := next(PORTS)), backlog=0))
        self.enterContext(connect(silent := f"127.0.0.1:{port}"))
        limits = {"socket.connection.setup.timeout.ms": 70, "socket.connection.setup.timeout.max.ms": 170}
        file = self.node_file("node", 1, address(), [address(), silent], limits)
        self.start_node(file, self.sh("klamm random-uuid").strip()).wait_for(f"{silent}.* 170 ?ms")


class RequestMemory(Case):
    def start(self, limit, count):
        return self.klamm("node", {"queued.max.request.bytes": limit, "socket.request.max.bytes": limit}, count)

    def test_many_large_requests_stay_within_the_limit(self):
        broker, request = self.start(8 * MIB, 1), produce_request(8 * MIB)

        def peak():
            return int(re.search(r"VmHWM:\s*(\d+)", Path(f"/proc/{self.nodes[0].pid}/status").read_text())[1]) << 10

        def send(connection):
            # The beginning of a next request keeps the connection's buffer in use.
            connection.sendall(request)
            connection.sendall(b"\0")
            return receive(connection)

        before, connections = peak(), [self.enterContext(connect(broker)) for _ in range(60)]
        with ThreadPoolExecutor(len(connections)) as pool:
            self.assertTrue(all(pool.map(send, connections)))
        print(f"the peak grew by {(peak() - before) // MIB} MiB")
        self.assertLess(peak() - before, len(connections) * len(request) // 3)

    def test_a_client_that_trickles_gives_way(self):
        broker, request = self.start(MIB, 1), produce_request(MIB)
        slow = self.enterContext(connect(broker))
        slow.sendall(request[:100])

        def is_closed():
            try:
                slow.sendall(b"\0")
            except OSError:
                return True
            return False

        until(is_closed, pause=0.5)
        self.nodes[0].wait_for("arriving too slowly")
        with connect(broker) as other:
            other.sendall(request)
            self.assertTrue(receive(other))

    def test_stalled_clients_lock_nobody_out_and_are_closed(self):
        broker = self.start(MIB, 2)
        self.sh(f"klamm topic create t --partitions 2 --replication-factor 2 -c min.insync.replicas=2 -b {broker}")
        stalled = [self.enterContext(connect(broker)) for _ in range(40)]
        for connection in stalled:
            connection.sendall(produce_request(MIB)[:100])
        self.nodes[0].wait_for("has waited .* for memory")
        waiting = self.enterContext(connect(broker))
        waiting.sendall(produce_request(70_000))

        for partition in range(2):
            self.sh(f"echo small | klamm produce t --partition {partition} -b {broker}")
        # A follower with many partitions asks for the ends of their epochs.
        body = struct.pack(">hhihiih1si", 23, 3, 1, -1, 2, 1, 1, b"t", 8000)
        body += b"".join(struct.pack(">iii", partition, -1, 0) for partition in range(8000))
        with connect(broker) as follower:
            follower.sendall(len(body).to_bytes(4) + body)
            self.assertTrue(receive(follower))

        self.nodes[0].wait_for("arriving too slowly")
        self.assertTrue(receive(waiting))
        for connection in stalled:
            connection.close()

        (self.folder / "large").write_text(("x" * 600_000 + "\n") * 10)
        self.sh(f"for each in 1 2 3 4; do klamm produce t -b {broker} < large & done; wait")
        self.assertEqual(self.sh(f"klamm consume t --until-end -b {broker} | wc -l"), "42\n")
