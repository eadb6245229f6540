"""Nessie itself, and stand-ins that put the rules of other catalogs before Iceberg's own."""

import http.server
import json
import threading
import unittest
from itertools import count

from pyiceberg.table import StaticTable

from harness import launcher
from harness.launcher import PORTS
from harness.servers import S3
from harness.waiting import becomes, until
from tables.lake import Catalog, Dev, Nessie, by_pyiceberg, s3_properties, table

QUICK_UPKEEP = ["-supkeep.interval.ms=1000", "-supkeep.orphan.age.ms=8000"]


def setUpModule():
    global dev, catalog
    dev, catalog = Dev(), Catalog()
    unittest.addModuleCleanup(dev.kill)
    unittest.addModuleCleanup(catalog.kill)


def ids(name):
    return sorted(row["id"] for row in by_pyiceberg(catalog.url, name))


class StandIn(http.server.BaseHTTPRequestHandler):
    """Passes a request on to the catalog unless `refusal` has a reason against it."""

    def refusal(self, body):
        return None

    def amend(self, answer):
        pass

    def do_GET(self):
        body = self.rfile.read(int(self.headers.get("Content-Length", 0))).decode()
        if reason := self.refusal(json.loads(body or "{}")):
            status, text = 400, json.dumps({"error": {"message": reason, "type": "BadRequestException", "code": 400}})
        else:
            status, text = launcher.http(self.command, catalog.url + self.path, body)
        if status == 200 and text:
            self.amend(answer := json.loads(text))
            text = json.dumps(answer)
        self.send_response(status)
        self.end_headers()
        self.wfile.write(text.encode())

    do_POST = do_DELETE = do_GET

    def log_message(self, *_):
        pass


class Glue(StandIn):
    """It needs a location, and neither renames a table nor removes its files."""

    def refusal(self, body):
        if self.path.endswith("/tables") and "location" not in body:
            return "a table needs a location"
        return "unsupported" if self.path.endswith(("/rename", "purgeRequested=true")) else None

    def amend(self, answer):
        if answer.get("namespace") == ["placed"]:
            answer["properties"] = {"location": f"file://{catalog.folder}/placed"}
        elif "namespace" in answer:
            answer["properties"] = {}


class S3Tables(StandIn):
    """It drops a table only with its files, and does not keep up one with Iceberg's properties of expiry."""

    def refusal(self, body):
        if "history.expire" in json.dumps(body) or "location" in body or "remove-snapshots" in json.dumps(body):
            return "the service manages that"
        return "a table is always purged" if self.path.endswith("purgeRequested=false") else None


class OldIceberg(StandIn):
    """Before 1.9 it removes one snapshot in each update, and no schemas."""

    def refusal(self, body):
        updates = body.get("updates", [])
        is_new = any(it["action"] == "remove-schemas" or len(it.get("snapshot-ids", [])) > 1 for it in updates)
        return "cannot parse the update" if is_new else None


def serve(handler):
    server = http.server.ThreadingHTTPServer(("127.0.0.1", next(PORTS)), handler)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    return f"http://127.0.0.1:{server.server_port}"


class Catalogs(unittest.TestCase):
    def test_nessie_through_merges_restarts_and_a_rebuild(self):
        def current():
            status, text = launcher.http("GET", f"{nessie.url}/v1/main/namespaces/default/tables/branched")
            if status != 200:
                raise OSError(text)
            reader = s3_properties(store) | {"s3.region": "us-east-1"}
            return StaticTable.from_metadata(json.loads(text)["metadata-location"], reader)

        def rows():
            return {row["id"]: row["n"] for row in current().scan().to_arrow().to_pylist()}

        def change(number):
            latest[number % 3] = number
            dev.send("branched", ({"id": number % 3}, {"id": number % 3, "n": number, f"extra{number // 4}": 1}))
            becomes(rows, latest)

        store, latest = S3(), {}
        nessie = Nessie(store)
        self.addCleanup(store.kill)
        self.addCleanup(nessie.kill)
        dev.tool("topic", "create", "branched")
        login = [f"-siceberg.catalog.{name}={value}" for name, value in nessie.properties.items()]
        formats = ["--format=json", "--key-format=json", "--mode=upsert"]
        dev.create_table("branched", "--catalog", nessie.url, *formats, *login, *QUICK_UPKEEP)
        for number in range(6):
            change(number)
        until(lambda: current().current_snapshot().summary.operation.value == "replace")
        dev.stop_table("branched")
        dev.resume_table("branched")
        change(6)
        self.assertEqual((dev.status("branched")["error"], dev.status("branched")["warnings"]), (None, []))
        dev.rebuild_table("branched", "--partition-by=bucket(2, id)")
        change(7)
        self.assertEqual(len(current().spec().fields), 1)
        self.assertIn("its files stay", dev.at_worker("table", "drop", "branched"))
        self.assertRaises(OSError, current)

    def test_glue_gets_a_location(self):
        url = serve(Glue)
        dev.produce("glued", 'k|{"id": 1}')
        dev.create_table("glued", "--catalog", url)
        until(lambda: "set table.location" in (dev.status("glued")["error"] or ""))
        dev.at_worker("connect", "edit", "table-glued", "-s", f"table.location=file://{catalog.folder}/named")
        becomes(lambda: ids("glued"), [1])
        with self.assertRaisesRegex(OSError, "(?s)did not rename.*was not replaced"):
            dev.rebuild_table("glued")
        dev.send("glued", {"id": 2})
        becomes(lambda: ids("glued"), [1, 2])
        files = catalog.folder / "named"
        self.assertTrue(list(files.glob("default/glued/data/*.parquet")))
        dev.at_worker("table", "drop", "glued")
        self.assertEqual([*files.rglob("*.parquet"), *files.rglob("*.avro")], [])

        launcher.http("POST", f"{catalog.url}/v1/namespaces", '{"namespace": ["placed"]}')
        dev.create_table("glued", "--catalog", url, "--name=placed.t")
        until(lambda: list(catalog.folder.glob("placed/t/data/*.parquet")))

    def test_s3_tables_keeps_up_its_tables_itself(self):
        dev.produce("managed", 'k|{"id": 1}')
        bucket = "-siceberg.catalog.warehouse=arn:aws:s3tables:us-east-1:111122223333:bucket/lake"
        dev.create_table("managed", "--catalog", serve(S3Tables), bucket)
        becomes(lambda: ids("managed"), [1])
        dev.at_worker("table", "drop", "managed")
        self.assertRaises(OSError, ids, "managed")

    def test_snapshots_and_tags_expire_in_an_old_catalog(self):
        dev.produce("old", 'k|{"id": 0}')
        dev.create_table("old", "--catalog", serve(OldIceberg), *QUICK_UPKEEP)
        for number in range(1, 4):
            becomes(lambda: len(ids("old")), number)
            dev.send("old", {"id": number, f"extra{number}": 1})
        becomes(lambda: len(ids("old")), 4)
        old = table(catalog.url, "old")
        first, second = sorted(old.snapshots(), key=lambda it: it.sequence_number)[:2]
        old.manage_snapshots().create_tag(first.snapshot_id, "kept").commit()
        old.manage_snapshots().create_tag(second.snapshot_id, "brief", max_ref_age_ms=1).commit()
        old.transaction().set_properties({"history.expire.max-snapshot-age-ms": "1"}).commit_transaction()
        becomes(lambda: (sorted(old.refresh().refs()), len(old.snapshots())), (["kept", "main"], 2))
        until(lambda: "cannot remove the unused schemas" in dev.process.log())
        self.assertEqual(dev.status("old")["warnings"], [])

    def test_a_token_that_expires_early_is_fetched_again_also_after_its_server_was_away(self):
        numbers, valid, away = count(), [], []

        class Expiring(StandIn):
            def do_GET(self):
                is_login = self.path == "/v1/oauth/tokens"
                if not is_login and self.headers["Authorization"].removeprefix("Bearer ") in valid:
                    return super().do_GET()
                self.rfile.read(int(self.headers.get("Content-Length", 0)))
                valid.append(token := f"token{next(numbers)}")
                self.send_response(419 if not is_login else 503 if away else 200)
                self.end_headers()
                return self.wfile.write(json.dumps({"access_token": token, "expires_in": 3600}).encode())

            do_POST = do_GET

        dev.produce("tokens", 'k|{"id": 0}')
        dev.create_table("tokens", "--catalog", serve(Expiring), "-siceberg.catalog.credential=me:right")
        becomes(lambda: ids("tokens"), [0])
        away.append(True)
        valid.clear()
        dev.send("tokens", {"id": 1})
        until(lambda: "did not issue a token" in str(dev.status("tokens")["error"]))
        away.clear()
        becomes(lambda: (ids("tokens"), dev.status("tokens")["error"]), ([0, 1], None))

    def test_credentials_are_fetched_again_before_files_are_written(self):
        """All keys that the catalog has handed out expire between two commits."""
        keys, valid, refused = count(), [], []

        class Store(http.server.BaseHTTPRequestHandler):
            protocol_version = "HTTP/1.1"

            def do_GET(self):
                body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
                file, status, out = catalog.folder / self.path.removeprefix("/bucket/"), 200, b""
                if self.headers["Authorization"].split("Credential=")[1].split("/")[0] not in valid:
                    refused.append(self.path)
                    status, out = 400, b"<Error><Code>ExpiredToken</Code></Error>"
                elif self.command == "PUT":
                    file.write_bytes(body)
                else:
                    out = file.read_bytes()
                self.send_response(status)
                for name, value in {"ETag": '"1"', "Last-Modified": self.date_time_string()}.items():
                    self.send_header(name, value)
                self.send_header("Content-Length", str(len(out)))
                self.end_headers()
                self.wfile.write(out)

            do_PUT = do_GET
            log_message = StandIn.log_message

        class Vending(StandIn):
            def amend(self, answer):
                valid.append(key := f"key{next(keys)}")
                login = {"s3.access-key-id": key, "s3.secret-access-key": "test", "client.region": "us-east-1"}
                answer["config"] = login | {"s3.endpoint": store}

        store = serve(Store)
        dev.produce("vended", 'k|{"id": 0}')
        paths = ["-stable.property.write.data.path=s3://bucket", "-supkeep.interval.ms=0"]
        dev.create_table("vended", "--catalog", serve(Vending), *paths)
        for number in range(1, 4):
            becomes(lambda: dev.status("vended")["rows"], number)
            valid.clear()
            dev.send("vended", {"id": number})
        becomes(lambda: dev.status("vended")["rows"], 4)
        self.assertEqual(refused, [])
