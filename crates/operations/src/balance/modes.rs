//! Reads and changes the cluster's lists of the brokers that are being drained or are in maintenance.

use std::collections::BTreeMap;

use klamm_backlog::Error;
use klamm_backlog::error::all;
use klamm_client::{Admin, AlterConfig, ConfigChange, ConfigEntry, ConfigResource};
use klamm_metadata::broker_modes::{BrokerList, parse};
use tokio::time::{Instant, sleep};

use super::bounds::{LOOK, MODE_SHOWN_WITHIN};
use super::settings;

/// Returns the brokers of a list among a broker's settings.
pub(crate) fn among(settings: &BTreeMap<String, String>, list: &str) -> BrokerList {
    parse(
        settings
            .get(list)
            .into_iter()
            .flat_map(|entries| entries.split(',')),
    )
}

/// Adds a broker to a list. Returns false, and changes nothing, if a serving broker does not know the list.
pub(super) async fn add(
    admin: &Admin,
    list: &str,
    broker: i32,
    throttle: Option<u64>,
) -> Result<bool, Error> {
    if !is_known_to_all(admin, list).await? {
        return Ok(false);
    }

    let entry = throttle.map_or_else(
        || broker.to_string(),
        |throttle| format!("{broker}:{throttle}"),
    );
    // Appending and subtracting keep the entry that another command writes at the same time.
    let earlier = entries_of(admin, list, broker).await?;
    if throttle.is_some() || earlier.is_empty() {
        alter(admin, list, ConfigChange::Append(entry.clone())).await?;
        for outdated in earlier.into_iter().filter(|earlier| *earlier != entry) {
            alter(admin, list, ConfigChange::Subtract(outdated)).await?;
        }
    }

    until_shown(admin, list, broker, true).await.map(|()| true)
}

/// Removes a broker from a list. Returns whether it was there.
pub(super) async fn remove(admin: &Admin, list: &str, broker: i32) -> Result<bool, Error> {
    let entries = entries_of(admin, list, broker).await?;
    if entries.is_empty() {
        return Ok(false);
    }
    alter(admin, list, ConfigChange::Subtract(entries.join(","))).await?;
    until_shown(admin, list, broker, false).await.map(|()| true)
}

/// Waits until a broker shows the change. The next step reads the list from a broker, which learns
/// of a change after the controller.
async fn until_shown(admin: &Admin, list: &str, broker: i32, is_listed: bool) -> Result<(), Error> {
    let deadline = Instant::now() + MODE_SHOWN_WITHIN;
    while entries_of(admin, list, broker).await?.is_empty() == is_listed {
        if Instant::now() >= deadline {
            let reason = format!(
                "the controller has changed {list}, but the brokers have not applied the change yet; try again"
            );
            return Err(Error::Obstacles(vec![reason]));
        }
        sleep(LOOK / 10).await;
    }
    Ok(())
}

async fn entries_of(admin: &Admin, list: &str, broker: i32) -> Result<Vec<String>, Error> {
    let settings = settings::of_cluster(admin).await?;
    let entries = settings
        .get(list)
        .into_iter()
        .flat_map(|entries| entries.split(','))
        .map(str::trim);
    Ok(entries
        .filter(|entry| parse([*entry]).contains_key(&broker))
        .map(str::to_owned)
        .collect())
}

/// Whether all serving brokers know the list. Any of them may become the balancer or the
/// controller.
async fn is_known_to_all(admin: &Admin, list: &str) -> Result<bool, Error> {
    let serving = admin.describe_cluster(false).await?.brokers;
    let brokers: Vec<_> = serving
        .iter()
        .map(|node| ConfigResource::broker(Some(node.broker.id)))
        .collect();
    let described = all(admin.describe_configs(&brokers, false).await?, |broker| {
        format!("broker {}", broker.name)
    })?;

    // A broker shows a setting that it does not know as a secret, without its value.
    let is_list = |entry: &ConfigEntry| entry.name == list && entry.value.is_some();
    Ok(described
        .iter()
        .all(|(_, entries)| entries.iter().any(is_list)))
}

async fn alter(admin: &Admin, list: &str, change: ConfigChange) -> Result<(), Error> {
    let changes = [(
        ConfigResource::broker(None),
        vec![AlterConfig {
            name: list.to_owned(),
            change,
        }],
    )];
    all(admin.alter_configs(&changes, false).await?, |_| {
        "the settings of the cluster".to_owned()
    })
    .map(drop)
}
