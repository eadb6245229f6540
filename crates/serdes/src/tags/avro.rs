//! The graph of an Avro schema, whose types keep their indexes.

use klamm_formats::avro::{self, Avro, Kind};

use super::{ATTRIBUTE, Field, Type, listed};

pub(super) fn types(schema: &Avro) -> Vec<Type> {
    schema.types.iter().map(convert).collect()
}

/// Returns a type's node, with the tags from the attribute `confluent:tags`.
fn convert(of: &avro::Type) -> Type {
    let field = |field: &avro::Field| {
        (
            field.name.clone(),
            Field {
                tags: listed(field.notes.properties.get(ATTRIBUTE)),
                of: field.of,
            },
        )
    };
    let logical_type = of
        .notes
        .properties
        .get("logicalType")
        .and_then(|name| name.as_str());
    Type {
        full_name: of.name.clone(),
        tags: listed(of.notes.properties.get(ATTRIBUTE)),
        fields: of.fields().iter().map(field).collect(),
        // These are the types that the value or its items may also have.
        alike: match &of.kind {
            Kind::Array(items) => vec![*items],
            Kind::Union(branches) => branches.clone(),
            _ => Vec::new(),
        },
        values: if let Kind::Map(values) = of.kind {
            vec![values]
        } else {
            Vec::new()
        },
        // This marks bytes whose meaning the schema does not give, so decimals do not count.
        is_bytes: matches!(of.kind, Kind::Primitive("bytes"))
            && !matches!(logical_type, Some("decimal" | "big-decimal")),
        is_unknown: false,
    }
}
