"""Profiles, schemas, dry runs and refusals, as a developer meets them between a Klamm and an Apache Kafka."""

import json
import re

from daily.case import Case, login, password
from harness import nodes
from harness.launcher import KLAMM, address, http
from harness.waiting import becomes, until

ORDER = {"type": "record", "name": "Order", "fields": [{"name": "id", "type": "long"}]}
REFUND = {"type": "record", "name": "Refund", "fields": [{"name": "cents", "type": "long"}]}
STATE = "klamm export; klamm topic offsets orders; klamm group describe; klamm user list; klamm connect list --json"

DESTROYING = [
    "topic delete orders",
    "topic alter orders --partitions 5 --config retention.ms=1h",
    "topic delete-records orders --before end",
    "group delete billing",
    "group delete-offsets billing --topic orders",
    "group reset-offsets billing --topic orders --to-earliest",
    "user create bob --replace",
    "user create carol",
    "user delete bob",
    "quota delete --user bob",
    "acl remove --topic orders",
    "config set --topic orders retention.ms=1h",
    "schema delete orders-value --permanent",
    "connect delete lines",
    "connect offsets lines --reset",
    "partition elect-leader --all --unclean",
    "partition elect-leader orders",
    "transaction abort --transactional-id shop",
]
# A command, and the rights that its refusal names. With them, it works.
RIGHTS = [
    ("topic create fresh", {"topic fresh": "CREATE"}),
    ("topic describe orders", {"topic orders": "DESCRIBE and DESCRIBE_CONFIGS"}),
    ("topic offsets orders", {"topic orders": "DESCRIBE"}),
    ("config describe --topic orders", {"topic orders": "DESCRIBE_CONFIGS"}),
    ("config set --topic orders retention.ms=30d", {"topic orders": "ALTER_CONFIGS"}),
    ("consume orders --until-end --format %o", {"topic orders": "READ"}),
    ("group describe billing", {"group billing": "DESCRIBE", "topic orders": "DESCRIBE"}),
    ("group reset-offsets billing --topic orders --to-latest -x", {"group billing": "READ", "topic orders": "READ"}),
    ("group delete-offsets billing --topic orders:0", {"group billing": "DELETE", "topic orders": "READ"}),
    ("group delete other", {"group other": "DELETE"}),
    ("topic delete-records orders:0 --before 1 -x", {"topic orders": "DELETE"}),
    ("topic delete fresh", {"topic fresh": "DELETE"}),
    ("acl list", {"cluster": "DESCRIBE"}),
    ("user delete bob", {"cluster": "ALTER"}),
    ("quota list", {"cluster": "DESCRIBE_CONFIGS"}),
    ("quota set --user bob producer_byte_rate=2MB", {"cluster": "ALTER_CONFIGS"}),
    ("broker log-dirs", {"cluster": "DESCRIBE"}),
    ("quorum describe", {"cluster": "DESCRIBE"}),
]


class BesideKafka(Case):
    def write(self, name, schema):
        (self.folder / name).write_text(json.dumps(schema))

    def json(self, command):
        return json.loads(self.sh(f"klamm {command} --json"))

    def test_a_day_between_two_clusters(self):
        """One test, because Kafka's start takes most of its time."""
        self.dev, self.staging = self.klamm_site(), self.kafka_site()
        self.write("order.avsc", ORDER)
        self.write("refund.avsc", REFUND)
        self.each_cluster_has_its_own_schemas()
        self.a_forgotten_login_is_named()
        self.the_console_shows_all_profiles()

        self.environment["KLAMM_PROFILE"] = "staging"
        self.fill()
        self.dry_runs_and_read_only_profiles_change_nothing()
        self.a_terminal_gets_questions_that_name_the_cluster()
        self.refusals_name_rights_that_suffice()

    def each_cluster_has_its_own_schemas(self):
        self.sh("klamm schema register refunds-value refund.avsc --profile dev")
        self.sh("klamm --profile staging topic create orders --partitions 2")
        self.sh("""echo '{"id": 4711}' | klamm produce orders --partition 0 --schema order.avsc --profile staging""")
        self.assertEqual(self.sh("KLAMM_PROFILE=staging klamm consume orders -e --schema"), '{"id":4711}\n')
        self.assertEqual([it["subject"] for it in self.json("schema list --profile dev")], ["refunds-value"])
        # A client's file alone leads to its registry, with its login.
        listed = self.json("schema list --command-config staging-client.properties")
        self.assertEqual([it["subject"] for it in listed], ["orders-value"])

        self.write("next.avsc", ORDER | {"fields": [*ORDER["fields"], {"name": "note", "type": "string"}]})
        self.assertIn("'note'", self.sh("klamm schema check orders-value next.avsc --profile staging", 1))
        self.assertIn("+ fields.note", self.sh("klamm schema compare orders-value next.avsc --profile staging"))
        refusal = self.sh("klamm schema delete orders-value --profile staging-nobody", 1)
        self.assertIn("DESCRIBE", refusal.upper())

    def a_forgotten_login_is_named(self):
        for site in [self.dev, self.staging]:
            for command in ["topic list", "consume orders -e"]:
                self.assertIn("requires authentication with PLAIN", self.sh(f"klamm -b {site.broker} {command}", 1))
        wrong_port = self.dev.registry.removeprefix("http://")
        self.assertIn("answers in HTTP", self.sh(f"klamm topic list -b {wrong_port}", 1))

        create = f"klamm profile create typed -b {self.staging.broker} --property sasl.mechanism=PLAIN --user admin"
        status, shown = self.at_terminal(create, "Password of admin", password("admin") + "\n")
        self.assertTrue(status == 0 and password("admin") not in shown, shown)
        self.assertIn("orders", self.sh("klamm topic list --profile typed"))

    def the_console_shows_all_profiles(self):
        listener = address()
        console = self.spawn("console", KLAMM, "console", "--all-profiles", "--no-login", "--listen", listener)
        console.wait_for(listener)
        for profile, subject in [("dev", "refunds-value"), ("staging", "orders-value")]:
            status, page = http("GET", f"http://{listener}/clusters/{profile}/schemas")
            self.assertEqual(
                (status, set(re.findall(r"\w+-value", page)) & {"refunds-value", "orders-value"}), (200, {subject})
            )
        console.end()

    def fill(self):
        self.worker = self.add_worker(self.staging)
        for group in ["billing", "other"]:
            self.sh(f"klamm group reset-offsets {group} --topic orders --to-latest -x")
        self.sh("klamm user create bob; klamm quota set --user bob producer_byte_rate=1MB")
        self.sh("klamm acl add --allow bob --consumer --topic orders --group billing")
        source = "-s connector.class=FileStreamSource -s file=lines.txt -s topic=lines"
        self.sh(f"touch lines.txt; klamm connect create --stopped -s name=lines {source}")
        until(lambda: self.sh("klamm connect list"), lambda listed: "STOPPED" in listed, what="the connector")

    def dry_runs_and_read_only_profiles_change_nothing(self):
        before = self.sh(STATE)
        self.sh(f"klamm profile create guarded --from staging-client.properties --connect {self.worker} --read-only")
        for command in DESTROYING:
            self.assertTrue(self.sh(f"klamm {command} --dry-run --profile guarded"), command)
            plans = re.search("delete-records|reset-offsets|acl remove", command)
            refusal = self.sh(f"klamm {command} {'--execute' if plans else ''} --profile guarded", 1)
            self.assertIn("profile guarded is read-only", refusal, command)
        self.assertEqual(self.sh(STATE), before)

        self.sh("klamm export --json > all.json")
        self.assertEqual(self.sh("klamm apply all.json --check"), "No change is needed.\n")

    def a_terminal_gets_questions_that_name_the_cluster(self):
        for command, target in [
            ("topic delete orders", f"Cluster: profile staging ({self.staging.broker})"),
            ("group delete billing", f"Cluster: profile staging ({self.staging.broker})"),
            ("schema delete orders-value", f"Schema registry: profile staging ({self.staging.registry})"),
            ("connect delete lines", f"Connect worker: profile staging ({self.worker})"),
        ]:
            status, shown = self.at_terminal(f"klamm {command}", "[y/N]", "\n")
            self.assertTrue(status == 1 and target in shown, shown)

        member = self.spawn("member", KLAMM, "consume", "orders", "--group", "readers")
        until(lambda: self.sh("klamm group describe readers --members", None), lambda shown: "orders-0" in shown)
        for options, part in [("", "BEHIND"), ("--members", "orders-0")]:
            _, shown = self.at_terminal(f"stty cols 80 rows 24; klamm group describe readers {options}", "", "")
            self.assertTrue(part in shown and max(map(len, shown.splitlines())) <= 80, shown)
        member.end()

    def refusals_name_rights_that_suffice(self):
        for command, rights in RIGHTS:
            refusal = self.sh(f"klamm {command} --profile staging-nobody", 1)
            named = [f"needs {operations} on the {resource.split()[0]}" for resource, operations in rights.items()]
            self.assertTrue(any(right in refusal for right in named), refusal)

            rules = [
                f"--allow ann --operation {operations.replace(' and ', ',')} --{resource}"
                for resource, operations in rights.items()
            ]
            self.sh("; ".join(f"klamm acl add {rule}" for rule in rules))
            becomes(self.rights_of_ann, sum(len(operations.split(" and ")) for operations in rights.values()))
            self.sh(f"klamm {command} --profile staging-ann")
            self.sh("; ".join(f"klamm acl remove {rule} --execute" for rule in rules))
            becomes(self.rights_of_ann, 0)
        self.assertIn("needs WRITE", self.sh("echo a | klamm produce orders --profile staging-nobody", 1))
        for command in ["doctor", "config list", "broker maintenance 1"]:
            self.assertIn(
                f"; klamm {command.removesuffix(' 1')} needs", self.sh(f"klamm {command} --profile staging-nobody 2>&1")
            )

    def rights_of_ann(self):
        return len(self.json("acl list --principal ann"))


class TwoOnOneMachine(Case):
    """`klamm dev` has the default ports here, so these run in a network of their own."""

    START = """
        ip link set lo up
        trap 'kill $(jobs -p); wait' EXIT
        dev() { local name=$1; shift; klamm dev --data $name "$@" >$name.log 2>&1 & }
        ready() { for _ in {1..600}; do "$@" >/dev/null 2>&1 && return; sleep 0.1; done; "$@"; }
    """

    def isolated(self, script):
        (self.folder / "script.sh").write_text(self.START + script)
        return self.sh("unshare --user --map-root-user --net bash -e script.sh")

    def test_the_services_of_the_local_cluster_serve_no_other(self):
        (self.folder / "order.avsc").write_text(json.dumps(ORDER))
        post = {"value_schema": json.dumps(ORDER), "records": [{"value": {"id": 1}}]}
        (self.folder / "post.json").write_text(json.dumps(post))
        said = self.isolated("""
            dev laptop
            dev staging --port 19092 --registry-port 18081 --connect-port 18083 --console-port 0
            ready klamm connect list; ready klamm connect list --url 127.0.0.1:18083
            export KLAMM_BOOTSTRAP=127.0.0.1:19092
            echo '{"id": 1}' | klamm produce clicks --create
            refused() { "$@" 2>&1 </dev/null && echo "not refused: $*"; true; }
            refused klamm produce orders --schema order.avsc
            refused klamm schema list
            refused klamm connect list
            refused klamm table create clicks --url 127.0.0.1:18083
            refused klamm table create clicks --catalog http://127.0.0.1:8181
            klamm rest >rest.log 2>&1 &
            ready curl -f 127.0.0.1:8082/topics
            curl -s 127.0.0.1:8082/topics/clicks -H 'Content-Type: application/vnd.kafka.avro.v2+json' -d @post.json
            echo; unset KLAMM_BOOTSTRAP
            klamm schema list --json; klamm connect list --json
        """)
        *refusals, proxy, schemas, connectors = said.splitlines()
        services = ["schema registry", "schema registry", "Connect worker", "catalog", "Connect worker"]
        starts = [line.partition(", and the default")[0] for line in refusals]
        self.assertEqual(starts, [f"klamm: no {service} is configured for 127.0.0.1:19092" for service in services])
        self.assertIn("set schema.registry.url", proxy)
        self.assertFalse(json.loads(schemas) or json.loads(connectors))

    def test_a_default_service_does_not_serve_another_cluster_on_the_default_port(self):
        (self.folder / "order.avsc").write_text(json.dumps(ORDER))
        said = self.isolated("""
            klamm start --data other >other.log 2>&1 &
            dev beside --port 19092
            ready klamm connect list; ready klamm topic create orders
            echo '{"id": 1}' | klamm produce orders --schema order.avsc --property linger.ms=1 2>&1 || true
            klamm schema list --json
        """)
        self.assertRegex(said, r"^klamm: no schema registry is configured for 127.0.0.1:9092.*\n\[\]\n$")

    def test_a_default_service_serves_its_own_cluster_on_any_port(self):
        said = self.isolated("""
            dev only --port 19092
            export KLAMM_BOOTSTRAP=127.0.0.1:19092
            ready klamm connect list
            klamm schema list --json
        """)
        self.assertEqual(said, "[]\n")


class Manual(Case):
    def test_the_commands_of_the_page_run(self):
        site = self.klamm_site("node")
        addresses = {"bootstrap.servers": site.broker, "schema.registry.url": site.registry}
        self.file("client", addresses | login("admin") | {"group.id": "shop"})
        self.sh("klamm topic create orders --profile node")
        (block,) = nodes.blocks("reference/commands.md")
        self.assertIn("orders", self.sh(block).splitlines())
