//! Texts that mean the same value, and texts that only look alike.

use super::*;

fn array_of(item: Kind) -> Kind {
    Kind::Array(Box::new(item))
}

#[test]
fn the_forms_of_one_value_are_equal() {
    for (kind, left, right) in [
        (Kind::Number, "1.50", "15e-1"),
        (Kind::Number, "-0.000", "0"),
        (Kind::Number, "100000000000000000000", "1E+20"),
        (Kind::Number, "0.00120", "00.12e-2"),
        (Kind::Number, "1e500", "10e499"),
        (Kind::Boolean, "t", "1"),
        (Kind::Float64, "-0", "0"),
        (Kind::Float64, "NaN", "nan"),
        (Kind::Bytes, "\\x00ff", "AP8="),
        (
            Kind::Moment,
            "2024-02-29 12:00:00.5+00",
            "2024-02-29T13:30:00.500000+01:30",
        ),
        (Kind::Moment, "2024-03-01", "2024-02-29T23:00:00-01"),
        (Kind::Moment, "0044-03-15 BC", "-0043-03-15T00:00:00Z"),
        (Kind::Clock, "-838:59:59.10", "-838:59:59.100000"),
        (
            Kind::Json,
            r#"{"b": [1.0, "\u00e9"], "a": 1, "a": 2}"#,
            r#"{"a":2,"b":[1,"é"]}"#,
        ),
        (
            array_of(Kind::Text),
            r#"{a,NULL,"NULL","x\"y,}"}"#,
            r#"["a",null,"NULL","x\"y,}"]"#,
        ),
        (
            array_of(Kind::Number),
            "{{1.0,2},{3,4}}",
            "[[1,2],[3,4.00]]",
        ),
    ] {
        assert_eq!(kind.read(left), kind.read(right), "{left}");
    }
}

#[test]
fn values_that_only_look_alike_differ() {
    for (kind, left, right) in [
        (Kind::Number, "9007199254740993", "9007199254740992"),
        (Kind::Number, "10", "1"),
        (Kind::Number, "-1.5", "1.5"),
        (Kind::Number, "0.01", "0.1"),
        (Kind::Text, "a", "a "),
        (Kind::Text, "1.0", "1"),
        (Kind::Float64, "0.1", "0.10000000149011612"),
        (Kind::Moment, "2023-02-29", "2023-03-01"),
        (Kind::Moment, "0000-00-00", "1970-01-01"),
        (Kind::Moment, "2024-01-01 00:00:00.0000001", "2024-01-01"),
        (Kind::Moment, "0044-03-15 BC", "0044-03-15"),
        (Kind::Clock, "-00:30:00", "00:30:00"),
        (Kind::Json, "0.10000000000000000001", "0.1"),
        (Kind::Json, r#""1""#, "1"),
        (array_of(Kind::Text), "{NULL}", r#"{"NULL"}"#),
        (array_of(Kind::Number), "{{1},{2}}", "{1,2}"),
        (array_of(Kind::Number), "[0:1]={1,2}", "{1,2}"),
    ] {
        assert_ne!(kind.read(left), kind.read(right), "{left}");
    }
    assert_ne!(Value::text(b"\xfe"), Value::text(b"\xff"));
}

#[test]
fn integers_of_any_size_are_read_from_their_bytes() {
    for number in [0, 1, -1, 255, -256, 1000, i128::MAX, i128::MIN] {
        assert_eq!(
            number::from_twos_complement(&number.to_be_bytes()),
            number.to_string()
        );
    }
}

#[test]
fn dates_are_those_of_the_calendar() {
    for (text, days) in [
        ("1970-01-01", 0),
        ("1969-12-31", -1),
        ("2000-02-29", 11_016),
        ("1900-03-01", -25_508),
        ("0001-01-01", -719_162),
        ("9999-12-31", 2_932_896),
    ] {
        assert_eq!(
            time::parse_moment(text),
            Some(days * time::DAY_US),
            "{text}"
        );
    }
    for days in (-800_000..3_000_000).step_by(97) {
        let us = days * time::DAY_US + 1;
        assert_eq!(time::parse_moment(&time::moment_text(us)), Some(us));
    }
}

#[test]
fn a_row_is_read_back_from_its_bytes() {
    let row = vec![
        Value::Null,
        Value::Number("1".into()),
        Value::Text("1".into()),
        Value::float(1.5),
        Value::Moment(-1),
        Value::List(vec![
            Value::Bytes(vec![0]),
            Value::Clock(7),
            Value::Json("{}".into()),
        ]),
    ];
    let mut bytes = Vec::new();
    row.iter().for_each(|value| value.encode(&mut bytes));
    assert_eq!(Value::decode_all(&bytes), Some(row));
    assert_eq!(Value::decode_all(&bytes[..bytes.len() - 1]), None);
}

#[cfg(feature = "mongodb")]
#[test]
fn a_document_keeps_its_types_but_not_the_order_of_its_fields() {
    let read = |text| Kind::Bson { is_key: false }.read(text);
    let long = read(r#"{"a": {"$numberLong": "1"}, "b": "x"}"#);
    assert_eq!(long, read(r#"{"b": "x", "a": {"$numberLong": "1"}}"#));
    assert_ne!(long, read(r#"{"a": {"$numberInt": "1"}, "b": "x"}"#));
}
