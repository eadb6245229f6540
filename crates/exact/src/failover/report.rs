//! What a fail-over would lose at this moment, read from the clusters.
//!
//! A *copy* is the topic in the target cluster that mirrors a topic of the source cluster. A `Pair` is a copy with
//! its source, and `Surveys` are the topics of both clusters. The mirror `owns` the target's topics whose *role*, a
//! topic setting, names its source. A role `is_mirrored` until a *promotion* has made the copy writable. A running
//! mirror *records* the source's ends on the target, for the case that the source is lost.

use std::collections::BTreeMap;
use std::ops::Range;

use futures_util::future::LocalBoxFuture;
use klamm_client::TopicPartition;
use klamm_client::unstable::RangeReader;
use klamm_metadata::mirror_progress::{RecordedProgress, SILENCE_MS_MAX};
use klamm_metadata::mirror_state::{MIRROR_STATE, MirrorRole};

use super::tail::has_records;
use crate::Mirror;
use crate::cluster::compare::RemoteLog;
use crate::cluster::groups::Group;
use crate::cluster::requests::Bound;
use crate::cluster::site::{Answers, PartitionView, TopicView, set};
use crate::error::Error;
use crate::plan::{Pair, Step, Surveys};
use crate::sync::shares::Gap;
use crate::{FlowStatus, GroupStatus, Skipped, TopicStatus};

/// The state of a group whose offsets are higher on the target than on the source.
pub const AHEAD: &str = "ahead on the target";
/// The state of a group that lacks offsets on the target.
pub(crate) const NOT_COPIED: &str = "not copied yet";

/// The state of a flow's copies.
#[derive(Debug, Default)]
pub struct Report {
    /// Topics, groups and problems.
    pub status: FlowStatus,
    /// The reason why the source cannot be reached. Its end offsets are then those that a mirror last saw.
    pub source_error: Option<String>,
    /// Whether the source was reached, and none of its mirrored topics takes writes.
    pub is_source_fenced: bool,
    /// The milliseconds since a running mirror last heard from the source. Without the source, this holds for the
    /// partition that it has not heard of for the longest time.
    pub silence_ms: Option<i64>,
    /// The end offsets of the copies. After a promotion, the offsets from there on hold other records.
    pub copy_ends: BTreeMap<TopicPartition, i64>,
    /// The offsets that the source has and the copies lack.
    pub missing: BTreeMap<TopicPartition, Range<i64>>,
    /// The transactions without a marker in the copies. A promotion aborts them.
    pub open_transactions: Vec<OpenTransaction>,
    /// The groups that have members in the source.
    pub active_groups: Vec<String>,
    /// For share groups, the finished records that no copying can keep from being delivered again, because the source
    /// only counts them.
    pub unavoidable_repeats: BTreeMap<String, i64>,
}

impl Report {
    /// Returns the problems of a promotion, except its warnings of groups that are [`AHEAD`].
    pub fn problems_except_groups_ahead(&self) -> Vec<String> {
        let warnings = self.warnings_of_groups_ahead();
        let mut problems = self.status.problems.clone();
        problems.retain(|problem| !warnings.contains(problem));
        problems
    }

    pub(crate) fn warnings_of_groups_ahead(&self) -> Vec<String> {
        let warning = |group: &GroupStatus| {
            format!(
                "group {} is {AHEAD}: its committed offsets are higher in the target cluster than in the source; \
                 unless it has really consumed those records in the target, reset its offsets before you start \
                 its consumers",
                group.group
            )
        };
        let groups = self.status.groups.iter();
        groups
            .filter(|group| group.state == AHEAD)
            .map(warning)
            .collect()
    }
}

/// A transaction that is open in one partition of a copy.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OpenTransaction {
    /// The partition.
    pub partition: TopicPartition,
    /// The producer's id in the source.
    pub producer_id: i64,
    /// The offset of its first record.
    pub first_offset: i64,
}

/// The offsets that a report is made from.
struct Readings {
    copy_ends: Answers<i64>,
    source_starts: Answers<i64>,
    source_ends: Answers<i64>,
    recorded: BTreeMap<TopicPartition, RecordedProgress>,
}

impl Mirror {
    /// Returns the state of the copies. It needs the target, but neither the source nor a running mirror.
    #[inline(never)]
    pub fn report(&self) -> LocalBoxFuture<'_, Result<Report, Error>> {
        Box::pin(async move {
            let mut report = self.assess(None).await?;
            let is_copying = report
                .status
                .topics
                .iter()
                .any(|topic| topic.state == MirrorRole::Copy.name());
            match (&report.source_error, report.silence_ms) {
                (Some(error), _) => report.status.problems.insert(0, error.clone()),
                (None, Some(silence_ms)) if is_copying && silence_ms > SILENCE_MS_MAX => {
                    let problem = format!(
                        "no mirror has fetched for {} s, at least for some partitions; start `klamm mirror --exact`, \
                     or if it is running, look for an unresponsive source broker",
                        silence_ms / 1000
                    );
                    report.status.problems.insert(0, problem);
                }
                _ => {}
            }
            Ok(report)
        })
    }

    /// Tries a promotion without changing anything, and returns the obstacles. Both controllers validate its
    /// changes to the settings, and the copies' leaders answer a probe, which is an empty write.
    // Boxing the future and not inlining the function keep the machine code small.
    #[inline(never)]
    pub fn rehearse(&self) -> LocalBoxFuture<'_, Result<Vec<String>, Error>> {
        Box::pin(async move {
            let (surveys, _) = self.reachable_surveys(None).await?;
            let mut outcomes = Vec::new();
            for copy in surveys
                .target
                .topics
                .values()
                .filter(|copy| self.owns(copy))
            {
                // Only a topic that is being copied is rehearsed, with the first role that a promotion gives it.
                let Some(state) = copy
                    .state
                    .as_ref()
                    .filter(|state| state.role == MirrorRole::Copy)
                else {
                    continue;
                };

                let change = set(MIRROR_STATE, state.then(MirrorRole::Promoting));
                outcomes.push(
                    self.target
                        .alter(copy.name(), vec![change], /* validate_only */ true)
                        .await,
                );
                if let Some(pair) = surveys.pair(copy).filter(|pair| pair.source.takes_writes()) {
                    outcomes.push(self.fence(&surveys, pair, /* validate_only */ true).await);
                }
                let views: Vec<_> = copy.partitions().collect();
                outcomes.push(self.target.probe_all(&views).await.map(drop));
            }

            Ok(outcomes
                .into_iter()
                .filter_map(Result::err)
                .map(|error| error.to_string())
                .collect())
        })
    }

    /// Builds the report. With a `source_error` it does not contact the source.
    pub(crate) async fn assess(&self, source_error: Option<&Error>) -> Result<Report, Error> {
        let (surveys, source_error) = self.reachable_surveys(source_error).await?;
        // A fenced topic in the target is no copy. It is the old side of a fail-over in the other direction.
        let owned: Vec<_> = surveys
            .target
            .topics
            .values()
            .filter(|copy| self.owns(copy) && copy.role() != Some(MirrorRole::Fenced))
            .collect();
        let mirrored = || {
            owned
                .iter()
                .filter(|copy| copy.role().is_some_and(MirrorRole::is_mirrored))
        };
        let copies: Vec<_> = mirrored().flat_map(|copy| copy.partitions()).collect();
        let sources: Vec<_> = mirrored()
            .filter_map(|copy| surveys.pair(copy))
            .flat_map(|pair| pair.source.partitions())
            .collect();

        let mut readings = Readings {
            source_starts: self.source.bounds(&sources, Bound::LogStart).await,
            source_ends: self.source.bounds(&sources, Bound::HighWatermark).await,
            copy_ends: self.target.bounds(&copies, Bound::HighWatermark).await,
            // If the record cannot be read, the report does without it.
            recorded: self.recorded_progress().await.unwrap_or_default(),
        };
        for view in sources
            .iter()
            .filter(|view| !surveys.source.topics[&view.name.topic].takes_writes())
        {
            self.overlook_late_markers(view, &mut readings).await;
        }

        let mut report = Report {
            status: FlowStatus {
                flow: self.flow.to_string(),
                is_exact: true,
                ..FlowStatus::default()
            },
            silence_ms: readings
                .seen_ms(source_error.is_none())
                .map(|seen_ms| self.now_ms().saturating_sub(seen_ms).max(0)),
            // A source that copies a third cluster, or has failed over to one, still has a writer there.
            is_source_fenced: source_error.is_none()
                && !owned
                    .iter()
                    .filter_map(|copy| {
                        Some(Pair {
                            source: surveys.source.topics.get(copy.name())?,
                            copy,
                        })
                    })
                    .any(|pair| pair.source.takes_writes() || pair.other_writer().is_some()),
            copy_ends: copies
                .iter()
                .filter_map(|copy| {
                    Some((copy.name.clone(), known(&readings.copy_ends, &copy.name)?))
                })
                .collect(),
            source_error,
            ..Report::default()
        };

        for copy in &owned {
            self.assess_topic(&surveys, copy, &readings, &mut report)
                .await;
        }
        self.list_skipped(&surveys, &mut report.status).await;
        let outcomes = [
            self.list_transactions(&copies, &readings, &mut report)
                .await,
            self.assess_groups(&surveys, &readings, &mut report).await,
        ];
        report.status.problems.extend(
            outcomes
                .into_iter()
                .filter_map(Result::err)
                .map(|error| error.to_string()),
        );
        Ok(report)
    }

    /// A fenced topic still gets the markers of transactions whose records it refused. They are no loss.
    async fn overlook_late_markers(&self, view: &PartitionView, readings: &mut Readings) {
        let Some(offsets) = readings.missing(&view.name) else {
            return;
        };
        let Ok(leader) = self.source.leader_of(view).await else {
            return;
        };

        let rest = RemoteLog {
            site: &self.source,
            leader: &leader,
            view,
            offsets,
        };
        if matches!(has_records(&rest).await, Ok(false)) {
            readings
                .source_ends
                .insert(view.name.clone(), Ok(rest.offsets.start));
        }
    }

    /// An unreachable source has no topics, and comes with its error.
    async fn reachable_surveys(
        &self,
        source_error: Option<&Error>,
    ) -> Result<(Surveys, Option<String>), Error> {
        let target = self.target.survey(&self.flow, None).await?;
        let source = match source_error {
            Some(error) => Err(error.clone()),
            None => self.source.survey(&self.flow, None).await,
        };
        let error = source.as_ref().err().map(ToString::to_string);
        Ok((
            Surveys {
                source: source.unwrap_or_default(),
                target,
            },
            error,
        ))
    }

    /// Adds a topic's row, its missing offsets and its problems to the report. A promoted topic has no lag.
    async fn assess_topic(
        &self,
        surveys: &Surveys,
        copy: &TopicView,
        readings: &Readings,
        report: &mut Report,
    ) {
        let name = copy.name();
        // There is no pair if the source cannot be reached, or no longer has the topic.
        let pair = surveys.pair(copy);
        let state = copy
            .role()
            .map(MirrorRole::name)
            .unwrap_or_default()
            .to_owned();
        let partitions = copy.topic.partitions.len();
        let mut row = TopicStatus {
            topic: name.to_owned(),
            remote_topic: name.to_owned(),
            partitions,
            state,
            lag_records: Some(0),
            lag_ms: Some(0),
        };

        if copy.role().is_some_and(MirrorRole::is_mirrored) {
            // The source may have partitions that the copy lacks so far.
            let views: Vec<_> = pair.map_or(copy, |pair| pair.source).partitions().collect();
            let missing: Vec<_> = views
                .iter()
                .map(|view| readings.missing(&view.name))
                .collect();
            // The sum is `None` if the lag of any partition is unknown.
            row.lag_records = missing
                .iter()
                .map(|range| range.as_ref().map(|range| range.end - range.start))
                .sum();
            let behind = views
                .iter()
                .zip(missing)
                .filter_map(|(view, range)| Some((view, range.filter(|range| !range.is_empty())?)));
            let behind: Vec<_> = behind.collect();

            // The age takes a fetch from the source, so only the partition that is furthest behind is read.
            row.lag_ms = match behind
                .iter()
                .max_by_key(|(_, range)| range.end - range.start)
            {
                _ if pair.is_none() => None,
                Some((view, range)) => self.age_ms(view, range.start).await,
                // No partition is known to be behind, so both lags are 0, or both are unknown.
                None => row.lag_records,
            };

            report.missing.extend(
                behind
                    .into_iter()
                    .map(|(view, range)| (view.name.clone(), range)),
            );
            // A compacted topic that has been behind for longer than `delete.retention.ms` may miss tombstones.
            if let Some((pair, ms)) = pair.zip(report.silence_ms)
                && row.lag_records != Some(0)
                && let Some(warning) = pair.source.outage_warning(ms)
            {
                report.status.problems.push(warning);
            }

            // Only the first partition with a problem is named for each topic.
            let has_source = report.source_error.is_none();
            report.status.problems.extend(
                views
                    .iter()
                    .find_map(|view| readings.problem(&view.name, has_source)),
            );
            if has_source && pair.is_none() {
                report.status.problems.push(format!(
                    "topic {name}: {} no longer has it; promote or delete the mirrored copy",
                    self.source.name()
                ));
            }
        } else if pair.is_some_and(|pair| pair.source.takes_writes()) {
            report.status.problems.push(format!(
                "topic {name} accepts writes in both clusters; a running `klamm mirror --exact` makes the former \
                 source read-only"
            ));
        }
        report.status.topics.push(row);
    }

    /// Returns the age of the source's batch at an offset.
    async fn age_ms(&self, view: &PartitionView, offset: i64) -> Option<i64> {
        let leader = self.source.leader_of(view).await.ok()?;
        let mut reader = RangeReader::new(&leader, view.fetch_from(offset), offset + 1);
        let timestamp = reader.peek().await.ok()??.max_timestamp();
        (timestamp >= 0).then(|| (self.now_ms() - timestamp).max(0))
    }

    /// Returns why the target's rules for topics would refuse the copies that it lacks.
    pub(crate) async fn refused_by_rules(&self) -> Result<Vec<String>, Error> {
        let (surveys, _) = self.reachable_surveys(None).await?;
        let mut reasons = Vec::new();
        for (_, step) in surveys.steps(/* is_enabled */ true) {
            if let Step::Create(source) = step {
                let outcome = self
                    .create_copy(&surveys, source, /* validate_only */ true)
                    .await;
                let refusal = outcome.err().filter(Error::is_policy_violation);
                reasons.extend(refusal.map(|refusal| refusal.to_string()));
            }
        }
        Ok(reasons)
    }

    /// Adds the topics that are not copied to `status`, each with its reason.
    async fn list_skipped(&self, surveys: &Surveys, status: &mut FlowStatus) {
        let mut skip = |name: &str, reason| {
            status.skipped.push(Skipped {
                kind: "topic",
                name: name.to_owned(),
                reason,
            })
        };

        for (name, reason) in &surveys.source.excluded {
            skip(name, reason.clone());
        }

        // The steps are those of an enabled flow, so that a disabled one lists the topics that it would copy.
        for (name, step) in surveys.steps(/* is_enabled */ true) {
            match step {
                Step::Refuse(reason) => skip(name, reason),
                Step::Create(_) if !self.flow.settings.is_enabled => {
                    skip(name, format!("{}.enabled is not true", self.flow))
                }
                Step::Create(source) => {
                    // A dry run tells whether the target refuses the copy, or no mirror has created it yet.
                    let refusal = self
                        .create_copy(surveys, source, /* validate_only */ true)
                        .await
                        .err();
                    skip(
                        name,
                        refusal.map_or_else(
                            || "has no copy yet".to_owned(),
                            |error| error.to_string(),
                        ),
                    );
                }
                _ => {}
            }
        }

        // Records that were truncated from a copy are saved in a topic whose role names the target itself.
        let is_tail = |topic: &&TopicView| {
            topic
                .state
                .as_ref()
                .is_some_and(|state| state.peer_cluster_id == surveys.target.cluster_id)
        };
        for tail in surveys.target.topics.values().filter(is_tail) {
            skip(
                tail.name(),
                format!(
                    "holds diverged records that only {} has; read it, then delete it",
                    self.target.name()
                ),
            );
        }
    }

    async fn list_transactions(
        &self,
        copies: &[PartitionView],
        readings: &Readings,
        report: &mut Report,
    ) -> Result<(), Error> {
        let stable = self.target.bounds(copies, Bound::LastStable).await;
        for view in copies.iter().filter(|view| {
            known(&stable, &view.name).is_none_or(|stable_offset| {
                Some(stable_offset) < known(&readings.copy_ends, &view.name)
            })
        }) {
            let open = self
                .target
                .open_producers(&self.target.leader_of(view).await?, view)
                .await?;
            report
                .open_transactions
                .extend(open.iter().map(|producer| OpenTransaction {
                    partition: view.name.clone(),
                    producer_id: producer.producer_id,
                    first_offset: producer.current_txn_start_offset,
                }));
        }
        Ok(())
    }

    /// Adds a row for each group that reads a copied topic.
    async fn assess_groups(
        &self,
        surveys: &Surveys,
        readings: &Readings,
        report: &mut Report,
    ) -> Result<(), Error> {
        let reads_copies = |group: &Group| {
            group
                .offsets
                .keys()
                .any(|name| readings.copy_ends.contains_key(name))
        };

        let sources = self
            .source
            .groups(&surveys.source.brokers, /* require_stable */ false)
            .await?;
        let on_target = self
            .target
            .groups(&surveys.target.brokers, /* require_stable */ false)
            .await?;
        let active = on_target.iter().filter(|group| group.has_members);
        let active: Vec<_> = active.map(|group| group.name.clone()).collect();
        let copies = on_target.into_iter().filter(reads_copies);
        let mut copies: BTreeMap<_, _> = copies.map(|group| (group.name.clone(), group)).collect();

        // A share group has no committed offsets, so only its gaps tell whether it reads a copied topic.
        for source in sources
            .into_iter()
            .filter(|group| group.is_share_group || reads_copies(group))
        {
            if let Some(reason) = self.flow.groups.refusal(&source.name) {
                report.status.skipped.push(Skipped {
                    kind: "group",
                    name: source.name,
                    reason,
                });
                continue;
            }

            let status = if source.is_share_group {
                let end_of = |name: &TopicPartition| known(&readings.copy_ends, name);
                // There is one gap, even of size 0, for each copied partition in which the group has a state.
                let gaps = self.share_gaps(&source.name, &end_of).await?;
                if gaps.is_empty() {
                    continue;
                }
                if let count @ 1.. = gaps.values().map(|gap| gap.repeated - gap.missing).sum() {
                    report
                        .unavoidable_repeats
                        .insert(source.name.clone(), count);
                }
                share_group_status(&source, &gaps, active.contains(&source.name))
            } else {
                readings.group_status(&source, copies.remove(&source.name).as_ref())
            };

            if source.has_members {
                report.active_groups.push(source.name.clone());
            }
            report.status.groups.push(status);
        }

        // Without the source there is nothing to compare with, so the target's groups are only listed.
        if report.source_error.is_some() {
            let rows = copies.into_keys().map(|group| GroupStatus {
                group,
                state: "as last copied".to_owned(),
                ..Default::default()
            });
            report.status.groups.extend(rows);
        }
        Ok(())
    }
}

impl Readings {
    /// Returns when a mirror last heard from the source. The recorded ends stand in for a source that is gone, so the
    /// time must then hold for all of them.
    fn seen_ms(&self, has_source: bool) -> Option<i64> {
        let latest_ms = self
            .recorded
            .values()
            .map(|recorded| recorded.seen_ms)
            .max();
        let without_problem = self
            .recorded
            .values()
            .filter(|recorded| recorded.problem.is_none());
        let shared_ms = without_problem.map(|recorded| recorded.seen_ms).max();
        let copied = self
            .recorded
            .iter()
            .filter(|(name, _)| self.copy_ends.contains_key(name));
        let oldest_ms = copied.filter_map(|(_, recorded)| {
            if recorded.problem.is_some() {
                Some(recorded.seen_ms)
            } else {
                shared_ms
            }
        });
        if has_source {
            latest_ms
        } else {
            oldest_ms.min().or(latest_ms)
        }
    }

    /// `None` if one of the ends is unknown.
    fn missing(&self, name: &TopicPartition) -> Option<Range<i64>> {
        let copied = self
            .copy_ends
            .get(name)
            .map_or(Some(0), |end| end.clone().ok())?;
        let start = copied.max(known(&self.source_starts, name).unwrap_or(0));
        let end = known(&self.source_ends, name).or(self
            .recorded
            .get(name)
            .map(|recorded| recorded.source_end_offset))?;
        Some(start..end.max(start))
    }

    fn problem(&self, name: &TopicPartition, has_source: bool) -> Option<String> {
        let failure =
            |answers: &Answers<i64>| answers.get(name)?.as_ref().err().map(ToString::to_string);
        let recorded = match self.recorded.get(name) {
            Some(recorded) if has_source => recorded.problem.clone(),
            _ => None,
        };
        failure(&self.copy_ends)
            .or(failure(&self.source_ends))
            .or(recorded)
            .map(|problem| format!("{name}: {problem}"))
    }

    /// Returns a group's row in a report. `copy` is the group of the same name on the target.
    fn group_status(&self, source: &Group, copy: Option<&Group>) -> GroupStatus {
        let mut repeated = 0;
        let mut is_ahead = false;
        let mut lacks_offsets = false;
        for (name, committed) in &source.offsets {
            // The partition is not copied, or its copy's end could not be read.
            let Some(end) = known(&self.copy_ends, name) else {
                continue;
            };
            let stored = copy
                .and_then(|group| group.offsets.get(name))
                .map(|stored| stored.offset);
            lacks_offsets |= stored.is_none();
            // The source was read before the target, so a group that is still committing may only seem ahead.
            is_ahead |= stored > Some(committed.offset) && !source.has_members;
            // After a fail-over the group would read these records again. Without an offset on the target they are
            // counted from the log start.
            repeated += (committed.offset.min(end)
                - stored.or(known(&self.source_starts, name)).unwrap_or(0))
            .max(0);
        }

        let state = if copy.is_some_and(|group| group.has_members) {
            "active on the target"
        } else if lacks_offsets {
            NOT_COPIED
        } else if is_ahead {
            AHEAD
        } else {
            "copied"
        };
        GroupStatus {
            group: source.name.clone(),
            repeated_records: Some(repeated),
            state: state.to_owned(),
            ..Default::default()
        }
    }
}

fn known(answers: &Answers<i64>, name: &TopicPartition) -> Option<i64> {
    answers.get(name)?.as_ref().ok().copied()
}

/// Returns a share group's row in a report.
fn share_group_status(
    source: &Group,
    gaps: &BTreeMap<TopicPartition, Gap>,
    is_active_on_target: bool,
) -> GroupStatus {
    let state = if is_active_on_target {
        "active on the target"
    } else if gaps.values().any(|gap| !gap.is_copied) {
        NOT_COPIED
    } else if !source.has_members && gaps.values().any(|gap| gap.is_ahead) {
        AHEAD
    } else {
        "copied"
    };
    GroupStatus {
        group: source.name.clone(),
        repeated_records: Some(gaps.values().map(|gap| gap.repeated).sum()),
        state: state.to_owned(),
        ..GroupStatus::default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_problem_is_kept_even_if_its_group_is_named_like_a_state() {
        let failure = format!("the offsets of group `{AHEAD}` cannot be copied");
        let mut report = Report::default();
        report.status.groups.push(GroupStatus {
            group: "billing".to_owned(),
            state: AHEAD.to_owned(),
            ..GroupStatus::default()
        });
        report.status.problems = report.warnings_of_groups_ahead();
        report.status.problems.push(failure.clone());

        assert_eq!(report.status.problems.len(), 2);
        assert_eq!(report.problems_except_groups_ahead(), [failure]);
    }
}
