//! Dates and times on their way from a database's text back to text.

use crate::change::Typed;
use crate::types::Kind;

const CASES: [(Kind, &str, &str); 8] = [
    (Kind::Date, "1969-12-31", "1969-12-31"),
    (Kind::Date, "0044-03-15 BC", "0044-03-15 BC"),
    (Kind::Date, "-infinity", "-infinity"),
    (Kind::Time, "24:00:00", "24:00:00.000000"),
    (
        Kind::Timestamp,
        "1969-12-31 23:59:59.00001",
        "1969-12-31T23:59:59.000010",
    ),
    (Kind::Timestamp, "infinity", "infinity"),
    (
        Kind::Instant,
        "12026-01-31 08:00:00.5+00",
        "12026-01-31T08:00:00.500000Z",
    ),
    (
        Kind::Decimal {
            precision: Some(5),
            scale: 2,
        },
        "-0.5",
        "-0.50",
    ),
];

fn through(kind: Kind, text: &str) -> Option<String> {
    Some(
        Typed {
            schema: Some(&kind.schema()),
            value: &kind.parse(text)?,
        }
        .text(),
    )
}

#[test]
fn values_keep_their_meaning() {
    for (kind, printed, written) in CASES {
        assert_eq!(Kind::of_schema(&kind.schema()), kind);
        assert_eq!(through(kind, printed).unwrap(), written);
    }
}

#[test]
fn an_offset_from_utc_counts() {
    for text in [
        "1970-01-01T02:00:01+02:00",
        "1970-01-01T02:00:01.000000+02:00",
        "1969-12-31 23:00:01.0-01",
    ] {
        assert_eq!(
            Kind::Instant.micros(&text.into()),
            Some(1_000_000),
            "{text}"
        );
    }
}

#[test]
fn text_with_a_foreign_character_is_refused() {
    for (kind, printed, _) in CASES
        .into_iter()
        .filter(|(_, printed, _)| !printed.contains("infinity"))
    {
        for at in 0..=printed.len() {
            assert_eq!(
                through(kind, &format!("{}é{}", &printed[..at], &printed[at..])),
                None
            );
        }
    }
}

#[test]
fn dates_and_truths_are_not_guessed() {
    for text in [
        "2021-00-00",
        "1980-05-00",
        "2023-02-29",
        "2023-13-01 00:00:00",
    ] {
        assert_eq!(
            [Kind::Date.parse(text), Kind::Timestamp.parse(text)],
            [None, None],
            "{text}"
        );
    }
    let truth = |text| Kind::Boolean.parse(text).and_then(|value| value.as_bool());
    assert_eq!(
        ["False", "N", "0", "TRUE", "-1"].map(truth),
        [false, false, false, true, true].map(Some)
    );
    assert_eq!(["", "maybe"].map(truth), [None, None]);
}
