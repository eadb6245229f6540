"""Alerts about nodes that are down, slow, locked out or at their limits."""

import os
import resource
import shutil
import signal
import socket
import time

from confluent_kafka.admin import AdminClient

from alerts.case import Case, provokes
from harness.launcher import KLAMM, address, start_node
from harness.namespaces import process
from harness.nodes import AUTHORIZER
from harness.waiting import until
from queues.case import samples

SCRAM = 'org.apache.kafka.common.security.scram.ScramLoginModule required username="{0}" password="{0}";'


class Availability(Case):
    @provokes(
        KlammNodeDown="voter-behind",
        KlammBrokerFenced="broker-fenced",
        KlammUnderReplicatedPartitions="partitions-out-of-sync",
        KlammOfflinePartitions="partitions-offline",
        KlammWritesRefused="partitions-below-minimum",
    )
    def test_a_node_dies(self):
        self.start(count=3)
        self.sh("klamm topic create single --partitions 3 --replication-factor 1")
        self.sh("klamm topic create safe --replication-factor 3")
        self.sh("klamm topic create strict --replication-factor 3 --config min.insync.replicas=3")
        self.keep_writing("strict")
        self.watch()
        with self.cause_of():
            self.nodes[2].end()

    @provokes(KlammNoActiveController="no-controller")
    def test_most_voters_die(self):
        # Otherwise the last broker would consider itself partitioned, and turn the doctor away.
        self.start({"klamm.cut.off.detection.enable": "false"}, count=3)
        self.watch()
        with self.cause_of():
            for node in self.nodes[1:]:
                node.end()

    def dynamic_quorum(self):
        """Starts three voters. Returns their processes, and a function that formats and starts one again."""
        brokers, voters = [address() for _ in range(3)], [address() for _ in range(3)]
        cluster, *disks = (self.sh("klamm random-uuid").strip() for _ in range(4))
        initial = ",".join(f"{node}@{voters[node - 1]}:{disks[node - 1]}" for node in [1, 2, 3])
        dynamic = {"controller.quorum.voters": "", "controller.quorum.bootstrap.servers": ",".join(voters)}

        def start(node, option):
            started = start_node(self.folder / f"node{node}.properties", cluster, format_options=[option])
            self.addCleanup(started.end)
            return started

        for node, broker in enumerate(brokers, 1):
            self.node_file(f"node{node}", node, broker, voters, dynamic)
        nodes = {node: start(node, f"--initial-controllers={initial}") for node in [1, 2, 3]}
        self.use(brokers[0])
        until(lambda: self.sh("klamm cluster health --brokers 3", None) == "healthy\n", what="the cluster")
        return nodes, start

    @provokes(KlammVoterReplaced="voter-replaced")
    def test_a_voter_gets_a_new_disk(self):
        nodes, start = self.dynamic_quorum()
        self.watch()
        with self.cause_of():
            nodes[3].end()
            shutil.rmtree(self.folder / "node3-data")
            start(3, "--no-initial-controllers")

    @provokes(KlammTooFewVoters="voter-count")
    def test_a_voter_is_removed_and_not_replaced(self):
        self.dynamic_quorum()
        self.watch()
        with self.cause_of():
            self.sh("klamm quorum remove-voter 3 --yes")

        problem = "only 2 voters, so it tolerates no failure"
        self.assertIn(problem, self.sh("klamm cluster health 2>&1"))
        self.assertIn(problem, self.sh("klamm cluster health --strict", 1))
        self.sh("klamm quorum add-voter --config node3.properties")
        until(lambda: self.sh("klamm cluster health --strict 2>&1", None) == "healthy\n", what="three voters")

    @provokes(KlammTooFewVoters="voter-count")
    def test_three_brokers_are_left_with_one_voter(self):
        self.dynamic_quorum()
        self.watch()
        with self.cause_of():
            self.sh("klamm quorum remove-voter 3 --yes")
            self.sh("klamm quorum remove-voter 2 --yes")

        self.assertIn("only one voter, so it tolerates no failure", self.sh("klamm cluster health --strict", 1))

    @provokes(KlammSlowProduce=None)
    def test_a_follower_stalls_again_and_again(self):
        self.start(count=3)
        self.sh("klamm topic create orders --partitions 3 --replication-factor 3")
        self.keep_writing("orders")
        self.watch()

        def stall():
            self.nodes[2].send_signal(signal.SIGSTOP)
            time.sleep(1.5)
            self.nodes[2].send_signal(signal.SIGCONT)

        with self.cause_of():
            self.repeat(stall, 1)

    @provokes(KlammServiceFails="service-fails")
    def test_the_registry_of_a_node_cannot_start(self):
        self.start({"klamm.registry.listener": address()})
        until(lambda: "_schemas" in self.sh("klamm topic list --json"), what="the registry's topic")
        self.watch()
        with self.cause_of():
            self.sh("klamm config set --topic _schemas cleanup.policy=delete")
            self.restart(1)

    @provokes(KlammRegistryDown="service-fails")
    def test_a_standalone_registry_stops(self):
        self.start()
        url = self.environment["KLAMM_REGISTRY"] = f"http://{address()}"
        registry = self.spawn("registry", KLAMM, "registry", f"--set=listeners={url}")
        self.watch(registry=url.removeprefix("http://"))
        with self.cause_of():
            self.stop(registry)


class Limits(Case):
    def leak_connection(self):
        host, port = self.broker.split(":")
        self.enterContext(socket.create_connection((host, int(port))))

    @provokes(KlammConnectionsNearLimit="connection-limit", KlammOpenFilesNearLimit=None)
    def test_a_client_leaks_connections(self):
        self.start({"max.connections": 300})
        pid = self.nodes[0].pid
        file_limit = len(os.listdir(f"/proc/{pid}/fd")) + 300
        resource.prlimit(pid, resource.RLIMIT_NOFILE, (file_limit, file_limit))
        self.watch()
        with self.cause_of():
            for _ in range(280):
                self.leak_connection()


class Security(Case):
    @provokes(KlammCertificateExpires="certificate-expires")
    def test_a_certificate_has_three_days_left(self):
        def issue(days):
            options = f"-x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days {days} -subj /CN=node"
            self.sh(f"openssl req {options} -keyout key -out certificate; cat key certificate > new; mv new node.pem")

        issue(365)
        broker, voter = address(), address()
        tls = {
            "listeners": f"PLAINTEXT://{broker},CONTROLLER://{voter},SSL://{address()}",
            "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,SSL:SSL",
            "ssl.keystore.type": "PEM",
            "ssl.keystore.location": "node.pem",
        }
        self.start_node(self.node_file("node", 1, broker, [voter], tls), self.sh("klamm random-uuid").strip())
        self.use(broker)
        self.watch()
        with self.cause_of():
            issue(3)

    @provokes(KlammNodeLoginFails="node-login-fails")
    def test_the_nodes_user_is_deleted(self):
        brokers, voter = [address(), address()], address()
        cluster = self.sh("klamm random-uuid").strip()
        logins = {
            "inter.broker.listener.name": "NODES",
            "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,NODES:SASL_PLAINTEXT",
            "sasl.enabled.mechanisms": "SCRAM-SHA-256",
            "sasl.mechanism.inter.broker.protocol": "SCRAM-SHA-256",
            "listener.name.nodes.scram-sha-256.sasl.jaas.config": SCRAM.format("node"),
            "controller.quorum.voters": f"1@{voter}",
        }
        self.own_settings = {
            1: {"listeners": f"PLAINTEXT://{brokers[0]},NODES://{address()},CONTROLLER://{voter}"},
            2: {"listeners": f"PLAINTEXT://{brokers[1]},NODES://{address()}", "process.roles": "broker"},
        }
        for node, broker in enumerate(brokers, 1):
            self.node_file(f"node{node}", node, broker, [voter, voter], logins)
            user = ["--add-scram=SCRAM-SHA-256=[name=node,password=node]"] if node == 1 else []
            self.addCleanup(start_node(self.folder / f"node{node}.properties", cluster, format_options=user).end)
        self.use(brokers[0])
        until(lambda: self.sh("klamm cluster health --brokers 2", None) == "healthy\n", what="the cluster")
        self.watch()
        with self.cause_of():
            self.sh("klamm user delete node --force")

    @provokes(KlammAuditRecordsDropped="log-lines-dropped")
    def test_nobody_reads_the_log(self):
        broker = self.use(address())
        file = self.node_file("node", 1, broker, [address()], AUTHORIZER)
        self.sh(f"klamm format --config {file} --cluster-id=$(klamm random-uuid)")
        unread, log = os.pipe()
        self.addCleanup(os.close, unread)
        self.addCleanup(os.close, log)
        self.enterContext(process([KLAMM, "start", "--config", file], stderr=log, cwd=self.folder))
        self.watch()

        def dropped():
            # Each request leaves an audit record of 25 kB.
            for _ in range(20):
                for outcome in admin.delete_topics([f"{number:0249}" for number in range(100)]).values():
                    outcome.exception()
            return samples(f"http://{self.metrics[1]}/metrics")['klamm_log_lines_dropped_total{log="audit"}']

        with self.cause_of():
            admin = AdminClient({"bootstrap.servers": broker})
            until(dropped, seconds=600, what="the log's queue to overflow", pause=0)
