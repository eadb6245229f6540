"""The base of the tests: clusters that want a login, each with a registry, and a profile for each of their users."""

from dataclasses import dataclass

from harness import nodes
from harness.launcher import KLAMM, address
from harness.waiting import until

# `admin` is a super user. The others have no rights until a test gives them some.
USERS = ["admin", "ann", "nobody"]
MODULE = "org.apache.kafka.common.security.plain.PlainLoginModule required"


def password(user: str) -> str:
    """It has the characters that a URL or a properties file must escape."""
    return f"{user}:s@c/r%41=t"


def login(user: str) -> dict[str, str]:
    return {
        "security.protocol": "SASL_PLAINTEXT",
        "sasl.mechanism": "PLAIN",
        "sasl.jaas.config": f'{MODULE} username="{user}" password="{password(user)}";',
    }


@dataclass
class Site:
    """The profile `name` logs in as `admin`, and `name-USER` as each other user."""

    name: str
    broker: str
    registry: str


class Case(nodes.Case):
    def setUp(self) -> None:
        super().setUp()
        self.environment["KLAMM_CONFIG_DIR"] = str(self.folder / "config")

    def tearDown(self) -> None:
        # The harness shows this only for a test that has failed.
        for log in sorted(self.folder.glob("*.log")):
            print(f"== {log.name}\n{log.read_text(errors='replace')[-1500:]}")

    def klamm_site(self, name: str = "dev") -> Site:
        broker = address()
        self.start_node(self.secured(name, broker), self.sh("klamm random-uuid").strip())
        return self.site(name, broker)

    def kafka_site(self, name: str = "staging") -> Site:
        broker, java = address(), nodes.java_with(nodes.KAFKA_VERSION)
        file = self.secured(name, broker)
        self.format_kafka(java, file)
        self.spawn(name, *java, "kafka.Kafka", file)
        return self.site(name, broker)

    def add_worker(self, site: Site) -> str:
        """Starts a Connect worker that checks its callers' rights, and adds it to the site's profiles."""
        listener = address()
        options = [f"--command-config={site.name}-admin.properties", "--set=klamm.authorization=acls"]
        replicas = [f"--set={topic}.storage.replication.factor=1" for topic in ["config", "offset", "status"]]
        worker = self.spawn(f"{site.name}-worker", KLAMM, "connect", f"--listen={listener}", *options, *replicas)
        worker.wait_for("is ready")
        for profile in [site.name, *(f"{site.name}-{user}" for user in USERS[1:])]:
            self.sh(f"klamm profile alter {profile} --connect http://{listener}")
        return f"http://{listener}"

    def secured(self, name: str, broker: str) -> str:
        """Returns the file of a node whose only listener for clients wants a login."""
        controller = address()
        known = " ".join(f'user_{user}="{password(user)}"' for user in USERS)
        own = f'{MODULE} username="admin" password="{password("admin")}" {known};'
        settings = nodes.AUTHORIZER | {
            "listeners": f"SASL_PLAINTEXT://{broker},CONTROLLER://{controller}",
            "listener.security.protocol.map": "SASL_PLAINTEXT:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT",
            "inter.broker.listener.name": "SASL_PLAINTEXT",
            "sasl.enabled.mechanisms": "PLAIN",
            "sasl.mechanism.inter.broker.protocol": "PLAIN",
            "listener.name.sasl_plaintext.plain.sasl.jaas.config": own,
            # The controller's listener has no login.
            "super.users": "User:admin;User:ANONYMOUS",
        }
        return self.node_file(name, 1, broker, [controller], settings)

    def site(self, name: str, broker: str) -> Site:
        listener = address()
        addresses = {"bootstrap.servers": broker, "schema.registry.url": f"http://{listener}"}
        for user in USERS:
            profile = name if user == "admin" else f"{name}-{user}"
            self.sh(f"klamm profile create {profile} --from {self.file(profile + '-client', addresses | login(user))}")
        self.file(f"{name}-admin", {"bootstrap.servers": broker} | login("admin"))
        health = f"klamm cluster health --profile {name}"
        until(lambda: self.sh(health, None) == "healthy\n", seconds=180, what=name)

        store = {f"kafkastore.{setting}": value for setting, value in login("admin").items()}
        file = self.file(f"{name}-registry", store | {"klamm.authorization": "acls"})
        registry = self.spawn(f"{name}-registry", KLAMM, "registry", "-b", broker, "-l", listener, "-c", file)
        registry.wait_for(" serves ")
        return Site(name, broker, f"http://{listener}")
