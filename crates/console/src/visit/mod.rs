//! The context of a page's request: the console of its cluster, the visitor, and the address.

pub(crate) mod audit;
mod budgets;
pub(crate) mod place;
pub(crate) mod receipts;
mod scan;
mod seal;
pub(crate) mod sessions;

use std::net::IpAddr;
use std::sync::Arc;

use klamm_client::AclOperation;

pub(crate) use self::budgets::Budgets;
use self::place::PathPrefix;
use self::receipts::Receipts;
pub(crate) use self::scan::ScansAllowed;
use self::sessions::Sessions;
use crate::address::{Fields, path};
use crate::cluster::{User, View};
use crate::connect::{Connect, RESOURCE_PREFIX};
use crate::problem::{Need, Problem, Result};
use crate::{Config, Masks};

/// The console of one cluster.
pub(crate) struct Console {
    pub(crate) config: Settings,
    /// The cluster's name among [`Self::names`]; `None` on a console that names no clusters.
    pub(crate) name: Option<String>,
    pub(crate) names: Arc<[String]>,
    pub(crate) connect: Option<Connect>,
    pub(crate) budgets: Arc<Budgets>,
    pub(crate) sessions: Sessions,
    pub(crate) receipts: Receipts,
    pub(crate) path_prefix: PathPrefix,
}

/// The part of a [`Config`] that pages may use. The clients in it would act as the console and not as the visitor,
/// so a page gets those only from its [`Visit`].
pub(crate) struct Settings {
    pub(crate) is_read_only: bool,
    pub(crate) masks: Masks,
    /// Whether browsers are known to speak HTTPS, to the console or to a proxy before it.
    pub(crate) is_secure: bool,
    first_server: Option<(String, u16)>,
    registry: Option<klamm_serdes::Client>,
    passes_password_to_registry: bool,
    passes_password_to_connect: bool,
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

impl From<Config> for Settings {
    fn from(config: Config) -> Self {
        Self {
            is_read_only: config.is_read_only,
            masks: config.masks,
            is_secure: config.tls.is_some()
                || config
                    .public_url
                    .is_some_and(|url| url.to_lowercase().starts_with("https:")),
            first_server: config.client.bootstrap_servers.into_iter().next(),
            registry: config.registry,
            passes_password_to_registry: config.passes_password_to_registry,
            passes_password_to_connect: config.passes_password_to_connect,
        }
    }
}

impl Console {
    /// Returns the cluster's name on pages and in the audit log.
    pub(crate) fn label(&self) -> String {
        let first = self.config.first_server.as_ref();
        self.name
            .clone()
            .or(first.map(|(host, port)| format!("{host}:{port}")))
            .unwrap_or_default()
    }
}

impl Visit {
    /// Returns a client of the schema registry, with the credentials that this visitor acts with there.
    pub(crate) fn registry(&self) -> Option<klamm_serdes::Client> {
        let registry = self.console.config.registry.as_ref()?;
        let own = self
            .user
            .authorization(self.console.config.passes_password_to_registry);
        Some(own.map_or_else(|| registry.clone(), |own| registry.with_authorization(&own)))
    }

    /// Returns Connect if it checks the visitor's rights itself, or else if the visitor has this
    /// right on the cluster.
    pub(crate) async fn connect(&self, needed: AclOperation) -> Result<Connect> {
        if !self.connect_decides().await? {
            self.require_for_connect(needed).await?;
        }
        self.connect_unchecked()
            .ok_or_else(|| Problem::missing("No Connect cluster is configured."))
    }

    /// Returns Connect if the visitor has this right on a connector.
    pub(crate) async fn connector(&self, needed: AclOperation, name: &str) -> Result<Connect> {
        let connect = self
            .connect_unchecked()
            .ok_or_else(|| Problem::missing("No Connect cluster is configured."));
        if !self.connect_decides().await? {
            let changes = matches!(needed, AclOperation::AlterConfigs | AclOperation::Delete);
            self.require_for_connect(if changes { AclOperation::Alter } else { needed })
                .await?;
        } else if !self.on_connector(name).await?.contains(&needed) {
            let need = Need::topic(needed, &connector_resource(name));
            return Err(Problem::forbidden(format!("You need {need} for this.")));
        }
        connect
    }

    /// Returns the changes of a connector that the visitor may make.
    pub(crate) async fn connector_changes(&self, name: &str) -> Result<Vec<AclOperation>> {
        if self.connect_decides().await? {
            return self.on_connector(name).await;
        }

        let may_alter = self
            .cluster
            .admin
            .authorized_cluster_operations()
            .await?
            .contains(&AclOperation::Alter);
        let all = [
            AclOperation::Alter,
            AclOperation::AlterConfigs,
            AclOperation::Delete,
        ];
        Ok(if may_alter { all.into() } else { Vec::new() })
    }

    /// Returns whether Connect checks the visitor's rights itself.
    pub(crate) async fn connect_decides(&self) -> Result<bool> {
        match self.connect_unchecked() {
            Some(connect) => connect.decides().await,
            None => Ok(false),
        }
    }

    /// Requires a right on the cluster. A refusal must not ask for that right if the worker would
    /// refuse the visitor anyway.
    async fn require_for_connect(&self, needed: AclOperation) -> Result<()> {
        match (self.require(needed).await, self.connect_unchecked()) {
            (Err(problem), Some(connect)) => Err(connect.lack_of_login().await.unwrap_or(problem)),
            (outcome, _) => outcome,
        }
    }

    async fn on_connector(&self, name: &str) -> Result<Vec<AclOperation>> {
        Ok(self
            .cluster
            .admin
            .authorized_operations_on_names(&[connector_resource(name)])
            .await?
            .concat())
    }

    /// Returns Connect for answers that the visitor does not get to see.
    pub(crate) fn connect_unchecked(&self) -> Option<Connect> {
        let own = self
            .user
            .authorization(self.console.config.passes_password_to_connect);
        Some(self.console.connect.as_ref()?.with_authorization(own))
    }

    /// Refuses a visitor who lacks this right on the cluster.
    pub(crate) async fn require(&self, needed: AclOperation) -> Result<()> {
        if self
            .cluster
            .admin
            .authorized_cluster_operations()
            .await?
            .contains(&needed)
        {
            Ok(())
        } else {
            Err(Problem::forbidden(format!(
                "You need {} on the cluster for this.",
                needed.name()
            )))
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

fn connector_resource(name: &str) -> String {
    format!("{RESOURCE_PREFIX}{name}")
}
