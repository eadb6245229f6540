"""OAuth assertions of clients and nodes: PyJWT checks them, and Kafka's client has to send the same."""

import base64
import json
import shlex
import threading
import time
import uuid
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from urllib.parse import parse_qsl

import jwt
from cryptography.hazmat.primitives.serialization import load_pem_private_key

from harness.launcher import PORTS, address
from harness.nodes import KAFKA_VERSION, Case, java_with
from harness.waiting import until

PACKAGE = "org.apache.kafka.common.security.oauthbearer"
MODULE = f"{PACKAGE}.OAuthBearerLoginModule required;"
BEARER = {"jwt.retriever.class": f"{PACKAGE}.JwtBearerJwtRetriever"}
KEY, TEMPLATE = "assertion.private.key.file", "assertion.template.file"
PASSPHRASE = "assertion.private.key.passphrase"
SIGNED = {KEY: "rsa.pem", "assertion.claim.iss": "shop", "assertion.claim.sub": "ann", "assertion.claim.aud": "idp"}
BY_CURVE = SIGNED | {KEY: "ec.pem", "assertion.algorithm": "ES256"}
SECRET = {"client.credentials.client.id": "a&b", "client.credentials.client.secret": "s"}
# What precedes the private number in a P-256 key of Java's, which has no public half.
JAVAS_PREFIX = bytes.fromhex("3041020100301306072a8648ce3d020106082a8648ce3d030107042730250201010420")


class Provider(BaseHTTPRequestHandler):
    """Gives a token for a valid assertion, and keeps each request without its times and ids."""

    def do_POST(self):
        case = self.server.case
        form = dict(parse_qsl(self.rfile.read(int(self.headers["Content-Length"])).decode(), keep_blank_values=True))
        for field in {"assertion", "client_assertion"} & set(form):
            header = jwt.get_unverified_header(form[field])
            key = case.keys[header["alg"]].public_key()
            claims = jwt.decode(form[field], key, [header["alg"]], audience="idp")
            claims |= {name: claims[name] - claims["iat"] for name in ["iat", "nbf", "exp"] if name in claims}
            if "jti" in claims:
                case.ids.append(claims["jti"])
                claims["jti"] = uuid.UUID(claims["jti"]).version
            form[field] = header, claims
        case.requests.append(form | {name: self.headers[name] for name in ["Authorization", "Content-Type"]})

        now = int(time.time())
        claims = {"sub": "ann", "iss": "idp", "aud": "kafka", "iat": now, "exp": now + case.token_seconds}
        self.send_response(200)
        self.end_headers()
        token = jwt.encode(claims, case.keys["RS256"], "RS256", {"kid": "k"})
        self.wfile.write(json.dumps({"access_token": token}).encode())

    def log_message(self, *_):
        pass


class Assertions(Case):
    def setUp(self):
        super().setUp()
        self.sh("openssl genpkey -algorithm RSA -out rsa.pem")
        self.sh("openssl genpkey -algorithm EC -pkeyopt ec_paramgen_curve:P-256 -out ec.pem")
        self.sh("openssl pkcs8 -topk8 -in rsa.pem -v1 PBE-SHA1-3DES -passout pass:sesame -out locked.pem")
        files = {"RS256": "rsa.pem", "ES256": "ec.pem"}
        self.keys = {name: load_pem_private_key((self.folder / files[name]).read_bytes(), None) for name in files}
        public = jwt.algorithms.RSAAlgorithm.to_jwk(self.keys["RS256"].public_key(), as_dict=True)
        (self.folder / "keys.json").write_text(json.dumps({"keys": [public | {"kid": "k"}]}))

        self.requests, self.ids, self.token_seconds = [], [], 3600
        provider = self.enterContext(ThreadingHTTPServer(("127.0.0.1", next(PORTS)), Provider))
        provider.case = self
        threading.Thread(target=provider.serve_forever, daemon=True).start()
        self.addCleanup(provider.shutdown)
        self.url = f"http://127.0.0.1:{provider.server_port}/token"

    def start(self, count, login):
        brokers, voters = [address() for _ in range(count)], [address() for _ in range(count)]
        oauth = {"jwks.endpoint.url": "file:keys.json", "expected.issuer": "idp", "expected.audience": "kafka"}
        oauth |= login | {"token.endpoint.url": self.url}
        settings = {
            "listener.security.protocol.map": "PLAINTEXT:SASL_PLAINTEXT,CONTROLLER:SASL_PLAINTEXT",
            "sasl.enabled.mechanisms": "OAUTHBEARER",
            "sasl.mechanism.inter.broker.protocol": "OAUTHBEARER",
            "sasl.mechanism.controller.protocol": "OAUTHBEARER",
        }
        for prefix in ["listener.name.plaintext.oauthbearer.", "listener.name.controller."]:
            settings |= {f"{prefix}sasl.oauthbearer.{name}": value for name, value in oauth.items()}
        cluster = self.sh("klamm random-uuid").strip()
        for node, broker in enumerate(brokers, 1):
            self.start_node(self.node_file(f"node{node}", node, broker, voters, settings), cluster)
        self.broker = brokers[0]
        health = f"klamm cluster health --brokers {count} --command-config {self.client(SECRET)}"
        until(lambda: self.sh(health, None) == "healthy\n")

    def client(self, oauth, name="client"):
        settings = {
            "bootstrap.servers": self.broker,
            "security.protocol": "SASL_PLAINTEXT",
            "sasl.mechanism": "OAUTHBEARER",
            "sasl.jaas.config": MODULE,
            "sasl.login.callback.handler.class": f"{PACKAGE}.OAuthBearerLoginCallbackHandler",
            "sasl.oauthbearer.token.endpoint.url": self.url,
        }
        return self.file(name, settings | {f"sasl.oauthbearer.{key}": value for key, value in oauth.items()})

    def test_requests_equal_those_of_javas_client(self):
        self.start(1, SECRET)
        template = {"header": {"kid": "7", "alg": "none"}, "payload": {"sub": "b", "exp": 1, "aud": ["idp", "ü"]}}
        (self.folder / "template.json").write_text(json.dumps(template))
        (self.folder / "ready.jwt").write_text(jwt.encode({"aud": "idp", "sub": "pod"}, self.keys["ES256"], "ES256"))
        number = self.keys["ES256"].private_numbers().private_value
        (self.folder / "java.key").write_bytes(base64.b64encode(JAVAS_PREFIX + number.to_bytes(32)))
        times = {"exp.seconds": 900, "nbf.seconds": 0, "jti.include": "true"}
        sources = [
            SIGNED,
            SIGNED | SECRET | {"scope": "read write"},
            SIGNED | {f"assertion.claim.{name}": value for name, value in times.items()},
            SIGNED | {TEMPLATE: "template.json"},
            SIGNED | {KEY: "locked.pem", PASSPHRASE: "sesame"},
            SIGNED | {"assertion.file": "ready.jwt"},
            BY_CURVE,
            BY_CURVE | {KEY: "java.key"},
        ]
        cases = [*sources, *(source | BEARER for source in sources), SECRET | {KEY: "rsa.pem"}]
        files = [self.client(case, f"client{number}") for number, case in enumerate(cases)]

        ours = []
        for file in files:
            self.requests.clear()
            self.sh(f"klamm topic list --command-config {file}")
            ours.append(self.requests[-1])

        self.requests.clear()
        paths = [*self.folder.iterdir()]
        allowed = {"urls": self.url, "files": ",".join([*map(str, paths), *(path.name for path in paths)])}
        options = [f"-Dorg.apache.kafka.sasl.oauthbearer.allowed.{kind}={value}" for kind, value in allowed.items()]
        program = str(Path(__file__).with_name("FetchTokens.java"))
        self.sh(shlex.join([*java_with(KAFKA_VERSION), *options, program, *files]))
        self.assertEqual(ours, self.requests)

    def test_nodes_log_in_with_a_new_assertion_from_the_present_files(self):
        self.token_seconds = 6
        self.sh("""echo '{"header": {"kid": "old"}}' > template.json""")
        self.start(2, BY_CURVE | BEARER | {TEMPLATE: "template.json", "assertion.claim.jti.include": "true"})
        self.sh("""echo '{"header": {"kid": "new"}}' > next; mv next template.json""")
        until(lambda: [sent for sent in self.requests if "assertion" in sent and sent["assertion"][0]["kid"] == "new"])
        ids = [*self.ids]
        self.assertEqual(len(ids), len(set(ids)))

    def test_files_work_as_people_save_them_or_the_error_names_the_cause(self):
        self.start(1, SECRET)
        self.sh("openssl pkcs8 -topk8 -in rsa.pem -passout pass:sesame -out aes.pem; touch empty")
        self.sh("openssl rsa -in rsa.pem -traditional | sed 's/$/\r/' > windows.pem; openssl ec -in ec.pem > sec1.pem")
        self.sh("openssl rsa -in rsa.pem -pubout > public.pem; echo '{\"header\": 1}' > odd.json")
        (self.folder / "marked.json").write_text("{}\r\n", "utf-8-sig")
        (self.folder / "wide.json").write_text("{}", "utf-16")
        for case in [
            SIGNED | {KEY: "aes.pem", PASSPHRASE: "sesame"},
            SIGNED | {KEY: "windows.pem", TEMPLATE: "marked.json"},
            BY_CURVE | {KEY: "sec1.pem", "assertion.algorithm": "es256"},
        ]:
            self.sh(f"klamm topic list --command-config {self.client(case)}")

        self.requests.clear()
        for wrong, reason in [
            ({KEY: "missing"}, "missing: No such file"),
            ({KEY: "empty"}, "no private key"),
            ({KEY: "public.pem"}, "no private key"),
            ({KEY: "ec.pem"}, "does not match the algorithm"),
            ({KEY: "aes.pem", PASSPHRASE: "other"}, "passphrase is missing or wrong"),
            ({KEY: "locked.pem"}, "passphrase is missing or wrong"),
            ({TEMPLATE: "wide.json"}, "not UTF-8"),
            ({TEMPLATE: "odd.json"}, "its header is not"),
            ({TEMPLATE: "rsa.pem"}, "not JSON"),
            ({"assertion.file": "rsa.pem"}, "no signed JSON Web Token"),
            ({"assertion.claim.exp.seconds": -1}, "from 0 to 86400"),
        ]:
            self.assertIn(reason, self.sh(f"! klamm topic list --command-config {self.client(SIGNED | wrong)} 2>&1"))
        self.assertEqual(self.requests, [])
