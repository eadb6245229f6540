//! The options of a plan, and the cluster's own `klamm.balance.*` settings.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use klamm_backlog::error::all;
use klamm_backlog::{Error, Operation};
use klamm_client::{Admin, AlterConfig, ConfigChange, ConfigResource, TopicPartition};
use klamm_metadata::broker_modes::{DRAINING, MAINTENANCE};

use super::bounds::DISK_PERCENT_MAX;
use super::modes;

const EXCLUDED_BROKERS: &str = "klamm.balance.excluded.brokers";

/// The limits of a plan.
#[derive(Clone, Debug, Default, PartialEq)]
#[non_exhaustive]
pub struct Options {
    /// Topics whose replicas stay where they are. A name that ends in `*` is a prefix.
    pub excluded_topics: Vec<String>,
    /// Brokers that get no replicas and are not evened out.
    pub excluded_brokers: BTreeSet<i32>,
    /// A volume that is fuller is relieved. `None` takes the cluster's setting, or else 85.
    pub disk_percent_max: Option<u64>,
    /// How long [`Plan::make`](super::Plan::make) watches the traffic. Zero leaves traffic out.
    pub traffic_sample: Duration,
    /// Brokers whose replicas are rebuilt elsewhere if they are away.
    pub(super) lost_brokers: BTreeSet<i32>,
    /// Brokers whose replicas all move elsewhere, also those of excluded topics.
    pub(super) leaving_brokers: BTreeSet<i32>,
    /// Brokers in maintenance. Their leaders will come back, so nothing is evened out meanwhile.
    pub(super) resting_brokers: BTreeSet<i32>,
    /// Whether nothing else is repaired.
    pub(super) drains_only: bool,
    /// Partitions that a user has placed. They are repaired, and not evened out.
    pub(super) placed_by_hand: BTreeSet<TopicPartition>,
    /// Whether only lost replicas and full disks are dealt with.
    pub(super) repairs_only: bool,
}

impl Options {
    /// Adds the exclusions and the disk limit that the cluster has as settings. Apache Kafka has none, and
    /// neither has a cluster that does not show its settings to this user.
    pub async fn with_settings_of(self, admin: &Admin) -> Result<Self, Error> {
        Ok(self.with(&of_cluster(admin).await?))
    }

    pub(super) fn with(mut self, settings: &BTreeMap<String, String>) -> Self {
        let list = |name| {
            let items = settings.get(name).map_or("", String::as_str).split(',');
            items.map(str::trim).filter(|item| !item.is_empty())
        };

        self.excluded_topics
            .extend(list("klamm.balance.excluded.topics").map(str::to_owned));
        self.excluded_brokers
            .extend(list(EXCLUDED_BROKERS).filter_map(|id| id.parse::<i32>().ok()));
        self.excluded_brokers
            .extend(modes::among(settings, DRAINING).into_keys());
        self.resting_brokers
            .extend(modes::among(settings, MAINTENANCE).into_keys());

        let percent = settings
            .get("klamm.balance.disk.max.percent")
            .and_then(|text| text.parse().ok());
        self.disk_percent_max = self.disk_percent_max.or(percent);
        self
    }

    pub(super) fn disk_percent(&self) -> u64 {
        self.disk_percent_max.unwrap_or(DISK_PERCENT_MAX)
    }

    pub(super) fn excludes(&self, topic: &str) -> bool {
        self.excluded_topics
            .iter()
            .any(|name| match name.strip_suffix('*') {
                Some(prefix) => topic.starts_with(prefix),
                None => topic == name,
            })
    }
}

/// Keeps the balancer from giving replicas to a broker, or allows it again. Does nothing in a cluster that has
/// no such setting.
#[inline(never)]
pub fn set_excluded(admin: &Admin, broker: i32, is_excluded: bool) -> Operation<'_, ()> {
    Box::pin(async move {
        let Some(present) = of_cluster(admin).await?.remove(EXCLUDED_BROKERS) else {
            return Ok(());
        };

        let id = broker.to_string();
        let change = if is_excluded {
            ConfigChange::Append(id)
        } else if present.trim() == id {
            ConfigChange::Delete
        } else {
            ConfigChange::Subtract(id)
        };

        let changes = [(
            ConfigResource::broker(None),
            vec![AlterConfig {
                name: EXCLUDED_BROKERS.to_owned(),
                change,
            }],
        )];
        all(admin.alter_configs(&changes, false).await?, |_| {
            EXCLUDED_BROKERS.to_owned()
        })
        .map(drop)
    })
}

pub(super) fn balances_itself(settings: &BTreeMap<String, String>) -> bool {
    settings
        .get("klamm.balance.enable")
        .is_some_and(|value| value.eq_ignore_ascii_case("true"))
}

/// Returns the balancer's settings as the first serving broker has them.
pub(super) async fn of_cluster(admin: &Admin) -> Result<BTreeMap<String, String>, Error> {
    let cluster = admin.describe_cluster(false).await?;
    let Some(broker) = cluster.brokers.iter().map(|node| node.broker.id).min() else {
        return Ok(BTreeMap::new());
    };

    let described = admin
        .describe_configs(&[ConfigResource::broker(Some(broker))], false)
        .await?;
    let entries = described
        .into_iter()
        .flat_map(|(_, entries)| entries.unwrap_or_default());
    let own = entries.filter(|entry| entry.name.starts_with("klamm.balance."));
    Ok(own
        .filter_map(|entry| Some((entry.name, entry.value?)))
        .collect())
}
