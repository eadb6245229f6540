"""The Kafka modules of Testcontainers start the image through Podman's socket.

Each program in modules/ starts a container, prints its address, and stops it when its input ends.
"""

import contextlib
import os
import re
import subprocess
import sys
from pathlib import Path

import pytest
from load import round_trip
from programs import ROOT, TOOLS, artifact, attempt, run, until

TAG = "8.0.0"
IMAGE = f"localhost/klamm:{TAG}"
SOCKET = Path("/run/podman-test.sock")
PODMAN = TOOLS / "podman5"
# Podman's own limits may be above the machine's. Its lock file must not be that of the other tests' Podman.
SETTINGS = f"""
[containers]
default_ulimits = ["nofile=4096:4096", "nproc=4096:4096"]
[engine]
runtime = "runc"
cgroup_manager = "cgroupfs"
events_logger = "none"
lock_type = "file"
tmp_dir = "/run/libpod-5"
helper_binaries_dir = ["{PODMAN}/lib/podman", "{PODMAN}/libexec/podman", "{PODMAN}/bin"]
"""
BUILT = TOOLS / "testcontainers"
PROGRAMS = {
    "go": [BUILT / "go/start", IMAGE],
    "java": ["java", "-XX:TieredStopAtLevel=1", "-cp", f"{BUILT}/java:{BUILT}/java/lib/*", "Start", IMAGE],
    "node": ["node", BUILT / "node/start.mjs", IMAGE],
    "python": ["env", f"PYTHONPATH={BUILT}/python/lib", sys.executable, BUILT / "python/start.py", IMAGE],
    "rust": [BUILT / "rust/start", TAG],
}
# The modules would pull an image that removes containers, and Java's one that checks the disk.
VARIABLES = {
    "DOCKER_HOST": f"unix://{SOCKET}",
    "TESTCONTAINERS_RYUK_DISABLED": "true",
    "TESTCONTAINERS_CHECKS_DISABLE": "true",
    "TESTCONTAINERS_CONNECTION_MODE": "docker_host",
    "TESTCONTAINERS_HOST_OVERRIDE": "127.0.0.1",
}
VARIANTS = {"go": ["cluster-id"], "java": ["confluent", "older-kraft", "older-zookeeper"], "python": ["zookeeper"]}


@pytest.fixture(scope="module")
def podman(tmp_path_factory):
    """Returns the command of a Podman 5 that has the image and serves SOCKET."""
    folder = tmp_path_factory.mktemp("podman")
    (folder / "containers.conf").write_text(SETTINGS)
    store = ["--root", folder / "store", "--runroot", "/run/podman-5", "--network-config-dir", folder / "networks"]
    command = ["env", f"CONTAINERS_CONF={folder}/containers.conf", PODMAN / "bin/podman", *store]
    run(*command, "load", "--input", artifact("image"))
    with subprocess.Popen([*command, "system", "service", "--time=0", VARIABLES["DOCKER_HOST"]]) as service:
        try:
            until("Podman's socket", SOCKET.exists)
            yield command
        finally:
            service.terminate()
    attempt(*command, "rmi", "--all", "--force")


@pytest.fixture
def socket(podman):
    """Prints the logs of the containers that a failed test leaves behind, and removes them."""
    yield
    for container in run(*podman, "ps", "--all", "--quiet").split():
        log = attempt(*podman, "logs", container)
        print(log.stdout, log.stderr)
    run(*podman, "rm", "--all", "--force", "--volumes", "--time", "0")


@contextlib.contextmanager
def started(language, variant, folder):
    """Yields the address that the module gives to its user."""
    command, pipe = ["timeout", "300", *PROGRAMS[language], variant], subprocess.PIPE
    with subprocess.Popen(command, cwd=folder, env=os.environ | VARIABLES, stdin=pipe, stdout=pipe, text=True) as it:
        try:
            address = it.stdout.readline().strip()
            assert address, f"the program ended with {it.wait()}"
            yield address
        except BaseException:
            it.terminate()
            raise
    assert it.returncode == 0


@pytest.mark.parametrize("language", PROGRAMS)
def test_the_manuals_line_starts_a_broker(socket, language, tmp_path):
    page = (ROOT / "docs/guides/install/containers.md").read_text()
    (line,) = re.findall(rf"^\| {language} \|.*`(.*{TAG}.*)` \|$", page, re.MULTILINE | re.IGNORECASE)
    (source,) = (ROOT / "proof/systems/deploy/modules" / language).glob("[sS]tart.*")
    # rustfmt puts each call of a chain on a line of its own.
    joined = re.sub(r"\n +\.", ".", source.read_text())
    assert line.replace(f'"{IMAGE}"', "image").replace(f'"{TAG}"', "tag") in joined
    with started(language, "manual", tmp_path) as address:
        round_trip({"bootstrap.servers": address})


@pytest.mark.parametrize(("language", "variant"), [(name, it) for name, all in VARIANTS.items() for it in all])
def test_another_mode_of_a_module_starts_a_broker(socket, language, variant, tmp_path):
    with started(language, variant, tmp_path) as address:
        round_trip({"bootstrap.servers": address})


def test_nodes_module_adds_its_scram_user(socket, tmp_path):
    subject = ["-subj", "/CN=test", "-addext", "subjectAltName=IP:127.0.0.1"]
    run(
        "openssl",
        "req",
        "-x509",
        "-newkey",
        "rsa:2048",
        "-nodes",
        "-keyout",
        "key",
        "-out",
        "crt",
        *subject,
        cwd=tmp_path,
    )
    store = ["-out", "server.pfx", "-passout", "pass:store-secret"]
    run("openssl", "pkcs12", "-export", "-inkey", "key", "-in", "crt", *store, cwd=tmp_path)
    login = {"sasl.mechanism": "SCRAM-SHA-512", "sasl.username": "app", "sasl.password": "app-secret"}
    tls = {"security.protocol": "SASL_SSL", "ssl.ca.location": str(tmp_path / "crt")}
    with started("node", "scram", tmp_path) as address:
        round_trip({"bootstrap.servers": address} | login | tls)


DOTNET = {
    "KAFKA_LISTENERS": "PLAINTEXT://:9092,BROKER://:9093,CONTROLLER://:9094",
    "KAFKA_LISTENER_SECURITY_PROTOCOL_MAP": "BROKER:PLAINTEXT,CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT",
    "KAFKA_INTER_BROKER_LISTENER_NAME": "BROKER",
    "KAFKA_BROKER_ID": 1,
    "KAFKA_NODE_ID": 1,
    "KAFKA_CONTROLLER_QUORUM_VOTERS": "1@localhost:9094",
    "KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR": 1,
    "KAFKA_OFFSETS_TOPIC_NUM_PARTITIONS": 1,
    "KAFKA_TRANSACTION_STATE_LOG_REPLICATION_FACTOR": 1,
    "KAFKA_TRANSACTION_STATE_LOG_MIN_ISR": 1,
    "KAFKA_LOG_FLUSH_INTERVAL_MESSAGES": 2**63 - 1,
    "KAFKA_GROUP_INITIAL_REBALANCE_DELAY_MS": 0,
    "CLUSTER_ID": "4L6g3nShT-eMCtK--X86sw",
}
# The further variables of each vendor, the end of its start script, and the pattern that it waits for.
DOTNET_VENDORS = {
    "apache": (
        {"KAFKA_CONTROLLER_LISTENER_NAMES": "CONTROLLER", "KAFKA_PROCESS_ROLES": "broker,controller"},
        "exec /etc/kafka/docker/run",
        "Transitioning from RECOVERY to RUNNING",
    ),
    "confluent": (
        {"KAFKA_ZOOKEEPER_CONNECT": "localhost:2181"},
        "echo >/etc/confluent/docker/ensure; zookeeper-server-start zk.properties & exec /etc/confluent/docker/run",
        r"\[KafkaServer id=\d+\] started",
    ),
}


@pytest.mark.parametrize("vendor", DOTNET_VENDORS)
def test_the_variables_of_dotnets_module_start_a_broker(service, image, vendor):
    own, script, ready = DOTNET_VENDORS[vendor]
    advertise = "export KAFKA_ADVERTISED_LISTENERS=PLAINTEXT://kafka:9092,BROKER://$(hostname -i):9093,"
    command = ["sh", "-c", f"{advertise}; {script}"]
    kafka = service("kafka", DOTNET | own, "data:/var/lib/kafka/data", IMAGE, command, is_closed=False)
    kafka.start()
    until("the ready phrase", lambda: re.search(ready, kafka.log.read_text()))
    round_trip({"bootstrap.servers": "kafka"})
