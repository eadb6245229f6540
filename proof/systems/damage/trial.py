"""One cluster with a topic for each of its cells: the records, the damage, and the look at every replica."""

import os
import shutil
import tempfile
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from pathlib import Path

from damage.cells import NODE_FILES, Cell, File, Outcome, Role, State
from damage.cluster import Cluster
from damage.files import harm
from damage.judge import Judge, Topic
from harness.waiting import until

# The first three segments are the places of damage, and the last one is the active segment.
SEGMENTS = 5
# A trial of the metadata log creates this topic after the old copy is taken.
LATE_TOPIC = "late"
# No cell damages these topics. They show that the cells of a trial do not affect each other.
SPARED_TOPICS = {"spared-leader": [1, 2, 3], "spared-follower": [2, 3, 1]}


@dataclass
class Verdict:
    outcome: Outcome
    reason: str


def try_cells(cells: Sequence[Cell], *, is_kafka: bool) -> dict[Cell, Verdict]:
    """The cells have one state. Those of a node's files also have one file and one damage."""
    first = cells[0]
    is_metadata = first.file == File.METADATA
    broker_count = 1 if is_metadata and first.role == Role.ONLY else 3

    with tempfile.TemporaryDirectory(prefix="klamm-damage-") as folder:
        cluster = Cluster(Path(folder), broker_count, is_kafka=is_kafka, are_voters=is_metadata)
        judge = Judge(cluster)
        try:
            fill(judge, cells)
            do_damage(cluster, cells)
            examine(judge, first.state)
            return verdicts(judge, cells)
        finally:
            cluster.kill()
            if kept := os.environ.get("DAMAGE_KEEP"):
                shutil.copytree(folder, Path(kept, f"{first.topic}-{first.state.value}"), dirs_exist_ok=True)


def fill(judge: Judge, cells: Sequence[Cell]) -> None:
    cluster = judge.cluster
    judge.start()
    spared = {} if cells[0].file in NODE_FILES else SPARED_TOPICS
    judge.create({cell.topic: cell.replicas for cell in cells} | spared)

    def take_copies() -> None:
        # A commit returns before its markers are written. A consumer reaches the visit only after them.
        judge.visit()
        for disk in cluster.disks.values():
            disk.take_copy()

    for number in range(SEGMENTS):
        # The later segments get a later leader epoch, and the metadata gets a later topic.
        if number == 2:
            judge.let_lead(1)
            if cells[0].file == File.METADATA:
                judge.create({LATE_TOPIC: cluster.brokers})
        judge.let_lead(0)
        judge.write_segment(number, take_copies)

    judge.visit()
    for topic in judge.topics.values():
        judge_losses(topic, named=[])
    faulty = {name: topic.reason for name, topic in judge.topics.items() if topic.outcome}
    assert not faulty and not cluster.ended(), f"before any damage: {faulty} {cluster.ended()}"
    until(lambda: is_checkpointed(judge), what="the high watermarks in their checkpoints")


def is_checkpointed(judge: Judge) -> bool:
    for node, disk in judge.cluster.disks.items():
        entries = (disk.folder / "replication-offset-checkpoint").read_text().splitlines()[2:]
        stored = {name: int(offset) for name, _, offset in map(str.split, entries)}
        own = (item for item in judge.topics.items() if node in item[1].replicas)
        if not all(stored.get(name, 0) > max(topic.values) for name, topic in own):
            return False
    return True


def do_damage(cluster: Cluster, cells: Sequence[Cell]) -> None:
    first = cells[0]
    victim = 1
    if first.file == File.METADATA:
        active = cluster.active_controller()
        victim = active % 3 + 1 if first.role == Role.FOLLOWER else active

    if first.state == State.STOPPED:
        cluster.stop_brokers()
    elif first.state == State.KILLED:
        cluster.kill()

    # The cells of a node's files share one damage.
    for cell in cells[:1] if first.file in NODE_FILES else cells:
        if cell.role == Role.ALL:
            for place, disk in enumerate(cluster.disks.values()):
                harm(disk, cell, place)
        else:
            harm(cluster.disks[victim], cell, 1)


def examine(judge: Judge, state: State) -> None:
    """Consumers come first, so they meet the damage before a scrub can. The scrub stands for the weekly one."""
    cluster = judge.cluster
    judge.start()
    judge.visit()
    if not cluster.is_kafka and not cluster.ended():
        cluster.klamm("cluster", "scrub", "--rate", 0)
    visit_each_replica(judge)

    # Some files are read only at a start, and a removed file lives on while it is open.
    if state == State.RUNNING and not cluster.ended():
        if cluster.voters.keys() == cluster.addresses.keys():
            cluster.kill()
        else:
            cluster.stop_brokers()
        judge.start()
        visit_each_replica(judge)


def visit_each_replica(judge: Judge) -> None:
    for turn in range(len(judge.cluster.brokers)):
        judge.let_lead(turn)
        judge.visit()


def verdicts(judge: Judge, cells: Sequence[Cell]) -> dict[Cell, Verdict]:
    cluster = judge.cluster
    if ended := cluster.ended():
        assert cells[0].file in NODE_FILES, f"a node has ended, and any cell may be the cause: {ended}"
        names_remedy = all("klamm quorum recover" in words for words in ended.values())
        for topic in judge.topics.values():
            topic.note(Outcome.REFUSED if names_remedy else Outcome.NODE_ENDS, str(ended))
        losses = []
    else:
        losses = [] if cluster.is_kafka else named_losses(judge)

    for name, topic in judge.topics.items():
        judge_losses(topic, [offsets for lost_topic, offsets in losses if lost_topic == name])
        assert name not in SPARED_TOPICS or not topic.outcome, f"{name} has suffered from a cell: {topic.reason}"

    def verdict(cell: Cell) -> Verdict:
        topics = [judge.topics[name] for name in (cell.topic, LATE_TOPIC) if name in judge.topics]
        worst = max(topics, key=lambda topic: topic.outcome)
        return Verdict(worst.outcome, worst.reason)

    return {cell: verdict(cell) for cell in cells}


def named_losses(judge: Judge) -> list[tuple[str, range]]:
    """Waits for the last repairs. Returns the topics and offsets that the health check calls lost."""

    def repaired(left: set[str]) -> Iterable[str]:
        return left - {flaw["topic"] for flaw in until(judge.cluster.copies)["suspects"]}

    for name in judge.wait(judge.living(), repaired):
        judge.topics[name].note(Outcome.NOT_REPAIRED, "a replica stays suspect")
    losses = until(judge.cluster.copies)["losses"]
    return [(loss["topic"], range(loss["start_offset"], loss["end_offset"])) for loss in losses]


def judge_losses(topic: Topic, named: Sequence[range]) -> None:
    lost = {offset for offsets in named for offset in offsets}
    if passed_over := topic.passed_over - lost:
        topic.note(Outcome.WRONG_DATA, f"a search passes over offset {min(passed_over)}")

    if unnamed := sorted(topic.missed - lost):
        topic.note(Outcome.SILENT_LOSS, f"{len(unnamed)} records from offset {unnamed[0]} on are missing")
    elif named:
        topic.note(Outcome.LOSS_NAMED, ", ".join(f"{offsets.start} to {offsets.stop - 1}" for offsets in named))
