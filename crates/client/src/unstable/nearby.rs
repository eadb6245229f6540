//! The choice between the leader and the replica in the client's rack, for tools that send each Fetch themselves.

use std::time::Duration;

use tokio::time::Instant;

use crate::{Admin, TopicPartition};

/// A broker to fetch from.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Replica {
    /// Its id.
    pub broker_id: i32,
    /// The client's rack if the broker is there. It is empty otherwise, which keeps a leader from redirecting the
    /// fetch to a follower.
    pub rack: String,
}

/// Prefers the nearby replica. A follower may lag or lack what its leader has, so the leader is read for a while after
/// any failure.
#[derive(Debug)]
pub struct ReplicaChoice {
    leader_time: Duration,
    failed_at: Option<Instant>,
}

impl ReplicaChoice {
    /// Returns a choice that reads the leader for `leader_time` after a failure.
    pub fn new(leader_time: Duration) -> Self {
        Self {
            leader_time,
            failed_at: None,
        }
    }

    /// Returns the broker to read now. `nearby` is the result of [`nearby_replica`].
    pub fn choose(&mut self, leader_id: i32, nearby: Option<Replica>) -> Replica {
        self.failed_at
            .take_if(|at| at.elapsed() >= self.leader_time);
        match nearby {
            Some(nearby) if self.failed_at.is_none() => nearby,
            _ => Replica {
                broker_id: leader_id,
                rack: String::new(),
            },
        }
    }

    /// Notes that a fetch, or a partition in it, has failed. Further failures do not extend the leader's time.
    pub fn failed(&mut self) {
        self.failed_at.get_or_insert_with(Instant::now);
    }

    /// Returns when the nearby replica is chosen again; `None` if it has not failed, or never will be.
    pub fn retry_at(&self) -> Option<Instant> {
        self.failed_at?.checked_add(self.leader_time)
    }
}

/// Returns an in-sync replica in the client's rack, by the client's latest metadata; the leader if it is there.
///
/// Brokers answer a consumer's Fetch from any replica. A follower learns of commits after its leader, so its high
/// watermark does not tell the partition's end.
pub fn nearby_replica(admin: &Admin, name: &TopicPartition) -> Option<Replica> {
    let rack = admin.cluster.config().rack()?;
    let metadata = admin.cluster.metadata();
    let partition = metadata.partition(&name.topic, name.partition)?;

    let is_here = |id: &i32| {
        metadata
            .brokers
            .get(id)
            .is_some_and(|broker| broker.rack.as_deref() == Some(rack))
    };
    let lowest_follower = || partition.isr.iter().copied().filter(is_here).min();
    let broker_id = partition.leader.filter(is_here).or_else(lowest_follower)?;
    Some(Replica {
        broker_id,
        rack: rack.to_owned(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failure_leads_to_the_leader_until_its_time_is_over() {
        let replica = |broker_id, rack: &str| Replica {
            broker_id,
            rack: rack.to_owned(),
        };
        let nearby = replica(2, "a");
        let leader = replica(1, "");
        for (leader_time, expected) in [(Duration::MAX, &leader), (Duration::ZERO, &nearby)] {
            let mut choice = ReplicaChoice::new(leader_time);
            assert_eq!(choice.choose(1, None), leader);
            assert_eq!(choice.choose(1, Some(nearby.clone())), nearby);
            choice.failed();
            assert_eq!(&choice.choose(1, Some(nearby.clone())), expected);
        }
    }
}
