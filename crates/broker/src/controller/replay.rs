//! Replays committed batches into the image, and publishes the images and the answers that waited for them.
//!
//! Many records are replayed on a helper thread, on a copy of the loader. Until that has ended, the driver's
//! loader and its list of later batches stay as they were, so together they always describe the whole log.

use std::sync::Arc;

use klamm_metadata::loader::{MetadataLoader, Published};
use klamm_metadata::log_batch::{BatchContents, LogBatch};
use klamm_metadata::{ApplyError, MetadataDelta, MetadataImage, Provenance};

use super::deletions::topic_events;
use super::driver::{Driver, DriverError};
use super::offload::{self, Job};
use super::publication::{Answer, Publication};
use super::status::Status;

/// Committed batches that are not in the loader's image yet.
struct Replay {
    loader: MetadataLoader,
    batches: Vec<Arc<LogBatch>>,
    high_watermark: i64,
    /// False until the first image is published. A node that replays its log after a start needs only the last one.
    keeps_images: bool,
    node_id: i32,
    status: Arc<Status>,
}

pub(super) struct ReplayResult {
    loader: MetadataLoader,
    batch_count: usize,
    images: Vec<Published>,
    high_watermark: i64,
}

pub(super) type ReplayJob = Job<Result<ReplayResult, ApplyError>>;

impl Replay {
    fn run(mut self) -> Result<ReplayResult, ApplyError> {
        let mut images = Vec::new();
        for batch in &self.batches {
            let before = self.loader.image().clone();
            if let Some(published) = apply(&mut self.loader, batch)? {
                let deletions = self.status.deletions();
                deletions.note(self.node_id, &before, &published);
                if self.keeps_images {
                    images.push(published);
                }
            }
        }
        Ok(ReplayResult {
            loader: self.loader,
            batch_count: self.batches.len(),
            images,
            high_watermark: self.high_watermark,
        })
    }
}

impl Driver {
    /// Acts on a new high watermark.
    pub(super) fn commit(&mut self, high_watermark: i64) -> Result<(), DriverError> {
        let activity = self.parts.status.activity();
        activity.committed(high_watermark, tokio::time::Instant::now());

        // Another thread publishes, and whoever sees a change must also find its event and its election count.
        self.explain();
        if self.replay.is_none() {
            self.start_replay(high_watermark)?;
        }

        let later = self.heartbeat_answers.split_off(&(high_watermark + 1));
        let due = std::mem::replace(&mut self.heartbeat_answers, later);
        due.into_values().flatten().for_each(|answer| answer());
        Ok(())
    }

    fn start_replay(&mut self, high_watermark: i64) -> Result<(), DriverError> {
        let committed = self
            .unapplied
            .iter()
            .take_while(|batch| batch.last_offset < high_watermark);
        let replay = Replay {
            loader: self.loader.clone(),
            batches: committed.cloned().collect(),
            high_watermark,
            keeps_images: self.has_published,
            node_id: self.parts.quorum.local().key.id,
            status: self.parts.status.clone(),
        };

        let record_count = replay.batches.iter().map(|batch| record_count(batch)).sum();
        if offload::is_large(&self.parts.environment, record_count) {
            self.replay = Some(Job::start(&self.parts.environment, move || replay.run()));
        } else {
            self.publish_replay(replay.run()?);
        }
        Ok(())
    }

    /// Takes the result of the running replay, and continues with the batches that were committed meanwhile.
    pub(super) fn on_replayed(&mut self, result: ReplayResult) -> Result<(), DriverError> {
        self.replay = None;
        self.publish_replay(result);
        self.start_replay(self.parts.quorum.high_watermark())
    }

    /// Waits until the loader's image has all committed batches.
    pub(super) async fn finish_replay(&mut self) -> Result<(), DriverError> {
        while let Some(job) = self.replay.take() {
            self.on_replayed(job.result.await??)?;
        }
        Ok(())
    }

    fn publish_replay(&mut self, result: ReplayResult) {
        if result.batch_count > 0 {
            self.loader = result.loader;
            self.unapplied.drain(..result.batch_count);
            self.parts.snapshots.note_commit();
            self.check_image();
        }

        for published in result.images {
            if self.parts.quorum.is_leader() {
                for event in topic_events(&published) {
                    self.parts.events.tell(self.timestamp_ms(), event);
                }
            }
            self.publish(published.image, Some(published.delta));
        }
        self.publish_first();

        // The answers follow the images in one queue. So a client that gets its answer finds the
        // change on this node.
        let later = self.answers.split_off(&(result.high_watermark + 1));
        let due = std::mem::replace(&mut self.answers, later);
        self.give(due.into_values().flatten().collect());
    }

    /// Publishes the first image once it has all records that are known to be committed. A node
    /// that was down for long must not act on old metadata.
    pub(super) fn publish_first(&mut self) {
        let committed = if self.parts.quorum.is_leader() {
            Some(self.parts.quorum.high_watermark())
        } else {
            self.heard_high_watermark
        };
        let image = self.loader.image();
        let is_caught_up =
            committed.is_some_and(|committed| image.provenance.last_offset + 1 >= committed);
        // A running replay keeps no deltas that could follow this image.
        if !self.has_published && is_caught_up && self.replay.is_none() {
            self.publish(image.clone(), None);
        }
    }

    pub(super) fn publish(&mut self, image: MetadataImage, delta: Option<MetadataDelta>) {
        self.has_published = true;
        // The publishing task may have been stopped before this one.
        let _ = self.publications.send(Publication {
            image: Some((Arc::new(image), delta)),
            answers: Vec::new(),
        });
    }

    /// Queues answers behind the images that were published before.
    fn give(&mut self, answers: Vec<Answer>) {
        if !answers.is_empty() {
            let _ = self.publications.send(Publication {
                image: None,
                answers,
            });
        }
    }

    /// Answers a heartbeat once the log end is committed. A broker that had to wait for this node's publisher would
    /// conclude that it has lost its cluster.
    pub(super) fn answer_heartbeat(&mut self, answer: Answer) {
        let end_offset = self.parts.quorum.log().end_offset;
        if self.parts.quorum.high_watermark() >= end_offset {
            answer()
        } else {
            self.heartbeat_answers
                .entry(end_offset)
                .or_default()
                .push(answer)
        }
    }

    /// Has `answer` called once everything before an offset is committed and published.
    pub(super) fn answer_at(&mut self, end_offset: i64, answer: Answer) {
        if self.replay.is_none() && self.parts.quorum.high_watermark() >= end_offset {
            self.give(vec![answer])
        } else {
            self.answers.entry(end_offset).or_default().push(answer)
        }
    }
}

pub(super) fn record_count(batch: &LogBatch) -> usize {
    (batch.last_offset + 1 - batch.base_offset) as usize
}

/// Replays a batch of the log. Returns `None` while an open transaction hides the result.
pub(crate) fn apply(
    loader: &mut MetadataLoader,
    batch: &LogBatch,
) -> Result<Option<Published>, ApplyError> {
    let provenance = Provenance {
        last_offset: batch.last_offset,
        last_epoch: batch.leader_epoch,
        last_timestamp_ms: batch.timestamp_ms,
    };
    let records = match &batch.contents {
        BatchContents::Metadata(records) => &records[..],
        BatchContents::Control(_) => &[],
    };
    loader.apply(records, provenance)
}
