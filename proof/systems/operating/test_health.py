"""Faults that leave existing connections working, and the health rules that have to notice them."""

import json
import tarfile

from harness.launcher import KLAMM, Process, address, http
from harness.nodes import AUTHORIZER, Case, rest
from harness.waiting import becomes, until

SCRAM = "SCRAM-SHA-256"
PROVIDER = {
    "config.providers": "file",
    "config.providers.file.class": "org.apache.kafka.common.config.provider.FileConfigProvider",
}


def jaas(user, password):
    return f'org.apache.kafka.common.security.scram.ScramLoginModule required username="{user}" password="{password}";'


class Health(Case):
    def login(self, user, prefix=""):
        """Returns client settings whose password comes from a config provider."""
        password = f"${{file:{self.folder}/passwords.properties:{user}}}"
        settings = {
            "security.protocol": "SASL_PLAINTEXT",
            "sasl.mechanism": SCRAM,
            "sasl.jaas.config": jaas(user, password),
        }
        return {prefix + name: value for name, value in settings.items()}

    def set_passwords(self, password):
        self.file("passwords", {"node": password, "service": password, "admin": "admin-secret"})

    def secure_node(self, super_users):
        """Starts a node with a registry, which drops idle connections so that its clients keep logging in."""
        self.broker, self.registry_url, self.metrics = address(), f"http://{address()}", address()
        controller = address()
        self.set_passwords("first-secret")
        settings = (
            AUTHORIZER
            | PROVIDER
            | {
                "super.users": f"User:ANONYMOUS;{super_users}",
                "listeners": f"SASL_PLAINTEXT://{self.broker},CONTROLLER://{controller}",
                "inter.broker.listener.name": "SASL_PLAINTEXT",
                "listener.security.protocol.map": "SASL_PLAINTEXT:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT",
                "sasl.enabled.mechanisms": SCRAM,
                "sasl.mechanism.inter.broker.protocol": SCRAM,
                "listener.name.sasl_plaintext.scram-sha-256.sasl.jaas.config": self.login("node")["sasl.jaas.config"],
                "connections.max.reauth.ms": 2000,
                "klamm.registry.listener": self.registry_url,
                "klamm.metrics.listener": self.metrics,
            }
        )
        file = self.node_file("node", 1, self.broker, [controller], settings)
        users = {"node": "first-secret", "service": "first-secret", "admin": "admin-secret"}
        scram = " ".join(f"--add-scram '{SCRAM}=[name={user},password={secret}]'" for user, secret in users.items())
        self.sh(f"klamm format --config {file} --cluster-id $(klamm random-uuid) {scram}")
        self.spawn("node", KLAMM, "start", "--config", file)
        self.admin = f"-b {self.broker} --command-config {self.file('admin', PROVIDER | self.login('admin'))}"
        until(lambda: self.sh(f"klamm cluster health {self.admin}", None) == "healthy\n")

    def checks(self, options):
        report = json.loads(self.sh(f"klamm doctor --json {options}", None))
        return {finding["check"]: finding for finding in report["findings"]}

    def register(self, url, subject):
        schema = json.dumps({"schema": '"string"'})
        curl = f"curl -sf -m 20 -u admin:admin-secret -H 'Content-Type: application/json' -d '{schema}'"
        until(lambda: '"id"' in self.sh(f"{curl} {url}/subjects/{subject}/versions", None), what=f"a schema at {url}")

    def test_services_follow_a_new_password(self):
        self.secure_node("User:node;User:service;User:admin")
        alone, worker, proxy = (f"http://{address()}" for _ in range(3))
        settings = {"listeners": alone, "kafkastore.topic": "_other", "schema.registry.group.id": "other"}
        file = self.file("registry", PROVIDER | settings | self.login("service", "kafkastore."))
        self.spawn("registry", KLAMM, "registry", "--config", file, "-b", self.broker)
        logins = self.login("service") | self.login("service", "consumer.")
        file = self.file("worker", PROVIDER | logins | {"listeners": worker, "bootstrap.servers": self.broker})
        self.spawn("connect", KLAMM, "connect", "--config", file)
        settings = {"listeners": proxy, "klamm.authentication": "none"} | self.login("service", "client.")
        self.spawn("rest", KLAMM, "rest", "--config", self.file("proxy", PROVIDER | settings), "-b", self.broker)
        self.sh(f"klamm topic create orders {self.admin}")
        service = self.file("service", PROVIDER | self.login("service"))
        reader = self.spawn(
            "reader", KLAMM, "consume", "orders", "--from-beginning", "-b", self.broker, "--command-config", service
        )

        def use_all(name):
            self.register(self.registry_url, name)
            self.register(alone, name)
            sink = {"connector.class": "FileStreamSink", "topics": "orders", "value.converter": "StringConverter"}
            until(lambda: rest(f"{worker}/connectors/{name}/config", "PUT", sink | {"file": str(self.folder / name)}))
            self.sh(f"echo record-{name} | klamm produce orders {self.admin}")
            for sunk in {"before", name}:
                until(lambda sunk=sunk: f"record-{name}" in (self.folder / sunk).read_text(), what=f"the sink {sunk}")
            reader.wait_for(f"record-{name}")
            until(lambda: "orders" in rest(f"{proxy}/topics"), what="the proxy's topics")

        use_all("before")
        self.set_passwords("second-secret")
        for user in ("node", "service"):
            self.sh(
                f"klamm user create {user} --replace --mechanism {SCRAM} --password-file <(echo second-secret) {self.admin}"
            )
        # Every session with the old password has expired by now.
        self.sh("sleep 3")
        use_all("after")

    def test_a_registry_that_cannot_start_is_shown_and_keeps_the_exit_code(self):
        self.secure_node("User:admin")
        self.sh(f"klamm acl add --allow User:node --cluster --operation ClusterAction {self.admin}")
        until(lambda: "service-fails" in self.checks(self.admin))
        self.assertIn('klamm_service_failing{service="registry"} 1', http("GET", f"http://{self.metrics}/metrics")[1])
        self.assertIn("a service that cannot run", self.sh(f"klamm cluster health {self.admin} 2>&1"))
        self.sh(f"klamm cluster health --strict {self.admin}", 1)
        self.assertEqual(http("GET", f"http://{self.metrics}/in-sync")[0], 200)

        for resource in ("--topic _schemas", "--group schema-registry"):
            self.sh(f"klamm acl add --allow User:node {resource} --operation All {self.admin}")
        until(lambda: "service-fails" not in self.checks(self.admin))
        self.assertEqual(http("GET", f"{self.registry_url}/metrics")[0], 401)
        self.assertIn(
            "klamm_registry_build_info", self.sh(f"curl -sf -u admin:admin-secret {self.registry_url}/metrics")
        )

        self.environment["KLAMM_REGISTRY"] = f"http://{address()}"
        self.environment["KLAMM_BOOTSTRAP"] = self.broker
        login = self.admin.split(" ", 2)[2]
        self.assertIn("does not respond", self.checks(login)["service-fails"]["what"])
        self.assertIn("the schema registry does not respond", self.sh(f"klamm cluster health {login} 2>&1"))

    def test_a_bundle_has_no_secret_and_no_record(self):
        self.secure_node("User:node;User:admin")
        self.sh(f"echo private-value | klamm produce orders --create {self.admin}")
        self.sh(f"klamm consume orders --group billing --from-beginning --until-end {self.admin}")
        self.sh(f"klamm doctor --bundle {self.admin}", None)

        with tarfile.open(self.folder / "klamm-bundle.tar.gz") as archive:
            parts = {member.name.split("/")[1]: archive.extractfile(member).read().decode() for member in archive}
        self.assertEqual([name for name, text in parts.items() if "error" in json.loads(text)], [])
        self.assertEqual(json.loads(parts["groups.json"])["billing"]["offsets"]["orders-0"], {"offset": 1, "end": 1})
        self.assertIn('sasl.jaas.config": "[hidden]"', parts["settings.json"])
        for secret in ("first-secret", "admin-secret", "private-value"):
            self.assertNotIn(secret, "".join(parts.values()))

    def test_the_doctors_advice_gives_a_replaced_voter_its_vote_back(self):
        brokers, voters, metrics = ([address() for _ in range(3)] for _ in range(3))
        self.environment["KLAMM_BOOTSTRAP"] = brokers[0]
        cluster, *disks = (self.sh("klamm random-uuid").strip() for _ in range(4))
        initial = ",".join(f"{node}@{voters[node - 1]}:{disks[node - 1]}" for node in (1, 2, 3))

        def start(node, how) -> Process:
            settings = {"controller.quorum.voters": "", "controller.quorum.bootstrap.servers": ",".join(voters)}
            file = self.node_file(
                f"n{node}", node, brokers[node - 1], voters, settings | {"klamm.metrics.listener": metrics[node - 1]}
            )
            self.sh(f"klamm format --config {file} --cluster-id={cluster} {how}")
            return self.spawn(f"n{node}", KLAMM, "start", "--config", file)

        nodes = [start(node, f"--initial-controllers {initial}") for node in (1, 2, 3)]
        until(lambda: self.sh("klamm cluster health --brokers 3", None) == "healthy\n")
        nodes[2].end()
        self.sh("rm -r n3-data")
        start(3, "--no-initial-controllers")

        finding = until(lambda: self.checks("").get("voter-replaced"))
        self.assertIn("replaced voters: 3", self.sh("klamm cluster health", 1))
        until(lambda: "its metadata disk was replaced" in http("GET", f"http://{metrics[2]}/in-sync")[1])
        self.assertIn("klamm_voter_replaced 1", http("GET", f"http://{metrics[2]}/metrics")[1])

        self.sh("\n".join(finding["mend"]))
        until(lambda: self.sh("klamm cluster health --brokers 3", None) == "healthy\n")
        becomes(lambda: http("GET", f"http://{metrics[2]}/in-sync")[0], 200)
