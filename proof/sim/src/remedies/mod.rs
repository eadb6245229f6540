//! The suite `remedies`: a seed runs twice through the same faults, with and without the automatic remedy for the
//! first of them. The remedy must cost neither writes nor copies nor records.

mod trial;

use std::sync::Arc;
use std::time::Duration;

use klamm_log::disk::simulated::Crash;
use klamm_metadata::MetadataImage;
use tokio::task::spawn_local;
use tokio::time::Instant;

use self::trial::{Fault, Score, SecondFault, TRIAL_SECONDS, Trial};
use crate::check::{Checks, Counts};
use crate::cluster::Cluster;
use crate::machine::machine;
use crate::network::{Cut, Net, Party};
use crate::panics;
use crate::plants::Plants;
use crate::random::Dice;
use crate::scenario::{Outcome, Scenario};
use crate::shape::{Layout, Shape};
use crate::states::States;
use crate::tap::Tap;
use crate::trace::Trace;
use crate::workload::Workload;
use crate::workload::pulse::{Pulse, SAFE};

/// Kafka's session, and a lag time that ends well within the trial.
const SETTINGS: [&str; 4] = [
    "broker.session.timeout.ms=9000",
    "broker.heartbeat.interval.ms=2000",
    "replica.lag.time.max.ms=10000",
    "klamm.metadata.reserve.bytes=262144",
];

/// The time before the fault, and the moments after its beginning.
const CALM: Duration = Duration::from_secs(3);
const BRIEF_END: Duration = Duration::from_secs(3);
const SECOND_FAULT: Duration = Duration::from_secs(12);
const END: Duration = Duration::from_secs(TRIAL_SECONDS as u64);
/// Longer than the trial.
const DOWN_MS: u64 = 60_000;
/// Records below this offset are deleted during the fault. All replicas have had them since before it.
const DELETED_BELOW: i64 = 3;

/// Runs a scenario on three nodes, or on three controllers and three brokers.
pub(crate) async fn simulate(scenario: &Scenario) -> Outcome {
    let trace = Trace::new(scenario.has_details);
    let _logs = trace.capture_logs();
    let shape = if scenario.shape == Shape::Separate {
        Shape::Separate
    } else {
        Shape::Three
    };
    let trial = Trial::draw(scenario.seed, shape, scenario.focus);
    let mut scores = Vec::new();
    for switch in [None, Some(trial.switch())] {
        trace.note(format_args!("{trial:?} begins, with the switch {switch:?}"));
        let mut run = Run::new(scenario, shape, switch, &trace);
        let looking = spawn_local(run.workload.checks.clone().keep_looking(1));
        let played = run.play(&trial).await;
        scores.extend(played.inspect_err(|failure| trace.violation(failure)));
        looking.abort();
        run.cluster.bury().await;
        if trace.is_violated() {
            break;
        }
    }
    if let ([with, without], false) = (&scores[..], trace.is_violated()) {
        trace.note(format_args!(
            "{with:?} with the remedy, and {without:?} without it"
        ));
        trace.judge("remedies", trial.judge(*with, *without));
    }
    panics::take()
        .iter()
        .for_each(|panic| trace.violation(panic));
    let (recorded, virtual_ms) = (trace.recorded(), trace.now_ms());
    Outcome {
        recorded,
        counts: Counts::default(),
        virtual_ms,
        schedule: Vec::new(),
        states: States::new(),
    }
}

struct Run {
    cluster: Cluster,
    workload: Workload,
}

impl Run {
    fn new(scenario: &Scenario, shape: Shape, switch: Option<&str>, trace: &Trace) -> Self {
        let (seed, dice) = (scenario.seed, Dice::new(scenario.seed, "misfortunes"));
        let (is_durable, min_isr) = (dice.percent(50), dice.within(1..3) as usize);
        let layout = Layout {
            shape,
            has_dynamic_voters: false,
            is_durable,
            has_durable_writes: scenario.has_durable_writes(),
            min_isr,
        };
        trace.note(format_args!("{layout:?}"));
        let checks = Checks::new(trace.clone(), min_isr);
        if layout.has_durable_writes {
            checks.expect_durable_writes();
        }
        // The bugs are in the remedies.
        let plants = Plants::new(
            scenario.plant.filter(|_| switch.is_none()),
            Dice::new(seed, "plants"),
        );
        let net = Net::new(
            Dice::new(seed, "network"),
            trace.clone(),
            Tap::new(checks.clone(), plants.clone()),
        );
        let workload = Workload::new(
            seed,
            scenario.suite,
            layout,
            net.clone(),
            checks.clone(),
            trace.clone(),
            None,
        );
        let machines = (0..shape.nodes()).map(|node| {
            let mut machine = machine(seed, node, &workload, &plants);
            machine
                .settings
                .extend(SETTINGS.into_iter().chain(switch).map(str::to_owned));
            machine
        });
        let cluster = Cluster::new(
            machines.collect(),
            net,
            checks,
            trace.clone(),
            dice,
            is_durable,
        );
        Self { cluster, workload }
    }

    async fn play(&mut self, trial: &Trial) -> Result<Score, String> {
        let (layout, trace) = (self.workload.layout, self.workload.trace.clone());
        self.cluster
            .machines()
            .try_for_each(|machine| machine.format(layout.initial_controllers(machine.node)))?;
        self.cluster.start_all().await?;
        let mut pulse = Pulse::start(&self.workload).await?;
        self.cluster.until(Instant::now() + CALM).await?;
        let (began, began_ms, before) = (Instant::now(), trace.now_ms(), self.image()?);
        self.cluster.set_fair(false);
        self.strike(trial).await?;
        if trial.fault == Fault::Moves {
            pulse.move_leaders_until(began + SECOND_FAULT);
        }
        self.cluster.until(began + BRIEF_END).await?;
        if trial.is_brief {
            self.cluster.heal();
        }
        pulse.delete_below(DELETED_BELOW);
        self.cluster.until(began + SECOND_FAULT).await?;
        self.check_deletion(trial)?;
        let early_seconds = pulse.served_seconds(began_ms, trial.usual_wait_seconds());
        match trial.second {
            Some(SecondFault::Stopped(node)) => self.cluster.stop(node, Some(DOWN_MS)),
            Some(SecondFault::Killed(node)) => {
                self.cluster
                    .kill(node, Crash::Process, Some(Cut::Reset), DOWN_MS)
                    .await
            }
            None => {}
        }
        self.cluster.until(began + END).await?;
        let served_seconds = pulse.served_seconds(began_ms, trial.usual_wait_seconds());
        // All nodes may be down.
        let after = self.image().unwrap_or_default();
        let safe = after
            .topics
            .by_name(SAFE)
            .into_iter()
            .flat_map(|topic| topic.partitions());
        let copies = safe
            .map(|(_, partition)| partition.isr.len())
            .min()
            .unwrap_or(0);
        self.cluster.calm_down().await?;
        // The deleted records were acknowledged long before.
        let lost = pulse.finish(began_ms - 1000).await?;
        let elections = leader_epochs(&after) - leader_epochs(&before);
        Ok(Score {
            served_seconds,
            early_seconds,
            copies,
            elections,
            quorum_epoch: after.provenance.last_epoch,
            lost,
        })
    }

    async fn strike(&mut self, trial: &Trial) -> Result<(), String> {
        let shape = self.workload.shape;
        let controllers = (0..shape.nodes()).filter(|node| shape.is_controller(*node));
        for &victim in &trial.victims {
            match trial.fault {
                Fault::Sick(sickness) => self.cluster.sicken(victim, sickness),
                Fault::Killed => {
                    self.cluster
                        .kill(victim, Crash::Process, Some(Cut::Reset), DOWN_MS)
                        .await
                }
                Fault::Moves => {}
                Fault::Rejected => {
                    self.workload.net.reject(
                        controllers
                            .clone()
                            .map(|node| (Party::Node(node), Party::Node(victim))),
                    );
                }
            }
        }
        for node in controllers.filter(|_| trial.fault == Fault::Rejected) {
            self.cluster.stop(node, Some(0));
            self.cluster.until(Instant::now() + BRIEF_END).await?;
        }
        Ok(())
    }

    /// A replica whose disk takes no writes must still learn of deleted records, or it would never get room.
    fn check_deletion(&self, trial: &Trial) -> Result<(), String> {
        let (Fault::Sick(sickness), [victim]) = (trial.fault, &trial.victims[..]) else {
            return Ok(());
        };
        let (Some(observer), true) = (self.cluster.observer(*victim), sickness.refuses_writes())
        else {
            return Ok(());
        };
        let topic_id = self.image()?.topics.by_name(SAFE).map(|topic| topic.id);
        let mut replicas = observer
            .replicas()
            .into_iter()
            .filter(|(id, _)| Some(id.topic_id) == topic_id);
        match replicas.find(|(_, replica)| replica.log_start_offset < DELETED_BELOW) {
            Some((id, _)) => Err(format!(
                "node {victim} keeps deleted records of {SAFE}-{} on its full disk",
                id.partition
            )),
            None => Ok(()),
        }
    }

    fn image(&self) -> Result<Arc<MetadataImage>, String> {
        self.workload
            .checks
            .newest_image()
            .ok_or_else(|| "no node is up".to_owned())
    }
}

fn leader_epochs(image: &MetadataImage) -> i32 {
    image
        .topics
        .iter()
        .flat_map(|topic| topic.partitions())
        .map(|(_, partition)| partition.leader_epoch)
        .sum()
}
