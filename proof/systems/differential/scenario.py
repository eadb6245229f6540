"""Everything that one seed determines: the topology, the input with its pauses, and the settings."""

from random import Random

from differential.records import Record, closing_events, generate
from differential.topology import STATEFUL, Topology

NEVER_MS = 24 * 60 * 60 * 1000
# Both libraries then look for closed windows after each record, instead of once a second.
PROMPT_EMISSION = {
    "__emit.interval.ms.kstreams.windowed.aggregation__": 0,
    "__emit.interval.ms.kstreams.outer.join.spurious.results.fix__": 0,
}


class Scenario:
    def __init__(self, seed: int) -> None:
        random = Random(seed)
        self.seed = seed
        self.partitions = random.choice([1, 1, 1, 2, 3])
        self.grace_ms = random.choice([0, 10, 25])
        topology = Topology(random, 2 if random.random() < 0.15 else 1, self.partitions, self.grace_ms)
        self.operators = topology.operators
        self.topics = [source.name for source in topology.sources]
        self.records = generate(random, self.topics, self.partitions, self.grace_ms)

        # The first batch is a backlog. The second follows after a pause, in which watermarks catch up.
        count = len(self.records) - len(closing_events())
        pause = random.randrange(count // 3, count * 3 // 4)
        self.backlog, self.live = self.records[:pause], self.records[pause:]

        self.deterministic = [operator for operator in self.operators if operator.is_deterministic(self.partitions)]
        self.runs_on_java = any(operator.kind in STATEFUL for operator in self.deterministic)
        # Java's test driver cannot restart.
        self.restarts = not self.runs_on_java and random.random() < 0.4
        self.goes_idle = random.random() < 0.25
        self.settings: dict[str, object] = {
            "processing.guarantee": random.choice(["at_least_once", "at_least_once", "exactly_once_v2"]),
            "klamm.input.idle.ms": 100 if self.goes_idle else NEVER_MS,
            **(PROMPT_EMISSION if self.runs_on_java else {}),
        }
        if self.runs_on_java or random.random() < 0.5:
            self.settings["dsl.store.suppliers.class"] = "in_memory"

    def __str__(self) -> str:
        head = f"seed {self.seed}: partitions={self.partitions} restarts={self.restarts} {self.settings}"
        batches = (" ".join(str(record.row) for record in batch) for batch in (self.backlog, self.live))
        return "\n".join([head, *map(str, self.operators), "\n(pause)\n".join(batches)])

    def on_time(self) -> list[Record]:
        """Returns the records that must be kept in every arrival order."""
        # An idle partition follows the time of the others, so its later records have no guarantee.
        may_follow = self.goes_idle and self.partitions * len(self.topics) > 1
        candidates = self.backlog if may_follow else self.records
        return [record for record in candidates if record.lateness_ms < max(self.grace_ms, 1)]
