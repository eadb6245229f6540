"""The chart's values, as Helm renders them without a cluster."""

import json
import signal
import time

import pytest
import yaml
from charts import RELEASED, parent_chart, released
from programs import artifact, attempt, refusal, run, until

ON = {"enabled": True}
PARTS = {"registry": ON, "connect": ON, "console": ON}
LATER_PARTS = {"backup": ON | {"to": "s3://bucket/prod"}, "scheduler": {"topics": ["mails"]}}
SECURE = {"tls": {"secretName": "tls"}, "auth": {"secretName": "users"}}
# The fields of each kind that an upgrade cannot change, or that clients rely on.
FIXED = {
    "StatefulSet": ["serviceName", "selector", "podManagementPolicy", "volumeClaimTemplates", "replicas"],
    "Deployment": ["selector", "replicas"],
    "Service": ["type", "clusterIP", "selector"],
    "PodDisruptionBudget": ["selector", "maxUnavailable"],
    "PodMonitor": ["selector"],
}


@pytest.fixture
def render(tmp_path):
    """Returns a function that gives the objects by their kinds and names."""

    def objects(values, chart=None, release="shop"):
        (tmp_path / "values.json").write_text(json.dumps(values))
        text = run("helm", "template", release, chart or artifact("chart"), "--values", tmp_path / "values.json")
        return {(found["kind"], found["metadata"]["name"]): found for found in yaml.safe_load_all(text) if found}

    return objects


@pytest.mark.parametrize("release", ["klamm", "shop"])
@pytest.mark.parametrize("version", RELEASED)
def test_released_values_keep_their_objects(render, tmp_path, version, release):
    chart = released(version, tmp_path)
    everything = SECURE | PARTS | ({} if version == "0.1.0" else LATER_PARTS) | {"racks": ON, "external": ON}
    everything |= {"replicas": 5, "storage": {"size": "1Ti", "className": "fast"}}
    everything["monitoring"] = {"podMonitor": True, "alerts": True, "dashboard": True}
    defaults = yaml.safe_load((chart / "values.yaml").read_text())
    for values in [defaults, {"replicas": 1}, everything]:
        values["clusterId"] = "5L6g3nShT-eMCtK--X86sw"
        old, new = render(values, chart, release), render(values, release=release)
        # The only objects that a later chart adds are those for scraping Connect.
        name = "klamm" if release == "klamm" else "shop-klamm"
        added = {("PodMonitor", f"{name}-connect"), ("Secret", f"{name}-connect-monitor")}
        assert old.keys() | (added if values is everything else set()) == new.keys()
        for (kind, name), before in old.items():
            after = new[kind, name]
            assert before["metadata"] == after["metadata"]
            for field in FIXED.get(kind, []):
                assert before["spec"].get(field) == after["spec"].get(field), (kind, name, field)
            if kind == "Service":
                assert all(port in after["spec"]["ports"] for port in before["spec"]["ports"])
            if "cluster-id" in before.get("data", {}):
                assert after["data"]["cluster-id"] == values["clusterId"]


def test_a_dependency_renders_alike_each_time_and_can_be_turned_off(render, tmp_path):
    parent = parent_chart(tmp_path)
    assert ("StatefulSet", "klamm") in render({}, parent) and render({}, parent) == render({}, parent)
    assert render({"klamm": {"enabled": False}}, parent) == {}


def test_the_bootstrap_service_keeps_nodes_that_lag(render):
    assert render({})["Service", "shop-klamm"]["spec"]["publishNotReadyAddresses"]


def test_nodes_ask_whether_they_may_stop_for_half_of_their_grace(render, tmp_path):
    objects = render({"terminationGracePeriodSeconds": 61, "separateControllers": ON})
    (tmp_path / "node.properties").write_text("broker.node.id=7\nnode.id=1002\n")
    for name in ["shop-klamm", "shop-klamm-controller"]:
        [node] = objects["StatefulSet", name]["spec"]["template"]["spec"]["containers"]
        *shell, script = node["lifecycle"]["preStop"]["exec"]["command"]
        words = run(*shell, "echo " + script.replace("/run/klamm/node", f"{tmp_path}/node")).split()
        assert words[:5] + words[-1:] == ["klamm", "broker", "may-stop", "--wait", "30s", "1002"]


def test_overrides_reach_their_objects(render):
    own = {"nodeSelector": {"pool": "connect"}, "podLabels": {"own": "yes"}, "sidecars": [{"name": "agent"}]}
    values = SECURE | PARTS | LATER_PARTS | {"rest": ON, "separateControllers": ON, "topics": {"orders": {}}}
    values |= {"fullnameOverride": "events", "commonLabels": {"team": "a"}, "commonAnnotations": {"note": "b"}}
    values |= {"nodeSelector": {"pool": "nodes"}, "connect": ON | own, "serviceAccountName": "kafka"}
    objects = render(values)
    pods = {
        name: found["spec"]["template"] for (_, name), found in objects.items() if "template" in found.get("spec", {})
    }
    assert all(name.startswith("events") for _, name in objects)
    for found in [*objects.values(), *pods.values()]:
        assert found["metadata"]["labels"]["team"] == "a" and found["metadata"]["annotations"]["note"] == "b"
    assert {pod["spec"]["serviceAccountName"] for pod in pods.values()} == {"kafka"}
    pools = {name: pod["spec"]["nodeSelector"]["pool"] for name, pod in pods.items() if "nodeSelector" in pod["spec"]}
    assert pools == {"events": "nodes", "events-controller": "nodes", "events-connect": "connect"}
    assert [name for name, pod in pods.items() if "own" in pod["metadata"]["labels"]] == ["events-connect"]
    assert [name for name, pod in pods.items() if len(pod["spec"]["containers"]) == 2] == ["events-connect"]

    extra = {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "{{ .Release.Name }}-extra"}}
    assert ("Secret", "shop-extra") in render({"extraObjects": [extra]})


def test_the_users_super_users_are_added_to_the_charts(render):
    files = render(SECURE | {"settings": {"super.users": "User:ann"}})["ConfigMap", "shop-klamm"]["data"]
    assert "super.users=User:admin;User:node;User:node-b;User:ann" in files["node.properties"].splitlines()


def test_the_network_policy_admits_each_peer_to_its_ports(render):
    peers = {name: [{"podSelector": {"matchLabels": {"role": name}}}] for name in ["clients", "http", "monitoring"]}
    objects = render({"networkPolicy": ON | peers})
    rules = [
        rule for (kind, _), found in objects.items() if kind == "NetworkPolicy" for rule in found["spec"]["ingress"]
    ]
    assert all(rule["from"] for rule in rules)
    admitted = {
        name: {port["port"] for rule in rules if peer in rule["from"] for port in rule["ports"]}
        for name, (peer,) in peers.items()
    }
    assert admitted == {"clients": {9092, 8081, 8082}, "http": {8080, 8081, 8082, 8083}, "monitoring": {9404}}


def test_prometheus_scrapes_the_workers_with_a_login_that_they_accept(render):
    def login(values, **monitoring):
        """Returns the secrets and keys of the user's name and password, or None if the workers are not scraped."""
        policy = ON | {"monitoring": [{"podSelector": {"matchLabels": {"role": "prometheus"}}}]}
        objects = render(values | {"monitoring": {"podMonitor": True} | monitoring, "networkPolicy": policy})
        monitor = objects.get(("PodMonitor", "shop-klamm-connect"))
        admitted = objects["NetworkPolicy", "shop-klamm"]["spec"]["ingress"][0]["ports"]
        assert ({"port": 8083} in admitted) == bool(monitor)
        if not monitor:
            return None

        pod = objects["Deployment", "shop-klamm-connect"]["spec"]["template"]
        [endpoint] = monitor["spec"]["podMetricsEndpoints"]
        assert monitor["spec"]["selector"]["matchLabels"].items() <= pod["metadata"]["labels"].items()
        assert {"name": endpoint["port"], "containerPort": 8083} in pod["spec"]["containers"][0]["ports"]
        if secret := objects.get(("Secret", "shop-klamm-connect-monitor")):
            assert secret["stringData"] == {"username": "api"}
        references = endpoint.get("basicAuth", {})
        return [f"{references[part]['name']}/{references[part]['key']}" for part in sorted(references, reverse=True)]

    with_rights = SECURE | {"connect": ON | {"rights": True}}
    assert login({}) is None
    assert login({"connect": ON}) == []
    assert login(SECURE | {"connect": ON}) == ["shop-klamm-connect-monitor/username", "users/api"]
    assert login(with_rights) is None
    assert login(with_rights, connectSecretName="scraper") == ["scraper/username", "scraper/password"]


def test_each_container_with_a_port_has_a_liveness_probe_that_does_not_wait_for_a_frozen_process(render):
    objects = render(SECURE | PARTS | LATER_PARTS | {"rest": ON, "separateControllers": ON})
    pods = [found["spec"]["template"]["spec"] for found in objects.values() if "template" in found.get("spec", {})]
    servers = [container for pod in pods for container in pod["containers"] if "ports" in container]
    assert len(servers) == 7
    for container in servers:
        assert "startupProbe" in container and "tcpSocket" not in container["livenessProbe"]
        assert container["livenessProbe"]["terminationGracePeriodSeconds"] == 2


@pytest.mark.parametrize(
    ("component", "command"),
    [
        ("registry", "klamm registry --set listeners=http://0.0.0.0:8081"),
        ("rest", "klamm rest --set listeners=http://0.0.0.0:8082"),
        ("connect", "klamm connect --set listeners=http://0.0.0.0:8083"),
        ("console", "klamm console"),
    ],
)
def test_an_applications_liveness_probe_fails_if_it_freezes_and_not_if_the_brokers_do(
    render, terminal, component, command
):
    deployment = render({component: ON})["Deployment", f"shop-klamm-{component}"]
    probe = deployment["spec"]["template"]["spec"]["containers"][0]["livenessProbe"]

    def passes():
        return attempt("timeout", probe["timeoutSeconds"], *probe["exec"]["command"]).returncode == 0

    broker = terminal.serve("klamm start")
    application = terminal.start(command)
    until("a live application", passes)
    broker.send(signal.SIGSTOP)
    # After this time, the kubelet would have restarted a container whose probe depends on the brokers.
    deadline = time.monotonic() + probe["periodSeconds"] * probe["failureThreshold"]
    while time.monotonic() < deadline:
        assert passes()
        time.sleep(probe["periodSeconds"])

    application.send(signal.SIGSTOP)
    assert not passes()


@pytest.mark.parametrize("rights", [False, True])
def test_rights_on_connectors_replace_the_shared_login(render, rights):
    objects = render(SECURE | {"console": ON, "connect": ON | {"rights": rights}})
    text = json.dumps(list(objects.values()))
    assert ("klamm.authorization=acls" in text, "--pass-password" in text) == (rights, rights)
    assert ("klamm.rest.credentials.file" in text, "http://api:" in text) == (not rights, not rights)


@pytest.mark.parametrize(
    ("values", "reason"),
    [
        ("enabled=false", "only as the condition of a dependency"),
        (f"fullnameOverride={'a' * 49}", "too long"),
        ("users.shop.secretName=shop", "users has no effect without logins"),
        ("registry.rights=true", "registry.rights has no effect without logins"),
        ("connect.rights=true", "connect.rights has no effect without logins"),
        ("auth.secretName=users,users.admin.secretName=a", "the chart's own"),
        ("auth.secretName=users,auth.nodeUser=node-b", "raise auth.revision"),
        ("auth.secretName=users,auth.oauth.audience=kafka", "auth.oauth.issuer is missing"),
        ("auth.secretName=users,securityChange.step=open", "needs both"),
        ("securityChange.from={SSL},securityChange.step=open", "can only add TLS or logins"),
        ("console.oidc.clientId=console", "needs console.publicUrl, and auth.oauth"),
        ("auth.secretName=users,console.replicas=2", "a login by password lives in one console"),
        ("console.ingress.enabled=true", "opens the cluster to everybody"),
    ],
)
def test_values_without_their_prerequisites_are_refused(values, reason):
    assert reason in refusal("helm", "template", artifact("chart"), "--set", values)


def test_a_mask_can_list_what_to_show(render):
    objects = render({"console": ON | {"masks": {"people": {"topics": ["users"], "only": ["id", "country"]}}}})
    files = [found["data"] for (kind, _), found in objects.items() if kind == "ConfigMap"]
    assert any("people.only=id, country" in data.get("console.masks", "") for data in files)


def test_a_dot_in_the_release_gives_valid_names_of_services(render):
    services = [name for kind, name in render(PARTS, release="shop.eu") if kind == "Service"]
    assert "shop-eu-klamm" in services
    assert not any("." in name for name in services)
