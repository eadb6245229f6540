"""The three zones with TLS, SCRAM and rights on every listener, and the store's credentials in a file."""

import json
from collections.abc import Mapping
from pathlib import Path
from urllib.parse import urlencode
from xml.etree import ElementTree

from harness.launcher import KLAMM, properties, run
from harness.servers import PASSWORD
from zones.cluster import IDS, Changes, Cluster, Zone

MECHANISM = "SCRAM-SHA-256"
USERS = ("node", "admin", "clerk")
KEYS = {"aws_access_key_id": "test", "aws_secret_access_key": PASSWORD}


def jaas(user: str) -> str:
    return f'org.apache.kafka.common.security.scram.ScramLoginModule required username="{user}" password="{PASSWORD}";'


class SecureCluster(Cluster):
    """Only `admin` is a super user."""

    def changes(self, zone: Zone) -> Changes:
        if zone.id == IDS[0]:
            run(KLAMM, "cert", "dev", self.work / "certs", *(f"--host={it.host}" for it in self.zones.values()))
            self.write_credentials(KEYS)
            self.login = ["--command-config", self.client_file("admin")]
        lines = (self.work / "certs/node.properties").read_text().splitlines()
        pairs = (line.partition("=") for line in lines if line.startswith("ssl."))
        settings: dict[str, object] = {name: value for name, _, value in pairs}
        settings |= {
            "listener.security.protocol.map": "CLIENTS:SASL_SSL,NODES:SASL_SSL,QUORUM:SASL_SSL",
            "sasl.enabled.mechanisms": MECHANISM,
            "sasl.mechanism.inter.broker.protocol": MECHANISM,
            "sasl.mechanism.controller.protocol": MECHANISM,
            "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
            "super.users": "User:admin",
            "klamm.remote.access.key.id": None,
            "klamm.remote.secret.access.key": None,
            "klamm.remote.credentials.file": self.work / "credentials",
        }
        for listener in ("clients", "nodes", "quorum"):
            settings[f"listener.name.{listener}.{MECHANISM.lower()}.sasl.jaas.config"] = jaas("node")
        return Changes(settings, [f"--add-scram={MECHANISM}=[name={user},password={PASSWORD}]" for user in USERS])

    def write_credentials(self, keys: Mapping[str, str]) -> None:
        properties(self.work / "credentials", keys)

    def keys_for(self, *actions: str) -> dict[str, str]:
        """Returns temporary credentials of the store that allow only these actions."""
        statement = {"Effect": "Allow", "Action": actions, "Resource": ["arn:aws:s3:::*"]}
        policy = json.dumps({"Version": "2012-10-17", "Statement": [statement]})
        form = urlencode({"Action": "AssumeRole", "Version": "2011-06-15", "Policy": policy})
        login = ["--aws-sigv4", "aws:amz:us-east-1:sts", f"-utest:{PASSWORD}"]
        answer = run("curl", "-fsS", "--noproxy", "*", *login, "-d", form, f"http://{self.store.address}/")
        tags = {"access_key_id": "AccessKeyId", "secret_access_key": "SecretAccessKey", "session_token": "SessionToken"}
        document = ElementTree.fromstring(answer)
        return {f"aws_{name}": document.findtext(f".//{{*}}{tag}", "") for name, tag in tags.items()}

    def client_file(self, user: str) -> Path:
        settings = {"security.protocol": "SASL_SSL", "sasl.mechanism": MECHANISM, "sasl.jaas.config": jaas(user)}
        trust = {"ssl.truststore.type": "PEM", "ssl.truststore.location": self.work / "certs/ca.pem"}
        return properties(self.work / f"{user}.properties", settings | trust)

    def librdkafka(self) -> dict[str, object]:
        """Returns the settings with which librdkafka logs in as `admin`."""
        login = {"sasl.mechanism": MECHANISM, "sasl.username": "admin", "sasl.password": PASSWORD}
        trust = {"ssl.ca.location": str(self.work / "certs/ca.pem")}
        return {"security.protocol": "SASL_SSL", "log_level": 0, **trust, **login}
