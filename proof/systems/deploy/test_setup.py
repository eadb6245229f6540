"""The guide to a production cluster, followed on four machines whose systemd runs the generated units."""

import os
import shlex
import ssl
import urllib.parse
import urllib.request

from load import Load
from programs import artifact, refusal, run, until

SERVICES = {"klamm-registry": 0, "klamm-connect": 1, "klamm-console": 2, "klamm-backup": 2}


class Administrator:
    """Calling it runs a script on the administrator's computer, where `ssh` leads to the machines."""

    def __init__(self, klamm, engine, folder):
        self.folder, podman = folder, shlex.join(map(str, engine.command))
        self.prelude = f'ssh() {{ {podman} exec --interactive "$@"; }}\n'
        self.variables = {**os.environ, "PATH": f"{klamm.parent}:{os.environ['PATH']}", "HOME": str(folder)}

    def __call__(self, script, outcome=run):
        script = (self.prelude + script).replace("kafka-", "machine-")
        # A command before `&&` would otherwise fail unnoticed.
        script = script.replace(" && install_all", "; install_all")
        return outcome("bash", "-euo", "pipefail", "-c", script, cwd=self.folder, env=self.variables, input="")

    def application(self):
        return {
            "bootstrap.servers": "machine-1:9092,machine-2:9092,machine-3:9092",
            "security.protocol": "SASL_SSL",
            "ssl.ca.location": str(self.folder / "prod/ca.pem"),
            "sasl.mechanism": "SCRAM-SHA-512",
            "sasl.username": "shop",
            "sasl.password": (self.folder / "shop.password").read_text().strip(),
        }

    def console_page(self, path):
        trust = ssl.create_default_context(cafile=self.folder / "prod/ca.pem")
        handlers = urllib.request.HTTPSHandler(context=trust), urllib.request.HTTPCookieProcessor()
        browser, site = urllib.request.build_opener(*handlers), "https://machine-3:8080"
        browser.addheaders.append(("Origin", site))
        password = (self.folder / "prod/secrets/admin.password").read_text().strip()
        fields = {"user": "admin", "password": password, "mechanism": "SCRAM-SHA-512"}
        browser.open(f"{site}/login", urllib.parse.urlencode(fields).encode())
        return browser.open(site + path).read().decode()


def check_services(admin, name):
    """Makes a change through each service, and finds it through the console."""
    admin(f"""echo '"string"' > schema.avsc; klamm schema register {name}-value schema.avsc""")
    settings = f"-s name={name} -s connector.class=FileStreamSink -s topics=orders"
    settings += f" -s file=/var/lib/klamm-connect/{name} -s value.converter=StringConverter"
    admin(f"klamm connect create {settings}")
    until("the connector's file", lambda: admin(f"ssh kafka-2 head -c 1 /var/lib/klamm-connect/{name}"))
    assert name in admin.console_page("/schemas") and name in admin.console_page("/connectors")
    admin(f"klamm connect delete {name} --yes")


def process_ids(nodes):
    return [node("systemctl show --value --property MainPID 'klamm*'") for node in nodes]


def test_the_manuals_cluster_is_set_up_grown_repaired_and_gets_a_new_ca(machines, engine, klamm, blocks, tmp_path):
    init, install, wait, onboard, add, replace, renew, add_ca, switch_ca = blocks
    nodes, admin = machines(4), Administrator(klamm, engine, tmp_path)
    for node in nodes:
        node(f"dpkg --install dist/{artifact('deb').name}")

    admin(init + install + wait + onboard)
    admin.prelude += "export KLAMM_PROFILE=prod\n" + renew[: renew.index("klamm cluster init")]
    admin("klamm acl add --allow connect --operation read --topic orders")
    # The audit of the load reads in a group of its own.
    admin("klamm acl add --allow shop --operation read --group audit")
    until("the registry", lambda: admin("klamm schema list") is not None)
    until("the worker", lambda: admin("klamm connect list") is not None)

    for unit, index in SERVICES.items():
        assert nodes[index](f"systemctl is-enabled {unit}") == "enabled\n"
        assert "denied" in nodes[index](f"runuser -u {unit} -- cat /etc/klamm/node/key-store.pem", refusal)

    # librdkafka reads its trust store only when it starts, so the load begins with both CAs. The fourth machine is not
    # in the plan yet.
    admin(add_ca.replace("&& install_all", "") + install)
    with Load(admin.application(), "orders") as load:
        admin(add)
        load.goes_on()

        nodes[1]("systemctl stop klamm; find /var/lib/klamm/data -mindepth 1 -delete")
        assert "--new-disk" in admin(replace.replace(" --new-disk", ""), refusal)
        # The guide says to set --brokers to the number of brokers, and one has been added.
        admin(replace.replace("--brokers 3", "--brokers 4"))
        load.goes_on()

        before = process_ids(nodes)
        admin(renew)
        admin(switch_ca)
        check_services(admin, "rotated")
        assert process_ids(nodes) == before

        # New connections between the nodes use only the new CA.
        nodes[0]("systemctl restart klamm")
        admin("until klamm cluster health --brokers 4; do sleep 1; done")

    assert (tmp_path / "prod/ca.pem").read_text().count("BEGIN CERTIFICATE") == 1
    # The topic is newer than the CA, so the backup still reaches the cluster.
    admin("klamm topic create late")
    settings = (tmp_path / "prod/admin.properties").read_text() + "ssl.truststore.location=/etc/klamm/backup/ca.pem\n"
    nodes[2]("cat >admin.properties", input=settings)
    restore = "klamm restore --from /mnt/backup --topic late=copy --execute --command-config admin.properties"
    until("a restore point with that topic", lambda: nodes[2](restore), 180)
    assert " ok " in admin("klamm backup status")
