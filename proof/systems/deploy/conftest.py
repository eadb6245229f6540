"""The fixtures that several files of tests share. run.sh starts the tests."""

import os
import tarfile

import manual
import pytest
from charts import Cluster
from containers import Engine
from control_plane import ControlPlane
from machines import Machine
from programs import artifact
from services import Service
from terminal import Terminal

if not os.environ.get("KLAMM_ISOLATED"):
    pytest.exit("these tests change mounts and networks; start them with proof/systems/deploy/run.sh", 2)


@pytest.fixture(scope="session")
def klamm(tmp_path_factory):
    """The binary of the archive."""
    folder = tmp_path_factory.mktemp("archive")
    with tarfile.open(artifact("archive")) as archive:
        archive.extractall(folder)
    return next(folder.glob("*/bin/klamm"))


@pytest.fixture(scope="session")
def engine(tmp_path_factory):
    engine = Engine(tmp_path_factory.mktemp("engine"))
    yield engine
    engine.close()


@pytest.fixture(scope="session")
def image(engine):
    """The name of the loaded image."""
    archive = artifact("image")
    engine.podman("load", "--input", archive)
    return f"localhost/klamm:{archive.name.split('-')[1]}"


@pytest.fixture
def service(engine, tmp_path):
    """Makes services, and removes them and their volumes after the test."""
    log = tmp_path / "log"
    log.touch()
    yield lambda *description, **options: Service(engine, log, *description, **options)
    engine.podman("rm", "--all", "--force", "--time", "0")
    engine.podman("volume", "rm", "--all", "--force")
    print(log.read_text())


@pytest.fixture
def blocks(request):
    """The blocks of commands that manual.py gives to the test."""
    found = manual.blocks_of(f"proof/systems/deploy/{request.path.name}::{request.node.originalname}")
    assert found, "manual.py gives this test no block"
    return found


@pytest.fixture
def terminal(klamm, tmp_path):
    terminal = Terminal(tmp_path / "terminal", klamm)
    yield terminal
    terminal.close()


@pytest.fixture
def machines(engine, tmp_path):
    """Returns a function that starts so many machines."""
    started = []

    def start(count):
        for number in range(1, count + 1):
            started.append(Machine(engine, tmp_path / f"machine-{number}.log", f"machine-{number}"))
        return started

    yield start
    for machine in started:
        machine.close()


@pytest.fixture(scope="module")
def plane(tmp_path_factory):
    plane = ControlPlane(tmp_path_factory.mktemp("kubernetes"))
    try:
        plane.start()
        yield plane
    finally:
        plane.stop()


@pytest.fixture
def cluster(plane, engine, image, tmp_path, request):
    plane.add_volumes()
    cluster = Cluster(plane, engine, tmp_path, request.node.name.replace("_", "-")[:40].strip("-"))
    yield cluster
    restarted = [pod.name for pod in cluster.kubelet.pods.values() if pod.restarts and pod.is_node]
    cluster.kubelet.stop()
    for log in sorted(tmp_path.glob("*.log")):
        print(f"== {log.name}\n{log.read_text()}")
    assert not cluster.kubelet.faults and not restarted
