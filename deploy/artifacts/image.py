"""The container image, as one file that `docker load`, `podman load` and containerd read.

It is written without a container engine, so any machine makes it for any processor. The file has the same layers
under each of TAGS.
"""

import hashlib
import json
import time
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from . import base, files, scripts, strimzi
from .files import File, Folder, Tree, below
from .release import SUMMARY, Binary, Release

NAME = "localhost/klamm"
USER = 1000
SECOND_NS = 10**9
OCI = "application/vnd.oci.image"


@dataclass(frozen=True)
class Tag:
    name: str
    user: int = USER
    working_folder: str = "/"
    has_health_check: bool = True


TAGS = [
    Tag("{version}"),
    # Bitnami's volumes belong to another user than Apache's and Confluent's.
    Tag("{version}-bitnami", user=1001),
    # Some modules of Testcontainers read a version of Confluent's image in the tag. They write into the working
    # folder, and Node's would wait for a health check, which Podman runs only under systemd.
    Tag("8.0.0", working_folder="/home/appuser", has_health_check=False),
]

# A new volume takes its owner from the folder that it is mounted on. Both users are in group 0.
WRITABLE = [
    "bitnami/kafka",
    "bitnami/kafka/config",
    "bitnami/kafka/data",
    "etc/confluent/docker",
    "etc/kafka",
    "etc/kafka/secrets",
    "home/appuser",
    "mnt/shared/config",
    "opt/bitnami/kafka/config",
    "opt/bitnami/kafka/config/certs",
    "opt/kafka",
    "opt/kafka/config",
    "tmp/kafka-logs",
    "tmp/kraft-combined-logs",
    "var/lib/kafka",
    "var/lib/kafka/data",
]
HEALTH_CHECK = {
    "Test": ["CMD", "klamm", "container", "health"],
    "Interval": 5 * SECOND_NS,
    "Timeout": 5 * SECOND_NS,
    "StartPeriod": 300 * SECOND_NS,
    "Retries": 3,
}
ACCOUNTS = {
    "etc/passwd": "root:x:0:0::/:/bin/bash\nappuser:x:1000:0::/home/appuser:/bin/bash\nkafka:x:1001:0::/:/bin/bash\n",
    "etc/group": "root:x:0:\nappuser:x:1000:appuser\n",
    "etc/nsswitch.conf": "hosts: files dns\n",
}


def image(release: Release, binary: Binary) -> Path:
    blobs = Blobs()
    plain = [files.tar(tree, release.time) for tree in (system(release, binary), klamm(release, binary))]
    layers = [blobs.add(f"{OCI}.layer.v1.tar+gzip", files.compressed(layer, release.level)) for layer in plain]
    for_oci, for_docker = [], []
    for kind in TAGS:
        tag = kind.name.format(version=release.version)
        config = blobs.add(f"{OCI}.config.v1+json", encoded(configuration(release, binary, kind, plain)))
        manifest = {"schemaVersion": 2, "mediaType": f"{OCI}.manifest.v1+json", "config": config, "layers": layers}
        names = {"io.containerd.image.name": f"{NAME}:{tag}", "org.opencontainers.image.ref.name": tag}
        for_oci.append(blobs.add(f"{OCI}.manifest.v1+json", encoded(manifest)) | {"annotations": names})
        for_docker.append({"Config": place(config), "RepoTags": [f"{NAME}:{tag}"], "Layers": list(map(place, layers))})
    indexes: Tree = {
        "oci-layout": File(encoded({"imageLayoutVersion": "1.0.0"})),
        "index.json": File(encoded({"schemaVersion": 2, "mediaType": f"{OCI}.index.v1+json", "manifests": for_oci})),
        "manifest.json": File(encoded(for_docker)),
    }
    path = release.out / f"klamm-{release.version}-image-{binary.architecture}.tar"
    path.write_bytes(files.tar(blobs.tree | indexes, release.time))
    return path


def system(release: Release, binary: Binary) -> Tree:
    tree = base.tree(binary.debian_architecture, release.work)
    tree |= {path: File.of_text(text) for path, text in ACCOUNTS.items()}
    return tree | {path: Folder(0o775, USER) for path in WRITABLE} | {"tmp": Folder(0o1777)}


def klamm(release: Release, binary: Binary) -> Tree:
    """Returns the binary, and the scripts that call it."""
    tree = scripts.tree(release.klamm("container", "links").split(), USER) | strimzi.tree()
    tree |= {"usr/bin/klamm": binary.file} | below("usr/share/doc/klamm", release.notices)
    # A layer names the parents of its files again, and would give them back to root.
    return tree | {path: Folder(0o775, USER) for path in files.with_parents(tree) if path in WRITABLE}


def configuration(release: Release, binary: Binary, tag: Tag, layers: list[bytes]) -> dict[str, Any]:
    created = time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(release.time))
    labels = {
        "title": "klamm",
        "description": SUMMARY,
        "version": release.version,
        "licenses": "Apache-2.0 AND GPL-3.0-or-later AND GPL-2.0-only AND LGPL-2.1-or-later AND MPL-2.0",
    }
    return {
        "architecture": binary.debian_architecture,
        "os": "linux",
        "created": created,
        "rootfs": {"type": "layers", "diff_ids": list(map(digest, layers))},
        "history": [{"created": created, "created_by": "deploy/release.py"} for _ in layers],
        "config": {
            "User": f"{tag.user}:0",
            "Env": [
                "PATH=/usr/local/bin:/usr/bin:/opt/kafka/bin:/opt/bitnami/kafka/bin",
                "KLAMM_HEALTH_SOCKET=/dev/shm/klamm.health",
            ],
            # There is no entry point, so that a compose file's `command` replaces all of it, as in Kafka's images.
            "Cmd": ["klamm", "container", "start"],
            "WorkingDir": tag.working_folder,
            "ExposedPorts": {"9092/tcp": {}},
            # A volume at /bitnami/kafka would hide the data of a compose file that mounts /bitnami.
            "Volumes": {"/var/lib/kafka/data": {}},
            **({"Healthcheck": HEALTH_CHECK} if tag.has_health_check else {}),
            "Labels": {f"org.opencontainers.image.{name}": value for name, value in labels.items()},
        },
    }


class Blobs:
    """The files of an image that are named by their content."""

    def __init__(self) -> None:
        self.tree: Tree = {}

    def add(self, media_type: str, content: bytes) -> dict[str, Any]:
        descriptor = {"mediaType": media_type, "digest": digest(content), "size": len(content)}
        self.tree[place(descriptor)] = File(content)
        return descriptor


def place(descriptor: dict[str, Any]) -> str:
    return f"blobs/{descriptor['digest'].replace(':', '/')}"


def digest(content: bytes) -> str:
    return f"sha256:{hashlib.sha256(content).hexdigest()}"


def encoded(value: object) -> bytes:
    return json.dumps(value, separators=(",", ":")).encode()
