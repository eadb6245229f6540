//! Exactly-once processing: the committed output is what a model makes of the committed input.
//!
//! All `read_committed` consumers begin at a partition's start, so each must get the same records at
//! the same offsets. Copiers copy each input record to the output partition of the same number. The
//! Streams application keeps a [`tally`] for each [`key_of`] and writes the updates.

use std::collections::BTreeMap;

use klamm_client::TopicPartition;

use super::Stamp;
use crate::names::{INPUT, OUTPUT, PARTITIONS};
use crate::suite::Suite;

/// The tally of no records.
pub(crate) const EMPTY_TALLY: Stamp = Stamp {
    producer: 0,
    sequence: 0,
};

/// Returns the key by which the Streams application groups a record.
pub(crate) fn key_of(record: Stamp) -> String {
    format!("key-{}", (u64::from(record.producer) + record.sequence) % 7)
}

/// Adds a record to a count and a checksum. By the checksum a duplicate cannot make up for a loss.
pub(crate) fn tally(
    Stamp {
        producer: count,
        sequence: checksum,
    }: Stamp,
    record: Stamp,
) -> Stamp {
    Stamp {
        producer: count + 1,
        sequence: checksum + u64::from(crc32c::crc32c(&record.value(0))),
    }
}

/// A record that a `read_committed` consumer got.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Visible {
    pub(crate) offset: i64,
    pub(crate) key: String,
    pub(crate) stamp: Stamp,
}

/// The visible records of input and output.
#[derive(Default)]
pub(crate) struct Pipeline(BTreeMap<TopicPartition, Vec<Visible>>);

impl Pipeline {
    /// A consumer got its record number `index` of a partition. Returns whether it is the first to.
    pub(super) fn seen(
        &mut self,
        at: &TopicPartition,
        index: usize,
        record: &Visible,
    ) -> Result<bool, String> {
        let visible = self.0.entry(at.clone()).or_default();
        match visible.get(index) {
            Some(known) if known == record => Ok(false),
            Some(known) => Err(format!(
                "another consumer got {} at {} instead",
                known.stamp, known.offset
            )),
            None => {
                visible.push(record.clone());
                Ok(true)
            }
        }
    }

    /// Returns the records of a partition that any consumer got.
    pub(crate) fn visible(&self, topic: &str, partition: i32) -> &[Visible] {
        self.0
            .get(&TopicPartition::new(topic, partition))
            .map_or(&[], Vec::as_slice)
    }

    /// Checks that all input was processed exactly once.
    pub(crate) fn check_output(&self, suite: Suite) -> Result<(), String> {
        match suite {
            Suite::Streams => self.check_tallies(),
            _ => (0..PARTITIONS).try_for_each(|partition| self.check_copies(partition)),
        }
    }

    fn check_copies(&self, partition: i32) -> Result<(), String> {
        let (input, output) = (
            self.visible(INPUT, partition),
            self.visible(OUTPUT, partition),
        );
        let differing = input
            .iter()
            .zip(output)
            .find(|(original, copy)| original.stamp != copy.stamp);
        match differing {
            Some((original, Visible { offset, stamp, .. })) => Err(format!(
                "{OUTPUT}-{partition} has {stamp} at {offset}, where {} belongs",
                original.stamp
            )),
            None if input.len() == output.len() => Ok(()),
            None => Err(format!(
                "{OUTPUT}-{partition} has {} copies of {} records",
                output.len(),
                input.len()
            )),
        }
    }

    /// The application's cache may leave updates out, but a count never repeats or goes back.
    fn check_tallies(&self) -> Result<(), String> {
        let (mut model, mut written) = (BTreeMap::new(), BTreeMap::new());
        for record in self.all_of(INPUT) {
            let known = model.entry(key_of(record.stamp)).or_insert(EMPTY_TALLY);
            *known = tally(*known, record.stamp);
        }
        for Visible { offset, key, stamp } in self.all_of(OUTPUT) {
            let before = written.insert(key.clone(), *stamp).unwrap_or(EMPTY_TALLY);
            if before.producer >= stamp.producer {
                return Err(format!(
                    "the tally of {key} goes from {before} to {stamp} at offset {offset}"
                ));
            }
        }
        let differing = model
            .keys()
            .chain(written.keys())
            .find(|key| model.get(*key) != written.get(*key));
        differing.map_or(Ok(()), |key| {
            let [is, expected] =
                [&written, &model].map(|tallies| tallies.get(key).unwrap_or(&EMPTY_TALLY));
            Err(format!(
                "the tally of {key} is {is}, and the model has {expected}"
            ))
        })
    }

    fn all_of(&self, topic: &str) -> impl Iterator<Item = &Visible> {
        (0..PARTITIONS).flat_map(move |partition| self.visible(topic, partition))
    }
}
