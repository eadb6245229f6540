//! Inspects and formats a node's data directories.
//!
//! A controller is formatted as one of the first voters only while the cluster is being created. An
//! empty disk under a voter's old identity has forgotten what it acknowledged, and could help elect
//! a leader that lacks committed metadata. At any later time the disk gets a new identity, and the
//! node joins the quorum by itself.

use std::fs;
use std::path::Path;

use klamm_broker::{FormatOptions, InitialController, InitialControllers};
use klamm_config::NodeConfig;
use klamm_config::load::{Options, load};
use klamm_text::properties;

use super::bundle::NodeSecrets;
use super::plan::{Plan, Port};
use super::probe::Probe;
use crate::commands::format::initial_users;
use crate::commands::start::all_problems;
use crate::terminal::failure::{Context, Failure};

/// The contents of `meta.properties` that say whose directory it is.
#[derive(PartialEq, Eq)]
pub(super) struct DiskIdentity {
    pub(super) cluster_id: String,
    pub(super) node_id: String,
}

pub(super) fn load_config(path: &Path) -> Result<NodeConfig, Failure> {
    let options = Options {
        file: Some(path.to_owned()),
        ..Options::default()
    };
    Ok(load(&options).map_err(all_problems)?.node)
}

/// `None` if the directory is not formatted.
pub(super) fn identity_of(directory: &Path) -> Result<Option<DiskIdentity>, Failure> {
    let path = directory.join("meta.properties");
    let what = || format!("cannot read {}", path.display());
    if !path.try_exists().context(what)? {
        return Ok(None);
    }

    let lines = properties::parse(&fs::read(&path).context(what)?).context(what)?;
    let value = |key: &str| {
        let line = lines.iter().find(|line| line.key == key);
        line.map(|line| line.value.clone()).unwrap_or_default()
    };
    Ok(Some(DiskIdentity {
        cluster_id: value("cluster.id"),
        node_id: value("node.id"),
    }))
}

/// Formats those directories of the node that are not formatted yet.
pub(super) fn format(
    config: &NodeConfig,
    plan: &Plan,
    secrets: &NodeSecrets,
    is_new_disk: bool,
) -> Result<(), Failure> {
    let probe = Probe::new(plan, &secrets.key_store, &secrets.trust_store)?;
    let is_first_voter = config.roles.controller && !is_new_disk && !probe.has_leader()?;
    let (controllers, users) = if is_first_voter {
        let users = initial_users(&secrets.initial_users)?;
        (InitialControllers::Named(first_voters(plan)?), users)
    } else {
        (InitialControllers::Nobody, Vec::new())
    };

    let options = FormatOptions {
        cluster_id: plan.cluster_id.clone(),
        controllers,
        release_version: None,
        features: Default::default(),
        ignore_formatted: true,
    };
    klamm_node::process::format(config, &options, &users)?;
    Ok(())
}

fn first_voters(plan: &Plan) -> Result<Vec<InitialController>, Failure> {
    let voters = plan.machines.iter().filter_map(|machine| {
        let node = machine.node.as_ref()?;
        let address = plan.address(&machine.host, Port::Controller);
        let voter = format!(
            "{}@{address}:{}",
            node.id,
            node.voter_directory_id.as_ref()?
        );
        Some(voter.parse().context(|| "the bundle is damaged".to_owned()))
    });
    voters.collect()
}
