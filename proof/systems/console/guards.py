"""The console's audit lines, its masks beside a real scheduler, and its budgets under 1,000 open pages."""

import re
import resource
import socket
import time
from concurrent.futures import ThreadPoolExecutor
from http.client import HTTPConnection, HTTPResponse
from urllib.parse import urlencode

from console.stage import Stage
from harness.launcher import address, properties, scratch
from harness.waiting import until

PAGES = 1000
RECORD = '{"city": "Bonn", "email": "someone@example.org"}'


class Visitor:
    def __init__(self, console: str, user: str) -> None:
        self.console, self.cookie = console, ""
        form = urlencode({"user": user, "password": "pw", "mechanism": "PLAIN"})
        self.cookie = self.send("POST", "/login", form).headers["set-cookie"].split(";")[0]

    def send(self, method: str, path: str, body: str | None = None) -> HTTPResponse:
        connection = HTTPConnection(self.console, timeout=60)
        headers = {"Cookie": self.cookie, "Origin": f"http://{self.console}", "Connection": "close"}
        connection.request(method, path, body, headers)
        return connection.getresponse()

    def get(self, path: str) -> str:
        with self.send("GET", path) as answer:
            assert answer.status == 200, f"{path}: {answer.status}"
            return answer.read().decode()

    def watch(self, path: str) -> socket.socket:
        host, port = self.console.split(":")
        stream = socket.create_connection((host, int(port)), timeout=60)
        headers = f"Host: {self.console}\r\nCookie: {self.cookie}\r\nAccept: text/event-stream"
        stream.sendall(f"GET {path} HTTP/1.1\r\n{headers}\r\n\r\n".encode())
        return stream


def set_up(stage: Stage) -> str:
    plain, users, controller, console = (address() for _ in range(4))
    properties(stage.folder / "masks", {"personal.topics": "customers", "personal.fields": "email"})
    settings = f"""
        process.roles=broker,controller node.id=1 controller.quorum.voters=1@{controller}
        listeners=OPEN://{plain},USERS://{users},CONTROLLER://{controller}
        listener.security.protocol.map=OPEN:PLAINTEXT,USERS:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT
        controller.listener.names=CONTROLLER inter.broker.listener.name=OPEN super.users=User:ANONYMOUS
        authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer sasl.enabled.mechanisms=PLAIN
        offsets.topic.replication.factor=1 offsets.topic.num.partitions=1 transaction.state.log.num.partitions=1
        transaction.state.log.replication.factor=1 transaction.state.log.min.isr=1
        klamm.console.listener={console} klamm.console.masks.file=masks""".split()
    settings += ["listener.name.users.plain.sasl.jaas.config=PlainLoginModule required user_ann=pw user_bob=pw;"]
    (stage.folder / "node.properties").write_text("\n".join(settings))
    stage.start("broker", "start -c node.properties -d data").wait_for("the console is at")
    stage.environment["KLAMM_BOOTSTRAP"] = plain
    for topic in ["customers", "later", "large"]:
        for user in ["ann", "bob"]:
            stage.run(f"acl add --operation read --prefixed --topic {topic} --allow {user}")
    stage.run("acl add --operation alter --topic /masks/personal --allow ann")
    stage.run("produce customers --create", text=f"{RECORD}\n{RECORD}")
    return console


def audit(stage: Stage, ann: Visitor, bob: Visitor) -> None:
    for path in ["", "/export.csv"]:
        assert "someone@" not in bob.get(f"/topics/customers{path}")
    for path in ["", "/export.jsonl", "/records/0/0/value"]:
        assert "someone@" in ann.get(f"/topics/customers{path}")
    stage.wait_for("broker", r'console export user="ann" .*/value" .*"done"')
    log = stage.processes["broker"].log()
    seen = re.findall(r'console unmasked user="(\w+)" .* path="(.*)" topic="customers" mask="personal"', log)
    assert seen == [("ann", f"/topics/customers{path}") for path in ["", "/export.jsonl", "/records/0/0/value"]], seen
    exports = re.findall(r'console export user="(\w+)" .* topic="customers" records=(\d) result="done"', log)
    assert exports == [("bob", "2"), ("ann", "2"), ("ann", "1")], exports
    refusals = re.findall(r"refused principal=.*", log)
    assert not refusals, refusals
    print("ok  each export and each look through a mask has its line, and nothing is logged as refused")


def inbox(stage: Stage, bob: Visitor) -> None:
    stage.run("schedule create customers --inbox later")
    stage.start("scheduler", "schedule run customers --inbox later")
    stage.run("produce later -H klamm-delay-ms=3600000", text=RECORD)

    def knows_target() -> bool:
        page = bob.get("/topics/later")
        assert "Bonn" in page
        assert "someone@" not in page
        return "Its target topic is therefore unknown" not in page

    until(knows_target)
    print("ok  an inbox with a name of its own has the masks of its target")


def load(stage: Stage, ann: Visitor, bob: Visitor) -> None:
    def slowest_page() -> float:
        seconds = []
        for _ in range(20):
            began = time.monotonic()
            ann.get("/topics/customers")
            seconds.append(time.monotonic() - began)
        return max(seconds)

    stage.run("produce large --create", text=("a" * 900_000 + "\n") * 4)
    with ThreadPoolExecutor(8) as pool:
        searches = [pool.submit(bob.get, f"/topics/large?q={'a' * 30_000}b") for _ in range(8)]
        seconds = slowest_page()
        assert all("No matching records" in search.result() for search in searches)
    print(f"ok  eight long searches reach their end; another user's slowest page took {seconds:.2f} s")

    streams = [stage.enter_context(bob.watch("/topics")) for _ in range(PAGES)]
    began = time.monotonic()
    for stream in streams:
        received = b""
        while b"event: page" not in received:
            received += (piece := stream.recv(1 << 16))
            assert piece
            assert received.startswith(b"HTTP/1.1 200"), received[:200]
    updated = time.monotonic() - began
    assert stage.enter_context(bob.watch("/topics")).recv(100).startswith(b"HTTP/1.1 429")
    bob.get("/topics")
    seconds = slowest_page()
    print(f"ok  {PAGES} open pages were updated in {updated:.1f} s; another user's slowest page took {seconds:.2f} s")


def main() -> None:
    _, files_max = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (files_max, files_max))
    with Stage(scratch()) as stage:
        console = set_up(stage)
        ann, bob = Visitor(console, "ann"), Visitor(console, "bob")
        audit(stage, ann, bob)
        inbox(stage, bob)
        load(stage, ann, bob)


if __name__ == "__main__":
    main()
