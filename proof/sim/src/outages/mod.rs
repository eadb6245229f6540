//! The suite `outages`: nodes that do not flush each record go down and return, in any combination.
//!
//! Other suites avoid the events after which records may be lost. This one avoids none, and derives
//! what is still promised from the disks ([`losses`]) and the metadata ([`absences`]):
//!
//! - Writes, offset commits, transactions and a share group succeed again without an operator.
//! - The share group skips no record.
//! - A rejected write is not stored over and over.
//! - An acknowledged record stays at its offset, and a deleted key stays deleted, on each replica.
//! - Only real losses are reported, evident ones always are, and their offsets are not reused.

mod absences;
mod audit;
mod disks;
mod losses;
mod plan;
mod site;

use std::collections::BTreeSet;
use std::error::Error;
use std::time::Duration;

use klamm_operations::copies::{self, Survey};
use klamm_records::{Batch, DecompressLimits};
use tokio::task::spawn_local;
use tokio::time::Instant;

use self::audit::Audit;
use self::plan::{Event, Step};
use self::site::Site;
use crate::check::{Checks, Counts, stored_batches};
use crate::cluster::Cluster;
use crate::machine::{Machine, machine};
use crate::network::Net;
use crate::panics;
use crate::plants::Plants;
use crate::random::Dice;
use crate::scenario::{Outcome, Scenario};
use crate::shape::{Layout, MIN_ISR, Shape, node_id, node_of};
use crate::tap::Tap;
use crate::trace::Trace;
use crate::workload::Workload;
use crate::workload::steady::{PLAIN, Record, Service, SteadyClients, TOPICS};

/// The time for a recovery. A request to a node without power may first have to time out.
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(50);
const POLL_INTERVAL: Duration = Duration::from_millis(500);
const LONG_ABSENCE: Duration = Duration::from_secs(70);
/// Cleaners get this time after the last repair, so that a tombstone can expire before its value.
const COMPACTION_TIME: Duration = Duration::from_secs(6);
/// The nodes are inspected so many times less often than in other suites, whose clients are busier.
const LOOK_STRETCH: u64 = 5;

pub(crate) async fn simulate(scenario: &Scenario) -> Outcome {
    let trace = Trace::new(scenario.has_details);
    let _logs = trace.capture_logs();
    let mut run = Run::new(scenario, &trace);
    let steps = plan::draw(scenario.seed, run.workload.layout);

    let played = run.play(&steps, &scenario.without.steps).await;
    run.site.cluster.bury().await;
    for violation in panics::take().into_iter().chain(played.err()) {
        trace.violation(violation);
    }

    let schedule = steps
        .iter()
        .enumerate()
        .filter(|(number, _)| !scenario.without.steps.contains(number))
        .map(|(number, step)| (number, format!("+{} ms: {:?}", step.delay_ms, step.event)));
    let acknowledged = run.clients.history().receipts.values().flatten().count() as u64;
    Outcome {
        recorded: trace.recorded(),
        counts: Counts {
            acknowledged,
            ..run.workload.checks.counts()
        },
        virtual_ms: trace.now_ms(),
        schedule: schedule.collect(),
        states: run.site.states.clone(),
    }
}

struct Run {
    site: Site,
    workload: Workload,
    clients: SteadyClients,
    /// The topics in which a broker has reported a loss.
    reported: BTreeSet<String>,
}

impl Run {
    fn new(scenario: &Scenario, trace: &Trace) -> Self {
        let Scenario {
            seed, shape, suite, ..
        } = *scenario;
        let dice = Dice::new(seed, "misfortunes");
        let layout = Layout {
            shape,
            has_dynamic_voters: false,
            is_durable: false,
            has_durable_writes: scenario.has_durable_writes(),
            min_isr: if shape == Shape::One || dice.percent(20) {
                1
            } else {
                MIN_ISR
            },
        };
        trace.note(format_args!("{layout:?}"));

        let checks = Checks::new(trace.clone(), layout.min_isr);
        if layout.has_durable_writes {
            checks.expect_durable_writes();
            checks.expect_timely_flushes(Some(Instant::now()));
        }
        let plants = Plants::new(scenario.plant, Dice::new(seed, "plants"));
        let tap = Tap::new(checks.clone(), plants.clone());
        let net = Net::new(Dice::new(seed, "network"), trace.clone(), tap);
        let workload = Workload::new(
            seed,
            suite,
            layout,
            net.clone(),
            checks.clone(),
            trace.clone(),
            None,
        );

        let machines = (0..shape.nodes()).map(|node| {
            let settings = plan::settings(seed, node);
            trace.note(format_args!("node {node} has {settings:?}"));
            let mut machine = machine(seed, node, &workload, &plants);
            machine.settings.extend(settings);
            machine
        });
        let mut cluster = Cluster::new(
            machines.collect(),
            net,
            checks,
            trace.clone(),
            dice,
            layout.survives_power_losses(),
        );
        cluster.expect_failures(false);
        Self {
            site: Site::new(cluster, &workload),
            clients: SteadyClients::new(&workload),
            workload,
            reported: BTreeSet::new(),
        }
    }

    async fn play(&mut self, steps: &[Step], omitted: &BTreeSet<usize>) -> Result<(), String> {
        self.start().await?;
        self.site.cluster.set_fair(false);
        for (number, step) in steps.iter().enumerate() {
            self.site.wait(Duration::from_millis(step.delay_ms)).await?;
            if !omitted.contains(&number) {
                self.workload
                    .trace
                    .note(format_args!("step {number}: {:?}", step.event));
                self.apply(step.event.clone()).await?;
            }
        }

        (0..self.workload.shape.nodes()).for_each(|node| self.site.start(node));
        self.check_service().await?;
        self.wait_for_repairs().await?;
        self.site.cluster.set_fair(true);
        self.site.wait(COMPACTION_TIME).await?;
        self.clients.stop().await?;
        self.audit().await
    }

    async fn start(&mut self) -> Result<(), String> {
        let layout = self.workload.layout;
        if layout.shape != Shape::One {
            for machine in self.site.cluster.machines() {
                machine.format(layout.initial_controllers(machine.node))?;
            }
        }
        if layout.needs_looks() {
            spawn_local(self.workload.checks.clone().keep_looking(LOOK_STRETCH));
        }
        self.site.cluster.start_all().await?;
        self.clients.start().await?;
        self.check_service().await?;
        // A group that loses its whole history is a new one, which may start at the log end.
        if self.workload.starts_jobs_at_latest() {
            self.site.write_back()?;
        }
        Ok(())
    }

    async fn apply(&mut self, event: Event) -> Result<(), String> {
        match event {
            Event::Fail(node, failure) => self.site.fail(node, failure).await,
            Event::Start(node) => self.site.start(node),
            Event::ControllerRestart(failure) => {
                let offline = self.site.absences.node_ids();
                let leader = self.workload.checks.quorum_leader();
                if let Some(node) = leader.filter(|id| !offline.contains(id)).and_then(node_of) {
                    self.site.fail(node, failure).await;
                    self.site.start(node);
                }
            }
            Event::Writeback => self.site.write_back()?,
            Event::SegmentRemoval(node, choice) => self.site.remove_segment(node, choice),
            Event::DiskReplacement(node) => self.site.replace_disk(node)?,
            Event::CleanupPolicy(policy) => self.clients.set_cleanup_policy(policy),
            Event::Reassignment(topic, replicas) => self.clients.reassign(topic, replicas),
            Event::PreferredElection => self.clients.elect_preferred(),
            Event::ServiceCheck => self.check_service().await?,
            Event::LongAbsence => self.prolong_absence().await?,
        }
        Ok(())
    }

    /// Gives a timer the chance to end an election that has to wait.
    async fn prolong_absence(&mut self) -> Result<(), String> {
        self.site.wait(LONG_ABSENCE / 10).await?;
        let mut partitions = self
            .site
            .image
            .topics
            .iter()
            .flat_map(|topic| topic.partitions());
        let is_waiting = partitions.any(|(_, partition)| {
            partition.replicas.len() > 1 && partition.isr.is_empty() && partition.elr.is_empty()
        });
        drop(partitions);
        if is_waiting {
            self.site.wait(LONG_ABSENCE).await?;
        }
        Ok(())
    }

    /// Waits for a new success of each client that needs no offline node.
    async fn check_service(&mut self) -> Result<(), String> {
        if !self.site.absences.has_quorum() {
            return Ok(());
        }
        let began_ms = self.workload.trace.now_ms();
        let deadline = Instant::now() + RECOVERY_TIMEOUT;

        loop {
            self.site.wait(POLL_INTERVAL).await?;
            let stalled = self.stalled_services(began_ms);
            let offline = self.site.absences.node_ids();
            if stalled.is_empty() {
                if offline.is_empty() {
                    self.survey().await?;
                }
                return Ok(());
            }
            if Instant::now() >= deadline {
                let Survey {
                    suspects,
                    waiting_elections,
                    load_failures,
                    ..
                } = self.survey().await?;
                return Err(format!(
                    "{stalled:?} do not resume with brokers {offline:?} offline: \
                     {waiting_elections:?}, {suspects:?}, {load_failures:?}"
                ));
            }
        }
    }

    fn stalled_services(&self, since_ms: u64) -> Vec<Service> {
        let Site {
            absences,
            image,
            losses,
            ..
        } = &self.site;
        let history = self.clients.history();
        Service::all()
            .filter(|service| history.served_ms.get(service) < Some(&since_ms))
            .filter(|service| {
                service
                    .topics()
                    .iter()
                    .all(|topic| absences.must_serve(image, losses, topic))
            })
            .collect()
    }

    /// Returns the damage that `klamm cluster health` would show, and checks the reported losses.
    async fn survey(&mut self) -> Result<Survey, String> {
        let responses = copies::of_brokers(self.clients.admin()).await;
        let survey = copies::survey(&responses.unwrap_or_default());
        for loss in &survey.losses {
            audit::check_report(loss, &self.site.losses)?;
            self.reported.insert(loss.topic.clone());
        }
        Ok(survey)
    }

    /// Waits until all nodes are up, and all replicas are in sync and not suspect.
    async fn wait_for_repairs(&mut self) -> Result<Survey, String> {
        let deadline = Instant::now() + RECOVERY_TIMEOUT;
        loop {
            self.site.wait(POLL_INTERVAL).await?;
            let survey = self.survey().await?;
            match self.unrepaired(&survey) {
                None => return Ok(survey),
                Some(problem) if Instant::now() >= deadline => {
                    return Err(format!("long after the last outage: {problem}"));
                }
                Some(_) => {}
            }
        }
    }

    fn unrepaired(&self, survey: &Survey) -> Option<String> {
        let shape = self.workload.shape;
        let is_any_down = (0..shape.nodes()).any(|node| self.site.cluster.observer(node).is_none());
        if is_any_down || survey.scrubs.len() < shape.brokers().len() {
            return Some("a node does not respond".to_owned());
        }
        if let Some(suspect) = survey.suspects.first() {
            return Some(format!("a replica is suspect: {suspect:?}"));
        }
        self.site.image.topics.iter().find_map(|topic| {
            let (index, partition) = topic
                .partitions()
                .find(|(_, partition)| partition.isr.len() < partition.replicas.len())?;
            Some(format!(
                "{}-{index} is not in sync: {partition:?}",
                topic.name
            ))
        })
    }

    /// Checks each topic as a consumer reads it, and then each replica on its disk.
    async fn audit(&mut self) -> Result<(), String> {
        let survey = self.wait_for_repairs().await?;
        for topic in TOPICS {
            let log = self.clients.read(topic).await;
            log.and_then(|log| Ok(self.check_log(topic, &log)?))
                .map_err(|error| format!("a consumer of {topic}: {error}"))?;
        }
        self.check_jobs()
            .await
            .map_err(|error| format!("the share group: {error}"))?;

        self.site.cluster.stop_all().await?;
        for machine in self.site.cluster.machines() {
            machine.verify();
            for topic in TOPICS {
                self.check_replica(machine, topic, &survey)
                    .map_err(|error| format!("{topic} on node {}: {error}", machine.node))?;
            }
        }
        Ok(())
    }

    /// Checks that the share group receives every record since its start.
    async fn check_jobs(&self) -> Result<(), Box<dyn Error>> {
        let mut first_offset = 0;
        if self.workload.starts_jobs_at_latest() {
            if self.site.may_have_lost_groups {
                return Ok(());
            }
            first_offset = self.clients.first_job().unwrap_or_default();
        }

        // The group may have passed a lost batch, such as a marker, before its offsets were used again.
        let partition = format!("{PLAIN}-0");
        let is_reused = |offset: i64| {
            let forfeits =
                self.site
                    .losses
                    .forfeits(&partition, offset..offset + 1, /* since_ms */ 0);
            !forfeits.is_empty()
        };
        let log = self.clients.read(PLAIN).await?;
        let offsets = log.iter().map(|record| record.offset);
        let owed = offsets.filter(|offset| *offset >= first_offset && !is_reused(*offset));
        self.clients.finish_jobs(&Vec::from_iter(owed)).await
    }

    fn check_replica(
        &self,
        machine: &Machine,
        topic: &str,
        survey: &Survey,
    ) -> Result<(), Box<dyn Error>> {
        let Some(dir) = machine.replica_dir(&format!("{topic}-0")) else {
            return Ok(());
        };
        let mut log = Vec::new();
        for bytes in stored_batches(&machine.disk, &dir)?.values() {
            let batch = Batch::parse(bytes)?;
            if batch.header().attributes.is_control() {
                continue;
            }
            let mut records = batch.records(DecompressLimits::default())?;
            while let Some(record) = records.next_record()? {
                log.push(Record::new(record.offset, record.key, record.value));
            }
        }

        for loss in &survey.losses {
            if loss.topic == topic && loss.broker == node_id(machine.node) {
                audit::check_unused(loss, &log)?;
            }
        }
        Ok(self.check_log(topic, &log)?)
    }

    fn check_log(&self, topic: &str, log: &[Record]) -> Result<(), String> {
        let history = self.clients.history();
        let audit = Audit {
            partition: &format!("{topic}-0"),
            receipts: &history.receipts[topic],
            losses: &self.site.losses,
            has_reported_loss: self.reported.contains(topic),
        };
        audit.check(log)
    }
}
