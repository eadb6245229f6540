//! The nodes of a cluster as they come and go.
//!
//! Each node is down, starting, up or stopping. What takes its time (a start, a stop) goes on by itself;
//! [`Cluster::turn`] waits for the next change and acts on it. So a node can die while it starts, and others
//! go on meanwhile.

use std::sync::atomic::Ordering;
use std::time::Duration;

use klamm_broker::Observer;
use klamm_log::disk::simulated::{Crash, Fault};
use tokio::task::JoinSet;
use tokio::time::Instant;

use crate::check::Checks;
use crate::damage::{self, Damage, Decay, Scene};
use crate::machine::Machine;
use crate::network::{Cut, Net, Party, Weather};
use crate::panics;
use crate::process::DISK_DELAY_MS_MAX;
use crate::random::Dice;
use crate::sickness::{CAPACITY_BYTES, Sickness};
use crate::trace::Trace;

/// How often it is looked whether a node can go on, and how long one that cannot stays down.
const FAILURE_CHECK: Duration = Duration::from_secs(1);
const FAILED_DOWN_MS: u64 = 500;

/// Longer than any process stands still.
const LONGEST_PAUSE: Duration = Duration::from_secs(4);

/// The cluster.
pub(crate) struct Cluster {
    nodes: Vec<Node>,
    net: Net,
    checks: Checks,
    trace: Trace,
    dice: Dice,
    /// Whether a power loss must lose nothing.
    is_durable: bool,
    changes: JoinSet<(usize, u64, Change)>,
    /// When it is looked next whether nodes can go on.
    look_at: Instant,
    /// Nothing goes wrong any more: a start that fails is held against the node.
    is_fair: bool,
    /// Whether disks break, so that a node may find that it cannot go on.
    may_fail: bool,
    decay: Decay,
}

struct Node {
    machine: Machine,
    state: NodeLifecycle,
    /// Counts its processes, so that what became of an earlier one is not taken for the current one's.
    life: u64,
    /// What becomes of the disk when the machine goes down in the middle of an operation, and how long it
    /// stays down.
    fall: (Crash, u64),
    /// Its disk was put right, and it has not started since.
    is_healed: bool,
    /// Whether its disk has had I/O errors. Lack of room or of descriptors does not count.
    has_broken_disk: bool,
    resume_at: Option<Instant>,
    /// What happens to its files before its next start.
    due_damage: Vec<Damage>,
}

enum NodeLifecycle {
    Down { until: Option<Instant> },
    Starting,
    Up(klamm_node::Node),
    Stopping { down_ms: Option<u64> },
}

enum Change {
    Started(Result<klamm_node::Node, String>),
    Stopped(Result<(), String>),
    Died,
}

impl Cluster {
    /// All nodes are down.
    pub(crate) fn new(
        machines: Vec<Machine>,
        net: Net,
        checks: Checks,
        trace: Trace,
        dice: Dice,
        is_durable: bool,
    ) -> Self {
        let nodes = machines.into_iter().map(Node::new).collect();
        let (changes, look_at) = (JoinSet::new(), Instant::now());
        Self {
            nodes,
            net,
            checks,
            trace,
            dice,
            is_durable,
            changes,
            look_at,
            is_fair: true,
            may_fail: true,
            decay: Decay::default(),
        }
    }

    /// From now on things go wrong, or no longer do.
    pub(crate) fn set_fair(&mut self, is_fair: bool) {
        self.is_fair = is_fair;
    }

    /// From now on disks break, or they do not in the whole run.
    pub(crate) fn expect_failures(&mut self, may_fail: bool) {
        self.may_fail = may_fail;
    }

    /// Has a node's disk fail with an I/O error.
    pub(crate) fn break_disk(&mut self, node: usize, fault: Fault) {
        self.nodes[node].has_broken_disk = true;
        self.machine(node).disk.inject(fault);
    }

    /// Damages a node's files, at once or just before its next start.
    pub(crate) fn damage(&mut self, node: usize, damage: Damage, waits_for_start: bool) {
        if waits_for_start {
            return self.nodes[node].due_damage.push(damage);
        }

        let others = self.machines().filter(|machine| machine.node != node);
        let scene = Scene {
            others: others.map(damage::files_of).collect(),
            is_running: !self.is_down(node),
            victim: &mut self.nodes[node].machine,
        };
        let Some(done) = self.decay.apply(damage, scene) else {
            return;
        };

        self.trace.note(format_args!("node {node}: {done}"));
        self.checks.note_damage(node, damage.hits_metadata());
    }

    /// Returns a flaw that some node has not repaired.
    pub(crate) fn open_flaw(&self) -> Option<String> {
        // An only node names what a power loss has taken, although it was acknowledged.
        let is_promised = |partition: &klamm_layout::names::TopicPartition, offsets| {
            self.nodes.len() > 1
                && self
                    .checks
                    .has_told_of(&partition.topic, partition.partition, offsets)
        };
        self.machines()
            .find_map(|machine| damage::open_flaw(machine, is_promised))
    }

    /// The machines.
    pub(crate) fn machines(&self) -> impl Iterator<Item = &Machine> {
        self.nodes.iter().map(|node| &node.machine)
    }

    /// The machine of a node.
    pub(crate) fn machine(&self, node: usize) -> &Machine {
        &self.nodes[node].machine
    }

    pub(crate) fn machine_mut(&mut self, node: usize) -> &mut Machine {
        &mut self.nodes[node].machine
    }

    pub(crate) fn is_down(&self, node: usize) -> bool {
        matches!(self.nodes[node].state, NodeLifecycle::Down { .. })
    }

    /// Starts a node that is down, or one that is stopping as soon as it has stopped.
    pub(crate) fn start_soon(&mut self, node: usize) {
        match &mut self.nodes[node].state {
            NodeLifecycle::Down { .. } => {
                self.net.cut_from(node, Cut::Reset);
                self.start(node);
            }
            NodeLifecycle::Stopping { down_ms } => *down_ms = Some(0),
            NodeLifecycle::Starting | NodeLifecycle::Up(_) => {}
        }
    }

    /// Starts all nodes that are down, and waits until all are up.
    ///
    /// # Errors
    /// Why one does not start.
    pub(crate) async fn start_all(&mut self) -> Result<(), String> {
        for node in 0..self.nodes.len() {
            if self.is_down(node) {
                self.start(node);
            }
        }
        while !self
            .nodes
            .iter()
            .all(|node| matches!(node.state, NodeLifecycle::Up(_)))
        {
            self.turn().await?;
        }
        Ok(())
    }

    /// Stops all nodes in order, one after the other, and waits until all are down.
    ///
    /// # Errors
    /// Why one does not stop.
    pub(crate) async fn stop_all(&mut self) -> Result<(), String> {
        for node in 0..self.nodes.len() {
            self.stop(node, None);
        }
        while !self
            .nodes
            .iter()
            .all(|node| matches!(node.state, NodeLifecycle::Down { .. }))
        {
            self.turn().await?;
        }
        Ok(())
    }

    /// The next change of a node, and what follows from it at once.
    ///
    /// # Errors
    /// What must not happen to a node.
    pub(crate) async fn turn(&mut self) -> Result<(), String> {
        self.turn_unless(std::future::pending()).await.map(drop)
    }

    /// Returns false if `timeout` comes first. A change that has begun is always completed, or its
    /// node would stay between two states.
    async fn turn_unless(&mut self, timeout: impl Future<Output = ()>) -> Result<bool, String> {
        let due = self
            .nodes
            .iter()
            .filter_map(Node::due)
            .min()
            .map_or(self.look_at, |due| due.min(self.look_at));
        tokio::select! {
            biased;
            Some(Ok((node, life, change))) = self.changes.join_next(), if !self.changes.is_empty() => {
                if life == self.nodes[node].life {
                    self.changed(node, change).await?;
                }
            }
            () = tokio::time::sleep_until(due) => self.act(),
            () = timeout => return Ok(false),
        }
        Ok(true)
    }

    fn act(&mut self) {
        let now = Instant::now();
        for node in 0..self.nodes.len() {
            if self.nodes[node].resume_at.is_some_and(|at| at <= now) {
                self.resume(node);
            }
            if matches!(self.nodes[node].state, NodeLifecycle::Down { until: Some(until) } if until <= now)
            {
                self.net.cut_from(node, Cut::Reset);
                if self.dice.percent(50) {
                    self.heal_node(node);
                }
                self.start(node);
            }
        }
        if self.look_at <= now {
            self.look_at = now + FAILURE_CHECK;
            (0..self.nodes.len()).for_each(|node| self.end_if_failed(node));
        }
    }

    /// A node that cannot go on ends itself, and whoever looks after it has the disk repaired and starts it
    /// again.
    fn end_if_failed(&mut self, index: usize) {
        let NodeLifecycle::Up(running) = &self.nodes[index].state else {
            return;
        };
        if let Some(reason) = running.server().failure() {
            self.trace
                .note(format_args!("node {index} cannot go on: {reason}"));
            // A full metadata log may end a node. Only an I/O error may take a directory offline.
            let is_needlessly_offline =
                running.server().has_lost_directory() && !self.nodes[index].may_lose_directory();
            if !self.may_fail || is_needlessly_offline {
                self.trace.violation(format_args!(
                    "node {index} gives up, and no disk is broken: {reason}"
                ));
            }
            self.stop(index, Some(FAILED_DOWN_MS));
        }
    }

    fn start(&mut self, index: usize) {
        for damage in std::mem::take(&mut self.nodes[index].due_damage) {
            self.damage(index, damage, false);
        }

        let node = &mut self.nodes[index];
        node.life += 1;
        node.state = NodeLifecycle::Starting;
        let (life, starting) = (node.life, node.machine.start());
        let process = node.machine.process.clone();
        self.changes
            .spawn_local(async move { (index, life, Change::Started(starting.await)) });
        self.changes.spawn_local(async move {
            process.dead().await;
            (index, life, Change::Died)
        });
    }

    /// Stops a node in order; it starts again after `down_ms`, if that is given.
    pub(crate) fn stop(&mut self, index: usize, down_ms: Option<u64>) {
        let node = &mut self.nodes[index];
        if !matches!(node.state, NodeLifecycle::Up(_)) {
            return;
        }
        let NodeLifecycle::Up(running) =
            std::mem::replace(&mut node.state, NodeLifecycle::Stopping { down_ms })
        else {
            return;
        };
        self.trace.note(format_args!("node {index} is stopped"));
        let (life, stopping) = (node.life, node.machine.stop(running));
        self.changes
            .spawn_local(async move { (index, life, Change::Stopped(stopping.await)) });
    }

    async fn changed(&mut self, index: usize, change: Change) -> Result<(), String> {
        match (change, &self.nodes[index].state) {
            (Change::Started(Ok(running)), NodeLifecycle::Starting) => {
                self.trace.note(format_args!("node {index} runs"));
                self.nodes[index].machine.process.note_start();
                self.checks.process_runs(index, running.server().observer());
                self.nodes[index].state = NodeLifecycle::Up(running);
                self.nodes[index].is_healed = false;
                Ok(())
            }
            (Change::Started(Err(reason)), NodeLifecycle::Starting) => {
                self.start_failed(index, &reason).await
            }
            (Change::Stopped(stopped), NodeLifecycle::Stopping { down_ms }) => {
                let down_ms = *down_ms;
                if let Err(reason) = &stopped {
                    self.trace.note(format_args!(
                        "node {index} does not stop in order: {reason}"
                    ));
                }
                let crash = self.fallen(index).unwrap_or(Crash::Process);
                self.end(index, crash, Some(Cut::Reset), down_ms).await;
                if self.is_fair { stopped } else { Ok(()) }
            }
            (Change::Died, NodeLifecycle::Up(_)) => {
                let (crash, down_ms) = self.nodes[index].fall;
                self.kill(index, crash, Some(Cut::Reset), down_ms).await;
                Ok(())
            }
            _ => Ok(()),
        }
    }

    /// What is wrong with the disk may keep a node from starting; once that is put right nothing may.
    async fn start_failed(&mut self, index: usize, reason: &str) -> Result<(), String> {
        self.trace
            .note(format_args!("node {index} does not start: {reason}"));
        let fallen = self.fallen(index);
        let was_healed = self.nodes[index].is_healed;
        self.end(
            index,
            fallen.unwrap_or(Crash::Process),
            Some(Cut::Reset),
            Some(0),
        )
        .await;
        if fallen.is_none() && was_healed && (self.is_fair || self.nodes.len() == 1) {
            return Err(format!("node {index} does not start again: {reason}"));
        }
        self.heal_node(index);
        self.nodes[index].is_healed = true;
        Ok(())
    }

    /// What becomes of the disk of a machine that went down in the middle of an operation; none if it did
    /// not.
    fn fallen(&self, index: usize) -> Option<Crash> {
        let node = &self.nodes[index];
        node.machine.disk.is_down().then_some(node.fall.0)
    }

    /// Kills a node, and brings its disk to what it is after that.
    pub(crate) async fn kill(
        &mut self,
        index: usize,
        crash: Crash,
        cut: Option<Cut>,
        down_ms: u64,
    ) {
        if self.is_down(index) {
            return;
        }
        self.trace.note(match crash {
            Crash::Process => format!("node {index} is killed"),
            Crash::Power => format!("node {index} loses its power"),
        });
        self.end(index, crash, cut, Some(down_ms)).await;
    }

    /// The process is gone. It begins again after `down_ms`, if that is given.
    async fn end(&mut self, index: usize, crash: Crash, cut: Option<Cut>, down_ms: Option<u64>) {
        let node = &mut self.nodes[index];
        node.machine.process.die();
        self.net.close_listeners(index);
        if let Some(cut) = cut {
            self.net.cut_from(index, cut);
        }
        node.machine.process.bury().await;
        node.life += 1;
        node.resume_at = None;
        let until = down_ms.map(|down_ms| Instant::now() + Duration::from_millis(down_ms));
        node.state = NodeLifecycle::Down { until };
        node.machine.disk.restart(crash);
        if crash == Crash::Power {
            node.machine.has_lost_power = true;
            self.checks.power_lost();
        }
        if crash == Crash::Power && !self.is_durable && self.nodes.len() == 1 {
            self.checks.forgive_losses();
        }
        self.checks
            .process_ended(index, &self.nodes[index].machine.disk);
    }

    /// A machine will go down after so many operations of its disk.
    pub(crate) fn fall(&mut self, index: usize, operations: u64, crash: Crash, down_ms: u64) {
        self.nodes[index].fall = (crash, down_ms);
        self.nodes[index].machine.disk.crash_after(operations);
    }

    /// No machine goes down any more that has not done so yet.
    fn cancel_falls(&self) {
        self.machines()
            .for_each(|machine| machine.disk.crash_after(u64::MAX));
    }

    /// A process stands still for a while.
    pub(crate) fn pause(&mut self, index: usize, for_ms: u64) {
        self.nodes[index].machine.process.pause(true);
        self.nodes[index].resume_at = Some(Instant::now() + Duration::from_millis(for_ms));
    }

    fn resume(&mut self, index: usize) {
        self.nodes[index].resume_at = None;
        self.nodes[index].machine.process.pause(false);
    }

    /// Nothing is wrong any more with disks and network.
    pub(crate) fn heal(&mut self) {
        self.trace.note("disks and network are well");
        (0..self.nodes.len()).for_each(|node| self.heal_disk(node));
        self.net.heal();
    }

    /// A node falls sick until the next healing.
    pub(crate) fn sicken(&self, node: usize, sickness: Sickness) {
        let (machine, sick) = (self.machine(node), Party::Node(node));
        let others = (0..self.nodes.len())
            .map(Party::Node)
            .filter(|other| *other != sick);
        machine.health.set(Some(sickness));
        match sickness {
            Sickness::Full => machine.disk.set_capacity(machine.disk.used_bytes()),
            Sickness::CutOff => self
                .net
                .block(others.flat_map(|other| [(sick, other), (other, sick)])),
            Sickness::Deaf => self.net.block(others.map(|other| (other, sick))),
            Sickness::OneWay => self.net.make_unreachable(sick),
            Sickness::NearlyFull | Sickness::Refusing | Sickness::Slow | Sickness::Frozen => {}
        }
    }

    /// Returns a look into a node; `None` unless it is up.
    pub(crate) fn observer(&self, index: usize) -> Option<Observer> {
        match &self.nodes[index].state {
            NodeLifecycle::Up(running) => Some(running.server().observer()),
            _ => None,
        }
    }

    /// Lets the cluster go on until a time. Returns whether the run is over, because something happened that
    /// must not.
    pub(crate) async fn until(&mut self, time: Instant) -> Result<bool, String> {
        while !self.trace.is_violated() && !panics::any() {
            if !self.turn_unless(tokio::time::sleep_until(time)).await? {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Heals the world, and starts the nodes that are down. A running node is restarted only if an I/O error has taken
    /// a log directory offline, since its disk has to be repaired. From all other faults it must recover by itself.
    pub(crate) async fn calm_down(&mut self) -> Result<(), String> {
        self.trace.note("no more misfortunes");
        self.heal();
        self.cancel_falls();
        // Paused nodes resume by themselves, and interrupted starts and stops finish.
        self.until(Instant::now() + LONGEST_PAUSE).await?;
        self.set_fair(true);
        self.start_all().await?;
        for node in 0..self.nodes.len() {
            // A stop that a damage was to follow may have met the node while it was starting.
            self.nodes[node].due_damage.clear();
            if self
                .observer(node)
                .is_some_and(|observer| observer.has_offline_directory())
            {
                if !self.nodes[node].may_lose_directory() {
                    return Err(format!(
                        "a log directory of node {node} is offline, though its disk had no I/O error"
                    ));
                }
                self.kill(node, Crash::Process, Some(Cut::Reset), 0).await;
                self.start_all().await?;
            }
        }
        Ok(())
    }

    fn heal_node(&mut self, index: usize) {
        self.heal_disk(index);
        if self.nodes.len() == 1 {
            self.net.set_weather(Weather::FAIR);
        }
    }

    fn heal_disk(&mut self, index: usize) {
        self.trace
            .note(format_args!("the disk of node {index} is well"));
        let machine = &self.nodes[index].machine;
        machine.disk.withdraw_faults();
        machine.health.set(None);
        machine.overload.set(None);
        machine.disk.set_capacity(CAPACITY_BYTES);
        machine
            .disk
            .set_open_files_max(machine.descriptors_max.unwrap_or(u64::MAX));
        machine
            .name_server
            .iter()
            .for_each(|server| server.set(None));
        machine
            .disk_delay_ms_max
            .store(DISK_DELAY_MS_MAX, Ordering::Relaxed);
    }

    /// The run is over.
    pub(crate) async fn bury(&mut self) {
        for node in &self.nodes {
            node.machine.process.bury().await;
        }
    }
}

impl Node {
    fn new(machine: Machine) -> Self {
        let state = NodeLifecycle::Down { until: None };
        Self {
            machine,
            state,
            life: 0,
            fall: (Crash::Process, 0),
            is_healed: false,
            has_broken_disk: false,
            resume_at: None,
            due_damage: Vec::new(),
        }
    }

    fn may_lose_directory(&self) -> bool {
        self.has_broken_disk || self.machine.process.could_not_salvage()
    }

    /// When something is to be done with it.
    fn due(&self) -> Option<Instant> {
        let start_at = match self.state {
            NodeLifecycle::Down { until } => until,
            _ => None,
        };
        start_at.into_iter().chain(self.resume_at).min()
    }
}
