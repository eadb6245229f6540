//! The continuous mode: looks at the cluster again and again, plans, and carries the plans out.
//!
//! Every broker runs [`run`], and one of them is in charge. That one always drains brokers, and
//! does everything else only with `klamm.balance.enable`. It remembers only what makes it more
//! careful. So a successor begins by finishing the open wave, and then waits as long as a new
//! balancer would.
//!
//! A picture is the cluster's state at one moment. A plan has a step for each partition that changes, and a wave is the
//! steps that run at the same time. A drain moves all replicas off a broker.
//!
//! Public futures are boxed and never inlined, so that their machine code exists only once.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use klamm_backlog::Error;
use klamm_client::{Admin, TopicPartition};
use klamm_config::BrokerConfig;
use klamm_metadata::broker_modes::{self, BrokerList};
use tokio::time::{Instant, sleep};

use super::bounds::{DRAIN_LOOK, LOOK, PLACED_BY_HAND_TIME, TRAFFIC_WATCH_MIN};
use super::execution::{Order, Overseer, carry_out, finish_leftovers};
use super::traffic::Meter;
use super::{Options, Picture, Plan, Reason, State, Step, Work, drain};

/// The broker that a balancer runs beside.
pub trait Host: Send + Sync {
    /// Returns its `node.id`.
    fn node_id(&self) -> i32;
    /// Returns its present settings; `None` once it has stopped.
    fn config(&self) -> Option<Arc<BrokerConfig>>;
    /// Whether it is the one broker of the cluster that balances.
    fn is_in_charge(&self) -> bool;
    /// Returns a new client with the broker's own identity.
    fn connect(&self) -> Result<Admin, String>;
    /// Logs a sentence.
    fn report(&self, is_warning: bool, text: &str);
    /// Shows what the balancer is doing, at its start and whenever that changes.
    fn publish(&self, _work: &Work) {}
}

/// Balances whenever the settings ask for it and the host is in charge. Ends when the host has stopped.
#[inline(never)]
pub fn run(host: &dyn Host) -> BoxFuture<'_, ()> {
    Box::pin(async move {
        let mut memory = Memory::default();
        let mut admin = None;
        let mut looked_at = None::<Instant>;
        let mut work = Work::default();
        let mut known_drains = BrokerList::new();
        host.publish(&work);

        while let Some(config) = host.config() {
            // A person waits for a new drain, so it does not wait for the interval.
            if std::mem::replace(&mut known_drains, drains(&config)) != known_drains {
                looked_at = None;
            }
            let interval = millis(config.klamm_balance_interval_ms);
            let interval = if known_drains.is_empty() {
                interval
            } else {
                interval.min(DRAIN_LOOK)
            };

            // `klamm.balance.in.flight` is set while a wave has throttles. They must be taken off even if balancing has
            // been turned off.
            let has_work = is_wanted(&config) || !config.klamm_balance_in_flight.is_empty();
            if !has_work || !host.is_in_charge() {
                // Every round leaves a client or a failure, so the report is cleared once after the last round.
                if admin.is_some() || !work.failure.is_empty() {
                    work = Work {
                        steps_total: work.steps_total,
                        ..Work::default()
                    };
                    host.publish(&work);
                }
                memory = Memory::default();
                admin = None;
                looked_at = None;
            } else if looked_at.is_none_or(|at| at.elapsed() >= interval) {
                // The client of a round that fails is dropped, so that the next one has the newest credentials.
                let failure = match admin.take().map_or_else(|| host.connect(), Ok) {
                    Ok(client) => match round(host, &client, &mut memory, &mut work).await {
                        // A round is stopped if the settings or the broker in charge change, which is no failure.
                        Ok(()) | Err(Error::BalanceStopped) => {
                            admin = Some(client);
                            None
                        }
                        Err(error) => Some(error.to_string()),
                    },
                    Err(reason) => Some(reason),
                };

                if let Some(reason) = failure.as_ref().filter(|reason| **reason != work.failure) {
                    host.report(true, &format!("the balancer will try again: {reason}"));
                }
                (work.plan, work.steps_left, work.bytes_left) = Default::default();
                work.failure = failure.unwrap_or_default();
                looked_at = Some(Instant::now());
                host.publish(&work);
            }

            sleep(LOOK.min(interval)).await;
        }
    })
}

/// Finishes the wave of an earlier balancer, makes one plan and carries it out.
async fn round(
    host: &dyn Host,
    admin: &Admin,
    memory: &mut Memory,
    work: &mut Work,
) -> Result<(), Error> {
    let Some(config) = host.config() else {
        return Ok(());
    };

    // With balancing off and all drained brokers empty, a person may run a plan. The round ends here, so that it does
    // not adopt that person's wave.
    let only_drains = !config.klamm_balance_enable && config.klamm_balance_in_flight.is_empty();
    if only_drains
        && drain::first_holder(admin, &drains(&config))
            .await?
            .is_none()
    {
        work.notes.clear();
        return Ok(());
    }

    let overseer = &mut OnHost {
        host,
        work,
        planned_drains: drains(&config),
    };
    finish_leftovers(admin, overseer).await?;
    let mut picture = Picture::take(admin).await?;
    // The meter adds the traffic of those partitions to the picture that it has watched for long enough.
    memory
        .meter
        .watch(admin, &mut picture, TRAFFIC_WATCH_MIN)
        .await;

    // The settings are read last, so that they exclude each broker whose decommission the picture shows.
    let Some(config) = host.config().filter(|config| is_wanted(config)) else {
        return Ok(());
    };
    overseer.planned_drains = drains(&config);

    let options = memory.options(&picture, &config);
    let mut plan = Plan::of(&picture, &options);
    let held = options.placed_by_hand.len();
    if held > 0 {
        plan.notes.push(format!(
            "manually reassigned partitions are not balanced: {held}"
        ));
    }

    for note in memory.lasting_notes(&plan) {
        host.report(true, &format!("the balancer reports: {note}"));
    }
    overseer.work.notes.clone_from(&plan.notes);
    if plan.steps.is_empty() {
        return Ok(());
    }

    overseer.work.plan = plan.summary();
    overseer.work.steps_left = plan.steps.len() as u64;
    overseer.work.bytes_left = plan.copied_bytes();
    host.publish(overseer.work);
    let reasons: BTreeSet<_> = plan.steps.iter().map(|step| step.reason).collect();
    let reasons: Vec<_> = reasons.iter().map(ToString::to_string).collect();
    host.report(
        false,
        &format!(
            "the balancer is starting to {}; reasons: {}",
            plan.summary(),
            reasons.join(", ")
        ),
    );

    // The next round must not take these moves for a user's.
    for step in &plan.steps {
        memory.own_steps.insert(
            step.partition.clone(),
            [step.before.clone(), step.after.clone()],
        );
    }
    let left_out = carry_out(admin, &plan, overseer).await?;

    let all = plan.steps.len();
    host.report(
        false,
        &format!(
            "the balancer has completed {} of {all} steps",
            all - left_out
        ),
    );
    Ok(())
}

/// The facts that no single picture shows.
#[derive(Default)]
pub(super) struct Memory {
    meter: Meter,
    away_since: BTreeMap<i32, Instant>,
    /// The brokers that answered at the last look, if nothing moved or lagged then.
    calm_with: Option<BTreeSet<i32>>,
    replicas: BTreeMap<TopicPartition, Vec<i32>>,
    /// The replicas before and after the balancer's last step for a partition.
    pub(super) own_steps: BTreeMap<TopicPartition, [Vec<i32>; 2]>,
    pub(super) placed_by_hand: BTreeMap<TopicPartition, Instant>,
    /// The notes of the last plan, and whether each has been logged.
    notes: BTreeMap<String, bool>,
}

impl Memory {
    /// Updates the memory with a new picture, and returns the limits of the next plan.
    fn options(&mut self, picture: &Picture, config: &BrokerConfig) -> Options {
        let now = Instant::now();
        let away = picture.brokers_that(State::is_away).into_iter();
        self.away_since = away
            .map(|id| (id, self.away_since.get(&id).copied().unwrap_or(now)))
            .collect();
        // A broker that is fenced or unregistered for this long is lost, and its replicas are rebuilt. -1 is never.
        let patience = config.klamm_balance_rebuild_after_ms;
        let lost = self
            .away_since
            .iter()
            .filter(|(_, since)| patience >= 0 && now - **since >= millis(patience));
        let lost_brokers = lost.map(|(id, _)| *id).collect();

        // A cluster that restarts, catches up or is being changed by a user is not evened out. It must be calm in two
        // rounds in a row, with the same brokers.
        let is_calm = picture
            .partitions
            .iter()
            .all(|partition| partition.is_in_sync() && !partition.is_moving);
        let calm_with = is_calm.then(|| picture.brokers_that(State::answers));
        let repairs_only = !config.klamm_balance_enable || !is_calm || calm_with != self.calm_with;
        self.calm_with = calm_with;

        let excluded_brokers = excluded_brokers(config).collect();
        self.note_moves_by_hand(picture, &excluded_brokers, now);
        Options {
            excluded_topics: config.klamm_balance_excluded_topics.clone(),
            excluded_brokers,
            disk_percent_max: u64::try_from(config.klamm_balance_disk_max_percent).ok(),
            // The picture has its traffic from the meter already.
            traffic_sample: Duration::ZERO,
            lost_brokers,
            leaving_brokers: drains(config).into_keys().collect(),
            resting_brokers: broker_modes::parse(
                config
                    .klamm_balance_maintenance_brokers
                    .iter()
                    .map(String::as_str),
            )
            .into_keys()
            .collect(),
            drains_only: !config.klamm_balance_enable,
            placed_by_hand: self.placed_by_hand.keys().cloned().collect(),
            repairs_only,
        }
    }

    /// Notes the partitions whose replicas a user has changed since the last picture, so that no plan undoes that at
    /// once. A partition that is moving is judged when it has arrived.
    pub(super) fn note_moves_by_hand(
        &mut self,
        picture: &Picture,
        excluded: &BTreeSet<i32>,
        now: Instant,
    ) {
        let stays = |id: &i32| {
            picture
                .brokers
                .get(id)
                .is_some_and(|broker| broker.state == State::Serving)
                && !excluded.contains(id)
        };

        for partition in picture
            .partitions
            .iter()
            .filter(|partition| !partition.is_moving)
        {
            let name = &partition.name;
            let replicas = partition.brokers();
            // The balancer's step was completed or cancelled. Or it led to a broker that is now leaving, and a
            // decommission has moved the replica on.
            let is_own = self.own_steps.get(name).is_some_and(|step @ [_, after]| {
                step.contains(&replicas) || !after.iter().all(stays)
            });
            // A move that belongs to a decommission does not count as a user's placement.
            let is_by_hand =
                |before: &Vec<i32>| *before != replicas && !is_own && before.iter().all(stays);

            if self.replicas.get(name).is_some_and(is_by_hand) {
                self.placed_by_hand.insert(name.clone(), now);
            }
            // A step is forgotten once two pictures in a row show the same replicas.
            if self.replicas.get(name) == Some(&replicas) {
                self.own_steps.remove(name);
            } else {
                self.replicas.insert(name.clone(), replicas);
            }
        }

        self.replicas
            .retain(|name, _| picture.partition(name).is_some());
        self.own_steps
            .retain(|name, _| self.replicas.contains_key(name));
        self.placed_by_hand
            .retain(|name, at| now - *at < PLACED_BY_HAND_TIME && self.replicas.contains_key(name));
    }

    /// Returns the notes that two plans in a row have. Each note is returned only once.
    fn lasting_notes(&mut self, plan: &Plan) -> Vec<String> {
        let due = plan
            .notes
            .iter()
            .filter(|note| self.notes.get(*note) == Some(&false))
            .cloned()
            .collect();
        self.notes = plan
            .notes
            .iter()
            .map(|note| (note.clone(), self.notes.contains_key(note)))
            .collect();
        due
    }
}

/// Reads the settings again for each question, so that a change reaches the wave that is under way.
struct OnHost<'h> {
    host: &'h dyn Host,
    work: &'h mut Work,
    /// The drains that the plan knows of.
    planned_drains: BrokerList,
}

impl Overseer for OnHost<'_> {
    fn order(&self) -> Order {
        match self.host.config() {
            Some(_) if !self.host.is_in_charge() => Order::HandOver,
            Some(config) if is_wanted(&config) => Order::Go,
            Some(_) => Order::Cancel,
            None => Order::HandOver,
        }
    }

    fn throttle(&self) -> u64 {
        let Some(config) = self.host.config() else {
            return 0;
        };
        let of_drains = drains(&config).into_values().flatten().min();
        of_drains.unwrap_or(
            config
                .klamm_balance_throttle_bytes_per_second
                .unsigned_abs(),
        )
    }

    /// A new drain stops evening out. An adopted step has no reason, so a drain's step is
    /// recognised by its replicas.
    fn wants(&self, step: &Step) -> bool {
        let Some(config) = self.host.config() else {
            return true;
        };

        let drains = drains(&config);
        let empties_one = drains
            .keys()
            .any(|id| step.before.contains(id) && !step.after.contains(id));
        let is_urgent = step.reason < Reason::Drain;
        empties_one
            || config.klamm_balance_enable
                && step.reason != Reason::Drain
                && (is_urgent || drains.keys().all(|id| self.planned_drains.contains_key(id)))
    }

    fn adopted(&mut self, steps: usize) {
        self.work.plan = "finish the reassignments started by an earlier balancer".to_owned();
        self.work.steps_left = steps as u64;
        self.host.publish(self.work);
    }

    fn advanced(&mut self, steps: usize, bytes: u64) {
        let steps_left = self.work.steps_left.saturating_sub(steps as u64);
        let bytes_left = self.work.bytes_left.saturating_sub(bytes);
        self.host.publish(&Work {
            steps_left,
            bytes_left,
            ..self.work.clone()
        });
    }

    fn ended(&mut self, steps: usize, bytes: u64) {
        self.work.steps_total += steps as u64;
        self.work.steps_left = self.work.steps_left.saturating_sub(steps as u64);
        self.work.bytes_left = self.work.bytes_left.saturating_sub(bytes);
        self.host.publish(self.work);
    }

    fn node(&self) -> Option<i32> {
        Some(self.host.node_id())
    }

    fn excludes(&self, broker: i32) -> bool {
        self.host
            .config()
            .is_some_and(|config| excluded_brokers(&config).any(|id| id == broker))
    }
}

fn is_wanted(config: &BrokerConfig) -> bool {
    config.klamm_balance_enable || !drains(config).is_empty()
}

fn excluded_brokers(config: &BrokerConfig) -> impl Iterator<Item = i32> {
    config
        .klamm_balance_excluded_brokers
        .iter()
        .filter_map(|id| id.parse().ok())
        .chain(drains(config).into_keys())
}

fn drains(config: &BrokerConfig) -> BrokerList {
    broker_modes::parse(
        config
            .klamm_balance_draining_brokers
            .iter()
            .map(String::as_str),
    )
}

fn millis(ms: i64) -> Duration {
    Duration::from_millis(ms.unsigned_abs())
}
