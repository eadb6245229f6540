"""What a platform team does with the chart: upgrades, GitOps, new passwords, late security and single sign-on."""

import json
import secrets
import ssl
import time
import urllib.request

from charts import PASSWORDS, example, http, parent_chart, released, secure
from containers import GATEWAY
from load import Load, read, round_trip
from programs import artifact, attempt, refusal, run, until
from provider import Provider

# Only `openssl ca` issues a certificate for less than a day, and it needs this file.
AUTHORITY = """
[ca]
default_ca = own
[own]
database = index
new_certs_dir = .
rand_serial = yes
default_md = sha256
unique_subject = no
copy_extensions = copy
policy = names
[names]
commonName = supplied
"""


def login_error(cluster, user, password):
    """Returns what a command with this login prints to standard error, which is nothing if the login works."""
    jaas = f'sasl.jaas.config=ScramLoginModule required username="{user}" password="{password}";'
    script = 'grep -v ^sasl.jaas /run/klamm/client.properties >/tmp/login; echo "$0" >>/tmp/login; "$@" /tmp/login'
    command = ["bash", "-c", script, jaas, "klamm", "cluster", "describe", "--command-config"]
    return attempt(*cluster.engine.command, "exec", "klamm-0", *command).stderr.lower()


def test_a_released_cluster_is_upgraded_and_gets_new_passwords(cluster, image):
    client = secure(cluster)
    cluster.values["image"] = {"tag": image.split(":")[1]}
    cluster.helm(run, {}, released("0.1.0", cluster.folder))
    cluster.settle()
    identity, before = cluster.describe()["cluster_id"], cluster.nodes()
    cluster.klamm("topic", "create", "load", "--partitions", 6)
    assert "upgrade once before" in cluster.helm(
        refusal, {"auth": example("auth", "nodeUser")["auth"] | cluster.values["auth"]}
    )
    with Load(client, "load"):
        # This flag hides the defaults of all values that the earlier chart lacks.
        cluster.run_helm(run, "upgrade", "klamm", artifact("chart"), "--reuse-values")
        cluster.settle()
    assert not set(before.values()) & set(cluster.nodes().values())
    assert (
        cluster.describe()["cluster_id"]
        == identity
        == cluster.plane.get(f"{cluster.api}/configmaps/klamm")["data"]["cluster-id"]
    )

    # Running nodes cannot follow a change of their own user's password, so it fails before a pod restarts.
    before = cluster.nodes()
    cluster.change_secret("users", {"node": "another"})
    assert "pre-upgrade" in cluster.helm(refusal, {"auth": cluster.values["auth"] | {"revision": 1}})
    logs = "".join(log.read_text() for log in cluster.folder.glob("klamm-passwords-*.log"))
    assert "change auth.nodeUser instead" in logs and cluster.nodes() == before

    cluster.change_secret("users", {"node": PASSWORDS["node"], "node-b": "second", "admin": "new-admin"})
    cluster.secret("shop-login", {"password": PASSWORDS["shop"]})
    shop = {"secretName": "shop-login", "acls": [{"operations": ["read", "write"], "topic": "rotation"}]}
    shop["acls"].append({"operations": ["read"], "group": "audit"})
    cluster.apply(users={"shop": shop}, topics={"rotation": {"partitions": 6}}, auth=cluster.values["auth"])
    assert cluster.nodes() == before
    with Load(client | {"sasl.username": "shop", "sasl.password": PASSWORDS["shop"]}, "rotation") as load:
        cluster.apply(auth=example("auth", "nodeUser")["auth"] | cluster.values["auth"])
        assert not set(before.values()) & set(cluster.nodes().values())
        cluster.klamm("user", "delete", "node", "--yes")
        load.goes_on()
        cluster.replace_volumes("klamm-1", "data")
    assert not login_error(cluster, "admin", "new-admin")
    for user in ["admin", "node"]:
        assert "authentication" in login_error(cluster, user, PASSWORDS[user].strip())


def test_a_new_release_of_one_node_fails_while_its_passwords_are_refused(cluster):
    def advice():
        return "".join(log.read_text() for log in cluster.folder.glob("klamm-logins-*.log"))

    client = secure(cluster)
    cluster.apply(replicas=1)
    cluster.uninstall()
    cluster.change_secret("users", {"node": "other-node", "admin": "other-admin"})
    assert "post-install" in cluster.helm(refusal, {})
    assert "put the nodes' old one back" in advice()
    assert "post-upgrade" in cluster.helm(refusal, {})

    cluster.change_secret("users", {"node": PASSWORDS["node"]})
    cluster.apply(auth=cluster.values["auth"] | {"revision": 1})
    round_trip(client | {"sasl.password": "other-admin"})


def test_tls_and_logins_are_added_under_load(cluster):
    plain = {"bootstrap.servers": f"klamm.{cluster.domain}:9092"}
    cluster.apply(topics={"before": {"partitions": 6}, "after": {"partitions": 6}})
    admin = secure(cluster) | {"bootstrap.servers": f"klamm.{cluster.domain}:9192"}
    change = example("securityChange")["securityChange"]
    assert "set securityChange.from to [PLAINTEXT]" in cluster.helm(refusal, {})
    assert "one step in an upgrade" in cluster.helm(refusal, {"securityChange": change | {"step": "switch"}})

    cluster.secret("shop-login", {"password": PASSWORDS["shop"]})
    teams = example("topics")
    teams["topics"] |= cluster.values["topics"]
    with Load(plain, "before"):
        assert "securityChange.step=switch" in cluster.apply(securityChange=change, **teams)
        with Load(admin, "after"):
            cluster.apply(securityChange=change | {"step": "switch"})
    cluster.klamm("topic", "create", "closing", "--partitions", 6)
    with Load(admin, "closing"):
        cluster.apply(securityChange=change | {"step": "close"})
    assert len(cluster.voters()) == 3
    listening = cluster.engine.podman("exec", "klamm-0", "netstat", "-ltn")
    assert ":9192 " in listening and ":9092 " not in listening and ":9093 " not in listening
    assert "ANONYMOUS" not in cluster.engine.podman("exec", "klamm-0", "grep", "^super", "/run/klamm/node.properties")

    shop = admin | {"sasl.username": "shop", "sasl.password": PASSWORDS["shop"]}
    with Load(shop, "orders"):
        pass
    exported = cluster.klamm("export")
    assert "producer_byte_rate" in exported and "retention.ms" in exported


def test_tls_and_then_logins_are_added_with_a_separate_controller_and_node_ports(cluster):
    external = {"enabled": True, "allowAnonymous": True, "firstNodePort": 30192}
    cluster.apply(replicas=1, controllers=1, separateControllers={"enabled": True}, external=external)
    admin = secure(cluster)
    auth = cluster.values.pop("auth")
    for step in ["open", "switch", "close"]:
        cluster.apply(securityChange={"from": ["PLAINTEXT"], "step": step})
    trust = {"security.protocol": "SSL", "ssl.ca.location": admin["ssl.ca.location"]}
    round_trip(trust | {"bootstrap.servers": f"{GATEWAY}:30292"})
    for step in ["open", "switch", "close"]:
        cluster.apply(auth=auth, securityChange={"from": ["PLAINTEXT", "SSL"], "step": step})
    round_trip(admin | {"bootstrap.servers": f"{GATEWAY}:30392"})


def test_definitions_destroy_and_remove_only_when_allowed(cluster):
    secure(cluster)
    acl = {"allow": "User:ann", "operations": ["read"], "topic": "orders"}
    cluster.apply(replicas=1, topics={"orders": {"settings": {"retention.ms": "30d"}}}, acls=[acl])
    shorter = {"topics": {"orders": {"settings": {"retention.ms": 3600000}}}, "acls": [acl | {"allow": "User:bo"}]}
    assert "post-upgrade" in cluster.helm(refusal, shorter)
    assert "3600000" not in cluster.klamm("export")
    cluster.apply(provisioning={"allowDataLoss": True}, **shorter)
    assert "3600000" in cluster.klamm("export") and "User:ann" in cluster.klamm("acl", "list")
    cluster.apply(provisioning={"pruneAcls": True}, topics={})
    acls = cluster.klamm("acl", "list")
    assert "User:ann" not in acls and "User:bo" in acls and "orders" in cluster.klamm("topic", "list")


def test_a_crash_of_all_nodes_with_a_lost_volume_is_mended_as_the_manual_says(cluster):
    def elect():
        cluster.klamm("partition", "elect-leader", "--unclean", "--all")
        return cluster.klamm("cluster", "health", "--brokers", 3)

    cluster.apply(topics={"load": {"partitions": 6}})
    until("three voters", lambda: len(cluster.voters()) == 3)
    with Load({"bootstrap.servers": f"klamm.{cluster.domain}:9092"}, "load") as load:
        pass
    identity, before = cluster.describe()["cluster_id"], cluster.nodes()
    cluster.plane.call("DELETE", f"{cluster.api}/persistentvolumeclaims/data-klamm-0")
    cluster.engine.podman("kill", *before)
    for name in before:
        cluster.plane.call("DELETE", f"{cluster.api}/pods/{name}")
    until("new pods", lambda: len(set(cluster.nodes().values()) - set(before.values())) == 3)
    # The order in which the nodes return decides whether a partition waits for the lost replica.
    until("leaders", elect)
    cluster.settle()
    assert cluster.describe()["cluster_id"] == identity
    load.audit()
    for pod in before.values():
        pod.restarts = 0


def test_an_expired_certificate_is_renewed_without_a_restart(cluster):
    def issue(seconds):
        """Puts a new key and certificate into the pod, as the kubelet does after a change of the secret."""
        end = time.strftime("%y%m%d%H%M%SZ", time.gmtime(time.time() + seconds))
        run("openssl", "genrsa", "-traditional", "-out", "new.key", 2048, cwd=folder)
        copy = ["-x509toreq", "-in", "tls.crt", "-copy_extensions", "copy", "-key", "new.key"]
        run("openssl", "x509", *copy, "-out", "new.csr", cwd=folder)
        signing = ["-batch", "-notext", "-config", "ca.cnf", "-cert", "ca.crt", "-keyfile", "ca.key", "-enddate", end]
        (node.volumes["tls"] / "tls.crt").write_text(run("openssl", "ca", *signing, "-in", "new.csr", cwd=folder))
        (node.volumes["tls"] / "tls.key").write_text((folder / "new.key").read_text())

    def health():
        return attempt(*cluster.engine.command, "exec", node.name, "klamm", "cluster", "health", *config)

    client, folder, config = secure(cluster), cluster.folder, ["--command-config", "/run/klamm/client.properties"]
    cluster.apply(replicas=1)
    node = cluster.nodes()["klamm-0"]
    (folder / "index").touch()
    (folder / "ca.cnf").write_text(AUTHORITY)
    issue(seconds=40)
    until("the certificate's end", lambda: "expired" in health().stderr)
    issue(seconds=86400)
    until("the renewed certificate", lambda: health().returncode == 0)
    round_trip(client)
    assert cluster.nodes() == {"klamm-0": node}


def test_a_dependency_is_rendered_without_a_cluster_and_keeps_its_id(cluster):
    parent, client = parent_chart(cluster.folder), {"bootstrap.servers": f"klamm.{cluster.domain}:9092"}
    place = ["--kubeconfig", cluster.plane.config, "--cache-dir", cluster.folder, "--namespace", cluster.namespace]

    def synchronise(**values):
        """Does what Argo CD does."""
        cluster.values |= values
        (cluster.folder / "values.json").write_text(json.dumps({"klamm": cluster.values}))
        given = ["--namespace", cluster.namespace, "--values", cluster.folder / "values.json"]
        run("kubectl", *place, "apply", "--filename", "-", input=run("helm", "template", "shop", parent, *given))
        cluster.settle()

    synchronise(replicas=1, networkPolicy={"enabled": True}, **example("separateControllers"))
    identity = cluster.describe()["cluster_id"]
    until("three voters", lambda: sorted(cluster.voters()) == [1000, 1001, 1002])
    cluster.klamm("topic", "create", "load", "--partitions", 6)
    folders = cluster.engine.podman("exec", "klamm-0", "bash", "-c", "ls -d /var/lib/klamm*/data/load-*").split()
    assert {folder.split("/")[3] for folder in folders} == {"klamm", "klamm-2"}

    # The first controller founded the cluster. It and a later broker have to find the id that it drew.
    voters = cluster.voters()
    with Load(client, "load"):
        cluster.replace_volumes("klamm-controller-0", "data")
        until("the vote of the new volume", lambda: cluster.voters().get(1000, voters[1000]) != voters[1000])
    synchronise(replicas=2)
    cluster.replace_volumes("klamm-1", "disk2")
    metas = cluster.engine.podman("exec", "klamm-1", "bash", "-c", "cat /var/lib/klamm*/data/meta.properties")
    assert metas.count(f"cluster.id={identity}\n") == 2


def test_a_visitor_signs_on_and_the_rest_proxy_keeps_rights(cluster):
    admin, values, on = secure(cluster), example("console"), {"enabled": True}
    console, proxy = "http://klamm-console:8080", "http://klamm-rest:8082/topics"
    claims = {"sub": "1", "preferred_username": "ann", "groups": ["support"]}
    with Provider(cluster.folder, ["klamm-console", "hush"], claims) as provider:
        cluster.secret("console-oidc", {"client-secret": "hush", "session-secret": secrets.token_hex()})
        cluster.secret("shop-login", {"password": PASSWORDS["shop"]})
        oauth = {"issuer": provider.issuer, "jwksUrl": f"{provider.issuer}/keys", "caSecretName": "tls"}
        values["auth"] = cluster.values["auth"] | {"oauth": values.pop("auth")["oauth"] | oauth}
        values["console"] |= {"publicUrl": console, "replicas": 2}
        values["settings"] |= cluster.values["settings"]
        values |= example("topics") | {"registry": on | {"rights": True}, "rest": on, "connect": on, "racks": on}
        values["topics"]["orders"]["replicationFactor"] = 1
        values["users"]["shop"]["acls"].append({"operations": ["write"], "topic": "/subjects/orders-value"})
        cluster.apply(replicas=1, **values)

        kind, order = "application/vnd.kafka.json.v2+json", {"item": "teapot", "email": "bo@example.com"}
        until("the proxy", lambda: http(proxy, "shop")[0] == 200)
        assert http(proxy)[0] == 401
        assert http(f"{proxy}/orders", "shop", {"records": [{"value": order}]}, kind)[0] == 200
        assert "bo@example.com" in str(read(admin, "orders", 6))
        subjects, schema = "http://klamm-registry:8081/subjects", {"schema": '"string"'}
        until("the registry", lambda: http(subjects, "shop")[0] == 200)
        assert http(f"{subjects}/orders-value/versions", "shop", schema)[0] == 200
        assert http(f"{subjects}/others-value/versions", "shop", schema)[0] == 403

        trust = ssl.create_default_context(cafile=cluster.folder / "ca.crt")
        trust.verify_flags &= ~ssl.VERIFY_X509_STRICT
        cookies = urllib.request.HTTPCookieProcessor()
        handlers = [cookies, urllib.request.HTTPSHandler(context=trust)]
        consoles = [pod for pod in cluster.kubelet.running() if pod.name.startswith("klamm-console")]
        until("two consoles", lambda: [pod.is_ready for pod in consoles] == [True, True])
        until("the console's login", lambda: http(console)[0] == 401)
        browser = urllib.request.build_opener(*handlers)
        with browser.open(f"{console}/login/start?next=/topics/orders") as page:
            shown = page.read().decode()
        assert "teapot" in shown and "[masked]" in shown and "bo@example.com" not in shown
        session = {
            "Host": "klamm-console:8080",
            "Cookie": "; ".join(f"{it.name}={it.value}" for it in cookies.cookiejar),
        }
        for pod in consoles:
            request = urllib.request.Request(f"http://{pod.address}:8080/topics/orders", headers=session)
            with urllib.request.urlopen(request) as page:
                assert "teapot" in page.read().decode()

        connectors = "http://klamm-connect:8083/connectors"
        until("Connect", lambda: http(connectors, "api")[0] == 200)
        sink = {"connector.class": "FileStreamSink", "topics": "orders", "file": "/tmp/orders"}
        sink["value.converter"] = "org.apache.kafka.connect.storage.StringConverter"
        assert http(connectors, "api", {"name": "file", "config": sink})[0] == 201
        clients = {pod.labels["app.kubernetes.io/component"]: pod for pod in cluster.kubelet.running()}
        for name in ["rest", "connect"]:
            settings = cluster.engine.podman("exec", clients[name].name, "cat", f"/run/klamm/{name}.properties")
            assert f"consumer.client.rack={clients[name].spec['nodeName']}\n" in settings
        settings = cluster.engine.podman("exec", clients["connect"].name, "cat", "/run/klamm/client.properties")
        assert f"client.rack={clients['connect'].spec['nodeName']}" in settings.splitlines()
        written = ["exec", clients["connect"].name, "cat", "/tmp/orders"]
        until("the sink's file", lambda: "teapot" in cluster.engine.podman(*written))
        assert "RackAwareReplicaSelector" in cluster.klamm("config", "describe", "--broker", 0, "--all")
