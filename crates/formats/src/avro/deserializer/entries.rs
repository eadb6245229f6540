//! Gives the fields of a record, or the entries of a map, to a struct or a map.
//!
//! A struct may know a writer's field that the reader's schema lacks or renames, as with
//! `#[serde(alias)]`. It then gets that field, and not the default that would stand in for it.

use serde::de::{DeserializeSeed, MapAccess};

use super::Source;
use crate::ValueError;
use crate::avro::decode::Entry;
use crate::key::Key;

pub(super) struct Entries<'s> {
    source: Source<'s>,
    entries: &'s [Entry<'s>],
    /// The names that a struct knows.
    fields: Option<&'static [&'static str]>,
    next_index: usize,
    /// The entry whose value comes next.
    pending: Option<&'s Entry<'s>>,
}

impl<'s> Entries<'s> {
    pub(super) fn new(
        source: Source<'s>,
        entries: &'s [Entry<'s>],
        fields: Option<&'static [&'static str]>,
    ) -> Self {
        Self {
            source,
            entries,
            fields,
            next_index: 0,
            pending: None,
        }
    }

    /// Returns the name under which an entry is given; `None` if it is left out.
    fn name(&self, entry: &Entry<'s>) -> Option<&'s str> {
        let Some(fields) = self.fields else {
            return entry.name;
        };
        if entry.name == entry.written_name {
            return entry.name;
        }

        let is_known = |name: &&str| fields.contains(name);
        let name = entry.name.filter(is_known);
        if entry.written_name.is_some() {
            return name.or(entry.written_name.filter(is_known)).or(entry.name);
        }

        let is_taken_by_alias = |other: &Entry<'_>| {
            other.name.is_none() && other.written_name.filter(is_known).is_some()
        };
        name.filter(|name| {
            !(self.source.attempt.aliased_fields.contains(name)
                && self.entries.iter().any(is_taken_by_alias))
        })
    }
}

impl<'de> MapAccess<'de> for Entries<'_> {
    type Error = ValueError;

    fn next_key_seed<K: DeserializeSeed<'de>>(
        &mut self,
        seed: K,
    ) -> Result<Option<K::Value>, ValueError> {
        while let Some(entry) = self.entries.get(self.next_index) {
            self.next_index += 1;
            if let Some(name) = self.name(entry) {
                self.pending = Some(entry);
                return seed.deserialize(Key(name)).map(Some);
            }
        }
        Ok(None)
    }

    fn next_value_seed<V: DeserializeSeed<'de>>(
        &mut self,
        seed: V,
    ) -> Result<V::Value, ValueError> {
        let pending = self.pending.take();
        let entry =
            pending.ok_or_else(|| ValueError::new("a map value was requested before its key"))?;
        seed.deserialize(self.source.child(&entry.node))
            .map_err(|error| error.within(entry.name.or(entry.written_name).unwrap_or_default()))
    }
}
