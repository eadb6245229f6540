//! The state of a cluster's backups, as they report it to the cluster itself.
//!
//! Each backup keeps one record in the compacted topic [`TOPIC`], with its place as the key and a [`Backup`]
//! in JSON as the value. Reading it needs no access to the store. A restore never relies on it.

use std::collections::BTreeMap;

use klamm_client::unstable::{FetchFrom, fetch_one, produce};
use klamm_client::{Admin, AdminError, NewTopic, Refusal, Topic, TopicPartition};
use klamm_protocol::ErrorCode;
use klamm_records::{BatchBuilder, DecompressLimits, NewRecord};
use serde::{Deserialize, Serialize};

use crate::{Error, Operation};

/// The topic of the reports.
pub const TOPIC: &str = "_klamm-backups";

/// Short segments let compaction keep the topic small.
const SETTINGS: [(&str, &str); 2] = [("cleanup.policy", "compact"), ("segment.ms", "3600000")];
const FETCH_BYTES: i32 = 1 << 20;
const COMMIT_TIMEOUT_MS: i32 = 5000;
/// Reports that are shown, whatever the topic holds.
const BACKUPS_MAX: usize = 1000;
/// A continuous backup is overdue after this many intervals without a report, and [`OVERDUE_MS_MIN`].
const OVERDUE_INTERVALS: i64 = 3;
const OVERDUE_MS_MIN: i64 = 120_000;

/// The last report of one backup.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct Backup {
    /// The bucket with its prefix, or the folder.
    pub place: String,
    /// The time of this report.
    pub reported_ms: i64,
    /// The time between restore points; `None` for a single run.
    pub interval_ms: Option<i64>,
    /// The number of the newest restore point's manifest.
    pub point: Option<u64>,
    /// The time that this point restores.
    pub point_ms: Option<i64>,
    /// The topics in the backup.
    pub topics: u64,
    /// The bytes of the batches that the newest manifest lists.
    pub bytes: u64,
    /// Whether it is still copying towards the next restore point.
    pub is_copying: bool,
    /// Reasons why the last round failed or is not whole.
    pub problems: Vec<String>,
    /// Recent losses in the cluster, such as a truncated log, and parts that cannot be read.
    pub notices: Vec<String>,
}

/// A backup's state in one word.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum State {
    /// The last round made a whole restore point.
    Ok,
    /// A long round is on its way.
    Copying,
    /// The last round failed, or lacks partitions.
    Failing,
    /// A continuous backup has stopped reporting.
    Overdue,
}

impl State {
    /// Returns `ok`, `copying`, `failing` or `overdue`.
    pub fn name(self) -> &'static str {
        match self {
            Self::Ok => "ok",
            Self::Copying => "copying",
            Self::Failing => "failing",
            Self::Overdue => "overdue",
        }
    }
}

impl Backup {
    /// Returns the state at this time.
    pub fn state(&self, now_ms: i64) -> State {
        // A single run reports while it copies, so its silence then means that it has died.
        let interval_ms = self.interval_ms.or(self.is_copying.then_some(0));
        let patience_ms = interval_ms.map(|ms| ms.saturating_mul(OVERDUE_INTERVALS).max(OVERDUE_MS_MIN));
        match patience_ms {
            Some(ms) if now_ms.saturating_sub(self.reported_ms) > ms => State::Overdue,
            _ if !self.problems.is_empty() => State::Failing,
            _ if self.is_copying => State::Copying,
            _ => State::Ok,
        }
    }

    /// Returns the age of the newest restore point, which is the time that a restore would lose.
    pub fn age_ms(&self, now_ms: i64) -> Option<i64> {
        self.point_ms.map(|ms| now_ms.saturating_sub(ms).max(0))
    }

    /// Stores this report, and creates the topic if it is missing.
    pub fn publish<'a>(&'a self, admin: &'a Admin) -> Operation<'a, ()> {
        Box::pin(async move {
            let topic = match find_topic(admin).await? {
                Some(topic) => topic,
                None => create_topic(admin).await?,
            };
            let value = serde_json::to_vec(self).unwrap_or_default();
            let mut batch = BatchBuilder::new(0);
            let (key, value) = (Some(self.place.as_bytes()), Some(&value[..]));
            batch.append(&NewRecord { timestamp: self.reported_ms, key, value, headers: &[] });
            let connection = admin.connection(Some(leader(&topic)?)).await?;
            let name = TopicPartition::new(TOPIC, 0);
            produce(&connection, &name, topic.id, batch.build(), COMMIT_TIMEOUT_MS).await?.map_err(refused)
        })
    }
}

/// Returns the backups in the order of their places; none if no backup has reported. It needs Read on [`TOPIC`].
pub fn list(admin: &Admin) -> Operation<'_, Vec<Backup>> {
    Box::pin(async move {
        let Some(topic) = find_topic(admin).await? else { return Ok(Vec::new()) };
        let connection = admin.connection(Some(leader(&topic)?)).await?;
        let (mut backups, mut offset, mut end) = (BTreeMap::new(), 0, i64::MAX);
        let name = TopicPartition::new(TOPIC, 0);
        while offset < end {
            let from = FetchFrom { name: &name, topic_id: topic.id, leader_epoch: -1, offset };
            let batches = fetch_one(&connection, from, FETCH_BYTES, 0).await?.map_err(refused)?;
            end = end.min(batches.high_watermark);
            let Some(next) = replay(&batches.bytes, &mut backups).filter(|next| *next > offset) else {
                break;
            };
            offset = next;
        }
        Ok(backups.into_values().collect())
    })
}

/// Returns the offset behind the batches. A record that is no report removes its key's, as a tombstone does.
fn replay(bytes: &[u8], backups: &mut BTreeMap<Vec<u8>, Backup>) -> Option<i64> {
    let mut next = None;
    for batch in klamm_records::batches(bytes).flatten() {
        next = Some(batch.header().next_offset());
        let Ok(mut records) = batch.records(DecompressLimits::default()) else { continue };
        while let Ok(Some(record)) = records.next_record() {
            let key = record.key.unwrap_or_default().to_vec();
            backups.remove(&key);
            let backup = record.value.and_then(|value| serde_json::from_slice(value).ok());
            backups.extend(backup.filter(|_| backups.len() < BACKUPS_MAX).map(|backup| (key, backup)));
        }
    }
    next
}

async fn find_topic(admin: &Admin) -> Result<Option<std::sync::Arc<Topic>>, Error> {
    match admin.describe_topics([TOPIC]).await?.pop() {
        Some((_, Ok(topic))) => Ok(Some(topic)),
        Some((_, Err(refusal))) if refusal.code != ErrorCode::UNKNOWN_TOPIC_OR_PARTITION => {
            Err(refused(refusal.code))
        }
        _ => Ok(None),
    }
}

async fn create_topic(admin: &Admin) -> Result<std::sync::Arc<Topic>, Error> {
    let configs = SETTINGS.iter().map(|(name, value)| (name.to_string(), value.to_string())).collect();
    let topic = NewTopic { partitions: Some(1), configs, ..NewTopic::new(TOPIC) };
    let mut outcomes = admin.create_topics(&[topic], false).await?;
    outcomes.retain(|(_, it)| it.as_ref().is_err_and(|it| it.code != ErrorCode::TOPIC_ALREADY_EXISTS));
    crate::error::all(outcomes, |name| format!("topic {name}"))?;
    find_topic(admin).await?.ok_or_else(|| refused(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION))
}

fn leader(topic: &Topic) -> Result<i32, Error> {
    topic.partitions.first().and_then(|it| it.leader).ok_or_else(|| refused(ErrorCode::LEADER_NOT_AVAILABLE))
}

fn refused(code: ErrorCode) -> Error {
    AdminError::Refused { what: format!("topic {TOPIC}"), refusal: Refusal { code, message: None } }.into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn silence_is_overdue_unless_a_single_run_has_ended() {
        let late = OVERDUE_MS_MIN + 1;
        let once = Backup::default();
        let continuous = Backup { interval_ms: Some(1000), ..Backup::default() };
        let copying = Backup { is_copying: true, ..Backup::default() };
        let failing = Backup { problems: vec!["the store is down".to_owned()], ..continuous.clone() };
        let states = |now_ms| [&once, &continuous, &copying, &failing].map(|it| it.state(now_ms));
        assert_eq!(states(0), [State::Ok, State::Ok, State::Copying, State::Failing]);
        assert_eq!(states(late), [State::Ok, State::Overdue, State::Overdue, State::Overdue]);
    }
}
