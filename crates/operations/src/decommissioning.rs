//! Takes a broker out of its cluster from start to end: drains it, waits until its process has stopped while it holds
//! nothing, and unregisters it.
//!
//! The state is in the cluster alone, so a caller that was interrupted begins again.
//!
//! Public futures are boxed and never inlined, so that their machine code exists only once.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures_util::future::BoxFuture;
use klamm_backlog::{Error, Operation};
use klamm_client::{Admin, AdminError, RequestError, Uuid};
use tokio::time::sleep;

use crate::balance::drain::{self, Drain, Remainder};
use crate::balance::maintenance;
use crate::moves::decommission::{is_serving, unregister};
use crate::stopping::{Harm, Others};

/// The time between two looks at whether the broker has stopped.
const LOOK: Duration = Duration::from_millis(500);

/// The decommissioning of one broker.
#[derive(Clone, Copy)]
pub struct Decommissioning<'a> {
    admin: &'a Admin,
    broker: i32,
}

/// How far a decommissioning is.
#[derive(Debug)]
#[non_exhaustive]
pub enum Progress<'a> {
    /// The balancer and other drains may still give the broker replicas, for this reason.
    NotAnnounced(&'a Error),
    /// The broker still holds this. It is reported at each look.
    Remaining(&'a Remainder),
    /// The broker holds nothing.
    Emptied,
    /// The broker's process is to be stopped now. It is reported at each look.
    MayStop,
    /// The broker's process must not be stopped yet. It is reported at each look.
    MustRun(&'a Objection),
    /// The broker has got replicas again, such as those of a new topic, and is emptied once more.
    Refilled,
    /// The broker is unregistered, but still counts as draining, for this reason.
    StillDraining(&'a Error),
    /// The broker is unregistered, but may still count as in maintenance, for this reason.
    MaybeInMaintenance(&'a Error),
    /// The broker is unregistered, but its node is still a voter of the metadata quorum.
    StillVoter,
}

/// Why the process of an empty broker must not end yet.
#[derive(Debug)]
#[non_exhaustive]
pub struct Objection {
    /// The reason, as a sentence.
    pub reason: String,
    /// The quorum that would have no majority without the node. `None` if the quorum could not be asked, or
    /// has no leader.
    pub quorum: Option<NeedyQuorum>,
}

/// A metadata quorum that cannot do without one of its voters.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct NeedyQuorum {
    /// The number of its voters.
    pub voters: usize,
    /// Whether a voter can be removed from it.
    pub is_dynamic: bool,
}

type Watcher<'a> = &'a mut (dyn FnMut(Progress<'_>) + Send);

impl<'a> Decommissioning<'a> {
    /// Returns the decommissioning of this broker. It asks and changes nothing yet.
    pub fn new(admin: &'a Admin, broker: i32) -> Self {
        Self { admin, broker }
    }

    /// Keeps the broker after all. Replicas that have left it stay where they are.
    #[inline(never)]
    pub fn cancel(self) -> Operation<'a, ()> {
        Box::pin(async move {
            let was_draining = drain::end(self.admin, self.broker).await?;

            // Kafka before 4.0 refuses to list the brokers that are down, so there any id passes.
            if !was_draining
                && let Ok(cluster) = self.admin.describe_cluster(true).await
                && cluster
                    .brokers
                    .iter()
                    .all(|node| node.broker.id != self.broker)
            {
                return Err(Error::NoSuchBroker(self.broker));
            }
            Ok(())
        })
    }

    /// Fails with [`Error::Obstacles`] if it is not worth beginning.
    #[inline(never)]
    pub fn check(self, remainder: &'a Remainder) -> Operation<'a, ()> {
        Box::pin(async move {
            // The replicas of a dead broker are worth moving even if some cannot be.
            if !remainder.obstacles.is_empty() && is_serving(self.admin, self.broker).await? {
                return Err(Error::Obstacles(remainder.obstacles.clone()));
            }
            Ok(())
        })
    }

    /// Returns why the broker's process must not end yet. `None` if the metadata quorum can do without it.
    #[inline(never)]
    pub fn objection(self) -> BoxFuture<'a, Option<Objection>> {
        Box::pin(async move {
            let id = self.broker;
            let quorum = match self.admin.describe_quorum().await {
                Ok(quorum) => quorum,
                // A cluster on ZooKeeper has no quorum of its own.
                Err(AdminError::Request(RequestError::Unsupported { .. })) => return None,
                Err(error) => {
                    let reason = format!(
                        "cannot determine whether the metadata quorum needs node {id}: {error}"
                    );
                    return Some(Objection {
                        reason,
                        quorum: None,
                    });
                }
            };

            // The broker is emptied before it stops, so no partition counts. There is a reason to object if the quorum
            // has no leader, or if it needs this voter for a majority of voters that are caught up now.
            let reason = Harm::to_quorum(&quorum, id, Others::AsTheyAre).quorum?;
            let needy = NeedyQuorum {
                voters: quorum.voters.len(),
                // The voters of a static quorum have no directory ids.
                is_dynamic: quorum
                    .voters
                    .iter()
                    .any(|voter| voter.directory_id != Uuid::ZERO),
            };
            Some(Objection {
                reason,
                // A quorum without a leader does not name its voters.
                quorum: (quorum.leader >= 0).then_some(needy),
            })
        })
    }

    /// Returns once the broker is unregistered. The operator has to stop its process after
    /// [`Progress::MayStop`].
    ///
    /// `throttle` is in bytes per second for each broker. Once `is_stopped` is set, it fails with
    /// [`Error::BalanceStopped`], and the broker still counts as draining.
    #[inline(never)]
    pub fn carry_out(
        self,
        throttle: Option<u64>,
        is_stopped: &'a AtomicBool,
        tell: &'a mut (dyn FnMut(Progress<'_>) + Send),
    ) -> Operation<'a, ()> {
        Box::pin(async move {
            let mut drain = Drain::new(self.admin, self.broker, throttle, is_stopped);
            // A user who may not change settings can still go on.
            if let Err(error) = drain.announce().await {
                tell(Progress::NotAnnounced(&error));
            }

            loop {
                drain
                    .empty(&mut |remainder| tell(Progress::Remaining(remainder)))
                    .await?;
                tell(Progress::Emptied);

                if self.has_stopped_empty(&drain, is_stopped, tell).await? {
                    break;
                }
                tell(Progress::Refilled);
            }

            unregister(self.admin, self.broker).await?;
            self.tidy(tell).await;
            Ok(())
        })
    }

    /// Waits until the broker has stopped or has got a replica. Returns true for the first.
    async fn has_stopped_empty(
        self,
        drain: &Drain<'_>,
        is_stopped: &AtomicBool,
        tell: Watcher<'_>,
    ) -> Result<bool, Error> {
        while !is_stopped.load(Ordering::Relaxed) {
            // A broker that has stopped gets no replica, so the replicas are read second.
            let is_serving = is_serving(self.admin, self.broker).await?;
            let holds_any = self.holds_any().await?;

            match drain.check_wanted().await {
                // The request may have gone to the broker that is stopping.
                Err(Error::Admin(_)) if is_serving => {}
                wanted => wanted?,
            }
            if holds_any || !is_serving {
                return Ok(!holds_any);
            }

            match self.objection().await {
                Some(objection) => tell(Progress::MustRun(&objection)),
                None => tell(Progress::MayStop),
            }
            sleep(LOOK).await;
        }
        Err(Error::BalanceStopped)
    }

    async fn holds_any(self) -> Result<bool, Error> {
        let topics = self.admin.list_topics(true).await?;
        let mut partitions = topics.iter().flat_map(|topic| &topic.partitions);
        Ok(partitions.any(|partition| partition.replicas.contains(&self.broker)))
    }

    /// Removes what the cluster still knows of the id. The broker is gone already, so nothing here is a failure.
    async fn tidy(self, tell: Watcher<'_>) {
        if let Err(error) = drain::end(self.admin, self.broker).await {
            tell(Progress::StillDraining(&error));
        }

        // The next broker with this id must not begin in maintenance.
        if let Err(error) = maintenance::end(self.admin, self.broker).await {
            tell(Progress::MaybeInMaintenance(&error));
        }

        if let Ok(quorum) = self.admin.describe_quorum().await
            && quorum.voters.iter().any(|voter| voter.id == self.broker)
        {
            tell(Progress::StillVoter);
        }
    }
}
