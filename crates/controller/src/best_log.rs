//! Keeps damaged and short logs from leading, and collects the reports for `log_comparison`.
//!
//! Brokers report their logs in heartbeats. A damaged log lacks records in its middle, and a short one ends before
//! its committed offset. `Controller::may_lead` with `is_active` set asks only whether the replica's broker is
//! registered and its directory online.

use klamm_metadata::partition::{Partition, effective_min_isr};
use klamm_metadata::{MetadataRecord, Topic, TopicIdPartition};
use klamm_protocol::messages::BrokerHeartbeatRequest;
use klamm_protocol::messages::broker_heartbeat_request::KlammLog;

use crate::RECORDS_PER_DECISION_MAX;
use crate::brokers::BrokerEvent;
use crate::log_comparison::{Candidate, Comparison, LogStatus, compare};
use crate::log_reports::{BrokerLogs, id_of};
use crate::partition_change::{Logs, PartitionChange};
use crate::state::{Controller, Decision};

/// A partition without a leader, whose election waits for some of its replicas.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AwaitedLogs {
    /// The partition.
    pub partition: TopicIdPartition,
    /// The replicas that may have committed records which the available ones lack.
    pub broker_ids: Vec<i32>,
}

impl Controller {
    /// Returns the replicated partitions whose election waits.
    pub fn awaited_logs(&self) -> Vec<AwaitedLogs> {
        let awaited = |id| {
            let partition = self.image.topics.partition(id)?;
            if partition.replicas.len() == 1 {
                return None;
            }
            let broker_ids = self.awaited_brokers(id, partition);
            (!broker_ids.is_empty()).then_some(AwaitedLogs {
                partition: id,
                broker_ids,
            })
        };
        self.index.leaderless().iter().filter_map(awaited).collect()
    }

    fn awaited_brokers(&self, id: TopicIdPartition, partition: &Partition) -> Vec<i32> {
        let members = partition.isr.iter().chain(&partition.elr).copied();
        let complete: Vec<i32> = members
            .filter(|broker_id| !self.is_short(id, partition, *broker_id))
            .collect();
        if !complete.is_empty() && !partition.history.is_isr_unverified {
            return complete;
        }

        let may_lead = |broker| self.may_lead(partition, broker, self.is_active(broker));
        match self.compare(id, partition, &may_lead) {
            Some(comparison) if comparison.leader.is_some() || !comparison.awaited.is_empty() => {
                comparison.awaited
            }
            // There is no log to compare, so only the last leader could be elected.
            _ => last_leader(partition).into_iter().collect(),
        }
    }

    /// Moves leaders whose log is damaged to in-sync replicas whose log is not. The response says whether there may
    /// be more.
    pub fn move_leaders_off_damage(&self) -> Decision<bool> {
        let reported = self
            .log_reports
            .by_broker
            .iter()
            .flat_map(|(broker_id, report)| {
                let logs = report.logs.iter().flatten();
                logs.map(move |(id, _)| (*broker_id, *id))
            });

        let elections = reported.filter_map(|(broker_id, id)| {
            let topic = self.image.topics.by_id(id.topic_id)?;
            let partition = topic.partition(id.partition)?;
            if partition.leader != broker_id || !self.is_damaged(id, broker_id) {
                return None;
            }

            // A replica is unfit to lead if its broker reports bad health. The present leader is no successor,
            // which forces the election.
            let is_successor = |broker| {
                !self.is_damaged(id, broker)
                    && !self.is_short(id, partition, broker)
                    && !self.is_unfit_to_lead(partition, broker)
                    && self.may_lead(partition, broker, self.is_active(broker))
            };
            // Without a successor the election would leave the partition with no leader.
            partition.isr.iter().find(|broker| is_successor(**broker))?;
            // A negative leader in a record means no leader or no change, and neither is a move.
            self.with_rules(topic, &is_successor, |rules| {
                PartitionChange::of(partition, rules).record(id)
            })
            .filter(|record| record.leader >= 0)
        });
        self.at_most_one_step(elections)
    }

    /// Returns the records that take a broker's short logs out of their ISRs and eligible leaders.
    pub(crate) fn drop_short_logs(
        &self,
        request: &BrokerHeartbeatRequest,
    ) -> Vec<MetadataRecord<'static>> {
        let broker_id = request.broker_id;
        let counts_as_complete = |id: &TopicIdPartition| {
            self.image.topics.partition(*id).is_some_and(|partition| {
                let is_member =
                    partition.isr.contains(&broker_id) || partition.elr.contains(&broker_id);
                is_member
                    && partition.leader != broker_id
                    && self.is_short(*id, partition, broker_id)
            })
        };
        let short = request
            .klamm_logs
            .iter()
            .map(id_of)
            .filter(counts_as_complete);

        let mut records = Vec::new();
        let event = BrokerEvent::CrashedUnclean(broker_id);
        self.change_partitions(event, short.take(RECORDS_PER_DECISION_MAX), &mut records);
        records
    }

    /// Returns the elections that an active broker's heartbeat has made possible: by its reports, or
    /// by showing that the last leader reports nothing.
    pub(crate) fn elect_reported(
        &self,
        request: &BrokerHeartbeatRequest,
    ) -> Vec<MetadataRecord<'static>> {
        let broker_id = request.broker_id;
        let is_concerned = |id: &TopicIdPartition| {
            self.image.topics.partition(*id).is_some_and(|partition| {
                self.reported_log(*id, broker_id).is_some()
                    || last_leader(partition) == Some(broker_id)
            })
        };
        let leaderless = self.index.leaderless().iter().filter(is_concerned);

        let mut records = Vec::new();
        self.change_partitions(BrokerEvent::Returns(broker_id), leaderless, &mut records);
        records.truncate(RECORDS_PER_DECISION_MAX);
        records
    }

    /// Returns the latest heartbeat of the broker's present incarnation.
    fn logs_of(&self, broker_id: i32) -> Option<&BrokerLogs> {
        let report = self.log_reports.by_broker.get(&broker_id)?;
        let broker = self.image.cluster.broker(broker_id)?;
        (report.broker_epoch == broker.epoch).then_some(report)
    }

    fn reported_log(&self, id: TopicIdPartition, broker_id: i32) -> Option<&KlammLog> {
        self.logs_of(broker_id)?.logs.as_ref()?.get(&id)
    }

    /// Whether a replica's disk is gone for good, and another replica has had each of its committed records. A broker
    /// makes an empty log in place of a lost one only if that disk is no longer among its directories.
    fn is_given_up(&self, id: TopicIdPartition, partition: &Partition, broker_id: i32) -> bool {
        let is_empty = |log: &KlammLog| log.end_offset == 0;
        let commits_on_several = |topic: &Topic| {
            effective_min_isr(self.min_insync_replicas(topic), partition.replicas.len()) > 1
        };
        let topic = self.image.topics.by_id(id.topic_id);
        self.reported_log(id, broker_id).is_some_and(is_empty)
            && !self.may_lead(partition, broker_id, /* is_active */ true)
            && topic.is_some_and(|topic| commits_on_several(topic))
    }

    /// Whether the broker runs Apache Kafka, which reports no logs.
    fn cannot_report(&self, broker_id: i32) -> bool {
        self.logs_of(broker_id)
            .is_some_and(|report| report.logs.is_none())
    }

    fn log_status(
        &self,
        id: TopicIdPartition,
        partition: &Partition,
        broker_id: i32,
    ) -> LogStatus<'_> {
        let is_registered = self.image.cluster.broker(broker_id).is_some();
        if !is_registered || self.cannot_report(broker_id) {
            return LogStatus::Unobtainable;
        }
        if self.is_given_up(id, partition, broker_id) {
            return LogStatus::Lost;
        }
        if !self.may_lead(partition, broker_id, /* is_active */ true) {
            return LogStatus::Unreported;
        }

        // A log can grow under a leader, so a report must be of the present epoch without one.
        let is_current =
            |log: &&KlammLog| log.leader_epoch == partition.leader_epoch && !partition.has_leader();
        let report = self.reported_log(id, broker_id).filter(is_current);
        report.map_or(LogStatus::Unreported, LogStatus::Reported)
    }

    /// Whether a broker serves, or is starting.
    fn is_running(&self, broker_id: i32) -> bool {
        let broker = self.image.cluster.broker(broker_id);
        let session = self.heartbeats.get(broker_id);
        let is_starting = broker.is_some_and(|broker| !broker.in_controlled_shutdown)
            && session.is_some_and(|session| session.is_alive || session.is_new)
            && self.has_valid_session(broker_id, self.log_reports.now_ms);
        is_starting || self.is_active(broker_id)
    }
}

impl Logs for Controller {
    fn is_short(&self, id: TopicIdPartition, partition: &Partition, broker_id: i32) -> bool {
        // An only replica has the best copy, whatever it lacks.
        let ends_early = |log: &KlammLog| log.committed_offset > log.end_offset;
        partition.replicas.len() > 1
            && (self.reported_log(id, broker_id).is_some_and(ends_early)
                || self.is_given_up(id, partition, broker_id))
    }

    fn is_damaged(&self, id: TopicIdPartition, broker_id: i32) -> bool {
        self.reported_log(id, broker_id)
            .is_some_and(|log| log.is_damaged)
    }

    fn compare(
        &self,
        id: TopicIdPartition,
        partition: &Partition,
        may_lead: &dyn Fn(i32) -> bool,
    ) -> Option<Comparison> {
        let last_leader = last_leader(partition);
        if partition.replicas.len() == 1
            || last_leader.is_some_and(|broker_id| self.cannot_report(broker_id))
        {
            return None;
        }

        let candidate = |&broker_id: &i32| Candidate {
            broker_id,
            status: self.log_status(id, partition, broker_id),
            dropped: partition.history.dropped_replica(broker_id),
            is_last_leader: last_leader == Some(broker_id),
            is_online: self.may_lead(partition, broker_id, self.is_running(broker_id)),
            may_lead: may_lead(broker_id),
        };
        let candidates: Vec<_> = partition.replicas.iter().map(candidate).collect();
        Some(compare(&candidates))
    }
}

/// Returns the replica that Apache Kafka would wait for. Without eligible leader replicas, that is
/// the last member of the ISR.
fn last_leader(partition: &Partition) -> Option<i32> {
    let known = partition.isr.first().or(partition.last_known_elr.first());
    known.copied()
}
