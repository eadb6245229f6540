"""A late request or a worker that was paused changes nothing, and a topic that is made again is read whole."""

import json
import signal
import socket
import threading
from contextlib import suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from harness.case import Case
from harness.cluster import SCHEMALESS, Worker
from harness.launcher import PORTS, http, scratch
from harness.servers import PASSWORD, MariaDb, OpenSearch, Postgres, Redis
from harness.waiting import becomes, until

PLACEHOLDER = "__debezium_unavailable_value"


class Delay:
    """A proxy. After `hold`, it keeps back one connection from the next bytes with these words on, until `deliver`."""

    def __init__(self, port):
        self.listener, self.target = socket.create_server(("127.0.0.1", next(PORTS))), ("127.0.0.1", port)
        self.address = f"127.0.0.1:{self.listener.getsockname()[1]}"
        self.words = None
        threading.Thread(target=self.accept, daemon=True).start()

    def hold(self, words):
        self.held, self.released, self.answered = threading.Event(), threading.Event(), threading.Event()
        self.words = words

    def deliver(self):
        assert self.held.is_set()
        self.released.set()
        assert self.answered.wait(60)

    def accept(self):
        with suppress(OSError):
            while True:
                client, late = self.listener.accept()[0], []
                server = socket.create_connection(self.target)
                for way in [self.ask, self.answer]:
                    threading.Thread(target=way, args=(client, server, late), daemon=True).start()

    def ask(self, client, server, late):
        with suppress(OSError), client:
            while data := client.recv(1 << 20):
                if self.words and self.words in data:
                    self.words = None
                    self.held.set()
                    self.released.wait()
                    late.append(self.answered)
                server.sendall(data)

    def answer(self, client, server, late):
        with suppress(OSError), server:
            while data := server.recv(1 << 20):
                for answered in late:
                    answered.set()
                client.sendall(data)


class PausedWorker(Case):
    def test_its_batch_does_not_undo_the_writes_of_its_successor(self):
        def started(server):
            self.addCleanup(server.kill)
            return server

        postgres, maria, redis, search = (started(kind()) for kind in [Postgres, MariaDb, Redis, OpenSearch])
        sql = {"connector.class": "sql-sink", "insert.mode": "upsert", "pk.mode": "record_key", "auto.create": True}
        sql["table.name.format"] = "t"

        def document():
            return json.loads(http("GET", f"http://{search.address}/t/_doc/a")[1]).get("_source", {}).get("state")

        sinks = {
            "postgres": (postgres, sql, f"postgresql://test:{PASSWORD}@%s/test?sslmode=disable"),
            "maria": (maria, sql, f"mysql://test:{PASSWORD}@%s/test?ssl-mode=disabled"),
            "redis": (redis, {"connector.class": "redis-sink"}, f"redis://:{PASSWORD}@%s"),
            "search": (search, {"connector.class": "opensearch-sink"}, "http://%s"),
        }

        def read():
            return [*(it.sql("SELECT state FROM t") for it in [postgres, maria]), *redis.ask("HGET t:a state"), document()]

        self.broker.produce("t", 'a|{"state":"new"}')
        proxies = []
        for name, (server, settings, url) in sinks.items():
            proxies.append(Delay(server.port))
            self.addCleanup(proxies[-1].listener.close)
            self.worker.put(name, SCHEMALESS, settings, {"topics": "t", "connection.url": url % proxies[-1].address})
        becomes(read, ["new"] * 4)
        for proxy in proxies:
            proxy.hold(b"open")
        self.broker.produce("t", 'a|{"state":"open"}')
        until(lambda: all(proxy.held.is_set() for proxy in proxies))
        self.worker.process.send_signal(signal.SIGSTOP)
        try:
            started(Worker(self.broker))
            self.broker.produce("t", 'a|{"state":"paid"}')
            becomes(read, ["paid"] * 4)
            for proxy in proxies:
                proxy.deliver()
        finally:
            self.worker.process.send_signal(signal.SIGCONT)

        def has_given_up():
            self.assertEqual(read(), ["paid"] * 4)
            log = (self.worker.folder / "log").read_text()
            return all(f"task {name}-0 retries: the task has lost its partitions" in log for name in sinks)

        until(has_given_up)
        self.assertEqual(read(), ["paid"] * 4)


class Repeats(Case):
    def delay(self, server):
        proxy = Delay(server.port)
        self.addCleanup(proxy.listener.close)
        return proxy

    def check(self, name, proxy, settings, read, late=(b"open", {"state": "open"})):
        """Holds the write of `open` back until `paid` is written."""
        self.broker.produce(name, 'a|{"state":"new","body":"large"}')
        self.worker.put(name, SCHEMALESS, settings, {"topics": name, "write.timeout.ms": 2000, "max.retries": 50})
        becomes(read, "new")
        proxy.hold(late[0])
        self.broker.produce(name, f"a|{json.dumps(late[1])}")
        becomes(read, "open")
        self.broker.produce(name, 'a|{"state":"paid"}')
        becomes(read, "paid")
        proxy.deliver()
        self.assertEqual(read(), "paid")

    def test_opensearch(self):
        search = OpenSearch()
        self.addCleanup(search.kill)
        proxy = self.delay(search)
        own = {"connector.class": "opensearch-sink", "connection.url": f"http://{proxy.address}"}
        confluent = own | {"connector.class": "ElasticsearchSink"}
        for name, settings, document in [
            ("whole", own, {}),
            ("kept", own, {"body": PLACEHOLDER}),
            ("offsets", confluent, {}),
            ("merged", confluent | {"write.method": "upsert"}, {}),
        ]:

            def read(name=name):
                return (
                    json.loads(http("GET", f"http://{search.address}/{name}/_doc/a")[1]).get("_source", {}).get("state")
                )

            with self.subTest(name):
                self.check(name, proxy, settings, read, (b'"open"', {"state": "open", **document}))

    def test_redis(self):
        redis = Redis()
        self.addCleanup(redis.kill)
        proxy = self.delay(redis)
        settings = {"connector.class": "redis-sink", "connection.url": f"redis://:{PASSWORD}@{proxy.address}"}
        self.check("hashes", proxy, settings, lambda: "".join(redis.ask("HGET hashes:a state")))

    def test_postgres(self):
        database = Postgres()
        self.addCleanup(database.kill)
        proxy = self.delay(database)
        settings = {
            "connector.class": "sql-sink",
            "insert.mode": "upsert",
            "pk.mode": "record_key",
            "auto.create": True,
        }
        settings |= {"connection.url": f"postgresql://test:{PASSWORD}@{proxy.address}/test?sslmode=disable"}
        self.check("rows", proxy, settings, lambda: database.sql("SELECT state FROM rows"))

    def test_a_topic_that_is_made_again_under_a_running_sink(self):
        folder = scratch()
        self.broker.produce("again", "a|1", "a|2")
        lake = {"connector.class": "object-sink", "store.url": str(folder), "flush.size": 1}
        for name, settings in [("file", {"connector.class": "file-sink", "file": f"{folder}/out"}), ("lake", lake)]:
            self.worker.put(name, SCHEMALESS, settings, {"topics": "again"})
        becomes(lambda: ((folder / "out").read_text().split(), len(list(folder.glob("again/*")))), (["1", "2"], 2))
        # The frozen worker cannot see that the topic was gone.
        self.worker.process.send_signal(signal.SIGSTOP)
        try:
            self.broker.tool("topic", "delete", "again")
            until(lambda: self.broker.produce("again", "a|3", "a|4", "a|5") is None)
        finally:
            self.worker.process.send_signal(signal.SIGCONT)
        becomes(lambda: (folder / "out").read_text().split()[-3:], ["3", "4", "5"])
        self.worker.shows("lake", "it was recreated")

    def test_the_object_sink_waits_as_long_as_the_store_asks(self):
        class Busy(BaseHTTPRequestHandler):
            def do_GET(self):
                asked.append(self.path)
                self.send_response(503)
                self.send_header("Retry-After", "600")
                self.send_header("Content-Length", "0")
                self.end_headers()

        asked, server = [], ThreadingHTTPServer(("127.0.0.1", next(PORTS)), Busy)
        threading.Thread(target=server.serve_forever, daemon=True).start()
        self.addCleanup(server.server_close)
        self.addCleanup(server.shutdown)
        self.broker.produce("busy", "a|1")
        store = {"store.url": "s3://test", "s3.endpoint": f"http://127.0.0.1:{server.server_port}", "topics": "busy"}
        login = {"aws.access.key.id": "test", "aws.secret.access.key": PASSWORD}
        self.worker.put("busy", SCHEMALESS, {"connector.class": "s3-sink"}, store, login)
        until(self.worker.log, lambda log: "asked to retry after 600s" in log)
        self.worker.rest("DELETE", "/busy")
        self.assertEqual(len(asked), 1)
