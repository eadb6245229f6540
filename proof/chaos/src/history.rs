//! What producers were told and what consumers saw.

use std::collections::BTreeMap;

/// A record as a producer numbered it: every producer counts its own.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct Number {
    pub(crate) producer: u8,
    pub(crate) sequence: u64,
}

/// Each transaction has so many records, whose sequences follow each other.
pub(crate) const TRANSACTION_RECORDS: u64 = 4;

impl Number {
    pub(crate) fn transaction(self) -> Transaction {
        Transaction {
            producer: self.producer,
            index: self.sequence / TRANSACTION_RECORDS,
        }
    }

    pub(crate) fn to_value(self) -> String {
        format!("{} {}", self.producer, self.sequence)
    }

    pub(crate) fn from_value(value: &[u8]) -> Option<Self> {
        let (producer, sequence) = std::str::from_utf8(value).ok()?.split_once(' ')?;
        Some(Self {
            producer: producer.parse().ok()?,
            sequence: sequence.parse().ok()?,
        })
    }
}

/// A record and where it is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Placed {
    pub(crate) offset: i64,
    pub(crate) number: Number,
}

/// By partition, in the order in which it was seen.
pub(crate) type ByPartition = BTreeMap<i32, Vec<Placed>>;

/// A transaction as its producer numbered it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Transaction {
    pub(crate) producer: u8,
    pub(crate) index: u64,
}

/// What a producer knows of a transaction that it asked to commit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Outcome {
    Committed,
    /// The commit failed or got no answer, so all of its records may be there, or none.
    Unknown,
}

/// A step of a consumer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Step {
    /// It got a record of this partition.
    Read(i32, Placed),
    /// Its commit of this partition and offset was acknowledged.
    Saved(i32, i64),
    /// It got partitions from its group, and may go back to its committed offsets.
    Assigned,
}

/// The steps of a consumer that read all partitions along.
#[derive(Debug)]
pub(crate) struct Reading {
    pub(crate) client: &'static str,
    pub(crate) steps: Vec<Step>,
}

/// What the members of a share group were told, with the partitions.
#[derive(Debug, Default)]
pub(crate) struct Shared {
    pub(crate) delivered: Vec<(i32, Placed)>,
    /// The records whose acknowledgement succeeded.
    pub(crate) accepted: Vec<(i32, Placed)>,
}

/// All that is known of one topic in a run.
#[derive(Debug, Default)]
pub(crate) struct History {
    /// What was acknowledged with acks=all, and committed if it is part of a transaction.
    pub(crate) acknowledged: ByPartition,
    /// `None` if the topic has no transactions. One that is not listed was never to be committed.
    pub(crate) transactions: Option<BTreeMap<Transaction, Outcome>>,
    pub(crate) readings: Vec<Reading>,
    /// `None` if no share group reads the topic.
    pub(crate) shared: Option<Shared>,
    /// What is there at the end, without aborted records.
    pub(crate) stored: ByPartition,
}

impl Reading {
    /// Returns the reading of a consumer without a group.
    pub(crate) fn of(client: &'static str, read: &ByPartition) -> Self {
        Self {
            client,
            steps: records(read)
                .map(|(partition, placed)| Step::Read(partition, placed))
                .collect(),
        }
    }

    pub(crate) fn records(&self) -> impl Iterator<Item = (i32, Placed)> {
        self.steps.iter().filter_map(|step| match *step {
            Step::Read(partition, placed) => Some((partition, placed)),
            Step::Saved(..) | Step::Assigned => None,
        })
    }

    pub(crate) fn assignments(&self) -> usize {
        self.steps
            .iter()
            .filter(|step| **step == Step::Assigned)
            .count()
    }
}

/// Returns all records with their partitions.
pub(crate) fn records(all: &ByPartition) -> impl Iterator<Item = (i32, Placed)> {
    all.iter()
        .flat_map(|(partition, records)| records.iter().map(|placed| (*partition, *placed)))
}
