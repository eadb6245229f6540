//! The state of a cluster's backups, as they report it to the cluster itself.
//!
//! Each backup keeps one record in the compacted topic [`TOPIC`], with its location as the key and
//! a [`Backup`] in JSON as the value. Reading it needs no access to the store. A restore never
//! relies on it.

use std::collections::BTreeMap;

use klamm_backlog::{Error, Operation};
use klamm_client::unstable::{FetchFrom, fetch_one, produce};
use klamm_client::{Admin, AdminError, NewTopic, Refusal, Topic, TopicPartition};
use klamm_metadata::backup_report::{self, Report, Verdict};
use klamm_protocol::ErrorCode;
use klamm_records::{BatchBuilder, DecompressLimits, NewRecord};
use serde::{Deserialize, Serialize};

/// The topic of the reports.
pub const TOPIC: &str = backup_report::TOPIC;

/// Short segments let compaction keep the topic small.
const SETTINGS: [(&str, &str); 2] = [("cleanup.policy", "compact"), ("segment.ms", "3600000")];
const FETCH_BYTES: i32 = 1 << 20;
const COMMIT_TIMEOUT_MS: i32 = 5000;
/// At most this many reports are shown, whatever the topic holds.
const BACKUPS_MAX: usize = 1000;
/// A batch is read only so far, since the console reads the topic in a broker's process. Reports are small.
const DECOMPRESSED: DecompressLimits = DecompressLimits {
    record_bytes_max: 8 << 20,
    batch_bytes_max: 8 << 20,
};

/// The last report of one backup.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct Backup {
    /// The bucket with its prefix, or the folder.
    pub place: String,
    /// The time of this report.
    pub reported_ms: i64,
    /// The expected time between restore points; `None` for single runs that were given none.
    pub interval_ms: Option<i64>,
    /// The number of the newest restore point's manifest.
    pub point: Option<u64>,
    /// The time that this point restores.
    pub point_ms: Option<i64>,
    /// The time that the newest whole restore point restores; `None` too in a report of 75f4ba5.
    pub whole_point_ms: Option<i64>,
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
    /// A long round is in progress.
    Copying,
    /// The last round failed or lacks something, or a gap is not accepted yet.
    Failing,
    /// The backup has stopped reporting, or its last whole restore point is too old.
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
        let report = Report {
            reported_ms: self.reported_ms,
            interval_ms: self.interval_ms,
            point_ms: self.point_ms,
            whole_point_ms: self.whole_point_ms,
            is_copying: self.is_copying,
            has_problems: !self.problems.is_empty(),
        };
        match report.verdict(now_ms) {
            Verdict::Ok => State::Ok,
            Verdict::Copying => State::Copying,
            Verdict::Failing => State::Failing,
            Verdict::Overdue => State::Overdue,
        }
    }

    /// Returns the age of the newest whole restore point, which is the time that a restore would lose.
    pub fn age_ms(&self, now_ms: i64) -> Option<i64> {
        self.whole_point_ms
            .or(self.point_ms)
            .map(|ms| now_ms.saturating_sub(ms).max(0))
    }

    /// Stores this report, and creates the topic if it is missing.
    pub fn publish<'a>(&'a self, admin: &'a Admin) -> Operation<'a, ()> {
        Box::pin(async move {
            let topic = match find_topic(admin).await? {
                Some(topic) => topic,
                None => create_topic(admin).await?,
            };
            let value = serde_json::to_vec(self).unwrap_or_default();
            store(admin, &topic, &self.place, Some(value.as_slice())).await
        })
    }
}

/// Removes the report of a backup that has ended for good. Returns whether there was one.
pub fn retire<'a>(admin: &'a Admin, place: &'a str) -> Operation<'a, bool> {
    Box::pin(async move {
        let is_listed = list(admin)
            .await?
            .iter()
            .any(|backup| backup.place == place);
        match find_topic(admin).await? {
            Some(topic) if is_listed => store(admin, &topic, place, None).await.map(|()| true),
            _ => Ok(false),
        }
    })
}

async fn store(
    admin: &Admin,
    topic: &Topic,
    place: &str,
    value: Option<&[u8]>,
) -> Result<(), Error> {
    let mut batch = BatchBuilder::new(0);
    // A broker refuses a time far ahead of its own, and the report of a wrong clock must arrive too.
    let timestamp = klamm_records::NO_TIMESTAMP;
    batch.append(&NewRecord {
        timestamp,
        key: Some(place.as_bytes()),
        value,
        headers: &[],
    });

    let connection = admin.connection(Some(leader(topic)?)).await?;
    let name = TopicPartition::new(TOPIC, 0);
    produce(
        &connection,
        &name,
        topic.id,
        batch.build(),
        COMMIT_TIMEOUT_MS,
    )
    .await?
    .map_err(refused)
}

/// Returns the backups in the order of their locations; none if no backup has reported. It needs
/// Read on [`TOPIC`].
pub fn list(admin: &Admin) -> Operation<'_, Vec<Backup>> {
    Box::pin(async move {
        let Some(topic) = find_topic(admin).await? else {
            return Ok(Vec::new());
        };

        let connection = admin.connection(Some(leader(&topic)?)).await?;
        let mut backups = BTreeMap::new();
        // The topic has one partition and is only compacted, so its log always starts at 0.
        let mut offset = 0;
        let mut end = i64::MAX;
        let name = TopicPartition::new(TOPIC, 0);

        let any_epoch = -1;
        let max_wait_ms = 0;
        while offset < end {
            let from = FetchFrom {
                name: &name,
                topic_id: topic.id,
                leader_epoch: any_epoch,
                offset,
            };
            let batches = fetch_one(&connection, from, FETCH_BYTES, max_wait_ms)
                .await?
                .map_err(refused)?;

            // The first high watermark is the end, so new reports cannot keep the loop going.
            end = end.min(batches.high_watermark);
            // A fetch that brings no new batch, as from an empty topic, ends the loop too.
            let Some(next) = replay(&batches.bytes, &mut backups).filter(|next| *next > offset)
            else {
                break;
            };
            offset = next;
        }

        Ok(backups.into_values().collect())
    })
}

/// Returns the offset after the batches. A record that is not a report removes its key's report, as
/// a tombstone does.
fn replay(bytes: &[u8], backups: &mut BTreeMap<Vec<u8>, Backup>) -> Option<i64> {
    let mut next = None;
    for batch in klamm_records::batches(bytes).flatten() {
        next = Some(batch.header().next_offset());
        let Ok(mut records) = batch.records(DECOMPRESSED) else {
            continue;
        };

        while let Ok(Some(record)) = records.next_record() {
            let key = record.key.unwrap_or_default().to_vec();
            backups.remove(&key);
            let backup = record
                .value
                .and_then(|value| serde_json::from_slice(value).ok());
            if let Some(backup) = backup
                && backups.len() < BACKUPS_MAX
            {
                backups.insert(key, backup);
            }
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
    let configs: BTreeMap<_, _> = SETTINGS
        .iter()
        .map(|(name, value)| (name.to_string(), value.to_string()))
        .collect();
    let topic = NewTopic {
        partitions: Some(1),
        configs,
        ..NewTopic::new(TOPIC)
    };

    let mut outcomes = admin.create_topics(&[topic], false).await?;
    outcomes.retain(|(_, outcome)| {
        outcome
            .as_ref()
            .is_err_and(|refusal| refusal.code != ErrorCode::TOPIC_ALREADY_EXISTS)
    });
    klamm_backlog::error::all(outcomes, |name| format!("topic {name}"))?;

    find_topic(admin)
        .await?
        .ok_or_else(|| refused(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION))
}

fn leader(topic: &Topic) -> Result<i32, Error> {
    topic
        .partitions
        .first()
        .and_then(|partition| partition.leader)
        .ok_or_else(|| refused(ErrorCode::LEADER_NOT_AVAILABLE))
}

fn refused(code: ErrorCode) -> Error {
    AdminError::Refused {
        what: format!("topic {TOPIC}"),
        refusal: Refusal {
            code,
            message: None,
        },
    }
    .into()
}

#[cfg(test)]
mod tests {
    use klamm_records::Compression;

    use super::*;

    #[test]
    fn a_huge_report_is_passed_over() {
        let report = |offset: i64, key: &str, padding: usize| {
            let value = "{}".to_owned() + &" ".repeat(padding);
            let mut builder = BatchBuilder::new(offset).codec(Compression::Zstd);
            builder.append(&NewRecord {
                key: Some(key.as_bytes()),
                value: Some(value.as_bytes()),
                ..NewRecord::default()
            });
            builder.build()
        };
        let bytes = [report(0, "huge", 9 << 20), report(1, "small", 0)].concat();

        let mut backups = BTreeMap::new();
        assert_eq!(replay(&bytes, &mut backups), Some(2));
        assert_eq!(Vec::from_iter(backups.into_keys()), [b"small"]);
    }
}
