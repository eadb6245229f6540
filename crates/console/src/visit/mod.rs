//! The context of a page's request: the console of its cluster, the visitor, and the address.

pub(crate) mod audit;
pub(crate) mod place;
pub(crate) mod sessions;

use std::net::IpAddr;
use std::sync::Arc;

use klamm_client::AclOperation;
use tokio::sync::Semaphore;

use self::place::Place;
use self::sessions::Sessions;
use crate::Config;
use crate::address::{Fields, path};
use crate::cluster::{User, View};
use crate::connect::Connect;
use crate::problem::{Problem, Result};

/// The console of one cluster.
pub(crate) struct Console {
    pub(crate) config: Config,
    /// The cluster's name among [`Self::names`]; `None` on a console that names no clusters.
    pub(crate) name: Option<String>,
    pub(crate) names: Arc<[String]>,
    pub(crate) connect: Option<Connect>,
    pub(crate) searches: Arc<Semaphore>,
    pub(crate) tails: Arc<Semaphore>,
    pub(crate) exports: Arc<Semaphore>,
    pub(crate) sessions: Sessions,
    pub(crate) place: Place,
}

/// A request that has passed the guards and the login.
#[derive(Clone)]
pub(crate) struct Visit {
    pub(crate) console: Arc<Console>,
    pub(crate) user: Arc<User>,
    /// The user's own connections and samples.
    pub(crate) cluster: Arc<View>,
    /// The decoded segments of the path.
    pub(crate) path: Vec<String>,
    /// The posted form, and behind it the query.
    pub(crate) fields: Fields,
    pub(crate) peer: IpAddr,
    pub(crate) details: audit::Details,
}

impl Console {
    /// Returns the cluster's name on pages and in the audit log.
    pub(crate) fn label(&self) -> String {
        let first = self.config.client.bootstrap_servers.first();
        self.name.clone().or(first.map(|(host, port)| format!("{host}:{port}"))).unwrap_or_default()
    }
}

impl Visit {
    /// Returns a client of the schema registry, with the credentials that this visitor acts with there.
    pub(crate) fn registry(&self) -> Option<klamm_registry::Client> {
        let registry = self.console.config.registry.as_ref()?;
        let own = self.user.authorization(self.console.config.passes_password_to_registry);
        Some(own.map_or_else(|| registry.clone(), |own| registry.with_authorization(&own)))
    }

    /// Returns Connect, if the visitor has this right on the cluster. Connect itself does not know the ACLs.
    pub(crate) async fn connect(&self, needed: AclOperation) -> Result<Connect> {
        self.require(needed).await?;
        self.connect_unchecked().ok_or_else(|| Problem::missing("No Connect cluster is configured."))
    }

    /// Returns Connect for answers that the visitor does not get to see.
    pub(crate) fn connect_unchecked(&self) -> Option<Connect> {
        let own = self.user.authorization(self.console.config.passes_password_to_connect);
        Some(self.console.connect.as_ref()?.with_authorization(own))
    }

    /// Refuses a visitor who lacks this right on the cluster.
    pub(crate) async fn require(&self, needed: AclOperation) -> Result<()> {
        match self.cluster.admin.authorized_cluster_operations().await?.contains(&needed) {
            true => Ok(()),
            false => Err(Problem::forbidden(format!("You need {} on the cluster for this.", needed.name()))),
        }
    }

    pub(crate) fn segments(&self) -> Vec<&str> {
        self.path.iter().map(String::as_str).collect()
    }

    /// Returns this page's address with some fields replaced; an empty value removes its field.
    pub(crate) fn link(&self, changes: &[(&str, &str)]) -> String {
        path(&self.segments()) + &self.fields.query_with(changes)
    }
}
