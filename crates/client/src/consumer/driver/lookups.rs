//! The driver's look-ups of offsets: committed ones, those of a point in time, and partitions' ends.
//!
//! `positions` has the assigned partitions with their offsets. It blocks a partition from the start of its look-up
//! until it gets the answer or a time to retry. It ignores both if a seek has given the partition a new `version`.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use klamm_protocol::ErrorCode;

use super::{Driver, Event};
use crate::admin::{ListedOffset, Outcomes};
use crate::consumer::fetch::{FetchFailure, fetch_failure};
use crate::consumer::positions::{CommittedLookup, EndCheck, Lookup};
use crate::consumer::{ConsumeError, commit, ends};
use crate::group::offsets::{FetchedOffsets, OffsetsError};
use crate::{Admin, AdminError, RequestError, TopicPartition};

impl Driver {
    pub(super) fn look_up_committed(&mut self, now: i64) {
        let Some(group) = self.shared.config.group_id.clone() else {
            return;
        };
        let asked = self.shared.state.lock().take_committed_lookups(now);
        if asked.is_empty() {
            return;
        }

        let shared = Arc::clone(&self.shared);
        self.events.spawn(async move {
            let partitions: Vec<TopicPartition> = asked
                .iter()
                .map(|lookup| lookup.partition.clone())
                .collect();
            let result = commit::committed(&shared, &group, &partitions).await;
            Event::Committed { asked, result }
        });
    }

    /// Starts partitions at the committed offsets that were fetched, or schedules another look-up.
    pub(super) fn committed(
        &mut self,
        asked: &[CommittedLookup],
        result: Result<FetchedOffsets, OffsetsError>,
        now: i64,
    ) {
        // Every failure is retried below. The application also hears of those that a retry will not fix, such as a
        // missing right, which OffsetFetch or already FindCoordinator may report.
        match &result {
            Err(
                OffsetsError::Refused(code @ ErrorCode::GROUP_AUTHORIZATION_FAILED)
                | OffsetsError::Request(RequestError::Refused {
                    code: code @ ErrorCode::GROUP_AUTHORIZATION_FAILED,
                    ..
                }),
            ) => {
                let group = self.shared.config.group_id.clone().unwrap_or_default();
                self.shared
                    .report_lasting(ConsumeError::Group { group, code: *code });
            }
            Err(OffsetsError::Request(error)) => self.shared.note_failure(error),
            _ => {}
        }

        let mut state = self.shared.state.lock();
        // A partition is stuck if it has no committed offset and `auto.offset.reset` is `none`.
        let stuck = match result {
            Ok(FetchedOffsets { offsets, topic_ids }) => {
                // The ids show later whether a topic was deleted and created again since.
                state.positions.note_committed_in(asked, &topic_ids);
                state.positions.committed(asked, &offsets, now)
            }
            Err(error) => {
                tracing::debug!(%error, "could not fetch committed offsets");
                // The look-up has had its own retries, so the longest backoff follows.
                let at = now + self.shared.config.client.retry_backoff_max_ms as i64;
                for lookup in asked {
                    state.positions.retry(&lookup.partition, lookup.version, at);
                }
                Vec::new()
            }
        };
        drop(state);

        for partition in stuck {
            self.report(ConsumeError::NoOffset { partition });
        }
    }

    pub(super) fn look_up_offsets(&mut self, now: i64) {
        let lookups = self.shared.state.lock().positions.take_lookups(now);
        if lookups.is_empty() {
            return;
        }

        let admin = Admin::over(Arc::clone(&self.shared.cluster));
        let isolation_level = self.shared.config.isolation_level;
        self.events.spawn(async move {
            let specs = lookups
                .iter()
                .map(|lookup| (lookup.partition.clone(), lookup.spec))
                .collect();
            let result = admin.list_offsets(&specs, isolation_level).await;
            Event::Listed { lookups, result }
        });
    }

    /// Starts partitions at the offsets that ListOffsets has found, or schedules another look-up.
    pub(super) fn listed(
        &mut self,
        lookups: &[Lookup],
        result: Result<Outcomes<TopicPartition, ListedOffset>, AdminError>,
        now: i64,
    ) {
        let retry_at = now + self.shared.config.client.retry_backoff_max_ms as i64;
        // A failure of the whole call leaves all partitions without an outcome, so all are retried below.
        let outcomes = result.unwrap_or_else(|error| {
            match &error {
                AdminError::Request(error) => self.shared.note_failure(error),
                AdminError::Refused { .. } => tracing::debug!(%error, "could not list offsets"),
            }
            Vec::new()
        });
        let outcomes: HashMap<TopicPartition, _> = outcomes.into_iter().collect();

        for lookup in lookups {
            let mut state = self.shared.state.lock();
            match outcomes.get(&lookup.partition) {
                Some(Ok(listed)) => state.positions.found(lookup, listed),
                Some(Err(refusal)) if fetch_failure(refusal.code) == FetchFailure::Fatal => {
                    // The partition stays blocked until a seek. `report` takes the lock itself.
                    drop(state);
                    let partition = lookup.partition.clone();
                    let code = refusal.code;
                    self.report(ConsumeError::Partition { partition, code });
                }
                _ => {
                    state
                        .positions
                        .retry(&lookup.partition, lookup.version, retry_at);
                    self.wants_refresh = true;
                }
            }
        }
    }

    /// Asks the leaders to confirm the ends that are due. Each leader gets its own request, so one
    /// that is silent delays only its own partitions.
    pub(super) fn check_ends(&mut self, now: i64) {
        let checks = self.shared.state.lock().positions.take_end_checks(now);
        let mut by_leader: BTreeMap<Option<i32>, Vec<EndCheck>> = BTreeMap::new();
        for check in checks {
            let leader = self
                .shared
                .cluster
                .metadata()
                .leader(&check.partition.topic, check.partition.partition);
            by_leader.entry(leader).or_default().push(check);
        }

        for (leader, checks) in by_leader {
            let shared = Arc::clone(&self.shared);
            self.events.spawn(async move {
                let partitions = Vec::from_iter(checks.iter().map(|check| check.partition.clone()));
                let level = shared.config.isolation_level;
                let listed = match leader {
                    Some(leader) => ends::list(&shared, leader, &partitions, level).await,
                    None => Ok(HashMap::new()),
                };
                let listed = listed
                    .inspect_err(|error| tracing::debug!(%error, "could not list end offsets"));
                Event::EndsListed {
                    checks,
                    ends: listed.unwrap_or_default(),
                }
            });
        }
    }

    pub(super) fn ends_listed(
        &mut self,
        checks: &[EndCheck],
        ends: &HashMap<TopicPartition, i64>,
        now: i64,
    ) {
        self.wants_refresh |= checks
            .iter()
            .any(|check| !ends.contains_key(&check.partition));

        let mut state = self.shared.state.lock();
        for check in checks {
            state.positions.end_checked(
                check,
                ends.get(&check.partition).copied(),
                self.retry_at(now),
            );
        }
        drop(state);
        self.shared.ready.notify_waiters();
    }
}
