//! Decodes Protobuf messages within a bound on memory.
//!
//! `prost-reflect` has no such bound. So the bytes are first walked with their descriptors, to add up the
//! message and its JSON with every default, name and enum symbol.

use std::collections::BTreeSet;

use klamm_formats::footprint::{Allowance, VALUE_BYTES};
use prost_reflect::prost::encoding::decode_varint;
use prost_reflect::{DynamicMessage, Kind, MessageDescriptor};

use super::groups::without_stray_groups;
use crate::limits::NESTING_MAX;

/// The smallest node of the B-tree in which a message keeps its fields.
const MESSAGE_BYTES: usize = 800;

const VARINT: u64 = 0;
const FIXED_64: u64 = 1;
const DELIMITED: u64 = 2;
const GROUP_START: u64 = 3;
const GROUP_END: u64 = 4;
const FIXED_32: u64 = 5;

/// Decodes a message, unless it would take more than about `bytes_max` of memory.
pub fn decode_message(
    of: MessageDescriptor,
    bytes: &[u8],
    bytes_max: usize,
) -> Result<DynamicMessage, String> {
    let mut walk = Walk {
        allowance: Allowance::new(bytes_max),
        has_any: false,
        has_merge: false,
    };
    let walked = walk.message(Some(&of), &mut &*bytes, 0);
    walk.allowance.check()?;
    walked.ok_or("it is not a valid Protobuf message, or is nested too deeply")?;

    // One part could name the type of an `Any` and another hold its message, which the walk would miss.
    if walk.has_any && walk.has_merge {
        return Err(
            "its decoded size cannot be determined, because it has an Any field and a message that is encoded in \
             several parts"
                .to_owned(),
        );
    }
    regrouped_message(of, bytes)
}

/// Decodes a message that was walked already.
pub(super) fn regrouped_message(
    of: MessageDescriptor,
    bytes: &[u8],
) -> Result<DynamicMessage, String> {
    DynamicMessage::decode(of.clone(), bytes).or_else(|error| {
        let rewritten = without_stray_groups(&of, bytes).filter(|rewritten| rewritten != bytes);
        rewritten
            .and_then(|bytes| DynamicMessage::decode(of, &bytes[..]).ok())
            .ok_or_else(|| error.to_string())
    })
}

struct Walk {
    allowance: Allowance,
    has_any: bool,
    /// Whether a single message comes in several parts, which the decoder merges.
    has_merge: bool,
}

impl Walk {
    /// Walks to the end of the bytes or of the group. A group that the schema lacks has no descriptor.
    fn message(
        &mut self,
        of: Option<&MessageDescriptor>,
        rest: &mut &[u8],
        depth: usize,
    ) -> Option<()> {
        if depth > NESTING_MAX {
            return None;
        }

        self.allowance.spend(MESSAGE_BYTES)?;
        // A field without presence appears in the JSON with its default, even if the bytes lack it.
        for field in of
            .iter()
            .flat_map(|of| of.fields())
            .filter(|field| !field.supports_presence())
        {
            self.allowance.spend(VALUE_BYTES + field.name().len())?;
            if let Kind::Enum(symbols) = field.kind() {
                self.allowance.spend(symbols.default_value().name().len())?;
            }
        }

        // The last texts of the fields 1 and 2, which in an `Any` are a type's URL and its message.
        let mut texts: [&[u8]; 2] = [&[], &[]];
        let mut singles = BTreeSet::new();
        while !rest.is_empty() {
            let key = decode_varint(rest).ok()?;
            let number = u32::try_from(key >> 3).ok()?;
            let wire_type = key & 7;
            if wire_type == GROUP_END {
                break;
            }

            // An unknown field has no type and no name, and counts as repeated.
            let (kind, name_bytes, is_repeated) = of
                .and_then(|of| field(of, number))
                .unwrap_or((None, 0, true));
            self.allowance.spend(VALUE_BYTES + name_bytes)?;
            let is_single_message = !is_repeated && matches!(kind, Some(Kind::Message(_)));
            if is_single_message && !singles.insert(number) {
                self.has_merge = true;
            }

            match wire_type {
                GROUP_START => {
                    self.message(kind.as_ref().and_then(Kind::as_message), rest, depth + 1)?
                }
                DELIMITED => {
                    let length = usize::try_from(decode_varint(rest).ok()?).ok()?;
                    let content = rest.split_off(..length)?;
                    if let 1 | 2 = number {
                        texts[number as usize - 1] = content;
                    }
                    self.delimited(kind.as_ref(), content, depth)?;
                }
                _ => self.scalar(kind.as_ref(), wire_type, rest)?,
            }
        }

        let any = of.filter(|of| of.full_name() == "google.protobuf.Any");
        self.has_any |= any.is_some();
        match any.and_then(|of| packed_type(of, texts[0])) {
            Some(packed) => self.message(Some(&packed), &mut texts[1], depth + 1),
            None => Some(()),
        }
    }

    fn delimited(&mut self, kind: Option<&Kind>, mut content: &[u8], depth: usize) -> Option<()> {
        let wire_type = match kind {
            Some(Kind::Message(of)) => return self.message(Some(of), &mut content, depth + 1),
            None | Some(Kind::String | Kind::Bytes) => return self.allowance.spend_text(content),
            Some(Kind::Double | Kind::Fixed64 | Kind::Sfixed64) => FIXED_64,
            Some(Kind::Float | Kind::Fixed32 | Kind::Sfixed32) => FIXED_32,
            Some(_) => VARINT,
        };

        while !content.is_empty() {
            self.allowance.spend(VALUE_BYTES)?;
            self.scalar(kind, wire_type, &mut content)?;
        }
        Some(())
    }

    fn scalar(&mut self, kind: Option<&Kind>, wire_type: u64, rest: &mut &[u8]) -> Option<()> {
        match wire_type {
            VARINT => {
                let number = decode_varint(rest).ok()? as i32;
                let symbol = kind
                    .and_then(Kind::as_enum)
                    .and_then(|symbols| symbols.get_value(number));
                self.allowance
                    .spend(symbol.map_or(0, |symbol| symbol.name().len()))
            }
            FIXED_64 => rest.split_off(..8).map(drop),
            FIXED_32 => rest.split_off(..4).map(drop),
            _ => None,
        }
    }
}

/// Returns the type of a field or an extension, the length of its name, and whether it is repeated.
fn field(of: &MessageDescriptor, number: u32) -> Option<(Option<Kind>, usize, bool)> {
    let declared = of.get_field(number).map(|field| {
        (
            Some(field.kind()),
            field.name().len(),
            field.is_list() || field.is_map(),
        )
    });
    declared.or_else(|| {
        of.get_extension(number).map(|extension| {
            (
                Some(extension.kind()),
                extension.full_name().len(),
                extension.is_list(),
            )
        })
    })
}

/// Returns the type of the message inside an `Any`, which is decoded when its JSON is written.
pub(super) fn packed_type(of: &MessageDescriptor, url: &[u8]) -> Option<MessageDescriptor> {
    of.parent_pool()
        .get_message_by_name(str::from_utf8(url).ok()?.rsplit('/').next()?)
}
