"""Has a release write the stored data that crates/klamm/tests/broker/released opens in every later one.

usage: KLAMM=BINARY python3 -m upgrade.fixtures NEW_DIRECTORY

The tests expect exactly the contents that this program writes. Each archive has the node's settings, with relative
paths and with retention times that never end.
"""

import base64
import json
import os
import subprocess
import sys
import tarfile
from pathlib import Path

from harness.launcher import KLAMM, PORTS, Process, clean_environment, properties, run, scratch
from harness.waiting import becomes, until

CENTURY_MS = 100 * 365 * 24 * 3600 * 1000
SETTINGS = {
    "log.retention.ms": -1,
    "offsets.retention.minutes": CENTURY_MS // 60_000,
    "klamm.trash.retention.ms": CENTURY_MS,
    # A nearly full disk would empty the trash.
    "klamm.disk.free.bytes.min": 0,
    "klamm.metadata.reserve.bytes": 4096,
    "offsets.topic.num.partitions": 1,
    "transaction.state.log.num.partitions": 1,
    "share.coordinator.state.topic.num.partitions": 1,
    "group.initial.rebalance.delay.ms": 0,
    "group.share.min.heartbeat.interval.ms": 100,
    "group.share.heartbeat.interval.ms": 100,
    "log.cleaner.backoff.ms": 200,
    "log.segment.delete.delay.ms": 0,
    "transaction.abort.timed.out.transaction.cleanup.interval.ms": 200,
}
TIER = {
    "remote.log.storage.system.enable": "true",
    "klamm.remote.store": "folder",
    "klamm.remote.folder": "store",
    "remote.log.manager.task.interval.ms": 200,
    "rlmm.config.remote.log.metadata.topic.num.partitions": 1,
}
# Each batch that `produce_each` writes then has a segment of its own.
SMALL_SEGMENTS = "--config internal.segment.bytes=100"


class Node:
    """A node and its commands, which all run in one directory."""

    def __init__(self, settings: dict[str, object]) -> None:
        self.root = scratch()
        self.port = next(PORTS)
        self.options = [f"--set={name}={value}" for name, value in settings.items()]
        self.environment = clean_environment() | {
            "KLAMM_BOOTSTRAP": f"127.0.0.1:{self.port}",
            "KLAMM_CONFIG_DIR": str(self.root / "config"),
        }
        properties(self.root / "settings", settings)

    def spawn(self, *arguments: str) -> None:
        command = [KLAMM, *arguments, "--data=data", *self.options]
        self.process = Process(self.root / "log", command, environment=self.environment)

    def start(self) -> None:
        self.spawn("start", f"--listen=127.0.0.1:{self.port}")
        self.process.wait_for("is ready")

    def start_with_services(self) -> None:
        ports = {service: next(PORTS) for service in ("registry", "connect", "console", "catalog")}
        self.spawn("dev", f"--port={self.port}", *(f"--{service}-port={port}" for service, port in ports.items()))
        self.process.wait_for("everything is ready")
        for variable, service in [("REGISTRY", "registry"), ("CONNECT_URL", "connect"), ("CATALOG", "catalog")]:
            self.environment[f"KLAMM_{variable}"] = f"http://127.0.0.1:{ports[service]}"

    def stop(self) -> None:
        self.process.terminate()
        assert self.process.wait() == 0, self.process.log()

    def klamm(self, line: str, text: str = "") -> str:
        return run(KLAMM, *line.split(), text=text, folder=self.root, environment=self.environment, seconds=90)

    def produce_each(self, topic: str, *records: str) -> None:
        for record in records:
            self.klamm(f"produce {topic} -K : -Z NULL", record)

    def leave_transaction_open(self, topic: str, value: str) -> None:
        """The value is also the transactional id."""
        command = [KLAMM, "produce", topic, "--transactional", f"--property=transactional.id={value}"]
        producer = Process(scratch() / "log", command, environment=self.environment, has_input=True)
        assert producer.stdin
        producer.stdin.write(f"{value}\n".encode())
        until(lambda: value in self.klamm(f"consume {topic} -e --property isolation.level=read_uncommitted"))
        producer.end()

    def wait_for_file(self, pattern: str) -> Path:
        return until(lambda: sorted(self.root.glob(f"data/{pattern}")), what=pattern)[0]

    def pack(self, archive: Path, *names: str) -> None:
        def anonymous(entry: tarfile.TarInfo) -> tarfile.TarInfo:
            if entry.isfile():
                assert self.root.name.encode() not in (self.root / entry.name).read_bytes(), f"{entry.name} has a path"
            return entry.replace(uid=0, gid=0, uname="", gname="", deep=False)

        with tarfile.open(archive, "x:gz", format=tarfile.GNU_FORMAT) as packed:
            for name in ("settings", *names):
                packed.add(self.root / name, name, filter=anonymous)


def write_client_state(node: Node) -> None:
    """Writes what both a data directory and a backup hold."""
    node.klamm("topic create orders payments jobs --config max.message.bytes=500000")
    for number, codec in enumerate(["none", "gzip", "snappy", "lz4", "zstd"]):
        node.klamm(f"produce orders -z {codec} -k k{number} -H n={number} --timestamp {10**12 + number}", codec)
    node.klamm("consume orders --from-beginning -n 2 --group classic --group-protocol classic")
    node.klamm("consume orders --from-beginning -n 3 --group consumer --group-protocol consumer")

    node.leave_transaction_open("payments", "aborted")
    node.klamm("transaction abort --transactional-id aborted")
    node.klamm("produce payments --transactional", "committed")

    node.klamm("config set --group workers share.auto.offset.reset=earliest")
    node.klamm("produce jobs", "done")
    node.klamm("consume jobs --share workers -n 1")
    node.klamm("produce jobs", "waiting")

    node.klamm("user create alice --password fixture --mechanism SCRAM-SHA-256")
    node.klamm("quota set --user alice producer_byte_rate=1000000")


def write_marker_files(node: Node) -> None:
    node.klamm("config set --cluster klamm.topic.rule.small.topics=small-.* klamm.topic.rule.small.partitions=..2")

    node.klamm("topic create deleted --config max.message.bytes=400000")
    node.produce_each("deleted", "a:1", "b:2")
    node.klamm("consume deleted --from-beginning -n 1 --group reader")
    node.klamm("topic delete deleted")
    node.wait_for_file(".klamm-deleted-*")

    node.klamm(f"topic create trimmed damaged {SMALL_SEGMENTS}")
    node.produce_each("trimmed", "a:1", "b:2", "c:3", "d:4")
    node.klamm("topic delete-records trimmed --before 1 --execute")
    node.wait_for_file("trimmed-0/.klamm-manifest-*")

    compacted = "--config cleanup.policy=compact --config delete.retention.ms=0 --config min.cleanable.dirty.ratio=0"
    node.klamm(f"topic create compacted {SMALL_SEGMENTS} {compacted}")
    node.produce_each("compacted", "a:1", "b:2", "a:NULL", "c:3")
    # The first round of compaction only marks the tombstone, and a new segment starts the second.
    becomes(lambda: node.klamm("consume compacted -e"), "2\nNULL\n3")
    node.produce_each("compacted", "d:4")
    becomes(lambda: node.klamm("consume compacted -e"), "2\n3\n4")

    tiered = "--config remote.storage.enable=true --config local.retention.ms=1"
    node.klamm(f"topic create tiered {SMALL_SEGMENTS} {tiered}")
    node.produce_each("tiered", "a:1", "b:2", "c:3")
    node.wait_for_file("tiered-0/.klamm-producers-*3")

    node.produce_each("damaged", "a:1", "b:2", "c:3")
    node.stop()
    segment = node.wait_for_file("damaged-0/*01.log")
    segment.write_bytes(segment.read_bytes()[:-2] + b"??")
    node.start()
    # The scrub exits with 1 when it finds a loss.
    assert subprocess.run([KLAMM, "cluster", "scrub"], env=node.environment, check=False).returncode == 1
    until(lambda: "damage lost" in node.wait_for_file("damaged-0/.klamm-manifest-*").read_text(), what="the loss")


def clean_shutdown_and_backups(out: Path) -> None:
    node = Node({**SETTINGS, **TIER})
    (node.root / "store").mkdir()
    node.start()
    write_client_state(node)

    (node.root / "key").write_bytes(base64.b64encode(bytes(range(32))))
    for location in ("plain", "encrypted --key-file key"):
        node.klamm(f"backup --once --retention forever --no-status --to {location}")
    node.pack(out / "backups.tar.gz", "plain", "encrypted", "key", "store")

    write_marker_files(node)
    node.stop()
    node.pack(out / "clean-shutdown.tar.gz", "data", "store")


def power_loss(out: Path) -> None:
    node = Node({**SETTINGS})
    node.start()
    node.klamm("topic create payments")
    node.klamm("topic create flushed --partitions 2 --config flush.messages=1")

    def produce_to_both(value: str) -> None:
        records = (json.dumps({"partition": partition, "value": value}) for partition in (0, 1))
        node.klamm("produce flushed --json --property linger.ms=500", "\n".join(records))

    # New segments are synced directly, and the journal's files are created in the background.
    produce_to_both("first")
    produce_to_both("second")
    node.wait_for_file(".klamm-journal-1")
    node.leave_transaction_open("payments", "open")
    sizes = {segment: segment.stat().st_size for segment in node.root.glob("data/flushed-*/*.log")}
    produce_to_both("journalled")
    node.process.end()

    # A power loss takes the bytes that only the journal has synced.
    assert sum(file.read_bytes().count(b"journalled") for file in node.root.glob("data/.klamm-journal-*")) == 2
    for segment, size in sizes.items():
        os.truncate(segment, size)
    node.pack(out / "power-loss.tar.gz", "data")


def services(out: Path) -> None:
    node = Node({**SETTINGS})
    node.start_with_services()
    node.klamm("topic create users lines")

    schema = {"type": "record", "name": "User", "fields": [{"name": "id", "type": "long"}]}
    (node.root / "user.avsc").write_text(json.dumps(schema))
    node.klamm("produce users --schema user.avsc", '{"id": 1}\n{"id": 2}')

    (node.root / "lines.txt").write_text("one\ntwo\n")
    node.klamm("connect create -s name=lines -s connector.class=FileStreamSource -s file=lines.txt -s topic=lines")
    node.klamm("consume lines --from-beginning -n 2")
    node.stop()
    node.pack(out / "services.tar.gz", "data", "lines.txt")

    addresses = "-b kafka.example:9093 --registry https://registry.example --connect https://connect.example"
    node.klamm(f"profile create staging {addresses} --read-only --user alice --password-file -", "fixture")
    node.pack(out / "profile.tar.gz", "config")


def schedule(out: Path) -> None:
    node = Node({**SETTINGS})
    node.start()
    node.klamm("topic create mails")
    node.klamm("schedule create mails")
    for order in (7, 8):
        due = f"212{order}-01-01T00:00:00Z"
        node.klamm(f"produce mails -k order-{order} --schedule-id reminder --deliver-at {due}", "pay")

    command = [KLAMM, "schedule", "run", "mails", "--max-delay=40000d"]
    scheduler = Process(node.root / "scheduler.log", command, environment=node.environment)
    until(lambda: "order-8" in node.klamm("schedule list mails"))
    scheduler.terminate()
    assert scheduler.wait() == 0, scheduler.log()
    node.stop()
    node.pack(out / "schedule.tar.gz", "data", "klamm-scheduler")


def table(out: Path) -> None:
    node = Node({**SETTINGS})
    (node.root / "warehouse").mkdir()
    node.start_with_services()
    node.klamm("topic create stock --config cleanup.policy=compact")
    node.klamm("produce stock -K =", 'a={"count": 1}\nb={"count": 2}')

    # Iceberg stores absolute paths. On Linux this one leads to wherever the archive is unpacked.
    node.klamm("table create stock -s iceberg.catalog.warehouse=/proc/self/cwd/warehouse -s commit.interval.ms=1000")
    until(lambda: json.loads(node.klamm("table list --json")), lambda tables: tables and tables[0].get("rows") == 2)
    node.stop()
    node.pack(out / "table.tar.gz", "data", "warehouse")


def summaries(out: Path) -> None:
    """Only a log directory with many logs gets their summaries at a clean shutdown."""
    node = Node({**SETTINGS})
    node.start()
    node.klamm(f"topic create wide --partitions 260 {SMALL_SEGMENTS}")
    for value in ("a", "b", "c"):
        node.klamm("produce wide --partition 259", value)
    node.stop()
    node.wait_for_file(".klamm_log_summaries")
    node.pack(out / "summaries.tar.gz", "data")


def cluster_plan(out: Path) -> None:
    node = Node({})
    node.klamm("cluster init prod kafka-1 kafka-2 kafka-3 --registry kafka-2")
    # This file has an absolute path, and every run writes it again.
    (node.root / "prod/admin.properties").unlink()
    node.pack(out / "cluster-plan.tar.gz", "prod")


def main() -> None:
    if len(sys.argv) != 2:
        sys.exit(__doc__)
    out = Path(sys.argv[1])
    # A release's archives are never written again.
    out.mkdir(parents=True)
    clean_shutdown_and_backups(out)
    power_loss(out)
    services(out)
    schedule(out)
    table(out)
    summaries(out)
    cluster_plan(out)


if __name__ == "__main__":
    main()
