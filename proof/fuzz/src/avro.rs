//! Input: a container file, or a line with a schema and then a value in Avro's binary encoding.

use klamm_formats::avro::{Avro, Form, read_file};

/// The memory that a decoded value may take.
const VALUE_BYTES_MAX: usize = 1 << 20;

/// A schema stays the same when it is printed and read again, and so does a value when it is encoded and decoded
/// again. Returns whether the input is a whole file or has a value.
pub fn run(input: &[u8]) -> bool {
    if read_file(input, &mut |_| Ok(())).is_ok() {
        return true;
    }
    let mut parts = input.splitn(2, |byte| *byte == b'\n');
    let schema = String::from_utf8_lossy(parts.next().unwrap_or_default());
    let Ok(avro) = Avro::parse(&schema, &[]) else {
        return false;
    };
    if avro.validate().is_err() {
        return false;
    }
    let printed = avro.text();
    assert_eq!(
        Avro::parse(&printed, &[])
            .expect("a printed schema can be read")
            .text(),
        printed
    );

    let bytes = parts.next().unwrap_or_default();
    for form in [Form::ForPeople, Form::Logical, Form::Underlying] {
        drop(avro.decode(bytes, form, VALUE_BYTES_MAX));
    }
    // Only this form names the branches of unions, so only it can come back unchanged.
    let Ok(value) = avro.decode(bytes, Form::Standard, VALUE_BYTES_MAX) else {
        return false;
    };
    let mut encoded = Vec::new();
    match avro.encode(&value, true, &mut encoded) {
        Ok(()) => assert_eq!(
            avro.decode(&encoded, Form::Standard, VALUE_BYTES_MAX),
            Ok(value),
            "{printed}"
        ),
        // A reader takes a decimal with more digits than its type has, and a writer refuses it.
        Err(error) => assert!(
            error.contains("digits of its type"),
            "{value} of {printed}: {error}"
        ),
    }
    true
}
