//! Has a queue's jobs run again: those that wait, and those among its dead letters.
//!
//! A queue is a topic of jobs with a share group of workers. A letter is a record of its dead-letter topic.
//!
//! Futures are boxed and their functions not inlined, so that calling crates do not compile them again.

use std::collections::BTreeMap;

use klamm_backlog::error::all;
use klamm_backlog::topics::{Reader, find_topic};
use klamm_client::unstable::is_incomplete_dead_letter;
use klamm_client::{
    Admin, ConfigResource, Header, Producer, ProducerRecord, Record, TopicPartition,
};

use super::Queue;
use super::queue::own_settings;
use crate::shares::{self, Standing};
use crate::{Error, Operation};

/// The beginning of the names of the headers that a letter has beside its job's own.
const ORIGIN_PREFIX: &[u8] = b"__dlq.errors.";
const PARTITION_HEADER: &[u8] = b"__dlq.errors.partition";
/// Both have the queue's name in its own letters.
const OWNER_HEADERS: [&[u8]; 2] = [b"__dlq.errors.topic", b"__dlq.errors.group"];
/// With one of these settings, a group's letters have their jobs.
const COPYING_SETTINGS: [&str; 2] = [
    "klamm.share.dead.letters.lossless",
    "errors.deadletterqueue.copy.record.enable",
];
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

/// What decides whether a letter is a job of a queue.
struct Origin<'a> {
    name: &'a str,
    partition_count: i32,
    copies_jobs: bool,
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
/// It stops before a letter of another topic or group, which the queue's workers must not get.
#[inline(never)]
pub fn return_dead_letters<'a>(
    producer: &'a Producer,
    queue: &'a Queue,
) -> Operation<'a, Returned> {
    Box::pin(async move {
        let admin = producer.admin();
        let origin = Origin::of(&admin, queue).await?;
        let mut returned = Returned::default();
        let Some(letters) = find_topic(&admin, &queue.dead_letters()).await? else {
            return Ok(returned);
        };

        // The ends are those from now, so a job that fails again is not sent back twice.
        for reader in Reader::of_topic(&admin, &letters).await? {
            // This deletes nothing. Without the right to delete, each try would send the same jobs again.
            let mut offset = reader.start_offset;
            delete_before(&admin, &reader, offset).await?;

            while offset < reader.end_offset {
                let step_end = reader.end_offset.min(offset + STEP_OFFSETS);
                let step = read_step(&reader, offset..step_end, &origin).await?;
                send(producer, queue, &step.jobs).await?;
                delete_before(&admin, &reader, step.end_offset).await?;

                returned.jobs += step.jobs.len() as u64;
                returned.empty_letters += step.empty_letters;
                offset = step.end_offset;
                if step.has_met_foreign {
                    return Err(foreign_letter(&reader, offset, returned));
                }
            }
        }
        Ok(returned)
    })
}

async fn delete_before(admin: &Admin, reader: &Reader<'_>, offset: i64) -> Result<(), Error> {
    let before = BTreeMap::from([(reader.partition.clone(), Some(offset))]);
    all(admin.delete_records(&before).await?, ToString::to_string).map(drop)
}

fn foreign_letter(reader: &Reader<'_>, offset: i64, returned: Returned) -> Error {
    let TopicPartition { topic, partition } = &reader.partition;
    Error::Obstacles(vec![format!(
        "offset {offset} of {topic}-{partition} is a letter of another topic or group, so it and the later ones are \
         kept (jobs sent back: {}). Take care of it, remove it with `klamm topic delete-records {topic}:{partition} \
         --before {} --execute`, and repeat the command",
        returned.jobs,
        offset + 1
    )])
}

/// The letters of one step.
struct Step {
    jobs: Vec<Job>,
    empty_letters: u64,
    /// The offset after its last letter.
    end_offset: i64,
    /// Whether it has ended at a letter of another topic or group.
    has_met_foreign: bool,
}

/// Reads the letters at these offsets. It stops early at a foreign letter, or after `BYTES_MAX`.
async fn read_step(
    reader: &Reader<'_>,
    offsets: std::ops::Range<i64>,
    origin: &Origin<'_>,
) -> Result<Step, Error> {
    /// A read stops once it has fetched more.
    const BYTES_MAX: usize = 8 << 20;

    let mut step = Step {
        jobs: Vec::new(),
        empty_letters: 0,
        end_offset: offsets.start,
        has_met_foreign: false,
    };
    let mut take = |letter: &Record<'_>| {
        // No offset is taken twice. A visitor cannot end the read, so it ignores all after a foreign letter.
        if letter.offset < step.end_offset || step.has_met_foreign {
            return;
        }
        if !origin.owns(letter) {
            step.end_offset = letter.offset;
            step.has_met_foreign = true;
            return;
        }

        step.end_offset = letter.offset + 1;
        match Job::of(letter, origin) {
            Some(job) => step.jobs.push(job),
            None => step.empty_letters += 1,
        }
    };
    let bytes = reader.read(offsets.clone(), BYTES_MAX, &mut take).await?;

    if step.has_met_foreign {
        return Ok(step);
    }
    // A complete read also covers the offsets without a record at its end. A read that was cut short before any letter
    // would be repeated for ever.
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

/// Writes the jobs to the queue's topic, and waits until all are acknowledged.
async fn send(producer: &Producer, queue: &Queue, jobs: &[Job]) -> Result<(), Error> {
    let not_written = |reason: &dyn std::fmt::Display| {
        Error::Obstacles(vec![format!(
            "a job was not sent back, and its letter is kept: {reason}"
        )])
    };

    // All jobs are queued before the first wait, so that they share batches.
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

impl<'a> Origin<'a> {
    async fn of(admin: &Admin, queue: &'a Queue) -> Result<Self, Error> {
        let topic = queue.find(admin).await?;
        let settings = own_settings(admin, ConfigResource::group(queue.name())).await?;
        let is_on = |name: &&str| {
            let value = settings.get(*name);
            value.is_some_and(|value| value.trim().eq_ignore_ascii_case("true"))
        };
        Ok(Self {
            name: queue.name(),
            partition_count: topic.partitions.len() as i32,
            copies_jobs: COPYING_SETTINGS.iter().any(is_on),
        })
    }

    /// The broker's headers follow the job's own, so only the last of each name counts.
    fn owns(&self, letter: &Record<'_>) -> bool {
        OWNER_HEADERS.iter().all(|name| {
            let header = letter.headers.filter(|header| header.key == *name).last();
            header.and_then(|header| header.value) == Some(self.name.as_bytes())
        })
    }
}

impl Job {
    /// `None` if the letter does not have its job.
    fn of(letter: &Record<'_>, origin: &Origin<'_>) -> Option<Self> {
        if is_incomplete_dead_letter(letter.headers) {
            return None;
        }

        let mut job = Self {
            partition: None,
            key: letter.key.map(<[u8]>::to_vec),
            value: letter.value.map(<[u8]>::to_vec),
            headers: Vec::new(),
        };
        for header in letter.headers {
            if header.key == PARTITION_HEADER {
                let index = header
                    .value
                    .and_then(|text| str::from_utf8(text).ok()?.parse().ok());
                job.partition = index.filter(|index| (0..origin.partition_count).contains(index));
            } else if !header.key.starts_with(ORIGIN_PREFIX) {
                job.headers.push(JobHeader {
                    key: header.key.to_vec(),
                    value: header.value.map(<[u8]>::to_vec),
                });
            }
        }

        // A group that neither copies nor keeps its records writes only where they were.
        let is_empty = job.key.is_none() && job.value.is_none() && job.headers.is_empty();
        (origin.copies_jobs || !is_empty).then_some(job)
    }
}
