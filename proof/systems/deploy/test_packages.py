"""The .deb and the .rpm, installed in a minimal Debian whose systemd runs the unit with all its restrictions."""

import re

import pytest
from machines import configure
from programs import ROOT, artifact, refusal, run, until

# The commands that install a package, install it again over itself, and remove it. Debian's rpm knows no
# installed package, so it cannot check dependencies.
PACKAGES = {
    "deb": ("dpkg --install", "dpkg --install", "dpkg --purge klamm"),
    "rpm": ("rpm --nodeps -i", "rpm --nodeps --replacepkgs -U", "rpm -e klamm"),
}


@pytest.mark.parametrize("kind", PACKAGES)
def test_a_package_serves_records_and_keeps_them_when_it_goes(machines, kind):
    (machine,) = machines(1)
    install, upgrade, remove = PACKAGES[kind]
    file = f"dist/{artifact(kind).name}"
    machine(f"{install} {file}")
    assert machine("systemctl is-active klamm", refusal) == "inactive\n"
    assert machine("stat -c '%U:%G %a' /etc/klamm/server.properties") == "root:klamm 640\n"

    # The start returns only when the node is ready.
    machine("timeout 60 systemctl enable --now klamm; bash -c '</dev/tcp/127.0.0.1/9092'")
    machine("klamm topic create greetings; echo hello | klamm produce greetings")
    assert machine("klamm consume greetings --group readers --from-beginning --max-count 1") == "hello\n"
    assert "greetings-0" in machine("/usr/lib/klamm/bin/kafka-log-dirs.sh --describe --bootstrap-server 127.0.0.1:9092")
    process = machine("systemctl show klamm --value --property MainPID").strip()
    assert machine(f"stat -c %U /proc/{process}/") == "klamm\n"
    assert "Seccomp_filters:\t0" not in machine(f"cat /proc/{process}/status")
    machine("bash -c 'source /usr/share/bash-completion/completions/klamm; complete -p klamm'")

    machine(f"echo num.partitions=7 >>/etc/klamm/server.properties; {upgrade} {file}; systemctl reload klamm")
    assert machine("systemctl show klamm --value --property MainPID").strip() == process
    machine("systemctl restart klamm; klamm topic create seven")
    assert len(machine("klamm topic offsets seven").splitlines()) >= 8
    assert machine("klamm consume greetings --from-beginning --until-end") == "hello\n"

    machine(remove)
    machine("bash -c '</dev/tcp/127.0.0.1/9092'", refusal)
    machine("test ! -e /usr/bin/klamm; test -e /var/lib/klamm/data/.kafka_cleanshutdown")


def test_the_manuals_archive_is_unpacked(machines, blocks):
    (machine,) = machines(1)
    machine("".join(blocks))
    assert machine("klamm --version").startswith("klamm ")
    machine("source /usr/local/share/bash-completion/completions/klamm; complete -p klamm")


def test_the_manuals_service_greets(machines, blocks):
    (machine,) = machines(1)
    assert machine("".join(blocks)).splitlines()[-1] == "hello"
    assert machine("systemctl is-enabled klamm") == "enabled\n"


def test_the_manuals_node_of_a_cluster_is_formatted(machines, blocks):
    nodes = machines(3)
    for node in nodes:
        node(f"dpkg --install dist/{artifact('deb').name}")
    ids = configure(nodes)
    for node in nodes:
        node(ids + "".join(blocks))
    until("a healthy cluster", lambda: nodes[0](f"klamm cluster health --brokers 3 -b {nodes[0].address}:9092"))


def test_the_units_exposure_is_below_three():
    rating = run("systemd-analyze", "security", "--offline=true", ROOT / "deploy/packages/klamm.service")
    exposure = float(re.findall(r"Overall exposure level for klamm.service: ([\d.]+)", rating)[0])
    print("exposure", exposure)
    assert exposure < 3
