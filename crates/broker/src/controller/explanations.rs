//! The active controller explains its decisions: one event for each, once it is committed.
//!
//! Changes of leaders and ISRs with the same cause are summed up for a second, since they come in many small
//! decisions.

use std::collections::{BTreeMap, VecDeque};
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use klamm_metadata::partition::{LeaderRecoveryState, NO_LEADER, NO_LEADER_CHANGE};
use klamm_metadata::{MetadataImage, MetadataRecord, TopicIdPartition};
use klamm_protocol::ApiKey;
use klamm_protocol::messages::PartitionChangeRecord;

use crate::events::{Event, EventKind};
use crate::limits::EVENT_SUM_MS;

/// The cause of a decision.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Cause {
    Request(ApiKey),
    Registration {
        broker_id: i32,
    },
    Heartbeat {
        broker_id: i32,
    },
    Stop {
        broker_id: i32,
    },
    Sick {
        broker_id: i32,
    },
    FailedDirectory {
        broker_id: i32,
    },
    /// Leaders propose their ISRs.
    Followers,
    Overdue {
        broker_id: i32,
    },
    Gone {
        broker_id: i32,
    },
    Unreachable {
        broker_id: i32,
    },
    Periodic,
    Upkeep,
}

/// Counters of the elections that this node has held.
#[derive(Debug, Default)]
pub(crate) struct ElectionCounts {
    pub(crate) all: AtomicU64,
    pub(crate) unclean: AtomicU64,
}

/// The decisions that are not told yet.
#[derive(Default)]
pub(super) struct Explanations {
    /// Each with the offset behind its records.
    uncommitted: VecDeque<(i64, Cause, Changes)>,
    /// Each with the time of its first part.
    sums: Vec<(i64, Cause, Changes)>,
}

/// The effects of some records.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Changes {
    /// A broker's id, and what it is now.
    broker: Option<(i32, &'static str)>,
    elected: Partitions,
    unclean: Partitions,
    leaderless: Partitions,
    /// By broker.
    left: BTreeMap<i32, Partitions>,
    joined: BTreeMap<i32, Partitions>,
}

/// A number of partitions, and the first of them.
#[derive(Debug, Default, PartialEq, Eq)]
struct Partitions {
    count: u64,
    first: Option<(Arc<str>, i32)>,
}

const FENCED: &str = "is fenced";

impl Explanations {
    pub(super) fn appended(&mut self, end_offset: i64, cause: Cause, changes: Changes) {
        if changes != Changes::default() {
            self.uncommitted.push_back((end_offset, cause, changes));
        }
    }

    /// Returns the events that are due.
    pub(super) fn due(
        &mut self,
        high_watermark: i64,
        now_ms: i64,
        counts: &ElectionCounts,
    ) -> Vec<Event> {
        let mut events = Vec::new();
        while let Some((_, cause, changes)) = self
            .uncommitted
            .pop_front_if(|(end_offset, ..)| *end_offset <= high_watermark)
        {
            counts
                .all
                .fetch_add(changes.elected.count + changes.unclean.count, Relaxed);
            counts.unclean.fetch_add(changes.unclean.count, Relaxed);
            if changes.broker.is_some() {
                // A change of a broker is told at once. The sums are older, so they go first.
                events.extend(self.take_sums());
                events.push(changes.event(cause));
            } else if let Some((_, _, sum)) =
                self.sums.iter_mut().find(|(_, known, _)| *known == cause)
            {
                sum.add(changes);
            } else {
                self.sums.push((now_ms, cause, changes));
            }
        }

        let ripe = self
            .sums
            .extract_if(.., |(since_ms, ..)| now_ms - *since_ms >= EVENT_SUM_MS);
        events.extend(ripe.map(|(_, cause, sum)| sum.event(cause)));
        events
    }

    /// The controller is no longer active. Returns the events that were being summed up.
    pub(super) fn end(&mut self) -> Vec<Event> {
        self.uncommitted.clear();
        self.take_sums()
    }

    fn take_sums(&mut self) -> Vec<Event> {
        self.sums
            .drain(..)
            .map(|(_, cause, sum)| sum.event(cause))
            .collect()
    }
}

impl Changes {
    /// `image` is the one that the records are about to change.
    pub(super) fn of(image: &MetadataImage, records: &[MetadataRecord<'_>]) -> Self {
        let mut changes = Self::default();
        for record in records {
            match record {
                MetadataRecord::PartitionChange(change) => changes.note(image, change),
                MetadataRecord::UnregisterBroker(record) => {
                    changes.broker = Some((record.broker_id, "is unregistered"))
                }
                MetadataRecord::BrokerRegistrationChange(change) => {
                    let state = match (change.fenced, change.in_controlled_shutdown) {
                        (1, _) => FENCED,
                        (-1, _) => "is unfenced",
                        (_, 1) => "is handing over leadership",
                        _ => continue,
                    };
                    changes.broker = Some((change.broker_id, state));
                }
                _ => {}
            }
        }
        changes
    }

    fn note(&mut self, image: &MetadataImage, change: &PartitionChangeRecord) {
        let id = TopicIdPartition {
            topic_id: change.topic_id,
            partition: change.partition_id,
        };
        // A partition that the image lacks has no earlier state to compare with.
        let Some((topic, before)) = image
            .topics
            .by_id(id.topic_id)
            .zip(image.topics.partition(id))
        else {
            return;
        };

        let one = || Partitions {
            count: 1,
            first: Some((topic.name.clone(), id.partition)),
        };
        match change.leader {
            leader if leader == NO_LEADER_CHANGE || leader == before.leader => {}
            NO_LEADER => self.leaderless.add(one()),
            _ if change.leader_recovery_state == LeaderRecoveryState::Recovering.code() => {
                self.unclean.add(one())
            }
            _ => self.elected.add(one()),
        }

        // A record has an ISR or replicas only if they change.
        let Some(isr) = &change.isr else { return };
        // A replica that a reassignment removes does not count as having left the ISR.
        let is_replica = |id: &&i32| {
            change
                .replicas
                .as_ref()
                .is_none_or(|replicas| replicas.contains(id))
        };
        for id in before
            .isr
            .iter()
            .filter(is_replica)
            .filter(|id| !isr.contains(id))
        {
            self.left.entry(*id).or_default().add(one());
        }
        for id in isr.iter().filter(|id| !before.isr.contains(id)) {
            self.joined.entry(*id).or_default().add(one());
        }
    }

    fn add(&mut self, other: Self) {
        self.elected.add(other.elected);
        self.unclean.add(other.unclean);
        self.leaderless.add(other.leaderless);

        for (id, more) in other.left {
            self.left.entry(id).or_default().add(more);
        }
        for (id, more) in other.joined {
            self.joined.entry(id).or_default().add(more);
        }
    }

    fn event(&self, cause: Cause) -> Event {
        // A heartbeat that asks for nothing fences its broker only at the end of a controlled shutdown.
        let cause = match cause {
            Cause::Heartbeat { broker_id } if self.broker == Some((broker_id, FENCED)) => {
                Cause::Stop { broker_id }
            }
            cause => cause,
        };

        let mut parts = Vec::from_iter(
            self.broker
                .map(|(id, state)| format!("broker {id} {state}")),
        );
        let elections = [
            (
                &self.unclean,
                "an unclean leader election (possible data loss) for",
            ),
            (&self.leaderless, "no leader for"),
            (&self.elected, "a new leader for"),
        ];
        parts.extend(
            elections
                .iter()
                .filter(|(partitions, _)| partitions.count > 0)
                .map(|(partitions, what)| format!("{what} {partitions}")),
        );

        let kind = match self.broker {
            Some(_) => EventKind::Broker,
            None if parts.is_empty() => EventKind::Isr,
            None => EventKind::Election,
        };
        parts.extend(
            self.left
                .iter()
                .map(|(id, partitions)| format!("broker {id} left the ISR of {partitions}")),
        );
        parts.extend(
            self.joined
                .iter()
                .map(|(id, partitions)| format!("broker {id} joined the ISR of {partitions}")),
        );

        // `appended` drops empty changes, so there is a first part.
        parts[0] = format!("{}, because {}", parts[0], self.reason(cause));
        let has_lost =
            self.broker.is_some_and(|(_, state)| state == FENCED) || !self.left.is_empty();
        let is_warning = self.unclean.count + self.leaderless.count > 0
            || has_lost && !matches!(cause, Cause::Stop { .. });

        let first_of_isr = self.left.keys().chain(self.joined.keys()).next().copied();
        let subject = self
            .broker
            .map(|(id, _)| id)
            .or(first_of_isr)
            .map_or(String::new(), |id| id.to_string());
        Event::new(kind, subject, &parts.join("; ")).warning_if(is_warning)
    }

    /// Returns the words after "because". The broker that the event is about is called "it".
    fn reason(&self, cause: Cause) -> String {
        let (broker_id, what) = match cause {
            Cause::Request(api) => return format!("of the request {api}"),
            Cause::Followers if self.left.is_empty() => {
                return "followers have caught up".to_owned();
            }
            Cause::Followers => {
                return "followers did not catch up within replica.lag.time.max.ms, or before a leadership handover"
                    .to_owned();
            }
            Cause::Periodic if self.unclean.count > 0 => {
                return "unclean.leader.election.enable allows it".to_owned();
            }
            Cause::Periodic => {
                return "preferred leaders are in sync again (auto.leader.rebalance.enable), or a broker is in maintenance".to_owned();
            }
            Cause::Upkeep => return "of routine controller maintenance".to_owned(),
            Cause::Registration { broker_id } => (broker_id, "has restarted"),
            Cause::Heartbeat { broker_id } => (broker_id, "is ready to serve"),
            Cause::Stop { broker_id } => (broker_id, "is stopping"),
            Cause::Sick { broker_id } => (
                broker_id,
                "is degraded and is stepping down as partition leader",
            ),
            Cause::FailedDirectory { broker_id } => (broker_id, "has an offline log directory"),
            Cause::Overdue { broker_id } => (
                broker_id,
                "sent no heartbeat within broker.session.timeout.ms",
            ),
            Cause::Gone { broker_id } => (broker_id, "refuses connections: its process has ended"),
            Cause::Unreachable { broker_id } => (
                broker_id,
                "is unresponsive and unreachable (klamm.cut.off.timeout.ms)",
            ),
        };
        if self.broker.is_some_and(|(id, _)| id == broker_id) {
            format!("it {what}")
        } else {
            format!("broker {broker_id} {what}")
        }
    }
}

impl Partitions {
    fn add(&mut self, other: Self) {
        self.count += other.count;
        self.first = self.first.take().or(other.first);
    }
}

impl fmt::Display for Partitions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (self.count, &self.first) {
            (1, Some((topic, index))) => write!(f, "{topic}-{index}"),
            (count, Some((topic, index))) => {
                write!(f, "{topic}-{index} and {} more", count - 1)
            }
            (_, None) => f.write_str("no partition"),
        }
    }
}

#[cfg(test)]
mod tests {
    use klamm_metadata::Provenance;
    use klamm_protocol::Uuid;
    use klamm_protocol::messages::{BrokerRegistrationChangeRecord, PartitionRecord, TopicRecord};

    use super::*;

    const TOPIC_ID: Uuid = Uuid([7; 16]);

    fn changes(records: &[MetadataRecord<'static>]) -> Changes {
        let partition = |partition_id| {
            let (replicas, isr) = (vec![1, 2], vec![1, 2]);
            let record = PartitionRecord {
                partition_id,
                topic_id: TOPIC_ID,
                replicas,
                isr,
                leader: 1,
                ..Default::default()
            };
            MetadataRecord::Partition(record)
        };
        let topic = MetadataRecord::Topic(TopicRecord {
            name: "t".into(),
            topic_id: TOPIC_ID,
        });
        let before = [topic, partition(0), partition(1)];
        Changes::of(
            &MetadataImage::default()
                .apply(&before, Provenance::default())
                .unwrap()
                .0,
            records,
        )
    }

    fn only(partition_id: i32, leader: i32) -> MetadataRecord<'static> {
        let (topic_id, isr) = (TOPIC_ID, Some(vec![leader]));
        MetadataRecord::PartitionChange(PartitionChangeRecord {
            partition_id,
            topic_id,
            isr,
            leader,
            ..Default::default()
        })
    }

    #[test]
    fn a_fencing_is_told_once_it_is_committed_and_shrunk_isrs_are_summed_up() {
        let (mut explanations, counts) = (Explanations::default(), ElectionCounts::default());
        let fence = BrokerRegistrationChangeRecord {
            broker_id: 1,
            fenced: 1,
            ..Default::default()
        };
        let fencing = changes(&[only(0, 2), MetadataRecord::BrokerRegistrationChange(fence)]);
        explanations.appended(10, Cause::Overdue { broker_id: 1 }, fencing);
        explanations.appended(11, Cause::Followers, changes(&[only(0, 1)]));
        explanations.appended(12, Cause::Followers, changes(&[only(1, 1)]));
        let mut due = |high_watermark, now_ms| {
            Vec::from_iter(
                explanations
                    .due(high_watermark, now_ms, &counts)
                    .into_iter()
                    .map(|event| event.text),
            )
        };
        assert_eq!(due(9, 0), [""; 0]);
        let fenced = "broker 1 is fenced, because it sent no heartbeat within broker.session.timeout.ms; \
                      a new leader for t-0; broker 1 left the ISR of t-0";
        assert_eq!(due(12, 0), [fenced]);
        let shrunk = "broker 2 left the ISR of t-0 and 1 more, because followers did not catch up within \
                      replica.lag.time.max.ms, or before a leadership handover";
        assert_eq!(due(12, EVENT_SUM_MS), [shrunk]);
        assert_eq!(counts.all.load(Relaxed), 1);
    }
}
