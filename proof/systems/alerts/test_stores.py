"""Alerts about the users of an object store: backups, tiered storage and relay replication."""

from alerts import rules
from alerts.case import Case, provokes
from harness.launcher import KLAMM
from harness.servers import PASSWORD, S3
from harness.waiting import until


class Stores(Case):
    @provokes(KlammBackupFails="backup", KlammTierFails="tier-fails", KlammRelayFails="relay-fails")
    def test_the_object_store_dies(self):
        store = S3()
        self.addCleanup(store.kill)
        remote = {
            "klamm.remote.store": "s3",
            "klamm.remote.bucket": "test",
            "klamm.remote.endpoint": f"http://{store.address}",
            "klamm.remote.access.key.id": "test",
            "klamm.remote.secret.access.key": PASSWORD,
        }
        # The interval between attempts to upload, 30 s by default, shrinks as the rules' ranges do.
        interval_ms = int(rules.seconds("30s") * 1000)
        tiering = {"remote.log.storage.system.enable": "true", "remote.log.manager.task.interval.ms": interval_ms}
        self.own_settings = {node: {"broker.rack": f"zone-{node}"} for node in [1, 2, 3]}
        self.start(remote | tiering | {"log.retention.check.interval.ms": 5000}, count=3)

        self.sh("klamm topic create history --config remote.storage.enable=true --config segment.ms=3000")
        self.keep_writing("history")
        relayed = "--config klamm.replication.relay=true --config retention.bytes=1 --config segment.bytes=20000000"
        self.sh(f"klamm topic create clicks --replication-factor 2 {relayed}")
        # A broker relays only above 1.3 MB/s.
        self.keep_writing("clicks", bytes(500_000))

        login = {name: value for name, value in remote.items() if not name.endswith(("store", "bucket"))}
        keys = self.file("store", login)
        backup = ["backup", "--to=s3://test/backup", f"--store-config={keys}", "--topic=history", "--interval=5s"]
        self.spawn("backup", KLAMM, *backup)

        self.watch()
        for proof_of_use in [
            'klamm_backup_state{state="ok"}',
            "kafka_server_brokertopicmetrics_remotecopybytes_total",
            'klamm_relay_requests_total{request="get"}',
        ]:
            until(lambda series=proof_of_use: self.prometheus.query(f"{series} > 0"), what=proof_of_use)
        with self.cause_of():
            store.kill()
