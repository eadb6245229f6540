//! Truncates a topic to what it provably shares with its source, after saving the rest.
//!
//! The tail goes to the same partitions and offsets of the topic `NAME.diverged.EPOCH`, which keeps
//! it until an operator deletes that topic. Each step can be repeated after a crash.

use std::ops::Range;

use klamm_client::NewTopic;
use klamm_metadata::mirror_state::{MIRROR_STATE, MirrorRole};
use klamm_records::MirrorAction;

use super::Mirror;
use super::batches::{Run, resets};
use super::compare::{RemoteLog, common_end};
use super::error::{Context, Error};
use super::limits::FETCH_BYTES_MAX;
use super::offsets::Ends;
use super::plan::{Pair, Surveys};
use super::progress::Route;
use super::site::describe;
use super::site::{PartitionView, TopicView};

/// Leaves room for the suffix within the 249 characters of a topic's name.
const NAME_CHARS_MAX: usize = 228;

struct Tail {
    view: PartitionView,
    /// The offsets of the whole log.
    offsets: Range<i64>,
    common_end: i64,
}

impl Mirror {
    pub(super) async fn truncate(&self, surveys: &Surveys, pair: Pair<'_>) -> Result<(), Error> {
        let count = pair.copy.topic.partitions.len();
        if count > pair.source.topic.partitions.len() {
            let old = self.target.name();
            let new = self.source.name();
            return Err(Error::new(format!(
                "it has {count} partitions in {old}; add the missing ones in {new}"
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

    /// Also truncates a log without a tail: its followers may still have one from an interrupted attempt.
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
        let state = topic.as_peer(&self.target, &surveys.target, MirrorRole::Copy, 1);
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

        let (_, described) = self
            .target
            .admin
            .describe_topics([&name])
            .await
            .context(self.target.name())?
            .remove(0);
        let mut configs = describe(&self.target, None, &[&name], Some(&[MIRROR_STATE])).await?;
        let configs = configs
            .remove(&name)
            .ok_or_else(|| self.target.silent())??;
        let saved = TopicView::new(described.context(format!("topic {name}"))?, configs)?;

        let view = saved
            .partitions()
            .find(|view| view.name.partition == partition && saved.state.as_ref() == Some(&state));
        view.ok_or_else(|| {
            Error::new(format!(
                "the name {name} is needed for a diverged tail; delete that topic"
            ))
        })
    }

    async fn save(&self, tail: &RemoteLog<'_>, saved: &PartitionView) -> Result<(), Error> {
        let leader = self.target.leader_of(saved).await?;
        let mut end_offset = self
            .target
            .write(&leader, saved, MirrorAction::Probe)
            .await?
            .end;

        while end_offset < tail.offsets.end {
            let bytes = tail
                .site
                .read(
                    tail.leader,
                    tail.view,
                    end_offset.max(tail.offsets.start),
                    FETCH_BYTES_MAX,
                )
                .await?;
            let batches = Run::of(&bytes)?
                .ok_or_else(|| tail.site.silent())?
                .after(end_offset, &[]);
            let log_start_offset = if end_offset == 0 {
                tail.offsets.start
            } else {
                -1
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

        // An open transaction would hide all later records from `read_committed` consumers.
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
                    log_start_offset: -1,
                    batches,
                },
            )
            .await
            .map(drop)
    }
}

/// Whether a log has more than markers and empty batches.
pub(super) async fn has_records(log: &RemoteLog<'_>) -> Result<bool, Error> {
    let mut offset = log.offsets.start;
    while offset < log.offsets.end {
        let bytes = log
            .site
            .read(log.leader, log.view, offset, FETCH_BYTES_MAX)
            .await?;
        let run = Run::of(&bytes)?.ok_or_else(|| log.site.silent())?;
        if run.records > 0 {
            return Ok(true);
        }
        offset = run.end_offset;
    }
    Ok(false)
}
