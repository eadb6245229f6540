//! Keeps damaged and short logs from leading, and chooses a leader when no replica is known to be complete (KIP-966).
//!
//! Invariant: unless an unclean election is asked for, no log is elected while a replica that may have a better one
//! has not reported.
//!
//! Brokers report their logs in heartbeats. A damaged log lacks records in its middle, and a short one ends before
//! its committed offset. `Controller::may_lead` with `is_active` set asks only whether the replica's broker is
//! registered and its directory online.

use klamm_metadata::partition::Partition;
use klamm_metadata::{MetadataRecord, TopicIdPartition};
use klamm_protocol::messages::BrokerHeartbeatRequest;
use klamm_protocol::messages::broker_heartbeat_request::KlammLog;

use crate::RECORDS_PER_DECISION_MAX;
use crate::brokers::BrokerEvent;
use crate::log_reports::{BrokerLogs, LogReports, id_of};
use crate::partition_change::{BestLog, Logs, PartitionChange};
use crate::state::{Controller, Decision};

/// A broker that has come back from a crash so recently may have been in sync before it. The metadata forgets that,
/// so the broker is waited for even if it is gone again, or its directory is offline.
const RETURNED_MS: i64 = 300_000;

/// A new controller does not know which brokers have just come back, and after a crash of all nodes they come one by
/// one. It waits so long for a broker that it has not heard of.
const UNHEARD_MS: i64 = 60_000;

/// A partition without a leader whose logs cannot be compared yet.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AwaitedLogs {
    /// The partition.
    pub partition: TopicIdPartition,
    /// The replicas that may have a better log than those that have reported.
    pub broker_ids: Vec<i32>,
}

impl Controller {
    /// Returns the partitions whose election waits for further logs.
    pub fn awaited_logs(&self) -> Vec<AwaitedLogs> {
        let awaited = |id| {
            let partition = self.image.topics.partition(id)?;
            let is_unknown = partition.isr.is_empty()
                && partition.elr.is_empty()
                && partition.replicas.len() > 1;
            let may_lead = |broker| self.may_lead(partition, broker, self.is_active(broker));
            match is_unknown.then(|| self.best(id, partition, &may_lead))? {
                BestLog::Found { awaited, .. } if !awaited.is_empty() => Some(AwaitedLogs {
                    partition: id,
                    broker_ids: awaited,
                }),
                _ => None,
            }
        };
        self.index.leaderless().iter().filter_map(awaited).collect()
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

    /// Returns the elections that an active broker's reports have made possible.
    pub(crate) fn elect_reported(
        &self,
        request: &BrokerHeartbeatRequest,
    ) -> Vec<MetadataRecord<'static>> {
        let is_leaderless = |id: &TopicIdPartition| {
            let partition = self.image.topics.partition(*id);
            partition.is_some_and(|partition| !partition.has_leader())
        };
        let leaderless = request.klamm_logs.iter().map(id_of).filter(is_leaderless);

        let mut records = Vec::new();
        self.change_partitions(
            BrokerEvent::Returns(request.broker_id),
            leaderless,
            &mut records,
        );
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
        let topic = self.image.topics.by_id(id.topic_id);
        self.reported_log(id, broker_id).is_some_and(is_empty)
            && !self.may_lead(partition, broker_id, /* is_active */ true)
            && topic.is_some_and(|topic| self.effective_min_isr(topic) > 1)
    }

    /// Whether a replica without a usable report may have records that the best log so far lacks.
    fn may_be_better(&self, partition: &Partition, broker_id: i32) -> bool {
        // The others had left the ISR before the last leader did, unless they have crashed with it.
        if partition.last_known_elr.is_empty() || partition.last_known_elr.contains(&broker_id) {
            return true;
        }

        let LogReports {
            first_ms,
            now_ms,
            by_broker,
        } = &self.log_reports;
        let is_within =
            |since_ms: Option<i64>, span_ms| since_ms.is_some_and(|ms| now_ms - ms < span_ms);
        let has_returned = match (self.logs_of(broker_id), by_broker.get(&broker_id)) {
            (Some(report), _) => is_within(report.started_ms, RETURNED_MS),
            // It has registered again, and its first heartbeat is still to come.
            (None, Some(earlier)) => {
                self.has_contact(broker_id) || is_within(Some(earlier.heard_ms), RETURNED_MS)
            }
            (None, None) => is_within(*first_ms, UNHEARD_MS),
        };
        let is_running = self.is_active(broker_id) || self.has_contact(broker_id);
        has_returned || is_running && self.may_lead(partition, broker_id, /* is_active */ true)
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

    fn best(
        &self,
        id: TopicIdPartition,
        partition: &Partition,
        may_lead: &dyn Fn(i32) -> bool,
    ) -> BestLog {
        let reports_nothing = |broker_id: i32| {
            self.logs_of(broker_id)
                .is_some_and(|report| report.logs.is_none())
        };
        // Brokers of Apache Kafka and of older releases report no logs, so theirs cannot be compared.
        let is_foreign = |broker_id: &i32| may_lead(*broker_id) && reports_nothing(*broker_id);
        if partition.replicas.len() == 1 || partition.replicas.iter().any(is_foreign) {
            return BestLog::Unknown;
        }

        // A report counts only if it is of the present epoch without a leader, since a log can grow under a leader.
        // A replica whose directory is lost reports an empty new log, which does not count either.
        let log_of = |broker_id: i32| {
            let log = self.reported_log(id, broker_id)?;
            let is_current = log.leader_epoch == partition.leader_epoch && !partition.has_leader();
            (is_current && self.may_lead(partition, broker_id, /* is_active */ true)).then_some(log)
        };

        let mut best: Option<(i32, &KlammLog)> = None;
        for &broker_id in partition
            .replicas
            .iter()
            .filter(|broker_id| may_lead(**broker_id))
        {
            if let Some(log) = log_of(broker_id)
                && best.is_none_or(|(_, best)| is_better(log, best))
            {
                best = Some((broker_id, log));
            }
        }

        // If the best log lacks records that some replica knew as committed, any other replica may have them.
        let logs = partition
            .replicas
            .iter()
            .filter_map(|broker_id| log_of(*broker_id));
        let committed_offset = logs.map(|log| log.committed_offset).max();
        let lacks_records = best.is_some_and(|(_, best)| Some(best.end_offset) < committed_offset);
        // The committed offset of a lost log is unknown, so then too any other replica may have more records.
        let is_given_up = |broker_id: &i32| self.is_given_up(id, partition, *broker_id);
        let needs_all = lacks_records || partition.replicas.iter().any(is_given_up);
        let is_awaited = |broker_id: &i32| match log_of(*broker_id) {
            // A replica that may lead has been compared already.
            Some(log) => !may_lead(*broker_id) && best.is_none_or(|(_, best)| is_longer(log, best)),
            None if is_given_up(broker_id) => false,
            None => needs_all || self.may_be_better(partition, *broker_id),
        };

        BestLog::Found {
            leader: best.map(|(broker_id, _)| broker_id),
            awaited: partition
                .replicas
                .iter()
                .copied()
                .filter(is_awaited)
                .collect(),
        }
    }
}

/// Whether `log` has a later leader's records, or more of the same one's.
fn is_longer(log: &KlammLog, other: &KlammLog) -> bool {
    // A log whose records have all expired knows no epoch. One above the partition's own comes from damage.
    let knows_epoch = |log: &KlammLog| (0..=log.leader_epoch).contains(&log.last_epoch);
    if knows_epoch(log) && knows_epoch(other) {
        (log.last_epoch, log.end_offset) > (other.last_epoch, other.end_offset)
    } else {
        log.end_offset > other.end_offset
    }
}

fn is_better(log: &KlammLog, other: &KlammLog) -> bool {
    is_longer(log, other) || !is_longer(other, log) && other.is_damaged && !log.is_damaged
}
