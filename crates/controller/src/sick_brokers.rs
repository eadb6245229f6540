//! Decides what becomes of a sick broker, from the reports of all brokers.
//!
//! - Its leaders move first, and only to healthier replicas. So a fault that all brokers share moves nothing.
//! - A replica stays out of its ISR only while it takes no writes. A stale broker also leaves for the moment of
//!   its hand-over, because the new leaders would otherwise wait until it has heard of them.
//! - At most one broker is absent in these ways, and it is recalled as soon as a partition needs it.
//!
//! Invariant: no decision leaves a partition without a leader, or takes its ISR below `min.insync.replicas`.
//!
//! A broker reports the health of its node and of each directory: well, weak (such as a nearly full disk),
//! doubtful, ailing (serves badly) or failed (takes no writes). It is stale if it replays metadata late. A
//! hand-over moves its leaderships to other brokers.

use std::collections::BTreeMap;

use klamm_metadata::broker_modes::{MAINTENANCE, brokers_in};
use klamm_metadata::partition::{NO_LEADER, Partition, effective_min_isr};
use klamm_metadata::{MetadataRecord, Topic, TopicIdPartition};
use klamm_protocol::extensions::{ReportHealthRequest, ReportHealthResponse};
use klamm_protocol::messages::PartitionChangeRecord;

use crate::RECORDS_PER_DECISION_MAX;
use crate::health::{Absence, Health, Report};
use crate::partition_change::PartitionChange;
use crate::state::{Controller, Decision};

/// A broker's reports have no effect before the first is this old, so that those of a shared fault can all arrive.
/// A broker looks at its disks twice a second.
const SETTLE_MS: i64 = 700;
/// Nothing is urgent about a weak disk, and disks with the same records fill up at nearly the same time.
const WEAK_SETTLE_MS: i64 = 2000;
/// A broker that is falling sick says so sooner than this. One that stays doubtful for longer has recovered.
const DOUBT_MS_MAX: i64 = 4000;
/// A replica that still takes writes leaves only while so many other copies are in sync, if there are so many.
const SPARE_COPIES: usize = 2;

/// By partition: the followers that lack records which the leader has acknowledged with `acks=1`.
type LaggingReplicas<'r> = BTreeMap<TopicIdPartition, &'r [i32]>;

/// The answer to a broker's health.
enum Remedy {
    Nothing,
    /// Leaders move, and replicas may leave their ISRs.
    Changes(Vec<PartitionChangeRecord>),
    Fence,
}

impl Controller {
    /// Takes a broker's report, and does what it calls for. The broker first learns that a hand-over is due. It then
    /// stops acknowledging records that only it has, and says so in a later report.
    pub fn report_health(
        &mut self,
        now_ms: i64,
        request: &ReportHealthRequest,
    ) -> Decision<ReportHealthResponse> {
        let broker_id = request.broker_id;
        let is_fenced = match self.broker_of_epoch(broker_id, request.broker_epoch) {
            Ok(broker) => broker.fenced,
            Err(refusal) => {
                return Decision::nothing(ReportHealthResponse {
                    error_code: refusal.code,
                    ..Default::default()
                });
            }
        };

        let metadata_offset = self.image.provenance.last_offset;
        let mut response = ReportHealthResponse {
            is_fenced,
            metadata_offset,
            ..Default::default()
        };

        self.reports.forget_old(&self.image.cluster, now_ms);
        // No report is kept if the broker is well, or if a later one has overtaken this one.
        let Some(report) = self.reports.keep(request, now_ms) else {
            return Decision::nothing(response);
        };
        self.review_absence(broker_id, &report, is_fenced);
        response.has_stepped_down = report.has_stepped_down;

        let (records, leaves) = match self.remedy(broker_id, &report, &lagging(request)) {
            Remedy::Nothing => return Decision::nothing(response),
            _ if !request.is_prepared => {
                return Decision::nothing(ReportHealthResponse {
                    is_hand_over_due: true,
                    ..response
                });
            }
            Remedy::Changes(changes) => {
                // A record has an ISR only if it changes the ISR.
                let leaves = changes.iter().any(|change| change.isr.is_some());
                (
                    changes
                        .into_iter()
                        .map(MetadataRecord::PartitionChange)
                        .collect(),
                    leaves,
                )
            }
            Remedy::Fence => {
                response.is_fenced = true;
                (self.fence_overdue(broker_id).records, true)
            }
        };

        // This is the offset that the decision's last record will get.
        response.metadata_offset += records.len() as i64;
        if leaves && self.may_be_absent(broker_id) {
            self.reports.absence = Some(Absence {
                broker_id,
                offset: response.metadata_offset,
            });
        }

        self.reports
            .by_broker
            .entry(broker_id)
            .and_modify(|report| report.has_stepped_down = true);
        response.has_stepped_down = true;
        // More may be left than one decision holds.
        response.is_hand_over_due =
            !response.is_fenced && records.len() >= RECORDS_PER_DECISION_MAX;
        Decision::new(records, response)
    }

    /// Ends the broker's absence if it has recovered, or is fenced although a partition needs it.
    fn review_absence(&mut self, broker_id: i32, report: &Report, is_fenced: bool) {
        // A mere doubt about another broker recalls nobody, or each busy moment there would.
        let is_of_use =
            |partition: &Partition, other| self.replica_health(partition, other) < Health::Ailing;
        let is_recalled = || {
            if is_fenced {
                self.is_needed(broker_id, is_of_use)
            } else {
                report.worst() < Health::Failed
            }
        };
        if self.reports.is_absent(broker_id) && is_recalled() {
            self.reports.absence = None;
        }
    }

    /// Whether a fenced broker that has replayed the metadata up to `metadata_offset` stays fenced for its health.
    pub(crate) fn is_kept_fenced(&self, broker_id: i32, metadata_offset: i64) -> bool {
        let has_failed = self
            .reports
            .by_broker
            .get(&broker_id)
            .is_some_and(|report| report.node == Health::Failed);
        let absence = self
            .reports
            .absence
            .filter(|absence| absence.broker_id == broker_id);
        absence.is_some_and(|absence| has_failed || metadata_offset < absence.offset)
    }

    /// Returns the health of a broker's replica, as the broker has reported it.
    pub(crate) fn replica_health(&self, partition: &Partition, broker_id: i32) -> Health {
        self.reports
            .replica_health(&self.image.cluster, partition, broker_id)
    }

    /// Whether another broker than this one says that its disk or its threads are late. The disks may share a
    /// fault then.
    pub fn is_another_broker_late(&self, broker_id: i32) -> bool {
        self.reports
            .by_broker
            .iter()
            .any(|(id, report)| *id != broker_id && report.node >= Health::Doubtful)
    }

    fn may_be_absent(&self, broker_id: i32) -> bool {
        self.reports.absence.is_none() || self.reports.is_absent(broker_id)
    }

    fn remedy(&self, broker_id: i32, report: &Report, lagging: &LaggingReplicas<'_>) -> Remedy {
        // A fault that gets worse must not restart the wait, since clients are held up meanwhile. So it counts from
        // `first_ms`, the first report of anything worse than weak. A weak disk holds nobody up, and may just have
        // recovered from a shared fault, so it counts from `since_ms`, when it last became weak.
        let is_settled = match report.worst() {
            Health::Weak => report.heard_ms - report.since_ms >= WEAK_SETTLE_MS,
            _ => report.heard_ms - report.first_ms >= SETTLE_MS,
        };
        if !is_settled || !self.is_active(broker_id) {
            return Remedy::Nothing;
        }

        // Fencing takes a stale broker out of all ISRs at once. It could elect a lagging follower, though, which
        // `step_down` never does. It is fenced only once: it returns as a follower while still stale, and leads again
        // only where it is needed.
        let is_first_hand_over =
            report.is_stale && !report.has_stepped_down && self.index.has_leaderships(broker_id);
        // A failed node's workers hang, so lagging followers can no longer catch up, and waiting would only block its
        // clients. A node with just a failed disk still serves its followers.
        let wants_fence = report.node == Health::Failed || is_first_hand_over && lagging.is_empty();
        let is_healthier =
            |partition: &Partition, other| self.is_healthier(partition, other, broker_id);
        if wants_fence && self.may_be_absent(broker_id) && !self.is_needed(broker_id, is_healthier)
        {
            return Remedy::Fence;
        }

        // A failed replica also leaves the ISRs in which it follows. Any other steps down only where it leads.
        let concerned: Vec<_> = match report.worst() {
            Health::Failed => self.index.in_sync(broker_id).collect(),
            _ => self.index.led(broker_id).collect(),
        };
        let changes = concerned.into_iter().filter_map(|id| {
            self.step_down(
                broker_id,
                id,
                report.is_stale,
                lagging.get(&id).copied().unwrap_or_default(),
            )
        });
        let changes: Vec<_> = changes.take(RECORDS_PER_DECISION_MAX).collect();
        if changes.is_empty() {
            Remedy::Nothing
        } else {
            Remedy::Changes(changes)
        }
    }

    /// Returns the change by which one replica gives up its leadership, its place in the ISR, or both.
    fn step_down(
        &self,
        broker_id: i32,
        id: TopicIdPartition,
        is_stale: bool,
        lagging: &[i32],
    ) -> Option<PartitionChangeRecord> {
        let topic = self.image.topics.by_id(id.topic_id)?;
        let partition = topic.partition(id.partition)?;

        let leads = partition.leader == broker_id;
        let has_failed = self.replica_health(partition, broker_id) == Health::Failed;
        let must_leave = has_failed || is_stale && leads;
        let leaves = must_leave
            && self.may_be_absent(broker_id)
            && self.is_spared(topic, partition, broker_id);

        // A stale leader that stayed in the ISR would hold up its successor for longer than it
        // holds up its clients.
        let leader = if leads && (leaves || has_failed || !is_stale) {
            self.successor(partition, broker_id, lagging)?
        } else if leaves {
            partition.leader
        } else {
            return None;
        };

        // The election accepts only the chosen leader.
        self.with_rules(topic, &|candidate| candidate == leader, |rules| {
            let mut change = PartitionChange::of(partition, rules);
            change
                .isr
                .retain(|replica| !leaves || *replica != broker_id);
            // A change can complete a reassignment, which may remove the chosen leader.
            change
                .record(id)
                .filter(|record| record.leader != NO_LEADER)
        })
    }

    /// Returns the healthiest in-sync replica to which this one would give the leadership.
    fn successor(&self, partition: &Partition, broker_id: i32, lagging: &[i32]) -> Option<i32> {
        let has_failed = self.replica_health(partition, broker_id) == Health::Failed;
        // The controller would move the leadership out of maintenance again, and so back here.
        let is_willing =
            |other: &i32| has_failed || !brokers_in(&self.image, MAINTENANCE).contains(other);
        let complete = self
            .others(partition, broker_id)
            .filter(|other| !lagging.contains(other));
        let healthier = complete.filter(|other| self.is_healthier(partition, *other, broker_id));
        healthier
            .filter(is_willing)
            .min_by_key(|other| self.replica_health(partition, *other))
    }

    /// Whether a replica is too sick to take the leadership from the present leader.
    pub(crate) fn is_unfit_to_lead(&self, partition: &Partition, broker_id: i32) -> bool {
        // A slow disk looks well as soon as its load has left, so its broker stays doubtful for a while.
        let is_on_probation = self.replica_health(partition, broker_id) == Health::Doubtful
            && self
                .reports
                .by_broker
                .get(&broker_id)
                .is_some_and(|report| report.has_stepped_down);
        is_on_probation || self.successor(partition, broker_id, &[]).is_some()
    }

    /// Whether a replica that the leader proposes has to stay out of the ISR. An idle one would look caught up.
    pub(crate) fn is_kept_out(&self, topic: &Topic, partition: &Partition, broker_id: i32) -> bool {
        self.reports.is_absent(broker_id)
            && !partition.isr.contains(&broker_id)
            && self.replica_health(partition, broker_id) == Health::Failed
            && self.is_spared(topic, partition, broker_id)
    }

    /// Whether enough healthier replicas are in sync for this one to leave.
    fn is_spared(&self, topic: &Topic, partition: &Partition, broker_id: i32) -> bool {
        let healthier = self
            .others(partition, broker_id)
            .filter(|other| self.is_healthier(partition, *other, broker_id));
        healthier.count()
            >= self.others_wanted(self.min_insync_replicas(topic), partition, broker_id)
    }

    /// Whether some partition of the broker has too few other in-sync replicas for which `counts`
    /// holds.
    fn is_needed(&self, broker_id: i32, counts: impl Fn(&Partition, i32) -> bool) -> bool {
        self.image.topics.iter().any(|topic| {
            let min_insync_replicas = self.min_insync_replicas(topic);
            let mut hosted = topic
                .partitions()
                .filter(|(_, partition)| partition.replicas.contains(&broker_id));
            hosted.any(|(_, partition)| {
                let counted = self
                    .others(partition, broker_id)
                    .filter(|other| counts(partition, *other));
                counted.count() < self.others_wanted(min_insync_replicas, partition, broker_id)
            })
        })
    }

    /// Returns how many other replicas have to be in sync before this one is dispensable.
    fn others_wanted(
        &self,
        min_insync_replicas: i32,
        partition: &Partition,
        broker_id: i32,
    ) -> usize {
        let min_isr = effective_min_isr(min_insync_replicas, partition.replicas.len());
        match self.replica_health(partition, broker_id) {
            Health::Failed => min_isr,
            _ => min_isr.max(SPARE_COPIES.min(partition.replicas.len() - 1)),
        }
    }

    /// Returns the other in-sync replicas that could lead, in the order of preference.
    fn others<'a>(
        &'a self,
        partition: &'a Partition,
        broker_id: i32,
    ) -> impl Iterator<Item = i32> + 'a {
        partition.replicas.iter().copied().filter(move |&other| {
            other != broker_id
                && partition.isr.contains(&other)
                && self.may_lead(partition, other, self.is_active(other))
        })
    }

    /// Whether `other` would serve the partition better than the broker. One that is merely less sick does not, since
    /// one fault of all disks looks different from each node.
    fn is_healthier(&self, partition: &Partition, other: i32, broker_id: i32) -> bool {
        // The worst health of a broker with several disks does not tell since when one of them is doubtful.
        let has_recovered =
            |report: &Report| report.heard_ms - report.unchanged_since_ms >= DOUBT_MS_MAX;
        match (
            self.replica_health(partition, broker_id),
            self.replica_health(partition, other),
        ) {
            (Health::Well | Health::Doubtful, _) => false,
            (_, Health::Well) | (Health::Ailing | Health::Failed, Health::Weak) => true,
            (Health::Failed, Health::Doubtful) => self
                .reports
                .by_broker
                .get(&other)
                .is_some_and(has_recovered),
            _ => false,
        }
    }
}

fn lagging(request: &ReportHealthRequest) -> LaggingReplicas<'_> {
    let partitions = request.lagging.iter();
    partitions
        .map(|partition| {
            let id = TopicIdPartition {
                topic_id: partition.topic_id,
                partition: partition.partition_index,
            };
            (id, &partition.broker_ids[..])
        })
        .collect()
}
