"""A backup in a store that wants checksums, answers conditional writes with 409, or ends its keys."""

from backup.failing_store import FailingStore
from harness.launcher import KLAMM, address
from harness.nodes import Case
from harness.servers import PASSWORD, S3
from harness.waiting import until


class Refusals(Case):
    def setUp(self):
        super().setUp()
        self.store, endpoint = S3(), address()
        self.addCleanup(self.store.kill)
        self.proxy = FailingStore(endpoint, self.store.address, 0)
        self.addCleanup(self.proxy.close)
        self.settings = {"endpoint": f"http://{endpoint}", "region": "us-east-1", "access.key.id": "test"}
        self.file("s3", self.settings | {"secret.access.key": PASSWORD})
        self.environment["KLAMM_BOOTSTRAP"] = self.klamm("node", {})
        self.sh("klamm topic create orders; echo first | klamm produce orders")

    def assert_backs_up(self):
        self.sh("klamm backup --to s3://test/backup --store-config s3.properties --once")
        self.sh("klamm backup verify --from s3://test/backup --store-config s3.properties")

    def test_object_lock_gets_its_checksums(self):
        def without_checksum(request):
            return 400 if request.command == "PUT" and "x-amz-checksum-sha256" not in request.headers else None

        self.proxy.refusal = without_checksum
        self.assert_backs_up()

    def test_a_conflict_is_retried(self):
        met = set()

        def at_first(request):
            is_first = "If-None-Match" in request.headers and request.path not in met
            met.update([request.path] if is_first else [])
            return 409 if is_first else None

        self.proxy.refusal = at_first
        self.assert_backs_up()
        self.assertGreater(len(met), 1)

    def test_a_running_backup_takes_new_keys(self):
        self.file("s3", self.settings | {"secret.access.key": PASSWORD, "region": "before"})
        backup = ["backup", "--to=s3://test/backup", "--store-config=s3.properties", "--interval=1s"]
        running = self.spawn("backup", KLAMM, *backup)

        def manifests():
            return sum("manifests/" in path for path in self.store.paths())

        until(manifests, what="a restore point")
        # The region is part of the signature's credential, so it stands in for a second key that MinIO would have to know.
        self.file("s3", self.settings | {"secret.access.key": PASSWORD})
        self.proxy.refusal = lambda request: 403 if "/before/" in request.headers["Authorization"] else None
        before = manifests()
        self.sh("echo second | klamm produce orders")
        until(lambda: manifests() > before + 1, what="further restore points")
        self.assertNotIn("403", running.log())
