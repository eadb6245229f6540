"""The sets of settings that are compared. Each is a connector, and its name is the prefix of its topics."""

from harness.debezium import schema_of

TYPES = "numbers|texts|times|others|arrays|defaults"
SHOP = "users|pairs|keyless|uniques|docs.*|shard_.|parted.*|Odd-name|moving"


def transform(name: str, options: dict[str, str]) -> dict[str, str]:
    own = {"type": f"io.debezium.transforms.{name}", **options}
    return {"transforms": "t", **{f"transforms.t.{option}": value for option, value in own.items()}}


def outbox(name: str, options: dict[str, str]) -> dict[str, str]:
    own = {"predicate": "p", "route.topic.replacement": name + ".event.${routedByValue}", **options}
    matches = "org.apache.kafka.connect.transforms.predicates.TopicNameMatches"
    predicate = {"predicates": "p", "predicates.p.type": matches, "predicates.p.pattern": ".*outbox"}
    return transform("outbox.EventRouter", own) | predicate


def sets(kind: str) -> dict[str, dict[str, str]]:
    schema = schema_of(kind)

    def own(postgres: dict[str, str], mysql: dict[str, str]) -> dict[str, str]:
        return postgres if kind == "postgres" else mysql

    strings = {"decimal.handling.mode": "string", "binary.handling.mode": "hex"}
    strings |= own(
        {"time.precision.mode": "isostring", "interval.handling.mode": "string", "hstore.handling.mode": "map"},
        {"bigint.unsigned.handling.mode": "precise"},
    )
    doubles = {"decimal.handling.mode": "double", "binary.handling.mode": "base64", "time.precision.mode": "connect"}
    masks = {
        "column.mask.with.8.chars": f"{schema}.users.card",
        "column.mask.hash.SHA-256.with.salt.pepper": f"{schema}.users.email",
        "column.mask.hash.v2.SHA-256.with.salt.pepper": f"{schema}.users.name",
        "column.truncate.to.3.chars": f"{schema}.users.note",
        "column.exclude.list": f"{schema}.users.pin,{schema}.docs.*raw",
        "message.key.columns": f"{schema}.keyless:a;{schema}.shard_1:v,id",
    }
    events = {"skipped.operations": "none", "tombstones.on.delete": "false", "snapshot.mode": "no_data"}
    events |= {"schema.name.adjustment.mode": "avro", "field.name.adjustment.mode": "avro"}
    events |= own({"unavailable.value.placeholder": "unchanged"}, {})
    rewrite = {
        "delete.tombstone.handling.mode": "rewrite",
        "add.fields": "op,table,source.ts_ms",
        "add.headers": "db,op",
    }
    router = {"topic.regex": "(.*)shard_.", "topic.replacement": "$1shards"}
    expand = {
        "table.expand.json.payload": "true",
        "table.fields.additional.placement": "type:header:kind,type:envelope",
    }
    chosen = {
        "plain": (f"{TYPES}|{SHOP}", {}),
        "strings": (TYPES, strings),
        "doubles": (TYPES, doubles),
        "masks": (SHOP, masks),
        "events": (SHOP, events),
        "transactions": ("users|pairs|shard_.", {"provide.transaction.metadata": "true"}),
        "origins": ("numbers|texts|times", {"column.propagate.source.type": ".*"}),
        "unknowns": ("unknowns", {}),
        "edges": ("edge_.*", strings),
        "flat": (f"defaults|{SHOP}", transform("ExtractNewRecordState", {})),
        "rewritten": (SHOP, transform("ExtractNewRecordState", rewrite)),
        "routed": ("shard_.", transform("ByLogicalTableRouter", router)),
        "outbox": ("outbox", outbox("outbox", {})),
        "expanded": ("outbox", outbox("expanded", expand)),
    }
    if kind == "postgres":
        chosen["opaque"] = ("unknowns", {"include.unknown.datatypes": "true"})
    if kind == "mysql":
        del chosen["unknowns"]
    return {
        name: {
            "table.include.list": ",".join(f"{schema}.{table}" for table in ["marks", *tables.split("|")]),
            # One set shows the topic of schema changes.
            **own({}, {} if name == "plain" else {"include.schema.changes": "false"}),
            **settings,
        }
        for name, (tables, settings) in chosen.items()
    }
