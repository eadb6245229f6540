//! The broker that a lane fetches from: the replica in the mirror's rack, or else the leader.
//!
//! A *lane* copies the partitions that have the same leaders. It works in *sessions*, each of which reads one
//! broker.

use std::future::pending;

use klamm_client::BrokerConnection;
use klamm_client::unstable::{Replica, ReplicaChoice};
use tokio::time::{Instant, sleep_until};

use super::spread::Spares;
use crate::cluster::site::Site;
use crate::limits::{FOLLOWER_GRACE, FOLLOWER_PAUSE, FOLLOWER_SESSION};

/// The choice of one lane, which outlasts its sessions.
pub(crate) struct Reader {
    nearby: Option<Replica>,
    choice: ReplicaChoice,
    /// The broker that was chosen last.
    chosen: Option<Replica>,
    /// The end of the present session, if it reads a follower.
    follower_until: Option<Instant>,
    /// The fetch session at the broker that was read last, or 0.
    pub(crate) session_id: i32,
    pub(crate) spares: Spares,
}

impl Reader {
    pub(crate) fn new(nearby: Option<Replica>) -> Self {
        Self {
            nearby,
            choice: ReplicaChoice::new(FOLLOWER_PAUSE),
            chosen: None,
            follower_until: None,
            session_id: 0,
            spares: Spares::new(),
        }
    }

    /// Returns the connection for the next session, and the rack to name in its fetches.
    pub(crate) async fn choose(
        &mut self,
        source: &Site,
        (leader_id, leader): (i32, &BrokerConnection),
    ) -> (BrokerConnection, String) {
        self.follower_until = None;
        let replica = self.choice.choose(leader_id, self.nearby.clone());
        // A fetch session is unknown to other brokers.
        if self.chosen.replace(replica.clone()).as_ref() != Some(&replica) {
            self.session_id = 0;
        }
        if replica.broker_id == leader_id {
            return (leader.clone(), replica.rack);
        }

        match source.admin.dedicated_connection(replica.broker_id).await {
            Ok(follower) => {
                // A follower's end may be outdated. The session is limited, since each new one asks the leader.
                self.follower_until = Some(Instant::now() + FOLLOWER_SESSION);
                (follower, replica.rack)
            }
            Err(error) => {
                tracing::info!(
                    "{}: reading from the leader in place of the nearest replica: {error}",
                    source.name()
                );
                self.failed();
                self.chosen = Some(self.choice.choose(leader_id, /* nearby */ None));
                self.session_id = 0;
                (leader.clone(), String::new())
            }
        }
    }

    /// Notes that a fetch, or a partition in it, has failed.
    pub(crate) fn failed(&mut self) {
        if self.nearby.is_some() {
            self.choice.failed();
        }
    }

    pub(crate) fn reads_follower(&self) -> bool {
        self.follower_until.is_some()
    }

    /// Waits until the follower's answer is overdue; never returns while the leader is read.
    pub(crate) async fn overdue(&self) {
        match self.follower_until {
            Some(until) => sleep_until(until.max(Instant::now()) + FOLLOWER_GRACE).await,
            None => pending().await,
        }
    }

    /// Returns when the session has to end, so that the follower is tried again or checked.
    pub(crate) fn session_end(&self) -> Option<Instant> {
        self.choice.retry_at().or(self.follower_until)
    }
}
