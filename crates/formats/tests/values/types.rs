//! Rust types: each reads what it wrote, and what other versions of its schema wrote.

use std::collections::BTreeMap;
use std::fmt::Debug;

use klamm_formats::avro::{Encode, Form, Reading};
use klamm_random::Random;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

use super::{BYTES_MAX, field, read, record, schema, write};

#[derive(Debug, PartialEq, Serialize, Deserialize)]
enum Event {
    Deposit { cents: i64 },
    Withdrawal(Withdrawal),
    Closed,
    Long(i64),
    String(String),
    State(State),
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
struct Withdrawal {
    cents: i64,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
enum State {
    Other,
    Paid,
}

fn money(name: &str) -> Value {
    record(name, json!([field("cents", "long")]))
}

fn events() -> Value {
    let state = json!({"type": "enum", "name": "bank.State", "symbols": ["Other", "Paid"]});
    let closed = record("bank.Closed", json!([]));
    json!([
        "null",
        money("bank.Deposit"),
        money("bank.Withdrawal"),
        closed,
        "long",
        "string",
        state
    ])
}

fn logical(of: &str, name: &str) -> Value {
    json!({"type": of, "logicalType": name, "precision": 20, "scale": 2})
}

/// Checks that a value comes back, and returns its bytes. Texts are compared, since NaN differs from itself.
#[track_caller]
fn comes_back<T: Serialize + DeserializeOwned + Debug>(of: Value, value: T) -> Vec<u8> {
    let avro = schema(&of);
    let bytes = write(&avro, &value).unwrap();
    let again: T = read(&avro, &avro, &bytes).unwrap();
    assert_eq!(format!("{again:?}"), format!("{value:?}"));
    bytes
}

fn evolved<T: DeserializeOwned>(
    writer: Value,
    value: Value,
    reader: Value,
) -> Result<T, klamm_formats::ValueError> {
    let writer = schema(&writer);
    read(&writer, &schema(&reader), &write(&writer, &value).unwrap())
}

#[test]
fn an_enum_takes_the_branches_that_its_variants_name() {
    let withdrawal = Event::Withdrawal(Withdrawal { cents: 5 });
    assert_eq!(comes_back(events(), None::<Event>), [0]);
    assert_eq!(
        comes_back(events(), Some(Event::Deposit { cents: 5 })),
        [2, 10]
    );
    assert_eq!(comes_back(events(), withdrawal), [4, 10]);
    assert_eq!(comes_back(events(), Withdrawal { cents: 5 }), [4, 10]);
    assert_eq!(comes_back(events(), Event::Closed), [6]);
    assert_eq!(comes_back(events(), Event::Long(5)), [8, 10]);
    assert_eq!(comes_back(events(), Event::String("Long".into()))[0], 10);
    assert_eq!(comes_back(events(), Event::State(State::Paid)), [12, 2]);
}

#[test]
fn a_branch_is_shown_only_where_it_is_ambiguous() {
    let other = record("Note", json!([field("text", "string")]));
    let counts = json!({"type": "map", "values": "long"});
    let cases: [(Value, &[u8], Value); 9] = [
        (events(), &[2, 10], json!({"bank.Deposit": {"cents": 5}})),
        (events(), &[4, 10], json!({"bank.Withdrawal": {"cents": 5}})),
        (events(), &[8, 10], json!(5)),
        (events(), &[12, 2], json!({"bank.State": "Paid"})),
        (
            json!(["null", money("Deposit")]),
            &[2, 10],
            json!({"cents": 5}),
        ),
        (
            json!([other, money("Deposit")]),
            &[2, 10],
            json!({"cents": 5}),
        ),
        (json!(["int", "long"]), &[0, 10], json!(5)),
        (json!(["int", "long"]), &[2, 10], json!({"long": 5})),
        (
            json!(["int", "long", counts]),
            &[2, 10],
            json!({"$branch:long": 5}),
        ),
    ];
    for (of, bytes, shown) in cases {
        let avro = schema(&of);
        assert_eq!(
            avro.decode(bytes, Reading::new(Form::ForPeople, BYTES_MAX))
                .unwrap(),
            shown
        );
        assert_eq!(write(&avro, &shown).unwrap(), bytes);
    }
}

#[test]
fn a_record_that_the_reader_lacks_does_not_pass_for_another() {
    #[derive(Debug, Deserialize)]
    struct Deposit {}
    let refund = json!({"Refund": {"cents": 5}});
    let writer = json!([money("Deposit"), money("Refund")]);
    for reader in [events(), money("Deposit")] {
        let copy: Value = evolved(writer.clone(), refund.clone(), reader.clone()).unwrap();
        assert!(write(&schema(&reader), &copy).is_err(), "{copy}");
        assert!(evolved::<Event>(writer.clone(), refund.clone(), reader.clone()).is_err());
        assert!(evolved::<Deposit>(writer.clone(), refund.clone(), reader).is_err());
    }
}

#[test]
fn logical_types_have_the_form_that_a_type_asks_for() {
    #[derive(Debug, Serialize, Deserialize)]
    struct Span {
        months: u32,
        days: u32,
        milliseconds: u32,
    }
    let fixed =
        |size, name| json!({"type": "fixed", "name": "F", "size": size, "logicalType": name});
    for (of, text) in [
        (logical("bytes", "decimal"), "12.50"),
        (logical("bytes", "big-decimal"), "1.000"),
        (logical("int", "date"), "2030-01-02"),
        (logical("long", "time-micros"), "03:04:05.000678"),
        (
            logical("long", "timestamp-millis"),
            "2030-01-02T03:04:05.678Z",
        ),
        (fixed(16, "uuid"), "00112233-4455-6677-8899-aabbccddeeff"),
        (json!("bytes"), "ä"),
        (json!("double"), "NaN"),
    ] {
        comes_back(of, text.to_owned());
    }

    comes_back(logical("long", "timestamp-millis"), 5_i64);
    comes_back(logical("bytes", "decimal"), vec![4_u8, 0xe2]);
    comes_back(logical("bytes", "decimal"), 12.5_f64);
    comes_back(logical("bytes", "decimal"), -12_i128);
    comes_back(
        fixed(12, "duration"),
        Span {
            months: 1,
            days: 2,
            milliseconds: 3,
        },
    );
    comes_back(json!("double"), 7_i64);
}

#[test]
fn floats_come_back_also_if_they_are_not_finite() {
    let mut random = Random::new(1);
    let drawn = (0..2000).map(|_| f64::from_bits(random.next_u64()));
    for number in [f64::NAN, f64::INFINITY, f64::NEG_INFINITY, -0.0, 0.1]
        .into_iter()
        .chain(drawn)
    {
        comes_back(json!(["null", "string", "double"]), Some(number));
        comes_back(
            json!("float"),
            f32::from_bits((number.to_bits() >> 32) as u32),
        );
    }
    comes_back(json!("float"), 7.038531e-26_f32);
    assert!(write(&schema(&json!(["null", "long"])), &f64::NAN).is_err());
}

#[test]
fn all_that_serde_json_takes_keeps_its_bytes() {
    #[derive(Debug, Serialize, Deserialize)]
    enum Tagged {
        Count(i64),
    }
    let counts = json!({"type": "map", "values": "long"});
    let raw = serde_json::value::RawValue::from_string("[1]".to_owned()).unwrap();
    let list = json!({"type": "array", "items": "long"});

    assert_eq!(
        comes_back(counts.clone(), BTreeMap::from([(7_u8, 1_i64)])),
        [2, 2, b'7', 2, 0]
    );
    assert_eq!(
        comes_back(counts.clone(), BTreeMap::from([(State::Paid, 1)])),
        b"\x02\x08Paid\x02\0"
    );
    assert_eq!(
        comes_back(counts.clone(), Withdrawal { cents: 1 }),
        b"\x02\x0acents\x02\0"
    );
    assert_eq!(comes_back(counts, Tagged::Count(1)), b"\x02\x0aCount\x02\0");
    assert_eq!(
        comes_back(
            record("R", json!([field("Count", "long")])),
            Tagged::Count(1)
        ),
        [2]
    );
    assert_eq!(
        comes_back(json!(["null", "string"]), Some(State::Paid)),
        b"\x02\x08Paid"
    );
    assert_eq!(comes_back(json!("double"), 0.1_f32), 0.1_f64.to_le_bytes());
    assert_eq!(comes_back(json!("string"), 'a'), [2, b'a']);
    assert_eq!(comes_back(list.clone(), (1_u8, 2_i64)), [4, 2, 4, 0]);
    assert_eq!(comes_back(list, raw), [2, 2, 0]);
}

#[test]
fn types_that_serde_buffers_come_back() {
    #[derive(Debug, Serialize, Deserialize)]
    struct Flattened<T> {
        #[serde(flatten)]
        rest: T,
    }
    #[derive(Debug, Serialize, Deserialize)]
    struct Holder<T> {
        held: T,
    }
    #[derive(Debug, Serialize, Deserialize)]
    #[serde(untagged)]
    enum Untagged {
        Number(f64),
        Other(Value),
    }
    #[derive(Debug, Serialize, Deserialize)]
    #[serde(tag = "kind")]
    enum Tagged {
        Out { cents: i64 },
    }
    fn flattened<T: Serialize + DeserializeOwned + Debug>(of: Value, held: T) -> Vec<u8> {
        comes_back(
            record("R", json!([field("held", of)])),
            Flattened {
                rest: Holder { held },
            },
        )
    }

    assert_eq!(
        flattened(events(), json!({"bank.Withdrawal": {"cents": 5}})),
        [4, 10]
    );
    flattened(events(), Withdrawal { cents: 5 });
    flattened(json!("double"), f64::INFINITY);
    flattened(logical("int", "date"), "2030-01-02".to_owned());
    comes_back(json!(["string", "double"]), Untagged::Number(f64::INFINITY));

    let twin = |name| {
        record(
            name,
            json!([field("kind", "string"), field("cents", "long")]),
        )
    };
    let twins = schema(&json!([twin("In"), twin("Out")]));
    let bytes = b"\x02\x06Out\x0a";
    assert!(matches!(
        read(&twins, &twins, bytes),
        Ok(Tagged::Out { cents: 5 })
    ));
    let members: Map<String, Value> = read(&twins, &twins, bytes).unwrap();
    assert_eq!(write(&twins, &members).unwrap(), bytes);
}

#[test]
fn a_struct_gets_defaults_and_the_writers_fields_that_it_knows() {
    #[derive(Debug, PartialEq, Deserialize)]
    struct Order {
        #[serde(alias = "mail")]
        email: Option<String>,
        #[serde(default)]
        quantity: i32,
        #[serde(default)]
        is_gift: bool,
        id: i32,
    }
    // The names differ, `is_gift` has no default, and a `long` is no `int`. The type takes it all the same.
    let writer = record(
        "Value",
        json!([field("mail", "string"), field("id", "long")]),
    );
    let reader = record(
        "Order",
        json!([
        {"name": "email", "type": ["null", "string"], "default": null},
        {"name": "quantity", "type": "int", "default": 1},
        field("is_gift", "boolean"), field("id", "int")]),
    );

    let order: Order = evolved(
        writer.clone(),
        json!({"mail": "a", "id": 7}),
        reader.clone(),
    )
    .unwrap();
    assert_eq!(
        order,
        Order {
            email: Some("a".into()),
            quantity: 1,
            is_gift: false,
            id: 7
        }
    );
    let error =
        evolved::<Order>(writer, json!({"mail": "a", "id": 1_i64 << 40}), reader).unwrap_err();
    assert!(
        error.to_string().starts_with("id: invalid value"),
        "{error}"
    );
}

#[test]
fn another_unit_is_converted_exactly_or_refused() {
    let millis = logical("long", "timestamp-millis");
    let micros = logical("long", "timestamp-micros");
    assert_eq!(
        evolved::<i64>(millis.clone(), json!(5), micros.clone()).unwrap(),
        5000
    );
    assert!(evolved::<i64>(micros, json!(5), millis).is_err());

    let finer = json!({"type": "bytes", "logicalType": "decimal", "precision": 9, "scale": 3});
    let decimal = logical("bytes", "decimal");
    assert_eq!(
        evolved::<Vec<u8>>(decimal, json!("0.01"), finer).unwrap(),
        [10]
    );
}

#[test]
fn small_inputs_that_stand_for_huge_values_are_refused() {
    let nulls = schema(&json!({"type": "array", "items": "null"}));
    let error = read::<Vec<()>>(&nulls, &nulls, &[0xfe, 0xff, 0xff, 0x7f, 0]).unwrap_err();
    assert!(error.to_string().contains("too large"), "{error}");

    let list = schema(&record("L", json!([field("next", json!(["null", "L"]))])));
    let error = read::<Value>(&list, &list, &[2; 5000]).unwrap_err();
    assert!(error.to_string().contains("nested too deeply"), "{error}");

    // Each level could be either record, which would take exponential time without a budget.
    let twin = |name, next| record(name, json!([field("next", next), field(name, "null")]));
    let twins = schema(&twin(
        "A",
        json!(["null", "A", twin("B", json!(["null", "A", "B"]))]),
    ));
    let bytes = [&[4; 50][..], &[0]].concat();
    read::<Value>(&twins, &twins, &bytes).unwrap();

    let wide: Value = (0..10_000)
        .map(|index| record(&format!("R{index}"), json!([])))
        .collect();
    let wide = schema(&json!({"type": "array", "items": wide}));
    let mut bytes = Vec::new();
    bytes.put_items(&[0; 100_000], |out, branch| out.put_long(*branch));
    let error = wide
        .decode(&bytes, Reading::new(Form::ForPeople, usize::MAX))
        .unwrap_err();
    assert!(error.to_string().contains("too large"), "{error}");
}
