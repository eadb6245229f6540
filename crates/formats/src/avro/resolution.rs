//! The rules by which the type that a value was written with meets a reader's type.
//!
//! They are those of the specification's "Schema Resolution". Where it signals an error, the value
//! keeps its writer's type, and the Rust type or the next writer accepts or refuses it. So a program
//! whose schema has another record name than its input still reads that input.

use super::{Avro, Field, Id, Kind, Type, split};

/// A type of a schema.
#[derive(Clone, Copy)]
pub(super) struct TypeInSchema<'a> {
    pub avro: &'a Avro,
    pub id: Id,
}

/// The result of resolving a writer's type against a reader's.
pub(super) enum ResolvedType {
    /// It is read as this type of the reader's schema.
    As(Id),
    /// It is a record that the reader does not know, in a place where records differ by their names.
    Foreign,
    Unresolved,
}

impl<'a> TypeInSchema<'a> {
    pub(super) fn of(self) -> &'a Type {
        &self.avro.types[self.id]
    }

    /// Returns another type of the same schema.
    pub(super) fn to(self, id: Id) -> Self {
        Self { id, ..self }
    }

    /// Returns the branches of a union, and any other type as its own only branch.
    pub(super) fn branches(&self) -> &[Id] {
        match &self.of().kind {
            Kind::Union(branches) => branches,
            _ => std::slice::from_ref(&self.id),
        }
    }

    /// Finds the type that reads `written`, which is one of the branches of `writer`.
    pub(super) fn resolve(self, writer: Self, written: &Type) -> ResolvedType {
        let of = |id: &Id| &self.avro.types[*id];
        let ranked = self.branches().iter();
        let closest = ranked
            .filter_map(|id| Some((distance(of(id), written)?, *id)))
            .min_by_key(|(distance, _)| *distance);
        if let Some((_, id)) = closest {
            return ResolvedType::As(id);
        }

        // A name decides nothing if each side has only one type of this kind.
        let mut own = self.alike(written);
        match own.next() {
            Some(id) if own.next().is_none() && writer.alike(written).count() == 1 => {
                ResolvedType::As(id)
            }
            Some(_) if written.is_record() => ResolvedType::Foreign,
            _ => ResolvedType::Unresolved,
        }
    }

    fn alike(&self, other: &Type) -> impl Iterator<Item = Id> {
        let branches = self.branches().iter().copied();
        branches.filter(move |id| is_same_kind(&self.avro.types[*id], other))
    }
}

/// Returns whether the specification lets a reader's primitive type take another one.
pub fn is_promoted(written: &str, read: &str) -> bool {
    matches!(
        (written, read),
        ("int", "long")
            | ("int" | "long", "float")
            | ("int" | "long" | "float", "double")
            | ("string", "bytes")
            | ("bytes", "string")
    )
}

/// Returns the index of the reader's field that takes the writer's field at `index`. An alias counts
/// only if the writer has no field of the new name.
pub(super) fn field_index(read: &[Field], written: &[Field], index: usize) -> Option<usize> {
    let name = &written[index].name;
    if read.get(index).is_some_and(|field| field.name == *name) {
        return Some(index);
    }

    let is_renamed = |field: &Field| {
        field.notes.aliases.contains(name) && written.iter().all(|other| other.name != field.name)
    };
    let by_name = read.iter().position(|field| field.name == *name);
    by_name.or_else(|| read.iter().position(is_renamed))
}

/// Ranks a reader's type for a written one, as Java does; `None` if they do not match.
fn distance(read: &Type, written: &Type) -> Option<u8> {
    if !is_same_kind(read, written) {
        return is_promoted(written.keyword(), read.keyword()).then_some(3);
    }

    if read.name == written.name {
        Some(0)
    } else if read.notes.aliases.contains(&written.name) {
        Some(1)
    } else {
        (split(&read.name).1 == split(&written.name).1).then_some(2)
    }
}

fn is_same_kind(one: &Type, other: &Type) -> bool {
    match (&one.kind, &other.kind) {
        (Kind::Fixed(size), Kind::Fixed(other_size)) => size == other_size,
        _ => one.keyword() == other.keyword(),
    }
}
