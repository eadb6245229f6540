"""Three nodes with TLS, SASL and ACLs grow to five and shrink to four under the load of librdkafka clients.

It uses no command but start and decommission. Then a broker stays away, and all are restarted. No record may be
lost, and no throttle may be left. No client may have the balancer's rights.
"""

import json
import re
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from functools import partial

from harness.launcher import KLAMM, Process, address, program, properties, run, scratch, start_node, volume_with_room
from harness.waiting import until

VOTERS = (1, 2, 3)
NODES = (*VOTERS, 4, 5)
# 18 partitions of orders and 2 of the offsets, with three replicas each.
TOTALS = {"replicas": 60, "leaders": 20}
SECONDS_MAX = 180
# Several of the balancer's intervals.
BALANCER_LOOKS_SECONDS = 6
SCRAM = "org.apache.kafka.common.security.scram.ScramLoginModule required"


def jaas(user: str) -> str:
    return f'{SCRAM} username="{user}" password="{user}-secret";'


def record(number: int) -> str:
    return f"{number:0200}"


class Cluster:
    """The nodes, and a file of client settings for each user."""

    def __init__(self) -> None:
        self.folder, self.id = scratch(volume_with_room()), run(KLAMM, "random-uuid")
        self.secure, self.open, self.controller = ({node: address() for node in NODES} for _ in range(3))
        self.nodes: dict[int, Process] = {}
        run(KLAMM, "cert", "dev", "certs", folder=self.folder)
        login = {
            "bootstrap.servers": f"{self.secure[1]},{self.secure[2]}",
            "security.protocol": "SASL_SSL",
            "sasl.mechanism": "SCRAM-SHA-256",
        }
        trust = {"ssl.truststore.type": "PEM", "ssl.truststore.location": "certs/ca.pem"}
        for user in ("admin", "guest"):
            properties(self.folder / f"{user}.properties", login | trust | {"sasl.jaas.config": jaas(user)})
        properties(self.folder / "anonymous.properties", {"bootstrap.servers": self.open[1]})
        own = {"ssl.ca.location": "certs/ca.pem", "sasl.username": "admin", "sasl.password": "admin-secret"}
        self.kcat = [
            program("kcat", "apt install kcat"),
            "-F",
            properties(self.folder / "kcat.properties", login | own),
        ]

    def command(self, words: str, user: str = "admin") -> list[str]:
        return [KLAMM, *words.split(), "--command-config", f"{user}.properties"]

    def klamm(self, words: str, user: str = "admin") -> str:
        return run(*self.command(words, user), folder=self.folder)

    def add(self, node: int) -> None:
        is_voter = node in VOTERS
        listeners = f"BROKER://{self.secure[node]},OPEN://{self.open[node]}"
        settings = {
            "process.roles": "broker,controller" if is_voter else "broker",
            "node.id": node,
            "log.dirs": f"data-{node}-a,data-{node}-b",
            "listeners": f"{listeners},CONTROLLER://{self.controller[node]}" if is_voter else listeners,
            "controller.quorum.voters": ",".join(f"{voter}@{self.controller[voter]}" for voter in VOTERS),
            "controller.listener.names": "CONTROLLER",
            "inter.broker.listener.name": "BROKER",
            "listener.security.protocol.map": "BROKER:SASL_SSL,CONTROLLER:SASL_SSL,OPEN:PLAINTEXT",
            "sasl.enabled.mechanisms": "SCRAM-SHA-256",
            "sasl.mechanism.inter.broker.protocol": "SCRAM-SHA-256",
            "sasl.mechanism.controller.protocol": "SCRAM-SHA-256",
            "listener.name.broker.scram-sha-256.sasl.jaas.config": jaas("node"),
            "listener.name.controller.scram-sha-256.sasl.jaas.config": jaas("node"),
            "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
            "super.users": "User:admin",
            "default.replication.factor": 3,
            "min.insync.replicas": 2,
            "offsets.topic.num.partitions": 2,
            "klamm.worker.threads": 1,
            "klamm.balance.enable": "true",
            "klamm.balance.interval.ms": 1500,
            "klamm.balance.rebuild.after.ms": 20_000,
            "klamm.balance.disk.max.percent": 100,
        }
        file = properties(self.folder / f"{node}.properties", settings)
        file.write_text((self.folder / "certs/node.properties").read_text() + file.read_text())
        users = [
            f"--add-scram=SCRAM-SHA-256=[name={user},password={user}-secret]" for user in ("node", "admin", "guest")
        ]
        self.nodes[node] = start_node(file, self.id, format_options=users)

    def stop(self, node: int) -> None:
        self.nodes[node].terminate()
        self.nodes[node].wait(SECONDS_MAX)

    def start_again(self, node: int) -> None:
        self.nodes[node] = self.nodes[node].again()

    def unevenness(self, brokers: int) -> list[str]:
        """Returns nothing if so many brokers serve, share the replicas and leaders evenly, and have no throttle."""
        plan = json.loads(self.klamm("cluster balance --watch 0s --json"))
        loads = [broker["before"] for broker in plan["brokers"] if broker["state"] == "serving"]
        found = [f"a step is planned: {step}" for step in plan["steps"]]
        if len(loads) != brokers:
            found.append(f"{len(loads)} brokers serve")
        for name, total in TOTALS.items():
            mean = total / brokers
            found += [f"{load[name]} {name}" for load in loads if abs(load[name] - mean) >= max(1, mean / 10 + 0.01)]
        return found + re.findall(r".*(?:throttled|in.flight|alter.log.dirs).*", self.klamm("config list"))

    def becomes_even(self, brokers: int) -> None:
        until(lambda: self.unevenness(brokers), lambda found: not found, SECONDS_MAX, what="even brokers", pause=1)
        print(f"{brokers} brokers are even", flush=True)


def produce(producer: Process, is_enough: threading.Event) -> int:
    """Returns the number of records."""
    assert producer.stdin
    sent = 0
    with producer.stdin as lines:
        while not is_enough.wait(0.1):
            lines.write("".join(f"{record(number)}\n" for number in range(sent, sent + 100)).encode())
            sent += 100
    return sent


def check_rights(cluster: Cluster) -> None:
    def refusal(words: str, user: str) -> str:
        try:
            cluster.klamm(words, user)
        except OSError as error:
            return str(error)
        raise AssertionError(f"{user} was allowed to: {words}")

    # The clients may see everything, so that their changes get as far as the controller.
    for user in ("guest", "ANONYMOUS"):
        cluster.klamm(
            f"acl add --allow {user} --operation describe --operation describe-configs --cluster --topic orders"
        )
    for user in ("guest", "anonymous"):
        for words in (
            "config set --topic orders retention.ms=1000000",
            "partition reassign --topic orders:0 --to 1,2 --replication-factor 2 --execute",
            "config set --cluster klamm.balance.interval.ms=1000",
        ):
            until(partial(refusal, words, user), lambda said: "authoriz" in said.lower(), what=f"a refusal of {words}")
    print("clients do not have the balancer's rights", flush=True)


def decommission(cluster: Cluster, node: int) -> None:
    command = Process(cluster.folder / "decommission.log", cluster.command(f"broker decommission {node} --execute"))
    command.wait_for("stop the process", SECONDS_MAX)
    time.sleep(BALANCER_LOOKS_SECONDS)
    assert "has no replicas" in cluster.klamm(f"broker decommission {node}"), "the balancer has filled the broker"
    cluster.stop(node)
    assert command.wait(SECONDS_MAX) == 0, command.log()


def restart_all(cluster: Cluster) -> None:
    """The command of `cluster restart` asks for each restart with a file, so that the launcher owns every node."""
    request = cluster.folder / "restart"
    ask = "echo $KLAMM_NODE_ID >asking && mv asking restart && while [ -e restart ]; do sleep 0.1; done"
    words = [*cluster.command("cluster restart --timeout 2m --execute"), "--command", ask]
    command, restarted = Process(cluster.folder / "restart.log", words), []
    while True:
        until(lambda: request.exists() or command.poll() is not None, seconds=SECONDS_MAX, what="the next restart")
        if not request.exists():
            break
        restarted.append(node := int(request.read_text()))
        cluster.stop(node)
        cluster.start_again(node)
        request.unlink()
    assert (command.returncode, sorted(restarted)) == (0, [1, 2, 3, 4]), command.log()


def change(cluster: Cluster) -> None:
    cluster.becomes_even(3)
    check_rights(cluster)
    cluster.add(4)
    cluster.add(5)
    cluster.becomes_even(5)
    decommission(cluster, 5)
    cluster.becomes_even(4)
    # The replicas of a broker that stays away are rebuilt, and it is filled again when it is back.
    cluster.nodes[4].end()
    cluster.becomes_even(3)
    cluster.start_again(4)
    cluster.becomes_even(4)
    restart_all(cluster)
    cluster.becomes_even(4)


def main() -> None:
    cluster = Cluster()
    for node in VOTERS:
        cluster.add(node)
    until(lambda: cluster.klamm("cluster health --brokers 3"), seconds=SECONDS_MAX, what="three brokers")
    cluster.klamm("topic create orders --partitions 18")
    sending = ["-P", "-t", "orders", "-X", "enable.idempotence=true", "-X", "sticky.partitioning.linger.ms=0"]
    producer = Process(cluster.folder / "producer.log", [*cluster.kcat, *sending], has_input=True)
    reading = ["-u", "-q", "-G", "readers", "-X", "auto.offset.reset=earliest", "orders"]
    consumer = Process(cluster.folder / "consumer.log", [*cluster.kcat, *reading])
    is_enough = threading.Event()
    with ThreadPoolExecutor(1) as pool:
        sent = pool.submit(produce, producer, is_enough)
        try:
            change(cluster)
        finally:
            is_enough.set()
            logs = (log.read_text(errors="replace") for log in cluster.folder.glob("?.log"))
            print(*sorted(line for log in logs for line in re.findall(".*(?:balancer|panic).*", log)), sep="\n")
    assert producer.wait(SECONDS_MAX) == 0, producer.log()[-4000:]
    expected = [record(number) for number in range(sent.result())]
    stored = run(*cluster.kcat, "-C", "-q", "-e", "-t", "orders", folder=cluster.folder).split()
    assert sorted(stored) == expected, "records are lost or there twice"
    until(lambda: len(set(expected) - set(consumer.log().split())), lambda unread: unread == 0, what="the group")
    print(f"all {len(expected)} records are there once, and the group has read them")


if __name__ == "__main__":
    main()
