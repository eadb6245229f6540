//! Turns a queue's dead letters into new jobs.
//!
//! A queue is a topic of jobs with a share group of workers. A letter is a record of its dead-letter topic.
//!
//! - A letter is deleted only after its job is in the queue again, unless the caller discards incomplete ones.
//! - A letter whose job the console or an interrupted run has written already is not written again.
//!
//! Futures are boxed and their functions not inlined, so that calling crates do not compile them again.

use std::collections::{BTreeMap, HashSet};
use std::ops::Range;

use klamm_backlog::dead_letters::{self, CopySearch, FoundCopy, LetterId, SearchBounds};
use klamm_backlog::error::all;
use klamm_backlog::topics::{Reader, find_topic};
use klamm_backlog::{Error, Operation};
use klamm_client::unstable::is_incomplete_dead_letter;
use klamm_client::{
    Admin, ConfigResource, Header, Producer, ProducerRecord, Record, TopicPartition,
};

use super::Queue;
use super::queue::own_settings;

/// Both have the queue's name in its own letters.
const OWNER_HEADERS: [&[u8]; 2] = [b"__dlq.errors.topic", b"__dlq.errors.group"];
/// With one of these settings, a group's letters have their jobs.
const COPYING_SETTINGS: [&str; 2] = [
    "klamm.share.dead.letters.lossless",
    "errors.deadletterqueue.copy.record.enable",
];
/// The offsets of the dead-letter topic that are sent back and then deleted in one step.
const STEP_OFFSETS: i64 = 500;
/// A step ends once it has fetched more.
const STEP_BYTES_MAX: usize = 8 << 20;

/// The options of sending dead letters back.
#[derive(Clone, Copy, Debug, Default)]
#[non_exhaustive]
pub struct Redrive {
    /// Whether letters that do not have their job are deleted. Otherwise they stop the redrive before it writes.
    pub discards_incomplete: bool,
    /// Whether the letters are only counted.
    pub is_dry_run: bool,
}

/// The outcome of sending dead letters back.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Returned {
    /// The jobs that are in the queue again.
    pub jobs: u64,
    /// The discarded letters that did not have their job, since it was deleted or too large.
    pub empty_letters: u64,
    /// The letters that had been sent back before, and were only deleted.
    pub sent_before: u64,
    /// Whether earlier redrives could not be looked for, because the user may not read the queue's topic.
    pub is_unchecked: bool,
}

/// What a record of the dead-letter topic is to a queue.
#[derive(Clone, Copy, PartialEq)]
enum LetterKind {
    Job,
    Incomplete,
    /// It belongs to another topic or group, and the queue's workers must not get it.
    Foreign,
}

/// What decides a letter's kind and its job's partition.
struct QueueShape<'a> {
    name: &'a str,
    partition_count: i32,
    copies_jobs: bool,
}

/// The letters of a queue, as they are before the first write.
#[derive(Default)]
struct Survey {
    jobs: Vec<LetterId>,
    incomplete: u64,
    /// The position of the first foreign letter. It and all later ones are not surveyed.
    foreign: Option<(TopicPartition, i64)>,
    /// The letters whose jobs are known to have been written again.
    sent: HashSet<LetterId>,
    is_unchecked: bool,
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

/// Runs a [`Redrive`] with the default options.
#[inline(never)]
pub fn return_dead_letters<'a>(
    producer: &'a Producer,
    queue: &'a Queue,
) -> Operation<'a, Returned> {
    Redrive::default().run(producer, queue)
}

impl Redrive {
    /// Writes the present dead letters to the queue as new jobs, and deletes them from their topic. It stops before a
    /// letter of another topic or group.
    #[inline(never)]
    pub fn run<'a>(self, producer: &'a Producer, queue: &'a Queue) -> Operation<'a, Returned> {
        Box::pin(async move {
            let admin = producer.admin();
            let shape = QueueShape::of(&admin, queue).await?;
            let Some(letters) = find_topic(&admin, &queue.dead_letters()).await? else {
                return Ok(Returned::default());
            };

            // The ends are those from now, so a job that fails again is not sent back twice.
            let readers = Reader::of_topic(&admin, &letters).await?;
            let survey = Survey::take(&admin, &readers, &shape).await?;
            if survey.incomplete > 0 && !self.discards_incomplete {
                return Err(Error::Obstacles(vec![format!(
                    "{} has dead-letter records without their job, because the original record was too large or \
                     already deleted (count: {}). Nothing was redriven. Inspect them with `klamm queue peek {} \
                     --dead`, and add --discard-incomplete to delete them",
                    letters.name, survey.incomplete, shape.name
                )]));
            }

            if !self.is_dry_run {
                for reader in &readers {
                    let foreign = survey
                        .foreign
                        .as_ref()
                        .filter(|(partition, _)| *partition == reader.partition);
                    let end = foreign.map_or(reader.end_offset, |(_, offset)| *offset);
                    redrive(
                        producer,
                        reader,
                        reader.start_offset..end,
                        &shape,
                        &survey.sent,
                    )
                    .await?;
                    if foreign.is_some() {
                        break;
                    }
                }
            }

            let returned = survey.outcome();
            match &survey.foreign {
                Some((partition, offset)) => Err(self.foreign_letter(partition, *offset, returned)),
                None => Ok(returned),
            }
        })
    }

    fn foreign_letter(self, partition: &TopicPartition, offset: i64, returned: Returned) -> Error {
        let TopicPartition { topic, partition } = partition;
        let found = format!(
            "offset {offset} of {topic}-{partition} is a dead-letter record of another topic or group"
        );
        Error::Obstacles(vec![if self.is_dry_run {
            format!(
                "{found}, so the command would stop there (jobs before it: {})",
                returned.jobs
            )
        } else {
            format!(
                "{found}, so it and all later records were kept (jobs redriven: {}). Handle it manually, remove it \
                 with `klamm topic delete-records {topic}:{partition} --before {} --execute`, and repeat the command",
                returned.jobs,
                offset + 1
            )
        }])
    }
}

impl Survey {
    async fn take(
        admin: &Admin,
        readers: &[Reader<'_>],
        shape: &QueueShape<'_>,
    ) -> Result<Self, Error> {
        let mut survey = Self::default();
        let mut search = CopySearch::default();
        for reader in readers {
            let mut note =
                |letter: &Record<'_>| survey.note(&reader.partition, letter, shape, &mut search);
            reader
                .read(
                    reader.start_offset..reader.end_offset,
                    usize::MAX,
                    &mut note,
                )
                .await?;
        }

        let sent = &mut survey.sent;
        let mut note = |letter: &LetterId, _: FoundCopy| {
            sent.insert(letter.clone());
        };
        survey.is_unchecked = !search.run(admin, SearchBounds::NONE, &mut note).await?;
        Ok(survey)
    }

    fn note(
        &mut self,
        partition: &TopicPartition,
        letter: &Record<'_>,
        shape: &QueueShape<'_>,
        search: &mut CopySearch,
    ) {
        // A job that has failed again proves its redrive, even if retention has deleted it from the queue.
        self.sent.extend(LetterId::of_copy(letter));
        if self.foreign.is_some() {
            return;
        }

        match shape.kind_of(letter) {
            LetterKind::Foreign => self.foreign = Some((partition.clone(), letter.offset)),
            LetterKind::Incomplete => self.incomplete += 1,
            LetterKind::Job => {
                let id = id_of(partition, letter);
                if let Some(origin) = dead_letters::origin(letter) {
                    search.add(id.clone(), &origin);
                }
                self.jobs.push(id);
            }
        }
    }

    fn outcome(&self) -> Returned {
        let sent_before = self.jobs.iter().filter(|id| self.sent.contains(id)).count();
        Returned {
            jobs: (self.jobs.len() - sent_before) as u64,
            empty_letters: self.incomplete,
            sent_before: sent_before as u64,
            is_unchecked: self.is_unchecked,
        }
    }
}

/// Sends the letters at these offsets back in steps, and deletes each step's letters once its jobs are acknowledged.
async fn redrive(
    producer: &Producer,
    reader: &Reader<'_>,
    mut offsets: Range<i64>,
    shape: &QueueShape<'_>,
    sent: &HashSet<LetterId>,
) -> Result<(), Error> {
    // This deletes nothing, but finds a missing permission to delete before any job is written.
    let admin = producer.admin();
    delete_before(&admin, reader, offsets.start).await?;

    while !offsets.is_empty() {
        let step = offsets.start..offsets.end.min(offsets.start + STEP_OFFSETS);
        let mut jobs = Vec::new();
        let mut read_to = step.start;
        let mut take = |letter: &Record<'_>| {
            read_to = letter.offset + 1;
            let id = id_of(&reader.partition, letter);
            if shape.kind_of(letter) == LetterKind::Job && !sent.contains(&id) {
                jobs.push(Job::of(letter, &id, shape));
            }
        };
        let bytes = reader.read(step.clone(), STEP_BYTES_MAX, &mut take).await?;

        // A complete read also covers the offsets without a record at its end. A read that was cut short before any
        // letter would be repeated for ever.
        if bytes <= STEP_BYTES_MAX {
            read_to = step.end;
        } else if read_to == step.start {
            let reason = format!(
                "the redrive cannot continue: reading {} from offset {read_to} reached the size limit before it \
                 returned any dead-letter record",
                reader.partition
            );
            return Err(Error::Obstacles(vec![reason]));
        }

        send(producer, shape.name, &jobs).await?;
        delete_before(&admin, reader, read_to).await?;
        offsets.start = read_to;
    }
    Ok(())
}

fn id_of(partition: &TopicPartition, letter: &Record<'_>) -> LetterId {
    LetterId::new(
        &partition.topic,
        partition.partition,
        letter.offset,
        letter.timestamp,
    )
}

async fn delete_before(admin: &Admin, reader: &Reader<'_>, offset: i64) -> Result<(), Error> {
    let before = BTreeMap::from([(reader.partition.clone(), Some(offset))]);
    all(admin.delete_records(&before).await?, ToString::to_string).map(drop)
}

/// Writes the jobs to the queue's topic, and waits until all are acknowledged.
async fn send(producer: &Producer, topic: &str, jobs: &[Job]) -> Result<(), Error> {
    let not_written = |reason: &dyn std::fmt::Display| {
        Error::Obstacles(vec![format!(
            "a job could not be redriven, so its dead-letter record was kept: {reason}"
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
            ..ProducerRecord::new(topic).headers(&headers)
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

impl<'a> QueueShape<'a> {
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

    fn kind_of(&self, letter: &Record<'_>) -> LetterKind {
        // The broker's headers follow the job's own, so only the last of each name counts.
        let is_own = OWNER_HEADERS.iter().all(|name| {
            let header = letter.headers.filter(|header| header.key == *name).last();
            header.and_then(|header| header.value) == Some(self.name.as_bytes())
        });
        // A group that neither copies nor keeps its records writes only where they were.
        let mut headers = letter.headers;
        let is_empty = letter.key.is_none()
            && letter.value.is_none()
            && headers.all(|header| dead_letters::is_context(&header));

        if !is_own {
            LetterKind::Foreign
        } else if is_incomplete_dead_letter(letter.headers) || is_empty && !self.copies_jobs {
            LetterKind::Incomplete
        } else {
            LetterKind::Job
        }
    }
}

impl Job {
    fn of(letter: &Record<'_>, id: &LetterId, shape: &QueueShape<'_>) -> Self {
        let partition = dead_letters::origin(letter).and_then(|origin| origin.partition);
        let headers = dead_letters::headers_of_copy(letter, id)
            .into_iter()
            .map(|header| JobHeader {
                key: header.key.to_vec(),
                value: header.value.map(<[u8]>::to_vec),
            });
        Self {
            partition: partition.filter(|index| (0..shape.partition_count).contains(index)),
            key: letter.key.map(<[u8]>::to_vec),
            value: letter.value.map(<[u8]>::to_vec),
            headers: headers.collect(),
        }
    }
}
