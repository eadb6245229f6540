//! One run: a cluster, clients, and a schedule of misfortunes, all from one seed.

use std::path::PathBuf;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use klamm_log::disk::simulated::{Crash, Fault, Operation, SimulatedDisk};
use klamm_metadata::MetadataImage;
use tokio::task::{JoinHandle, LocalSet, spawn_local};
use tokio::time::Instant;

use crate::check::{Checks, LOOK_EVERY, differences, lost_by_compaction};
use crate::cluster::Cluster;
use crate::damage;
use crate::focus::Focus;
use crate::machine::{Machine, machine};
use crate::network::{Cut, NameServer, Net, Party};
use crate::panics;
use crate::plants::Plants;
use crate::random::Dice;
use crate::scenario::{Outcome, Scenario, Without};
use crate::schedule::{Misfortune, Schedule, Step};
use crate::settings;
use crate::shape::{LOG_DIRS, Layout, MIN_ISR, Shape, broker_address, name};
use crate::sickness::{self, Sickness};
use crate::states::{self, States};
use crate::store::Store;
use crate::suite::Suite;
use crate::tap::Tap;
use crate::trace::Trace;
use crate::trigger::Trigger;
use crate::workload::{self, Workload};

/// How long clients may take to end once nothing goes wrong any more.
const END_OF_CLIENTS: Duration = Duration::from_secs(90);

/// How long the repairs may take once a scrub has found all damage.
const REPAIR_PATIENCE: Duration = Duration::from_secs(40);

/// How long a misfortune waits for its event, and how often it looks for it.
const TRIGGER_PATIENCE: Duration = Duration::from_millis(1500);
const TRIGGER_LOOK_EVERY: Duration = Duration::from_millis(2);

/// So many of a hundred clusters relay their topics, whatever their suite.
const RELAYED_PERCENT: u64 = 25;

/// In so many of a hundred swarms the nodes are far apart.
const DISTANT_PERCENT: u64 = 30;

/// Of a hundred runs with the default durability rules, so many never get `flush.messages=1`.
const DEFAULTS_PERCENT: u64 = 60;

/// A pause, or work that a slow disk has begun, lasts less than this after a healing.
const AFTERMATH: Duration = Duration::from_secs(4);

/// The descriptors of a node in a run with a storm. They are enough for all other clients.
const STORM_DESCRIPTORS_MAX: u64 = 400;

/// Runs a scenario on the current thread.
///
/// # Panics
/// When the runtime cannot be built.
pub fn simulate(scenario: &Scenario) -> Outcome {
    panics::watch();
    klamm_invariants::set_mode(klamm_invariants::Mode::Panic);
    let mut builder = tokio::runtime::Builder::new_current_thread();
    let runtime = builder
        .enable_time()
        .start_paused(true)
        .build()
        .expect("a runtime without I/O needs nothing");
    let run: Pin<Box<dyn Future<Output = Outcome>>> = match scenario.suite {
        Suite::Mirrors => Box::pin(crate::mirrors::simulate(scenario)),
        Suite::Outages => Box::pin(crate::outages::simulate(scenario)),
        Suite::Remedies => Box::pin(crate::remedies::simulate(scenario)),
        _ => Box::pin(async { Run::new(scenario).whole().await }),
    };
    LocalSet::new().block_on(&runtime, run)
}

struct Run {
    cluster: Cluster,
    net: Net,
    workload: Workload,
    checks: Checks,
    trace: Trace,
    schedule: Schedule,
    without: Without,
    is_durable: bool,
    focus: Focus,
    /// Whether the restart between the two audits kills the nodes.
    ends_with_kills: bool,
    /// Whether a misfortune since the last healing may delay flushes.
    are_flushes_delayed: bool,
    states: States,
    /// The node that has fallen sick, and the metadata at that moment.
    sick: Option<(usize, Sickness, Arc<MetadataImage>)>,
}

impl Run {
    fn new(scenario: &Scenario) -> Self {
        let Scenario {
            seed,
            shape,
            suite,
            focus,
            plant,
            without,
            has_details,
            ..
        } = scenario.clone();
        let trace = Trace::new(has_details);
        let dice = Dice::new(seed, "misfortunes");
        let has_durable_writes = scenario.has_durable_writes();
        // Flushing each record would hide the default rules, so most runs that have them do not.
        let tests_defaults = has_durable_writes
            && focus != Focus::Power
            && Dice::new(seed, "defaults").percent(DEFAULTS_PERCENT);
        let is_durable = dice.percent(focus.durable_percent()) && !tests_defaults;
        let mut layout = Layout {
            shape,
            has_dynamic_voters: shape != Shape::One && Dice::new(seed, "quorum").percent(50),
            is_durable,
            has_durable_writes,
            min_isr: MIN_ISR,
        };
        let schedule = Schedule::draw(&dice, scenario, layout.survives_power_losses());
        let may_lose_unflushed = schedule.has_power_loss() || focus == Focus::Damage;
        let is_lossless = is_durable || (has_durable_writes && !may_lose_unflushed);
        // Damage may take one copy of a committed record, so it needs two.
        if focus.is_swarm() && focus != Focus::Damage {
            layout.min_isr = settings::min_isr(seed, is_lossless);
        }
        let checks = Checks::new(trace.clone(), layout.min_isr);
        let plants = Plants::new(plant, Dice::new(seed, "plants"));
        let tap = Tap::new(checks.clone(), plants.clone());
        let net = Net::new(Dice::new(seed, "network"), trace.clone(), tap);
        let lines = Dice::new(seed, "lines");
        if focus.is_distant() || (focus == Focus::Swarm && lines.percent(DISTANT_PERCENT)) {
            net.lay_long_lines(shape.nodes(), &lines);
        }
        if is_durable {
            checks.expect_flushes();
        }
        if has_durable_writes {
            checks.expect_durable_writes();
        }
        let is_relayed = shape != Shape::One
            && (suite == Suite::Relay || Dice::new(seed, "relay").percent(RELAYED_PERCENT));
        let store = (suite.is_tiered() || is_relayed)
            .then(|| Store::new(seed, plants.clone(), trace.clone()));
        let mut workload = Workload::new(
            seed,
            suite,
            layout,
            net.clone(),
            checks.clone(),
            trace.clone(),
            store,
        );
        workload.is_stranded = scenario.is_stranded();
        workload.is_relayed = is_relayed;
        workload.is_lossless = is_lossless;
        workload.is_calm = focus == Focus::Calm;
        workload.stretch = focus.stretch();
        workload.has_clock_jumps = schedule.clock_jumps_ms() > 0;
        let machine = |node| {
            let mut machine = machine(seed, node, &workload, &plants);
            machine.settings.extend(
                sickness::SETTINGS
                    .iter()
                    .filter(|_| focus == Focus::Sick)
                    .map(|it| (*it).to_owned()),
            );
            machine.settings.extend(
                focus
                    .is_swarm()
                    .then(|| settings::drawn(seed))
                    .into_iter()
                    .flatten(),
            );
            if focus == Focus::Damage {
                machine.settings.extend(damage::settings(seed));
            }
            if focus.is_distant() {
                let small = settings::SMALL_FETCHES.iter();
                machine.settings.extend(small.map(ToString::to_string));
            }
            let draws_bounds = focus.is_swarm() || focus.is_distant();
            machine.bounds = settings::bounds(seed, draws_bounds, machine.is_crowded);
            if focus == Focus::Large {
                let dice = Dice::new(seed, "inline metadata");
                machine.bounds.inline_metadata_entries_max = *dice.pick(&[0, 0, 1, 10]);
            }
            machine.name_server = schedule.has_look_ups().then(NameServer::default);
            machine.descriptors_max = schedule.has_storm().then_some(STORM_DESCRIPTORS_MAX);
            machine
                .disk
                .set_open_files_max(machine.descriptors_max.unwrap_or(u64::MAX));
            machine
        };
        let machines = (0..shape.nodes()).map(machine).collect();
        let cluster = Cluster::new(
            machines,
            net.clone(),
            checks.clone(),
            trace.clone(),
            dice,
            layout.survives_power_losses(),
        );
        // After a power loss without flushing, kills would make every replica one that may have lost records.
        let ends_with_kills =
            (is_lossless || shape == Shape::One) && Dice::new(seed, "end").percent(70);
        let (states, sick) = (States::new(), None);
        Self {
            cluster,
            net,
            workload,
            checks,
            trace,
            schedule,
            without,
            is_durable,
            focus,
            ends_with_kills,
            are_flushes_delayed: false,
            states,
            sick,
        }
    }

    async fn whole(mut self) -> Outcome {
        let _logs = self.trace.capture_logs();
        self.trace.note(format_args!("{:?}", self.workload.layout));
        self.trace.note(format_args!(
            "settings: {:?}",
            self.cluster.machine(0).settings
        ));
        if let Err(reason) = self.play().await {
            self.trace.violation(reason);
        }
        self.cluster.bury().await;
        panics::take()
            .iter()
            .for_each(|panic| self.trace.violation(panic));
        Outcome {
            recorded: self.trace.recorded(),
            counts: self.checks.counts(),
            virtual_ms: self.trace.now_ms(),
            schedule: self.left_over(),
            states: self.states,
        }
    }

    fn left_over(&self) -> Vec<(usize, String)> {
        let steps = self.schedule.steps.iter().enumerate();
        let left = steps.filter(|(number, _)| !self.without.steps.contains(number));
        let describe = |step: &Step| match step.trigger {
            Some(trigger) => format!(
                "{} ms, or its node at the next {trigger:?}: {}",
                step.at_ms, step.what
            ),
            None => format!("{} ms: {}", step.at_ms, step.what),
        };
        left.map(|(number, step)| (number, describe(step)))
            .collect()
    }

    async fn play(&mut self) -> Result<(), String> {
        if self.workload.shape != Shape::One {
            self.format()?;
        }
        if self.workload.layout.needs_looks() {
            spawn_local(self.checks.clone().keep_looking(self.focus.stretch()));
        }
        self.checks.expect_timely_flushes(Some(Instant::now()));
        self.cluster.start_all().await?;
        self.workload.prepare().await?;
        if self.focus == Focus::Throttled {
            self.workload.throttle_replication().await?;
        }
        let clients = self.workload.start(&self.without.clients);
        self.cluster.set_fair(false);
        self.cluster
            .expect_failures(self.schedule.has_disk_faults());
        let relay = self
            .workload
            .is_relayed
            .then(|| self.workload.watch_relay());
        self.misfortunes().await?;
        if self.trace.is_violated() {
            return Ok(());
        }
        self.check_given_way()?;
        if let Some(relay) = relay.filter(|_| self.workload.is_calm) {
            let nodes =
                (0..self.workload.shape.nodes()).filter_map(|node| self.cluster.observer(node));
            relay.judge_calm(&nodes.collect::<Vec<_>>())?;
        }
        self.workload.store.iter().for_each(Store::heal);
        // A slow follower stays in sync. With flushes each write then takes up to two seconds, and a transaction of
        // several writes takes longer than these clients' time-outs allow.
        let outlasts_timeouts = self.is_durable
            && self.schedule.has_slow_node()
            && self.workload.suite().is_transactional();
        if self.workload.is_stranded && self.without.clients.is_empty() && !outlasts_timeouts {
            self.workload.demand_progress().await?;
        }
        if self.workload.suite() != Suite::Transactions {
            // Healing makes the clocks agree, since delays, retention and the limit on a record's time go by them.
            // Transactions must end whatever the clocks say.
            self.cluster
                .machines()
                .for_each(|machine| machine.clock.set_ahead(self.schedule.clock_jumps_ms()));
        }
        self.cluster.calm_down().await?;
        self.expect_timely_flushes_again();
        if self.focus == Focus::Throttled {
            self.workload.lift_throttle().await?;
        }
        self.workload.stop();
        self.end_of(clients).await?;
        self.workload.catch_up().await?;
        if self.focus == Focus::Damage {
            self.wait_for_repairs().await?;
        } else if self.workload.shape != Shape::One {
            self.let_repairs_finish().await?;
        }
        self.audit().await
    }

    /// Gives time to a copy that a power loss has torn: a request for its repair may first have to time out on a dead
    /// connection. The audit finds a hole that stays.
    async fn let_repairs_finish(&mut self) -> Result<(), String> {
        let deadline = Instant::now() + REPAIR_PATIENCE;
        let mut is_over = false;

        while !is_over && self.cluster.open_flaw().is_some() && Instant::now() < deadline {
            let next_look = Instant::now() + Duration::from_secs(1);
            is_over = self.cluster.until(next_look).await?;
        }
        Ok(())
    }

    /// Waits until a whole scrub has followed the last damage, and no copy is suspect.
    async fn wait_for_repairs(&mut self) -> Result<(), String> {
        let scrubbed_at = Instant::now() + Duration::from_millis(2 * damage::SCRUB_INTERVAL_MS_MAX);
        let mut is_over = self.cluster.until(scrubbed_at).await?;

        while let Some(flaw) = self.cluster.open_flaw().filter(|_| !is_over) {
            if Instant::now() > scrubbed_at + REPAIR_PATIENCE {
                return Err(format!("long after the last damage: {flaw}"));
            }
            is_over = self
                .cluster
                .until(Instant::now() + Duration::from_secs(1))
                .await?;
        }
        Ok(())
    }

    fn format(&self) -> Result<(), String> {
        let layout = self.workload.layout;
        let mut machines = self.cluster.machines();
        machines.try_for_each(|machine| machine.format(layout.initial_controllers(machine.node)))
    }

    async fn misfortunes(&mut self) -> Result<(), String> {
        let began = Instant::now();
        for (number, step) in self.schedule.steps.clone().into_iter().enumerate() {
            if self
                .until(began, began + Duration::from_millis(step.at_ms))
                .await?
            {
                break;
            }
            if self.without.steps.contains(&number) {
                continue;
            }
            let what = match step.trigger {
                Some(trigger) => self
                    .wait_for(trigger)
                    .await?
                    .map_or(step.what.clone(), |node| step.what.aimed_at(node)),
                None => step.what,
            };
            self.trace.note(&what);
            self.befall(what).await;
        }
        self.until(began, began + Duration::from_millis(self.schedule.end_ms))
            .await
            .map(drop)
    }

    /// As [`Cluster::until`], and notes the states on the way.
    async fn until(&mut self, began: Instant, time: Instant) -> Result<bool, String> {
        let mut noted_offset = -1;
        loop {
            let next = time.min(Instant::now() + LOOK_EVERY * self.focus.stretch() as u32);
            let is_over = self.cluster.until(next).await?;
            if let Some(image) = self
                .checks
                .newest_image()
                .filter(|it| it.provenance.last_offset != noted_offset)
            {
                noted_offset = image.provenance.last_offset;
                states::note(&mut self.states, &image, began.elapsed().as_millis() as u64);
            }
            if is_over || next == time {
                return Ok(is_over);
            }
        }
    }

    /// Returns the node that an event concerns, or `None` if it does not happen soon.
    async fn wait_for(&mut self, trigger: Trigger) -> Result<Option<usize>, String> {
        let (deadline, mut before) = (
            Instant::now() + TRIGGER_PATIENCE,
            self.checks.newest_image(),
        );
        while Instant::now() < deadline
            && !self
                .cluster
                .until(Instant::now() + TRIGGER_LOOK_EVERY)
                .await?
        {
            let after = self.checks.newest_image();
            let changed = before
                .as_ref()
                .zip(after.as_ref())
                .filter(|(before, after)| !Arc::ptr_eq(before, after));
            if let Some(node) = changed.and_then(|(before, after)| trigger.victim(before, after)) {
                return Ok(Some(node));
            }
            before = after;
        }
        Ok(None)
    }

    fn expect_timely_flushes_again(&mut self) {
        if std::mem::take(&mut self.are_flushes_delayed) {
            self.checks
                .expect_timely_flushes(Some(Instant::now() + AFTERMATH));
        }
    }

    async fn befall(&mut self, what: Misfortune) {
        if what.may_delay_flushes() {
            self.are_flushes_delayed = true;
            self.checks.expect_timely_flushes(None);
        }
        match what {
            Misfortune::Crash {
                nodes,
                crash,
                cut,
                down_ms,
            } => {
                for node in nodes {
                    self.cluster.kill(node, crash, cut, down_ms).await;
                }
            }
            Misfortune::Restart { node, down_ms } => self.cluster.stop(node, Some(down_ms)),
            Misfortune::Fall {
                node,
                operations,
                crash,
                down_ms,
            } => self.cluster.fall(node, operations, crash, down_ms),
            Misfortune::Full { node, bytes_left } => {
                let disk = &self.cluster.machine(node).disk;
                disk.set_capacity(disk.used_bytes() + bytes_left);
            }
            // A storm's check needs the limit that the node has started with.
            Misfortune::Descriptors { .. } if self.schedule.has_storm() => {}
            Misfortune::Storm { node, connections } => {
                broker_address(node)
                    .parse()
                    .into_iter()
                    .for_each(|address| self.net.storm(address, connections));
            }
            Misfortune::LookUps { node, trouble } => {
                self.cluster
                    .machine(node)
                    .name_server
                    .iter()
                    .for_each(|server| server.set(Some(trouble)));
            }
            Misfortune::Descriptors { node, count } => {
                self.cluster.machine(node).disk.set_open_files_max(count);
            }
            Misfortune::IoError {
                node,
                operation,
                path,
            } => {
                let fault = Fault::once(operation, path, std::io::ErrorKind::Other);
                self.cluster.break_disk(node, fault);
            }
            Misfortune::DiskFails { node } => {
                self.trace
                    .note(format_args!("{} of node {node} is broken", LOG_DIRS[1]));
                let path = format!("{}/", LOG_DIRS[1]);
                for operation in [
                    Operation::Write,
                    Operation::Sync,
                    Operation::Truncate,
                    Operation::Name,
                ] {
                    let fault = Fault::always(operation, &path, std::io::ErrorKind::Other);
                    self.cluster.break_disk(node, fault);
                }
            }
            Misfortune::SlowDisk { node, delay_ms_max } => {
                self.cluster
                    .machine(node)
                    .disk_delay_ms_max
                    .store(delay_ms_max, Ordering::Relaxed);
            }
            Misfortune::Overload { node, cost } => {
                self.cluster.machine(node).overload.set(Some(cost))
            }
            Misfortune::Clock { node, by_ms } => self.cluster.machine(node).clock.jump(by_ms),
            Misfortune::Pause { node, for_ms } => self.cluster.pause(node, for_ms),
            Misfortune::Connections { how, one_of } => self.net.cut(how, one_of),
            Misfortune::Weather(weather) => self.net.set_weather(weather),
            Misfortune::Blocked(pairs) => self.net.set_blocked(pairs),
            Misfortune::Rejected(pairs) => self.net.reject(pairs),
            Misfortune::Sick { node, sickness } => self.fall_sick(node, sickness),
            Misfortune::Damage {
                node,
                damage,
                waits_for_start,
            } => self.cluster.damage(node, damage, waits_for_start),
            Misfortune::SecondDiskEmptied { node } => self.workload.empty_second_disk(node),
            Misfortune::Heal => {
                self.cluster.heal();
                self.expect_timely_flushes_again();
            }
        }
    }

    fn fall_sick(&mut self, node: usize, sickness: Sickness) {
        if self.focus == Focus::Sick {
            self.sick = Some((node, sickness, self.image_beside(node).unwrap_or_default()));
        }
        self.cluster.sicken(node, sickness);
    }

    fn check_given_way(&self) -> Result<(), String> {
        let Some((node, sickness, before)) = &self.sick else {
            return Ok(());
        };
        let image = self
            .image_beside(*node)
            .ok_or("a node that is well has ended")?;
        sickness::check_given_way(before, &image, *node, *sickness)
    }

    fn image_beside(&self, node: usize) -> Option<Arc<MetadataImage>> {
        self.checks
            .image_of(&name(Party::Node((node + 1) % self.workload.shape.nodes())))
    }

    /// Kills and starts the nodes one after the other.
    async fn kill_in_turn(&mut self) -> Result<(), String> {
        for node in 0..self.workload.shape.nodes() {
            self.cluster
                .kill(node, Crash::Process, Some(Cut::Reset), 0)
                .await;
            self.cluster.start_all().await?;
            tokio::time::sleep(Duration::from_secs(1)).await;
        }
        Ok(())
    }

    async fn end_of(&mut self, clients: Vec<JoinHandle<()>>) -> Result<(), String> {
        for client in clients {
            if tokio::time::timeout(END_OF_CLIENTS, client).await.is_err() {
                return Err("a client does not come to its end".to_owned());
            }
        }
        Ok(())
    }

    /// Everything is read once more, before and after a restart, and the folders are looked at. The first reading
    /// shows that the cluster has become whole by itself.
    async fn audit(&mut self) -> Result<(), String> {
        for kills in [self.ends_with_kills, false] {
            if self.trace.is_violated() {
                return Ok(());
            }
            self.workload.audit().await?;
            if kills {
                self.kill_in_turn().await?;
                continue;
            }
            self.cluster.stop_all().await?;
            self.cluster.machines().for_each(Machine::verify);
            self.compare_replicas()?;
            self.cluster.start_all().await?;
        }
        self.cluster.stop_all().await
    }
}

impl Run {
    /// All nodes are stopped and were in sync, and nobody has produced since.
    fn compare_replicas(&self) -> Result<(), String> {
        for partition in crate::names::partitions() {
            // A tiered replica may have no local batch left to tell its end.
            self.compare(&partition.to_string(), !self.workload.suite().is_tiered())?;
        }
        for topic in [
            "__consumer_offsets",
            "__transaction_state",
            "__share_group_state",
            crate::names::CHANGELOG,
        ] {
            for folder in (0..2).map(|index| format!("{topic}-{index}")) {
                lost_by_compaction(&self.held(&folder))?
                    .iter()
                    .for_each(|lost| self.trace.violation(lost));
                // A repair closes a segment, which one replica then compacts. Without damage to the disks, only a
                // power loss that tears the middle of a log leads to one.
                if !self.workload.is_compacting() && self.focus != Focus::Damage {
                    let mut replicas = self.held(&folder);
                    replicas.retain(|(node, ..)| {
                        !self
                            .cluster
                            .machine(*node)
                            .repaired
                            .lock()
                            .contains(&folder)
                    });
                    differences(&replicas, false)?
                        .iter()
                        .for_each(|difference| self.trace.violation(difference));
                }
            }
        }
        let deleting = self.held(&format!("{}-0", workload::DELETING_TOPIC));
        lost_by_compaction(&deleting)?
            .iter()
            .for_each(|lost| self.trace.violation(lost));
        self.compare(&format!("{}-0", crate::names::UNCLEAN_TOPIC), false)?;
        self.compare("__cluster_metadata-0", false)
    }

    fn compare(&self, folder: &str, are_in_sync: bool) -> Result<(), String> {
        let found = differences(&self.held(folder), are_in_sync)?;
        found
            .iter()
            .for_each(|difference| self.trace.violation(difference));
        Ok(())
    }

    /// Returns the replicas of a partition: the node, its disk, and the folder on it.
    fn held(&self, folder: &str) -> Vec<(usize, &SimulatedDisk, PathBuf)> {
        let machines = self.cluster.machines();
        machines
            .filter_map(|it| Some((it.node, &it.disk, it.replica_dir(folder)?)))
            .collect()
    }
}
