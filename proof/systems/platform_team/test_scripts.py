"""Runbooks, each carried out with Kafka's own tools and with Klamm's scripts. Output and exit codes must agree."""

import json
import re
import subprocess
from collections import Counter
from pathlib import Path

from harness.launcher import CACHE, KLAMM, address, run
from harness.nodes import AUTHORIZER, JVM, KAFKA_VERSION, Case, kafka_jars
from harness.waiting import becomes, until

CLASSES = {
    "reassign-partitions": "reassign.ReassignPartitionsCommand",
    "leader-election": "LeaderElectionCommand",
    "log-dirs": "LogDirsCommand",
    "delete-records": "DeleteRecordsCommand",
    "features": "FeatureCommand",
    "cluster": "ClusterTool",
}
MOVE = "reassign-partitions --reassignment-json-file"
ELECT = "leader-election --election-type"
# Small fetches let a low throttle hold a move, and only the tools elect preferred leaders.
SETTINGS = {"replica.fetch.max.bytes": 20_000, "auto.leader.rebalance.enable": "false"}


def tools_jar():
    jar = CACHE / f"kafka/kafka-tools-{KAFKA_VERSION}.jar"
    if not jar.exists():
        artifact = f"-Dartifact=org.apache.kafka:kafka-tools:{KAFKA_VERSION}"
        run("mvn", "-q", "-B", "dependency:copy", artifact, f"-DoutputDirectory={jar.parent}")
    return jar


def comparable(output):
    """Removes the known differences: Java's stack traces, and the order of its hash tables."""
    output = re.sub(r"(?ms)^Error: .*", "Error", output)
    output = re.sub(r"(?<=for partitions ).*", lambda found: ", ".join(sorted(found[0].split(", "))), output)
    output = re.sub(r"(?m)(^partition: .*\n)+", lambda found: "".join(sorted(found[0].splitlines(True))), output)
    return re.sub(r'(?m)^\{"brokers".*', lambda found: sorted_directories(found[0]), output)


def sorted_directories(line):
    described = json.loads(line)
    assert json.dumps(described, separators=(",", ":")) == line
    for broker in described["brokers"]:
        broker["logDirs"].sort(key=lambda directory: directory["logDir"])
        for directory in broker["logDirs"]:
            directory["partitions"].sort(key=lambda replica: replica["partition"])
    return json.dumps(described)


class Scripts(Case):
    moves_replicas = True

    @classmethod
    def setUpClass(cls):
        source = Path(__file__).with_name("Scripts.java")
        command = ["java", *JVM, "-cp", f"{kafka_jars(KAFKA_VERSION)}/*:{tools_jar()}", source]
        pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "stderr": subprocess.DEVNULL}
        cls.jvm = cls.enterClassContext(subprocess.Popen(command, text=True, **pipes))

    def start(self, count, more=None):
        """Starts nodes with two log directories each. Only the third has a rack. Returns the cluster's id."""
        brokers, voters = [address() for _ in range(count)], [address() for _ in range(count)]
        self.broker, self.controller, self.voters, self.nodes = brokers[0], voters[0], voters, []
        self.environment["KLAMM_BOOTSTRAP"] = self.broker
        cluster = self.sh("klamm random-uuid").strip()
        for node, broker in enumerate(brokers, 1):
            own = {"log.dirs": f"{self.folder}/a{node},{self.folder}/b{node}"}
            own |= {"broker.rack": "far"} if node == 3 else {}
            file = self.node_file(f"node{node}", node, broker, voters, SETTINGS | own | (more or {}))
            self.nodes.append(self.start_node(file, cluster))
        becomes(lambda: self.sh(f"klamm cluster health --brokers {count}", None), "healthy\n")
        return cluster

    def words(self, line):
        name, *rest = line.split()
        server = [] if "--bootstrap-" in line else ["--bootstrap-server", self.broker]
        return name, (server + rest if name == "features" else rest + server)

    def java(self, line):
        name, arguments = self.words(line)
        print(CLASSES[name], *arguments, sep="\t", file=self.jvm.stdin, flush=True)
        status, output = self.jvm.stdout.readline().split(" ")
        return int(status), bytes.fromhex(output).decode()

    def rust(self, line):
        name, arguments = self.words(line)
        done = subprocess.run(
            [f"kafka-{name}.sh", *arguments], executable=KLAMM, capture_output=True, text=True, check=False
        )
        return done.returncode, done.stdout

    def same(self, status, *lines):
        """Compares commands whose result does not depend on which of the two runs first."""
        for line in lines:
            with self.subTest(line):
                (real_status, real), (own_status, own) = self.java(line), self.rust(line)
                self.assertEqual(comparable(real), comparable(own))
                self.assertEqual((real_status, own_status), (status, status), own)

    def twice(self, runbook):
        """Compares a runbook that changes something. It gets a function that runs a line, and a name for its topic."""
        self.assertEqual(self.transcript(runbook, self.java, "by-java"), self.transcript(runbook, self.rust, "by-rust"))

    def transcript(self, runbook, tool, topic):
        steps = []

        def step(line, words, status=0):
            found, output = tool(line)
            assert found == status and words in output, f"{topic}: {line} ended with {found}:\n{output}"
            steps.append(comparable(output).replace(topic, "TOPIC"))

        runbook(step, topic)
        return "".join(steps)

    def saved(self, content):
        file = self.folder / f"{len(list(self.folder.glob('*.json')))}.json"
        file.write_text(content if isinstance(content, str) else json.dumps(content))
        return file

    def plan(self, topic, *entries):
        partitions = [{"topic": topic, "partition": index} | entry for index, entry in enumerate(entries)]
        return self.saved({"version": 1, "partitions": partitions})

    def create(self, topic, *replicas, records=0):
        """Creates a topic in the first log directories. Each partition gets so many records of a kilobyte."""
        assignment = ",".join(":".join(map(str, ids)) for ids in replicas)
        assert self.rust(f"topics --create --topic {topic} --replica-assignment {assignment}")[0] == 0
        entries = [{"replicas": ids, "log_dirs": [f"{self.folder}/a{node}" for node in ids]} for ids in replicas]
        plan = self.plan(topic, *entries)
        until(lambda: self.rust(f"{MOVE} {plan} --execute")[0] == 0)
        self.until_moved(plan)
        for index in range(len(replicas) if records else 0):
            self.sh(f"seq -f %01000g {records} | klamm produce {topic} --partition {index} --property batch.size=9000")

    def until_moved(self, plan):
        verify = f"{MOVE} {plan} --verify --preserve-throttles"
        until(lambda: self.rust(verify)[1], lambda text: "completed" in text and not re.search("progress| no", text))

    def throttles(self, topic, broker):
        text = (
            self.rust(f"configs --describe --topic {topic}")[1] + self.rust(f"configs --describe --broker {broker}")[1]
        )
        return dict(re.findall(r"(?m)^  (\S*(?:throttled|alter.log.dirs)\S*)=(\S*)", text))

    def test_a_throttled_move_is_listed_extended_cancelled_and_finished(self):
        self.start(3)

        def runbook(step, topic):
            self.create(topic, [1], [1], records=2000)
            first = self.plan(topic, {"replicas": [2]})
            second = self.plan(topic, {"partition": 1, "replicas": [1, 3]})
            both = self.plan(topic, {"replicas": [2]}, {"replicas": [1, 3]})
            step("reassign-partitions --list", "No partition")
            step(f"{MOVE} {first} --execute --throttle 1", "Successfully started")
            step(f"{MOVE} {second} --execute", "Use --additional", 1)
            step(f"{MOVE} {second} --execute --additional --throttle 2", "set to 2 B/s")
            step("reassign-partitions --list", "adding: 2. removing: 1.")
            step(f"reassign-partitions --list --bootstrap-controller {self.controller}", "adding: 3.")
            step(f"{MOVE} {both} --verify", "still in progress")
            throttles = {
                "leader.replication.throttled.replicas": "0:1,1:1",
                "follower.replication.throttled.replicas": "0:2,1:3",
                "leader.replication.throttled.rate": "2",
                "follower.replication.throttled.rate": "2",
            }
            becomes(lambda: self.throttles(topic, 2), throttles)

            step(f"{MOVE} {first} --cancel --preserve-throttles --bootstrap-controller {self.controller}", "cancelled")
            self.until_moved(self.plan(topic, {"replicas": [1]}))
            step(f"{MOVE} {first} --verify", "is 1 rather than 2")
            self.assertEqual(self.throttles(topic, 2), throttles)
            step(f"{MOVE} {both} --cancel", "Clearing")
            step(f"{MOVE} {both} --cancel", "None of the specified partition reassignments")
            becomes(lambda: self.throttles(topic, 2), {})

            step(f"{MOVE} {both} --execute --throttle 100000000", "reassignments for")
            self.until_moved(both)
            step(f"{MOVE} {both} --verify", "Clearing")
            becomes(lambda: self.throttles(topic, 1), {})

        self.twice(runbook)

    def test_any_controller_takes_the_throttles_off(self):
        cluster = self.start(3)
        # Controllers do not list a node that is only a broker, and the plan does not name it.
        broker = address()
        own = {"process.roles": "broker", "node.id": 4, "listeners": f"PLAINTEXT://{broker}"}
        own["log.dirs"] = f"{self.folder}/a4"
        self.start_node(self.node_file("node4", 1, broker, self.voters, SETTINGS | own), cluster)
        becomes(lambda: self.sh("klamm cluster health --brokers 4", None), "healthy\n")

        self.create("t", [4], records=500)
        plan = self.plan("t", {"replicas": [1]})
        for voter in self.voters:
            self.assertEqual(self.rust(f"{MOVE} {plan} --execute --throttle 1")[0], 0)
            becomes(lambda: [len(self.throttles("t", node)) for node in [1, 4]], [4, 4])
            self.assertEqual(self.rust(f"{MOVE} {plan} --cancel --bootstrap-controller {voter}")[0], 0)
            becomes(lambda: self.throttles("t", 1) | self.throttles("t", 4), {})

    def test_an_unclean_election_takes_a_replica_that_is_behind(self):
        self.start(3)
        self.create("by-java", [3], records=500)
        self.create("by-rust", [3], records=500)
        for topic in ["by-java", "by-rust"]:
            plan = self.plan(topic, {"replicas": [3, 1]})
            self.assertEqual(self.rust(f"{MOVE} {plan} --execute --additional --throttle 1")[0], 0)
        self.nodes[2].terminate()
        self.nodes[2].wait()
        until(lambda: " fenced" in self.rust("cluster list-endpoints --include-fenced-brokers")[1])

        def runbook(step, topic):
            step(f"{ELECT} unclean --topic {topic} --partition 0", "Successfully completed")
            until(lambda: "Leader: 1" in self.rust(f"topics --describe --topic {topic}")[1])

        self.twice(runbook)

    def test_replicas_move_between_log_directories(self):
        self.start(2)

        def runbook(step, topic):
            self.create(topic, [1], records=8000)
            here, there, away, nowhere = (
                self.plan(topic, {"replicas": [node], "log_dirs": [f"{self.folder}/{disk}{node}"]})
                for disk, node in [("a", 1), ("b", 1), ("b", 2), ("c", 1)]
            )
            step(f"{MOVE} {nowhere} --execute", "Failed to alter dir", 1)
            step(f"{MOVE} {there} --execute --replica-alter-log-dirs-throttle 1", "started moving log directory")
            step(f"{MOVE} {there} --verify", "still in progress")
            step(f"{MOVE} {here} --verify", "instead of")
            step(f"{MOVE} {there} --cancel", "started moving log directory")
            self.until_moved(here)
            becomes(lambda: self.throttles(topic, 1), {})
            step(f"{MOVE} {there} --verify", "is not being moved")
            step(f"{MOVE} {away} --verify", "is not found in any live log dir")
            step(f"{MOVE} {away} --execute --timeout 60000", "with broker 2")
            self.until_moved(away)
            step(f"{MOVE} {away} --verify", "completed successfully")

        self.twice(runbook)
        becomes(lambda: self.rust("log-dirs --describe")[1].count("by-"), 2)
        choices = ["", "--broker-list 2", "--topic-list by-java,missing --broker-list 2,1,"]
        self.same(0, *(f"log-dirs --describe {choice}" for choice in choices))
        self.same(1, "log-dirs", "log-dirs --describe --broker-list 1,9", "log-dirs --describe --broker-list x")

    def test_a_proposal_fills_a_new_broker_and_wrong_plans_are_refused(self):
        self.start(3)
        self.create("t", *[[1, 2]] * 6)

        def generate(*topics):
            file = self.saved({"topics": [{"topic": topic} for topic in topics]})
            return f"reassign-partitions --generate --topics-to-move-json-file {file} --broker-list"

        line = f"{generate('t')} 1,2,3 --disable-rack-aware"
        (*real, _), (*own, proposal) = self.java(line)[1].splitlines(), self.rust(line)[1].splitlines()
        self.assertEqual(real, own)
        replicas = [entry["replicas"] for entry in json.loads(proposal)["partitions"]]
        for leaders_or_followers in zip(*replicas, strict=True):
            self.assertEqual(Counter(leaders_or_followers), {1: 2, 2: 2, 3: 2})

        self.same(1, *(f"{generate('t')} {brokers}" for brokers in ["1", "1,9", "1,2,2", "1,x", "1,2,3"]))
        self.same(1, f"{generate('missing')} 1,2", f"{generate('t', 't')} 1,2", f"{generate('t')} 1,2 --throttle 5")
        entries = [{"replicas": ids} for ids in [[], [9], [1, 1], ["1"]]]
        entries += [{}, {"replicas": [1], "partition": 9}, {"replicas": [1], "log_dirs": []}]
        gone, empty = self.plan("missing", {"replicas": [1]}), self.plan("t")
        wrong = [*(self.plan("t", entry) for entry in entries), gone, empty, self.saved("{"), self.folder / "none"]
        self.same(1, *(f"{MOVE} {plan} --execute" for plan in wrong), f"{MOVE} {gone} --verify")
        self.same(0, f"{MOVE} {gone} --verify --preserve-throttles", f"{MOVE} {empty} --verify", f"{generate()} 1")
        self.same(1, *(f"reassign-partitions {words}" for words in ["", "--execute", "--list --verify", "--lost"]))

        fewer = f"{MOVE} {self.plan('t', {'replicas': [1]})} --execute --disallow-replication-factor-change"
        for status, output in [self.java(fewer), self.rust(fewer)]:
            self.assertEqual(status, 1)
            self.assertIn("partition(s):\nt-0: The replication factor is changed from 2 to 1", output)
        self.assertEqual(self.java(f"{MOVE} {self.saved(proposal)} --execute")[0], 0)

    def test_leaders_are_elected_and_a_dead_broker_is_replaced(self):
        self.start(3)

        def runbook(step, topic):
            self.create(topic, *[[1, 2]] * 4)
            step(f"{MOVE} {self.plan(topic, *[{'replicas': [2, 1]}] * 4)} --execute", "Successfully")
            step(f"{ELECT} preferred --topic {topic} --partition 0", "Successfully")
            step(f"{ELECT} PREFERRED --path-to-json-file {self.plan(topic, {}, {}, {})}", "already elected")
            step(f"{ELECT} preferred --all-topic-partitions", f"{topic}-3")

        self.twice(runbook)
        self.create("pair", [3, 1], [3, 1], records=5)
        self.create("lone", [3])
        self.same(0, f"{ELECT} unclean --topic pair --partition 0 --admin.config {self.file('empty', {})}")
        self.same(
            0, f"{ELECT} preferred --all-topic-partitions", f"{ELECT} unclean --path-to-json-file {self.plan('t')}"
        )
        wrong = ["", "--topic pair", "--all-topic-partitions --partition 0", "--topic pair --partition 9"]
        wrong += ["--topic missing --partition 0", f"--path-to-json-file {self.plan('pair', {}, {'partition': 0})}"]
        self.same(1, f"{ELECT} best --all-topic-partitions", *(f"{ELECT} preferred {words}" for words in wrong))

        self.nodes[2].terminate()
        self.nodes[2].wait()
        until(lambda: " fenced" in self.rust("cluster list-endpoints --include-fenced-brokers")[1])
        self.same(1, f"{ELECT} preferred --topic pair --partition 0", f"{ELECT} unclean --topic lone --partition 0")

        # Kafka's tool times out here, since it sends the rate to the dead broker too.
        plan = self.plan("pair", {"replicas": [1, 2]})
        self.assertEqual(self.rust(f"{MOVE} {plan} --execute --throttle 10000000")[0], 0)
        self.until_moved(plan)
        self.sh(f"klamm kafka-{MOVE} {plan} --verify --bootstrap-server {self.broker} | true")
        becomes(lambda: self.throttles("pair", 1), {})
        self.sh("klamm partition reassign --topic pair:1 --to 1,2 --throttle 10MB --execute")

    def test_records_are_deleted(self):
        self.start(1)

        def runbook(step, topic):
            self.create(topic, [1], [1], [1], records=5)
            plan = self.plan(topic, {"offset": 3}, {"offset": -1}, {"offset": 6})
            step(f"delete-records --offset-json-file {plan}", "OffsetOutOfRangeException")
            starts = self.rust(f"get-offsets --topic {topic} --time earliest")[1]
            self.assertEqual(starts, f"{topic}:0:3\n{topic}:1:5\n{topic}:2:0\n")

        self.twice(runbook)
        self.sh("klamm topic create table --config cleanup.policy=compact")
        taken = [self.plan("table", {"offset": 0}), self.plan("by-java", {"offset": 1}), self.plan("t")]
        self.same(0, *(f"delete-records --offset-json-file {plan}" for plan in taken))
        doubled = self.plan("by-java", {"offset": 4}, {"partition": 0, "offset": 5})
        wrong = [doubled, self.plan("by-java", {}), self.plan("by-java", {"offset": 4.5}), self.folder / "none"]
        wrong += map(self.saved, ["", "{}", {"version": 2, "partitions": []}])
        self.same(1, "delete-records", *(f"delete-records --offset-json-file {plan}" for plan in wrong))
        self.assertIn("is listed twice", self.sh(f"klamm topic delete-records --plan {doubled} --execute", 1))

    def test_features_and_versions(self):
        self.start(2)
        for server in [f"--bootstrap-server {self.broker}", f"--bootstrap-controller {self.controller}"]:
            self.same(0, f"cluster api-versions {server}", f"cluster cluster-id {server}")
            self.same(0, f"cluster list-endpoints {server}")
            for line in [f"features {server} describe", f"features {server} describe --node-id 2"]:
                # The epoch is the offset of the metadata log, which grows by itself.
                real, own = (re.sub(r"Epoch: \d+", "", tool(line)[1]) for tool in [self.java, self.rust])
                self.assertIn("metadata.version", real)
                self.assertEqual(real, own)

        def runbook(step, _):
            step("features disable --feature share.version --dry-run", "can be disabled")
            step("features downgrade --feature share.version=1", "was downgraded to 1")
            step("features disable --unsafe --feature streams.version --feature share.version", "was disabled")
            until(lambda: re.search(r"share.version.*Level: 0", self.rust("features describe")[1]))
            step("features upgrade --feature share.version=2 --feature streams.version=1", "was upgraded to 2")

        self.twice(runbook)
        levels = ["metadata.version=21", "kraft.version=1", "eligible.leader.replicas.version=1", "share.version=2"]
        self.same(0, "features feature-dependencies " + " ".join(f"--feature {level}" for level in levels))
        releases = ["3.3-IV3", "3.9", "4.0-IV1", "4.1.0", "4.2", "4.3", "4.4"]
        self.same(0, *(f"features version-mapping --release-version {release}" for release in releases))
        self.same(0, "features version-mapping", "features upgrade --metadata 4.4 --dry-run")
        wrong = [
            "",
            "describe --dry-run",
            "describe --node-id -1",
            "upgrade",
            "upgrade --feature share.version",
            "upgrade --feature share.version=9",
            "upgrade --feature unknown=1 --feature group.version=1 --dry-run",
            "upgrade --feature group.version=1 --feature group.version=1",
            "upgrade --release-version 3.8",
            "upgrade --release-version 4.4 --metadata 4.4",
            "downgrade --release-version 3.6",
            "disable --feature metadata.version",
            "version-mapping --release-version 2.8",
            "feature-dependencies --feature group.version=7",
            "feature-dependencies --feature unknown=1",
        ]
        self.same(1, *(f"features {words}" for words in wrong))

    def test_a_user_without_rights_is_refused(self):
        self.start(1, AUTHORIZER | {"super.users": "User:admin", "allow.everyone.if.no.acl.found": "true"})
        self.create("t", [1], records=1)
        for resource, operation in [("--topic t", "Delete"), ("--cluster", "Alter")]:
            self.rust(f"acls --add {resource} --allow-principal User:ANONYMOUS --operation All")
            self.rust(f"acls --add {resource} --deny-principal User:ANONYMOUS --operation {operation}")
        becomes(lambda: self.rust("acls --list")[1].count("DENY"), 2)

        plan = self.plan("t", {"replicas": [1], "offset": 1})
        self.same(1, f"{ELECT} preferred --all-topic-partitions", f"{ELECT} unclean --topic t --partition 0")
        self.same(1, f"{MOVE} {plan} --execute", "features disable --feature share.version")
        self.same(0, f"delete-records --offset-json-file {plan}")

    def test_a_cluster_that_is_down_is_a_failure(self):
        self.broker = address()
        file = self.file("brief", {"default.api.timeout.ms": 500, "request.timeout.ms": 500})
        lines = ["log-dirs --describe", "cluster api-versions", "reassign-partitions --list"]
        lines += [f"{ELECT} preferred --all-topic-partitions"]
        self.same(1, *(f"{line} --command-config {file}" for line in lines))
        plan = self.plan("t", {"offset": 1})
        self.assertEqual(self.rust(f"delete-records --offset-json-file {plan} --command-config {file}")[0], 1)

    def test_each_other_script_names_a_command_that_exists(self):
        scripts = re.findall(r"(?m)^/opt/kafka/bin/(.*\.sh)$", self.sh("klamm container links"))
        self.assertEqual(len(set(scripts)), 44)
        answers = [self.sh(f"klamm {script}", 1) for script in scripts]
        advice = [answer for answer in answers if "Klamm has no " in answer]
        self.assertEqual(len(advice), 27)
        for answer in advice:
            commands = re.findall(r"`(klamm .*?)`", answer)
            self.assertTrue(commands, answer)
            for command in commands:
                self.sh(f"{command} --help")
