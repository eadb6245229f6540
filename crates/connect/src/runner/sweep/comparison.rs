//! Compares a snapshot with its topic, so that only the rows that differ are written.
//!
//! At the mark, a background task starts to index the last row of each key in the topic, while the stream continues.
//! Each record that the source sends afterwards settles its key. An offered row is dropped only if its key is not
//! settled yet and the topic's last record has the same values, so dropping it changes nothing for any reader. The
//! rows that remain unsettled after the snapshot are the deleted ones.
//!
//! Columns are compared by their ids and nulls are left out, so a rename or a new empty column makes no difference.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::hash::{BuildHasher, Hash, Hasher, RandomState};
use std::ops::Range;
use std::sync::{Arc, LazyLock};

use klamm_client::{Consumer, OffsetSpec};
use klamm_columns::copy::{is_definition, signature};
use klamm_columns::ids::{self, Series};
use parking_lot::Mutex;
use tokio::sync::{Semaphore, watch};
use tokio::task::JoinSet;

use super::deletes::RecordPosition;
use super::index::{Entry, Index};
use super::keys::is_own;
use super::reading::{Reading, is_only_compacted, list};
use crate::data::{Schema, SchemaAndValue, Value, json};
use crate::limits::COMPARISON_ROUND_ROWS;
use crate::runner::pipeline::Pipeline;
use crate::unstable::{SchemaCache, SweepOrder, SweepOutcomes};
use crate::{Context, Error, Record};

/// The topic of a copy's table has one partition.
const PARTITION: i32 = 0;
const UNWRITABLE: &str =
    "cannot use the temporary file for comparing a topic with its source table";

/// The keys are random, so that no choice of values can make two rows collide.
static HASHERS: LazyLock<[RandomState; 2]> = LazyLock::new(Default::default);

/// The running comparisons of a task, by topic.
#[derive(Default)]
pub(in crate::runner) struct Comparisons(HashMap<String, Comparison>);

pub(in crate::runner) struct Comparison {
    shared: Arc<ComparisonState>,
    /// Dropping it ends the reading of the topic.
    _loading: JoinSet<()>,
    /// The slot of the index at which the next round of deletes starts.
    next_slot: u64,
}

/// Reads the topic for a comparison.
pub(super) struct Loader {
    pub(super) order: SweepOrder,
    pub(super) pipeline: Arc<Pipeline>,
    pub(super) outcomes: SweepOutcomes,
    pub(super) turns: Arc<Semaphore>,
}

struct ComparisonState {
    loader: Loader,
    digests: Digests,
    /// After an error, all rows are written and the sweep fails.
    index: Mutex<Result<Index, Error>>,
    is_loaded: watch::Sender<bool>,
}

/// Hashes keys and rows.
#[derive(Default)]
struct Digests {
    key_signatures: SchemaCache<u32>,
    columns: SchemaCache<Arc<[ColumnIdentity]>>,
}

#[derive(Hash)]
struct ColumnIdentity {
    series: Option<u32>,
    id: Option<u32>,
    /// Empty for a column with an id.
    name: String,
    signature: u32,
}

impl Comparisons {
    pub(in crate::runner) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(in crate::runner) fn add(&mut self, comparison: Comparison) {
        let topic = comparison.shared.loader.order.topic.clone();
        self.0.insert(topic, comparison);
    }

    /// Removes the comparison of the order's topic, and returns it if it belongs to this order.
    pub(in crate::runner) fn take(&mut self, order: &SweepOrder) -> Option<Comparison> {
        let comparison = self.0.remove(&order.topic)?;
        (comparison.shared.loader.order.id == order.id).then_some(comparison)
    }

    /// Settles the key of a record that the source sends. Returns whether the record can be dropped.
    pub(in crate::runner) async fn observe(&self, record: &Record, is_offered: bool) -> bool {
        let Some(Comparison { shared, .. }) = self.0.get(&*record.topic) else {
            return false;
        };
        if is_definition(record) {
            return false;
        }

        // Until the load ends, an entry may be older than the key's last record.
        let is_loaded = *shared.is_loaded.borrow();
        match shared.settle(record).await {
            Ok(Some(Entry::Row { digest, .. })) if is_offered && is_loaded => {
                shared.digests.of_row(&record.value) == Some(digest)
            }
            Ok(_) => false,
            Err(error) => {
                *shared.index.lock() = Err(error);
                false
            }
        }
    }
}

impl Comparison {
    /// Marks the topic's end, and starts to read the records before it.
    pub(super) async fn start(loader: Loader, consumer: Result<Consumer, Error>) -> Self {
        let marking = async {
            let consumer = consumer?;
            let range = loader.range(&consumer).await?;
            let index = Index::new((range.end - range.start) as u64).context(UNWRITABLE)?;
            Ok::<_, Error>((index, (consumer, range)))
        };
        let (index, unread) = match marking.await {
            Ok((index, unread)) => (Ok(index), Some(unread)),
            Err(error) => (Err(error), None),
        };

        let shared = Arc::new(ComparisonState {
            loader,
            digests: Digests::default(),
            index: Mutex::new(index),
            is_loaded: watch::Sender::new(false),
        });
        let loading = Arc::clone(&shared).load(unread);
        Self {
            shared,
            _loading: JoinSet::from_iter([loading]),
            next_slot: 0,
        }
    }

    /// Returns the last events of one round of deleted rows, and the slot of the next round if there is one.
    pub(super) async fn stale(&self) -> Result<(BTreeSet<RecordPosition>, Option<u64>), Error> {
        let mut is_loaded = self.shared.is_loaded.subscribe();
        drop(is_loaded.wait_for(|is_loaded| *is_loaded).await);

        let shared = Arc::clone(&self.shared);
        let slot = self.next_slot;
        let scan = move || shared.with_index(|index| index.rows(slot, COMPARISON_ROUND_ROWS));
        let (offsets, next_slot) = tokio::task::spawn_blocking(scan)
            .await
            .context(UNWRITABLE)??;
        let places = offsets.into_iter().map(|offset| (PARTITION, offset));
        Ok((places.collect(), next_slot))
    }

    pub(super) fn continue_at(&mut self, slot: u64) {
        self.next_slot = slot;
    }
}

impl Loader {
    /// Returns the offsets of the topic's records. Fails unless they include the last record of each key.
    async fn range(&self, consumer: &Consumer) -> Result<Range<i64>, Error> {
        let topic = &self.order.topic;
        self.pipeline.scope.require(topic)?;
        let (_, starts) = list(consumer, topic, OffsetSpec::Earliest).await?;
        let (_, ends) = list(consumer, topic, OffsetSpec::Latest).await?;
        if ends.len() > 1 {
            return Err(Error::new(format!("{topic} has several partitions")));
        }

        let [start, end] =
            [starts, ends].map(|offsets| offsets.get(&PARTITION).copied().unwrap_or(0));
        if start > 0 && !is_only_compacted(consumer, topic).await? {
            return Err(Error::new(format!(
                "{topic} no longer has its oldest records"
            )));
        }
        Ok(start..end.max(start))
    }
}

impl ComparisonState {
    /// Indexes the unread records, and tells the source that it can send its rows.
    async fn load(self: Arc<Self>, unread: Option<(Consumer, Range<i64>)>) {
        if let Some((consumer, range)) = unread {
            let _turn = self.loader.turns.acquire().await;
            if let Err(error) = self.read(consumer, range).await {
                *self.index.lock() = Err(error);
            }
        }
        self.is_loaded.send_replace(true);
        self.loader.outcomes.add_ready(&self.loader.order.id);
    }

    async fn read(&self, consumer: Consumer, range: Range<i64>) -> Result<(), Error> {
        let Loader {
            order, pipeline, ..
        } = &self.loader;
        let ranges = BTreeMap::from([(PARTITION, range)]);
        let mut reading = Reading::start(consumer, &order.topic, ranges)?;

        while let Some((records, end)) = reading.next().await? {
            for record in &records {
                // The thread may serve the worker's heartbeats too, and one fetch has many records.
                tokio::task::consume_budget().await;

                let record = record.context("the topic has a damaged record")?;
                if record.offset >= end {
                    break;
                }
                let key = pipeline.decode_key(&order.topic, &record).await;
                let key = self.digests.of_key(&key.map_err(|failure| failure.error)?);
                let event = pipeline.decode_value(&order.topic, &record).await;
                let event = event.map_err(|failure| failure.error)?;

                let digest = self.digests.of_row(&event);
                let entry = match digest {
                    Some(digest) if is_own(order, &event.value) => Entry::Row {
                        digest,
                        offset: record.offset,
                    },
                    _ => Entry::Absent,
                };
                self.with_index(|index| index.replace(key, entry))?;
            }
        }
        Ok(())
    }

    /// Settles a record's key, and returns the entry that it had.
    async fn settle(&self, record: &Record) -> Result<Option<Entry>, Error> {
        // A converter may change a value, such as a negative zero. A key that then missed its entry would be deleted.
        let pipeline = &self.loader.pipeline;
        let key = pipeline.reread_key(&record.topic, &record.key).await;
        let key = self.digests.of_key(&key.map_err(|failure| failure.error)?);
        self.with_index(|index| index.replace(key, Entry::Settled))
    }

    fn with_index<T>(
        &self,
        work: impl FnOnce(&mut Index) -> std::io::Result<T>,
    ) -> Result<T, Error> {
        match &mut *self.index.lock() {
            Ok(index) => work(index).context(UNWRITABLE),
            Err(error) => Err(error.clone()),
        }
    }
}

impl Digests {
    fn of_key(&self, key: &SchemaAndValue) -> u128 {
        let signature = key.schema.as_ref().and_then(|schema| {
            let known = self.key_signatures.get(schema, || Ok(signature(schema)));
            known.ok()
        });
        let [low, high] = HASHERS.each_ref().map(|keys| {
            let mut hasher = keys.build_hasher();
            signature.hash(&mut hasher);
            hash_value(&key.value, &mut hasher);
            u128::from(hasher.finish())
        });
        high << 64 | low
    }

    /// `None` for an event without a row.
    fn of_row(&self, event: &SchemaAndValue) -> Option<u64> {
        let mut hasher = HASHERS[0].build_hasher();
        match event.value.field("after")? {
            Value::Null => return None,
            Value::Struct(row) => {
                let schema = row.schema();
                let columns = self.columns.get(schema, || Ok(identities(schema))).ok()?;
                for (column, value) in columns.iter().zip(row.values()) {
                    // A record without a column's id must be replaced, even if its value is null.
                    if !value.is_null() || column.id.is_none() {
                        column.hash(&mut hasher);
                        hash_value(value, &mut hasher);
                    }
                }
            }
            other => hash_value(other, &mut hasher),
        }
        Some(hasher.finish())
    }
}

fn identities(row: &Schema) -> Arc<[ColumnIdentity]> {
    let series = Series::of(row).map(|series| series.number);
    let identities = row.fields().iter().map(|field| {
        let id = ids::id(row, &field.name);
        ColumnIdentity {
            series,
            id,
            name: id.map_or_else(|| field.name.clone(), |_| String::new()),
            signature: signature(&field.schema),
        }
    });
    identities.collect()
}

/// Hashes a value without its schema. Integers of all widths are alike, as they are for the sinks.
fn hash_value(value: &Value, hasher: &mut impl Hasher) {
    if let Some(number) = value.as_i64() {
        return (u8::MAX, number).hash(hasher);
    }

    std::mem::discriminant(value).hash(hasher);
    match value {
        Value::String(text) => text.hash(hasher),
        Value::Bytes(bytes) => bytes.hash(hasher),
        Value::Float32(number) => number.to_bits().hash(hasher),
        Value::Float64(number) => number.to_bits().hash(hasher),
        Value::Decimal(number) => number.to_plain_string().hash(hasher),
        Value::Array(items) => hash_values(items, hasher),
        Value::Struct(fields) => hash_values(fields.values(), hasher),
        other => json::to_string(other).hash(hasher),
    }
}

fn hash_values(values: &[Value], hasher: &mut impl Hasher) {
    values.len().hash(hasher);
    for value in values {
        hash_value(value, hasher);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::data::Struct;

    /// Returns the digest of a row whose columns are given as a name, an id and a value.
    fn digest(columns: &[(&str, Option<u32>, Value)]) -> Option<u64> {
        let mut row = Series::default().add_to(Schema::structure());
        for (name, id, value) in columns {
            let of = value.kind().map_or(Schema::string(), Schema::new);
            row = ids::describe(row.field(*name, of.optional()), name, *id, "");
        }

        let values = columns.iter().map(|(_, _, value)| value.clone());
        let after = Struct::from_values(&row, values.collect());
        let envelope = Schema::structure().field("after", row);
        Digests::default().of_row(&Struct::from_values(&envelope, vec![after.into()]).into())
    }

    #[test]
    fn a_row_differs_only_if_a_sink_would_have_other_values() {
        let original = digest(&[("a", Some(1), 7_i32.into())]);
        assert!(original.is_some());

        for (columns, is_same) in [
            (&[("renamed", Some(1), 7_i32.into())][..], true),
            (&[("a", Some(1), 7_i64.into())], true),
            (
                &[("a", Some(1), 7_i32.into()), ("b", Some(2), Value::Null)],
                true,
            ),
            (
                &[("a", Some(1), 7_i32.into()), ("b", None, Value::Null)],
                false,
            ),
            (&[("a", Some(1), 8_i32.into())], false),
            (&[("a", Some(2), 7_i32.into())], false),
            (&[("a", Some(1), "7".into())], false),
            (&[("a", Some(1), Value::Null)], false),
        ] {
            assert_eq!(digest(columns) == original, is_same, "{columns:?}");
        }
    }
}
