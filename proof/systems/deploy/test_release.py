"""The files that describe a release, and the workflow that makes one."""

import re
import sys

import pytest
from programs import ARTIFACTS, ROOT, artifact, refusal, run

PRINT_GLIBC = """
import pathlib, sys
from artifacts import release

print(release.Binary.read(pathlib.Path(sys.argv[1])).glibc)
"""


def test_the_checksums_cover_every_artifact():
    checked = re.findall(r"^(.*): OK$", run("sha256sum", "--check", "SHA256SUMS", cwd=ARTIFACTS), re.MULTILINE)
    assert sorted([*checked, "SHA256SUMS"]) == sorted(path.name for path in ARTIFACTS.iterdir())


def test_the_list_has_the_linked_crates_with_their_licences():
    rows = [line.split("\t") for line in artifact("dependencies").read_text().splitlines()]
    licences = {name: licence for name, _, licence, _ in rows}
    assert licences["tokio"] == "MIT" and "parquet" in licences and all(licences.values())
    assert "proptest" not in licences and "klamm-broker" not in licences


def test_a_file_that_is_no_binary_is_refused(tmp_path):
    said = refusal(ROOT / "deploy/release.py", "archive", "--binary", ROOT / "README.md", "--out", tmp_path)
    assert "is no program for Linux or macOS" in said


@pytest.mark.parametrize(("flags", "glibc"), [([], "2.34"), (["-Wl,-z,pack-relative-relocs"], "2.36")])
def test_packed_relocations_need_a_newer_glibc(tmp_path, flags, glibc):
    source, program = tmp_path / "empty.c", tmp_path / "empty"
    source.write_text("int main(void) { return 0; }")
    run("cc", "-fPIE", "-pie", *flags, source, "-o", program)
    assert run(sys.executable, "-c", PRINT_GLIBC, program, cwd=ROOT / "deploy").strip() == glibc


def test_the_workflow_is_valid():
    run("actionlint", *(ROOT / ".github/workflows").iterdir(), cwd=ROOT)
