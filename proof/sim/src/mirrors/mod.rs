//! The suite `mirrors`: two clusters, and exact mirrors across a slow and lossy link.
//!
//! In each round clients write to one cluster while nodes, mirrors and connections fail. Then the other
//! cluster is promoted, by plan or after all nodes of the first were killed, and the direction is reversed.
//! Two mirror processes run at once, and one may sleep through a promotion.

mod audit;
mod clients;
mod flows;

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use klamm_broker::InitialControllers;
use klamm_broker::environment::Clock;
use klamm_exact::{Environment, Mirror, MirrorRole, Promotion};
use klamm_log::disk::simulated::Crash;
use klamm_records::Compression;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use self::audit::eventually;
use self::clients::{Clients, TOPICS};
use crate::check::{Checks, differences};
use crate::clock::WallClock;
use crate::cluster::Cluster;
use crate::machine::Machine;
use crate::machine::machine;
use crate::network::{Cut, MIRROR, Net};
use crate::panics;
use crate::plants::Plants;
use crate::random::Dice;
use crate::scenario::{Outcome, Scenario};
use crate::shape::{LOG_DIRS, Layout, MIN_ISR, Shape, broker_address, controller_address, node_id};
use crate::states::States;
use crate::tap::Tap;
use crate::trace::Trace;
use crate::workload::Workload;

const ROUNDS: usize = 3;
const MISFORTUNES_PER_ROUND: usize = 6;

type Failure = Box<dyn std::error::Error>;

/// Runs a scenario. Each cluster has one node, or three for every other shape.
pub(crate) async fn simulate(scenario: &Scenario) -> Outcome {
    let mut run = Run::new(scenario);
    let trace = run.trace.clone();
    let _logs = trace.capture_logs();
    trace.judge(
        "mirrors",
        run.play().await.map_err(|failure| failure.to_string()),
    );
    run.nodes.bury().await;
    panics::take()
        .iter()
        .for_each(|panic| trace.violation(panic));
    Outcome {
        recorded: trace.recorded(),
        counts: run.clients.counts(),
        virtual_ms: trace.now_ms(),
        schedule: Vec::new(),
        states: States::new(),
    }
}

struct Run {
    /// The nodes of both clusters.
    nodes: Cluster,
    clients: Clients,
    /// The mirror processes, each with its host's name.
    processes: [(String, JoinSet<()>); 2],
    net: Net,
    dice: Dice,
    trace: Trace,
    clock: WallClock,
}

impl Run {
    fn new(scenario: &Scenario) -> Self {
        let Scenario {
            seed,
            shape,
            suite,
            plant,
            has_details,
            ..
        } = *scenario;
        let (trace, dice) = (Trace::new(has_details), Dice::new(seed, "misfortunes"));
        // The checks on the wire know one cluster only, so their findings go to a trace that nobody reads.
        let checks = Checks::new(Trace::new(false), MIN_ISR);
        let plants = Plants::new(plant, Dice::new(seed, "plants"));
        let net = Net::new(
            Dice::new(seed, "network"),
            trace.clone(),
            Tap::new(checks.clone(), plants.clone()),
        );
        let shape = if shape == Shape::One {
            shape
        } else {
            Shape::Three
        };
        let layout = Layout {
            shape,
            has_dynamic_voters: false,
            is_durable: dice.percent(50),
            has_durable_writes: scenario.has_durable_writes(),
            min_isr: MIN_ISR,
        };
        let clients = Clients::new(shape.nodes(), net.clone(), Dice::new(seed, "clients"));
        let workload = Workload::new(
            seed,
            suite,
            layout,
            net.clone(),
            checks.clone(),
            trace.clone(),
            None,
        );
        let machines = (0..2 * shape.nodes()).map(|node| {
            let mut machine = machine(seed, node, &workload, &plants);
            let voters = clients
                .nodes(node / shape.nodes())
                .map(|it| format!("{}@{}", node_id(it), controller_address(it)));
            let voters = format!(
                "controller.quorum.voters={}",
                voters.collect::<Vec<_>>().join(",")
            );
            let listeners = format!(
                "listeners=PLAINTEXT://{},CONTROLLER://{}",
                broker_address(node),
                controller_address(node)
            );
            if machine.listen.take().is_some() {
                machine.settings.extend([
                    format!("node.id={}", node_id(node)),
                    format!("log.dirs={}", LOG_DIRS[0]),
                ]);
                machine.settings.extend(
                    [
                        "process.roles=broker,controller",
                        "controller.listener.names=CONTROLLER",
                    ]
                    .map(String::from),
                );
            }
            machine.settings.extend([listeners, voters]);
            machine
        });
        let nodes = Cluster::new(
            machines.collect(),
            net.clone(),
            checks,
            trace.clone(),
            dice.clone(),
            layout.is_durable,
        );
        net.set_distant(clients.nodes(dice.below(2) as usize), &dice);
        Self {
            nodes,
            clients,
            processes: Default::default(),
            net,
            dice,
            trace,
            clock: WallClock::new(0),
        }
    }

    async fn play(&mut self) -> Result<(), Failure> {
        for machine in self.nodes.machines() {
            let side = usize::from(self.clients.nodes(1).contains(&machine.node));
            machine.format_as(
                &format!("simulated-cluster-000{side}"),
                InitialControllers::Configured,
            )?;
        }
        self.nodes.start_all().await?;
        eventually(async || self.clients.create_topics().await).await?;
        (0..self.processes.len()).try_for_each(|process| self.restart_mirror(process))?;
        for round in 0..ROUNDS {
            self.round(round % 2).await?;
        }
        self.nodes.start_all().await?;
        self.during(self.clients.clone().audit_end(ROUNDS % 2))
            .await??;
        self.processes = Default::default();
        self.compare_replicas().await
    }

    async fn round(&mut self, source: usize) -> Result<(), Failure> {
        let (writers, group) = (
            self.clients.start_writers(source),
            self.clients.start_group(source),
        );
        for _ in 0..MISFORTUNES_PER_ROUND {
            self.wait_ms(self.dice.within(200..2500)).await?;
            self.befall().await?;
        }
        self.processes
            .iter()
            .for_each(|(name, _)| self.net.set_cut_off(name, false));
        self.nodes.start_all().await?;
        let observer = self.mirrors("observer")?.remove(source);
        let has_copies = async || match observer.roles().await? {
            roles if roles == [MirrorRole::Copy; TOPICS.len()] => Ok(()),
            roles => Err(format!("the copies stay {roles:?}").into()),
        };
        self.during(eventually(has_copies)).await??;
        self.wait_ms(self.dice.within(500..3000)).await?;
        self.net
            .set_cut_off(&self.processes[0].0, self.dice.percent(50));
        drop(group);
        let is_planned = self.dice.percent(40);
        let writers = is_planned.then_some(writers);
        self.fail_over(source, is_planned).await?;
        drop(writers);
        self.net.set_cut_off(&self.processes[0].0, false);
        self.nodes.start_all().await?;
        Ok(())
    }

    async fn fail_over(&mut self, source: usize, is_planned: bool) -> Result<(), Failure> {
        self.trace.note(format_args!(
            "cluster {} is promoted, by plan: {is_planned}",
            1 - source
        ));
        for node in self.clients.nodes(source).filter(|_| !is_planned) {
            self.nodes
                .kill(node, Crash::Process, Some(Cut::Reset), 3_600_000)
                .await;
        }
        let clients = self.clients.clone();
        let copied = self
            .during(eventually(async || clients.logs(1 - source).await))
            .await??;
        let promotion = Promotion {
            force: !is_planned,
            reverse: true,
            timeout: Duration::from_secs(60),
        };
        if self.dice.percent(50) {
            // The command is interrupted, and a node of the target dies with it.
            let mirror = self.mirrors(&clients.name(MIRROR))?.remove(source);
            let _ = timeout(
                Duration::from_millis(self.dice.below(8000)),
                mirror.promote(promotion),
            )
            .await;
            self.kill_one_of(1 - source).await;
        }
        let mirror = self.mirrors(&clients.name(MIRROR))?.remove(source);
        let report = self.during(mirror.promote(promotion)).await??;
        self.trace.note(format_args!(
            "not copied: {:?}; {:?}",
            report.missing, report.status.problems
        ));
        if is_planned && !report.missing.is_empty() {
            return Err("a planned promotion reports records that were not copied".into());
        }
        self.during(clients.audit_promotion(1 - source, &copied, is_planned))
            .await?
    }

    async fn befall(&mut self) -> Result<(), Failure> {
        let which = self.dice.below(2) as usize;
        match self.dice.below(7) {
            0..=2 => self.kill_one_of(which).await,
            3 => self
                .nodes
                .pause(self.any_node(which), self.dice.within(500..4000)),
            4 => self.restart_mirror(which)?,
            5 => self.net.set_cut_off(&self.processes[which].0, true),
            _ => self
                .net
                .cut_mirrors(*self.dice.pick(&[Cut::Reset, Cut::Deaf])),
        }
        Ok(())
    }

    async fn kill_one_of(&mut self, side: usize) {
        self.nodes
            .kill(
                self.any_node(side),
                Crash::Process,
                Some(Cut::Reset),
                self.dice.within(100..8000),
            )
            .await;
    }

    fn any_node(&self, side: usize) -> usize {
        *self
            .dice
            .pick(&self.clients.nodes(side).collect::<Vec<_>>())
    }

    fn restart_mirror(&mut self, process: usize) -> Result<(), Failure> {
        let (name, mut tasks) = (self.clients.name(MIRROR), JoinSet::new());
        self.trace
            .note(format_args!("{name} starts as process {process}"));
        for mirror in self.mirrors(&name)? {
            tasks.spawn_local(async move { match mirror.run().await {} });
        }
        // The requests that its predecessor had sent still arrive.
        self.net.set_cut_off(&self.processes[process].0, false);
        self.processes[process] = (name, tasks);
        Ok(())
    }

    /// Returns a host's mirror from the first cluster and that from the second.
    fn mirrors(&self, host: &str) -> Result<Vec<Arc<Mirror>>, Failure> {
        let servers = [0, 1].map(|side| self.clients.servers(side));
        let compression = *self.dice.pick(&[Compression::None, Compression::Lz4]);
        let clock = self.clock.clone();
        let environment = Environment {
            network: self.clients.network(host),
            now_ms: Arc::new(move || clock.now_ms()),
        };

        let mut mirrors = Vec::new();
        for source in [0, 1] {
            let flow = flows::flow_from(source, &servers, compression)?;
            mirrors.push(Mirror::new(flow, &environment));
        }
        Ok(mirrors)
    }

    async fn wait_ms(&mut self, ms: u64) -> Result<(), Failure> {
        self.during(sleep(Duration::from_millis(ms))).await
    }

    /// Lets nodes come back while `work` runs.
    async fn during<T>(&mut self, work: impl Future<Output = T>) -> Result<T, Failure> {
        let mut work = pin!(work);
        loop {
            tokio::select! {
                biased;
                turn = self.nodes.turn() => turn?,
                done = &mut work => return Ok(done),
            }
        }
    }

    async fn compare_replicas(&mut self) -> Result<(), Failure> {
        self.nodes.stop_all().await?;
        self.nodes.machines().for_each(Machine::verify);
        for (side, partition) in [0, 1]
            .into_iter()
            .flat_map(|side| clients::partitions().map(move |it| (side, it)))
        {
            let machines = self
                .clients
                .nodes(side)
                .map(|node| self.nodes.machine(node));
            let held = machines.filter_map(|it| {
                Some((it.node, &it.disk, it.replica_dir(&partition.to_string())?))
            });
            differences(
                &held.collect::<Vec<_>>(),
                partition.topic.as_ref() == TOPICS[0],
            )?
            .iter()
            .for_each(|it| self.trace.violation(it));
        }
        Ok(())
    }
}
