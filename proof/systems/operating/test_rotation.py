"""Long-running programs keep working, without a restart, when a server that they call gets a new secret."""

import json
import shutil
import threading
from base64 import b64decode
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from urllib.parse import parse_qsl, urlsplit

from harness.launcher import KLAMM, Process, Server, address, http
from harness.nodes import rest
from harness.servers import PASSWORD, S3
from harness.waiting import becomes, until
from operating.test_health import PROVIDER
from queues.case import Case

AVRO = "io.confluent.connect.avro.AvroConverter"


class Rotation(Case):
    def set_secret(self, secret: str) -> None:
        self.file("draft", {"secret": secret})
        (self.folder / "draft.properties").replace(self.folder / "secrets.properties")

    @property
    def variable(self) -> str:
        return f"${{file:{self.folder}/secrets.properties:secret}}"


class HttpsS3(S3):
    """MinIO with a self-signed certificate."""

    def prepare(self) -> list[str]:
        (self.folder / "certs").mkdir()
        self.renew_certificate()
        return super().prepare()

    def renew_certificate(self) -> None:
        self.create_certificate()
        shutil.copy(self.folder / "server.crt", self.folder / "certs/public.crt")
        shutil.copy(self.folder / "server.key", self.folder / "certs/private.key")

    def is_ready(self) -> bool:
        return Server.is_ready(self)

    def rotate(self, password: str) -> None:
        """Restarts the store with another secret key and another certificate."""
        self.kill()
        self.renew_certificate()
        self.command = [word.replace(f"PASSWORD={PASSWORD}", f"PASSWORD={password}") for word in self.command]
        self.start()

    def count(self, prefix: str) -> int:
        return len(list(Path(self.folder, "data/test", prefix).rglob("xl.meta")))


class ObjectStore(Rotation):
    def test_the_tier_and_a_backup_follow_a_new_key_and_a_new_ca(self) -> None:
        store = HttpsS3()
        self.addCleanup(store.kill)
        self.set_secret(PASSWORD)
        login = PROVIDER | {
            "klamm.remote.endpoint": f"https://{store.address}",
            "klamm.remote.ca.file": str(store.folder / "server.crt"),
            "klamm.remote.access.key.id": "test",
            "klamm.remote.secret.access.key": self.variable,
        }
        tier = {
            "remote.log.storage.system.enable": "true",
            "remote.log.manager.task.interval.ms": "500",
            "rlmm.config.remote.log.metadata.topic.replication.factor": "1",
            "rlmm.config.remote.log.metadata.topic.min.isr": "1",
            "klamm.remote.store": "s3",
            "klamm.remote.bucket": "test",
            "klamm.remote.prefix": "tier",
        }
        self.environment["KLAMM_BOOTSTRAP"] = self.klamm("node", login | tier)
        self.sh("klamm topic create history --config remote.storage.enable=true --config segment.ms=500")
        keys = self.file("store", login)
        self.spawn("backup", KLAMM, "backup", "--to=s3://test/backup", f"--store-config={keys}", "--interval=2s")

        def wait_for_uploads() -> None:
            before = {prefix: store.count(prefix) for prefix in ["tier", "backup/data"]}

            def idle() -> list[str]:
                self.sh("echo record | klamm produce history")
                return [prefix for prefix, count in before.items() if store.count(prefix) <= count]

            becomes(idle, [])

        wait_for_uploads()
        store.rotate("second-secret")
        self.set_secret("second-secret")
        wait_for_uploads()


class RegistryLogin(Rotation):
    def start_registry(self, password: str) -> Process:
        users = self.file("users", {"service": f"{password},role", "admin": "admin,role"})
        settings = [f"listeners={self.url}", "authentication.method=BASIC", f"klamm.authentication.file={users}"]
        registry = self.spawn("registry", KLAMM, "registry", *(f"--set={setting}" for setting in settings))
        until(lambda: http("GET", f"{self.url}/subjects")[0] == 401, what="the registry")
        return registry

    def test_the_broker_converters_the_proxy_and_the_console_follow_a_new_password(self) -> None:
        self.url, worker, proxy, console = (f"http://{address()}" for _ in range(4))
        self.set_secret("first-secret")

        def login(prefix: str, url_prefix: str | None = None) -> dict[str, str]:
            url = f"{prefix if url_prefix is None else url_prefix}schema.registry.url"
            return {url: self.url, f"{prefix}basic.auth.user.info": f"service:{self.variable}"}

        broker = self.environment["KLAMM_BOOTSTRAP"] = self.klamm("node", PROVIDER | login("confluent."))
        registry = self.start_registry("first-secret")
        converter = {"value.converter": AVRO} | login("value.converter.")
        # Without restarts, a task that fails once stays failed.
        own = {"listeners": worker, "bootstrap.servers": broker, "klamm.restart.enable": "false"}
        self.spawn("connect", KLAMM, "connect", "--config", self.file("worker", PROVIDER | own | converter))
        file = self.file("proxy", PROVIDER | {"listeners": proxy} | login("schema.registry.", ""))
        self.spawn("rest", KLAMM, "rest", "--config", file)
        file = self.file("console", PROVIDER | login(""))
        self.spawn("console", KLAMM, "console", "--listen", console.removeprefix("http://"), "--registry-config", file)

        self.sh("klamm topic create orders --config confluent.value.schema.validation=true")
        sinks = {"of-worker": {}, "of-connector": converter}
        for name, settings in sinks.items():
            sink = {"connector.class": "FileStreamSink", "topics": "orders", "file": str(self.folder / name)}
            until(lambda name=name, sink=sink | settings: rest(f"{worker}/connectors/{name}/config", "PUT", sink))

        def use_all(field: str) -> None:
            # No cache has a new schema, so the proxy, the broker and the converters each have to log in.
            fields = [{"name": field, "type": "string", "default": ""}]
            schema = json.dumps({"type": "record", "name": "Order", "fields": fields})
            body = json.dumps({"value_schema": schema, "records": [{"value": {field: f"value-{field}"}}]})
            post = f"curl -s -H 'Content-Type: application/vnd.kafka.avro.v2+json' -d '{body}' {proxy}/topics/orders"
            until(lambda: self.sh(post, None), lambda answer: '"error_code":null' in answer, what="a produced record")
            for name in sinks:
                until(lambda name=name: f"value-{field}" in (self.folder / name).read_text(), what=f"the sink {name}")
            until(lambda: "orders-value" in http("GET", f"{console}/schemas")[1], what="the console's subjects")

        use_all("before")
        registry.terminate()
        registry.wait()
        self.start_registry("second-secret")
        self.assertNotIn("orders-value", http("GET", f"{console}/schemas")[1])
        self.set_secret("second-secret")
        use_all("after")


class TokenEndpoint(BaseHTTPRequestHandler):
    """An OpenID provider that rejects every code, and reports the client secret that it has got."""

    server: Provider

    def do_GET(self) -> None:
        paths = {"authorization_endpoint": "authorize", "token_endpoint": "token", "jwks_uri": "keys"}
        issuer = self.server.issuer
        self.respond(200, {"issuer": issuer} | {name: f"{issuer}/{path}" for name, path in paths.items()})

    def do_POST(self) -> None:
        self.rfile.read(int(self.headers["Content-Length"]))
        self.server.logins.append(b64decode(self.headers["Authorization"].split()[1]).decode())
        self.respond(400, {"error": "invalid_grant"})

    def respond(self, status: int, body: object) -> None:
        self.send_response(status)
        self.end_headers()
        self.wfile.write(json.dumps(body).encode())


class Provider(ThreadingHTTPServer):
    def __init__(self) -> None:
        super().__init__(("127.0.0.1", 0), TokenEndpoint)
        self.issuer = f"http://127.0.0.1:{self.server_address[1]}"
        self.logins: list[str] = []
        threading.Thread(target=self.serve_forever, daemon=True).start()


class SingleSignOn(Rotation):
    def test_the_console_follows_a_new_client_secret(self) -> None:
        provider = self.enterContext(Provider())
        self.addCleanup(provider.shutdown)
        self.set_secret("first")
        own = {"issuer.url": provider.issuer, "client.id": "console", "client.secret": self.variable}
        file = self.file("oidc", PROVIDER | {f"klamm.console.oidc.{name}": value for name, value in own.items()})
        client = self.file("client", {"security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": "OAUTHBEARER"})
        listen = address()
        options = [f"--listen={listen}", f"--public-url=http://{listen}", f"--oidc={file}"]
        self.spawn("console", KLAMM, "console", "-b", address(), f"--command-config={client}", *options)

        def log_in() -> None:
            curl = "curl -s -b cookies -c cookies -o /dev/null"
            page = until(lambda: self.sh(f"{curl} -w '%{{redirect_url}}' http://{listen}/login/start", None))
            state = dict(parse_qsl(urlsplit(page).query))["state"]
            self.sh(f"{curl} 'http://{listen}/login/callback?code=any&state={state}'")

        log_in()
        self.set_secret("second")
        log_in()
        self.assertEqual(provider.logins, ["console:first", "console:second"])
