//! The text form of UUIDs.

use klamm_protocol::{ParseUuidError, Uuid};

#[test]
fn text_round_trips() {
    let cases = [
        (Uuid::ZERO, "AAAAAAAAAAAAAAAAAAAAAA"),
        (Uuid::from_u128(1), "AAAAAAAAAAAAAAAAAAAAAQ"),
        (Uuid([0xff; 16]), "_____________________w"),
        (
            Uuid::from_u128(0xbc91_7199_876e_4a19_a6da_cbce_64b7_80f1),
            "vJFxmYduShmm2svOZLeA8Q",
        ),
    ];
    for (id, text) in cases {
        assert_eq!(id.to_string(), text);
        assert_eq!(text.parse(), Ok(id));
    }
}

#[test]
fn bad_text_is_refused() {
    let cases = [
        "",
        "AAAAAAAAAAAAAAAAAAAAA",
        "AAAAAAAAAAAAAAAAAAAAAAA",
        "AAAAAAAAAAAAAAAAAAAA+A",
        "AAAAAAAAAAAAAAAAAAAAAB",
    ];
    for text in cases {
        assert_eq!(text.parse::<Uuid>(), Err(ParseUuidError), "{text}");
    }
}
