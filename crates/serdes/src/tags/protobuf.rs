//! The graph of a Protobuf file: the structure from its descriptors, and the tags from its options.

use std::collections::HashMap;

use prost_reflect::{Kind, MessageDescriptor};

use super::{Field, Id, Root, Type};
use crate::languages::protobuf::Protobuf;

/// The types that all scalars share. Messages follow them.
const SCALAR: Id = 0;
const BYTES: Id = 1;

/// Returns the types, whose ids are their indexes. Each record names its own message, so the root lists all of them.
pub(super) fn types(schema: &Protobuf) -> Result<(Vec<Type>, Root), String> {
    let file = schema.link()?;
    let tags = schema.tags();
    let messages: Vec<MessageDescriptor> = file.parent_pool().all_messages().collect();

    let mut types = vec![
        Type::default(),
        Type {
            is_bytes: true,
            ..Type::default()
        },
    ];
    let ids: HashMap<String, Id> = messages
        .iter()
        .map(|message| message.full_name().to_owned())
        .zip(types.len()..)
        .collect();

    let id_of = |kind: Kind| match kind {
        Kind::Bytes => BYTES,
        Kind::Message(message) => ids[message.full_name()],
        _ => SCALAR,
    };
    let tags_of = |full_name: &str| tags.get(full_name).cloned().unwrap_or_default();
    let field = |full_name: &str, kind| Field {
        tags: tags_of(full_name),
        of: id_of(kind),
    };

    for message in &messages {
        let name = message.full_name();
        let mut of = Type {
            tags: tags_of(name),
            ..Type::default()
        };
        if message.is_map_entry() {
            of.values
                .push(id_of(message.map_entry_value_field().kind()));
        } else if name.starts_with("google.protobuf.") || name == "confluent.type.Decimal" {
            // These stand for one value each, so their own fields, such as `value`, are not listed.
            of.is_bytes = name == "google.protobuf.BytesValue";
        } else {
            name.clone_into(&mut of.full_name);
            of.fields.extend(
                message
                    .fields()
                    .map(|own| (own.name().to_owned(), field(own.full_name(), own.kind()))),
            );
            // The JSON of a message names an extension in brackets.
            for extension in message.extensions() {
                let name = extension.full_name();
                of.fields
                    .insert(format!("[{name}]"), field(name, extension.kind()));
            }
        }
        types.push(of);
    }
    Ok((types, Root::Messages(file, ids)))
}
