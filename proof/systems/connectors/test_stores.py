"""The connectors for S3, OpenSearch, Redis, HTTP and programs, and a disk that is full."""

import json
from pathlib import Path
from urllib.parse import quote

from harness.case import Case, dead_letters
from harness.cluster import SCHEMALESS, Worker
from harness.launcher import PORTS, http, scratch
from harness.servers import PASSWORD, S3, OpenSearch, Redis
from harness.waiting import becomes, until


class Stores(Case):
    def sink(self, connector: str, topic: str, settings: dict[str, object]) -> None:
        self.worker.put(topic, SCHEMALESS, {"connector.class": connector, "topics": topic}, settings)

    def test_s3_has_each_record_once_after_kills(self) -> None:
        s3 = S3()
        self.addCleanup(s3.kill)
        self.broker.tool("topic", "create", "numbers", "--partitions", 2)
        settings = {
            "store.url": "s3://test/lake",
            "s3.endpoint": f"http://{s3.address}",
            "aws.access.key.id": "test",
            "tasks.max": 2,
        }
        settings |= {"flush.size": 40, "rotate.interval.ms": 700, "partition.fields": "odd"}
        self.sink("s3-sink", "numbers", settings | {"aws.secret.access.key": "wrong"})
        self.worker.shows("numbers", "SignatureDoesNotMatch")
        self.sink("s3-sink", "numbers", settings | {"aws.secret.access.key": PASSWORD})

        def files() -> list[str]:
            return [path for path in s3.paths() if path.startswith("lake/numbers/odd=")]

        for start, victim in [(0, self.worker), (500, s3), (1000, self.worker)]:
            before = files()
            self.broker.produce("numbers", *(f'{n}|{{"n":{n},"odd":{n % 2}}}' for n in range(start, start + 500)))
            until(files, before.__ne__)
            victim.kill()
            victim.start()
        becomes(
            lambda: sum(
                each["offset"]["kafka_offset"] for each in self.worker.rest("GET", "/numbers/offsets")["offsets"]
            ),
            1500,
        )
        lines = [line for path in files() for line in s3.get(quote(path)).splitlines()]
        self.assertEqual(sorted(json.loads(line)["n"] for line in lines), list(range(1500)))

    def test_a_reset_writes_the_objects_again(self) -> None:
        lake = scratch()
        self.broker.produce("again", "a|1")
        self.sink("object-sink", "again", {"store.url": str(lake), "flush.size": 1})
        until(lambda: self.worker.rest("GET", "/again/offsets")["offsets"])
        self.worker.reset_offsets("again")
        becomes(lambda: [path.read_text() for path in lake.glob("again/*")], ["1\n", "1\n"])

    def test_opensearch_indexes_deletes_and_refuses(self) -> None:
        search = OpenSearch()
        self.addCleanup(search.kill)
        self.broker.produce(
            "Docs", "never|", 'a|{"n":1}', 'b|{"n":2}', 'bad|{"n":"text"}', 'a|{"n":3}', "b|", '|{"n":4}'
        )
        self.sink("opensearch-sink", "Docs", {"connection.url": f"http://{search.address}", **dead_letters("dead")})

        def documents() -> dict[str, int]:
            found = json.loads(http("GET", f"http://{search.address}/docs/_search")[1])
            return {hit["_id"]: hit["_source"]["n"] for hit in found.get("hits", {}).get("hits", [])}

        becomes(documents, {"a": 3, "Docs+0+6": 4})
        becomes(lambda: self.broker.consume("dead", "%k"), ["bad"])

    def test_redis_gets_hashes_and_streams(self) -> None:
        redis = Redis()
        self.broker.produce("users", 'a|{"n":1,"old":1}', 'b|{"n":2}', "b|", 'a|{"n":[3]}')
        self.sink("redis-sink", "users", {"connection.url": f"redis://:wrong@{redis.address}"})
        self.worker.shows("users", "invalid username-password")
        self.sink("redis-sink", "users", {"connection.url": f"redis://:{PASSWORD}@{redis.address}"})
        becomes(lambda: redis.ask("KEYS *") + redis.ask("HGETALL users:a"), ["users:a", "n", "[3]"])
        redis.kill()
        self.broker.produce("users", 'c|{"n":5}')
        redis.start()
        becomes(lambda: redis.ask("HGET users:c n"), ["5"])

        self.broker.produce("clicks", 'a|{"n":1}', 'a|"two"')
        tls = {
            "connection.url": f"rediss://:{PASSWORD}@127.0.0.1:{redis.tls_port}",
            "connection.ca.file": f"{redis.folder}/server.crt",
        }
        self.sink("redis-sink", "clicks", {"redis.type": "stream", "redis.stream.max.length": 100, **tls})
        becomes(lambda: redis.ask("XRANGE clicks - +")[2::3], ["1", "two"])

    def test_the_webhook_answers_once_the_record_is_in_its_topic(self) -> None:
        address = f"127.0.0.1:{next(PORTS)}"
        hook = {
            "connector.class": "webhook-source",
            "listen": address,
            "topic": "hooks",
            "token": "t",
            "max.body.bytes": 99,
        }
        self.worker.put("hook", SCHEMALESS, hook)
        becomes(lambda: http("POST", f"http://{address}", "1")[0], 401)
        statuses = [http("POST", f"http://{address}/?token=t", body)[0] for body in ["{oops", "1" * 100, '{"a":1}']]
        self.assertEqual((statuses, self.broker.consume("hooks")), ([400, 413, 200], ['{"a":1}']))

        self.broker.produce("calls", "a|1", "b|2")
        self.sink(
            "http-sink",
            "calls",
            {"connection.url": f"http://{address}", "http.header.Authorization": "Bearer t", "batch.size": 1},
        )
        becomes(lambda: self.broker.consume("hooks")[1:], ["[1]", "[2]"])

    def test_commands_run_only_where_the_operator_allows_them(self) -> None:
        source = {"connector.class": "exec-source", "command": "echo hello", "topic": "said"}
        self.assertRaises(ValueError, self.worker.put, "echo", source)
        self.other_worker("allowing", "klamm.exec.allow=true", []).put("echo", source)
        becomes(lambda: self.broker.events("said"), ["hello"])

    def test_a_full_disk_shows_in_the_status_and_loses_nothing(self) -> None:
        disk = scratch()
        script = (
            f'mount -t tmpfs -o size=256k none {disk} && head -c 250000 /dev/zero > {disk}/filler && exec "$0" "$@"'
        )
        worker = self.other_worker(
            "cramped", "klamm.exec.allow=false", ["unshare", "--map-root-user", "--mount", "sh", "-c", script]
        )
        inside = Path(f"/proc/{worker.process.pid}/root{disk}")
        lines = [str(number) for number in range(10**9, 10**9 + 3000)]
        self.broker.produce("lines", *(f"|{line}" for line in lines))
        settings = {
            "topics": "lines",
            "file": f"{disk}/out",
            "max.retries": 1,
            "store.url": str(disk),
            "flush.size": 1500,
        }
        for name in ["file-sink", "object-sink"]:
            worker.put(name, SCHEMALESS, settings, {"connector.class": name})
            worker.shows(name, "No space left on device")
        (inside / "filler").unlink()
        becomes(lambda: (inside / "out").read_text().split(), lines)
        becomes(lambda: [line for path in sorted(inside.glob("lines/*")) for line in path.read_text().split()], lines)

    def other_worker(self, group: str, setting: str, wrapper: list[str]) -> Worker:
        topics = [f"{kind}.storage.topic={group}-{kind}" for kind in ["config", "offset", "status"]]
        worker = Worker(self.broker, f"group.id={group}", setting, *topics, wrapper=wrapper)
        self.addCleanup(worker.kill)
        return worker
