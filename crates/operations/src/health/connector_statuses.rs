//! Reads the statuses of connectors from the cluster, without the address of a Connect worker.
//!
//! Connect keeps them in a topic. The cluster does not say which topic that is, so the topics with `status` in their
//! name are tried, and their keys decide.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use klamm_backlog::topics::Reader;
use klamm_backlog::{Error, Operation};
use klamm_client::{Admin, CompactedLogError, Record, Topic};
use serde::Deserialize;

use crate::names::names;

const KEY_START: &[u8] = b"status-";
const TASK_KEY_START: &str = "status-task-";
const CONNECTOR_KEY_START: &str = "status-connector-";
/// A partition of statuses is compacted, and far smaller.
const PARTITION_BYTES_MAX: usize = 256 << 20;

/// The latest status of each connector and task, by its key.
pub(crate) type Statuses = BTreeMap<String, Status>;

#[derive(Default, Deserialize)]
#[serde(default)]
pub(crate) struct Status {
    state: String,
    pub(crate) facts: Facts,
    pub(crate) warnings: Vec<String>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
pub(crate) struct Facts {
    pub(crate) gaps: usize,
}

/// Returns the connectors that have failed or have a failed task, in all Connect clusters. Fails if workers exist,
/// but their statuses are not visible.
#[inline(never)]
pub fn failed_connectors(admin: &Admin) -> Operation<'_, Vec<String>> {
    Box::pin(async move {
        let topics = admin.list_topics(/* include_internal */ false).await?;
        let found = read_all(admin, &topics).await;
        if found.is_empty()
            && let Some(hidden) = hidden(admin).await?
        {
            return Err(Error::Obstacles(vec![hidden]));
        }

        let mut connectors = Vec::new();
        for (_, statuses) in found {
            connectors.extend(failed(&statuses?).into_iter().map(str::to_owned));
        }
        Ok(connectors)
    })
}

/// Call this if no status topic is visible. Describes the Connect clusters that exist nevertheless, since they must not
/// pass for healthy.
pub(crate) async fn hidden(admin: &Admin) -> Result<Option<String>, Error> {
    let groups = admin.list_groups(/* states */ &[], /* kinds */ &[]).await?;
    let workers = groups
        .iter()
        .filter(|group| group.protocol_type == "connect");
    let workers = Vec::from_iter(workers.map(|group| &group.id));
    let reason = "no accessible topic with `status` in its name contains their statuses";
    Ok((!workers.is_empty()).then(|| format!("the connectors of {}: {reason}", names(&workers))))
}

pub(crate) fn failed(statuses: &Statuses) -> BTreeSet<&str> {
    let failed = statuses
        .iter()
        .filter(|(_, status)| status.state == "FAILED");
    failed.filter_map(|(key, _)| connector_of(key)).collect()
}

/// Returns the name and the contents of each status topic. A topic that cannot be read counts as one.
pub(crate) async fn read_all<'t>(
    admin: &Admin,
    topics: &'t [Arc<Topic>],
) -> Vec<(&'t str, Result<Statuses, Error>)> {
    let mut found = Vec::new();
    for topic in topics {
        // Connect's status topic is always compacted.
        if topic.name.to_lowercase().contains("status")
            && is_compacted(admin, topic).await
            && let Some(statuses) = statuses(admin, topic).await.transpose()
        {
            found.push((&*topic.name, statuses));
        }
    }
    found
}

/// A topic whose settings are withheld may be compacted.
async fn is_compacted(admin: &Admin, topic: &Topic) -> bool {
    !matches!(
        admin.check_compacted(&topic.name).await,
        Err(CompactedLogError::NotCompacted(_))
    )
}

/// Returns the last status of each key; `None` if the topic has other records than Connect's statuses.
async fn statuses(admin: &Admin, topic: &Topic) -> Result<Option<Statuses>, Error> {
    let mut statuses = BTreeMap::new();
    for reader in Reader::of_topic(admin, topic).await? {
        let offsets = reader.start_offset..reader.end_offset;
        let mut is_foreign = false;
        let mut look = |record: &Record<'_>| {
            is_foreign |= !record.key.is_some_and(|key| key.starts_with(KEY_START));
        };
        // A read stops once it exceeds its limit, so this makes one fetch. That tells whose topic it is.
        reader
            .read(offsets.clone(), /* bytes_max */ 0, &mut look)
            .await?;
        if is_foreign {
            return Ok(None);
        }

        let mut note = |record: &Record<'_>| {
            let key = String::from_utf8_lossy(record.key.unwrap_or_default());
            // A tombstone, or a value that is no status, counts as a status without gaps.
            let status: Status = record
                .value
                .and_then(|json| serde_json::from_slice(json).ok())
                .unwrap_or_default();
            if connector_of(&key).is_none() {
                return;
            }

            // A connector or task that is between two workers still has the gaps of its previous status.
            let known: &mut Status = statuses.entry(key.into_owned()).or_default();
            if status.state == "UNASSIGNED" {
                known.state = status.state;
            } else {
                *known = status;
            }
        };
        if reader.read(offsets, PARTITION_BYTES_MAX, &mut note).await? > PARTITION_BYTES_MAX {
            return Err(Error::Obstacles(vec![format!(
                "{} is too large to be read",
                topic.name
            )]));
        }
    }
    Ok(Some(statuses))
}

/// `None` for a key that is neither a connector's nor a task's. A task's key ends with a hyphen and its number.
pub(crate) fn connector_of(key: &str) -> Option<&str> {
    key.strip_prefix(CONNECTOR_KEY_START)
        .or_else(|| Some(key.strip_prefix(TASK_KEY_START)?.rsplit_once('-')?.0))
}
