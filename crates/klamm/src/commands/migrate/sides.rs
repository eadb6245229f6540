//! The old and the new cluster of a move, and the exact mirror between them.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use clap::Args;
use klamm_client::{Admin, AdminConfig};
use klamm_exact::{Bandwidth, Environment, Filter, Flow, Mirror, Settings};
use klamm_operations::definitions::{Change, Cluster, Options, Plan};
use klamm_operations::migration::{Inventory, SCHEMAS_TOPIC, SOURCE_ALIAS};
use klamm_text::pattern::Pattern;
use tokio::time::{Instant, sleep};

use crate::commands::registry::RegistryAddress;
use crate::connection::Connection;
use crate::terminal::failure::{Context, Failure, note};
use crate::terminal::printable::printable;
use crate::terminal::question::listed;

/// The aliases of the clusters, which the copies' roles and the mirror's messages name.
const OLD: &str = SOURCE_ALIAS;
const NEW: &str = "new";
const RETRY_PAUSE: Duration = Duration::from_millis(200);

#[derive(Args, Debug)]
#[command(next_help_heading = "Clusters")]
pub(super) struct Clusters {
    /// Brokers of the old cluster
    #[arg(long, value_name = "HOST:PORT")]
    from: Option<String>,

    /// Its client settings, as Kafka's tools take them
    #[arg(long, value_name = "FILE")]
    from_config: Option<PathBuf>,

    /// Its schema registry
    #[arg(long, value_name = "URL")]
    from_registry: Option<String>,

    /// A file with that registry's basic.auth.user.info and schema.registry.ssl.*
    #[arg(long, value_name = "FILE", requires = "from_registry")]
    from_registry_config: Option<PathBuf>,

    /// Brokers of the new cluster, which runs Klamm
    #[arg(long, value_name = "HOST:PORT")]
    to: Option<String>,

    /// Its client settings
    #[arg(long, value_name = "FILE", requires = "to")]
    to_config: Option<PathBuf>,

    /// Its schema registry
    #[arg(long, value_name = "URL", requires_all = ["to", "from_registry"])]
    to_registry: Option<String>,

    /// The same file for that registry
    #[arg(long, value_name = "FILE", requires = "to_registry")]
    to_registry_config: Option<PathBuf>,
}

/// One cluster with its clients.
pub(super) struct Side {
    alias: &'static str,
    servers: String,
    connection: Connection,
    admin: Admin,
    registry: Option<klamm_registry::Client>,
}

/// Both clusters.
pub(super) struct Move {
    pub(super) old: Side,
    pub(super) new: Side,
    pub(super) mirror: Arc<Mirror>,
}

impl Clusters {
    /// Neither cluster has a default address: the one on this machine could be either.
    pub(super) fn old(&self) -> Result<Side, Failure> {
        let servers = self
            .from
            .as_ref()
            .ok_or_else(|| Failure::usage("name the old cluster with --from HOST:PORT"))?;
        Side::open(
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
                "name the registry that gets the schemas with --to-registry",
            ));
        }
        Side::open(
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
            .ok_or_else(|| Failure::usage("name the new cluster with --to HOST:PORT"))?;
        let schemas = old.registry.is_some().then_some(SCHEMAS_TOPIC);
        let flow = Flow {
            source: OLD.to_owned(),
            target: NEW.to_owned(),
            source_client: old.client_config()?,
            target_client: new.client_config()?,
            topics: all_but("topics", ["__.*"].into_iter().chain(schemas))?,
            groups: all_but("groups", ["__.*"])?,
            topic_configs: all_but("config.properties", [r".*\.throttled\.replicas"])?,
            bandwidth: Bandwidth::new(throttle.map_or(0, i64::unsigned_abs)),
            // A mirror narrows the ACLs, so they are copied with the definitions.
            settings: Settings {
                acls_interval: None,
                ..Settings::default()
            },
        };
        Ok(Move {
            old,
            new,
            mirror: Mirror::new(flow, &Environment::default()),
        })
    }
}

/// Returns a filter that passes all names but those that match one of the patterns.
fn all_but<'p>(
    setting: &'static str,
    patterns: impl IntoIterator<Item = &'p str>,
) -> Result<Filter, Failure> {
    let patterns: Result<_, _> = patterns.into_iter().map(Pattern::new).collect();
    Ok(Filter::new(
        setting,
        None,
        patterns.context(|| format!("the filter of {setting}"))?,
    ))
}

impl From<klamm_exact::Error> for Failure {
    fn from(error: klamm_exact::Error) -> Self {
        Self::new(error.to_string())
    }
}

impl Side {
    fn open(
        alias: &'static str,
        servers: &str,
        config: &Option<PathBuf>,
        registry: &Option<String>,
        registry_config: &Option<PathBuf>,
    ) -> Result<Self, Failure> {
        let connection =
            Connection::patient(Some(servers.to_owned()), config.clone(), Vec::new()).impatient();
        let registry = RegistryAddress::named(registry.clone(), registry_config.clone())?;
        Ok(Self {
            alias,
            servers: servers.to_owned(),
            admin: connection.admin()?,
            connection,
            registry,
        })
    }

    fn client_config(&self) -> Result<AdminConfig, Failure> {
        let settings = self.connection.admin_settings()?;
        AdminConfig::from_properties(
            settings
                .iter()
                .map(|(name, value)| (name.as_str(), value.as_str())),
        )
        .context(|| format!("the {} cluster", self.alias))
    }

    pub(super) fn cluster(&self) -> Cluster<'_> {
        Cluster {
            admin: &self.admin,
            registry: self.registry.as_ref(),
        }
    }

    pub(super) async fn inventory(&self) -> Result<Inventory, Failure> {
        Inventory::take(self.cluster())
            .await
            .context(|| format!("the {} cluster", self.alias))
    }
}

impl Move {
    pub(super) async fn inventories(&self) -> Result<(Inventory, Inventory), Failure> {
        tokio::try_join!(self.old.inventory(), self.new.inventory())
    }

    /// Returns the changes that give the new cluster the old one's definitions. Quotas would slow the mirror,
    /// so they can wait.
    pub(super) async fn plan(
        &self,
        old: &Inventory,
        new: &Inventory,
        with_quotas: bool,
    ) -> Result<Plan, Failure> {
        let mut want = old.definitions_for(new);
        want.quotas = want.quotas.filter(|_| with_quotas);
        Plan::make(self.new.cluster(), &want, &Options::default())
            .await
            .context(|| "the new cluster".to_owned())
    }

    /// Fails if the new cluster has the copy of a topic that was deleted. That copy may be the last one, so a person
    /// deletes it.
    pub(super) async fn refuse_outdated_copies(&self) -> Result<(), Failure> {
        let outdated = self.mirror.outdated_copies().await?;
        match outdated.is_empty() {
            true => Ok(()),
            false => {
                Err(Failure::new(format!(
                    "these topics were deleted in the old cluster after they were copied. Delete their copies in the new \
                 cluster, and run the command again; a topic that was created again is then copied:{}",
                    listed(outdated.iter().map(|name| format!(
                        "klamm topic delete -b {} -- {name}",
                        self.new.servers
                    )))
                )))
            }
        }
    }

    /// Deletes copies that have missed deletions, so that the mirror makes them again.
    pub(super) async fn copy_again(
        &self,
        stale: &BTreeSet<String>,
        patience: Duration,
    ) -> Result<(), klamm_exact::Error> {
        note(&format!(
            "these topics are copied again, because their copies have missed deletions:{}",
            listed(stale)
        ));
        let began = Instant::now();
        // A broker may still show a fence that was lifted a moment ago.
        for name in stale {
            while let Err(error) = self.mirror.copy_again(name).await {
                if began.elapsed() > patience {
                    return Err(error);
                }
                sleep(RETRY_PAUSE).await;
            }
        }
        Ok(())
    }

    /// Gives the new cluster the definitions that the old one has now. Each change that is not among those
    /// that the user was `shown` is named on standard error.
    pub(super) async fn copy_definitions(
        &self,
        with_quotas: bool,
        shown: &[Change],
    ) -> Result<(), Failure> {
        let (old, new) = self.inventories().await?;
        let plan = self.plan(&old, &new, with_quotas).await?;
        let shown: BTreeSet<String> = shown.iter().map(ToString::to_string).collect();
        let mut tell = |change: &Change| {
            let change = change.to_string();
            if !shown.contains(&change) {
                note(&format!("in the new cluster: {}", printable(&change)));
            }
        };
        plan.apply(self.new.cluster(), &mut tell)
            .await
            .context(|| "the definitions are not copied".to_owned())
    }
}
