"""Alerts about connectors, change data capture and tables."""

import signal

from alerts.case import Case, provokes
from harness.cluster import capture
from harness.launcher import KLAMM, address
from harness.nodes import rest
from harness.servers import Postgres
from harness.waiting import until


class Connectors(Case):
    def setUp(self):
        super().setUp()
        self.start()
        self.worker_address = address()
        url = self.environment["KLAMM_CONNECT_URL"] = f"http://{self.worker_address}"
        settings = [f"bootstrap.servers={self.broker}", f"listeners={url}", "offset.flush.interval.ms=1000"]
        self.worker = self.spawn("worker", KLAMM, "connect", *(f"--set={setting}" for setting in settings))
        until(lambda: rest(f"{url}/health"), what="the worker")
        self.watch(connect=self.worker_address)

    def database(self):
        database = Postgres()
        self.addCleanup(database.kill)
        database.sql("CREATE TABLE orders (id int PRIMARY KEY); INSERT INTO orders VALUES (1)")
        return database

    def wait_for_records(self, topic):
        until(lambda: self.sh(f"klamm consume {topic} --until-end", None), what=f"a record in {topic}")

    @provokes(KlammCaptureGap="capture-gap", KlammCaptureFallsBehind=None, KlammConnectTaskFailed="connector-failed")
    def test_a_captured_table_is_truncated_and_its_database_dies(self):
        database = self.database()
        url = f"http://{self.worker_address}/connectors/shop/config"
        until(lambda: rest(url, "PUT", capture(database, "orders")), what="the connector")
        self.wait_for_records("db.public.orders")
        with self.cause_of("KlammCaptureGap"):
            database.sql("TRUNCATE orders")

        # An idle database must not look like lag.
        with self.cause_of("KlammCaptureFallsBehind", "KlammConnectTaskFailed", quiet_for="16m"):
            database.kill()

    @provokes(KlammConnectWorkerDown="service-fails")
    def test_the_worker_stops(self):
        with self.cause_of():
            self.stop(self.worker)

    @provokes(KlammTableWaits=None)
    def test_a_copied_database_gets_a_table_without_a_key(self):
        database = self.database()
        self.sh(f"klamm database copy shop --from {database.url} --to topics")
        self.wait_for_records("copy-shop.public.orders")
        with self.cause_of():
            database.sql("CREATE TABLE keyless (n int); INSERT INTO keyless VALUES (1)")

    @provokes(KlammTableFallsBehind="group-behind")
    def test_the_worker_of_a_table_hangs(self):
        # Only the catalog of `klamm dev` is used.
        catalog = address().split(":")[1]
        others = [f"--{part}-port=0" for part in ["registry", "connect", "console"]]
        self.spawn("dev", KLAMM, "dev", f"--port={address().split(':')[1]}", f"--catalog-port={catalog}", *others)
        until(lambda: rest(f"http://127.0.0.1:{catalog}/v1/config"), what="the catalog")

        self.sh("klamm topic create orders")
        self.keep_writing("orders", b'{"id": 1}')
        self.wait_for_records("orders")
        options = f"--format json --catalog http://127.0.0.1:{catalog} -scommit.interval.ms=3000"
        self.sh(f"klamm table create orders {options}")
        until(lambda: self.prometheus.query('kafka_consumergroup_lag{consumergroup="connect-table-orders"}'))
        with self.cause_of(quiet_for="16m", doctor="--max-lag 45s"):
            self.worker.send_signal(signal.SIGSTOP)
