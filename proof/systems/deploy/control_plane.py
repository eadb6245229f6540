"""Kubernetes' own etcd, API server, controllers and scheduler on loopback, with three machines in three zones."""

import http.client
import json
import secrets
import ssl
import subprocess

from containers import GATEWAY
from programs import run, until

PORT = 23843
CONTROLLERS = "statefulset,deployment,replicaset,job,serviceaccount,persistentvolume-binder,disruption"
ZONES = ["north", "east", "west"]
VOLUMES = 24


class ControlPlane:
    def __init__(self, folder):
        self.folder, self.token, self.processes = folder, secrets.token_hex(), []
        self.config = folder / "kubeconfig"
        # The server makes its own certificate, and only this test can reach it.
        cluster = {"server": f"https://127.0.0.1:{PORT}", "insecure-skip-tls-verify": True}
        self.tls = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        self.tls.check_hostname, self.tls.verify_mode = False, ssl.CERT_NONE
        config = {
            "clusters": [{"name": "test", "cluster": cluster}],
            "users": [{"name": "test", "user": {"token": self.token}}],
            "contexts": [{"name": "test", "context": {"cluster": "test", "user": "test"}}],
            "current-context": "test",
        }
        self.config.write_text(json.dumps({"apiVersion": "v1", "kind": "Config"} | config))
        self.config.chmod(0o600)

    def start(self):
        (self.folder / "tokens").write_text(f"{self.token},admin,admin,system:masters\n")
        key, etcd, peer = self.folder / "key", "http://127.0.0.1:23879", "http://127.0.0.1:23880"
        run("openssl", "genrsa", "-out", key, 2048)
        urls = [f"--listen-client-urls={etcd}", f"--advertise-client-urls={etcd}", f"--listen-peer-urls={peer}"]
        self.launch("etcd", "--data-dir=etcd", "--unsafe-no-fsync", *urls)
        self.launch(
            "kube-apiserver",
            f"--etcd-servers={etcd}",
            f"--secure-port={PORT}",
            "--bind-address=127.0.0.1",
            "--advertise-address=127.0.0.1",
            "--endpoint-reconciler-type=none",
            "--service-cluster-ip-range=10.98.0.0/24",
            "--cert-dir=certificates",
            "--token-auth-file=tokens",
            "--authorization-mode=RBAC",
            "--service-account-issuer=test",
            f"--service-account-key-file={key}",
            f"--service-account-signing-key-file={key}",
            "--disable-admission-plugins=TaintNodesByCondition,StorageObjectInUseProtection",
            "--feature-gates=PodTopologyLabelsAdmission=true",
        )
        until("the API server", lambda: self.call("GET", "/readyz")[0] == 200)
        alone = [f"--kubeconfig={self.config}", "--leader-elect=false", "--secure-port=0"]
        self.launch("kube-controller-manager", f"--controllers={CONTROLLERS}", *alone)
        # On a busy machine, the scheduler can set a new pod aside as "not found". By default it retries that pod
        # after five minutes, which is too late for Helm.
        self.launch("kube-scheduler", "--pod-max-in-unschedulable-pods-duration=5s", *alone)
        self.add_machines()
        for kind in ["PodMonitor", "PrometheusRule"]:
            self.define(kind)

    def launch(self, program, *flags):
        with (self.folder / f"{program}.log").open("w") as log:
            self.processes.append(subprocess.Popen([program, *flags], cwd=self.folder, stdout=log, stderr=log))

    def add_machines(self):
        room = {"cpu": "64", "memory": "64Gi", "pods": "100"}
        for zone in ZONES:
            labels = {"topology.kubernetes.io/zone": zone, "kubernetes.io/hostname": zone}
            status = {"capacity": room, "addresses": [{"type": "InternalIP", "address": GATEWAY}]}
            self.create("/api/v1/nodes", {"metadata": {"name": zone, "labels": labels}, "status": status})
        self.add_volumes()

    def add_volumes(self) -> None:
        """Makes VOLUMES volumes free. One that was claimed keeps its data, and is never given out again."""
        volumes = self.get("/api/v1/persistentvolumes")["items"]
        claimed = sum("claimRef" in volume["spec"] for volume in volumes)
        for number in range(len(volumes), claimed + VOLUMES):
            place = {"path": str(self.folder / f"volume-{number}")}
            spec = {"capacity": {"storage": "20Gi"}, "accessModes": ["ReadWriteOnce"], "hostPath": place}
            self.create("/api/v1/persistentvolumes", {"metadata": {"name": f"volume-{number}"}, "spec": spec})

    def define(self, kind):
        """Defines a kind of the Prometheus operator, without its schema."""
        plural, group = f"{kind.lower()}s", "monitoring.coreos.com"
        schema = {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": True}}
        versions = [{"name": "v1", "served": True, "storage": True, "schema": schema}]
        spec = {"group": group, "scope": "Namespaced", "names": {"kind": kind, "plural": plural}, "versions": versions}
        definition = {"metadata": {"name": f"{plural}.{group}"}, "spec": spec}
        self.create("/apis/apiextensions.k8s.io/v1/customresourcedefinitions", definition)

    def call(self, method, path, body=None):
        """Returns the status and the body of the answer, or 0 while the server does not listen."""
        kind = "application/merge-patch+json" if method == "PATCH" else "application/json"
        connection = http.client.HTTPSConnection("127.0.0.1", PORT, context=self.tls, timeout=60)
        try:
            headers = {"Authorization": f"Bearer {self.token}", "Content-Type": kind}
            connection.request(method, path, body and json.dumps(body), headers)
            answer = connection.getresponse()
            return answer.status, answer.read()
        except ConnectionError:
            return 0, b""
        finally:
            connection.close()

    def get(self, path):
        status, body = self.call("GET", path)
        assert status == 200, body
        return json.loads(body)

    def create(self, path, item):
        status, body = self.call("POST", path, item)
        assert status == 201, body

    def stop(self):
        for process in self.processes:
            process.kill()
            process.wait()
