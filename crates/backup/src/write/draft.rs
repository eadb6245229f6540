//! Brings the topics of the next manifest in line with a survey: sans-IO.
//!
//! A survey is the cluster as a round finds it at its start. A manifest has a `Log` for each partition, with the
//! offsets that are copied so far. A `Cursor` extends that log during the round.

use std::collections::BTreeMap;

use super::cursor::{Cursor, Ids};
use super::lane::Task;
use super::survey::{Survey, SurveyedTopic};
use crate::Selection;
use crate::format::{Gap, Gone, Log, Manifest, Notice, TopicState};
use crate::life::Life;
use crate::limits::{NOTICES_MAX, REGROWTH_BYTES_MIN, SENTENCES_MAX};

/// How a round treats the logs that it finds.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Trust {
    /// This process has compared them with the cluster.
    Known,
    /// They come from the store.
    Stored,
    /// Everything is copied again.
    None,
}

impl Manifest {
    /// Returns a task for each partition, in the order in which they are copied. `watched` is the selection of
    /// the round before; a topic outside it has no history to miss.
    pub(super) fn adopt(
        &mut self,
        survey: Survey,
        ids: &Ids,
        trust: Trust,
        watched: Option<&Selection>,
    ) -> Vec<Task> {
        // The times of manifests must not fall, since a restore searches them by time.
        self.taken_ms = self.taken_ms.max(survey.taken_ms);

        let is_gone =
            |name: &String, id: &String| survey.topics.get(name).is_none_or(|now| now.id != *id);
        let gone = self
            .topics
            .iter()
            .filter(|(name, topic)| is_gone(name, &topic.id));
        for name in gone.map(|(name, _)| name.clone()).collect::<Vec<_>>() {
            self.remove_topic(&name, survey.topics.contains_key(&name));
        }

        let mut tasks = Vec::new();
        let mut classes = BTreeMap::new();
        for (name, surveyed) in survey.topics {
            let SurveyedTopic {
                id,
                state,
                is_copy,
                partitions,
            } = surveyed;
            let new = || TopicState {
                since_number: self.number,
                ..TopicState::default()
            };
            let mut earlier = self.topics.remove(&name).unwrap_or_else(new);
            let mut logs = std::mem::take(&mut earlier.partitions).into_iter();
            // A topic whose settings could not be read keeps its earlier ones.
            let mut topic = TopicState {
                id,
                since_number: earlier.since_number,
                ..state.unwrap_or(earlier)
            };

            let is_compacted = topic.is_compacted();
            // Topics with the same retention form a class, numbered from 1. Only partitions of one class share
            // objects.
            let count = classes.len() + 1;
            let class = *classes
                .entry(topic.setting("retention.ms").map(str::to_owned))
                .or_insert(count);
            // With `is_first`, a log start above 0 is no loss. That holds for a topic that was not selected before,
            // and for one that a restore or a mirror has created: it begins at the first offset that its source still
            // has.
            let is_unwatched = logs.len() == 0 && watched.is_none_or(|watched| !watched.has(&name));
            let is_first = is_unwatched || is_copy;

            for (led, offsets) in partitions {
                let mut cursor =
                    Cursor::new(led, logs.next(), ids, is_first, trust == Trust::Known);
                cursor.is_compacted = is_compacted;
                // The round copies up to the end of these offsets, or leaves the partition as it is.
                match offsets {
                    Ok(offsets) => cursor.aim(offsets, ids),
                    Err(error) => cursor.log.problem = Some(error.to_string()),
                }

                let is_stale =
                    trust == Trust::None || is_compacted && self.is_stale(&topic, &cursor.log);
                if is_stale && cursor.log.problem.is_none() {
                    // The partition is copied again from its start, into a new log.
                    cursor.begin_anew(ids);
                }

                topic.partitions.push(cursor.log.clone());
                // Compacted topics go first: they change even below the target.
                tasks.push(Task::new(cursor, if is_compacted { 0 } else { class }));
            }

            // A broker that is behind may not show the newest partitions.
            topic.partitions.extend(logs);
            self.topics.insert(name, topic);
        }

        tasks.sort_by_key(|task| task.class);
        tasks
    }

    /// Notes a gap if the cluster has come back without its disks. Call it before the survey is adopted.
    pub(super) fn check_life(&mut self, now: &Life, at_ms: i64) {
        let is_lost = !self.topics.is_empty() && !Life::of_manifest(self).goes_on_in(now);
        if is_lost && let Some((point, _)) = self.earlier_whole_point.or(self.earlier_point) {
            let text = format!(
                "the cluster has lost all its topics, but has kept its id; --point {point} restores them"
            );
            self.gaps.push(Gap {
                number: self.number,
                at_ms,
                text,
                is_total: true,
            });
        }

        self.metadata_offset = now.metadata_offset.unwrap_or(self.metadata_offset);
        self.own_topic_ids.clone_from(&now.own_topic_ids);
    }

    /// Whether the log of a compacted partition may miss tombstones, holds mostly records that are replaced, or
    /// has kept records that compaction has erased for as long as the policy allows.
    fn is_stale(&self, topic: &TopicState, log: &Log) -> bool {
        let Some(first_bytes) = log.first_bytes else {
            return false;
        };

        let kept_ms = topic
            .setting("delete.retention.ms")
            .and_then(|ms| ms.parse().ok())
            .unwrap_or(0);
        let may_miss_tombstones = log.end < log.target && self.taken_ms - log.copied_ms > kept_ms;
        may_miss_tombstones
            || log.bytes > 2 * first_bytes + REGROWTH_BYTES_MIN
            || log.bytes > 0
                && log
                    .began_ms
                    .is_some_and(|began_ms| self.is_erasure_due(began_ms))
    }

    /// Removes a topic, and notes the last restore point that has it. `is_made_again` says that a new topic takes its
    /// name in this manifest, so the offsets of groups under that name stay.
    pub(super) fn remove_topic(&mut self, name: &str, is_made_again: bool) {
        let Some(topic) = self.topics.remove(name) else {
            return;
        };

        if !is_made_again {
            for group in self.groups.values_mut() {
                group.remove_topic(name);
            }
        }

        let what = if is_made_again {
            "was deleted and recreated"
        } else {
            "has been deleted, or is no longer selected for backup"
        };
        // No point has a topic that was first seen after the last one.
        let Some((point, _)) = self
            .earlier_point
            .filter(|(point, _)| *point >= topic.since_number)
        else {
            return self.notice(format!("topic {name} {what}"));
        };

        let offsets = Some(topic.partitions.iter().map(|log| log.end - log.start).sum());
        self.notice(format!(
            "topic {name} {what}; restore points up to {point} still contain its earlier records"
        ));

        // Earlier topics of this name stay listed, up to a limit: a producer may have created the last one by
        // accident.
        self.gone.push(Gone {
            topic: name.to_owned(),
            point,
            at_ms: self.taken_ms,
            offsets,
        });
        let mut lives = self
            .gone
            .iter()
            .enumerate()
            .filter(|(_, gone)| gone.topic == name);
        if let Some((oldest, _)) = lives.nth_back(SENTENCES_MAX) {
            self.gone.remove(oldest);
        }
    }

    /// Takes the logs and the notices of the tasks.
    pub(super) fn record(&mut self, tasks: &mut [Task], ids: &Ids) {
        self.last_log_id = ids.get();
        for Task { cursor, .. } in tasks {
            if !cursor.has_work() && cursor.log.problem.is_none() {
                cursor.log.copied_ms = self.taken_ms;
                cursor.log.began_ms.get_or_insert(self.taken_ms);
                cursor.log.first_bytes.get_or_insert(cursor.log.bytes);
            }

            for text in cursor.notices.drain(..) {
                self.notice(text);
            }
            for text in cursor.gaps.drain(..) {
                self.gap(text);
            }
            if let Some(topic) = self.topics.get_mut(&*cursor.led.name.topic) {
                topic.partitions[cursor.led.name.partition as usize] = cursor.log.clone();
            }
        }
    }

    fn gap(&mut self, text: String) {
        tracing::warn!("{text}");
        self.gaps.push(Gap {
            number: self.number,
            at_ms: self.taken_ms,
            text,
            is_total: false,
        });
        if self.gaps.len() > NOTICES_MAX
            && let Some(oldest) = self.gaps.iter().position(|gap| !gap.is_total)
        {
            self.gaps.remove(oldest);
        }
    }

    fn notice(&mut self, text: String) {
        tracing::warn!("{text}");
        self.notices.push(Notice {
            number: self.number,
            at_ms: self.taken_ms,
            text,
        });
        self.notices
            .drain(..self.notices.len().saturating_sub(NOTICES_MAX));
    }
}
