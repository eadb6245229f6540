//! Input: a byte whose lowest bit chooses the form, and a Protobuf schema as text or as a file descriptor. After a text
//! may follow a zero byte and the text of `other.proto`.

mod schemas;

use base64::prelude::{BASE64_STANDARD, Engine};
use klamm_serdes::unstable::{Import, Parsed};
use klamm_serdes::{Schema, SchemaType};

pub(crate) use self::schemas::first_inputs;

const TEXT: u8 = 0;
const DESCRIPTOR: u8 = 1;

/// Returns whether the registry would take the schema.
pub fn run(input: &[u8]) -> bool {
    let Some((form, rest)) = input.split_first() else {
        return false;
    };
    // Clients send a descriptor in base64. It is encoded here, so that a change hits one of its bytes.
    if form & 1 == DESCRIPTOR {
        return check(&BASE64_STANDARD.encode(rest), &[]);
    }

    let texts = String::from_utf8_lossy(rest);
    let Some((text, other)) = texts.split_once('\0') else {
        return check(&texts, &[]);
    };
    let import = Import {
        name: "other.proto".to_owned(),
        text: other.to_owned(),
    };
    check(text, &[import])
}

fn check(text: &str, imports: &[Import]) -> bool {
    let Some(schema) = parse(text, imports) else {
        return false;
    };
    schema.record_name();
    drop(schema.formatted("ignore_extensions"));

    // A name in a descriptor can be any text. The registry refuses such a schema when it reads the printed one.
    let printed = schema.text();
    let is_descriptor = BASE64_STANDARD.decode(text.trim()).is_ok();
    if is_descriptor && parse(&printed, imports).is_none() {
        return false;
    }
    let Some(kept) = read_back(&printed, imports) else {
        return false;
    };
    assert_eq!(kept.text(), printed);
    assert_eq!(
        kept.validate().is_ok(),
        schema.validate().is_ok(),
        "{printed}"
    );
    if schema.validate().is_err() {
        return false;
    }

    // Normalising gives spellings of one schema one id, so the kept text must get the id of the given one.
    let normalized = schema
        .normalized()
        .expect("a valid schema can be normalised");
    assert_eq!(kept.normalized().as_ref(), Ok(&normalized));
    read_back(&normalized, imports);

    check_linked(&kept, &schema, imports);
    true
}

/// The registry takes files that `protoc` refuses, such as one with a number that is used twice. These rules hold for the others.
fn check_linked(kept: &Parsed, given: &Parsed, imports: &[Import]) {
    let faults = kept.backward_faults(given);
    let serialized = kept.formatted("serialized");
    let Parsed::Protobuf(protobuf) = kept else {
        unreachable!("the schema's type is Protobuf");
    };
    protobuf.field_parameters();
    if protobuf.link().is_err() {
        return;
    }

    assert_eq!(faults, Vec::<String>::new(), "{}", kept.text());
    // A descriptor cannot hold an option with a value of the wrong type.
    if let Ok(serialized) = serialized {
        read_back(&serialized, imports);
    }
}

fn parse(text: &str, imports: &[Import]) -> Option<Parsed> {
    Parsed::new(&Schema::new(SchemaType::Protobuf, text), imports).ok()
}

/// Reads what Klamm has written. Only a bound may refuse it: printing adds commas, and brackets around repeated options.
fn read_back(written: &str, imports: &[Import]) -> Option<Parsed> {
    let schema = Schema::new(SchemaType::Protobuf, written);
    let parsed = Parsed::new(&schema, imports).inspect_err(|error| {
        let is_bound = error.contains("nested more than") || error.contains("too large");
        assert!(is_bound, "{error}: {written}");
    });
    parsed.ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A length as Protobuf writes it.
    fn varint(mut number: usize) -> Vec<u8> {
        let mut bytes = Vec::new();
        while number >= 0x80 {
            bytes.push(number as u8 | 0x80);
            number >>= 7;
        }
        bytes.push(number as u8);
        bytes
    }

    /// Returns messages within messages, lists within lists, and options within options, and then the first as a descriptor.
    fn nested(depth: usize) -> [Vec<u8>; 4] {
        let text = |head: &str, open: &str, middle: &str, close: &str, tail: &str| {
            let text = [
                head,
                &open.repeat(depth),
                middle,
                &close.repeat(depth),
                tail,
            ]
            .concat();
            [&[TEXT], text.as_bytes()].concat()
        };

        let name = b"\x0a\x01A";
        let mut message = name.to_vec();
        for _ in 1..depth {
            message = [&name[..], b"\x1a", &varint(message.len()), &message].concat();
        }
        [
            text("", "message A {", "", "}", ""),
            text("option a = ", "[", "1, 2", "]", ";"),
            text("option a = ", "{a: ", "1", "}", ";"),
            [&[DESCRIPTOR, 0x22][..], &varint(message.len()), &message].concat(),
        ]
    }

    /// A test's thread has the stack of a thread of the registry.
    #[test]
    fn nesting_is_refused_before_the_stack_ends() {
        assert_eq!(nested(99).map(|input| run(&input)), [true; 4]);
        for depth in [101, 10_000] {
            assert_eq!(
                nested(depth).map(|input| run(&input)),
                [false; 4],
                "{depth}"
            );
        }
    }
}
