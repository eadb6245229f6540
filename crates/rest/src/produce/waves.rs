//! Writes the records of one request, so that a bad record fails only itself.
//!
//! A broker refuses a batch as a whole, and the producer mixes the requests of a caller in its batches. So the
//! records of a refused batch are sent again by a second producer, in ever smaller parts that hold nothing else.
//!
//! A record that is sent again must not land after a later one of its key, or of the partition that
//! it names. So such records leave in waves that fit into one batch, and a wave is settled before
//! the next leaves. Other requests can still split a wave between two batches. A record that a
//! later one has overtaken then fails, and says so.

use std::collections::{HashMap, HashSet};

use klamm_client::{
    Delivered, DeliveryError, ErrorCode, Header, Producer, ProducerConfig, ProducerRecord,
};

use crate::call::Call;
use crate::limits::{RECORD_OVERHEAD_BYTES, WAVE_BYTES_MAX};
use crate::problem::{KAFKA_ERROR, Problem, RETRIABLE, Result};

/// The second producer sends only when it is flushed, so that a part is one batch.
const SECOND_LINGER_MS: i64 = 1000;
const PASSED: &str = "The record was not written, because its batch contained an invalid record and a later record \
     with the same key or partition has since been written. Send it again if reordering is acceptable";

/// An encoded record.
#[derive(Default)]
pub(super) struct OutgoingRecord {
    pub(super) partition: Option<i32>,
    pub(super) timestamp_ms: Option<i64>,
    pub(super) key: Option<Vec<u8>>,
    pub(super) value: Option<Vec<u8>>,
    pub(super) headers: Vec<(String, Option<Vec<u8>>)>,
}

/// Records with the same lane keep their order.
#[derive(PartialEq, Eq, Hash)]
enum Lane<'r> {
    Partition(i32),
    Key(&'r [u8]),
}

enum Outcome {
    Settled(Result<Delivered>),
    /// Its batch was refused for one of its records, which may be another one.
    Suspect {
        partition: i32,
        problem: Problem,
    },
}

/// Returns the result of each record, in their order.
pub(super) async fn write(
    call: &Call,
    topic: &str,
    mut records: &[OutgoingRecord],
) -> Vec<Result<Delivered>> {
    let mut results: Vec<Result<Delivered>> = Vec::with_capacity(records.len());
    while !records.is_empty() {
        let (wave, rest) = records.split_at(wave_length(records));
        let settled = match call.user.producer(&call.proxy.config) {
            Ok(producer) => write_wave(call, &producer, topic, wave).await,
            Err(problem) => vec![Err(problem); wave.len()],
        };

        let jam = settled.iter().find_map(|result| jam_of(result).cloned());
        results.extend(settled);
        if let Some(problem) = jam {
            results.resize(results.len() + rest.len(), Err(problem));
            break;
        }
        records = rest;
    }
    results
}

/// Returns the problem of a *jam*: the record found no broker or no room. Further records then fail without an attempt,
/// since each would wait as long, and might pass it.
fn jam_of<T>(result: &Result<T>) -> Option<&Problem> {
    result
        .as_ref()
        .err()
        .filter(|problem| problem.code == RETRIABLE && !problem.is_passed)
}

fn passed() -> Problem {
    Problem {
        is_passed: true,
        ..Problem::new(RETRIABLE, PASSED)
    }
}

/// Records that share no lane cannot pass each other, so any number of them is one wave.
fn wave_length(records: &[OutgoingRecord]) -> usize {
    let mut lanes = HashSet::new();
    let mut bytes = 0;
    for (index, record) in records.iter().enumerate() {
        bytes += record.bytes();
        let repeats_lane = record.lane().is_some_and(|lane| !lanes.insert(lane));
        if repeats_lane && bytes > WAVE_BYTES_MAX {
            return index;
        }
    }
    records.len()
}

async fn write_wave(
    call: &Call,
    producer: &Producer,
    topic: &str,
    wave: &[OutgoingRecord],
) -> Vec<Result<Delivered>> {
    let records: Vec<_> = wave
        .iter()
        .map(|record| (record, record.partition))
        .collect();
    let (outcomes, has_failed) = attempt(producer, topic, &records, /* flushes */ false).await;
    if has_failed {
        // The next wave gets a new producer.
        call.user.drop_producer();
    }

    // A record is passed if a later one of its lane was written. Sending it again would reorder them.
    let mut last_written = HashMap::new();
    for (index, (record, outcome)) in wave.iter().zip(&outcomes).enumerate() {
        if matches!(outcome, Outcome::Settled(Ok(_)))
            && let Some(lane) = record.lane()
        {
            last_written.insert(lane, index);
        }
    }
    let is_passed = |index: usize| {
        wave[index]
            .lane()
            .is_some_and(|lane| last_written.get(&lane) > Some(&index))
    };

    let mut results = Vec::with_capacity(wave.len());
    let mut suspects = Vec::new();
    for (index, outcome) in outcomes.into_iter().enumerate() {
        results.push(match outcome {
            Outcome::Settled(result) => result,
            Outcome::Suspect { .. } if is_passed(index) => Err(passed()),
            Outcome::Suspect { partition, problem } => {
                suspects.push((partition, index));
                Err(problem)
            }
        });
    }

    // The other suspects are sent again, in order, to the partition that refused them. That replaces their results.
    suspects.sort_unstable();
    for of_partition in suspects.chunk_by(|(left, _), (right, _)| left == right) {
        let records: Vec<_> = of_partition
            .iter()
            .map(|&(partition, index)| (&wave[index], Some(partition)))
            .collect();
        for (&(_, index), result) in of_partition
            .iter()
            .zip(send_again(call, topic, &records).await)
        {
            results[index] = result;
        }
    }
    results
}

/// Sends the records of one partition in parts. A part is halved when it is refused and doubled when it is written,
/// so a few bad records cost a few requests, and no more than about two are made for each record.
async fn send_again(
    call: &Call,
    topic: &str,
    records: &[(&OutgoingRecord, Option<i32>)],
) -> Vec<Result<Delivered>> {
    let mut results = Vec::with_capacity(records.len());
    let mut length_max = records.len();
    while results.len() < records.len() {
        let rest = &records[results.len()..];
        let mut bytes = 0;
        let fitting = rest.iter().take(length_max).take_while(|(record, _)| {
            bytes += record.bytes();
            bytes <= WAVE_BYTES_MAX
        });
        let part = &rest[..fitting.count().max(1)];

        let outcomes = match attempt_alone(call, topic, part).await {
            Ok(outcomes) => outcomes,
            Err(problem) => part
                .iter()
                .map(|_| Outcome::Settled(Err(problem.clone())))
                .collect(),
        };

        let is_refused = outcomes
            .iter()
            .all(|outcome| matches!(outcome, Outcome::Suspect { .. }));
        length_max = if is_refused {
            part.len().div_ceil(2)
        } else {
            part.len() * 2
        };
        // A record that is refused alone is the bad one, and keeps its error.
        if is_refused && part.len() > 1 {
            continue;
        }

        results.extend(outcomes.into_iter().map(|outcome| match outcome {
            Outcome::Settled(result) => result,
            Outcome::Suspect { problem, .. } => Err(problem),
        }));
        if let Some(problem) = results.last().and_then(jam_of).cloned() {
            results.resize(records.len(), Err(problem));
        }
    }
    results
}

async fn attempt_alone(
    call: &Call,
    topic: &str,
    part: &[(&OutgoingRecord, Option<i32>)],
) -> Result<Vec<Outcome>> {
    let mut kept = call.user.caller.state.second_producer.lock().await;
    // It is put back only when it is empty, so the records of a request that is given up join no other part.
    let producer = match kept.take() {
        Some(producer) if knows(&producer, topic, part).await => producer,
        _ => {
            let config = call.proxy.config.producer(&call.user.caller.client);
            let own = |config: ProducerConfig| ProducerConfig {
                linger_ms: SECOND_LINGER_MS,
                delivery_timeout_ms: config.delivery_timeout_ms.saturating_add(SECOND_LINGER_MS),
                batch_size: 2 * WAVE_BYTES_MAX,
                ..config
            };
            config
                .map(own)
                .and_then(Producer::new)
                .map_err(|error| Problem::new(KAFKA_ERROR, error))?
        }
    };

    let (outcomes, has_failed) = attempt(&producer, topic, part, true).await;
    *kept = (!has_failed).then_some(producer);
    Ok(outcomes)
}

/// Whether a producer knows the part's partitions. Its metadata may be older than they are.
async fn knows(producer: &Producer, topic: &str, part: &[(&OutgoingRecord, Option<i32>)]) -> bool {
    let count = producer
        .topic(topic)
        .await
        .map_or(0, |topic| topic.partitions.len());
    part.iter()
        .all(|(_, partition)| partition.is_none_or(|index| (index as usize) < count))
}

/// Sends records to these partitions. Also returns whether the producer has failed permanently.
async fn attempt(
    producer: &Producer,
    topic: &str,
    records: &[(&OutgoingRecord, Option<i32>)],
    flushes: bool,
) -> (Vec<Outcome>, bool) {
    let mut deliveries = Vec::with_capacity(records.len());
    let mut jam = None::<Problem>;
    for &(
        OutgoingRecord {
            timestamp_ms,
            key,
            value,
            headers,
            ..
        },
        partition,
    ) in records
    {
        let headers: Vec<_> = headers
            .iter()
            .map(|(name, value)| Header {
                key: name.as_bytes(),
                value: value.as_deref(),
            })
            .collect();
        let timestamp_ms = *timestamp_ms;
        let key = key.as_deref();
        let value = value.as_deref();
        let record = ProducerRecord {
            topic,
            partition,
            timestamp_ms,
            key,
            value,
            headers: &headers,
        };

        let delivery = match &jam {
            Some(problem) => Err(problem.clone()),
            // `send` yields now and then, which would let the wave leave in several batches.
            None => match producer.try_send(&record) {
                Ok(Some(delivery)) => Ok(delivery),
                _ => producer.send(record).await.map_err(Problem::from),
            },
        };
        jam = jam_of(&delivery).cloned();
        deliveries.push(delivery);
    }

    if flushes {
        producer.flush().await;
    }

    let mut outcomes = Vec::with_capacity(records.len());
    let mut has_failed = false;
    for delivery in deliveries {
        outcomes.push(match delivery {
            Err(problem) => Outcome::Settled(Err(problem)),
            Ok(delivery) => match delivery.await {
                Err(
                    error @ DeliveryError::Refused {
                        partition, code, ..
                    },
                ) if is_of_one_record(code) => Outcome::Suspect {
                    partition,
                    problem: error.into(),
                },
                result => {
                    has_failed |= matches!(result, Err(DeliveryError::NoProducerId { .. }));
                    Outcome::Settled(result.map_err(Problem::from))
                }
            },
        });
    }
    (outcomes, has_failed)
}

/// These cover validation, a missing key in a compacted topic, and a timestamp out of bounds. The producer itself
/// splits a batch that is too large.
fn is_of_one_record(code: ErrorCode) -> bool {
    matches!(
        code,
        ErrorCode::INVALID_RECORD | ErrorCode::INVALID_TIMESTAMP
    )
}

impl OutgoingRecord {
    pub(super) fn bytes(&self) -> usize {
        let length = |bytes: &Option<Vec<u8>>| bytes.as_ref().map_or(0, Vec::len);
        let headers = self
            .headers
            .iter()
            .map(|(name, value)| RECORD_OVERHEAD_BYTES + name.len() + length(value));
        RECORD_OVERHEAD_BYTES + length(&self.key) + length(&self.value) + headers.sum::<usize>()
    }

    fn lane(&self) -> Option<Lane<'_>> {
        self.partition
            .map(Lane::Partition)
            .or(self.key.as_deref().map(Lane::Key))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_passed_record_is_no_jam_whatever_its_message_says() {
        let reworded = Problem {
            message: "Passed".to_owned(),
            ..passed()
        };
        assert!(jam_of::<()>(&Err(reworded)).is_none());
        assert!(jam_of::<()>(&Err(Problem::new(RETRIABLE, PASSED))).is_some());
    }
}
