//! Carries a plan out in waves. Before each wave it takes a new picture, and leaves out what no longer fits.
//!
//! All that is under way can be read from the cluster, so any balancer can finish the wave of another.
//!
//! A step changes one partition, a wave is the steps that run at the same time, and a picture is the cluster's state at
//! one moment. The reasons for steps are ordered by urgency. Those up to `Reason::Drain` are repairs, and the others
//! only even the cluster out.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::atomic::{AtomicBool, Ordering};

use klamm_backlog::{Error, Operation};
use klamm_client::Admin;
use klamm_metadata::broker_modes::DRAINING;

use super::bounds::{DISK_PERCENT_LAST, WAVE_COPIES_MAX, WAVE_SECONDS, WAVE_STEPS_MAX};
use super::throttles::ThrottledReplicas;
use super::wave::Wave;
use super::{Picture, Plan, Reason, State, Step, drain, modes, settings};

/// The caller of an execution, which is asked again at each look.
pub(super) trait Overseer: Send + Sync {
    fn order(&self) -> Order;
    /// Bytes per second for each broker.
    fn throttle(&self) -> u64;
    /// Whether the brokers are held to that rate. It sizes the waves in any case.
    fn is_throttled(&self) -> bool {
        true
    }
    /// Whether the reason for a step still holds.
    fn wants(&self, _step: &Step) -> bool {
        true
    }
    /// Is called when the wave of an earlier balancer has been taken over.
    fn adopted(&mut self, _steps: usize) {}
    /// The node of the continuous mode.
    fn node(&self) -> Option<i32>;
    fn excludes(&self, broker: i32) -> bool;
    /// Receives the steps that the present wave has done, and the bytes that it has copied.
    fn advanced(&mut self, _steps: usize, _bytes: u64) {}
    /// Receives the same for a wave that has ended.
    fn ended(&mut self, _steps: usize, _bytes: u64) {}
}

#[derive(Clone, Copy, PartialEq)]
pub(super) enum Order {
    Go,
    /// The wave is taken back, and its throttles are taken off.
    Cancel,
    /// The wave is left to another balancer.
    HandOver,
}

/// The progress of a plan. It displays as `3 of 5 steps done, 1.5 of 3.0 MB copied`.
#[derive(Clone, Copy, Debug, Default)]
pub struct Progress {
    /// The steps that are done, and all steps.
    steps: (usize, usize),
    /// The bytes that are copied, and all bytes.
    bytes: (u64, u64),
}

/// A person's execution of a plan.
pub struct Execution<'e> {
    admin: &'e Admin,
    throttle: u64,
    is_stopped: &'e AtomicBool,
    watcher: Box<dyn FnMut(Progress) + Send + Sync + 'e>,
    progress: Progress,
}

impl<'e> Execution<'e> {
    /// Creates the execution. `throttle` is in bytes per second for each broker. Once `is_stopped`
    /// is set, the moves that are under way are taken back and the throttles are removed. Dropping
    /// a future leaves both to the next execution.
    pub fn new(
        admin: &'e Admin,
        throttle: u64,
        is_stopped: &'e AtomicBool,
        watcher: impl FnMut(Progress) + Send + Sync + 'e,
    ) -> Self {
        Self {
            admin,
            throttle,
            is_stopped,
            watcher: Box::new(watcher),
            progress: Progress::default(),
        }
    }

    /// Finishes the wave of an execution that was killed. Call it before planning. Fails if the cluster
    /// balances itself, or is draining a broker.
    #[inline(never)]
    pub fn prepare(&mut self) -> Operation<'_, ()> {
        Box::pin(async move {
            let settings = settings::of_cluster(self.admin).await?;
            if settings::balances_itself(&settings) {
                return Err(Error::BalancesItself);
            }

            if let Some(id) =
                drain::first_holder(self.admin, &modes::among(&settings, DRAINING)).await?
            {
                let reason = format!(
                    "the cluster is draining broker {id}; wait until it is empty, or cancel the drain"
                );
                return Err(Error::Obstacles(vec![reason]));
            }

            finish_leftovers(self.admin, self).await
        })
    }

    /// Carries a plan out, and returns the number of steps that were left out because they no longer fit.
    #[inline(never)]
    pub fn run<'a>(&'a mut self, plan: &'a Plan) -> Operation<'a, usize> {
        self.progress = Progress {
            steps: (0, plan.steps.len()),
            bytes: (0, plan.copied_bytes()),
        };
        Box::pin(carry_out(self.admin, plan, self))
    }
}

impl Overseer for Execution<'_> {
    fn order(&self) -> Order {
        if self.is_stopped.load(Ordering::Relaxed) {
            Order::Cancel
        } else {
            Order::Go
        }
    }

    fn throttle(&self) -> u64 {
        self.throttle
    }

    fn node(&self) -> Option<i32> {
        None
    }

    fn excludes(&self, _: i32) -> bool {
        false
    }

    fn advanced(&mut self, steps: usize, bytes: u64) {
        let Progress {
            steps: (done, all),
            bytes: (copied, whole),
        } = self.progress;
        if all > 0 {
            (self.watcher)(Progress {
                steps: (done + steps, all),
                bytes: (copied + bytes, whole),
            });
        }
    }

    fn ended(&mut self, steps: usize, bytes: u64) {
        self.advanced(steps, bytes);
        self.progress.steps.0 += steps;
        self.progress.bytes.0 += bytes;
    }
}

impl fmt::Display for Progress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (done, all) = self.steps;
        let copied = self.bytes.0 as f64 / 1e6;
        let whole = self.bytes.1 as f64 / 1e6;
        write!(
            f,
            "{done} of {all} steps done, {copied:.1} of {whole:.1} MB copied"
        )
    }
}

/// Waits for the reassignments that an earlier balancer has begun, and takes all its throttles off.
pub(super) async fn finish_leftovers(
    admin: &Admin,
    overseer: &mut dyn Overseer,
) -> Result<(), Error> {
    // A balancer marks its entries in the lists of throttled replicas. A reassignment is a balancer's if all its new
    // replicas have such an entry.
    let marked = ThrottledReplicas::find(admin).await?;
    let mut steps = Vec::new();
    let all_partitions = None;
    for (partition, reassignment) in admin.list_partition_reassignments(all_partitions).await? {
        if !reassignment.adding.is_empty()
            && reassignment
                .adding
                .iter()
                .all(|&broker| marked.has(&partition, broker))
        {
            let before = reassignment
                .replicas
                .iter()
                .copied()
                .filter(|id| !reassignment.adding.contains(id))
                .collect();
            let after = reassignment.target();
            // The cluster does not store a step's directories, size or reason, so these are placeholders.
            let directories = BTreeMap::new();
            steps.push(Step {
                partition,
                before,
                after,
                directories,
                bytes: 0,
                traffic: 0,
                reason: Reason::Load,
            });
        }
    }

    if steps.is_empty() {
        return marked.remove(admin).await;
    }

    overseer.adopted(steps.len());
    let is_adopted = true;
    Wave::new(admin, steps).run(overseer, is_adopted).await?;
    // The wave has cleared only its own topics. Marks may remain for steps that had ended before.
    ThrottledReplicas::find(admin).await?.remove(admin).await
}

/// Runs waves until no step is left that fits. Returns the number of steps that were not completed.
pub(super) async fn carry_out(
    admin: &Admin,
    plan: &Plan,
    overseer: &mut dyn Overseer,
) -> Result<usize, Error> {
    let mut left = plan.steps.iter().collect::<Vec<_>>();
    let mut completed = 0;
    let planned_for = plan
        .brokers
        .iter()
        .filter(|broker| broker.state.answers())
        .map(|broker| broker.id)
        .collect();

    while let Some(first) = left.first() {
        let picture = Picture::take(admin).await?;
        if overseer.order() != Order::Go {
            return Err(Error::BalanceStopped);
        } else if picture.brokers_that(State::answers) != planned_for {
            return Err(Error::BalanceOutdated("a broker has joined or left"));
        } else if !picture.under_way.is_empty() && first.reason > Reason::Drain {
            // Repairs come first in a plan, and only they go on beside a user's reassignments.
            return Err(Error::BalanceOutdated(
                "other reassignments are in progress",
            ));
        }

        left.retain(|step| {
            fits(step, &picture)
                && overseer.wants(step)
                && !step.adding().any(|id| overseer.excludes(id))
        });
        let chosen = choose_wave(
            &mut left,
            &picture,
            overseer.throttle(),
            plan.disk_percent_max,
        );
        let Some(steps) = chosen else { break };

        let count = steps.len();
        let bytes = steps.iter().map(Step::copied_bytes).sum();
        let is_adopted = false;
        completed += Wave::new(admin, steps).run(overseer, is_adopted).await?;
        overseer.ended(count, bytes);
    }

    Ok(plan.steps.len() - completed)
}

/// Whether a partition is still as the step has found it.
pub(super) fn fits(step: &Step, picture: &Picture) -> bool {
    let Some(partition) = picture.partition(&step.partition) else {
        return false;
    };
    let stays_in_sync = partition
        .replicas
        .iter()
        .all(|replica| replica.is_in_sync || !step.after.contains(&replica.broker));
    partition.brokers() == step.before
        && !partition.is_moving
        && partition.leader.is_some()
        && (stays_in_sync
            || matches!(step.reason, Reason::Rebuild | Reason::Drain)
            || step.before == step.after)
}

/// Takes the next wave out of `left`; `None` if no step fits the disks.
pub(super) fn choose_wave(
    left: &mut Vec<&Step>,
    picture: &Picture,
    throttle: u64,
    disk_percent_max: u64,
) -> Option<Vec<Step>> {
    // A disk may pass the limit for a while only if no step can make room on it first.
    let mut limits = [disk_percent_max.min(DISK_PERCENT_LAST), DISK_PERCENT_LAST].into_iter();
    limits.find_map(|limit| {
        Some(next_wave(left, picture, throttle, limit)).filter(|wave| !wave.is_empty())
    })
}

/// Takes as many steps out of `left` as the brokers can copy in about a minute, and as their disks can hold.
fn next_wave(
    left: &mut Vec<&Step>,
    picture: &Picture,
    throttle: u64,
    percent_max: u64,
) -> Vec<Step> {
    // The copies and bytes of each broker, as a receiver (`true`) and as a sender (`false`).
    let mut busy = BTreeMap::<_, (usize, u64)>::new();
    // The bytes that the wave adds, by broker and log directory. A step names no directory if the broker has only one.
    let mut added = BTreeMap::<_, u64>::new();
    let mut wave: Vec<Step> = Vec::new();
    left.retain(|&step| {
        let Some(partition) = picture.partition(&step.partition) else {
            return true;
        };

        // Repairs get waves of their own, so they do not share the throttle with steps that can wait.
        let is_repair = |step: &Step| step.reason <= Reason::Drain;
        let is_of_kind = wave
            .first()
            .is_none_or(|first| is_repair(first) == is_repair(step));
        // The leader sends only if a new broker gets a replica, and not for a copy between log directories.
        // It is charged one copy even if the step adds several replicas, so such a wave can take longer.
        let source = if step.adding().next().is_some() {
            partition.leader
        } else {
            None
        };
        let parties = || {
            step.copiers()
                .map(|id| (id, true))
                .chain(source.map(|id| (id, false)))
        };
        // A broker's first copy always passes, or a large partition would never move.
        let has_time = parties().all(|party| {
            busy.get(&party).is_none_or(|&(copies, bytes)| {
                copies < WAVE_COPIES_MAX
                    && bytes + partition.bytes <= throttle.saturating_mul(WAVE_SECONDS)
            })
        });

        let disks = || step.copiers().map(|id| (id, step.directories.get(&id)));
        // A directory has no `volume` if its broker reports no disk size. It is then assumed to have room.
        let has_room = disks().all(|disk @ (id, path)| {
            let mut directories = picture
                .brokers
                .get(&id)
                .into_iter()
                .flat_map(|broker| &broker.directories);
            let more = added.get(&disk).unwrap_or(&0) + partition.bytes;
            directories.any(|directory| {
                path.is_none_or(|path| *path == directory.path)
                    && !directory.is_cordoned
                    && directory
                        .volume
                        .is_none_or(|volume| volume.percent_with(more) <= percent_max)
            })
        });

        if wave.len() == WAVE_STEPS_MAX || !is_of_kind || !has_time || !has_room {
            return true;
        }

        for party in parties() {
            let (copies, bytes) = busy.entry(party).or_default();
            *copies += 1;
            *bytes += partition.bytes;
        }
        for disk in disks() {
            *added.entry(disk).or_default() += partition.bytes;
        }
        wave.push(step.clone());
        false
    });
    wave
}
