//! Every form of the reader against `serde_json`, and what it keeps beyond that.

use klamm_formats::json::digits::{self, LongAs};
use klamm_formats::json::{Json, Level, Raw, Tape, compact, tokens};
use klamm_random::Random;
use serde_json::{Value, json};

const PIECES: [&str; 28] = [
    "[",
    "]",
    "{",
    "}",
    "{\"a\":",
    ",\"b\":",
    ",",
    ":",
    "\"",
    "\"ä\"",
    "\"a long plain text\"",
    "\\",
    "\\n",
    "\\u00e4",
    "\\ud83d",
    "\\ude00",
    "\\u+123",
    "0",
    "17",
    "-",
    ".5",
    "e-2",
    "null",
    "true",
    " ",
    "\n",
    "\u{1}",
    "\u{c}",
];

/// Opens every level.
fn opened(raw: Raw<'_>) -> Option<Value> {
    Some(match raw.open().ok()? {
        Level::Null => Value::Null,
        Level::Boolean(truth) => truth.into(),
        Level::Number(digits) => digits.parse().ok()?,
        Level::String(text) => text.into(),
        Level::Array(items) => items.into_iter().map(opened).collect::<Option<_>>()?,
        Level::Object(members) => members
            .into_iter()
            .map(|(name, raw)| Some((name.into_owned(), opened(raw)?)))
            .collect::<Option<_>>()?,
    })
}

fn assert_as_serde_json(text: &str) -> bool {
    let expected = text.parse::<Value>().ok();
    assert_eq!(
        digits::parse(text.as_bytes(), LongAs::Rounded).ok(),
        expected,
        "{text}"
    );
    assert_eq!(
        Raw::whole(text.as_bytes()).ok().and_then(opened),
        expected,
        "{text}"
    );
    assert_eq!(
        Json::parse(text).and_then(|tree| tree.to_string().parse::<Value>().ok()),
        expected,
        "{text}"
    );
    expected.is_some()
}

#[test]
fn all_forms_read_random_texts_as_serde_json_does() {
    let (mut random, mut valid) = (Random::new(1), 0);
    for round in 0..30_000 {
        let count = random.next_u64() % 5;
        let inner: String = (0..count)
            .map(|_| PIECES[random.next_u64() as usize % PIECES.len()])
            .collect();
        let text = [
            format!("[{inner}]"),
            format!("{{\"k\":\"{inner}\",\"n\":[1]}}"),
            inner,
        ];
        valid += usize::from(assert_as_serde_json(&text[round % 3]));
    }
    assert!(valid > 3000, "{valid}");
}

#[test]
fn the_end_of_plain_text_is_found_at_every_place() {
    for special in [
        "\"",
        "\\\\",
        "\\ud83d\\ude00",
        "\u{1f}",
        "\0",
        " ",
        "!",
        "#",
        "]",
        "¢",
        "\u{71c}",
    ] {
        for place in 0..20 {
            assert_as_serde_json(&format!(
                "[\"{}{special}{}\"]",
                "a".repeat(place),
                "b".repeat(20 - place)
            ));
        }
    }
}

#[test]
fn numbers_keep_their_digits_and_names_stay_repeated() {
    let text = r#"{"a":12345678901234567890123.10,"a":[1e999,-0.0]}"#;
    assert_eq!(Json::parse(text).unwrap().to_string(), text);
    let mut spelled = String::new();
    tokens(text, &mut |_, spelling| spelled.push_str(spelling)).unwrap();
    assert_eq!(spelled, text.replace([',', ':'], ""));
    assert_eq!(compact("[ 1.50 , \"a \\\" b\" ]"), r#"[1.50,"a \" b"]"#);
    let long = b"[0.1,0.10000000000000000001,18446744073709551615,18446744073709551616]";
    let expected = json!([
        0.1,
        "0.10000000000000000001",
        u64::MAX,
        "18446744073709551616"
    ]);
    assert_eq!(digits::parse(long, LongAs::Text), Ok(expected));
}

#[test]
fn deep_nesting_is_checked_without_recursion_and_refused_as_a_tree() {
    let deep = "[{\"a\":[".repeat(10_000) + &"]}]".repeat(10_000);
    assert!(opened(Raw::whole(deep.as_bytes()).unwrap()).is_none());
    assert!(Json::parse(&deep).is_none());
    assert!(Raw::whole(format!("{}]]", &deep[..deep.len() - 2]).as_bytes()).is_err());
    assert!(
        Tape::default().parse(b"[[]]", 2).is_ok() && Tape::default().parse(b"[[]]", 1).is_err()
    );
}

#[test]
fn the_first_value_is_found_as_jackson_finds_it() {
    let first = |bytes: &[u8]| {
        Raw::first(bytes)
            .map(|raw| raw.as_str().to_owned())
            .map_err(|error| error.to_string())
    };
    assert_eq!(first(b"\xef\xbb\xbf [1] \xff").unwrap(), "[1]");
    assert_eq!(first(b" ").unwrap(), "null");
    assert_eq!(first(b"12 ab").unwrap(), "12");
    assert_eq!(
        first(b"\n12ab").unwrap_err(),
        "characters follow the value at line 2 column 3"
    );
    assert_eq!(
        first(b"\"a\xff\"").unwrap_err(),
        "the text is not UTF-8 at line 1 column 3"
    );
    assert!(first(b"\xff").is_err());
    assert_eq!(
        Level::first(b"{\"a\":1,\"a\":[2]}x")
            .unwrap()
            .member("a")
            .unwrap()
            .as_str(),
        "[2]"
    );
}
