//! Cases without a topology: bytes of values and keys, and the partitions of keys.

use klamm_client::{murmur2, partition_for_key};
use klamm_streams::{
    HasSerde, Serde, SessionWindowed, SharedSerde, TimeWindowed, Uuid, Window, Windowed,
};

use crate::golden::case::{Case, hex};
use crate::golden::datum::{Cell, Datum};

pub(crate) fn answer(case: &Case) -> Vec<(String, String)> {
    let questions = case.with_tag("?");
    questions
        .flat_map(|question| {
            [
                ("?".to_owned(), question.to_owned()),
                ("=".to_owned(), answer_one(question)),
            ]
        })
        .collect()
}

fn answer_one(question: &str) -> String {
    let words: Vec<_> = question.split(' ').collect();
    match words.as_slice() {
        ["partition", _, "-"] => "none".to_owned(),
        ["partition", serde, value] => {
            let key = serialized(serde, value);
            format!("{} {} {}", hex(&key), murmur2(&key), partitions(&key))
        }
        ["serde", serde, value] => hex(&serialized(serde, value)),
        ["window-partition", key, start, end] => {
            let serde = TimeWindowed::new(String::serde(), 10);
            let bytes = windowed(&serde, key, start, end);
            partitions(&bytes[..serde.partition_prefix(&bytes).expect("a prefix")])
        }
        ["window-key", key, start, end, sequence] => {
            let bytes = windowed(&TimeWindowed::new(String::serde(), 10), key, start, end);
            let sequence: i32 = sequence.parse().expect("a number");
            let stored = [&bytes[..], &sequence.to_be_bytes()].concat();
            format!("{} {}", hex(&bytes), hex(&stored))
        }
        ["session-key", key, start, end] => {
            let bytes = windowed(&SessionWindowed::new(String::serde()), key, start, end);
            format!("{} {}", hex(&bytes), hex(&bytes))
        }
        _ => panic!("question {question}"),
    }
}

fn windowed(serde: &dyn Serde<Windowed<String>>, key: &str, start: &str, end: &str) -> Vec<u8> {
    let time = |text: &str| text.parse().expect("a time");
    let window = Window {
        start: time(start),
        end: time(end),
    };
    let mut bytes = Vec::new();
    serde
        .serialize(
            &Windowed {
                key: key.to_owned(),
                window,
            },
            &mut bytes,
        )
        .expect("bytes");
    bytes
}

fn partitions(key: &[u8]) -> String {
    let counts = [1, 2, 3, 4, 5, 8, 12, 16, 50, 100, 1000];
    counts
        .map(|count| format!("{count}:{}", partition_for_key(key, count)))
        .join(" ")
}

fn serialized(serde: &str, value: &str) -> Vec<u8> {
    let number = "a number";
    let value = match serde {
        "string" if value == "0x" => Datum::Text(String::new()),
        "string" => Datum::Text(value.to_owned()),
        "int" => Datum::Int(value.parse().expect(number)),
        "long" => Datum::Long(value.parse().expect(number)),
        "short" => Datum::Short(value.parse().expect(number)),
        "float" => Datum::Float(value.parse().expect(number)),
        "double" => Datum::Double(value.parse().expect(number)),
        "boolean" => Datum::Boolean(value == "true"),
        "uuid" => Datum::Uuid(value.parse::<Uuid>().expect("a UUID")),
        "bytes" => Datum::Bytes(value.as_bytes().to_vec()),
        "list-string" => Datum::Texts(value.split('+').map(str::to_owned).collect()),
        "list-int" => Datum::Ints(
            value
                .split('+')
                .map(|value| value.parse().expect(number))
                .collect(),
        ),
        serde => panic!("serde {serde}"),
    };
    let mut bytes = Vec::new();
    let named: SharedSerde<Datum> = Datum::serde_named(serde);
    named.serialize(&value, &mut bytes).expect("bytes");
    bytes
}
