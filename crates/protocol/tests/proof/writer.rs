//! Encoding of primitive types.

use klamm_protocol::{EncodeError, ErrorCode, Writer};

/// The size comes before the value, and grows where one byte does not hold it.
#[test]
fn tagged_fields_have_their_size_in_front() {
    for (len, size) in [
        (0, &[0_u8][..]),
        (127, &[127]),
        (128, &[0x80, 1]),
        (20_000, &[0xa0, 0x9c, 1]),
    ] {
        let mut w = Writer::new();
        let start = w.begin_tagged_field(5);
        w.raw(&vec![7; len]);
        w.end_tagged_field(start);
        assert_eq!(w.into_bytes(), [&[5], size, &vec![7; len]].concat());
    }
}

#[test]
fn what_was_written_as_an_error_is_known() {
    let mut w = Writer::new();
    for code in [ErrorCode::NONE, ErrorCode::INVALID_TIMESTAMP, ErrorCode(-1)] {
        w.error_code(code);
    }
    assert_eq!(
        w.take_error_codes(),
        [
            ErrorCode::INVALID_TIMESTAMP,
            ErrorCode::UNKNOWN_SERVER_ERROR
        ]
    );
    assert_eq!(w.take_error_codes(), []);
    assert_eq!(w.into_bytes().len(), 6);
}

#[test]
fn lengths_that_do_not_fit_are_refused() {
    let text = "x".repeat(32768);
    let error = EncodeError::TooLong {
        what: "a string",
        length: 32768,
    };
    assert_eq!(Writer::new().string(false, &text), Err(error));
    assert_eq!(Writer::new().string(true, &text), Ok(()));
    assert_eq!(Writer::new().string(false, &text[1..]), Ok(()));
}
