//! Finds the variant of a Rust enum that a value stands for.
//!
//! A variant is named by a union's branch. It may also be named by the value: by an enum's symbol, by
//! a string, or by the only entry of a map or a record.

use serde::de::{DeserializeSeed, Deserializer, EnumAccess, VariantAccess, Visitor};

use super::Source;
use crate::ValueError;
use crate::avro::decode::Content;
use crate::avro::split;
use crate::key::Key;

pub(super) struct Variant<'s> {
    name: &'s str,
    /// `None` for a symbol or a string.
    content: Option<Source<'s>>,
}

/// Returns the variant that a value stands for. `variants` are the names that the Rust enum has.
pub(super) fn of<'s>(
    source: Source<'s>,
    variants: &'static [&'static str],
) -> Result<Variant<'s>, ValueError> {
    let node = source.node;
    let avro = node.declared.avro;
    // A type that is no union counts as its own only branch. `node.id` is the branch that the value has.
    let branches = node.declared.branches();
    let branch_of = |variant: &str| Some(branches[avro.branch_named(branches, variant)?]);
    let by_branch = variants
        .iter()
        .find(|variant| branch_of(variant) == Some(node.id))
        .map(|name| Variant {
            name,
            content: Some(source),
        });

    let by_value = match &node.content {
        Content::Text(name) => Some(Variant {
            name,
            content: None,
        }),
        Content::Entries(entries) => {
            // A field that only the writer's schema has is without a name, and does not count.
            let mut read = entries.iter().filter_map(|entry| {
                Some(Variant {
                    name: entry.name?,
                    content: Some(source.child(&entry.node)),
                })
            });
            if let Some(only) = read.next()
                && read.next().is_none()
            {
                Some(only)
            } else {
                None
            }
        }
        _ => None,
    };

    // The value decides if it names a variant, unless the enum mirrors the union. A string that has
    // no other branch beside it always decides, which leaves room for `#[serde(other)]`.
    let choices = branches.iter().filter(|id| !avro.types[**id].is_null());
    let has_choice = choices.count() > 1;
    // The enum mirrors the union if each of its variants names a branch.
    let is_mirror = has_choice && variants.iter().all(|variant| branch_of(variant).is_some());
    let decides = |variant: &Variant<'_>| {
        !is_mirror && variants.contains(&variant.name) || !has_choice && variant.content.is_none()
    };

    match (by_value, by_branch) {
        (Some(variant), _) if decides(&variant) => Ok(variant),
        (_, Some(variant)) => Ok(variant),
        // The enum itself refuses a name that it does not know.
        _ if has_choice && node.of().is_record() => {
            let (_namespace, name) = split(&node.of().name);
            Ok(Variant {
                name,
                content: None,
            })
        }
        (Some(variant), None) => Ok(variant),
        (None, None) => Err(ValueError::new(format!(
            "the enum has no variant for {}",
            node.of().label()
        ))),
    }
}

impl<'s> Variant<'s> {
    fn content(self) -> Result<Source<'s>, ValueError> {
        self.content.ok_or_else(|| {
            ValueError::new(format!(
                "the enum variant {} needs a value, but the data has only its name",
                self.name
            ))
        })
    }
}

impl<'de> EnumAccess<'de> for Variant<'_> {
    type Error = ValueError;
    type Variant = Self;

    fn variant_seed<V: DeserializeSeed<'de>>(
        self,
        seed: V,
    ) -> Result<(V::Value, Self), ValueError> {
        Ok((seed.deserialize(Key(self.name))?, self))
    }
}

impl<'de> VariantAccess<'de> for Variant<'_> {
    type Error = ValueError;

    fn unit_variant(self) -> Result<(), ValueError> {
        match self.content.map(|source| &source.node.content) {
            None | Some(Content::Null) => Ok(()),
            Some(Content::Entries(entries)) if entries.iter().all(|entry| entry.name.is_none()) => {
                Ok(())
            }
            Some(_) => Err(ValueError::new(format!(
                "the variant {} cannot hold a value",
                self.name
            ))),
        }
    }

    fn newtype_variant_seed<T: DeserializeSeed<'de>>(
        self,
        seed: T,
    ) -> Result<T::Value, ValueError> {
        seed.deserialize(self.content()?)
    }

    fn tuple_variant<V: Visitor<'de>>(self, _: usize, visitor: V) -> Result<V::Value, ValueError> {
        self.content()?.deserialize_seq(visitor)
    }

    fn struct_variant<V: Visitor<'de>>(
        self,
        fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, ValueError> {
        self.content()?.deserialize_struct("", fields, visitor)
    }
}
