"""A release of the chart on the tests' control plane, and what the chart's tests share."""

import base64
import json
import os
import urllib.error
import urllib.request

import manual
import pytest
import yaml
from containers import GATEWAY
from kubelet import Kubelet
from programs import ROOT, artifact, run, until

# The commits of the charts that users may have installed.
RELEASED = {
    "0.1.0": "75f4ba5",
    "0.2.0-early": "2797435",
    "0.2.0": "a5de429",
    "0.3.0": "bd6e029",
    "0.4.0": "8778f38",
}
PASSWORDS = {"node": "n0de/+secret=\n", "admin": "adm1n@secret", "api": "api/%secret@", "shop": "shop secret"}


class Cluster:
    """A release called `klamm`."""

    def __init__(self, plane, engine, folder, namespace):
        self.plane, self.engine, self.folder, self.namespace = plane, engine, folder, namespace
        labels = {"pod-security.kubernetes.io/enforce": "restricted"}
        plane.create("/api/v1/namespaces", {"metadata": {"name": namespace, "labels": labels}})
        self.kubelet = Kubelet(plane, engine, folder, namespace)
        self.api, self.domain = self.kubelet.api, f"{namespace}.svc.cluster.local"
        self.values = {"minReadySeconds": 2, "settings": {"offsets.topic.num.partitions": 3}}

    def secret(self, name, texts):
        data = {key: base64.b64encode(text.encode()).decode() for key, text in texts.items()}
        self.plane.create(f"{self.api}/secrets", {"metadata": {"name": name}, "data": data})

    def change_secret(self, name, texts):
        data = {key: base64.b64encode(text.encode()).decode() for key, text in texts.items()}
        assert self.plane.call("PATCH", f"{self.api}/secrets/{name}", {"data": data})[0] == 200

    def helm(self, outcome, values, chart=None):
        (self.folder / "values.json").write_text(json.dumps(self.values | values))
        chart = chart or artifact("chart")
        return self.run_helm(outcome, "upgrade", "--install", "klamm", chart, "--values", self.folder / "values.json")

    def run_helm(self, outcome, *arguments):
        place = ["--kubeconfig", self.plane.config, "--namespace", self.namespace]
        return outcome("helm", *arguments, *place, env=os.environ | {"HOME": str(self.folder)})

    def apply(self, **values):
        """Installs or upgrades the release, and returns Helm's notes."""
        notes = self.helm(run, values)
        self.values |= values
        self.settle()
        return notes

    def uninstall(self):
        self.run_helm(run, "uninstall", "klamm")
        # The garbage collector does not run here.
        for pod in self.nodes():
            self.plane.call("DELETE", f"{self.api}/pods/{pod}")
        until("the pods' end", lambda: not self.nodes())

    def settle(self):
        until("the nodes' rollout", self.is_rolled_out, 400)
        until("a healthy cluster", lambda: self.klamm("cluster", "health", "--brokers", self.values.get("replicas", 3)))

    def is_rolled_out(self):
        if self.kubelet.faults:
            pytest.fail(self.kubelet.faults[0])
        sets = self.plane.get(f"/apis/apps/v1/namespaces/{self.namespace}/statefulsets")["items"]
        for nodes in sets:
            status, wanted = nodes["status"], nodes["spec"]["replicas"]
            counts = [status.get(name) for name in ["replicas", "updatedReplicas", "availableReplicas"]]
            if status.get("observedGeneration") != nodes["metadata"]["generation"] or counts != [wanted] * 3:
                return False
        return bool(sets)

    def klamm(self, *arguments):
        config = ["--command-config", "/run/klamm/client.properties"]
        return self.engine.podman("exec", "klamm-0", "klamm", *arguments, *config)

    def describe(self):
        return json.loads(self.klamm("cluster", "describe", "--json"))

    def voters(self):
        replicas = json.loads(self.klamm("quorum", "describe", "--json"))["replicas"]
        return {it["id"]: it["directory_id"] for it in replicas if it["role"] != "observer"}

    def nodes(self):
        return {pod.name: pod for pod in self.kubelet.running() if pod.is_node}

    def replace_volumes(self, pod, *disks):
        """Restarts a node with new volumes in place of these."""
        before = self.nodes()[pod]
        for disk in disks:
            assert self.plane.call("DELETE", f"{self.api}/persistentvolumeclaims/{disk}-{pod}")[0] == 200
        until("an eviction", lambda: self.evict(pod) == 201)
        until("a new pod", lambda: self.nodes().get(pod, before) is not before)
        self.settle()

    def evict(self, name):
        eviction = {"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": name}}
        return self.plane.call("POST", f"{self.api}/pods/{name}/eviction", eviction)[0]


def http(url, user=None, body=None, kind="application/json"):
    """Returns the status and the body of an answer, or 0 without one."""
    headers = {"Content-Type": kind}
    if user:
        headers["Authorization"] = "Basic " + base64.b64encode(f"{user}:{PASSWORDS[user]}".encode()).decode()
    try:
        with urllib.request.urlopen(urllib.request.Request(url, body and json.dumps(body).encode(), headers)) as answer:
            return answer.status, answer.read().decode()
    except urllib.error.HTTPError as error:
        return error.code, ""
    except OSError:
        return 0, ""


def certify(cluster, folder):
    """Writes tls.crt, tls.key and ca.crt, and returns a client's settings but for the administrator's password."""
    hosts = f"DNS:*.klamm-nodes.{cluster.domain},DNS:klamm.{cluster.domain},IP:{GATEWAY}"
    request = ["openssl", "req", "-x509", "-newkey", "rsa:2048", "-noenc"]
    run(*request, "-subj", "/CN=authority", "-keyout", "ca.key", "-out", "ca.crt", cwd=folder)
    issued = ["-CA", "ca.crt", "-CAkey", "ca.key", "-addext", f"subjectAltName={hosts}"]
    run(*request, *issued, "-subj", "/CN=node", "-keyout", "tls.key", "-out", "tls.crt", cwd=folder)
    return {
        "bootstrap.servers": f"klamm.{cluster.domain}:9092",
        "security.protocol": "SASL_SSL",
        "ssl.ca.location": str(folder / "ca.crt"),
        "sasl.mechanism": "SCRAM-SHA-512",
        "sasl.username": "admin",
    }


def secure(cluster):
    """Makes the secrets, and returns the settings of a client that logs in as the administrator."""
    folder = cluster.folder
    client = certify(cluster, folder)
    cluster.secret("tls", {name: (folder / name).read_text() for name in ["tls.crt", "tls.key", "ca.crt"]})
    cluster.secret("users", PASSWORDS)
    cluster.values |= {"tls": {"secretName": "tls"}, "auth": {"secretName": "users"}}
    return client | {"sasl.password": PASSWORDS["admin"]}


def released(version, folder):
    """Returns the folder of an earlier chart."""
    archive = folder / "released.tar"
    run("git", "archive", "--output", archive, RELEASED[version], "deploy/chart", "monitoring", cwd=ROOT)
    run("tar", "--extract", "--file", archive, "--directory", folder)
    return folder / "deploy/chart"


def example(key, word=""):
    """Returns the manual's block of YAML that has this key at its top, and this word anywhere."""
    blocks = (yaml.safe_load(block) for block in manual.blocks("guides/install/kubernetes.md", "yaml") if word in block)
    (found,) = (block for block in blocks if key in block)
    return found


def parent_chart(folder):
    """Returns the folder of the manual's chart that has Klamm's as a dependency."""
    parent = folder / "shop"
    (parent / "charts").mkdir(parents=True)
    (parent / "Chart.yaml").write_text(json.dumps(example("dependencies")))
    (parent / "values.yaml").write_text(json.dumps(example("klamm")))
    run("tar", "--extract", "--file", artifact("chart"), "--directory", parent / "charts")
    return parent
