"""Runs the pods of Strimzi: its operators, and the nodes that they make.

These pods need more of a kubelet than the chart's: several containers, probes that are commands, service accounts,
and a way to the API server. Services have their cluster addresses here, since the operator waits for their endpoints.
"""

import base64
import contextlib
import http.client
import json
import socket
import subprocess
import threading
import time
from pathlib import Path
from typing import Any

from containers import GATEWAY, Engine
from control_plane import PORT, ControlPlane
from kubelet import relay
from programs import attempt, run
from strimzi_images import MOUNTS, is_strimzis

Item = dict[str, Any]
Address = tuple[str, int]

SERVICES = "10.98.0.0/24"
API_SERVICE = ("10.98.0.1", 443)
RESTART_SECONDS = 3
# A starting container is asked more often than its spec says, so a rolling restart leaves the nodes less time.
FIRST_PROBE_SECONDS = 2


class Plane(ControlPlane):
    """The chart's control plane, with the further controllers that the operator waits for."""

    def launch(self, program: str, *flags: str) -> None:
        if program == "kube-controller-manager":
            flags += ("--controllers=endpoint,garbagecollector,root-ca-cert-publisher",)
            flags += ("--root-ca-file=certificates/apiserver.crt",)
        if program == "kube-apiserver":
            # With this feature the operator's watches need a newer etcd than conda-forge has.
            flags += ("--feature-gates=WatchList=false",)
        super().launch(program, *flags)


class Kubelet:
    """The kubelet, the DNS and the proxy of one namespace."""

    def __init__(self, plane: Plane, engine: Engine, folder: Path, namespace: str) -> None:
        self.plane, self.engine, self.folder, self.namespace = plane, engine, folder, namespace
        self.api = f"/api/v1/namespaces/{namespace}"
        self.pods: dict[str, Pod] = {}
        self.targets: dict[Address, Address | None] = {}
        self.is_over = threading.Event()
        self.obeys_first_delay = False
        run("ip", "addr", "add", SERVICES, "dev", "lo")
        self.forward(API_SERVICE, ("127.0.0.1", PORT))
        self.thread = spawn(self.watch)

    def watch(self) -> None:
        while not self.is_over.wait(1):
            for item in self.plane.get(f"{self.api}/pods")["items"]:
                uid = item["metadata"]["uid"]
                if uid not in self.pods and item["spec"].get("nodeName"):
                    self.pods[uid] = Pod(self, item)
                if uid in self.pods and item["metadata"].get("deletionTimestamp"):
                    self.pods[uid].is_deleted.set()
            self.route(self.plane.get(f"{self.api}/services")["items"])

    def running(self) -> dict[str, Pod]:
        return {pod.name: pod for pod in list(self.pods.values()) if pod.thread.is_alive()}

    def route(self, services: list[Item]) -> None:
        names = []
        for service in services:
            spec, name = service["spec"], service["metadata"]["name"]
            selected = [pod for pod in self.running().values() if spec["selector"].items() <= pod.labels.items()]
            selected = [pod for pod in selected if pod.is_ready or spec.get("publishNotReadyAddresses")]
            if spec["clusterIP"] == "None":
                names += [(f"{pod.name}.{name}", pod.address) for pod in selected]
                names += [(name, pod.address) for pod in selected]
                continue
            names.append((name, spec["clusterIP"]))
            for port in spec["ports"]:
                # A pod that an update has not reached may lack a service's new port.
                offers = [(pod.address, number) for pod in selected if (number := pod.port(port["targetPort"]))]
                target = offers[0] if offers else None
                self.forward((spec["clusterIP"], port["port"]), target)
                if "nodePort" in port:
                    self.forward((GATEWAY, port["nodePort"]), target)
        lines = {}
        for name, address in names:
            within = f"{name}.{self.namespace}.svc"
            # A headless service has a line for each pod, so the address is part of the key.
            lines[f"{within}.cluster.local {within} {name} #{address}"] = address
        self.engine.publish(self.namespace, lines)

    def forward(self, source: Address, target: Address | None) -> None:
        def accept(server: socket.socket) -> None:
            while True:
                client = server.accept()[0]
                if current := self.targets[source]:
                    spawn(relay, client, current)
                else:
                    client.close()

        is_new, self.targets[source] = source not in self.targets, target
        if is_new:
            spawn(accept, socket.create_server(source))

    def stop(self) -> None:
        self.is_over.set()
        self.thread.join()
        for pod in self.running().values():
            pod.is_deleted.set()
        for pod in self.running().values():
            pod.thread.join()
        self.engine.publish(self.namespace, {})


def spawn(work: Any, *arguments: object) -> threading.Thread:
    """An exception in the thread fails the running test, by a filter of test_strimzi.py."""
    thread = threading.Thread(target=work, args=arguments, daemon=True)
    thread.start()
    return thread


class Pod:
    def __init__(self, kubelet: Kubelet, item: Item) -> None:
        self.kubelet, self.engine, self.plane, self.spec = kubelet, kubelet.engine, kubelet.plane, item["spec"]
        self.name, self.uid, self.labels = (item["metadata"][key] for key in ["name", "uid", "labels"])
        self.path, self.log = f"{kubelet.api}/pods/{self.name}", kubelet.folder / f"{self.name}.log"
        self.address, self.is_ready, self.restarts = self.engine.host(), False, 0
        run("ip", "-netns", self.address, "route", "add", SERVICES, "via", GATEWAY)
        self.ready_containers: set[str] = set()
        self.crashed_containers: set[str] = set()
        self.is_deleted, self.reporting = threading.Event(), threading.Lock()
        self.thread = spawn(self.live)

    def live(self) -> None:
        self.report()
        for container in self.spec.get("initContainers", []):
            while not self.is_deleted.is_set() and self.run(container) != 0:
                self.is_deleted.wait(RESTART_SECONDS)
        for thread in [spawn(self.keep_running, container) for container in self.spec["containers"]]:
            thread.join()
        self.engine.remove_host(self.address)
        self.plane.call("DELETE", self.path, {"gracePeriodSeconds": 0, "preconditions": {"uid": self.uid}})

    def keep_running(self, container: Item) -> None:
        while not self.is_deleted.is_set():
            self.run(container)
            if not self.is_deleted.is_set():
                with self.reporting:
                    self.crashed_containers.add(container["name"])
                    self.report()
            self.restarts += not self.is_deleted.wait(RESTART_SECONDS)

    def run(self, container: Item) -> int:
        """Runs a container until it ends, fails its liveness probe or is deleted, and returns its status."""
        name = f"{self.name}.{container['name']}"
        command = [container["image"], *container.get("command", []), *container.get("args", [])]
        pid_file = self.kubelet.folder / f"{self.uid}.{container['name']}.pid"
        pid_file.unlink(missing_ok=True)
        flags = [f"--name={name}", f"--pidfile={pid_file}", *self.flags(container)]
        process = self.engine.start(self.log, self.address, *flags, *command)
        readiness = container.get("readinessProbe")
        delay = readiness.get("initialDelaySeconds", 0) if readiness and self.kubelet.obeys_first_delay else 0
        readiness = Probe(self, pid_file, readiness, delay=max(delay, FIRST_PROBE_SECONDS))
        # Strimzi's JVMs may start slowly on a busy machine, and are not under test.
        liveness = None if is_strimzis(container["image"]) else container.get("livenessProbe")
        liveness = Probe(self, pid_file, liveness, delay=(liveness or {}).get("initialDelaySeconds", 0))
        while process.poll() is None and not self.is_deleted.wait(0.5) and not liveness.look().has_failed:
            self.set_ready(container, readiness.look().has_passed and not readiness.has_failed)
        self.set_ready(container, False)
        process.terminate()
        with contextlib.suppress(subprocess.TimeoutExpired):
            return int(process.wait(self.spec["terminationGracePeriodSeconds"]))
        attempt(*self.engine.command, "kill", name)
        return int(process.wait())

    def flags(self, container: Item) -> list[str]:
        """The root file system is read-only and all capabilities are dropped, whatever the spec allows."""
        flags = [f"--hostname={self.name}", "--no-healthcheck", "--image-volume=ignore", "--cap-drop=ALL"]
        flags += ["--read-only", "--read-only-tmpfs=false"]
        variables = {"KUBERNETES_SERVICE_HOST": API_SERVICE[0], "KUBERNETES_SERVICE_PORT": API_SERVICE[1]}
        variables |= {variable["name"]: self.value(variable) for variable in container.get("env", [])}
        flags += [f"--env={name}={value}" for name, value in variables.items()]
        volumes = {volume["name"]: volume for volume in self.spec["volumes"]}
        for mount in container["volumeMounts"]:
            volume = volumes[mount["name"]]
            is_writable = "emptyDir" in volume or "persistentVolumeClaim" in volume
            flags.append(f"--volume={self.mount(volume)}:{mount['mountPath']}:{'rw' if is_writable else 'ro'}")
        return flags + (MOUNTS if is_strimzis(container["image"]) else [])

    def value(self, variable: Item) -> str:
        source = variable.get("valueFrom", {})
        if key := source.get("secretKeyRef"):
            return self.files("secrets", key["name"], None)[key["key"]].decode()
        return self.field(source["fieldRef"]) if source else str(variable.get("value", ""))

    def field(self, reference: Item) -> str:
        fields = {"metadata.name": self.name, "metadata.namespace": self.kubelet.namespace}
        return str((fields | {"spec.nodeName": self.spec["nodeName"]})[reference["fieldPath"]])

    def data(self, volume: str) -> Path:
        """Returns the folder of a persistent volume. Strimzi names its claim after the volume and the pod."""
        claim = self.plane.get(f"{self.kubelet.api}/persistentvolumeclaims/{volume}-{self.name}")
        stored = self.plane.get(f"/api/v1/persistentvolumes/{claim['spec']['volumeName']}")
        return Path(stored["spec"]["hostPath"]["path"])

    def mount(self, volume: Item) -> Path:
        source = volume.get("persistentVolumeClaim")
        folder = self.data(volume["name"]) if source else self.kubelet.folder / self.uid / volume["name"]
        folder.mkdir(parents=True, exist_ok=True)
        if source:
            run("chgrp", "--recursive", self.spec["securityContext"]["fsGroup"], folder)
            run("chmod", "--recursive", "g+rwX", folder)
        folder.chmod(0o2775 if source else 0o777)
        for part in volume.get("projected", {"sources": [volume]})["sources"]:
            for name, content in self.projected(part).items():
                (folder / name).write_bytes(content)
                (folder / name).chmod(0o644)
        return folder

    def projected(self, part: Item) -> dict[str, bytes]:
        if source := part.get("configMap"):
            return self.files("configmaps", source["name"], source.get("items"))
        if source := part.get("secret"):
            return self.files("secrets", source.get("secretName") or source["name"], source.get("items"))
        if source := part.get("downwardAPI"):
            return {item["path"]: self.field(item["fieldRef"]).encode() for item in source["items"]}
        if source := part.get("serviceAccountToken"):
            account = f"{self.kubelet.api}/serviceaccounts/{self.spec['serviceAccountName']}"
            answer = self.plane.call("POST", f"{account}/token", {"spec": {"expirationSeconds": 86400}})[1]
            return {source["path"]: json.loads(answer)["status"]["token"].encode()}
        return {}

    def files(self, kind: str, name: str, items: list[Item] | None) -> dict[str, bytes]:
        data = self.plane.get(f"{self.kubelet.api}/{kind}/{name}").get("data", {})
        decode = base64.b64decode if kind == "secrets" else str.encode
        return {item["path"]: decode(data[item["key"]]) for item in items or [{"key": it, "path": it} for it in data]}

    def port(self, name: str | int) -> int | None:
        ports = [port for container in self.spec["containers"] for port in container.get("ports", [])]
        return next((int(it["containerPort"]) for it in ports if name in [it["name"], it["containerPort"]]), None)

    def set_ready(self, container: Item, is_ready: bool) -> None:
        with self.reporting:
            (self.ready_containers.add if is_ready else self.ready_containers.discard)(container["name"])
            self.crashed_containers -= self.ready_containers
            if self.is_ready != all(it["name"] in self.ready_containers for it in self.spec["containers"]):
                self.is_ready = not self.is_ready
                self.report()

    def report(self) -> None:
        now = time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime())
        status = {"phase": "Running", "podIP": self.address, "podIPs": [{"ip": self.address}], "hostIP": GATEWAY}
        ready = {"type": "Ready", "status": str(self.is_ready), "lastTransitionTime": now}
        containers = [self.status_of(container) for container in self.spec["containers"]]
        change = status | {"conditions": [ready], "containerStatuses": containers}
        self.plane.call("PATCH", f"{self.path}/status", {"status": change})

    def status_of(self, container: Item) -> Item:
        """The operator replaces a pod without asking the cluster only if it sees that the pod is stuck."""
        name = container["name"]
        is_stuck = name in self.crashed_containers
        state: Item = {"waiting": {"reason": "CrashLoopBackOff"}} if is_stuck else {"running": {}}
        found = {"name": name, "image": container["image"], "imageID": "", "restartCount": self.restarts}
        return found | {"ready": name in self.ready_containers, "state": state}


class Probe:
    """A probe of a container. One that the spec lacks always passes."""

    def __init__(self, pod: Pod, pid_file: Path, spec: Item | None, delay: float) -> None:
        self.pod, self.pid_file, self.spec = pod, pid_file, spec
        self.due, self.failures = time.monotonic() + delay, 0
        self.has_passed, self.has_failed = spec is None, False

    def look(self) -> Probe:
        if self.spec and time.monotonic() >= self.due and self.pid_file.exists():
            self.failures = 0 if self.passes(self.spec) else self.failures + 1
            self.has_passed |= self.failures == 0
            self.has_failed = self.failures >= self.spec["failureThreshold"]
            self.due = time.monotonic() + (self.spec["periodSeconds"] if self.has_passed else FIRST_PROBE_SECONDS)
        return self

    def passes(self, spec: Item) -> bool:
        with contextlib.suppress(OSError, http.client.HTTPException):
            return self.succeeds(spec["exec"]["command"]) if "exec" in spec else self.answers(spec["httpGet"])
        return False

    def succeeds(self, command: list[str]) -> bool:
        """Runs a command in the container, as its user. `podman exec` would cost more than the nodes themselves."""
        pid = self.pid_file.read_text()
        owner = Path(f"/proc/{pid}").stat()
        inside = ["nsenter", "--target", pid, "--mount", "--net", "--pid", "-S", owner.st_uid, "-G", owner.st_gid]
        return bool(attempt(*inside, *command, env={"PATH": "/usr/bin"}).returncode == 0)

    def answers(self, action: Item) -> bool:
        connection = http.client.HTTPConnection(self.pod.address, self.pod.port(action["port"]), timeout=60)
        with contextlib.closing(connection):
            connection.request("GET", action["path"])
            return connection.getresponse().status < http.client.BAD_REQUEST
