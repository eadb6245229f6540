//! Truncates a topic to what it provably shares with its source, after saving the rest.
//!
//! The tail goes to the same partitions and offsets of the topic `NAME.diverged.EPOCH`, which keeps
//! it until an operator deletes that topic. Each step can be repeated after a crash.
//!
//! The topic is a *copy*: it is in the target cluster, and its *role*, a topic setting with an epoch, lets only the
//! mirror write to it. A `Probe` is an empty write that returns a log's offsets once all are committed. Every other
//! write names the log's `end_offset`, and is refused if that has moved.

use std::ops::Range;

use klamm_client::NewTopic;
use klamm_metadata::mirror_state::{MIRROR_STATE, MirrorRole};
use klamm_records::MirrorAction;

use crate::Mirror;
use crate::cluster::batches::{Run, resets};
use crate::cluster::compare::{RemoteLog, common_end};
use crate::cluster::site::describe;
use crate::cluster::site::{PartitionView, TopicView};
use crate::error::{Context, Error};
use crate::plan::{Pair, Surveys};
use crate::progress::Route;
use crate::sync::offsets::Ends;

/// Leaves room for the suffix within the 249 characters of a topic's name.
const NAME_CHARS_MAX: usize = 228;
/// The log start offset of an append that deletes no records.
const KEEP_LOG_START: i64 = -1;

struct Tail {
    view: PartitionView,
    /// The offsets of the whole log.
    offsets: Range<i64>,
    /// The offset after the last batch that both logs provably share; 0 if there is none.
    common_end: i64,
}

impl Mirror {
    /// Saves and removes the tail of each partition, and then lets copying resume.
    pub(crate) async fn truncate(&self, surveys: &Surveys, pair: Pair<'_>) -> Result<(), Error> {
        let count = pair.copy.topic.partitions.len();
        // A partition without a source could be neither compared nor removed.
        if count > pair.source.topic.partitions.len() {
            let old = self.target.name();
            let new = self.source.name();
            return Err(Error::new(format!(
                "the topic has {count} partitions in {old}, but fewer in {new}; add the missing partitions in {new}"
            )));
        }

        let mut tails = Vec::new();
        for route in pair.routes() {
            tails.push(
                self.find_tail(&route)
                    .await
                    .context(route.name().to_string())?,
            );
        }

        // Group offsets within a tail would skip the records that replace it. They are lowered first, since a
        // repetition after a crash would no longer find the tail.
        let cut = tails
            .iter()
            .filter(|tail| tail.common_end < tail.offsets.end);
        let ends: Ends = cut
            .map(|tail| (tail.view.name.clone(), (tail.view.clone(), tail.common_end)))
            .collect();
        if !ends.is_empty() {
            self.pull_back_offsets(&surveys.target.brokers, &ends)
                .await?;
        }

        for tail in tails {
            self.remove_tail(surveys, pair.copy, &tail)
                .await
                .context(tail.view.name.to_string())?;
        }
        self.set_role(surveys, pair, MirrorRole::Copy).await
    }

    async fn find_tail(&self, route: &Route) -> Result<Tail, Error> {
        let ours = self.target.leader_of(&route.copy).await?;
        let theirs = self.source.leader_of(&route.source).await?;
        let offsets = self
            .target
            .write(&ours, &route.copy, MirrorAction::Probe)
            .await?;
        let copy = RemoteLog {
            site: &self.target,
            leader: &ours,
            view: &route.copy,
            offsets,
        };

        // `ranges` has one answer for each partition: its offsets from the log start to the high watermark.
        let offsets = self
            .source
            .ranges(&theirs, std::slice::from_ref(&route.source))
            .await?
            .remove(0)?;
        let source = RemoteLog {
            site: &self.source,
            leader: &theirs,
            view: &route.source,
            offsets,
        };

        Ok(Tail {
            common_end: common_end(&source, &copy).await?,
            view: route.copy.clone(),
            offsets: copy.offsets,
        })
    }

    /// Saves a tail that has records, and truncates the log. It also truncates a log without a tail: its followers
    /// may still have one from an interrupted attempt.
    async fn remove_tail(
        &self,
        surveys: &Surveys,
        topic: &TopicView,
        tail: &Tail,
    ) -> Result<(), Error> {
        let Tail {
            view,
            offsets,
            common_end,
        } = tail;
        let leader = self.target.leader_of(view).await?;
        let log = RemoteLog {
            site: &self.target,
            leader: &leader,
            view,
            offsets: offsets.start.max(*common_end)..offsets.end,
        };

        let has_records = has_records(&log).await?;
        if has_records {
            let saved = self
                .partition_for_tail(surveys, topic, view.name.partition)
                .await?;
            self.save(&log, &saved).await?;
            let from = log.offsets.start;
            let to = offsets.end - 1;
            let site = self.target.name();
            tracing::warn!(
                "{}: offsets {from} to {to} of {} exist only in {site}; they are saved there in topic {}",
                self.flow,
                view.name,
                saved.name.topic
            );
        }

        // Compaction may have dropped shared records in favour of the tail's, so the whole log is
        // copied again.
        let offset = if has_records && topic.is_compacted() {
            0
        } else {
            *common_end
        };
        self.target
            .write(
                &leader,
                view,
                MirrorAction::Truncate {
                    end_offset: offsets.end,
                    offset,
                },
            )
            .await
            .map(drop)
    }

    /// Creates the topic for a diverged tail, unless it exists, and returns one of its partitions.
    async fn partition_for_tail(
        &self,
        surveys: &Surveys,
        topic: &TopicView,
        partition: i32,
    ) -> Result<PartitionView, Error> {
        let name = format!(
            "{:.NAME_CHARS_MAX$}.diverged.{}",
            topic.name(),
            topic.epoch()
        );
        // The new topic is a copy of `topic`, so it is read-only and takes batches with their own offsets.
        let first_epoch = 1;
        let state = topic.as_peer(&self.target, &surveys.target, MirrorRole::Copy, first_epoch);
        // The truncation is synced, so the saved records must be on the device before it.
        let kept = [
            ("flush.messages", "1"),
            ("cleanup.policy", "delete"),
            ("retention.ms", "-1"),
            ("retention.bytes", "-1"),
        ];
        let configs = kept
            .map(|(name, value)| (name.to_owned(), value.to_owned()))
            .into();

        // A principal that either cluster forbids to read the topic must not read its tail.
        for site in [&self.source, &self.target] {
            self.copy_denials(site, topic.name(), &name).await?;
        }
        self.create(
            NewTopic {
                name: name.clone(),
                configs,
                ..self.shaped_like(topic, &surveys.target)
            },
            &state,
            /* validate_only */ false,
        )
        .await?;

        // `create` accepts an existing topic. Its state tells whether it was made for this tail.
        let (_, described) = self
            .target
            .admin
            .describe_topics([&name])
            .await
            .context(self.target.name())?
            .remove(0);
        let any_broker = None;
        let mut configs =
            describe(&self.target, any_broker, &[&name], Some(&[MIRROR_STATE])).await?;
        let configs = configs
            .remove(&name)
            .ok_or_else(|| self.target.silent())??;
        let saved = TopicView::new(described.context(format!("topic {name}"))?, configs)?;

        let view = saved
            .partitions()
            .find(|view| view.name.partition == partition && saved.state.as_ref() == Some(&state));
        view.ok_or_else(|| {
            Error::new(format!(
                "the topic name {name} is needed to save diverged records; delete the existing topic"
            ))
        })
    }

    /// Copies `tail` to the same offsets of `saved`. It goes on where an earlier attempt has stopped.
    async fn save(&self, tail: &RemoteLog<'_>, saved: &PartitionView) -> Result<(), Error> {
        let leader = self.target.leader_of(saved).await?;
        let mut end_offset = self
            .target
            .write(&leader, saved, MirrorAction::Probe)
            .await?
            .end;

        let mut reader = tail.reader(end_offset.max(tail.offsets.start)..tail.offsets.end);
        while let Some(bytes) = tail.site.explain(reader.next_batches().await)? {
            // `after` fills a gap between `end_offset` and the first batch with empty batches.
            let batches = Run::of(bytes)?
                .ok_or_else(|| tail.site.silent())?
                .after(end_offset, /* transactions to abort */ &[]);
            // The first append makes the log start where the tail does.
            let log_start_offset = if end_offset == 0 {
                tail.offsets.start
            } else {
                KEEP_LOG_START
            };
            end_offset = self
                .target
                .write(
                    &leader,
                    saved,
                    MirrorAction::Append {
                        end_offset,
                        log_start_offset,
                        batches,
                    },
                )
                .await?
                .end;
        }

        // Each open transaction gets an abort marker, since it would hide all later records from `read_committed`
        // consumers.
        let batches = resets(
            end_offset,
            &self.target.open_producers(&leader, saved).await?,
        )
        .into();
        self.target
            .write(
                &leader,
                saved,
                MirrorAction::Append {
                    end_offset,
                    log_start_offset: KEEP_LOG_START,
                    batches,
                },
            )
            .await
            .map(drop)
    }
}

/// Whether a log has more than markers and empty batches.
pub(crate) async fn has_records(log: &RemoteLog<'_>) -> Result<bool, Error> {
    let mut reader = log.reader(log.offsets.clone());
    while let Some(bytes) = log.site.explain(reader.next_batches().await)? {
        if Run::of(bytes)?.is_some_and(|run| run.records > 0) {
            return Ok(true);
        }
    }
    Ok(false)
}
