"""The MongoDB source and sink against real servers. pymongo judges, on the bytes of the documents."""

import json
import random
import subprocess
import threading
import uuid
from contextlib import suppress

import bson
from bson import Binary, Code, DatetimeMS, DBRef, Decimal128, Int64, MaxKey, MinKey, ObjectId, Regex, Timestamp
from bson.codec_options import CodecOptions
from bson.raw_bson import RawBSONDocument
from pymongo import MongoClient
from pymongo.errors import PyMongoError

from harness.case import Case, dead_letters
from harness.cluster import MIRROR, SCHEMALESS, Worker
from harness.launcher import KLAMM, run, scratch
from harness.mongo import Mongod, ReplicaSet
from harness.servers import PASSWORD
from harness.waiting import becomes, until

VALUES = [
    *[None, True, "", "ü\0語😀", -(2**31), Int64(1), Int64(2**63 - 1), 0.1, 5e-324, 1.7976931348623157e308],
    *[float("inf"), float("nan"), *map(Decimal128, ["-0.00", "1.50E+3", "9" * 34, "1E-6176", "NaN", "-Infinity"])],
    *[DatetimeMS(0), DatetimeMS(-1), DatetimeMS(2**63 - 1), DatetimeMS(-(2**63)), Timestamp(2**32 - 1, 1)],
    *[b"", b"\0\xff", Binary(b"old", 2), Binary(b"own", 128), Binary.from_uuid(uuid.UUID(int=5)), Binary(b"1" * 16, 3)],
    *[ObjectId(b"twelve bytes"), Regex("^a", "im"), Code("f"), Code("f", {"a": 1}), MinKey(), MaxKey()],
    *[
        DBRef("c", 1),
        {},
        [],
        [None, 1],
        [1, Int64(1), "a"],
        [[1], []],
        {"b": 1, "a.b": {"$c": [{"d": 1}, {"e": None}]}},
    ],
]
IDS = [MinKey(), None, 1, 2.5, Int64(2**53 + 1), Decimal128("7.50"), "1", {"b": 1, "a": 2}, b"x", ObjectId(), True]


def documents(collection):
    raw = collection.with_options(codec_options=CodecOptions(RawBSONDocument))
    return sorted(bytes(document.raw) for document in raw.find())


class MongoCase(Case):
    def source(self, mongo, name, settings=None, worker=None):
        """Captures the database `name` into topics that begin with `db.NAME`."""
        own = {"mongodb.connection.string": mongo.url, "topic.prefix": "db", "database.include.list": name}
        (worker or self.worker).put(name, {"connector.class": "mongodb-source"}, own, settings or {})

    def sink(self, mongo, name, settings=None, worker=None):
        """Copies the topics of `source` into the database `NAME_copy`."""
        own = {"mongodb.connection.string": mongo.url, "database": f"{name}_copy", "collection": "${table}"}
        topics = {"connector.class": "mongodb-sink", "topics.regex": rf"db\.{name}\..*"}
        (worker or self.worker).put(f"{name}-sink", topics, own, settings or {})

    def is_copied(self, mongo, name, collection="c"):
        expected = documents(mongo.client[name][collection])
        becomes(lambda: set(expected) ^ set(documents(mongo.client[f"{name}_copy"][collection])), set(), 150)

    def has(self, name, changes, collection="c"):
        def read():
            events = self.broker.events(f"db.{name}.{collection}")
            return [event["op"] + str((event["after"] or event["before"])["_id"]) for event in events]

        becomes(read, changes.split())

    def start(self, mongo, name, settings=None):
        mongo.client[name].c.insert_one({"_id": 1})
        self.source(mongo, name, settings)
        self.has(name, "r1")

    def stop(self, name):
        self.worker.rest("PUT", f"/{name}/stop")
        self.worker.shows(name, "[]")

    def halts(self, name, words):
        self.worker.shows(name, words)
        self.worker.shows(name, "FAILED")

    def validate(self, settings):
        file = scratch() / "connector.json"
        file.write_text(json.dumps({"name": "checked", "config": settings}))
        command = [KLAMM, "connect", "validate", file, "--url", f"http://{self.worker.address}"]
        done = subprocess.run(command, capture_output=True, text=True, check=False)
        return done.returncode, done.stdout + done.stderr


class OneMember(MongoCase):
    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        cls.mongo = ReplicaSet(has_logins=True)
        cls.client = cls.mongo.client
        cls.addClassCleanup(cls.mongo.kill)

    def copy_every_type(self, name, settings, values):
        collection = self.client[name].c
        collection.insert_many([{"_id": f"old{n}", "v": value} for n, value in enumerate(values)])
        collection.insert_many([{"_id": key} for key in IDS])
        self.source(self.mongo, name, settings)
        self.sink(self.mongo, name, settings)
        self.is_copied(self.mongo, name)
        collection.insert_many(
            [{"_id": f"new{n}", "in": {"v": value}, "of": [value]} for n, value in enumerate(values)]
        )
        collection.update_many({}, {"$set": {"more": 1}, "$unset": {"v": 1}})
        self.is_copied(self.mongo, name)
        collection.delete_many({"_id": {"$in": IDS}})
        self.is_copied(self.mongo, name)

    def test_every_type_is_copied_as_a_struct(self):
        self.copy_every_type("structs", {}, VALUES)

    def test_every_type_is_copied_as_text_without_schemas(self):
        plain = {"key.converter": "JsonConverter", "key.converter.schemas.enable": False}
        # JsonConverter reads the number -0.0 as 0.0, so only text keeps that sign.
        self.copy_every_type("texts", {**SCHEMALESS, **plain, "document.format": "json"}, [*VALUES, -0.0])

    def test_transforms_and_the_sql_sink_apply_the_events(self):
        self.client.flat.c.insert_many([{"_id": n, "price": Decimal128("0.0049"), "n": Int64(2**60)} for n in [1, 2]])
        self.source(
            self.mongo, "flat", {"transforms": "u", "transforms.u.type": "io.debezium.transforms.ExtractNewRecordState"}
        )
        file = scratch() / "db"
        self.worker.put(
            "sql", MIRROR, {"topics": "db.flat.c", "connection.url": f"sqlite:{file}", "table.name.format": "t"}
        )
        query = (
            "import sqlite3, sys; print(sqlite3.connect(sys.argv[1]).execute('SELECT _id, price, n FROM t').fetchall())"
        )
        until(lambda: run("python3", "-c", query, file), lambda rows: rows.count("0.0049") == 2)
        self.client.flat.c.delete_one({"_id": 1})
        becomes(lambda: run("python3", "-c", query, file), str([(2, "0.0049", 2**60)]))

    def test_fields_are_left_out_and_images_are_exact(self):
        self.client.hidden.create_collection("c", changeStreamPreAndPostImages={"enabled": True})
        settings = {
            "field.exclude.list": r"hidden\.c\.card,.*\.people\.ssn",
            "collection.exclude.list": "hidden.other",
            "capture.mode": "change_streams_update_full_with_pre_image",
            "capture.mode.full.update.type": "post_image",
        }
        self.start(self.mongo, "hidden", settings)
        self.stop("hidden")
        self.client.hidden.other.insert_one({"_id": 5})
        self.client.hidden.c.update_one({}, {"$set": {"card": "secret", "people": [{"ssn": "secret", "age": 1}]}})
        self.client.hidden.c.update_one({}, {"$set": {"people.0.age": 2}})
        self.client.hidden.c.delete_one({})
        self.worker.rest("PUT", "/hidden/resume")
        self.has("hidden", "r1 u1 u1 d1")
        images = [{"_id": 1, "people": [{"age": age}]} for age in [1, 2]]
        events = self.broker.events("db.hidden.c")[2:]
        self.assertEqual([(it["before"], it["after"]) for it in events], [tuple(images), (images[1], None)])
        self.assertNotIn("secret", "".join(self.broker.consume("db.hidden.c")))
        self.assertNotIn("db.hidden.other", self.broker.tool("topic", "list"))
        self.source(self.mongo, "hidden", {**settings, "collection.exclude.list": ""})
        self.has("hidden", "r5", "other")
        self.has("hidden", "r1 u1 u1 d1")

    def test_an_event_beyond_16_mib_is_put_together(self):
        self.client.large.create_collection("c", changeStreamPreAndPostImages={"enabled": True})
        mode = {"capture.mode": "change_streams_update_full_with_pre_image", "field.exclude.list": "large.c.text"}
        self.start(self.mongo, "large", mode)
        for n in [1, 2]:
            self.client.large.c.replace_one({}, {"text": str(n) * 9_000_000, "n": n})
        self.has("large", "r1 u1 u1")
        last = self.broker.events("db.large.c")[2]
        self.assertEqual((last["before"]["n"], last["after"]["n"]), (1, 2))

    def test_a_drop_or_a_rename_halts_until_a_setting_allows_it(self):
        scope = {"capture.scope": "database", "capture.target": "gone", "collection.include.list": "gone.c"}
        self.start(self.mongo, "gone", scope)
        self.client.gone.c.insert_one({"_id": 2})
        self.client.gone.new.insert_one({"_id": 3})
        self.client.gone.new.rename("c", dropTarget=True)
        self.halts("gone", "gone.new was renamed to gone.c")
        self.has("gone", "r1 c2")
        self.client.drop_database("gone")
        self.client.gone.c.insert_one({"_id": 4})
        self.source(self.mongo, "gone", {**scope, "collection.drop.behavior": "warn"})
        self.has("gone", "r1 c2 c4")
        self.worker.shows("gone", "gone.c was dropped")

    def test_a_document_that_no_schema_fits_halts_until_its_field_is_left_out(self):
        self.start(self.mongo, "twice")
        self.client.twice.c.insert_one(RawBSONDocument(bson.encode({"_id": 2, "x1": 1, "x2": 2}).replace(b"x2", b"x1")))
        self.halts("twice", "has the field x1 twice")
        self.source(self.mongo, "twice", {"field.exclude.list": "twice.c.x1"})
        self.has("twice", "r1 c2")

    def test_an_interrupted_copy_goes_on_across_types_of_ids(self):
        self.client.parts.c.insert_many([{"_id": key} for n in range(1500) for key in [n, str(n)]])
        before = self.fail_commands(2, failCommands=["getMore"], closeConnection=True)
        self.source(self.mongo, "parts")
        until(lambda: len(self.broker.events("db.parts.c")), lambda count: count >= 3000)
        self.assertEqual(len({repr(event["after"]["_id"]) for event in self.broker.events("db.parts.c")}), 3000)
        self.assertEqual(len(self.broker.events("db.parts.c")), 3000)
        self.assertEqual(
            self.client.admin.command("configureFailPoint", "failCommand", mode="off")["count"], before + 2
        )

    def fail_commands(self, times, **data):
        """Returns how many commands have failed before."""
        data = {"appName": "klamm", **data}
        return self.client.admin.command("configureFailPoint", "failCommand", mode={"times": times}, data=data)["count"]

    def plain_sink(self, name, settings=None):
        self.sink(self.mongo, name, {**SCHEMALESS, **(settings or {})})
        return lambda: {it["_id"]: it["v"] for it in self.client[f"{name}_copy"].c.find()}

    def test_refused_documents_become_dead_letters(self):
        self.client.bad_copy.create_collection("c", validator={"v": {"$gte": 0}})
        self.client.bad_copy.c.create_index("v", unique=True)
        lines = ['a|{"v":1}', 'b|{"v":-1}', 'c|{"v":1}', 'd|{"$set":{"v":5}}', 'e|{"v":2,"w":3}', "f|5"]
        self.broker.produce("db.bad.c", *lines, 'e|{"v":"__debezium_unavailable_value","w":4}', "a|")
        becomes(self.plain_sink("bad", dead_letters("bad-letters")), {"e": 2})
        self.assertEqual(self.client.bad_copy.c.find_one(), {"_id": "e", "v": 2, "w": 4})
        becomes(lambda: self.broker.consume("bad-letters", "%k"), list("bcdf"))

    def test_a_write_that_timed_out_never_lands_after_a_newer_one(self):
        self.broker.produce("db.late.c", 'a|{"v":0}')
        read = self.plain_sink("late", {"write.timeout.ms": 1500})
        becomes(read, {"a": 0})
        for n, command in [(1, "update"), (3, "commitTransaction")]:
            self.fail_commands(1, failCommands=[command], blockConnection=True, blockTimeMS=8000)
            self.broker.produce("db.late.c", f'a|{{"v":{n}}}')
            late = {"appName": "klamm", f"command.{command}": {"$exists": True}}
            is_held = lambda late=late: bool(self.client.admin.command("currentOp", **late)["inprog"])
            until(is_held)
            self.broker.produce("db.late.c", f'a|{{"v":{n + 1}}}')
            becomes(read, {"a": n + 1})
            becomes(is_held, False)
            self.assertEqual(read(), {"a": n + 1})

    def test_a_task_that_was_overtaken_writes_nothing(self):
        self.broker.produce("db.old.c", 'a|{"v":0}')
        read = self.plain_sink("old")
        becomes(read, {"a": 0})
        other = {"$set": {"writer": Binary.from_uuid(uuid.uuid4()), "next": Int64(9)}, "$inc": {"writes": 1}}
        self.client.old_copy["__klamm_fences"].update_one({}, other)
        self.broker.produce("db.old.c", 'a|{"v":1}')
        until(lambda: "another task has written old-sink/db.old.c/0 up to offset 9" in self.worker.log())
        # The task that starts in its place repeats from the committed offset.
        becomes(read, {"a": 1})

    def test_validation_prints_the_roles_that_mend_it(self):
        for mechanism, password in [("SCRAM-SHA-1", "p@ss"), ("SCRAM-SHA-256", "I\u00adX")]:
            user = f"u,={mechanism}"
            self.client.admin.command("createUser", user, pwd=password, roles=[], mechanisms=[mechanism])
            self.client.rights.c.insert_one({})
            login = {
                "mongodb.connection.string": f"mongodb://{self.mongo.hosts}",
                "mongodb.user": user,
                "mongodb.password": password,
            }
            source = {"connector.class": "mongodb-source", "topic.prefix": "p", **login}
            sink = {"connector.class": "mongodb-sink", "topics": "t", "database": "rights", **login}
            for settings, roles in [
                (source, [("read", "local"), ("readAnyDatabase", "admin")]),
                (sink, [("readWrite", "rights")]),
            ]:
                for role, database in roles:
                    status, output = self.validate(settings)
                    self.assertIn(f'grantRolesToUser("{user}", [{{role: "{role}", db: "{database}"}}])', output)
                    self.assertNotEqual(status, 0)
                    self.client.admin.command("grantRolesToUser", user, roles=[{"role": role, "db": database}])
                self.assertEqual(self.validate(settings)[0], 0)
        self.assertIn('collMod: "c"', self.validate({**source, "capture.mode.full.update.type": "post_image"})[1])
        self.assertIn("cannot log in", self.validate({**sink, "mongodb.password": PASSWORD})[1])

    def test_tls_and_a_server_without_a_replica_set(self):
        self.broker.create_certificate()
        certificate, both = self.broker.folder / "server.crt", scratch() / "both.pem"
        both.write_text(certificate.read_text() + (self.broker.folder / "server.key").read_text())
        files = [f"--tlsCertificateKeyFile={both}", f"--tlsCAFile={certificate}"]
        alone = Mongod("--tlsMode=requireTLS", "--tlsAllowConnectionsWithoutCertificates", *files)
        self.addCleanup(alone.kill)
        sink = {"connector.class": "mongodb-sink", "topics": "t", "database": "d"}
        for options, words in [(f"tlsCAFile={certificate}", "rs.initiate()"), ("tls=true", "certificate")]:
            url = f"mongodb://{alone.address}/?{options}"
            self.assertIn(words, self.validate({**sink, "mongodb.connection.string": url})[1])


class Histories(MongoCase):
    def replica_set(self, *options, **more):
        mongo = ReplicaSet(*options, **more)
        self.addCleanup(mongo.kill)
        return mongo

    def test_a_restored_server_and_another_one_halt_the_task(self):
        mongo = self.replica_set()
        self.start(mongo, "back")
        backup = mongo.members[0].back_up()
        mongo.client.back.c.insert_one({"_id": 2})
        self.has("back", "r1 c2")
        self.stop("back")
        mongo.members[0].restore(backup)
        mongo.client.back.c.insert_one({"_id": 3})
        self.worker.rest("PUT", "/back/resume")
        self.halts("back", "restored from a backup")
        self.worker.reset_offsets("back")
        self.has("back", "r1 c2 r1 r3")
        self.source(self.replica_set(), "back")
        self.halts("back", "was recreated")

    def test_an_oplog_that_has_moved_on_halts_the_task(self):
        mongo = self.replica_set("--oplogSize=1", "--syncdelay=1")
        self.start(mongo, "lost")
        self.stop("lost")
        newest = mongo.client.local["oplog.rs"].find_one(sort=[("$natural", -1)])["ts"]

        def fill():
            mongo.client.other.c.insert_many([{"text": "x" * 100_000} for _ in range(10)])
            return mongo.client.local["oplog.rs"].find_one()["ts"] > newest

        until(fill)
        self.worker.rest("PUT", "/lost/resume")
        self.halts("lost", "no longer reaches back")

    def test_a_sharded_cluster_is_read_and_written_through_mongos(self):
        config, shard = self.replica_set("--configsvr", name="config"), self.replica_set("--shardsvr", name="one")
        router = Mongod(f"--configdb=config/{config.hosts}", program="mongos")
        self.addCleanup(router.kill)
        router.url, router.client = f"mongodb://{router.address}", MongoClient(router.address)
        self.addCleanup(router.client.close)
        router.client.admin.command("addShard", f"one/{shard.hosts}")
        router.client.admin.command("transitionFromDedicatedConfigServer")
        for database in ["wide", "wide_copy"]:
            router.client.admin.command("shardCollection", f"{database}.c", key={"_id": "hashed"})
        router.client.wide.c.insert_many([{"_id": n} for n in range(2500)])
        data = {"failCommands": ["getMore"], "closeConnection": True, "appName": "klamm"}
        router.client.admin.command("configureFailPoint", "failCommand", mode={"times": 1}, data=data)
        self.source(router, "wide")
        self.sink(router, "wide")
        self.is_copied(router, "wide")
        router.client.wide.c.update_many({"_id": {"$lt": 20}}, {"$set": {"v": 1}})
        router.client.wide.c.delete_many({"_id": {"$gt": 2480}})
        self.is_copied(router, "wide")
        self.worker.shows("wide", "a mongos does not expose the oplog")

    def test_each_change_comes_once_under_kills_and_elections(self):
        mongo = self.replica_set(size=3, has_logins=True)
        worker = Worker(
            self.broker,
            "group.id=fire",
            "exactly.once.source.support=enabled",
            *(f"{part}.storage.topic=fire-{part}" for part in ["config", "offset", "status"]),
        )
        self.addCleanup(worker.kill)
        self.addCleanup(lambda: print(worker.log()))
        database, is_over = mongo.client.fire, threading.Event()
        database.log.insert_many([{"_id": f"old{n}"} for n in range(5000)])

        def load():
            chance = random.Random(1)
            while not is_over.wait(0.02):
                with suppress(PyMongoError):
                    database.log.insert_one({})
                    database.c.update_one({"_id": chance.randrange(30)}, {"$inc": {"n": 1}}, upsert=True)
                    database.c.delete_one({"_id": chance.randrange(100)})

        def progress():
            """Waits until the copy has a document that is written now."""
            key = ObjectId()
            database.log.insert_one({"_id": key})
            until(lambda: mongo.client.fire_copy.log.find_one(key), seconds=200)

        def restart(server):
            server.kill()
            server.start()

        loader = threading.Thread(target=load)
        loader.start()
        self.addCleanup(is_over.set)
        self.source(mongo, "fire", {"exactly.once.support": "required"}, worker)
        self.sink(mongo, "fire", {"consumer.override.isolation.level": "read_committed"}, worker)
        progress()
        for blow in [
            lambda: restart(worker),
            lambda: mongo.client.admin.command("replSetStepDown", 10, secondaryCatchUpPeriodSecs=10),
            lambda: restart(mongo.primary()),
            lambda: (restart(mongo.primary()), restart(worker)),
        ]:
            blow()
            progress()
        is_over.set()
        loader.join()
        progress()
        for collection in ["c", "log"]:
            self.is_copied(mongo, "fire", collection)
        ids = [event["after"]["_id"] for event in self.broker.events("db.fire.log")]
        self.assertEqual(sorted(ids), sorted(str(it["_id"]) for it in database.log.find()))
