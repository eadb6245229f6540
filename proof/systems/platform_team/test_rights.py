"""Rights on all topics give away no secret: neither on Klamm nor on Apache Kafka."""

import base64
import html
import json
import re
import shlex
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import requests

from harness import nodes
from harness.launcher import KLAMM, address
from harness.waiting import until
from platform_team.test_scripts import tools_jar

SETTING = "klamm.acl.wildcard.topics.only"
MODULE = "org.apache.kafka.common.security.plain.PlainLoginModule required"
TOKENS = "org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule required"
SECRET, RECORD = "of-the-pay-team", "card-4111"
ALL_TOPICS = "--topic '*'"
GRANTS = {
    "robot": [f"create,delete,describe,describe-configs,alter-configs {ALL_TOPICS}", "read --prefixed --topic pay."],
    "monitor": [f"describe,describe-configs {ALL_TOPICS}"],
    # Without DESCRIBE on `*`, a broker tells nothing about the other rights on it.
    "operator": [f"alter-configs {ALL_TOPICS}", "alter --prefixed --connector pay."],
    "support": [f"describe,alter-configs {ALL_TOPICS}", "describe-configs --prefixed --connector pay."],
    "both": [f"describe,alter-configs {ALL_TOPICS}", "alter-configs --connector pay.out --connector pay.in"],
    "team": ["describe,alter-configs --prefixed --connector pay."],
    "alter": [f"alter,alter-configs {ALL_TOPICS}"],
    "owner": [f"all {ALL_TOPICS}", "describe --cluster"],
    "banned": ["all --prefixed --connector pay."],
}
PATHS = [
    "?expand=info&expand=status",
    *(f"/pay.out{end}" for end in ["", "/config", "/tasks", "/status", "/tasks/0/status", "/offsets", "/topics"]),
    *(f"/pay.in{end}" for end in ["", "/status", "/offsets"]),
]


class Partner(BaseHTTPRequestHandler):
    """Serves one item, and refuses records with an answer that quotes them."""

    def do_GET(self):
        self.answer(200, json.dumps([] if RECORD in self.path else [{"id": RECORD}]).encode())

    def do_POST(self):
        self.answer(400, self.rfile.read(int(self.headers["Content-Length"])))

    def answer(self, status, body):
        login = base64.b64decode(self.headers.get("Authorization", "").removeprefix("Basic ")).decode()
        self.server.seen.add((self.path, login))
        self.send_response(status)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, *_):
        pass


def member(name):
    """Returns the token of a user in the group `pay`."""
    parts = [{"alg": "none"}, {"sub": name, "groups": ["pay"], "exp": int(time.time()) + 3600}]
    encoded = (base64.urlsafe_b64encode(json.dumps(part).encode()).decode().rstrip("=") for part in parts)
    return "Bearer " + ".".join(encoded) + "."


class Stage(nodes.Case):
    def check_sights(self):
        expected = {user: {SECRET, RECORD} for user in ["both", "team", "alter", "owner"]} | {"support": {RECORD}}
        self.assertEqual({user: seen for user in GRANTS if (seen := self.sees(user))}, expected)
        task = self.ask("monitor", "GET", "/pay.out/tasks/0/status").json()
        self.assertEqual(task["state"], "FAILED")
        self.assertIn("DESCRIBE_CONFIGS on the topic resource '/connectors/pay.out'", task["trace"])
        self.assertEqual(self.ask("monitor", "GET", "/pay.out/offsets").status_code, 200)

    def check_edits(self):
        path, other = "/pay.out/config", f"{self.partner}/other"
        stored, shown = (self.ask(user, "GET", path).json() for user in ["admin", "robot"])
        for change, status in [
            ({"connection.url": other}, 403),
            ({"connection.url": f"{other}?hidden=too"}, 403),
            ({"connector.class": "opensearch-sink"}, 403),
            ({"connection.user": "[hidden]"}, 403),
            ({"tasks.max": "0"}, 400),
            ({"batch.size": "7"}, 200),
        ]:
            body = shown | change
            route = f"{self.worker}/connector-plugins/{body['connector.class']}/config/validate?check=true"
            validated = requests.put(route, json=body, auth=("robot", "pw"))
            answers = [self.ask("robot", "PATCH", path, change), self.ask("robot", "PUT", path, body)]
            self.assertEqual([answer.status_code for answer in answers], [status] * 2, answers[0].text)
            self.assertEqual(validated.json()["error_count"] == 0, status == 200, validated.text)
            self.assertNotIn(SECRET, str([answer.text for answer in [validated, *answers]]))
        self.assertEqual(self.ask("admin", "GET", path).json(), stored | {"batch.size": "7"})
        topics = {"topics": "pay.cards,pay.more"}
        self.assertTrue(self.ask("robot", "PATCH", path, topics).ok)
        self.assertIn("stored secret", self.ask("robot", "PATCH", "/pay.in/config", topics).text)

        self.assertEqual(
            self.ask("robot", "POST", "", {"name": "new", "config": shown | {"name": "new"}}).status_code, 400
        )
        self.assertEqual(self.ask("robot", "POST", "", {"name": "new", "config": self.sink}).status_code, 201)
        self.assertTrue(self.ask("robot", "PATCH", path, {"connection.url": other, "connection.password": "own"}).ok)
        logins = until(lambda: {login for target, login in set(self.server.seen) if target.startswith("/other")})
        self.assertEqual(logins, {"pay:own"})

    def check_console(self):
        url, visitor = self.visit("robot")
        for page in ["pay.out", "pay.out/edit", "pay.in", "pay.in/offsets"]:
            self.assertNotRegex(visitor.get(f"{url}/connectors/{page}").text, f"{SECRET}|{RECORD}")
        edit = f"{url}/connectors/pay.out/edit"
        form = {f"s.{name}": value for name, value in self.ask("robot", "GET", "/pay.out/config").json().items()}
        form["base"] = re.search(r'name="base" value="(\w+)"', visitor.get(edit).text)[1]
        refused = visitor.post(edit, form | {"s.connection.url": f"{self.partner}/other"})
        self.assertIn("could send a stored secret elsewhere", html.unescape(refused.text))
        visitor.post(edit, form | {"s.batch.size": "5"})
        saved = self.ask("admin", "GET", "/pay.out/config").json()
        self.assertEqual(saved, self.sink | {"name": "pay.out", "batch.size": "5"})

    def check_doctor(self):
        findings = self.findings()
        named = {check: set(re.findall(r"User:(\w+)", finding["what"])) for check, finding in findings.items()}
        self.assertEqual(named["wildcard-grants"], set(GRANTS) - {"team", "banned"})
        self.assertEqual(named["config-topic-open"], {"owner"})
        return findings["wildcard-grants"]

    def findings(self):
        return {finding["check"]: finding for finding in json.loads(self.admin("doctor --json", None))["findings"]}

    def services(self, user):
        """Returns the status of registering a schema, and whether the user sees through a mask."""
        registry = address()
        store = {f"kafkastore.{name}": value for name, value in self.login.items()}
        file = self.file("registry", store | {"klamm.authorization": "acls"})
        self.spawn("registry", KLAMM, "registry", "-l", registry, "-c", file).wait_for(" serves ")
        route = f"http://{registry}/subjects/cards/versions"
        until(lambda: requests.post(route, json={"schema": '"int"'}, auth=("admin", "pw")).ok)
        registered = requests.post(route, json={"schema": '"long"'}, auth=(user, "pw"))

        url, visitor = self.visit(user, "--masks", self.file("masks", {"m.topics": "pay.cards", "m.fields": "*"}))
        page = visitor.get(f"{url}/topics/pay.cards").text
        self.assertRegex(page, rf"{RECORD}|\[masked\]")
        return registered.status_code, RECORD in page

    def visit(self, user, *options):
        listener, visitor = address(), requests.Session()
        self.addCleanup(visitor.close)
        file = self.file("console", {name: value for name, value in self.login.items() if "jaas" not in name})
        own = [f"--listen={listener}", f"--command-config={file}", f"--connect={self.worker}", "--pass-password"]
        self.spawn(f"console-{user}", KLAMM, "console", *own, *options)
        url = visitor.headers["Origin"] = f"http://{listener}"
        until(lambda: visitor.post(f"{url}/login", {"user": user, "password": "pw", "mechanism": "PLAIN"}).ok)
        return url, visitor

    def sees(self, user):
        answers = [self.ask(user, "GET", path) for path in PATHS]
        self.assertLessEqual({answer.status_code for answer in answers}, {200, 403}, user)
        return {text for text in [SECRET, RECORD] if any(text in answer.text for answer in answers)}

    def ask(self, user, method, path, body=None):
        login = {"headers": {"Authorization": user}} if user.startswith("Bearer") else {"auth": (user, "pw")}
        url = f"{self.worker}/connectors{path}"
        return until(lambda: requests.request(method, url, json=body, **login), lambda got: got.status_code != 409)

    def admin(self, command, status=0):
        return self.sh(f"klamm {command} --command-config admin.properties", status)

    def start(self, binary, more=None):
        """Starts a broker and a worker, with a sink that has failed and a source that has an offset."""
        self.start_broker(binary, more or {})
        for user, grants in GRANTS.items():
            for grant in grants:
                self.admin(f"acl add --allow {user} --operation {grant}")
        self.admin("acl add --allow Group:pay --operation describe,alter-configs --prefixed --connector pay.")
        self.admin(f"acl add --deny banned --operation all {ALL_TOPICS}")
        self.admin("topic create pay.cards")

        listener = address()
        settings = ["klamm.authorization=acls", "klamm.restart.enable=false", "offset.flush.interval.ms=200"]
        settings += [f"{topic}.storage.replication.factor=1" for topic in ["config", "offset", "status"]]
        settings += ["offset.storage.partitions=1", "status.storage.partitions=1", "value.converter=StringConverter"]
        options = [f"--listen={listener}", "--command-config=admin.properties", *(f"--set={s}" for s in settings)]
        self.spawn("worker", KLAMM, "connect", *options).wait_for("is ready")
        self.worker = f"http://{listener}"

        self.partner = f"http://{address()}"
        self.server = ThreadingHTTPServer(("127.0.0.1", int(self.partner.rpartition(":")[2])), Partner)
        self.server.seen = set()
        threading.Thread(target=self.server.serve_forever, daemon=True).start()
        self.addCleanup(self.server.server_close)
        self.addCleanup(self.server.shutdown)

        partner = {"connection.url": f"{self.partner}/cards", "connection.user": "pay", "connection.password": SECRET}
        self.sink = partner | {"connector.class": "http-sink", "topics": "pay.cards"}
        source = partner | {"connector.class": "http-source", "topic": "pay.cards", "offset.pointer": "/id"}
        source["connection.url"] += "?after=${offset}"
        for name, settings in [("pay.in", source), ("pay.out", self.sink)]:
            created = self.ask("admin", "PUT", f"/{name}/config", settings)
            self.assertEqual(created.status_code, 201, created.text)
        until(lambda: self.ask("admin", "GET", "/pay.in/offsets").text, lambda text: RECORD in text)
        until(
            lambda: self.ask("admin", "GET", "/pay.out/status").text, lambda text: RECORD in text and "FAILED" in text
        )

    def start_broker(self, binary, more):
        """Without a binary, the broker is Apache Kafka."""
        self.broker, controller = address(), address()
        own = f'{MODULE} username="admin" password="pw"'
        users = " ".join(f'user_{user}="pw"' for user in ["admin", *GRANTS])
        settings = nodes.AUTHORIZER | {
            "listeners": f"USERS://{self.broker},CONTROLLER://{controller}",
            "listener.security.protocol.map": "USERS:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT",
            "inter.broker.listener.name": "USERS",
            "sasl.enabled.mechanisms": "PLAIN,OAUTHBEARER",
            "sasl.mechanism.inter.broker.protocol": "PLAIN",
            "listener.name.users.plain.sasl.jaas.config": f"{own} {users};",
            "listener.name.users.oauthbearer.sasl.jaas.config": f"{TOKENS};",
            "klamm.sasl.oauthbearer.groups.claim.name": "groups",
            "super.users": "User:admin;User:ANONYMOUS",
        }
        file = self.node_file("node", 1, self.broker, [controller], settings | more)
        if binary:
            self.sh(f"{binary} format --config {file} --cluster-id=$(klamm random-uuid)")
            self.spawn("node", binary, "start", "--config", file)
        else:
            java = nodes.java_with(nodes.KAFKA_VERSION)
            self.format_kafka(java, file)
            self.spawn("node", *java, "kafka.Kafka", file)

        self.login = {
            "bootstrap.servers": self.broker,
            "security.protocol": "SASL_PLAINTEXT",
            "sasl.mechanism": "PLAIN",
            "sasl.jaas.config": f"{own};",
        }
        self.file("admin", self.login)
        until(lambda: self.admin("cluster health", None) == "healthy\n", seconds=180, what="the broker")


class Replacements(nodes.Case):
    def test_old_tasks_are_never_committed_for_new_settings(self):
        broker, workers, names = self.klamm("node", {}), [address(), address()], ["a", "b"]
        settings = [f"--set={topic}.storage.replication.factor=1" for topic in ["config", "offset", "status"]]
        for worker in workers:
            self.spawn(worker, KLAMM, "connect", "-b", broker, "--listen", worker, *settings).wait_for("is ready")
        url = f"http://{workers[0]}/connectors"
        sink = {"connector.class": "http-sink", "topics": "t", "connection.url": f"http://{address()}"}

        def replace(name, user):
            until(lambda: requests.put(f"{url}/{name}/config", json=sink | {"connection.user": str(user)}).ok)

        def settle(user):
            for name in names:
                replace(name, user)
                until(lambda name=name: user in requests.get(f"{url}/{name}/tasks").text)

        # Each worker runs one connector, so the leader commits its own tasks and those of the other.
        settle("first-author")
        with ThreadPoolExecutor(3) as pool:
            list(pool.map(replace, names * 100, range(200)))
        settle("last-author")

        users, mismatches = {}, []
        records = self.sh(f"klamm consume connect-configs --until-end --format '%k %s\\n' -b {broker}")
        for kind, name, value in re.findall(r"^(connector|task|commit)-(\w)\S* (.*)", records, re.MULTILINE):
            users[kind, name] = json.loads(value).get("properties", {}).get("connection.user")
            if kind == "commit" and users["task", name] != users["connector", name]:
                mismatches.append(name)
        self.assertEqual(mismatches, [])
        self.assertEqual([users["task", name] for name in names], ["last-author"] * 2)


class Rights(Stage):
    def test_on_klamm_without_the_setting(self):
        self.start(KLAMM, {SETTING: "false"})
        self.check_sights()
        self.assertEqual(self.sees(member("robot")), {SECRET, RECORD})
        self.check_console()
        self.check_edits()
        self.assertIn(SETTING, str(self.check_doctor()))
        self.assertEqual(self.services("owner"), (200, True))
        self.admin("acl check robot --operation delete --connector pay.out")

    def test_on_apache_kafka(self):
        self.start(None)
        self.check_sights()
        self.check_edits()
        advice = re.search(r"klamm (acl add --deny ACCOUNT[^']*)", str(self.check_doctor()))[1]
        self.admin(advice.replace("ACCOUNT", "robot"))
        until(lambda: self.ask("robot", "GET", "/pay.out").status_code == 403)
        self.assertNotIn("robot", str(self.findings()["wildcard-grants"]))

    def test_by_default_only_grants_by_name_count(self):
        self.start(KLAMM)
        for user in ["robot", "monitor", "alter", "owner", "banned"]:
            self.assertEqual(self.ask(user, "GET", "").json(), [], user)
            self.assertEqual(self.ask(user, "DELETE", "/pay.out").status_code, 403, user)
        self.assertEqual(self.sees("team"), {SECRET, RECORD})
        self.assertEqual(self.services("owner"), (403, False))
        self.assertNotIn("wildcard-grants", self.findings())
        self.admin("acl check robot --operation delete --connector pay.out", 1)

        jars = f"{nodes.kafka_jars(nodes.KAFKA_VERSION)}/*:{tools_jar()}"
        java = shlex.join(["java", *nodes.JVM, "-cp", jars])
        tool = f"{java} org.apache.kafka.tools.AclCommand --bootstrap-server {self.broker}"
        grant = "--add --allow-principal User:owner --operation All --topic /connectors/own"
        self.sh(f"{tool} --command-config admin.properties {grant}")
        until(lambda: self.ask("owner", "PUT", "/own/config", self.sink).ok)
        for change, resource in [
            ({"connection.ca.file": str(self.folder / "ca.pem")}, "/secrets/"),
            ({"connector.class": "FileStreamSink"}, "/connector-plugins/"),
        ]:
            self.assertIn(resource, self.ask("owner", "PATCH", "/own/config", change).text)
