//! `klamm format`: a node's folders made ready for a cluster.

use std::path::PathBuf;

use clap::Args;
use klamm_broker::environment::{Random, SystemRandom};
use klamm_broker::{FormatOptions, FormattedDirectory, InitialController, InitialControllers};
use klamm_config::load::{Options, load};
use klamm_node::{process, random_uuid};
use klamm_security::InitialUser;
use serde_json::{Value, json};

use crate::commands::start::all_problems;
use crate::terminal::arguments::key_value;
use crate::terminal::failure::{Context, Failure};
use crate::terminal::output::Output;

const EXAMPLES: &str = "\
Examples:
  # one node that others can join later
  klamm format --config server.properties --standalone
  klamm format --config server.properties --cluster-id $ID \\
      --initial-controllers 1@a:9093:$DIR1,2@b:9093:$DIR2,3@c:9093:$DIR3
  # a node that joins an existing cluster
  klamm format --config server.properties --cluster-id $ID \\
      --no-initial-controllers

Format every node of a cluster with the same cluster id and the same initial
controllers; klamm random-uuid generates ids. If the file sets
controller.quorum.voters, none of the three quorum options is needed. A
single-node cluster needs no formatting: klamm start formats its log
directories, with or without a configuration file.";

/// Format a node's log directories for a cluster
#[derive(Args, Debug)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Format {
    /// The node's server.properties
    #[arg(short, long, value_name = "FILE")]
    config: PathBuf,

    /// A node setting that overrides the file; may be repeated
    #[arg(long, value_name = "NAME=VALUE")]
    set: Vec<String>,

    /// The cluster id; generated if the node is standalone
    #[arg(
        short = 't',
        long,
        value_name = "ID",
        required_unless_present = "standalone"
    )]
    cluster_id: Option<String>,

    /// Make this controller the quorum's only voter; others can be added later
    #[arg(short, long)]
    standalone: bool,

    /// The quorum's initial voters, each with its node id, controller address and directory id
    #[arg(
        short = 'I',
        long,
        value_name = "ID@HOST:PORT:DIRECTORY,…",
        value_delimiter = ',',
        conflicts_with = "standalone"
    )]
    initial_controllers: Vec<InitialController>,

    /// Format without voters; the node discovers them through controller.quorum.bootstrap.servers
    #[arg(short = 'N', long, conflicts_with_all = ["standalone", "initial_controllers"])]
    no_initial_controllers: bool,

    /// The release that determines the initial feature levels, such as 4.4 or 4.4-IV2 [default: the latest]
    #[arg(short, long, value_name = "VERSION")]
    release_version: Option<String>,

    /// The level of a feature, such as kraft.version=1; may be repeated
    #[arg(short, long, value_name = "NAME=LEVEL", value_parser = feature_level)]
    feature: Vec<(String, i16)>,

    /// An initial SCRAM user, such as 'SCRAM-SHA-256=[name=admin,password=secret]'; @FILE reads one user per line
    #[arg(short = 'S', long, value_name = "USER")]
    add_scram: Vec<String>,

    /// Skip directories that are already formatted
    #[arg(short = 'g', long)]
    ignore_formatted: bool,

    /// Print JSON
    #[arg(long)]
    json: bool,
}

impl Format {
    pub(crate) fn run(&self) -> Result<(), Failure> {
        let options = Options {
            file: Some(self.config.clone()),
            set: self.set.clone(),
            ..Options::default()
        };
        let loaded = load(&options).map_err(all_problems)?;
        let options = self.options(loaded.node.expected_cluster_id.clone());
        let users = initial_users(&self.add_scram)?;
        let formatted = process::format(&loaded.node, &options, &users)?;
        self.print(&options.cluster_id, &formatted)
    }

    fn options(&self, expected_cluster_id: Option<String>) -> FormatOptions {
        FormatOptions {
            cluster_id: self
                .cluster_id
                .clone()
                .or(expected_cluster_id)
                .unwrap_or_else(|| random_uuid().to_string()),
            controllers: self.controllers(),
            release_version: self.release_version.clone(),
            features: self.feature.iter().cloned().collect(),
            ignore_formatted: self.ignore_formatted,
        }
    }

    fn controllers(&self) -> InitialControllers {
        match (
            self.standalone,
            self.no_initial_controllers,
            self.initial_controllers.as_slice(),
        ) {
            (true, ..) => InitialControllers::Standalone,
            (_, true, _) => InitialControllers::Nobody,
            (_, _, []) => InitialControllers::Configured,
            (_, _, controllers) => InitialControllers::Named(controllers.to_vec()),
        }
    }

    fn print(&self, cluster_id: &str, formatted: &[FormattedDirectory]) -> Result<(), Failure> {
        let mut output = Output::stdout();
        if self.json {
            let directories: Value = formatted.iter().map(as_json).collect();
            output.json(&json!({ "cluster_id": cluster_id, "directories": directories }))?;
        } else {
            for directory in formatted {
                output.line(line_of(cluster_id, directory))?;
            }
        }
        output.flush()
    }
}

/// Reads `--add-scram`. It is parsed here, because the parser of the command line would quote a password in its error.
pub(crate) fn initial_users(arguments: &[String]) -> Result<Vec<InitialUser>, Failure> {
    let mut users = Vec::new();
    for argument in arguments {
        let lines = match argument.strip_prefix('@') {
            Some(path) => {
                klamm_text::encoding::read_file(path.as_ref()).context(|| path.to_owned())?
            }
            None => argument.clone(),
        };
        for line in lines.lines().filter(|line| !line.trim().is_empty()) {
            let user = InitialUser::parse(line, &SystemRandom.next_u128().to_be_bytes());
            let number = users.len() + 1;
            users.push(
                user.map_err(|error| {
                    Failure::usage(format!("--add-scram, user {number}: {error}"))
                })?,
            );
        }
    }
    Ok(users)
}

fn feature_level(text: &str) -> Result<(String, i16), String> {
    let (name, level) = key_value(text)?;
    let level = level.parse().ok().filter(|level| *level >= 0);
    level
        .map(|level| (name, level))
        .ok_or_else(|| "expected a feature and its level, such as kraft.version=1".to_owned())
}

fn line_of(cluster_id: &str, directory: &FormattedDirectory) -> String {
    let path = directory.path.display();
    if directory.was_formatted {
        format!("{path} is already formatted, and was left unchanged")
    } else {
        format!(
            "formatted {path} as directory {} of cluster {cluster_id}, metadata version {}",
            directory.directory_id, directory.metadata_version
        )
    }
}

fn as_json(directory: &FormattedDirectory) -> Value {
    json!({
        "path": directory.path.display().to_string(),
        "directory_id": directory.directory_id.to_string(),
        "holds_metadata": directory.is_metadata,
        "was_formatted": directory.was_formatted,
        "metadata_version": directory.metadata_version.to_string(),
    })
}
