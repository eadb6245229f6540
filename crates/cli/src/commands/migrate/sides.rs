//! The options that name the old and the new cluster of a move.

use std::path::PathBuf;

use clap::Args;
use klamm_exact::migration::{Error, Move, NEW, OLD, Side};

use super::advice;
use crate::commands::registry::RegistryAddress;
use crate::connection::Connection;
use crate::terminal::failure::Failure;

#[derive(Args, Debug)]
#[command(next_help_heading = "Clusters")]
pub(super) struct Clusters {
    /// Brokers of the old cluster
    #[arg(long, value_name = "HOST:PORT")]
    from: Option<String>,

    /// The old cluster's client properties file, as for Kafka's tools
    #[arg(long, value_name = "FILE")]
    from_config: Option<PathBuf>,

    /// The old cluster's schema registry
    #[arg(long, value_name = "URL")]
    from_registry: Option<String>,

    /// A file with the old registry's basic.auth.user.info and schema.registry.ssl.*
    #[arg(long, value_name = "FILE", requires = "from_registry")]
    from_registry_config: Option<PathBuf>,

    /// Brokers of the new cluster, which runs Klamm
    #[arg(long, value_name = "HOST:PORT")]
    to: Option<String>,

    /// The new cluster's client properties file
    #[arg(long, value_name = "FILE", requires = "to")]
    to_config: Option<PathBuf>,

    /// The new cluster's schema registry
    #[arg(long, value_name = "URL", requires_all = ["to", "from_registry"])]
    to_registry: Option<String>,

    /// A file with the new registry's basic.auth.user.info and schema.registry.ssl.*
    #[arg(long, value_name = "FILE", requires = "to_registry")]
    to_registry_config: Option<PathBuf>,
}

impl Clusters {
    /// Returns the old cluster. Neither cluster has a default address, because the one on this
    /// machine could be either.
    pub(super) fn old(&self) -> Result<Side, Failure> {
        let servers = self
            .from
            .as_ref()
            .ok_or_else(|| Failure::usage("specify the old cluster with --from HOST:PORT"))?;
        open_side(
            OLD,
            servers,
            &self.from_config,
            &self.from_registry,
            &self.from_registry_config,
        )
    }

    pub(super) fn new_if_named(&self) -> Result<Option<Side>, Failure> {
        let Some(servers) = &self.to else {
            return Ok(None);
        };
        if self.from_registry.is_some() && self.to_registry.is_none() {
            return Err(Failure::usage(
                "specify the target schema registry with --to-registry",
            ));
        }

        open_side(
            NEW,
            servers,
            &self.to_config,
            &self.to_registry,
            &self.to_registry_config,
        )
        .map(Some)
    }

    pub(super) fn both(&self, throttle: Option<i64>) -> Result<Move, Failure> {
        let old = self.old()?;
        let new = self
            .new_if_named()?
            .ok_or_else(|| Failure::usage("specify the new cluster with --to HOST:PORT"))?;
        let throttle = throttle.map(i64::unsigned_abs);
        Ok(Move::new(old, new, throttle, advice::show_notice))
    }

    /// Returns the failure of a step of the move between these clusters, with what to do.
    pub(super) fn failure(&self, error: Error) -> Failure {
        advice::failure(error, self.to.as_deref().unwrap_or_default())
    }
}

fn open_side(
    alias: &'static str,
    servers: &str,
    config: &Option<PathBuf>,
    registry: &Option<String>,
    registry_config: &Option<PathBuf>,
) -> Result<Side, Failure> {
    let registry = RegistryAddress::named(registry.clone(), registry_config.clone())?;
    let connection =
        Connection::patient(Some(servers.to_owned()), config.clone(), Vec::new()).impatient();
    let (admin, mirror_client) = connection.admin_with_config()?;
    Ok(Side {
        alias,
        admin,
        mirror_client,
        registry,
    })
}
