//! Has a queue's jobs run again: those that wait, and those among its dead letters.

use std::collections::BTreeMap;

use klamm_client::{Admin, Header, Producer, ProducerRecord, Record};

use super::Queue;
use crate::error::all;
use crate::schedules::reading::{Reader, find_topic};
use crate::shares::{self, Standing};
use crate::{Error, Operation};

/// The beginning of the names of the headers that a letter has beside its job's own.
const ORIGIN_PREFIX: &[u8] = b"__dlq.errors.";
const PARTITION_HEADER: &[u8] = b"__dlq.errors.partition";
/// A letter with one of these does not have its job.
const EMPTY_HEADERS: [&[u8]; 2] = [b"klamm-dlq-record-deleted", b"klamm-dlq-value-refused"];
/// The offsets of the dead-letter topic that are sent back and then deleted in one step.
const STEP_OFFSETS: i64 = 500;

/// The outcome of sending dead letters back.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Returned {
    /// The jobs that are in the queue again.
    pub jobs: u64,
    /// The letters that did not have their job, since it was deleted or too large. They are deleted too.
    pub empty_letters: u64,
}

/// A job out of its letter.
struct Job {
    partition: Option<i32>,
    key: Option<Vec<u8>>,
    value: Option<Vec<u8>>,
    headers: Vec<JobHeader>,
}

struct JobHeader {
    key: Vec<u8>,
    value: Option<Vec<u8>>,
}

/// Has all jobs that wait for a retry delivered now, and returns their number. Their delivery counts stay.
#[inline(never)]
pub fn end_waits<'a>(admin: &'a Admin, queue: &'a Queue) -> Operation<'a, i64> {
    Box::pin(async move {
        let topic = queue.find(admin).await?;
        let mut count = 0;
        for (partition, state) in shares::read(admin, queue.name()).await? {
            let has_waits = state
                .ranges
                .iter()
                .any(|range| range.standing == Standing::Waiting);
            if has_waits && partition.topic == topic.name {
                count += shares::end_waits(admin, queue.name(), &partition, 0..=i64::MAX).await?;
            }
        }
        Ok(count)
    })
}

/// Writes the present dead letters to the queue as new jobs, and deletes them from their topic.
///
/// Letters are deleted only after their jobs are acknowledged, so an interruption may repeat some and loses none.
#[inline(never)]
pub fn return_dead_letters<'a>(
    producer: &'a Producer,
    queue: &'a Queue,
) -> Operation<'a, Returned> {
    Box::pin(async move {
        let admin = producer.admin();
        let partition_count = queue.find(&admin).await?.partitions.len() as i32;
        let mut returned = Returned::default();
        let Some(letters) = find_topic(&admin, &queue.dead_letters()).await? else {
            return Ok(returned);
        };

        // The ends are those from now, so a job that fails again is not sent back twice.
        for reader in Reader::of_topic(&admin, &letters).await? {
            let mut offset = reader.start_offset;
            while offset < reader.end_offset {
                let step_end = reader.end_offset.min(offset + STEP_OFFSETS);
                let step = read_step(&reader, offset..step_end, partition_count).await?;
                send(producer, queue, &step.jobs).await?;

                let before = BTreeMap::from([(reader.partition.clone(), Some(step.end_offset))]);
                all(admin.delete_records(&before).await?, ToString::to_string)?;
                returned.jobs += step.jobs.len() as u64;
                returned.empty_letters += step.empty_letters;
                offset = step.end_offset;
            }
        }
        Ok(returned)
    })
}

/// The letters of one step.
struct Step {
    jobs: Vec<Job>,
    empty_letters: u64,
    /// The offset after its last letter.
    end_offset: i64,
}

async fn read_step(
    reader: &Reader<'_>,
    offsets: std::ops::Range<i64>,
    partition_count: i32,
) -> Result<Step, Error> {
    /// A read stops once it has fetched more.
    const BYTES_MAX: usize = 8 << 20;

    let mut step = Step {
        jobs: Vec::new(),
        empty_letters: 0,
        end_offset: offsets.start,
    };
    let mut take = |letter: &Record<'_>| {
        if letter.offset < step.end_offset {
            return;
        }
        step.end_offset = letter.offset + 1;
        match Job::of(letter, partition_count) {
            Some(job) => step.jobs.push(job),
            None => step.empty_letters += 1,
        }
    };
    let bytes = reader.read(offsets.clone(), BYTES_MAX, &mut take).await?;

    if bytes <= BYTES_MAX {
        step.end_offset = offsets.end;
    } else if step.end_offset == offsets.start {
        let reason = format!(
            "{} has no letter in the batches at offset {}",
            reader.partition, offsets.start
        );
        return Err(Error::Obstacles(vec![reason]));
    }
    Ok(step)
}

async fn send(producer: &Producer, queue: &Queue, jobs: &[Job]) -> Result<(), Error> {
    let not_written = |reason: &dyn std::fmt::Display| {
        Error::Obstacles(vec![format!(
            "a job was not sent back, and its letter is kept: {reason}"
        )])
    };

    let mut deliveries = Vec::with_capacity(jobs.len());
    for job in jobs {
        let headers = job.headers.iter().map(|header| Header {
            key: &header.key,
            value: header.value.as_deref(),
        });
        let headers: Vec<_> = headers.collect();
        let record = ProducerRecord {
            partition: job.partition,
            key: job.key.as_deref(),
            value: job.value.as_deref(),
            ..ProducerRecord::new(queue.name()).headers(&headers)
        };
        deliveries.push(
            producer
                .send(record)
                .await
                .map_err(|error| not_written(&error))?,
        );
    }

    for delivery in deliveries {
        delivery.await.map_err(|error| not_written(&error))?;
    }
    Ok(())
}

impl Job {
    /// `None` if the letter does not have its job.
    fn of(letter: &Record<'_>, partition_count: i32) -> Option<Self> {
        let mut job = Self {
            partition: None,
            key: letter.key.map(<[u8]>::to_vec),
            value: letter.value.map(<[u8]>::to_vec),
            headers: Vec::new(),
        };
        for header in letter.headers {
            if EMPTY_HEADERS.contains(&header.key) {
                return None;
            } else if header.key == PARTITION_HEADER {
                let index = header
                    .value
                    .and_then(|text| str::from_utf8(text).ok()?.parse().ok());
                job.partition = index.filter(|index| (0..partition_count).contains(index));
            } else if !header.key.starts_with(ORIGIN_PREFIX) {
                job.headers.push(JobHeader {
                    key: header.key.to_vec(),
                    value: header.value.map(<[u8]>::to_vec),
                });
            }
        }

        // A group that neither copies nor keeps its records writes only where they were.
        let is_empty = job.key.is_none() && job.value.is_none() && job.headers.is_empty();
        (!is_empty).then_some(job)
    }
}
