//! `klamm cluster describe`.

use std::collections::BTreeMap;

use clap::Args;
use klamm_client::Features;
use klamm_operations::health::{Node, Picture};
use serde_json::{Value, json};

use super::software::{self, Software};
use crate::connection::Connection;
use crate::terminal::failure::Failure;
use crate::terminal::output::Output;
use crate::terminal::table::Table;

const EXAMPLES: &str = "\
Examples:
  klamm cluster describe
  klamm cluster describe --versions
  klamm cluster describe --json -b 10.0.0.1:9092,10.0.0.2:9092";

/// Show a cluster's nodes, their roles, the controller, and the state of its partitions
#[derive(Args, Debug)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Describe {
    /// Print JSON
    #[arg(long)]
    json: bool,

    /// Add a column with each node's software and version; always included in JSON
    #[arg(long)]
    versions: bool,

    #[command(flatten)]
    connection: Connection,
}

impl Describe {
    pub(crate) async fn run(&self) -> Result<(), Failure> {
        let admin = self.connection.admin()?;
        let picture = Picture::take(&admin).await?;
        let features = admin.describe_features().await?;
        let software = if self.json || self.versions {
            software::of_nodes(&self.connection, &admin, &picture.nodes()).await
        } else {
            BTreeMap::new()
        };

        let mut output = Output::stdout();
        if self.json {
            output.json(&as_json(&picture, &features, &software))?;
        } else {
            output.line(headline(&picture, &features))?;
            output.line(table_of(&picture, self.versions.then_some(&software)).render())?;
            output.line(partition_line(&picture))?;
        }
        output.flush()
    }
}

fn headline(picture: &Picture, features: &Features) -> String {
    let quorum = &picture.quorum;
    let leader = match quorum.leader {
        ..0 => "none".to_owned(),
        leader => format!("node {leader} (epoch {})", quorum.leader_epoch),
    };
    let levels: String = features
        .finalized
        .iter()
        .map(|(name, level)| format!("  {name}={level}"))
        .collect();
    format!(
        "cluster {}  controller {leader}\nfeatures{levels}\n",
        picture.cluster.cluster_id
    )
}

/// Returns the table of nodes. Scripts count the columns from both ends, so the column of versions
/// is added only on request.
fn table_of(picture: &Picture, software: Option<&BTreeMap<i32, Software>>) -> Table {
    // A `>` aligns a column to the right.
    let header = [
        ">NODE",
        "ROLES",
        "STATE",
        "ADDRESS",
        "RACK",
        "METADATA",
        ">LEADS",
        ">REPLICAS",
        "VERSION",
    ];
    let mut table = Table::new(&header[..header.len() - usize::from(software.is_none())]);

    for node in picture.nodes() {
        let held = picture
            .partitions()
            .filter(|(_, partition)| partition.replicas.contains(&node.id))
            .count();
        let led = picture
            .partitions()
            .filter(|(_, partition)| partition.leader == Some(node.id))
            .count();
        let count = |number: usize| {
            if node.is_broker {
                number.to_string()
            } else {
                "-".to_owned()
            }
        };

        let cells = [
            node.id.to_string(),
            roles(&node).join(","),
            state(&node).to_owned(),
            node.address.clone().unwrap_or_else(|| "-".to_owned()),
            node.rack.clone().unwrap_or_else(|| "-".to_owned()),
            metadata_text(picture, &node),
            count(led),
            count(held),
        ];
        // `row` takes an array with one cell for each column, so the longer row is built separately.
        match software {
            None => table.row(cells),
            Some(software) => {
                let [id, roles, state, address, rack, metadata, led, held] = cells;
                let version = software
                    .get(&node.id)
                    .map_or_else(|| "unknown".to_owned(), Software::to_string);
                table.row([
                    id, roles, state, address, rack, metadata, led, held, version,
                ]);
            }
        }
    }
    table
}

fn roles(node: &Node) -> Vec<&'static str> {
    let roles = [(node.is_broker, "broker"), (node.is_voter, "voter")];
    let roles: Vec<&str> = roles
        .into_iter()
        .filter_map(|(has, role)| has.then_some(role))
        .collect();
    if roles.is_empty() {
        vec!["observer"]
    } else {
        roles
    }
}

fn state(node: &Node) -> &'static str {
    match (node.is_broker, node.is_fenced) {
        (true, true) => "fenced",
        (true, false) => "serving",
        (false, _) => "-",
    }
}

fn metadata_text(picture: &Picture, node: &Node) -> String {
    match node.metadata_lag {
        _ if node.id == picture.quorum.leader => "leads".to_owned(),
        Some(0) => "up to date".to_owned(),
        Some(lag) => format!("{lag} behind"),
        None => "unknown".to_owned(),
    }
}

fn partition_line(picture: &Picture) -> String {
    let findings = picture.findings();
    format!(
        "partitions {}, offline {}, below min.insync.replicas {}, under-replicated {}, moving {}",
        picture.partitions().count(),
        findings.offline.len(),
        findings.under_min_isr.len(),
        findings.under_replicated.len(),
        picture.expectations.moves.len()
    )
}

fn as_json(picture: &Picture, features: &Features, software: &BTreeMap<i32, Software>) -> Value {
    let findings = picture.findings();
    let node = |node: &Node| {
        json!({
            "id": node.id,
            "roles": roles(node),
            "fenced": node.is_fenced,
            "address": node.address,
            "rack": node.rack,
            "metadata_lag": node.metadata_lag,
            "software": software.get(&node.id).map(Software::name),
            "version": software.get(&node.id).and_then(Software::version),
        })
    };

    json!({
        "cluster_id": picture.cluster.cluster_id,
        "controller": (picture.quorum.leader >= 0).then_some(picture.quorum.leader),
        "controller_epoch": picture.quorum.leader_epoch,
        "features": features.finalized,
        "nodes": picture.nodes().iter().map(node).collect::<Value>(),
        "partitions": {
            "total": picture.partitions().count(),
            "offline": findings.offline.len(),
            "under_min_isr": findings.under_min_isr.len(),
            "under_replicated": findings.under_replicated.len(),
            "moving": picture.expectations.moves.len(),
        },
    })
}
