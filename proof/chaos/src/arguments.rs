//! The command line.

use std::path::PathBuf;
use std::time::Duration;

use clap::Parser;

use crate::draw::Kind;
use crate::failure::{Failure, Result};

const EXAMPLES: &str = "\
Examples:
  klamm-chaos --minutes 20
  klamm-chaos --cycles 200
  klamm-chaos --nodes 5 --seed 7 --faults kill,pause,isolate
  klamm-chaos --cycles 20 --node-command './kafka broker'      another implementation; its folders are formatted by klamm";

/// Kill, pause and cut off real nodes under load, then check what clients were told
#[derive(Clone, Debug, Parser)]
#[command(name = "klamm-chaos", after_help = EXAMPLES, max_term_width = 110)]
pub(crate) struct Arguments {
    /// How many nodes, each broker and controller
    #[arg(long, value_name = "N", default_value_t = 3, value_parser = clap::value_parser!(u16).range(3..=9))]
    pub(crate) nodes: u16,

    /// How many faults
    #[arg(long, value_name = "N", default_value_t = 20)]
    pub(crate) cycles: u32,

    /// What decides the schedule; drawn where not given
    #[arg(long, value_name = "N")]
    pub(crate) seed: Option<u64>,

    /// The kinds of faults to draw from; all where not given, a full disk only as root
    #[arg(long, value_name = "KIND,…", value_delimiter = ',')]
    pub(crate) faults: Vec<Kind>,

    /// Records per second of each producer
    #[arg(long, value_name = "N", default_value_t = 300, value_parser = clap::value_parser!(u32).range(10..))]
    pub(crate) rate: u32,

    /// How many producers
    #[arg(long, value_name = "N", default_value_t = 2, value_parser = clap::value_parser!(u8).range(1..))]
    pub(crate) producers: u8,

    /// How many seconds the cluster has to be in sync again after a fault
    #[arg(long, value_name = "SECONDS", default_value_t = 60)]
    sync_within: u64,

    /// Also run producers and consumers of librdkafka, Java and franz-go, and show how long each fault stops
    /// them
    #[arg(long)]
    pub(crate) foreign_clients: bool,

    /// Instead of faults, take the cluster from plaintext to TLS, SCRAM and ACLs by rolling restarts
    #[arg(long, conflicts_with_all = ["faults", "cycles", "foreign_clients", "streams"])]
    pub(crate) secure: bool,

    /// Instead of faults, kill a whole cluster in each cycle, and move foreign consumers to its mirror
    #[arg(long, value_name = "MIRROR", conflicts_with_all = ["faults", "secure", "foreign_clients", "streams"])]
    pub(crate) fail_over: Option<Mode>,

    /// Keep the voters in the nodes' files instead of the metadata log
    #[arg(long)]
    pub(crate) static_voters: bool,

    /// The klamm binary; built beside this one where not given
    #[arg(long, value_name = "FILE")]
    klamm: Option<PathBuf>,

    /// What runs a node, with its server.properties as last argument; klamm start --config where not given
    #[arg(long, value_name = "COMMAND")]
    pub(crate) node_command: Option<String>,

    /// Instead of cycles: three instances of an exactly-once Streams application under fire for so long
    #[arg(long, value_name = "SECONDS")]
    pub(crate) streams: Option<u64>,

    /// Instead of cycles: all loads at once for so long, with Java and librdkafka as judges of transactions
    /// and groups
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..=10_000))]
    #[arg(conflicts_with_all = ["cycles", "streams", "secure", "fail_over", "foreign_clients"])]
    pub(crate) minutes: Option<u64>,

    /// The first of the ports, of which each node takes ten; free ones where not given
    #[arg(long, value_name = "PORT",  value_parser = clap::value_parser!(u16).range(1..=60_000))]
    pub(crate) base_port: Option<u16>,

    /// The folder of the run; a temporary one where not given
    #[arg(long, value_name = "DIR")]
    pub(crate) folder: Option<PathBuf>,

    /// Keep the folder even when all went well
    #[arg(long)]
    pub(crate) keep: bool,

    /// A setting of all nodes, several times if need be
    #[arg(long, value_name = "NAME=VALUE")]
    pub(crate) set: Vec<String>,
}

impl Arguments {
    pub(crate) fn sync_within(&self) -> Duration {
        Duration::from_secs(self.sync_within)
    }

    /// The binary that was named, or the one that the sources make, in the profile in which this program was
    /// made.
    pub(crate) fn klamm(&self) -> Result<PathBuf> {
        self.klamm
            .clone()
            .map_or_else(klamm_peers::build_klamm, Ok)
            .map_err(Failure::new)
    }

    /// Puts the node settings that `--streams` and `--minutes` need before those of `--set`.
    pub(crate) fn with_node_settings(mut self) -> Self {
        if self.minutes.is_some() {
            self.set.splice(
                ..0,
                crate::judges::NODE_SETTINGS.iter().map(ToString::to_string),
            );
        }
        if self.streams.or(self.minutes).is_some() {
            self.set
                .splice(..0, STREAMS_NODE_SETTINGS.iter().map(ToString::to_string));
        }
        self
    }

    /// The faults to draw from.
    pub(crate) fn kinds(&self) -> Vec<Kind> {
        match self.faults.as_slice() {
            [] if rustix::process::geteuid().is_root() => Kind::ALL.to_vec(),
            [] => Kind::ALL
                .iter()
                .copied()
                .filter(|kind| *kind != Kind::FullDisk)
                .collect(),
            faults => faults.to_vec(),
        }
    }
}

/// The program between the clusters.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum Mode {
    /// klamm mirror --exact, with its defaults
    Exact,
    /// Apache Kafka's MirrorMaker 2
    MirrorMaker,
}

/// Settings of the nodes that let a dead Streams instance's tasks move within a fault.
const STREAMS_NODE_SETTINGS: &[&str] = &[
    "group.streams.min.session.timeout.ms=4000",
    "group.streams.session.timeout.ms=4000",
    "group.streams.min.heartbeat.interval.ms=500",
    "group.streams.heartbeat.interval.ms=500",
    "group.streams.num.standby.replicas=1",
    "transaction.state.log.num.partitions=3",
    "transaction.abort.timed.out.transaction.cleanup.interval.ms=1000",
];
