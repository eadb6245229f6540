//! Which branch of a union a value takes when it is written.
//!
//! 1. `{"$branch:long": 5}` is that branch, and nothing else.
//! 2. A variant or a struct takes the branch that has its name.
//! 3. Any value takes the first branch that accepts it, and a number the one that holds it best.
//! 4. `{"long": 5}` is that branch, as in Avro's JSON encoding. It comes last since it is also a map.

use super::{Avro, Id, Kind, Type, split};
use crate::given::Given;

/// Stands before the name of a branch where the name alone would be taken for a key or a field.
pub const BRANCH_MARK: &str = "$branch:";

/// The rules that apply to a value.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Choice {
    /// The branch is chosen by the rules in the head of this file.
    Best,
    /// The value is in Avro's own JSON encoding, so an object with a branch's name is that branch.
    Standard,
    /// The value is a schema's default, so a number takes the first branch that accepts it.
    Default,
}

/// A branch to try, and the part of the value that it would hold.
pub(super) struct Candidate<'v, 'g> {
    pub index: usize,
    pub value: &'v Given<'g>,
}

impl Avro {
    /// Returns the branches in the order in which they are tried.
    pub(super) fn candidates<'v, 'g>(
        &self,
        branches: &[Id],
        value: &'v Given<'g>,
        choice: Choice,
    ) -> Vec<Candidate<'v, 'g>> {
        let of = |index: usize| &self.types[branches[index]];
        let sole_member = value.members().and_then(|members| match members {
            [only] => Some(only),
            _ => None,
        });
        // A branch's label is its full name, or its keyword if it has no name.
        let labelled = |label: &str| {
            Some(Candidate {
                index: (0..branches.len()).find(|index| of(*index).label() == label)?,
                value: &sole_member?.value,
            })
        };

        // This is rule 1. An unknown label leaves no candidate, so the value is refused.
        let marked = sole_member.and_then(|member| member.name.strip_prefix(BRANCH_MARK));
        if let Some(label) = marked
            && choice == Choice::Best
        {
            return Vec::from_iter(labelled(label));
        }
        let wrapped = sole_member.and_then(|member| labelled(&member.name));
        if choice == Choice::Standard && wrapped.is_some() {
            return Vec::from_iter(wrapped);
        }

        // Null fits only its own branch. Leaving the others out saves an error for each optional value.
        let is_null = matches!(value, Given::Null);
        let mut plain: Vec<_> = (0..branches.len())
            .filter(|index| of(*index).is_null() == is_null)
            .map(|index| Candidate { index, value })
            .collect();
        if choice != Choice::Default
            && matches!(
                value,
                Given::Integer(_) | Given::Double(_) | Given::Digits(_)
            )
        {
            plain.sort_by_key(|candidate| loss(of(candidate.index), value));
        }

        // The branch of rule 2 goes before those of rule 3, and that of rule 4 after them.
        plain.splice(0..0, self.namesake(branches, value));
        plain.extend(wrapped);
        plain
    }

    /// Returns the index of the branch that a Rust name stands for; `None` if two could be meant.
    pub(super) fn branch_named(&self, branches: &[Id], name: &str) -> Option<usize> {
        let mut indexes = 0..branches.len();
        let of = |index: &usize| &self.types[branches[*index]];
        let mut similar = indexes.clone().filter(|index| is_named(of(index), name));
        indexes.find(|index| of(index).label() == name).or_else(|| {
            let first = similar.next()?;
            similar.next().is_none().then_some(first)
        })
    }

    fn namesake<'v, 'g>(&self, branches: &[Id], value: &'v Given<'g>) -> Option<Candidate<'v, 'g>> {
        match value {
            Given::Variant(variant) => Some(Candidate {
                index: self.branch_named(branches, &variant.name)?,
                value: &variant.value,
            }),
            Given::Symbol(name)
            | Given::Members {
                name: Some(name), ..
            } => {
                let index = self.branch_named(branches, name)?;
                let is_record = self.types[branches[index]].is_record();
                is_record.then_some(Candidate { index, value })
            }
            _ => None,
        }
    }
}

/// Returns whether a Rust name stands for a type: `Deposit` for `bank.Deposit`, or `Long` for `long`.
pub(super) fn is_named(of: &Type, name: &str) -> bool {
    if of.name.is_empty() {
        of.keyword().eq_ignore_ascii_case(name)
    } else {
        of.name == name || split(&of.name).1 == name
    }
}

/// Ranks the branches of a union for a number. Integers and decimals hold it exactly or refuse it.
fn loss(of: &Type, value: &Given<'_>) -> u8 {
    let wide = match value {
        Given::Integer(number) => Some(*number as f64),
        Given::Double(number) => Some(*number),
        _ => None,
    };
    match of.kind {
        Kind::Primitive("float") if wide.is_some_and(|wide| f64::from(wide as f32) == wide) => 1,
        Kind::Primitive("double") => 1,
        Kind::Primitive("float") => 2,
        _ => 0,
    }
}
