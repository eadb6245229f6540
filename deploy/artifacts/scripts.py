"""The scripts of Kafka's images. They are no links to the binary, since users also run them with `bash` and `.`."""

from pathlib import PurePosixPath

from .files import File, Tree
from .release import DEPLOY

CONFLUENT = "etc/confluent/docker"
# Testcontainers starts this in the background, beside the broker.
NO_ZOOKEEPER = '#!/bin/bash\necho "klamm: this image has no ZooKeeper, and its node needs none" >&2\nexit 1\n'


def tree(paths: list[str], owner: int) -> Tree:
    """Returns a script for each path under which the binary acts as a tool, and the steps of Confluent's start."""
    scripts: Tree = {path.lstrip("/"): calling_klamm_as(PurePosixPath(path).name) for path in paths}
    # Apache's image has this entry point from its Java image, and compose files repeat it.
    scripts["__cacert_entrypoint.sh"] = calling_klamm_as("entrypoint.sh")
    for folder, name in [("usr/bin", "zookeeper-server-start"), ("opt/kafka/bin", "zookeeper-server-start.sh")]:
        scripts[f"{folder}/{name}"] = File(NO_ZOOKEEPER.encode(), 0o755)
    for source in (DEPLOY / "confluent").glob("*.sh"):
        # Testcontainers edits these as the image's user.
        scripts[f"{CONFLUENT}/{source.stem}"] = File(source.read_bytes(), 0o775, owner)
    return scripts


def of_kafka(paths: list[str]) -> Tree:
    """Returns the scripts of Kafka's own `bin` folder, by their names."""
    names = [path.name for path in map(PurePosixPath, paths) if path.is_relative_to("/opt/kafka/bin")]
    return {name: calling_klamm_as(name) for name in names}


def calling_klamm_as(name: str) -> File:
    return File(f'#!/bin/bash\nexec -a {name} /usr/bin/klamm "$@"\n'.encode(), 0o755)
