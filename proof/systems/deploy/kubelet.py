"""Stands in for the kubelet, the cluster's DNS and its proxy, which would change the machine's kernel settings.

It runs each scheduled pod with Podman as its spec says: volumes, variables, users, init containers and probes. A pod
gets a new address at each start.
"""

import base64
import contextlib
import http.client
import os
import re
import selectors
import socket
import threading
import time
import traceback
from pathlib import Path

from containers import GATEWAY
from programs import attempt, until


class Kubelet:
    def __init__(self, plane, engine, folder, namespace):
        self.plane, self.engine, self.folder, self.namespace = plane, engine, folder, namespace
        self.api = f"/api/v1/namespaces/{namespace}"
        self.pods, self.node_ports, self.faults = {}, {}, []
        self.is_over = threading.Event()
        self.thread = self.spawn(self.watch)

    def spawn(self, work, *arguments):
        def guarded():
            try:
                work(*arguments)
            except Exception:  # noqa: BLE001
                self.faults.append(traceback.format_exc())

        thread = threading.Thread(target=guarded, daemon=True)
        thread.start()
        return thread

    def watch(self):
        while not self.is_over.wait(0.5):
            for item in self.plane.get(f"{self.api}/pods")["items"]:
                uid = item["metadata"]["uid"]
                if uid not in self.pods and item["spec"].get("nodeName"):
                    self.pods[uid] = Pod(self, item)
                if uid in self.pods and item["metadata"].get("deletionTimestamp"):
                    self.pods[uid].is_deleted.set()
            self.route(self.plane.get(f"{self.api}/services")["items"])

    def running(self):
        return [pod for pod in list(self.pods.values()) if pod.thread.is_alive()]

    def route(self, services):
        """Gives each service the address of one of its pods, and each pod of a headless service its own name."""
        names = {}
        for service in services:
            spec, name = service["spec"], service["metadata"]["name"]
            domain = f"{name}.{self.namespace}.svc.cluster.local"
            selected = [pod for pod in self.running() if spec["selector"].items() <= pod.labels.items()]
            for pod in (it for it in selected if it.is_ready or spec.get("publishNotReadyAddresses")):
                if spec["clusterIP"] == "None":
                    names[f"{pod.name}.{domain}"] = pod.address
                names[f"{domain} {name}"] = pod.address
                # A pod that an update has not reached may lack a service's new port.
                offered = {port["name"] for port in pod.container["ports"]}
                for port in (it for it in spec["ports"] if "nodePort" in it and it["targetPort"] in offered):
                    is_new = port["nodePort"] not in self.node_ports
                    self.node_ports[port["nodePort"]] = (pod.address, pod.port(port["targetPort"]))
                    if is_new:
                        self.spawn(self.forward, socket.create_server((GATEWAY, port["nodePort"])))
        self.engine.publish(self.namespace, names)

    def forward(self, server):
        while True:
            self.spawn(relay, server.accept()[0], self.node_ports[server.getsockname()[1]])

    def stop(self):
        self.is_over.set()
        self.thread.join()
        for pod in self.running():
            pod.grace = 0
            pod.is_deleted.set()
        for pod in self.running():
            pod.thread.join()
        # Podman fails on a container that ends by itself at this moment.
        until("the containers' end", lambda: self.engine.podman("rm", "--all", "--force", "--time", "0") == "", 60)
        self.engine.publish(self.namespace, {})


def relay(client, target):
    with contextlib.suppress(OSError), client, socket.create_connection(target, 2) as server:
        sides = selectors.DefaultSelector()
        sides.register(client, selectors.EVENT_READ, server)
        sides.register(server, selectors.EVENT_READ, client)
        while True:
            for side, _ in sides.select():
                if not (data := side.fileobj.recv(65536)):
                    return
                side.data.sendall(data)


class Pod:
    def __init__(self, kubelet, item):
        self.kubelet, self.engine, self.plane, self.spec = kubelet, kubelet.engine, kubelet.plane, item["spec"]
        self.name, self.uid, self.labels = (item["metadata"][key] for key in ["name", "uid", "labels"])
        self.path, self.log = f"{kubelet.api}/pods/{self.name}", kubelet.folder / f"{self.name}.log"
        (self.container,) = self.spec["containers"]
        self.is_node = self.labels["app.kubernetes.io/component"] in ["node", "controller"]
        self.address, self.is_ready, self.restarts = self.engine.host(), False, 0
        self.grace, self.is_deleted = self.spec["terminationGracePeriodSeconds"], threading.Event()
        self.thread = kubelet.spawn(self.live)

    def live(self):
        self.volumes = {volume["name"]: self.mount(volume) for volume in self.spec["volumes"]}
        for container in self.spec.get("initContainers", []):
            while not self.is_deleted.is_set() and self.run(container) != 0:
                self.is_deleted.wait(3)
        while not self.is_deleted.is_set():
            status = self.run(self.container)
            self.report(False)
            if self.spec["restartPolicy"] == "Never":
                phase = "Succeeded" if status == 0 else "Failed"
                self.plane.call("PATCH", f"{self.path}/status", {"status": {"phase": phase}})
                self.is_deleted.wait()
            self.restarts += not self.is_deleted.wait(3)
        self.engine.remove_host(self.address)
        self.plane.call("DELETE", self.path, {"gracePeriodSeconds": 0, "preconditions": {"uid": self.uid}})

    def mount(self, volume):
        folder, api, files = self.kubelet.folder / self.uid / volume["name"], self.kubelet.api, {}
        if source := volume.get("persistentVolumeClaim"):
            name = self.plane.get(f"{api}/persistentvolumeclaims/{source['claimName']}")["spec"]["volumeName"]
            folder = Path(self.plane.get(f"/api/v1/persistentvolumes/{name}")["spec"]["hostPath"]["path"])
        elif source := volume.get("configMap"):
            files = {
                key: text.encode() for key, text in self.plane.get(f"{api}/configmaps/{source['name']}")["data"].items()
            }
        elif source := volume.get("secret"):
            files = self.secret(source["secretName"], source.get("items"))
        elif source := volume.get("projected"):
            for part in source["sources"]:
                files |= self.secret(part["secret"]["name"], part["secret"]["items"])
        folder.mkdir(parents=True, exist_ok=True)
        os.chown(folder, 0, self.spec["securityContext"]["fsGroup"])
        folder.chmod(0o2775)
        for name, content in files.items():
            (folder / name).write_bytes(content)
            (folder / name).chmod(source["defaultMode"])
        return folder

    def secret(self, name, items):
        data = self.plane.get(f"{self.kubelet.api}/secrets/{name}")["data"]
        items = items or [{"key": key, "path": key} for key in data]
        return {item["path"]: base64.b64decode(data[item["key"]]) for item in items}

    def value(self, variable):
        if "valueFrom" not in variable:
            return variable.get("value", "")
        field = variable["valueFrom"]["fieldRef"]["fieldPath"]
        if label := re.fullmatch(r"metadata\.labels\['(.*)'\]", field):
            return self.labels.get(label[1], "")
        return {"status.podIP": self.address, "status.hostIP": GATEWAY}[field]

    def run(self, container):
        """Runs a container until it ends, fails its probe or is deleted, and returns its status."""
        user, rights = self.spec["securityContext"], container["securityContext"]
        flags = ["--hostname", self.name, "--user", f"{user['runAsUser']}:{user['runAsGroup']}", "--no-healthcheck"]
        flags += ["--image-volume=ignore", f"--read-only={rights['readOnlyRootFilesystem']}", "--read-only-tmpfs=false"]
        flags += [f"--cap-drop={name}" for name in rights["capabilities"]["drop"]]
        flags += [f"--env={variable['name']}={self.value(variable)}" for variable in container.get("env", [])]
        for mount in container["volumeMounts"]:
            flags.append(
                f"--volume={self.volumes[mount['name']]}:{mount['mountPath']}:{'ro' if mount.get('readOnly') else 'rw'}"
            )
        if container is self.container:
            flags.append(f"--name={self.name}")
        command = [container["image"], *container["command"], *container.get("args", [])]
        if attempt(*self.engine.command, "image", "exists", container["image"]).returncode:
            # The tests' registry speaks plain HTTP.
            self.engine.podman("pull", "--tls-verify=false", container["image"])
        process = self.engine.start(self.log, self.address, *flags, *command)
        startup, liveness, readiness = (
            Probe(self, container.get(f"{it}Probe")) for it in ["startup", "liveness", "readiness"]
        )
        grace = None
        while process.poll() is None and not self.is_deleted.wait(0.2):
            if not startup.has_passed and not startup.look().has_passed:
                continue
            if liveness.look().has_failed:
                grace = liveness.spec.get("terminationGracePeriodSeconds")
                break
            if container is self.container and readiness.look().has_passed:
                self.report(not readiness.has_failed)
        if process.poll() is None:
            self.report(False)
            process.terminate()
            deadline = time.monotonic() + (grace or self.grace)
            while process.poll() is None and time.monotonic() < deadline and self.grace:
                time.sleep(0.1)
        return process.poll()

    def port(self, name):
        return next(port["containerPort"] for port in self.container["ports"] if port["name"] == name)

    def report(self, is_ready):
        if is_ready != self.is_ready:
            self.is_ready, now = is_ready, time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime())
            ready = {"type": "Ready", "status": str(is_ready), "lastTransitionTime": now}
            self.plane.call("PATCH", f"{self.path}/status", {"status": {"phase": "Running", "conditions": [ready]}})


class Probe:
    """A probe of a container. One that the spec lacks always passes."""

    def __init__(self, pod, spec):
        self.pod, self.spec, self.due, self.failures = pod, spec, 0, 0
        self.has_passed, self.has_failed = spec is None, False

    def look(self):
        if self.spec and time.monotonic() >= self.due:
            self.due = time.monotonic() + self.spec["periodSeconds"]
            self.failures = 0 if self.passes() else self.failures + 1
            self.has_passed |= self.failures == 0
            self.has_failed = self.failures >= self.spec["failureThreshold"]
        return self

    def passes(self):
        if "exec" in self.spec:
            limit = ["timeout", self.spec["timeoutSeconds"]]
            command = [*limit, *self.pod.engine.command, "exec", self.pod.name, *self.spec["exec"]["command"]]
            return attempt(*command).returncode == 0
        action = self.spec.get("httpGet") or self.spec["tcpSocket"]
        place = (self.pod.address, self.pod.port(action["port"]))
        connection = http.client.HTTPConnection(*place, timeout=self.spec["timeoutSeconds"])
        with contextlib.suppress(OSError, http.client.HTTPException), contextlib.closing(connection):
            connection.connect()
            if "path" not in action:
                return True
            connection.request("GET", action["path"], headers={"User-Agent": "kube-probe/1"})
            return connection.getresponse().status == 200
        return False
