"""The chart on a real API server, in a namespace of the `restricted` security level, with its pods as containers."""

import base64
import json
import re
import shlex
import shutil
import subprocess
import urllib.parse
import urllib.request
from concurrent.futures import ThreadPoolExecutor

import pytest
import yaml
from charts import PASSWORDS, certify, http, secure
from containers import GATEWAY
from control_plane import ZONES
from kubelet import Probe
from load import Load, read, round_trip
from programs import artifact, refusal, run, until


def check_applications(cluster, client):
    subjects, connectors = "http://klamm-registry:8081/subjects", "http://klamm-connect:8083/connectors"
    for url in [subjects, connectors]:
        until(url, lambda url=url: http(url, "api")[0] == 200)
        assert http(url)[0] == 401
    assert http(f"{subjects}/names-value/versions", "api", {"schema": '"string"'})[0] == 200
    assert "names-value" in http(subjects, "api")[1]
    settings = {"connector.class": "FileStreamSource", "file": "/etc/group", "topic": "groups"}
    assert http(connectors, "api", {"name": "lines", "config": settings})[0] == 201
    until("the connector's topic", lambda: "groups" in cluster.klamm("topic", "list"))
    until("the connector's records", lambda: "root:x:0:" in str(read(client, "groups", 1)))
    console = "http://klamm-console:8080"
    until("the console's login", lambda: http(console)[0] == 401)
    browser = urllib.request.build_opener(urllib.request.HTTPCookieProcessor())
    login = {"user": "admin", "password": PASSWORDS["admin"], "mechanism": "SCRAM-SHA-512"}
    form = urllib.parse.urlencode(login | {"next": "/connectors"})
    with browser.open(urllib.request.Request(f"{console}/login", form.encode(), {"Origin": console})) as page:
        assert "/connectors/lines" in page.read().decode()


def test_a_secure_cluster_is_updated_repaired_and_scaled_under_load(cluster):
    client, on = secure(cluster), {"enabled": True}
    monitoring = {"podMonitor": True, "alerts": True, "dashboard": True}
    cluster.apply(racks=on, external=on, registry=on, connect=on, console=on, monitoring=monitoring)
    assert sorted(node["rack"] for node in cluster.describe()["nodes"]) == sorted(ZONES)
    until("three voters", lambda: len(cluster.voters()) == 3)
    round_trip(client | {"bootstrap.servers": f"{GATEWAY}:30093"})
    check_applications(cluster, client)
    cluster.klamm("topic", "create", "load", "--partitions", 6)

    before = cluster.nodes()
    with Load(client, "load"):
        cluster.apply(settings=cluster.values["settings"] | {"log.retention.ms": 604800001})
    assert not set(before.values()) & set(cluster.nodes().values())
    assert "604800001" in cluster.klamm("config", "describe", "--broker", 0, "--all")

    # Node 0 founded the cluster, and must not found another on a new volume.
    voters, before = cluster.voters(), cluster.nodes()
    cluster.klamm("topic", "create", "repair", "--partitions", 6)
    with Load(client, "repair"):
        cluster.plane.call("DELETE", f"{cluster.api}/persistentvolumeclaims/data-klamm-0")
        until("an eviction", lambda: cluster.evict("klamm-0") == 201)
        assert cluster.evict("klamm-1") == 429
        until("a new pod", lambda: cluster.nodes().get("klamm-0", before["klamm-0"]) is not before["klamm-0"])
        cluster.settle()
        until("the vote of the new volume", lambda: cluster.voters().get(0, voters[0]) != voters[0])
    assert "load" in cluster.klamm("topic", "list")

    voters, before = cluster.voters(), cluster.nodes()
    cluster.apply(replicas=4)
    assert cluster.voters() == voters and set(before.values()) < set(cluster.nodes().values())
    assert "node 3 may hold partitions" in cluster.helm(refusal, {"replicas": 3})
    assert "the quorum has 3 voters" in cluster.helm(refusal, {"replicas": 2, "decommissioned": [2, 3]})
    assert "the nodes speak SASL_SSL" in cluster.helm(refusal, {"tls": {"secretName": ""}})
    assert "clusterId cannot change" in cluster.helm(refusal, {"clusterId": "5L6g3nShT-eMCtK--X86sw"})

    cluster.klamm("topic", "create", "shrink", "--partitions", 6)
    with Load(client, "shrink"), ThreadPoolExecutor() as beside:
        assert "has no replicas" not in cluster.klamm("broker", "decommission", 3)
        leaving = beside.submit(cluster.klamm, "broker", "decommission", 3, "--execute")
        until("an empty broker", lambda: "has no replicas" in cluster.klamm("broker", "decommission", 3))
        cluster.apply(replicas=3, decommissioned=[3])
        leaving.result()


def test_the_applications_pass_their_liveness_probes_without_a_login(cluster):
    secure(cluster)
    on = {"enabled": True}
    cluster.apply(replicas=1, registry=on, connect=on, rest=on, console=on)

    def applications():
        return [pod for pod in cluster.kubelet.pods.values() if pod.is_ready and not pod.is_node]

    until("four ready applications", lambda: len(applications()) == 4)
    for pod in applications():
        assert Probe(pod, pod.container["livenessProbe"]).passes(), pod.name


def test_one_node_grows_to_three_and_outlives_its_release(cluster):
    client = {"bootstrap.servers": f"klamm.{cluster.domain}:9092"}
    cluster.apply(replicas=1)
    round_trip(client)
    identity, topics = cluster.describe()["cluster_id"], cluster.klamm("topic", "list").splitlines()
    advice = re.search(r" -- klamm (config set .*) --command-config", cluster.apply(replicas=3))[1]
    cluster.klamm(*advice.split())
    until("three voters", lambda: len(cluster.voters()) == 3)

    # A new release takes over the volumes and the id that the old one has left.
    cluster.uninstall()
    cluster.apply()
    assert cluster.describe()["cluster_id"] == identity and cluster.klamm("topic", "list").splitlines() == topics
    round_trip(client)


@pytest.fixture
def operator(terminal, cluster, engine):
    """A terminal whose kubectl and helm work in the cluster's namespace. Podman does `kubectl exec`."""
    terminal.clone(engine)
    terminal.variables["KUBECONFIG"] = str(shutil.copy(cluster.plane.config, terminal.folder))
    terminal.run(f"kubectl config set-context --current --namespace {cluster.namespace}")
    podman, kubectl = shlex.join(map(str, engine.command)), shutil.which("kubectl")
    in_pod = f'[[ $1 == exec && $3 == -- ]] && exec {podman} exec "$2" "${{@:4}}"'
    terminal.program("bin/kubectl", f'{in_pod}\nexec {shlex.quote(kubectl)} "$@"')
    return terminal


@pytest.fixture(scope="module")
def registry(engine, tmp_path_factory):
    """Docker's registry as the manual's registry.example.com. Returns a file that lets Podman push without TLS."""
    folder, name = tmp_path_factory.mktemp("registry"), "registry.example.com"
    engine.publish(name, {name: GATEWAY})
    storage = {"filesystem": {"rootdirectory": str(folder / "images")}}
    (folder / "config").write_text(json.dumps({"version": 0.1, "storage": storage, "http": {"addr": f"{GATEWAY}:80"}}))
    (folder / "registries.conf").write_text(f'[[registry]]\nlocation = "{name}"\ninsecure = true\n')
    with subprocess.Popen(["docker-registry", "serve", folder / "config"]) as server:
        try:
            until("the registry", lambda: http(f"http://{name}/v2/")[0] == 200)
            yield folder / "registries.conf"
        finally:
            server.terminate()


def test_the_manuals_cluster_is_pulled_from_a_registry(operator, blocks, cluster, registry):
    operator.variables["CONTAINERS_REGISTRIES_CONF"] = str(registry)
    assert "healthy" in operator.run("".join(blocks)).splitlines()[-1]
    assert {pod.container["image"].split("/")[0] for pod in cluster.nodes().values()} == {"registry.example.com"}
    round_trip({"bootstrap.servers": f"klamm.{cluster.domain}:9092"})


def test_the_manuals_secure_cluster_is_installed_and_deleted(operator, blocks, cluster, engine, image):
    install, delete = blocks
    client = certify(cluster, operator.folder)
    engine.podman("tag", image, image.replace("localhost", "registry.example.com"))
    operator.run(f"deploy/release.py chart\n{install}")
    password = base64.b64decode(cluster.plane.get(f"{cluster.api}/secrets/klamm-users")["data"]["admin"]).decode()
    round_trip(client | {"sasl.password": password})
    operator.run(delete)
    assert operator.run("kubectl get statefulsets,pvc,configmaps --output name") == ""


@pytest.mark.parametrize(
    ("values", "reason"),
    [
        ("replica=3", "replica"),
        ("controllers=2", "controllers"),
        ("replicas=1,controllers=3", "3 controllers need at least as many replicas"),
        ("external.enabled=true", "opens the cluster to everybody"),
        ("external.enabled=true,external.type=LoadBalancer,auth.secretName=users", "a name of its own"),
        (r"settings.log\.dirs=/data", "the chart sets log.dirs itself"),
        (r"settings.controller\.quorum\.voters=1@a:1", "the chart decides controller.quorum.voters"),
        ("backup.enabled=true", "backup.to names no location"),
        ("backup.enabled=true,backup.to=/tmp/backup", "lost with its pod"),
        ("scheduler.topics={a/b}", "scheduler"),
    ],
)
def test_contradicting_values_are_refused(values, reason):
    assert reason in refusal("helm", "template", artifact("chart"), "--set", values)


def test_each_topic_gets_schedulers_whose_command_delivers(terminal):
    values = "scheduler.topics={mails,Odd_name.1},scheduler.args={--max-rate=500},monitoring.podMonitor=true"
    rendered = run("helm", "template", artifact("chart"), "--set", values, "--show-only", "templates/scheduler.yaml")
    objects = list(yaml.safe_load_all(rendered))
    mails, odd = (found for found in objects if found["kind"] == "Deployment")
    (monitor,) = (found for found in objects if found["kind"] == "PodMonitor")
    for deployment, other in [(mails, odd), (odd, mails)]:
        assert re.fullmatch(r"[a-z0-9-]{1,63}", deployment["metadata"]["name"]) and deployment["spec"]["replicas"] == 2
        labels = deployment["spec"]["template"]["metadata"]["labels"].items()
        assert deployment["spec"]["selector"]["matchLabels"].items() <= labels
        assert not other["spec"]["selector"]["matchLabels"].items() <= labels
        assert monitor["spec"]["selector"]["matchLabels"].items() <= labels

    # The terminal's folder stands in for the pod's volumes, and two addresses of the loopback for those of two pods.
    (container,) = mails["spec"]["template"]["spec"]["containers"]
    command = re.sub("=/run/klamm/|=/tmp/", "=", shlex.join(container["command"] + container["args"]))
    (terminal.folder / "client.properties").write_text("bootstrap.servers=127.0.0.1:9092\n")
    terminal.serve("klamm start")
    port, addresses = container["ports"][0]["containerPort"], ["127.0.0.2", "127.0.0.3"]
    pods = [terminal.start(command.replace("$(POD_IP)", address)) for address in addresses]
    probe, both = container["readinessProbe"]["httpGet"]["path"], 'schedulers{inbox="mails.scheduled"} 2'
    for site in (f"http://{address}:{port}" for address in addresses):
        until("two schedulers", lambda site=site: both in http(f"{site}/metrics")[1])
        until("a ready pod", lambda site=site: http(site + probe)[0] == 200)
    pods[0].stop()
    terminal.run("echo later | klamm produce mails --delay 1s")
    assert terminal.run("timeout 60 klamm consume mails --from-beginning --max-count 1") == "later\n"


def test_load_balancers_get_their_names_and_pass_the_api_server(plane, tmp_path):
    external = {"enabled": True, "type": "LoadBalancer", "host": "kafka-{id}.example.com", "allowAnonymous": True}
    external |= {"annotations": {"dns.example.com/name": "kafka-{id}.example.com"}, "sourceRanges": ["10.0.0.0/8"]}
    backup = {"enabled": True, "to": "s3://bucket/prod", "store": {"region": "north"}, "args": ["--retention=30d"]}
    values = {"external": external, "replicas": 5, "controllers": 5, "backup": backup, "scheduler": {"topics": ["a"]}}
    (tmp_path / "values.json").write_text(json.dumps(values))
    objects = run("helm", "template", artifact("chart"), "--values", tmp_path / "values.json")
    (last,) = (it["metadata"] for it in yaml.safe_load_all(objects) if it["metadata"]["name"].endswith("-4-external"))
    assert last["annotations"] == {"dns.example.com/name": "kafka-4.example.com"}
    assert "EXTERNAL://kafka-@KLAMM_POD_ID@.example.com:9094" in objects
    place = ["--kubeconfig", plane.config, "--cache-dir", tmp_path]
    run("kubectl", *place, "apply", "--dry-run=server", "--validate=strict", "--filename", "-", input=objects)
