//! Lets a source delete the keys of a topic that a new snapshot has not sent again.
//!
//! The source orders a [`Mark`](SweepStep::Mark), sends every row that exists, and orders the
//! [`Sweep`](SweepStep::Sweep). The worker then sends a delete for each key whose last record lies before the mark.
//! The worker sends them, because only it knows the converters and the partitions.
//!
//! A [comparison](SweepOrder::is_comparison) has the same two steps. After its mark, the worker also drops each
//! [offered](SweepOrder::offer) row that the topic already has, so only the differences reach the sinks.

use std::collections::BTreeSet;
use std::sync::Arc;

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use crate::data::SchemaAndValue;
use crate::{Header, Record, SourceRecord};

/// The start of a comparison's id. The id of any other order starts with a table name, which has no NUL.
const COMPARISON: &str = "\0comparison ";
/// The header of an offered row. The worker removes it.
const OFFER: &str = "__klamm.offer";

/// A source's order to mark or to sweep a topic. Sources store it, so this is a stored format.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct SweepOrder {
    /// Ties a sweep to its mark, and the outcome to both.
    pub id: String,
    /// The step that is ordered.
    pub step: SweepStep,
    /// The topic before any transform.
    pub topic: String,
    /// Fields of an event's `source` block, with their values. A record that differs in one of them
    /// has another origin.
    pub origin: Vec<(String, String)>,
    /// Whether a delete event may repeat the key's last row. That row may be older than a mask.
    pub shows_rows: bool,
}

/// The two steps of a sweep.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum SweepStep {
    /// Stores the topic's end offsets, once the records before the order are written.
    Mark,
    /// Deletes the keys that have no record after the mark. The source is not polled meanwhile.
    Sweep,
}

/// The end of a sweep.
#[derive(Debug, Clone, PartialEq)]
pub struct SweepOutcome {
    /// The id of the order.
    pub id: String,
    /// The reason why deleted rows may remain in the topic or in its copies.
    pub problem: Option<String>,
}

/// The outcomes that a source has not seen yet. Cheap to clone.
#[derive(Debug, Clone, Default)]
pub struct SweepOutcomes(Arc<Mutex<PendingOutcomes>>);

#[derive(Debug, Default)]
struct PendingOutcomes {
    outcomes: Vec<SweepOutcome>,
    /// The ids of the sweeps whose only problem is that their topic has lost its start.
    lost_starts: BTreeSet<String>,
    /// The ids of the comparisons whose topics the worker has read.
    ready: BTreeSet<String>,
}

impl SweepOrder {
    /// Makes this the order of a comparison. The worker keeps a comparison only while the task runs, so the source
    /// must not store the order.
    #[doc(hidden)]
    #[must_use]
    pub fn into_comparison(mut self) -> Self {
        self.id.insert_str(0, COMPARISON);
        self
    }

    /// Whether the order belongs to a comparison.
    #[doc(hidden)]
    pub fn is_comparison(&self) -> bool {
        self.id.starts_with(COMPARISON)
    }

    /// Lets the worker drop a row of a snapshot if the topic already has it.
    #[doc(hidden)]
    pub fn offer(record: &mut Record) {
        record.headers.push(Header {
            key: OFFER.to_owned(),
            value: SchemaAndValue::null(),
        });
    }

    /// Returns whether a record was offered, and removes the sign of that.
    #[doc(hidden)]
    #[inline]
    pub fn take_offer(record: &mut Record) -> bool {
        let offer = record.headers.pop_if(|header| header.key == OFFER);
        offer.is_some()
    }

    /// Returns a record [without a topic](SourceRecord::offset_only) that also carries the orders.
    pub fn attach(orders: &[Self], mut record: SourceRecord) -> SourceRecord {
        if !orders.is_empty() {
            record.value = serde_json::to_string(orders)
                .expect("texts and lists are JSON")
                .into();
        }
        record
    }

    /// Returns the orders of a record; `None` if it carries none.
    #[inline]
    pub fn of(record: &SourceRecord) -> Option<Vec<Self>> {
        if !record.is_offset_only() {
            return None;
        }
        serde_json::from_str(record.value.value.as_str()?).ok()
    }
}

impl SweepOutcomes {
    /// Adds the outcome of a sweep whose deletes are in the topic.
    pub fn add(&self, outcome: SweepOutcome) {
        self.0.lock().outcomes.push(outcome);
    }

    /// Adds the outcome of a sweep whose only problem is that the topic has lost older records than
    /// those of the snapshot.
    pub fn add_with_lost_start(&self, outcome: SweepOutcome) {
        let mut unseen = self.0.lock();
        unseen.lost_starts.insert(outcome.id.clone());
        unseen.outcomes.push(outcome);
    }

    /// Returns whether the outcome with this id was [added with a lost start](Self::add_with_lost_start),
    /// and forgets that.
    pub fn take_lost_start(&self, id: &str) -> bool {
        self.0.lock().lost_starts.remove(id)
    }

    /// Notes that a comparison can take its rows. Rows that are offered earlier are all written.
    #[doc(hidden)]
    pub fn add_ready(&self, id: &str) {
        self.0.lock().ready.insert(id.to_owned());
    }

    /// Returns the ids of the comparisons that have become ready since the last call.
    #[doc(hidden)]
    pub fn take_ready(&self) -> BTreeSet<String> {
        std::mem::take(&mut self.0.lock().ready)
    }

    /// Returns the outcomes since the last call.
    pub fn take(&self) -> Vec<SweepOutcome> {
        std::mem::take(&mut self.0.lock().outcomes)
    }
}
