//! Values are carried exactly or refused, also where Confluent's converters would change them.

use klamm_connect_api::data::{Decimal, Schema, SchemaAndValue, Struct, Value};

use super::{Node, assert_has};

pub(super) const LATEST: [(&str, &str); 3] = [
    ("auto.register.schemas", "false"),
    ("use.latest.version", "true"),
    ("latest.compatibility.strict", "false"),
];

pub(super) fn row(fields: &[(&str, Schema, Value)]) -> SchemaAndValue {
    let schema = fields
        .iter()
        .fold(Schema::structure().named("R"), |all, (name, of, _)| {
            all.field(*name, of.clone())
        });
    Struct::from_values(
        &schema,
        fields.iter().map(|(.., value)| value.clone()).collect(),
    )
    .into()
}

fn avro(field: &str) -> String {
    format!(r#"{{"type": "record", "name": "R", "fields": [{{"name": "a", "type": {field}}}]}}"#)
}

fn decimal(text: &str) -> (Schema, Value) {
    let number: Decimal = text.parse().unwrap();
    (Schema::decimal(number.scale()), number.into())
}

#[tokio::test]
async fn values_are_converted_to_a_given_schema_only_without_loss() {
    let logical =
        |of: &str, name: &str| avro(&format!(r#"{{"type": "{of}", "logicalType": "{name}"}}"#));
    let money = avro(
        r#"{"type": "fixed", "name": "M", "size": 4, "logicalType": "decimal", "precision": 5, "scale": 2}"#,
    );
    let proto = |of: &str| format!("syntax = 'proto3'; message R {{ {of} a = 7; }}");
    let scaled = r#"{"properties": {"a": {"type": "string", "title": "org.apache.kafka.connect.data.Decimal",
        "connect.type": "bytes", "connect.parameters": {"scale": "2"}}}}"#;
    let micros = Schema::int64().named("io.debezium.time.MicroTimestamp");
    let timed = |name: &str| {
        format!(
            r#"{{"properties": {{"a": {{"type": "integer", "title": "io.debezium.time.{name}"}}}}}}"#
        )
    };
    let long = |number: i64| (Schema::int64(), Value::from(number));
    let cases = [
        (
            "AVRO",
            logical("long", "timestamp-micros"),
            (Schema::timestamp(), Value::Timestamp(5)),
            r#"{"a":5000}"#,
        ),
        (
            "AVRO",
            logical("long", "timestamp-millis"),
            (micros.clone(), 1500_i64.into()),
            "cannot hold",
        ),
        (
            "AVRO",
            avro(r#"{"type": "long", "connect.name": "io.debezium.time.MicroTimestamp"}"#),
            (
                Schema::int64().named("io.debezium.time.Timestamp"),
                5_i64.into(),
            ),
            r#"{"a":5000}"#,
        ),
        ("AVRO", money.clone(), decimal("-1.5"), r#"{"a":-1.50}"#),
        (
            "AVRO",
            money.clone(),
            decimal("0.005"),
            "more than 2 digits after the point",
        ),
        (
            "AVRO",
            money.clone(),
            decimal("1000.00"),
            "more than the 5 digits",
        ),
        (
            "AVRO",
            money,
            (Schema::string(), "12.5".into()),
            "expected decimal",
        ),
        ("AVRO", avro(r#""int""#), long(1 << 31), "too large"),
        (
            "AVRO",
            avro(r#"["null", "double"]"#),
            long((1 << 53) + 1),
            "a double holds",
        ),
        (
            "AVRO",
            avro(r#"["float", "double"]"#),
            long(16_777_217),
            r#"{"float":null,"double":16777217.0}"#,
        ),
        (
            "AVRO",
            avro(r#""int", "default": 0"#).replace(r#""a""#, r#""b""#),
            long(1),
            "no field a",
        ),
        ("PROTOBUF", proto("uint32"), long(-1), "beyond the range"),
        ("PROTOBUF", proto("sint64"), long(-1), r#"{"a":-1}"#),
        (
            "PROTOBUF",
            proto("double"),
            (Schema::float64(), (-0.0).into()),
            r#"{"a":-0.0}"#,
        ),
        (
            "PROTOBUF",
            proto("float"),
            (Schema::float64(), 0.1.into()),
            "a float holds",
        ),
        ("JSON", scaled.to_owned(), decimal("1.5"), r#"{"a":1.50}"#),
        (
            "JSON",
            timed("MicroTimestamp"),
            (Schema::timestamp(), Value::Timestamp(5)),
            r#"{"a":5000}"#,
        ),
        (
            "JSON",
            timed("Timestamp"),
            (micros, 1500_i64.into()),
            "cannot hold",
        ),
    ];
    for (format, schema, (of, value), expected) in cases {
        let node = Node::start().await;
        node.register(format, &schema).await;
        let converter = node.converter(format, &LATEST);
        match converter.write(&row(&[("a", of, value)])).await {
            Ok(bytes) => assert_has(converter.show(&bytes, b"").await, expected),
            Err(error) => assert_has(Some(error).filter(|it| it.is_data()).unwrap(), expected),
        }
    }
}

#[tokio::test]
async fn values_that_connect_cannot_hold_are_refused() {
    let proto = |of: &str| {
        format!(
            "syntax = 'proto3'; import 'google/protobuf/timestamp.proto'; import 'google/type/date.proto'; message R {{ {of} a = 1; }} enum E {{ A = 0; }}"
        )
    };
    let json =
        |of: &str| format!(r#"{{"type": "object", "properties": {{"a": {{"type": "{of}"}}}}}}"#);
    // Each with the setting that permits the change, and the value that is read then.
    let cases: [(_, _, &[u8], _, _); 10] = [
        (
            "AVRO",
            avro(r#"{"type": "int", "connect.type": "int8"}"#),
            &[0x80, 2],
            "beyond the range",
            None,
        ),
        ("AVRO", avro(r#""int""#), &[2, 2], "left over", None),
        (
            "PROTOBUF",
            proto("uint64"),
            &[0, 8, 255, 255, 255, 255, 255, 255, 255, 255, 255, 1],
            "too large",
            None,
        ),
        (
            "PROTOBUF",
            proto("google.type.Date"),
            &[0, 10, 6, 8, 1, 16, 2, 24, 30],
            "no such date",
            None,
        ),
        (
            "PROTOBUF",
            proto("E"),
            &[0, 8, 5],
            "no value 5",
            Some(("int.for.enums", "true", "5")),
        ),
        (
            "PROTOBUF",
            proto("google.protobuf.Timestamp"),
            &[0, 10, 4, 8, 1, 16, 1],
            "millisecond precision",
            Some(("rounding.enabled", "true", "00:00:01.000Z")),
        ),
        (
            "PROTOBUF",
            proto("int32"),
            &[0, 8, 5, 16, 1],
            "no field 2",
            Some(("klamm.fail.unknown.fields", "false", "5")),
        ),
        (
            "JSON",
            json("integer"),
            br#"{"a":1.5}"#,
            "not a 64-bit integer",
            None,
        ),
        (
            "JSON",
            json("number"),
            br#"{"a":0.12345678901234567891}"#,
            "all digits",
            Some(("rounding.enabled", "true", "0.1234")),
        ),
        (
            "JSON",
            json("integer"),
            br#"{"a":1e2,"b":2}"#,
            "no property b",
            Some(("json.fail.unknown.properties", "false", ":100}")),
        ),
    ];
    for (format, schema, body, refusal, remedy) in cases {
        let node = Node::start().await;
        let prefix = node.register(format, &schema).await;
        assert_has(
            node.converter(format, &[]).show(&prefix, body).await,
            refusal,
        );
        if let Some((name, value, read)) = remedy {
            assert_has(
                node.converter(format, &[(name, value)])
                    .show(&prefix, body)
                    .await,
                read,
            );
        }
    }
}

#[tokio::test]
async fn an_enum_keeps_the_order_of_its_symbols() {
    let (node, other, settings) = (
        Node::start().await,
        Node::start().await,
        [("enhanced.avro.schema.support", "true")],
    );
    let prefix = node
        .register(
            "AVRO",
            &avro(r#"{"type": "enum", "name": "E", "symbols": ["Z", "A"]}"#),
        )
        .await;
    let record = [&prefix[..], &[2]].concat();
    let data = node
        .converter("AVRO", &settings)
        .read(&record)
        .await
        .unwrap();
    assert_eq!(
        other
            .converter("AVRO", &settings)
            .write(&data)
            .await
            .unwrap(),
        record
    );
}

#[tokio::test]
async fn finer_times_can_get_debeziums_names() {
    let node = Node::start().await;
    let prefix = node
        .register(
            "AVRO",
            r#"{"type": "long", "logicalType": "timestamp-micros"}"#,
        )
        .await;
    let converter = node.converter("AVRO", &[("klamm.logical.types", "true")]);
    let data = converter.read(&[&prefix[..], &[2]].concat()).await.unwrap();
    assert_eq!(
        data.schema.unwrap().name(),
        Some("io.debezium.time.MicroTimestamp")
    );
}

#[tokio::test]
async fn a_string_that_spells_no_number_stays_a_string() {
    let node = Node::start().await;
    let prefix = node
        .register("JSON", r#"{"type": ["number", "string"]}"#)
        .await;
    assert_has(
        node.converter("JSON", &[]).show(&prefix, br#""NaN""#).await,
        r#"field.1":"NaN""#,
    );
}

fn record(name: &str, field: &str) -> String {
    format!(
        r#"{{"type": "record", "name": "{name}", "fields": [{{"name": "{field}", "type": "int", "default": 0}}]}}"#
    )
}

#[tokio::test]
async fn a_struct_needs_a_record_of_its_own_in_a_union() {
    let node = Node::start().await;
    node.register(
        "AVRO",
        &avro(&format!(
            "[{}, {}, {}]",
            record("A", "x"),
            record("B", "x"),
            record("C", "y")
        )),
    )
    .await;
    let converter = node.converter("AVRO", &LATEST);
    for (name, field, expected) in [
        ("B", "x", r#""B":{"x":1}"#),
        ("D", "y", r#""C":{"y":1}"#),
        ("D", "x", "found struct"),
        ("D", "z", "found struct"),
    ] {
        let schema = Schema::structure()
            .named(name)
            .field(field, Schema::int32());
        let value = Struct::from_values(&schema, vec![1.into()]);
        match converter.write(&row(&[("a", schema, value.into())])).await {
            Ok(bytes) => assert_has(converter.show(&bytes, b"").await, expected),
            Err(error) => assert_has(Some(error).filter(|it| it.is_data()).unwrap(), expected),
        }
    }
}

#[tokio::test]
async fn a_record_that_the_latest_version_has_dropped_from_a_union_is_refused() {
    let (kept, dropped) = (record("Paid", "x"), record("Refunded", "x"));
    for latest in [
        format!("[{kept}, {}]", record("C", "y")),
        format!(r#"["null", {kept}]"#),
        kept.clone(),
    ] {
        let node = Node::start().await;
        let prefix = node
            .register("AVRO", &avro(&format!("[{kept}, {dropped}]")))
            .await;
        node.client
            .set_compatibility("t-value", "NONE")
            .await
            .unwrap();
        node.register("AVRO", &avro(&latest)).await;
        let converter = node.converter("AVRO", &LATEST);
        assert_has(converter.show(&prefix, &[0, 2]).await, r#"{"x":1}"#);
        assert_has(
            converter.show(&prefix, &[2, 2]).await,
            "has no record Refunded",
        );
    }
}

#[tokio::test]
async fn a_value_gets_the_scale_or_unit_of_its_registered_alternative() {
    let node = Node::start().await;
    let registered = r#"{"properties": {"a": {"oneOf": [
        {"type": "integer", "title": "io.debezium.time.MicroTimestamp"},
        {"type": "string", "title": "org.apache.kafka.connect.data.Decimal",
            "connect.type": "bytes", "connect.parameters": {"scale": "3"}}]}}}"#;
    node.register("JSON", registered).await;
    let converter = node.converter("JSON", &LATEST);

    for ((schema, value), expected) in [
        (decimal("1.50"), r#"field.1":1.500"#),
        (decimal("0.0005"), "more than 3 digits after the point"),
        (
            (Schema::timestamp(), Value::Timestamp(5)),
            r#"field.0":5000"#,
        ),
    ] {
        let union = Schema::structure()
            .named("io.confluent.connect.json.OneOf")
            .field("member", schema.clone().optional());
        let member = Value::from(Struct::from_values(&union, vec![value.clone()]));
        for field in [("a", schema, value), ("a", union, member)] {
            match converter.write(&row(&[field])).await {
                Ok(bytes) => assert_has(converter.show(&bytes, b"").await, expected),
                Err(error) => assert_has(error, expected),
            }
        }
    }
}
