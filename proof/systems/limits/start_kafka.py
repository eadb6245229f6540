"""Starts Apache Kafka on the folder that the test of the limits has left.

Kafka must load all groups and transactions without an error.

usage: python3 -m limits.start_kafka JARS FOLDER
"""

import re
import sys
from pathlib import Path

from harness.launcher import KLAMM, Process, address, properties, run, scratch
from harness.waiting import until

GROUP_LINES_MIN = 21
# These only say that loading takes long: the monitor of slow events, and the controller's own registration,
# which is refused or times out until it is active.
HARMLESS = re.compile(
    "EventPerformanceMonitor|apiKey=CONTROLLER_REGISTRATION|ControllerRegistrationManager.* timed out before sending"
)


def main() -> None:
    jars, folder = (Path(argument).resolve() for argument in sys.argv[1:])
    work, broker, controller = scratch(), address(), address()
    settings = {
        "process.roles": "broker,controller",
        "node.id": 1,
        "listeners": f"PLAINTEXT://{broker},CONTROLLER://{controller}",
        "controller.listener.names": "CONTROLLER",
        "controller.quorum.voters": f"1@{controller}",
        "log.dirs": folder,
        "offsets.topic.num.partitions": 1,
        "offsets.topic.replication.factor": 1,
        "transaction.state.log.num.partitions": 1,
        "share.coordinator.state.topic.num.partitions": 1,
    }
    java = ["java", "-XX:TieredStopAtLevel=1", f"-Dlog4j2.configurationFile={jars}/../quiet.xml", "-cp", f"{jars}/*"]
    kafka = Process(work / "kafka.log", [*java, "kafka.Kafka", properties(work / "server.properties", settings)])

    def list_groups() -> list[str]:
        assert kafka.poll() is None, f"Kafka has ended:\n{kafka.log()[-4000:]}"
        run(KLAMM, "transaction", "list", "-b", broker)
        lines = run(KLAMM, "group", "list", "-b", broker).splitlines()
        # Kafka answers with an empty list until it leads the partition of the groups.
        return lines if len(lines) > 1 else []

    groups = until(list_groups, seconds=180, what="Kafka to load the folder")
    lines = (line for line in kafka.log().splitlines() if not HARMLESS.search(line))
    errors = [line[:300] for line in lines if re.search(" (ERROR|FATAL) ", line)]
    assert not errors, "\n".join(errors)
    print(f"Kafka lists {len(groups)} lines of groups")
    assert len(groups) >= GROUP_LINES_MIN


if __name__ == "__main__":
    main()
