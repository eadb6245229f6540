//! Debezium's transforms, with the results that its manual gives.

use klamm_connect_api::Record;
use klamm_connect_api::data::{Schema, Struct, Value, validate};

use super::*;
use crate::adjustment::Adjustment;

const UNWRAP: &str = "ExtractNewRecordState";
const ROUTER: &str = "ByLogicalTableRouter";
const OUTBOX: &str = "outbox.EventRouter";

fn apply(class: &str, settings: &str, record: Record) -> Result<Option<Record>, Error> {
    let pairs = settings
        .split(" & ")
        .filter_map(|pair| pair.split_once('='));
    let settings = pairs
        .map(|(name, value)| (name.to_owned(), value.to_owned()))
        .collect();
    let plugin = crate::plugins()
        .any(&format!("io.debezium.transforms.{class}"))
        .unwrap()
        .clone();
    let result = plugin.new_transform(settings)?.apply(record, None)?;
    for part in result
        .iter()
        .flat_map(|record| [&record.key, &record.value])
    {
        part.schema
            .iter()
            .for_each(|schema| validate(None, schema, &part.value).unwrap());
    }
    Ok(result)
}

/// Returns the value as JSON, or a dash for a dropped record.
fn value(class: &str, settings: &str, record: Record) -> String {
    apply(class, settings, record)
        .unwrap()
        .map_or("-".to_owned(), |it| json::to_string(&it.value.value))
}

fn headers(record: &Record) -> Vec<String> {
    record
        .headers
        .iter()
        .map(|it| format!("{}={}", it.key, json::to_unquoted(&it.value.value)))
        .collect()
}

fn row(name: &str, fields: &[(&str, Value)]) -> Struct {
    let schema = fields.iter().fold(
        Schema::structure().named(name).optional(),
        |schema, (name, value)| {
            schema.field(
                *name,
                value
                    .kind()
                    .map_or(Schema::string().with_default("?"), Schema::new)
                    .optional(),
            )
        },
    );
    Struct::from_values(
        &schema,
        fields.iter().map(|(_, value)| value.clone()).collect(),
    )
}

fn event(op: &str, fields: &[(&str, Value)]) -> Record {
    let image = row("db.shard_1.Value", fields);
    let source = row(
        "Source",
        &[("table", "shard_1".into()), ("ts_ms", 5i64.into())],
    );
    let schema = Schema::structure()
        .named("db.shard_1.Envelope")
        .field("before", image.schema().clone())
        .field("after", image.schema().clone())
        .field("source", source.schema().clone())
        .field("op", Schema::string())
        .field("ts_ms", Schema::int64());
    let [before, after] =
        ["ud", "cur"].map(|ops| Value::from(ops.contains(op).then(|| image.clone())));
    let value = Struct::from_values(
        &schema,
        vec![before, after, source.into(), op.into(), 7i64.into()],
    );
    let key = row("db.shard_1.Key", &fields[..1]);
    Record {
        topic: "db.shard_1".into(),
        key: key.into(),
        value: value.into(),
        ..Record::default()
    }
}

fn change(op: &str) -> Record {
    event(op, &[("id", 1.into())])
}

fn tombstone() -> Record {
    Record {
        value: SchemaAndValue::null(),
        ..change("d")
    }
}

fn message(op: &str, payload: &str) -> Record {
    let names = ["id", "aggregatetype", "aggregateid", "type", "payload"];
    let fields = names
        .into_iter()
        .zip(["e1", "Order", "k", "Made", payload].map(Value::from));
    event(op, &fields.chain([("part", 2.into())]).collect::<Vec<_>>())
}

#[test]
fn deletes_and_tombstones_follow_the_new_and_the_older_settings() {
    const OLD_ROW: &str = r#"{"id":1,"__deleted":"true"}"#;
    for (settings, expected) in [
        ("", ["null", "-"]),
        ("delete.tombstone.handling.mode=DROP", ["-", "-"]),
        ("delete.tombstone.handling.mode=rewrite", [OLD_ROW, "-"]),
        (
            "delete.tombstone.handling.mode=rewrite-with-tombstone",
            [OLD_ROW, "null"],
        ),
        (
            "delete.tombstone.handling.mode=delete-to-tombstone & drop.tombstones=false",
            ["null", "-"],
        ),
        ("drop.tombstones=false", ["-", "null"]),
        ("delete.handling.mode=none", ["null", "-"]),
        (
            "delete.handling.mode=rewrite & drop.tombstones=false",
            [OLD_ROW, "null"],
        ),
    ] {
        assert_eq!(
            [change("d"), tombstone()].map(|it| value(UNWRAP, settings, it)),
            expected,
            "{settings}"
        );
        assert_eq!(value(UNWRAP, settings, change("t")), "-");
    }
}

#[test]
fn a_field_that_is_listed_twice_is_added_once() {
    for settings in [
        "add.fields=table & add.source.fields=table",
        "add.fields=table,source.table:table",
        "add.fields=collection:table,table",
    ] {
        assert_eq!(
            value(UNWRAP, settings, change("c")),
            r#"{"id":1,"__table":"shard_1"}"#,
            "{settings}"
        );
    }

    // These are two different times, and neither may silently replace the other.
    let settings = "add.fields=ts_ms & add.source.fields=ts_ms";
    assert!(apply(UNWRAP, settings, change("c")).is_err());
}

#[test]
fn an_unwrapped_row_gets_fields_headers_and_a_topic() {
    let settings = "add.fields=op,table,source.ts_ms,ts_ms:AT,absent & add.headers=op,table & route.by.field=to";
    let record = event("u", &[("id", 1.into()), ("to", "there".into())]);
    let result = apply(UNWRAP, settings, record).unwrap().unwrap();
    let expected =
        r#"{"id":1,"to":"there","__op":"u","__table":"shard_1","__source_ts_ms":5,"__AT":7}"#;
    assert_eq!(
        (&*result.topic, &*json::to_string(&result.value.value)),
        ("there", expected)
    );
    assert_eq!(headers(&result), ["__op=u", "__table=shard_1"]);
    let kept = apply(
        UNWRAP,
        "drop.tombstones=false & operation.header=true",
        tombstone(),
    )
    .unwrap()
    .unwrap();
    assert_eq!(headers(&kept), ["__op=d"]);
}

#[test]
fn only_a_rewritten_row_takes_defaults() {
    let note = |settings| value(UNWRAP, settings, event("c", &[("note", Value::Null)]));
    assert_eq!(note(""), r#"{"note":null}"#);
    assert_eq!(
        note("delete.handling.mode=rewrite"),
        r#"{"note":"?","__deleted":"false"}"#
    );
    assert!(
        note("delete.handling.mode=rewrite & replace.null.with.default=false").contains("null")
    );
}

#[test]
fn a_header_names_fields_to_drop() {
    let mut record = event("u", &[("id", 1.into()), ("same", 2.into())]);
    let names = SchemaAndValue::schemaless(vec![Value::from("same")]);
    record.headers.push(klamm_connect_api::Header {
        key: "Unchanged".to_owned(),
        value: names,
    });
    assert_eq!(
        value(UNWRAP, "drop.fields.header.name=Unchanged", record),
        r#"{"id":1}"#
    );
}

#[test]
fn wrong_settings_are_refused() {
    for (class, settings, words) in [
        (
            UNWRAP,
            "drop.tombstone=false",
            "did you mean drop.tombstones?",
        ),
        (UNWRAP, "add.fields=a.b.c", "STRUCT.FIELD"),
        (UNWRAP, "delete.handling.mode=tombstone", "one of"),
        (
            ROUTER,
            "topic.regex=a & topic.replacement=b & key.field.regex=c",
            "needs key.field.replacement",
        ),
        (
            OUTBOX,
            "table.fields.additional.placement=type:body",
            "COLUMN:header",
        ),
    ] {
        assert_fails(apply(class, settings, change("c")), words);
    }
}

#[test]
fn routed_tables_share_schema_names_and_keep_their_keys_apart() {
    let settings = r"topic.regex=(.*)\.shard_\d & topic.replacement=$1.all-shards & schema.name.adjustment.mode=avro";
    let result = apply(ROUTER, settings, change("u")).unwrap().unwrap();
    assert_eq!(&*result.topic, "db.all-shards");
    assert_eq!(
        json::to_string(&result.key.value),
        r#"{"id":1,"__dbz__physicalTableIdentifier":"db.shard_1"}"#
    );
    let envelope = result.value.schema.unwrap();
    assert_eq!(envelope.name(), Some("db.all_shards.Envelope"));
    assert_eq!(
        envelope.field_schema("before").unwrap().name(),
        Some("db.all_shards.Value")
    );
    let settings = format!(
        r"{settings} & key.field.name=shard & key.field.regex=.*_(\d) & key.field.replacement=$1"
    );
    let result = apply(ROUTER, &settings, tombstone()).unwrap().unwrap();
    assert_eq!(
        json::to_string(&result.key.value),
        r#"{"id":1,"shard":"1"}"#
    );
    assert_eq!(
        apply(ROUTER, "topic.regex=db & topic.replacement=b", change("c")).unwrap(),
        Some(change("c"))
    );
}

#[test]
fn names_are_adjusted_for_avro() {
    assert_eq!(Adjustment::Avro.schema_name("1a.b-c_d"), "_1a.b_c_d");
    assert_eq!(
        Adjustment::AvroUnicode.field_name("a.b_語"),
        "a_u002eb_u005f_u8a9e"
    );
}

#[test]
fn a_new_row_of_the_outbox_is_a_message() {
    let settings =
        "table.fields.additional.placement=type:header:kind,type:envelope,part:partition";
    let result = apply(OUTBOX, settings, message("c", "text"))
        .unwrap()
        .unwrap();
    assert_eq!(
        (&*result.topic, result.partition, result.timestamp_ms),
        ("outbox.event.Order", Some(2), Some(7))
    );
    assert_eq!(result.key.value.as_str(), Some("k"));
    assert_eq!(headers(&result), ["id=e1", "kind=Made"]);
    assert_eq!(
        json::to_string(&result.value.value),
        r#"{"payload":"text","type":"Made"}"#
    );
    assert_eq!(
        result.value.schema.unwrap().name(),
        Some("db.shard_1.Order.Value")
    );
    assert_eq!(
        ["u", "d"].map(|op| value(OUTBOX, "", message(op, "text"))),
        ["-", "-"]
    );
    assert_eq!(
        value(
            OUTBOX,
            "route.tombstone.on.empty.payload=true",
            message("c", " ")
        ),
        "null"
    );
    assert_fails(
        apply(
            OUTBOX,
            "debezium.op.invalid.behavior=fatal",
            message("u", ""),
        ),
        "was updated",
    );
    assert_fails(
        apply(
            OUTBOX,
            "table.fields.additional.placement=x:header",
            message("c", ""),
        ),
        "no column x",
    );
}

#[test]
fn an_expanded_payload_loses_no_value() {
    let expand = |text: &str| value(OUTBOX, "table.expand.json.payload=true", message("c", text));
    assert_eq!(
        expand(r#"{"a":1,"b":null,"c":[],"d":5000000000}"#),
        r#"{"a":1,"d":5000000000}"#
    );
    assert_eq!(
        expand(r#"{"a":[{"b":{"c":1}},{"b":{"d":2}}]}"#),
        r#"{"a":[{"b":{"c":1,"d":null}},{"b":{"c":null,"d":2}}]}"#
    );
    assert_eq!(
        expand(r#"{"a":0.12345678901234567890123}"#),
        r#"{"a":"0.12345678901234567890123"}"#
    );
    for text in [r#"{"a":[1,"b"]}"#, "{", "5"] {
        assert_eq!(expand(text), json::to_string(&text.into()));
    }
}

#[test]
fn timestamps_are_moved_into_a_zone_as_far_as_the_lists_say() {
    let time = |kind: Schema, name: &str| kind.optional().named(format!("io.debezium.time.{name}"));
    let schema = (Schema::structure().optional())
        .field("zoned", time(Schema::string(), "ZonedTimestamp"))
        .field("clock", time(Schema::string(), "ZonedTime"))
        .field("local", time(Schema::int64(), "MicroTimestamp"))
        .field(
            "none",
            time(Schema::int64(), "Timestamp").with_default(0i64),
        );
    let values = vec![
        "2011-01-11T16:40:30.12Z".into(),
        "23:00:00Z".into(),
        7i64.into(),
        Value::Null,
    ];
    let (after, source) = (
        Struct::from_values(&schema, values),
        row("Source", &[("table", "t".into())]),
    );
    let envelope = Schema::structure()
        .named("db.t.Envelope")
        .field("after", schema)
        .field("source", source.schema().clone());
    let event = Struct::from_values(&envelope, vec![after.clone().into(), source.into()]);
    let converted = |lists: &str| {
        let record = Record {
            topic: "db.t".into(),
            value: event.clone().into(),
            ..Record::default()
        };
        let record = apply(
            "TimezoneConverter",
            &format!("converted.timezone=+05:30 & {lists}"),
            record,
        );
        record
            .unwrap()
            .unwrap()
            .value
            .value
            .field("after")
            .unwrap()
            .as_struct()
            .unwrap()
            .values()
            .to_vec()
    };
    let local = Value::from(7 - 19_800_000_000i64);
    let all = [
        "2011-01-11T22:10:30.12+05:30".into(),
        "04:30:00+05:30".into(),
        local.clone(),
        Value::Null,
    ];
    for lists in [
        "",
        "include.list=source:t",
        "include.list=topic:other,db.t",
        "exclude.list=source:other",
    ] {
        assert_eq!(converted(lists), all, "{lists}");
    }
    for lists in [
        "include.list=source:other",
        "exclude.list=topic:db.t",
        "include.list=t:before.local",
    ] {
        assert_eq!(converted(lists), after.values(), "{lists}");
    }
    for lists in [
        "include.list=source:t:local",
        "exclude.list=t:zoned,t:after.clock",
    ] {
        assert_eq!(
            converted(lists),
            [&after.values()[..2], &[local.clone(), Value::Null]].concat(),
            "{lists}"
        );
    }
}
