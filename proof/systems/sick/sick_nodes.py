"""Makes one of three real nodes sick in each way, under the load of Java, librdkafka and franz-go.

All clients have their default settings. None may wait longer than 6 s, the node has to come back by itself, and
the events have to say what happened. Load alone must make no node give way. Needs root, Go and Java.

usage: python3 -m sick.sick_nodes KAFKA_JARS [KIND[:ROLE]]..
"""

import json
import os
import re
import shutil
import signal
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import AbstractContextManager, ExitStack, contextmanager
from functools import partial
from itertools import pairwise
from pathlib import Path
from typing import BinaryIO

from harness.launcher import KLAMM, run
from harness.namespaces import enter_namespaces, process
from harness.waiting import until
from sick.machines import BOOTSTRAP, IDS, Cluster, Node

SOURCES = Path(__file__).resolve().parents[3] / "proof/peers/src/failover"
WAIT_SECONDS_MAX = 6.0
RETENTION = "retention.ms=60000"
SICK_SECONDS = 10
# franz-go asks for metadata at most once in five seconds, so a fault right after another costs it the rest.
CALM_SECONDS = 5.5
# The sick node leads the clients' partition, leads it and is the active controller, or only follows.
ROLES = ("leader", "controller", "follower")

# With these faults the node can still follow, so it has to keep its copies in sync.
FOLLOWING_KINDS = ("nearly-full", "one-way")
# A slow device may or may not stop the threads that append.
UNDECIDED_KINDS = ("slow",)
# A node that was slow again and again takes leaders only after this long.
PROBATION_SECONDS_MAX = 400

# Each fault, and a pattern for the event that has to name it.
KINDS: dict[str, tuple[Callable[[Node], AbstractContextManager[None]], str]] = {
    "nearly-full": (lambda node: node.filled(30), "is nearly full"),
    "full": (lambda node: node.filled(0), "is full"),
    "no-inodes": (Node.without_inodes, "appends fail"),
    "frozen": (Node.frozen, "is unresponsive"),
    "slow": (Node.slowed, "is (slow|unresponsive)"),
    "cut-off": (lambda node: node.dropping("INPUT -s {}", "OUTPUT -d {}"), "has lost contact with the cluster"),
    "deaf": (lambda node: node.dropping("INPUT -s {}"), "has lost contact with the cluster"),
    "one-way": (lambda node: node.dropping("INPUT -s {} -m conntrack --ctdir ORIGINAL"), "cannot reach it"),
}


class Client:
    """A producer or consumer of partition 0, which prints a line for each record that gets through."""

    def __init__(self, stack: ExitStack, name: str, command: list[object], errors: BinaryIO) -> None:
        self.name = name
        self.times: list[float] = []
        child = stack.enter_context(process(command, stdout=subprocess.PIPE, stderr=errors))
        threading.Thread(target=lambda: self.times.extend(time.time() for _ in child.stdout or ()), daemon=True).start()

    def longest_wait(self, begin: float) -> float:
        times = [begin, *(at for at in self.times if at > begin), time.time()]
        return max(after - before for before, after in pairwise(times))


def build_clients(work: Path, jars: str) -> dict[str, list[object]]:
    for name, source in (("main.go", "main.go"), ("go.mod", "go.mod.txt"), ("go.sum", "go.sum.txt")):
        shutil.copy(SOURCES / "franz_go" / source, work / name)
    subprocess.run(["go", "build", "-o", "franz-go", "."], cwd=work, check=True)
    run("javac", "-proc:none", "-cp", f"{jars}/*", "-d", work, SOURCES / "FailoverClient.java")
    java = ["java", "-Xmx200m", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-cp", f"{jars}/*:{work}"]
    return {
        "Java": [*java, "FailoverClient"],
        "librdkafka": [sys.executable, SOURCES / "librdkafka.py"],
        "franz-go": [work / "franz-go"],
    }


def place(cluster: Cluster, work: Path, role: str, topics: Sequence[str] = ("t",)) -> Node:
    """Moves the leader of the clients' partition, and returns the node that has this role."""
    controller = int(cluster.json("quorum", "describe")["leader"])
    victim = controller if role == "controller" else controller % 3 + 1
    leader = victim % 3 + 1 if role == "follower" else victim
    replicas = [leader, *(n for n in IDS if n != leader)]
    plan = work / "plan.json"
    moves = [{"topic": topic, "partition": 0, "replicas": replicas} for topic in topics]
    plan.write_text(json.dumps({"version": 1, "partitions": moves}))
    cluster.klamm("partition", "reassign", "--plan", plan, "--execute")

    def is_placed() -> bool:
        cluster.klamm("partition", "elect-leader", "--all")
        return all(cluster.partitions(topic)[0]["leader"] == leader for topic in topics)

    until(is_placed, seconds=PROBATION_SECONDS_MAX, what=f"broker {leader} to lead")
    return cluster.nodes[victim]


def fall_sick(cluster: Cluster, clients: list[Client], work: Path, kind: str, role: str) -> list[str]:
    (fault, pattern), node = KINDS[kind], place(cluster, work, role)
    witness = node.id % 3 + 1
    if kind == "full":
        # Retention frees about as much as the clients write, and a replica that can write returns to the ISR.
        cluster.klamm("config", "set", "--topic", "t", "retention.ms=-1")
    time.sleep(CALM_SECONDS)
    begin, faults = time.time(), []
    with fault(node):
        time.sleep(SICK_SECONDS)
        partitions = cluster.partitions("t", at=witness)
        if any(partition["leader"] == node.id for partition in partitions):
            faults.append("the node still leads")
        is_in_sync = node.id in partitions[0]["isr"]
        if kind not in UNDECIDED_KINDS and is_in_sync != (kind in FOLLOWING_KINDS):
            faults.append(f"the ISR is {partitions[0]['isr']}")
        if kind == "full":
            # The metadata log grows by more than the room in its last block.
            for turn in range(4):
                cluster.klamm("config", "set", "--client-metrics", f"m{turn}", f"metrics={'m' * 20_000}", at=witness)
    sick_until = time.time()
    cluster.wait_until_healthy()
    back = time.time() - sick_until
    waits = {client.name: client.longest_wait(begin) for client in clients}
    events = cluster.events_since(begin)
    if kind == "full":
        cluster.klamm("config", "set", "--topic", "t", RETENTION)
    if not any(event["node"] == node.id and re.search(pattern, event["text"]) for event in events):
        faults.append(f"no event of the node says '{pattern}'")
    if not any(f"broker {node.id} " in event["text"] and event["kind"] != "condition" for event in events):
        faults.append("no event of the controller names the node")
    faults += [f"{name} waited {wait:.1f} s" for name, wait in waits.items() if wait > WAIT_SECONDS_MAX]
    libraries = dict.fromkeys(name.split()[0] for name in waits)
    longest = (f"{it} {max(wait for name, wait in waits.items() if name.startswith(it)):.1f} s" for it in libraries)
    print(f"{kind:12} {role:11} {', '.join(longest)}; back after {back:.0f} s", flush=True)
    if faults:
        print(*(f"  {it['at_ms'] / 1000 - begin:5.1f} s, node {it['node']}: {it['text']}" for it in events), sep="\n")
    return faults


def last_replica(cluster: Cluster, work: Path) -> list[str]:
    """A partition whose only replica is on a nearly full disk keeps its leader, and rejects only writes."""
    # A node that has just been sick leads nothing, so no event would show that it gives way.
    node = place(cluster, work, "leader")
    cluster.klamm("topic", "create", "single", "--partitions", 3, "--replication-factor", 1)
    produce = [KLAMM, "produce", "single", "-b", BOOTSTRAP, "--property", "request.timeout.ms=2000"]
    produce += ["--property", "delivery.timeout.ms=5000", "--partition"]
    own = [str(at) for at, partition in enumerate(cluster.partitions("single")) if partition["leader"] == node.id]
    begin, faults = time.time(), []
    with node.filled(30):
        until(
            lambda: any("is stepping down" in it["text"] for it in cluster.events_since(begin)),
            seconds=120,
            what="it to give way",
        )
        for partition in own:
            rejected = subprocess.run([*produce, partition], input=b"x\n", capture_output=True, check=False, timeout=30)
            if b"KAFKA_STORAGE_ERROR" not in rejected.stderr:
                faults.append(f"partition {partition} did not reject a record")
    for partition in own:
        subprocess.run([*produce, partition], input=b"x\n", check=True, timeout=30)
    cluster.klamm("topic", "delete", "single")
    cluster.wait_until_healthy()
    print("last-replica keeps its leader on a nearly full disk", flush=True)
    return faults + [it["text"] for it in cluster.events_since(begin) if "no leader" in it["text"]]


@contextmanager
def overloaded(cluster: Cluster) -> Iterator[None]:
    """Producers at full speed, a busy loop for each core, and a writer that syncs on each node's disk."""
    with ExitStack() as stack:

        def loop(script: str) -> None:
            child = stack.enter_context(process(["sh", "-c", f"while :; do {script}; done"], start_new_session=True))
            stack.callback(os.killpg, child.pid, signal.SIGKILL)

        for _ in range(2):
            loop(f"yes {'x' * 1000} | {KLAMM} produce bulk -b {BOOTSTRAP}")
        for _ in os.sched_getaffinity(0):
            loop(":")
        for node in cluster.nodes.values():
            loop(f"dd if=/dev/zero of={node.disk}/load bs=1M count=200 conv=fsync status=none")
        yield


def load_alone(cluster: Cluster) -> list[str]:
    # The controller learns only from a node's next heartbeat that the fault of the last case is over.
    time.sleep(CALM_SECONDS)
    cluster.klamm("topic", "create", "bulk", "--partitions", 3)
    cluster.klamm("config", "set", "--topic", "bulk", "retention.bytes=10000000", "segment.bytes=10000000")
    begin = time.time()
    with overloaded(cluster):
        time.sleep(float(os.environ.get("LOAD_SECONDS", "60")))
    cluster.wait_until_healthy()
    events = [it["text"] for it in cluster.events_since(begin)]
    print(f"load         {len(events)} events", flush=True)
    return [text for text in events if re.search("klamm\\.|is stepping down|lost contact with|cannot reach it", text)]


def start_clients(stack: ExitStack, cluster: Cluster, work: Path, commands: dict[str, list[object]]) -> list[Client]:
    cluster.klamm("topic", "create", "t", "--partitions", 6)
    # A volume without inodes refuses only new segments.
    cluster.klamm("config", "set", "--topic", "t", "segment.ms=2000", RETENTION)
    cluster.wait_until_healthy()
    errors = stack.enter_context((work / "clients.log").open("wb"))
    clients = [
        Client(stack, f"{name} {job}", [*command, BOOTSTRAP, "t", job], errors)
        for name, command in commands.items()
        for job in ("produce", "produce-idempotent", "consume")
    ]
    for client in clients:
        until(client.times.__len__, seconds=60, what=f"the first record of {client.name}")
    return clients


def prove(work: Path, commands: dict[str, list[object]], wanted: list[str]) -> list[str]:
    faults: list[str] = []
    with ExitStack() as stack:
        cluster = Cluster(stack, work)
        clients = start_clients(stack, cluster, work, commands)
        others = {"last-replica": partial(last_replica, cluster, work), "load": partial(load_alone, cluster)}
        for name in wanted:
            kind, _, role = name.partition(":")
            if kind in KINDS:
                for each in [role] if role else ROLES:
                    faults += [f"{kind}:{each}: {it}" for it in fall_sick(cluster, clients, work, kind, each)]
            else:
                faults += [f"{kind}: {it}" for it in others[kind]()]
        faults += [f"node {node.id} has ended" for node in cluster.nodes.values() if node.process.poll() is not None]
    return faults


def main() -> int:
    jars, *wanted = sys.argv[1:]
    for number in (signal.SIGTERM, signal.SIGHUP):
        signal.signal(number, lambda *_: sys.exit("stopped"))
    work = Path(tempfile.mkdtemp(prefix="klamm-sick-"))
    try:
        commands = build_clients(work, jars)
        # Go may have to fetch modules, so the network is left only now.
        enter_namespaces()
        faults = prove(work, commands, wanted or [*KINDS, "last-replica", "load"])
    except (AssertionError, OSError, RuntimeError) as error:
        faults = [str(error)]
    finally:
        for image in work.glob("*.img"):
            image.unlink()
    if faults:
        print(*faults, f"the logs are in {work}", sep="\n", file=sys.stderr)
        return 1
    shutil.rmtree(work)
    return 0


if __name__ == "__main__":
    sys.exit(main())
