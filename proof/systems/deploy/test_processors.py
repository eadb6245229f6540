"""The artifacts of each processor that the folder has. Those of another one than this machine's run under QEMU."""

import contextlib
import io
import json
import platform
import random
import re
import socket
import subprocess
import tarfile
import zipfile

import pytest
from confluent_kafka import Producer
from load import read, round_trip
from programs import ARTIFACTS, DEBIAN, ROOT, artifact, refusal, run, until

ELF_MACHINES = {"x86_64": "Advanced Micro Devices X86-64", "aarch64": "AArch64"}
# Kernels for arm64 have pages of up to 64 KiB.
PAGE_BYTES = {"x86_64": 4096, "aarch64": 65536}
CODECS = {"none": 0, "gzip": 1, "snappy": 2, "lz4": 3, "zstd": 4}
CLIENT = {"bootstrap.servers": "127.0.0.1:9092"}


@pytest.fixture(scope="module", params=DEBIAN)
def processor(request):
    if not list(ARTIFACTS.glob(f"*{request.param}*")):
        pytest.skip(f"{ARTIFACTS} has no artifact for {request.param}; `deploy/release.py --arch` makes them")
    return request.param


@pytest.fixture(scope="module")
def binary(processor, tmp_path_factory):
    folder = tmp_path_factory.mktemp(processor)
    run("tar", "-xzf", artifact("archive", processor), "--strip-components=1", "-C", folder)
    return folder / "bin/klamm"


@pytest.fixture(scope="module")
def program(processor, binary):
    """The command that runs the binary."""
    return [binary] if processor == platform.machine() else [f"qemu-{processor}", binary]


def member(archive, name):
    with tarfile.open(fileobj=io.BytesIO(archive)) as files:
        return files.extractfile(name).read()


def printed(*command):
    return subprocess.run(command, check=True, stdout=subprocess.PIPE).stdout


def elf_machine(path):
    return re.search(r"Machine: +(.*)", run("readelf", "--file-header", path))[1]


def test_the_binary_is_static_and_stripped(processor, binary):
    assert elf_machine(binary) == ELF_MACHINES[processor]
    described = run("readelf", "--wide", "--segments", "--dynamic", "--sections", binary)
    assert not re.search(r"INTERP|\(NEEDED\)|\.symtab", described)
    alignments = re.findall(r"^ +LOAD .* (0x\w+)$", described, re.MULTILINE)
    assert min(int(it, 16) for it in alignments) >= PAGE_BYTES[processor]


def test_the_deb_names_its_processor(processor, binary):
    deb = artifact("deb", processor)
    fields = run("dpkg-deb", "--field", deb, "Architecture", "Depends")
    assert fields == f"Architecture: {DEBIAN[processor]}\nDepends: passwd\n"
    assert member(printed("dpkg-deb", "--fsys-tarfile", deb), "./usr/bin/klamm") == binary.read_bytes()


def test_the_rpm_names_its_processor(processor, binary):
    rpm = artifact("rpm", processor)
    assert run("rpm", "--query", "--package", "--queryformat=%{OS} %{ARCH}", rpm) == f"linux {processor}"
    assert member(printed("sh", "-c", 'rpm2archive -n - <"$0"', rpm), "./usr/bin/klamm") == binary.read_bytes()


def test_the_wheel_names_its_processor(processor, binary):
    with zipfile.ZipFile(artifact("wheel", processor)) as wheel:
        (description,) = (wheel.read(name).decode() for name in wheel.namelist() if name.endswith("/WHEEL"))
        tags = [f"py3-none-{family}_{processor}" for family in ["manylinux_2_17", "musllinux_1_1"]]
        assert re.findall("Tag: (.*)", description) == tags
        assert wheel.read("klamm/bin/klamm") == binary.read_bytes()


def test_the_npm_package_names_its_processor(processor, binary):
    package = artifact("npm", processor).read_bytes()
    manifest = json.loads(member(package, "package/package.json"))
    assert (manifest["os"], manifest["cpu"]) == (["linux"], [DEBIAN[processor].replace("amd", "x")])
    assert member(package, "package/bin/klamm") == binary.read_bytes()


def test_the_image_has_only_programs_of_its_processor(processor, binary, tmp_path):
    image = artifact("image", processor).read_bytes()
    tags = json.loads(member(image, "manifest.json"))
    assert {json.loads(member(image, tag["Config"]))["architecture"] for tag in tags} == {DEBIAN[processor]}
    for layer in tags[0]["Layers"]:
        subprocess.run(["tar", "-xz", "-C", tmp_path], input=member(image, layer), check=True)
    assert (tmp_path / "usr/bin/klamm").read_bytes() == binary.read_bytes()
    files = [path for path in tmp_path.rglob("*") if not path.is_symlink() and path.is_file()]
    assert {elf_machine(it) for it in files if it.read_bytes()[:4] == b"\x7fELF"} == {ELF_MACHINES[processor]}
    # QEMU looks for the loader and the libraries in the image first.
    emulator, programs = [f"qemu-{processor}", "-L", tmp_path], tmp_path / "usr/bin"
    assert run(*emulator, programs / "sh", "-c", "echo $HOSTTYPE") == f"{processor}\n"
    assert run(*emulator, programs / "seq", 2) == "1\n2\n"
    assert "usage: nc" in refusal(*emulator, programs / "nc")


@contextlib.contextmanager
def node(program, data):
    settings = ["--config", ROOT / "proof/systems/deploy/broker.properties", "--data", data]
    with subprocess.Popen([*program, "start", *settings]) as process:
        try:
            until("the node", lambda: process.poll() is not None or is_listening())
            until("a healthy node", lambda: process.poll() is not None or run(*program, "cluster", "health"))
            assert process.poll() is None
            yield
        finally:
            process.terminate()
    assert process.returncode == 0


def is_listening():
    with socket.socket() as connection:
        return connection.connect_ex(("127.0.0.1", 9092)) == 0


def test_the_binary_serves_each_codec_and_checks_checksums(program, tmp_path):
    """librdkafka judges both directions. The lengths cross the steps in which processors compute a CRC."""
    lengths, letters = [*range(1, 70), 255, 1023, 4097, 24577, 100_001], random.Random(1)
    values = ["".join(letters.choices("abcd", k=length)) for length in lengths]
    lines, checking = "".join(f"{value}\n" for value in values), CLIENT | {"check.crcs": True}
    with node(program, tmp_path):
        round_trip(CLIENT)
        run(*program, "topic", "create", *CODECS)
        for codec in CODECS:
            producer = Producer(CLIENT | {"compression.type": codec, "linger.ms": 200})
            for value in values:
                producer.produce(codec, value)
                if codec == "none":
                    producer.flush(60)
            assert producer.flush(60) == 0
            run(*program, "produce", codec, "--compression", codec, input=lines)
    with node(program, tmp_path):
        for codec in CODECS:
            assert read(checking, codec, 1) == [values * 2]
        said = run(*program, "consume", *CODECS, "--until-end")
        assert sorted(said.split()) == sorted(values * 2 * len(CODECS))

    segments = {codec: tmp_path / f"{codec}-0/{0:020}.log" for codec in CODECS}
    assert {codec: max(codecs_of(file.read_bytes())) for codec, file in segments.items()} == CODECS
    run(*program, "log", "dump", "--verify", *segments.values())
    segments["none"].write_bytes(segments["none"].read_bytes().replace(values[-1].encode(), b"e" * lengths[-1]))
    assert re.search("checksum|crc", refusal(*program, "log", "dump", "--verify", segments["none"]), re.IGNORECASE)


def codecs_of(segment):
    """Yields the codec of each batch, from the low bits of its attributes."""
    while segment:
        yield segment[22] & 7
        segment = segment[12 + int.from_bytes(segment[8:12], "big") :]
