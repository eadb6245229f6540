//! Input: a container file, or a line with a schema and then a value in Avro's binary encoding.

use klamm_formats::avro::{Avro, Form, Reading, read_file};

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
    let reading = |form| Reading::new(form, VALUE_BYTES_MAX);
    for form in [Form::ForPeople, Form::Logical, Form::Underlying] {
        drop(avro.decode(bytes, reading(form)));
    }
    // Only this form refuses every value that is out of range, so only it must come back unchanged.
    let Ok(value) = avro.decode(bytes, reading(Form::Standard)) else {
        return false;
    };
    let mut encoded = Vec::new();
    match avro.encode(&value.clone().into(), true, &mut encoded) {
        Ok(()) => assert_eq!(
            avro.decode(&encoded, reading(Form::Standard)).ok(),
            Some(value),
            "{printed}"
        ),
        // A reader takes a decimal with more digits than its type has, and a writer refuses it.
        Err(error) => assert!(
            error.to_string().contains("digits of its type"),
            "{value} of {printed}: {error}"
        ),
    }
    true
}
