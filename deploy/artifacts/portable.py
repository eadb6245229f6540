"""The artifacts that need no packing program: the archive, the wheel, the npm package and the chart."""

import base64
import hashlib
import json
import re
import stat
import time
import zipfile
from pathlib import Path

from . import files
from .files import File, Tree, below
from .release import DEPLOY, SUMMARY, Binary, Release

TESTING = DEPLOY / "testing"


def archive(release: Release, binary: Binary) -> Path:
    """The binary, its completions and its licences, laid out as below /usr/local."""
    name = f"klamm-{release.version}-{binary.platform}"
    tree: Tree = {"bin/klamm": binary.file} | below("share", release.completions | below("doc/klamm", release.notices))
    return write_tar(release, f"{name}.tar.gz", below(name, tree))


def chart(release: Release) -> Path:
    description = (DEPLOY / "chart/Chart.yaml").read_text()
    versioned = re.sub(r"^(version|appVersion): .*", rf"\1: {release.version}", description, flags=re.MULTILINE)
    tree = files.read(DEPLOY / "chart") | {"Chart.yaml": File.of_text(versioned)}
    return write_tar(release, f"klamm-{release.version}-chart.tgz", below("klamm", tree))


def npm(release: Release, binary: Binary) -> Path:
    manifest = json.loads((TESTING / "npm/package.json").read_text()) | {
        "version": release.version,
        "os": ["darwin" if binary.system == "macos" else "linux"],
        "cpu": ["x64" if binary.architecture == "x86_64" else "arm64"],
    }
    tree = files.read(TESTING / "npm") | for_tests(binary) | release.notices
    tree["package.json"] = File.of_text(json.dumps(manifest, indent=2) + "\n")
    return write_tar(release, f"klamm-{release.version}-npm-{binary.platform}.tgz", below("package", tree))


def wheel(release: Release, binary: Binary) -> Path:
    platforms, info = wheel_platforms(binary), f"klamm-{release.version}.dist-info"
    tags = "".join(f"Tag: py3-none-{platform}\n" for platform in platforms)
    description: Tree = {
        "METADATA": File.of_text(
            f"Metadata-Version: 2.1\nName: klamm\nVersion: {release.version}\nSummary: {SUMMARY}\n"
            "License: Apache-2.0\nClassifier: Framework :: Pytest\nRequires-Python: >=3.14\n"
        ),
        "WHEEL": File.of_text(f"Wheel-Version: 1.0\nGenerator: klamm\nRoot-Is-Purelib: false\n{tags}"),
        "entry_points.txt": File.of_text(
            "[console_scripts]\nklamm = klamm.__main__:main\n\n[pytest11]\nklamm = klamm.pytest_plugin\n"
        ),
    }
    tree = files.read(TESTING / "python") | below("klamm", for_tests(binary))
    tree |= below(info, description | below("licenses", release.notices))
    contents = {name: entry for name, entry in sorted(tree.items(), reverse=True) if isinstance(entry, File)}
    contents[f"{info}/RECORD"] = File.of_text("".join(map(record, contents.items())) + f"{info}/RECORD,,\n")
    path = release.out / f"klamm-{release.version}-py3-none-{'.'.join(platforms)}.whl"
    with zipfile.ZipFile(path, "w") as packed:
        for name, file in contents.items():
            entry = zipfile.ZipInfo(name, time.gmtime(release.time)[:6])
            entry.external_attr = (stat.S_IFREG | file.mode) << 16
            packed.writestr(entry, file.content, zipfile.ZIP_DEFLATED, release.level)
    return path


def wheel_platforms(binary: Binary) -> list[str]:
    if binary.system == "macos":
        return [f"macosx_11_0_{binary.architecture.replace('aarch64', 'arm64')}"]
    families = ["manylinux_2_17", "musllinux_1_1"] if binary.is_static else ["linux"]
    return [f"{family}_{binary.architecture}" for family in families]


def record(entry: tuple[str, File]) -> str:
    name, file = entry
    digest = base64.urlsafe_b64encode(hashlib.sha256(file.content).digest()).rstrip(b"=").decode()
    return f"{name},sha256={digest},{len(file.content)}\n"


def for_tests(binary: Binary) -> Tree:
    """Returns the files that both test packages have."""
    return {"broker.sh": File.of_path(TESTING / "broker.sh"), "bin/klamm": binary.file}


def write_tar(release: Release, name: str, tree: Tree) -> Path:
    path = release.out / name
    path.write_bytes(files.compressed(files.tar(tree, release.time), release.level))
    return path
