//! Whether two schemas give equal values the same bytes and the same meaning, as keys need it.
//!
//! Docs, defaults and properties may differ, except for logical types. A name may differ if the newer
//! schema has the earlier one as an alias.

use std::collections::HashSet;

use super::resolution::{ResolvedType, TypeInSchema, field_index};
use super::{Avro, Id, Kind, Type};

/// A type of each schema, in the same place.
struct Pair {
    own: Id,
    earlier: Id,
    /// The place in words.
    place: String,
}

impl Avro {
    /// Returns the first difference from an earlier schema; `None` if there is none.
    pub fn difference_from(&self, earlier: &Self) -> Option<String> {
        let mut seen = HashSet::new();
        let mut open = vec![Pair {
            own: self.root,
            earlier: earlier.root,
            place: "the schema".to_owned(),
        }];

        while let Some(pair) = open.pop() {
            // A recursive type leads back to a pair that was compared already.
            if !seen.insert([pair.own, pair.earlier]) {
                continue;
            }
            let own = TypeInSchema {
                avro: self,
                id: pair.own,
            };
            let earlier = TypeInSchema {
                avro: earlier,
                id: pair.earlier,
            };
            if !is_alike(own, earlier) {
                return Some(format!(
                    "{} was {}, and is now {}",
                    pair.place,
                    outline(earlier),
                    outline(own)
                ));
            }
            open.extend(parts(own.of(), earlier.of(), &pair.place));
        }
        None
    }
}

/// Compares two types without the types of their parts.
fn is_alike(own: TypeInSchema<'_>, earlier: TypeInSchema<'_>) -> bool {
    let new = own.of();
    let old = earlier.of();
    let has_same_parts = match (&new.kind, &old.kind) {
        (Kind::Record { fields, .. }, Kind::Record { fields: old, .. }) => {
            fields.len() == old.len()
                && (0..old.len()).all(|index| field_index(fields, old, index) == Some(index))
        }
        (Kind::Union(branches), Kind::Union(old)) => {
            let stays = |(branch, old): (&Id, &Id)| matches!(own.resolve(earlier, earlier.to(*old).of()), ResolvedType::As(id) if id == *branch);
            branches.len() == old.len() && branches.iter().zip(old).all(stays)
        }
        (Kind::Enum { symbols, .. }, Kind::Enum { symbols: old, .. }) => symbols == old,
        (Kind::Fixed(size), Kind::Fixed(old)) => size == old,
        _ => new.keyword() == old.keyword(),
    };

    let has_same_name = new.name == old.name || new.notes.aliases.contains(&old.name);
    has_same_parts && has_same_name && new.has_meaning_of(old)
}

fn parts(own: &Type, earlier: &Type, place: &str) -> Vec<Pair> {
    let pair = |own: &Id, earlier: &Id, place: String| Pair {
        own: *own,
        earlier: *earlier,
        place,
    };
    match (&own.kind, &earlier.kind) {
        (Kind::Array(own), Kind::Array(earlier)) | (Kind::Map(own), Kind::Map(earlier)) => {
            vec![pair(own, earlier, format!("an item of {place}"))]
        }
        (Kind::Union(own), Kind::Union(earlier)) => own
            .iter()
            .zip(earlier)
            .map(|(own, earlier)| pair(own, earlier, format!("a branch of {place}")))
            .collect(),
        _ => own
            .fields()
            .iter()
            .zip(earlier.fields())
            .map(|(field, old)| {
                let place = format!("the field {}.{}", own.name, field.name);
                pair(&field.of, &old.of, place)
            })
            .collect(),
    }
}

/// Describes all of a type that [`is_alike`] compares.
fn outline(place: TypeInSchema<'_>) -> String {
    let of = place.of();
    let mut parts: Vec<String> = match &of.kind {
        Kind::Record { fields, .. } => fields.iter().map(|field| field.name.clone()).collect(),
        Kind::Union(branches) => branches
            .iter()
            .map(|branch| place.to(*branch).of().label().to_owned())
            .collect(),
        Kind::Enum { symbols, .. } => symbols.clone(),
        Kind::Fixed(size) => vec![format!("{size} bytes")],
        _ => Vec::new(),
    };
    for name in ["logicalType", "scale"] {
        let property = of.notes.properties.get(name);
        parts.extend(property.map(|value| format!("{name} {value}")));
    }

    if parts.is_empty() {
        of.label().to_owned()
    } else {
        format!("{} ({})", of.label(), parts.join(", "))
    }
}
