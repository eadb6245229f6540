//! The cluster: its nodes, the wires between them, and what can be done to both.

use std::ffi::OsString;
use std::net::{Ipv4Addr, TcpListener};
use std::ops::RangeInclusive;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use klamm_client::{Admin, AdminConfig, Quorum, Uuid};
use klamm_harness::process::{
    self, Commands, Member, Node, Roles, Voters, free_ports_from, output_of,
};
use klamm_harness::waiting::Wait;

use crate::arguments::Arguments;
use crate::disk;
use crate::draw::{Draw, Kind};
use crate::failure::{Failure, Result};
use crate::proxy::{Cut, Wires};
use crate::settings::{self, PORTS_PER_NODE, Ports};

/// How long a node with a new disk may take to get its vote back.
const REJOIN_TIME_MAX: Duration = Duration::from_secs(60);

/// Its nodes are killed when it is dropped. Their own disks stay, to be looked at.
pub(crate) struct Cluster {
    nodes: process::Cluster,
    wires: Wires,
    cluster_id: String,
    base_port: u16,
    voters: Voters,
    has_own_disks: bool,
}

impl Cluster {
    /// Formats and starts all nodes in this folder.
    pub(crate) async fn start(
        arguments: &Arguments,
        folder: &Path,
        has_own_disks: bool,
    ) -> Result<Self> {
        let klamm = arguments.klamm()?;
        let base_port = base_port(arguments)?;
        let members = (1..=arguments.nodes).map(|id| {
            let ports = Ports::of(base_port, id);
            Member {
                commands: commands(arguments, &klamm),
                roles: Roles::Combined,
                address: (Ipv4Addr::LOCALHOST, ports.clients()).into(),
                controller: (Ipv4Addr::LOCALHOST, ports.controllers_proxy()).into(),
            }
        });
        let voters = match arguments.static_voters {
            true => Voters::Static,
            false => Voters::Dynamic,
        };
        let mut cluster = Self {
            nodes: process::Cluster::create(folder, members.collect(), voters, settings::USUAL)?,
            wires: Wires::new(),
            cluster_id: random_uuid(&klamm)?,
            base_port,
            voters,
            has_own_disks,
        };

        for (id, node) in (1..).zip(cluster.nodes.nodes()) {
            node.add_settings(&settings::listeners(cluster.ports(id)))?;
            node.add_settings(&arguments.set.join("\n"))?;
            if has_own_disks {
                disk::mount(node.data())?;
            }
        }
        cluster.format(&klamm)?;

        for id in cluster.ids() {
            let ports = cluster.ports(id);
            let wires = &mut cluster.wires;
            wires.lead(id, ports.brokers_proxy(), ports.brokers());
            wires.lead(id, ports.controllers_proxy(), ports.controllers());
        }
        cluster.start_all()?;
        Ok(cluster)
    }

    /// All nodes vote from the beginning, also where the voters are kept in the metadata log.
    fn format(&self, klamm: &Path) -> Result<()> {
        let mut voters = Vec::new();
        for (id, node) in (1..).zip(self.nodes.nodes()) {
            voters.push(format!(
                "{id}@{}:{}",
                node.controller(),
                random_uuid(klamm)?
            ));
        }
        let options: &[&str] = match self.voters {
            Voters::Static => &[],
            Voters::Dynamic => &["--initial-controllers", &voters.join(",")],
        };

        for node in self.nodes.nodes() {
            node.format(&self.cluster_id, options)?;
        }
        Ok(())
    }

    pub(crate) fn ports(&self, id: u16) -> Ports {
        Ports::of(self.base_port, id)
    }

    /// Where clients reach the nodes, each by itself.
    pub(crate) fn addresses(&self) -> Vec<String> {
        let addresses = self.nodes.addresses();
        addresses.iter().map(ToString::to_string).collect()
    }

    pub(crate) fn bootstrap(&self) -> String {
        self.nodes.bootstrap()
    }

    pub(crate) fn admin(&self) -> Result<Admin> {
        let patience = ("default.api.timeout.ms", "20000");
        let config = AdminConfig::from_properties([
            ("bootstrap.servers", self.bootstrap().as_str()),
            patience,
        ])?;
        Ok(Admin::new(config))
    }

    /// Nodes whose processes ended by themselves since this was asked last.
    pub(crate) fn died(&mut self) -> Vec<u16> {
        let ids = self.ids();
        ids.filter(|id| self.node(*id).check_alive().is_err())
            .collect()
    }

    pub(crate) fn kill_all(&mut self) -> Result<()> {
        Ok(self.nodes.kill_all()?)
    }

    /// Starts the nodes that are down, and tells the proxies their processes.
    pub(crate) fn start_all(&mut self) -> Result<()> {
        self.nodes.spawn_all()?;
        self.wires
            .set_pids(self.ids().zip(self.nodes.pids()).collect());
        Ok(())
    }

    /// Stops a node, and starts it with these lines at the end of its settings.
    pub(crate) async fn restart_with(&mut self, id: u16, lines: &str) -> Result<()> {
        let node = self.node(id);
        node.stop_async().await?;
        node.add_settings(lines)?;
        self.start_all()
    }

    /// Kills the nodes, and takes their own disks away.
    pub(crate) fn release_disks(&mut self) -> Result<()> {
        self.kill_all()?;
        if std::mem::take(&mut self.has_own_disks) {
            for node in self.nodes.nodes() {
                disk::release(node.data())?;
            }
        }
        Ok(())
    }

    fn node(&mut self, id: u16) -> &mut Node {
        self.nodes.node_mut(id.into())
    }

    fn ids(&self) -> RangeInclusive<u16> {
        1..=self.nodes.nodes().len() as u16
    }

    /// Lets the fault happen, last, and be over.
    pub(crate) async fn suffer(&mut self, draw: &Draw) -> Result<()> {
        let voter = match draw.kind {
            Kind::Wipe if self.voters == Voters::Dynamic => {
                Some(self.directory_of(draw.node).await?)
            }
            _ => None,
        };
        self.begin(draw).await?;
        tokio::time::sleep(draw.lasts).await;
        self.end(draw)?;
        match voter {
            Some(directory) => self.rejoin(draw.node, directory).await,
            None => Ok(()),
        }
    }

    async fn begin(&mut self, draw: &Draw) -> Result<()> {
        let others = Vec::from_iter(self.ids().filter(|id| *id != draw.node));
        let cut_both = |wires: &Wires, other: u16, cut: Cut| {
            wires.cut(draw.node, other, cut);
            wires.cut(other, draw.node, cut);
        };
        match draw.kind {
            Kind::Kill => self.node(draw.node).kill()?,
            Kind::KillAll => self
                .nodes
                .nodes_mut()
                .iter_mut()
                .try_for_each(|node| node.kill())?,
            Kind::Restart => drop(self.node(draw.node).stop_async().await?),
            Kind::Pause => self.node(draw.node).pause()?,
            Kind::Wipe => self
                .nodes
                .replace_disk(draw.node.into(), &self.cluster_id)?,
            Kind::Isolate => others
                .iter()
                .for_each(|other| cut_both(&self.wires, *other, Cut::Reset)),
            Kind::Silence => others
                .iter()
                .for_each(|other| cut_both(&self.wires, *other, Cut::Silent)),
            Kind::Mute => others
                .iter()
                .for_each(|other| self.wires.cut(draw.node, *other, Cut::Silent)),
            Kind::Deafen => others
                .iter()
                .for_each(|other| self.wires.cut(*other, draw.node, Cut::Silent)),
            Kind::Part => cut_both(&self.wires, draw.other, Cut::Reset),
            Kind::FullDisk => disk::fill(self.node(draw.node).data())?,
        }
        Ok(())
    }

    fn end(&mut self, draw: &Draw) -> Result<()> {
        self.wires.mend();
        match draw.kind {
            Kind::Pause => self.node(draw.node).resume()?,
            Kind::FullDisk => disk::free(self.node(draw.node).data())?,
            _ => {}
        }
        self.start_all()
    }

    /// Starts a node again that has lost its only disk and ended, as somebody would. It may still be about to
    /// when there is room again.
    pub(crate) fn revive_after(&mut self, draw: &Draw) -> Result<()> {
        if draw.kind == Kind::FullDisk && self.node(draw.node).check_alive().is_err() {
            self.start_all()?;
        }
        Ok(())
    }

    /// The active controller, if the brokers know of one.
    pub(crate) async fn controller(&self) -> Option<i32> {
        let quorum = self.admin().ok()?.describe_quorum().await.ok()?;
        Some(quorum.leader).filter(|id| *id >= 0)
    }

    /// The directory that a node votes with.
    async fn directory_of(&self, node: u16) -> Result<Uuid> {
        let quorum = self.admin()?.describe_quorum().await?;
        let voter = quorum
            .voters
            .iter()
            .find(|voter| voter.id == i32::from(node));
        voter
            .map(|voter| voter.directory_id)
            .ok_or_else(|| Failure::new(format!("node {node} is no voter")))
    }

    /// The directory that a node's disk was formatted as.
    fn own_directory_of(&self, node: u16) -> Result<Uuid> {
        let path = self.nodes.node(node.into()).data().join("meta.properties");
        let properties = std::fs::read_to_string(path)?;
        let id = properties
            .lines()
            .find_map(|line| line.strip_prefix("directory.id="));
        id.and_then(|id| id.parse().ok())
            .ok_or_else(|| Failure::new(format!("node {node} has no directory id")))
    }

    /// Gives a node that came back with a new disk its vote again, in place of the one that it had before.
    async fn rejoin(&self, node: u16, before: Uuid) -> Result<()> {
        let admin = self.admin()?;
        let what = format!("node {node} to get its vote back");
        let wait = Wait::new(&what).within(REJOIN_TIME_MAX);
        let wait = wait.every(Duration::from_millis(200));
        wait.until_async(async || {
            Ok(match self.rejoin_step(&admin, node, before).await {
                Ok(true) => Ok(()),
                Ok(false) => Err(Failure::new("it does not follow the metadata log")),
                Err(failure) => Err(failure),
            })
        })
        .await
    }

    /// Whether the node votes with its new disk.
    async fn rejoin_step(&self, admin: &Admin, node: u16, before: Uuid) -> Result<bool> {
        let id = i32::from(node);
        let Quorum {
            voters, observers, ..
        } = admin.describe_quorum().await?;
        // The leader remembers observers that are no more, so the disk itself says which is meant.
        let own = self.own_directory_of(node)?;
        if voters
            .iter()
            .any(|voter| voter.id == id && voter.directory_id == own)
        {
            return Ok(true);
        }
        let new = observers
            .iter()
            .find(|observer| observer.id == id && observer.directory_id == own);
        let Some(new) = new else { return Ok(false) };
        if voters.iter().any(|voter| voter.id == id) {
            admin.remove_raft_voter(id, before).await?;
        }
        let port = self.ports(node).controllers_proxy();
        let listener = ("CONTROLLER".to_owned(), "127.0.0.1".to_owned(), port);
        admin
            .add_raft_voter(id, new.directory_id, &[listener])
            .await?;
        Ok(true)
    }
}

/// Returns the first port of the nodes. The default ones are reserved against other test programs.
fn base_port(arguments: &Arguments) -> Result<u16> {
    let Some(base_port) = arguments.base_port else {
        return Ok(free_ports_from(&Vec::from_iter(
            0..arguments.nodes * PORTS_PER_NODE,
        ))?);
    };

    // Another program that listens there would be taken for a node of this cluster.
    for port in (1..=arguments.nodes).flat_map(|id| Ports::of(base_port, id).all()) {
        TcpListener::bind((Ipv4Addr::LOCALHOST, port)).map_err(|error| {
            Failure::new(format!(
                "port {port} cannot be used: {error}; see --base-port"
            ))
        })?;
    }
    Ok(base_port)
}

/// Klamm formats the folders, also for the nodes of `--node-command`.
fn commands(arguments: &Arguments, klamm: &Path) -> Commands {
    let mut commands = Commands::klamm(klamm);
    match &arguments.node_command {
        Some(command) => commands.start = command.split_whitespace().map(OsString::from).collect(),
        // With this option after `klamm start`, a node's end follows ours, however that comes.
        None => commands.start.insert(2, "--stop-with-stdin".into()),
    }
    commands
}

fn random_uuid(klamm: &Path) -> Result<String> {
    Ok(output_of(Command::new(klamm).arg("random-uuid"))?)
}
