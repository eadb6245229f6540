"""The chart's values, as Helm renders them without a cluster."""

import json

import pytest
import yaml
from charts import RELEASED, parent_chart, released
from programs import artifact, refusal, run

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
        assert old.keys() == new.keys()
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
