//! Groups in fields that the schema declares as messages.
//!
//! A schema that was registered as a descriptor has lost the word `group`, as in Confluent's registry, and
//! with it the delimited encoding of editions. Its records still have groups, so they are rewritten.

use prost_reflect::MessageDescriptor;
use prost_reflect::prost::encoding::{
    DecodeContext, WireType, decode_key, decode_varint, encode_key, encode_varint, skip_field,
};

use crate::limits::NESTING_MAX;

/// Returns a message with each such group as a field with a length.
pub(super) fn without_stray_groups(of: &MessageDescriptor, mut bytes: &[u8]) -> Option<Vec<u8>> {
    rewrite(of, &mut bytes, /* group */ None, 0)
}

/// Reads to the end tag of the open `group`, or without one to the end of the bytes. `None` if that tag is missing, or
/// another end tag comes.
fn rewrite(
    of: &MessageDescriptor,
    rest: &mut &[u8],
    group: Option<u32>,
    depth: usize,
) -> Option<Vec<u8>> {
    if depth > NESTING_MAX {
        return None;
    }

    let mut out = Vec::new();
    while !rest.is_empty() {
        let start = *rest;
        let (number, wire_type) = decode_key(rest).ok()?;
        let field = of.get_field(number);
        let nested = field
            .as_ref()
            .and_then(|field| field.kind().as_message().cloned());
        let content = match (wire_type, nested) {
            (WireType::EndGroup, _) => return (group == Some(number)).then_some(out),
            (WireType::StartGroup, Some(nested)) => {
                rewrite(&nested, rest, Some(number), depth + 1)?
            }
            (WireType::LengthDelimited, Some(nested)) => {
                let length = usize::try_from(decode_varint(rest).ok()?).ok()?;
                rewrite(&nested, &mut rest.split_off(..length)?, None, depth + 1)?
            }
            _ => {
                // Scalars and unknown fields are copied unchanged.
                skip_field(wire_type, number, rest, DecodeContext::default()).ok()?;
                out.extend(&start[..start.len() - rest.len()]);
                continue;
            }
        };

        // A nested message gets the encoding that the schema declares, whichever it came in.
        if field.is_some_and(|field| field.is_group()) {
            encode_key(number, WireType::StartGroup, &mut out);
            out.extend(content);
            encode_key(number, WireType::EndGroup, &mut out);
        } else {
            encode_key(number, WireType::LengthDelimited, &mut out);
            encode_varint(content.len() as u64, &mut out);
            out.extend(content);
        }
    }
    group.is_none().then_some(out)
}
