//! The old and the new cluster of a move, the exact mirror between them, and what all steps do with them.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use klamm_client::{Admin, AdminConfig};
use klamm_operations::definitions::{Change, Cluster, Options, Plan};
use klamm_operations::doctor::{Report, Severity};
use klamm_operations::migration::{Inventory, SCHEMAS_TOPIC, SOURCE_ALIAS};
use klamm_text::pattern::Pattern;
use tokio::time::{Instant, sleep};

use super::Error;
use crate::{Bandwidth, Environment, Filter, Flow, Mirror, Settings};

/// The alias of the old cluster, which the copies' roles and the mirror's messages name.
pub const OLD: &str = SOURCE_ALIAS;
/// The alias of the new cluster.
pub const NEW: &str = "new";

const RETRY_PAUSE: Duration = Duration::from_millis(200);

/// One cluster with its clients.
pub struct Side {
    /// [`OLD`] or [`NEW`].
    pub alias: &'static str,
    /// Reads and changes its definitions.
    pub admin: Admin,
    /// The settings of the mirror's connections to it.
    pub mirror_client: AdminConfig,
    /// Its schema registry.
    pub registry: Option<klamm_serdes::Client>,
}

/// Both clusters.
pub struct Move {
    old: Side,
    new: Side,
    pub(super) mirror: Arc<Mirror>,
    pub(super) notify: fn(Notice<'_>),
}

/// Something that a move does or meets on its way, and that a person should learn of.
#[derive(Debug)]
pub enum Notice<'a> {
    /// The new cluster has got a definition that no plan has shown.
    Changed(&'a Change),
    /// These topics are copied again, because their copies have missed deletions.
    CopyingAgain(&'a BTreeSet<String>),
    /// The definitions could not be brought up to date. That is tried again.
    DefinitionsBehind(&'a Error),
}

/// Both clusters at one moment, and what a move would make of them.
pub struct Outlook {
    /// The old cluster.
    pub old: Inventory,
    /// The new cluster.
    pub new: Inventory,
    /// What would not work after the move.
    pub report: Report,
    /// The changes that give the new cluster the old one's definitions.
    pub plan: Plan,
}

/// Whether the new cluster is to get the quotas. They would slow the mirror, so they come last.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Quotas {
    Now,
    Later,
}

impl Side {
    /// Returns its clients.
    pub fn cluster(&self) -> Cluster<'_> {
        Cluster {
            admin: &self.admin,
            registry: self.registry.as_ref(),
        }
    }

    /// Looks at the cluster.
    pub async fn inventory(&self) -> Result<Inventory, Error> {
        Inventory::take(self.cluster())
            .await
            .map_err(|error| self.failure(error))
    }

    fn failure(&self, source: klamm_backlog::Error) -> Error {
        Error::Cluster {
            alias: self.alias,
            source,
        }
    }
}

impl Move {
    /// `throttle` is in bytes per second.
    pub fn new(old: Side, new: Side, throttle: Option<u64>, notify: fn(Notice<'_>)) -> Self {
        // Schemas go through the registries, if those are named.
        let schemas = old.registry.is_some().then_some(SCHEMAS_TOPIC);
        let flow = Flow {
            source: OLD.to_owned(),
            target: NEW.to_owned(),
            source_client: old.mirror_client.clone(),
            target_client: new.mirror_client.clone(),
            topics: all_but("topics", ["__.*"].into_iter().chain(schemas)),
            groups: all_but("groups", ["__.*"]),
            topic_configs: all_but("config.properties", [r".*\.throttled\.replicas"]),
            bandwidth: Bandwidth::new(throttle.unwrap_or(0)),
            // A mirror narrows the ACLs, so they are copied with the definitions.
            settings: Settings {
                acls_interval: None,
                ..Settings::default()
            },
        };

        Self {
            old,
            new,
            mirror: Mirror::new(flow, &Environment::default()),
            notify,
        }
    }

    /// Looks at both clusters, and plans the definitions.
    pub async fn outlook(&self) -> Result<Outlook, Error> {
        let (old, new) = self.inventories().await?;
        let plan = self.plan(&old, &new, Quotas::Now).await?;
        Ok(Outlook {
            report: old.check(Some(&new)),
            old,
            new,
            plan,
        })
    }

    /// Returns why the new cluster's rules would refuse topics of the old one. Nothing changes.
    pub async fn refused_by_rules(&self, new: &Inventory) -> Result<Vec<String>, Error> {
        // Each topic costs a request to both clusters.
        if !new.has_topic_rules() {
            return Ok(Vec::new());
        }
        Ok(self.mirror.refused_by_rules().await?)
    }

    /// Lets the old cluster take writes again after a switch that gave up. Returns the topics that were fenced.
    pub async fn cancel(&self) -> Result<Vec<String>, Error> {
        if self.is_finished().await? {
            return Err(Error::TooLateToCancel);
        }
        Ok(self.mirror.cancel_promotion().await?)
    }

    /// Whether the new cluster has copies, and all of them take writes.
    pub(super) async fn is_finished(&self) -> Result<bool, Error> {
        let roles = self.mirror.roles().await?;
        Ok(!roles.is_empty() && !roles.iter().any(|role| role.is_mirrored()))
    }

    pub(super) async fn inventories(&self) -> Result<(Inventory, Inventory), Error> {
        tokio::try_join!(self.old.inventory(), self.new.inventory())
    }

    /// Returns the changes that give the new cluster the old one's definitions.
    pub(super) async fn plan(
        &self,
        old: &Inventory,
        new: &Inventory,
        quotas: Quotas,
    ) -> Result<Plan, Error> {
        let mut want = old.definitions_for(new);
        if quotas == Quotas::Later {
            want.quotas = None;
        }

        let plan = Plan::make(self.new.cluster(), &want, &Options::default()).await;
        plan.map_err(|error| self.new.failure(error))
    }

    /// Gives the new cluster the definitions that the old one has now. Each change that is not among those that the
    /// user was `shown` is a notice.
    pub(super) async fn copy_definitions(
        &self,
        quotas: Quotas,
        shown: &[Change],
    ) -> Result<(), Error> {
        let (old, new) = self.inventories().await?;
        let plan = self.plan(&old, &new, quotas).await?;

        let shown: BTreeSet<String> = shown.iter().map(ToString::to_string).collect();
        let notify = self.notify;
        let mut tell = |change: &Change| {
            if !shown.contains(&change.to_string()) {
                notify(Notice::Changed(change));
            }
        };
        plan.apply(self.new.cluster(), &mut tell)
            .await
            .map_err(Error::Definitions)
    }

    pub(super) async fn refuse_outdated_copies(&self) -> Result<(), Error> {
        let outdated = self.mirror.outdated_copies().await?;
        if !outdated.is_empty() {
            return Err(Error::OutdatedCopies(outdated));
        }
        Ok(())
    }

    /// Deletes copies that have missed deletions, so that the mirror makes them again.
    pub(super) async fn copy_again(
        &self,
        stale: &BTreeSet<String>,
        patience: Duration,
    ) -> Result<(), Error> {
        (self.notify)(Notice::CopyingAgain(stale));

        // A broker may still show a fence that was lifted a moment ago.
        let began = Instant::now();
        for name in stale {
            while let Err(error) = self.mirror.copy_again(name).await {
                if began.elapsed() > patience {
                    return Err(error.into());
                }
                sleep(RETRY_PAUSE).await;
            }
        }
        Ok(())
    }
}

/// Fails if a critical finding, or an obstacle to the definitions, forbids a move.
pub fn check_movable(report: &Report, obstacles: &[String]) -> Result<(), Error> {
    let critical = report
        .findings
        .iter()
        .filter(|finding| finding.severity == Severity::Critical);
    let reasons: Vec<_> = critical
        .map(|finding| &finding.what)
        .chain(obstacles)
        .cloned()
        .collect();
    if !reasons.is_empty() {
        return Err(Error::Forbidden(reasons));
    }
    Ok(())
}

/// Returns a filter that passes all names but those that match one of the patterns.
fn all_but(setting: &'static str, patterns: impl IntoIterator<Item = &'static str>) -> Filter {
    let patterns = patterns
        .into_iter()
        .map(|pattern| Pattern::new(pattern).expect("the patterns of a move are constants"));
    Filter::new(setting, None, patterns.collect())
}
