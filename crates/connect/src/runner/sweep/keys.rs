//! Finds the keys that have records only before a mark.
//!
//! Keys are compared by their values, as sinks compare them, since one key gets other bytes with a new schema. Only
//! hashes of the present keys are kept. If even those outgrow the memory, a round covers a part of the hashes.
//!
//! The mark is the topic's end before a snapshot of its table. A key that does not come again after it belongs to a
//! row that is gone. The values are change events in Debezium's form.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{DefaultHasher, Hash, Hasher};

use klamm_client::Record;

use super::deletes::RecordPosition;
use crate::Error;
use crate::data::{Schema, SchemaAndValue, Value, json};
use crate::runner::pipeline::{Failure, Pipeline};
use crate::unstable::SweepOrder;

/// The memory of an entry, with its share of a tree's nodes.
const PRESENT_BYTES: usize = 32;
const EARLIER_BYTES: usize = 96;

/// A range of [`Identity::folded`].
#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) struct Hashes {
    first: u64,
    last: u64,
}

/// The keys of one round that the snapshot has not sent.
pub(super) struct Stale {
    pub(super) hashes: Hashes,
    /// The last event of each, in each partition that has it.
    pub(super) places: BTreeSet<RecordPosition>,
    /// The count of those that must not be deleted.
    pub(super) spared: usize,
}

pub(super) struct Census<'c> {
    pipeline: &'c Pipeline,
    order: &'c SweepOrder,
    tally: Tally,
}

struct Tally {
    hashes: Hashes,
    /// The keys and the shapes after the mark.
    present: BTreeSet<Identity>,
    shapes: BTreeSet<u64>,
    /// The other keys with a row, by partition, with the offset of that row. `None` for one that must be spared.
    earlier: BTreeMap<(Identity, i32), Option<i64>>,
    bytes_max: usize,
    /// No sink takes one key for another, so no key is spared.
    is_exact: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Identity {
    /// Without case and trailing blanks, which MySQL's collations ignore.
    folded: u64,
    exact: u64,
}

struct Key {
    identity: Identity,
    /// A hash of the fields' names and types. Sinks may take a key of another shape for a present one.
    shape: u64,
}

/// The meaning of a record before the mark.
enum Last {
    Deleted,
    /// A row of the table, at this offset.
    Row(i64),
    /// A record that is no event of this table, or has no readable key. It never leads to a delete.
    Foreign,
}

impl Hashes {
    pub(super) const ALL: Self = Self {
        first: 0,
        last: u64::MAX,
    };

    /// Returns the next range of the same size.
    pub(super) fn next(self) -> Option<Self> {
        let first = self.last.checked_add(1)?;
        Some(Self {
            first,
            last: first.saturating_add(self.last - self.first),
        })
    }

    pub(super) fn lower_half(self) -> Self {
        Self {
            first: self.first,
            last: self.first.midpoint(self.last),
        }
    }

    fn contains(self, identity: Identity) -> bool {
        (self.first..=self.last).contains(&identity.folded)
    }
}

impl<'c> Census<'c> {
    pub(super) fn new(
        pipeline: &'c Pipeline,
        order: &'c SweepOrder,
        hashes: Hashes,
        bytes_max: usize,
    ) -> Self {
        Self {
            pipeline,
            order,
            tally: Tally::new(hashes, bytes_max),
        }
    }

    /// Has every stale key of the table deleted, even one that resembles a present key. Other
    /// records, such as a copy's definitions, are left alone without a word.
    pub(super) fn compare_exactly(&mut self) {
        self.tally.is_exact = true;
    }

    /// Takes a record after the mark. All of these come first.
    pub(super) async fn add_present(&mut self, record: &Record<'_>) -> Result<(), Error> {
        if record.key.is_some() {
            let key = self.pipeline.decode_key(&self.order.topic, record).await;
            self.tally
                .add_present(&Key::of(&key.map_err(|failure| failure.error)?));
        }
        Ok(())
    }

    /// Takes the records before the mark, in their partition's order.
    pub(super) async fn add_earlier(
        &mut self,
        partition: i32,
        record: &Record<'_>,
    ) -> Result<(), Error> {
        let decoded = readable(self.pipeline.decode_key(&self.order.topic, record).await)?;
        let key = match &decoded {
            Some(key) => Key::of(key),
            // A key that the converter cannot read is identified by its bytes.
            None => Key::of(&SchemaAndValue::schemaless(
                record.key.map_or(Value::Null, Value::from),
            )),
        };
        if !self.tally.is_candidate(&key) {
            return Ok(());
        }

        let event = readable(self.pipeline.decode_value(&self.order.topic, record).await)?
            .map(|event| event.value);
        let readable_key = if decoded.is_some() { record.key } else { None };
        let last = match event {
            _ if record.value.is_none() => Last::Deleted,
            Some(event) if is_own(self.order, &event) => {
                match (event.field("op").and_then(Value::as_str), readable_key) {
                    // `t` is a truncation, which is about no single key, and `d` is a delete.
                    (Some("t"), _) => return Ok(()),
                    (Some("d"), Some(_)) => Last::Deleted,
                    (_, Some(_)) => Last::Row(record.offset),
                    (_, None) => Last::Foreign,
                }
            }
            _ => Last::Foreign,
        };
        self.tally.add_earlier(&key, partition, last);
        Ok(())
    }

    pub(super) fn finish(self) -> Stale {
        self.tally.finish()
    }
}

/// Whether the event's `source` block names the table of the snapshot.
pub(super) fn is_own(order: &SweepOrder, event: &Value) -> bool {
    let text = |name: &str| event.field("source")?.field(name)?.as_str();
    let mut origin = order.origin.iter();
    origin.all(|(name, value)| text(name) == Some(value))
}

/// Returns decoded data; `None` if the bytes have another format. An unavailable registry is an
/// error.
fn readable(decoded: Result<SchemaAndValue, Failure>) -> Result<Option<SchemaAndValue>, Error> {
    decoded.map(Some).or_else(|failure| {
        if failure.is_of_record {
            Ok(None)
        } else {
            Err(failure.error)
        }
    })
}

impl Tally {
    fn new(hashes: Hashes, bytes_max: usize) -> Self {
        Self {
            hashes,
            present: BTreeSet::new(),
            shapes: BTreeSet::new(),
            earlier: BTreeMap::new(),
            bytes_max,
            is_exact: false,
        }
    }

    fn add_present(&mut self, key: &Key) {
        self.shapes.insert(key.shape);
        if self.hashes.contains(key.identity) && self.present.insert(key.identity) {
            self.make_room();
        }
    }

    fn is_candidate(&self, key: &Key) -> bool {
        self.hashes.contains(key.identity) && !self.present.contains(&key.identity)
    }

    fn add_earlier(&mut self, key: &Key, partition: i32, last: Last) {
        let place = (key.identity, partition);
        match last {
            Last::Deleted => self.earlier.remove(&place),
            Last::Foreign if self.is_exact => self.earlier.remove(&place),
            Last::Row(offset) if self.is_exact || !self.may_hit_present(key) => {
                self.earlier.insert(place, Some(offset))
            }
            Last::Row(_) | Last::Foreign => self.earlier.insert(place, None),
        };
        self.make_room();
    }

    /// Whether a sink might delete a present row for this key's delete.
    fn may_hit_present(&self, Key { identity, shape }: &Key) -> bool {
        let similar = Identity {
            exact: 0,
            ..*identity
        }..=Identity {
            exact: u64::MAX,
            ..*identity
        };
        self.present.range(similar).next().is_some()
            || !(self.shapes.is_empty() || self.shapes.contains(shape))
    }

    fn bytes(&self) -> usize {
        self.present.len() * PRESENT_BYTES + self.earlier.len() * EARLIER_BYTES
    }

    /// Leaves the upper half of the hashes to later rounds.
    fn make_room(&mut self) {
        while self.bytes() > self.bytes_max && self.hashes.first < self.hashes.last {
            self.hashes = self.hashes.lower_half();
            let beyond = Identity {
                folded: self.hashes.last + 1,
                exact: 0,
            };
            drop(self.present.split_off(&beyond));
            drop(self.earlier.split_off(&(beyond, i32::MIN)));
        }
    }

    fn finish(self) -> Stale {
        let count = self.earlier.len();
        let places: BTreeSet<_> = self
            .earlier
            .into_iter()
            .filter_map(|((_, partition), offset)| Some((partition, offset?)))
            .collect();
        Stale {
            hashes: self.hashes,
            spared: count - places.len(),
            places,
        }
    }
}

impl Key {
    /// Hashes a key's fields in three ways: `shape` has their names and types, `exact` their values too, and
    /// `folded` only the values, without case and trailing blanks.
    fn of(key: &SchemaAndValue) -> Self {
        let [mut shape, mut exact, mut folded] = std::array::from_fn(|_| DefaultHasher::new());
        let mut add = |name: Option<&str>, schema: Option<&Schema>, value: &Value| {
            // An integer that became wider is the same key.
            let kind = value
                .as_i64()
                .is_none()
                .then(|| std::mem::discriminant(value));
            let described = (
                name,
                kind,
                schema.and_then(Schema::name),
                schema.and_then(Schema::scale),
            );
            let text = json::to_unquoted(value);
            described.hash(&mut shape);
            (described, &text).hash(&mut exact);
            text.trim_end().to_lowercase().hash(&mut folded);
        };

        match &key.value {
            Value::Struct(row) => {
                for (field, value) in row.schema().fields().iter().zip(row.values()) {
                    add(Some(&field.name), Some(&field.schema), value);
                }
            }
            Value::Map(row) => {
                for (name, value) in row.iter() {
                    add(name.as_str(), None, value);
                }
            }
            other => add(None, key.schema.as_ref(), other),
        }

        Self {
            identity: Identity {
                folded: folded.finish(),
                exact: exact.finish(),
            },
            shape: shape.finish(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::data::Map;

    fn key(name: &str, value: impl Into<Value>) -> Key {
        Key::of(&SchemaAndValue::schemaless(Value::Map(Map::from([(
            name,
            value.into(),
        )]))))
    }

    #[test]
    fn rounds_within_a_small_memory_find_each_stale_key_once() {
        const BYTES_MAX: usize = 10_000;
        let (mut next, mut found, mut rounds) = (Some(Hashes::ALL), Vec::new(), 0);
        while let Some(hashes) = next {
            let mut tally = Tally::new(hashes, BYTES_MAX);
            (0..1000_i64)
                .filter(|id| id % 3 > 0)
                .for_each(|id| tally.add_present(&key("id", id)));
            for id in 0..1000_i32 {
                if tally.is_candidate(&key("id", id)) {
                    tally.add_earlier(&key("id", id), 0, Last::Row(id.into()));
                }
                assert!(tally.bytes() <= BYTES_MAX);
            }
            let stale = tally.finish();
            found.extend(stale.places.into_iter().map(|(_, offset)| offset));
            (next, rounds) = (stale.hashes.next(), rounds + 1);
        }
        found.sort_unstable();
        assert_eq!(found, Vec::from_iter((0..1000).step_by(3)));
        assert!(rounds > 4, "{rounds} rounds");
    }

    #[test]
    fn a_key_that_a_sink_may_take_for_a_present_one_is_spared() {
        let mut tally = Tally::new(Hashes::ALL, usize::MAX);
        tally.add_present(&key("id", "abc"));
        for similar in [
            key("id", "ABC"),
            key("id", "abc "),
            key("number", "x"),
            key("id", 7),
        ] {
            tally.add_earlier(&similar, 0, Last::Row(3));
        }
        tally.add_earlier(&key("id", "foreign"), 0, Last::Foreign);
        for partition in [0, 1] {
            tally.add_earlier(&key("id", "gone"), partition, Last::Row(7));
        }
        tally.add_earlier(&key("id", "gone"), 0, Last::Deleted);
        let stale = tally.finish();
        assert_eq!((stale.places, stale.spared), (BTreeSet::from([(1, 7)]), 5));
    }
}
