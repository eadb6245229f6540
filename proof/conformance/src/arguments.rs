//! The command line.

use std::num::NonZeroUsize;
use std::path::PathBuf;

use clap::Parser;

use crate::stage::Check;

/// Foreign clients and tools against Klamm, and against Apache Kafka beside it
#[derive(Debug, Parser)]
#[command(name = "klamm-conformance", max_term_width = 110)]
pub(crate) struct Arguments {
    /// A broker that runs already; otherwise Klamm is built and started on a free port, its data in a
    /// temporary folder
    #[arg(long, value_name = "HOST:PORT")]
    pub(crate) bootstrap: Option<String>,

    /// This binary instead of building one
    #[arg(long, value_name = "FILE", conflicts_with = "bootstrap")]
    pub(crate) klamm: Option<PathBuf>,

    /// The same against Apache Kafka, beside it
    #[arg(long)]
    pub(crate) beside_kafka: bool,

    /// Against Apache Kafka alone: whether the checks themselves are right
    #[arg(long, conflicts_with_all = ["bootstrap", "beside_kafka", "klamm"])]
    pub(crate) kafka_only: bool,

    /// Only checks whose client/name holds one of these
    #[arg(long, value_name = "NAME", num_args = 1..)]
    pub(crate) only: Vec<String>,

    /// No checks whose client/name holds one of these
    #[arg(long, value_name = "NAME", num_args = 1..)]
    except: Vec<String>,

    /// Large amounts: a million records each way with each codec, twenty kills, a million malformed frames,
    /// the tests of clients that have to be built, Flink, Spark, Spring Kafka and Debezium
    #[arg(long)]
    pub(crate) full: bool,

    /// So many checks at a time. Checks that overload a node or depend on time still run alone
    /// [default: 3, and 1 against Apache Kafka]
    #[arg(long, value_name = "N")]
    pub(crate) jobs: Option<NonZeroUsize>,

    /// What checks there are
    #[arg(long)]
    pub(crate) list: bool,

    /// Scorecards of earlier runs as JSON, for the checks and brokers that are not run now; the first that
    /// has a score counts. Each score keeps the version that earned it
    #[arg(long, value_name = "FILE", num_args = 1..)]
    pub(crate) rest_from: Vec<PathBuf>,

    /// The scorecard as JSON
    #[arg(long, value_name = "FILE")]
    pub(crate) json: Option<PathBuf>,

    /// The scorecard as a page of documentation
    #[arg(long, value_name = "FILE")]
    pub(crate) write_compatibility: Option<PathBuf>,

    /// Where transcripts are kept: all that each check ran and saw
    #[arg(long, value_name = "DIR", default_value = "target/conformance")]
    pub(crate) transcripts: PathBuf,
}

impl Arguments {
    pub(crate) fn selects(&self, check: &Check) -> bool {
        let is_among = |parts: &[String]| {
            parts
                .iter()
                .any(|part| check.full_name().contains(part.as_str()))
        };
        (self.only.is_empty() || is_among(&self.only)) && !is_among(&self.except)
    }
}
