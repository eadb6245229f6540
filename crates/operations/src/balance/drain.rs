//! Empties a broker with the balancer's planner and waves, so that racks, room and other drains count.
//!
//! Klamm stores a drain and carries it out by itself, and the caller only watches. With Apache Kafka or an earlier
//! release the caller runs the waves, and plans again before each.
//!
//! A picture is the cluster's state at one moment. A plan has a step for each partition that moves, and a wave is the
//! steps that run at the same time.
//!
//! Public futures are boxed and never inlined, so that their machine code exists only once.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, Ordering};

use klamm_backlog::{Error, Operation};
use klamm_client::{Admin, Quorum};
use klamm_metadata::broker_modes::{BrokerList, DRAINING};
use tokio::time::{Instant, sleep};

use super::bounds::{DISK_PERCENT_LAST, DRAIN_LOOK, DRAIN_OBSTACLE_TIME, DRAIN_THROTTLE, LOOK};
use super::execution::{Order, Overseer, choose_wave, finish_leftovers, fits};
use super::picture::Partition;
use super::wave::Wave;
use super::{Options, Picture, Plan, State, Status, Step, modes, set_excluded, settings};
use crate::health;
use crate::names::names;

/// The replicas that a broker still holds, and the reasons why they stay.
#[derive(Clone, Debug, Default, PartialEq)]
#[non_exhaustive]
pub struct Remainder {
    /// The partitions that have a replica on the broker.
    pub partitions: usize,
    /// The size of those partitions.
    pub bytes: u64,
    /// A sentence for each reason why some cannot move until a person acts.
    pub obstacles: Vec<String>,
    /// A sentence for each reason why some cannot move yet.
    pub waits: Vec<String>,
    /// A sentence for each thing that is worse afterwards, or outlives the broker.
    pub warnings: Vec<String>,
}

/// The drain of one broker.
pub struct Drain<'d> {
    admin: &'d Admin,
    broker: i32,
    /// Bytes per second for each broker; `None` copies at full speed.
    throttle: Option<u64>,
    is_stopped: &'d AtomicBool,
    /// Whether the cluster's list of drains has this one.
    is_stored: bool,
}

/// Why a replica stays where it is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Hindrance {
    Moving,
    SilentLeader,
    NoLeader,
    TooFewBrokers,
    Cordoned(i32),
    Unregistered(i32),
    NoRoom,
}

impl Remainder {
    /// Asks the cluster and plans. It changes nothing.
    #[inline(never)]
    pub fn of(admin: &Admin, broker: i32) -> Operation<'_, Self> {
        Box::pin(async move {
            let options = Options::default().with_settings_of(admin).await?;
            Ok(plan(&Picture::take(admin).await?, options, broker)?.1)
        })
    }
}

impl<'d> Drain<'d> {
    /// Creates the drain. `throttle` is in bytes per second for each broker. Once `is_stopped` is
    /// set, the moves that this drain has under way are taken back.
    pub fn new(
        admin: &'d Admin,
        broker: i32,
        throttle: Option<u64>,
        is_stopped: &'d AtomicBool,
    ) -> Self {
        Self {
            admin,
            broker,
            throttle,
            is_stopped,
            is_stored: false,
        }
    }

    /// Announces the drain to the cluster, so that neither the balancer nor another drain gives the
    /// broker replicas. A drain without a throttle of its own then takes the balancer's. The drain
    /// can go on after an error.
    #[inline(never)]
    pub fn announce(&mut self) -> Operation<'_, ()> {
        Box::pin(async move {
            self.is_stored = modes::add(self.admin, DRAINING, self.broker, self.throttle).await?;
            if !self.is_stored {
                // Apache Kafka does not know the list of drains, so the drain uses the user's list.
                set_excluded(self.admin, self.broker, true).await?;
            }

            let settings = settings::of_cluster(self.admin).await?;
            let of_balancer = settings.get("klamm.balance.throttle.bytes.per.second");
            self.throttle = self
                .throttle
                .or(of_balancer.and_then(|rate| rate.parse().ok()));
            Ok(())
        })
    }

    /// Returns once the broker holds nothing. `watcher` is called with the remainder at each look.
    ///
    /// It moves all that it can, and then fails with [`Error::Obstacles`] if anything is left.
    #[inline(never)]
    pub fn empty<'a>(
        &'a mut self,
        watcher: &'a mut (dyn FnMut(&Remainder) + Send),
    ) -> Operation<'a, ()> {
        Box::pin(async move {
            let admin = self.admin;
            let mut has_adopted = false;
            let mut blocked_since = None;
            // This becomes true if the cluster's own balancer makes the moves.
            let mut is_watching = false;

            loop {
                if self.order() != Order::Go {
                    return Err(Error::BalanceStopped);
                }
                let settings = settings::of_cluster(admin).await?;
                self.check_listed(&settings)?;

                let status = if self.is_stored {
                    Status::of(admin).await?
                } else {
                    Status::default()
                };
                // Once the cluster has a balancer, a moment without one in charge is no reason to step in.
                is_watching |= status.has_balancer;
                if !is_watching && !has_adopted {
                    has_adopted = true;
                    self.finish_earlier_wave().await?;
                }

                let picture = Picture::take(admin).await?;
                let (plan, mut remainder) =
                    plan(&picture, Options::default().with(&settings), self.broker)?;
                if remainder.partitions == 0 {
                    return Ok(());
                }

                // A caller that only watches chooses a wave too, to learn whether any move is possible.
                let mut left: Vec<&Step> = plan
                    .steps
                    .iter()
                    .filter(|step| fits(step, &picture))
                    .collect();
                let wave = choose_wave(&mut left, &picture, self.throttle(), plan.disk_percent_max);

                if is_watching && status.broker.is_none() {
                    remainder.waits.push(
                        "no broker is running the balancer; check that there is an active controller".to_owned(),
                    );
                } else if !status.work.failure.is_empty() {
                    remainder.waits.push(format!(
                        "the cluster's balancer is failing: {}",
                        status.work.failure
                    ));
                }
                watcher(&remainder);

                // A leader that is being elected, or a disk that is being freed, is an obstacle only for a moment.
                if wave.is_some() || !remainder.waits.is_empty() {
                    blocked_since = None;
                } else if blocked_since.get_or_insert_with(Instant::now).elapsed()
                    >= DRAIN_OBSTACLE_TIME
                {
                    let no_wave = format!(
                        "no other disk has enough space for the replicas of broker {}",
                        self.broker
                    );
                    let obstacles =
                        Some(remainder.obstacles).filter(|obstacles| !obstacles.is_empty());
                    return Err(Error::Obstacles(obstacles.unwrap_or_else(|| vec![no_wave])));
                }

                let is_adopted = false;
                let completed = match wave {
                    Some(steps) if !is_watching => {
                        Wave::new(admin, steps).run(self, is_adopted).await?
                    }
                    _ => 0,
                };
                if completed == 0 {
                    sleep(if is_watching { DRAIN_LOOK / 2 } else { LOOK }).await;
                }
            }
        })
    }

    /// Fails with [`Error::Obstacles`] if the drain was cancelled.
    #[inline(never)]
    pub fn check_wanted(&self) -> Operation<'_, ()> {
        Box::pin(async move {
            if self.is_stored {
                self.check_listed(&settings::of_cluster(self.admin).await?)
            } else {
                Ok(())
            }
        })
    }

    fn check_listed(&self, settings: &BTreeMap<String, String>) -> Result<(), Error> {
        if self.is_stored && !modes::among(settings, DRAINING).contains_key(&self.broker) {
            let reason = format!(
                "the drain of broker {} was cancelled; do not stop the broker",
                self.broker
            );
            return Err(Error::Obstacles(vec![reason]));
        }
        Ok(())
    }

    /// Finishes the wave of a drain that was killed, and takes its throttles off.
    async fn finish_earlier_wave(&mut self) -> Result<(), Error> {
        match finish_leftovers(self.admin, self).await {
            // A drain without a throttle needs no rights on settings.
            Err(Error::Refused(_)) if self.throttle.is_none() => Ok(()),
            finished => finished,
        }
    }
}

impl Overseer for Drain<'_> {
    fn order(&self) -> Order {
        if self.is_stopped.load(Ordering::Relaxed) {
            Order::Cancel
        } else {
            Order::Go
        }
    }

    fn throttle(&self) -> u64 {
        self.throttle.unwrap_or(DRAIN_THROTTLE)
    }

    fn is_throttled(&self) -> bool {
        self.throttle.is_some()
    }

    fn node(&self) -> Option<i32> {
        None
    }

    fn excludes(&self, _: i32) -> bool {
        false
    }
}

/// Lets the balancer give the broker replicas again. Returns whether the cluster's list of drains had it.
#[inline(never)]
pub fn end(admin: &Admin, broker: i32) -> Operation<'_, bool> {
    Box::pin(async move {
        let was_stored = modes::remove(admin, DRAINING, broker).await?;
        if !was_stored {
            set_excluded(admin, broker, false).await?;
        }
        Ok(was_stored)
    })
}

/// Returns one of these brokers that still has a replica.
pub(super) async fn first_holder(
    admin: &Admin,
    brokers: &BrokerList,
) -> Result<Option<i32>, Error> {
    if brokers.is_empty() {
        return Ok(None);
    }
    let topics = admin.list_topics(true).await?;
    let mut replicas = topics
        .iter()
        .flat_map(|topic| &topic.partitions)
        .flat_map(|partition| &partition.replicas);
    Ok(replicas.find(|id| brokers.contains_key(id)).copied())
}

/// Returns why the metadata quorum cannot do without this node; `None` if it can.
pub fn needed_by_quorum(quorum: &Quorum, node: i32) -> Option<String> {
    let voters: BTreeSet<i32> = quorum.voters.iter().map(|voter| voter.id).collect();
    let behind = health::voters_behind(quorum);
    let others = voters
        .iter()
        .filter(|id| **id != node && !behind.contains(id))
        .count();
    if !voters.contains(&node) || others * 2 > voters.len() {
        return None;
    }

    Some(match voters.len() {
        1 => format!("node {node} is the only voter of the metadata quorum"),
        all => {
            format!(
                "without node {node}, only {others} of the {all} voters of the metadata quorum are caught up"
            )
        }
    })
}

/// Plans the moves away from one broker, and nothing else.
pub(super) fn plan(
    picture: &Picture,
    mut options: Options,
    broker: i32,
) -> Result<(Plan, Remainder), Error> {
    if picture
        .brokers
        .get(&broker)
        .is_none_or(|found| found.state == State::Unregistered)
    {
        return Err(Error::NoSuchBroker(broker));
    }

    options.leaving_brokers = [broker].into();
    options.repairs_only = true;
    options.drains_only = true;
    let plan = Plan::of(picture, &options);

    let planned: BTreeSet<_> = plan.steps.iter().map(|step| &step.partition).collect();
    let mut remainder = Remainder::default();
    let mut hindered = BTreeMap::<_, Vec<_>>::new();
    for partition in picture
        .partitions
        .iter()
        .filter(|partition| partition.brokers().contains(&broker))
    {
        remainder.partitions += 1;
        remainder.bytes += partition.bytes;
        if !planned.contains(&partition.name) {
            hindered
                .entry(hindrance(partition, &plan, broker))
                .or_default()
                .push(&partition.name);
        }
    }

    for (hindrance, partitions) in hindered {
        let sentence = format!(
            "{}: {}",
            names(&partitions),
            hindrance.reason(plan.disk_percent_max)
        );
        match hindrance {
            Hindrance::Moving | Hindrance::SilentLeader => remainder.waits.push(sentence),
            _ => remainder.obstacles.push(sentence),
        }
    }

    remainder.warnings = warnings(picture, &plan, broker);
    Ok((plan, remainder))
}

/// Returns the sentences of `Remainder::warnings`.
fn warnings(picture: &Picture, plan: &Plan, broker: i32) -> Vec<String> {
    let racks = |brokers: &[i32]| {
        let racks = brokers
            .iter()
            .filter_map(|id| picture.brokers.get(id))
            .map(|found| &found.rack);
        racks.collect::<BTreeSet<_>>().len()
    };
    let narrowed = plan
        .steps
        .iter()
        .filter(|step| racks(&step.after) < racks(&step.before));
    let narrowed: Vec<_> = narrowed.map(|step| &step.partition).collect();

    let mut warnings = Vec::new();
    if !narrowed.is_empty() {
        warnings.push(format!(
            "{}: the replicas will span fewer racks, because no broker in another rack can take one",
            names(&narrowed)
        ));
    }

    if picture
        .brokers
        .get(&broker)
        .is_some_and(|found| found.state == State::Cordoned)
    {
        warnings.push(format!(
            "broker id {broker} remains cordoned; a new broker with that id gets no replicas until its \
             cordoned.log.dirs is removed"
        ));
    }
    warnings
}

/// Returns why the plan has no step for a partition of the leaving broker. The planner gives no reasons, so its
/// conditions are checked again here. If all hold, only a lack of room remains.
fn hindrance(partition: &Partition, plan: &Plan, leaving: i32) -> Hindrance {
    let replicas = partition.brokers();
    let staying_in = |state| {
        let mut staying = plan
            .brokers
            .iter()
            .filter(|other| other.id != leaving && replicas.contains(&other.id));
        staying
            .find(|other| other.state == state)
            .map(|other| other.id)
    };
    let mut candidates = plan
        .brokers
        .iter()
        .filter(|other| !replicas.contains(&other.id));
    let source = partition
        .replicas
        .iter()
        .find(|replica| Some(replica.broker) == partition.leader);

    if partition.is_moving {
        Hindrance::Moving
    } else if !candidates.any(|other| other.state == State::Serving) {
        Hindrance::TooFewBrokers
    } else if source.is_none() {
        Hindrance::NoLeader
    } else if source.is_some_and(|leader| leader.directory.is_none() || !leader.is_in_sync) {
        // A replica has no directory if its broker has not listed it in DescribeLogDirs.
        Hindrance::SilentLeader
    } else {
        let refused = staying_in(State::Cordoned).map(Hindrance::Cordoned);
        refused
            .or(staying_in(State::Unregistered).map(Hindrance::Unregistered))
            .unwrap_or(Hindrance::NoRoom)
    }
}

impl Hindrance {
    fn reason(self, disk_percent_max: u64) -> String {
        match self {
            Self::Moving => "a reassignment is in progress".to_owned(),
            Self::SilentLeader => "the partition's leader has not reported its replica in DescribeLogDirs, or is not \
                in sync".to_owned(),
            Self::NoLeader => "no in-sync replica is online to copy from; start a broker that has one".to_owned(),
            Self::TooFewBrokers => {
                "every running broker that is not excluded, cordoned or draining already has a replica; add a \
                 broker, or lower the replication factor"
                    .to_owned()
            }
            Self::Cordoned(id) => format!("the controller rejects reassignments while broker {id} is cordoned; \
                remove its cordoned.log.dirs"),
            Self::Unregistered(id) => format!("a replica is on broker {id}, which is not registered; reassign it"),
            Self::NoRoom if disk_percent_max >= DISK_PERCENT_LAST => format!(
                "no other broker has space below the hard limit of {DISK_PERCENT_LAST} % disk usage; add a broker or \
                 a disk"
            ),
            Self::NoRoom => format!(
                "no other broker has space below {disk_percent_max} % disk usage; see klamm.balance.disk.max.percent"
            ),
        }
    }
}
