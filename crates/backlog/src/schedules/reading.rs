//! Reads what a scheduler has committed to its topics.

use std::collections::BTreeMap;
use std::sync::Arc;

use futures_util::future::try_join_all;
use klamm_client::{Admin, ErrorCode, Headers, Record, Topic};

use super::Inbox;
use super::format::{PENDING, TICK, TOTALS, Totals};
use crate::topics::{Reader, find_topic};
use crate::{Error, Operation};

/// Returns the committed totals of each partition that the scheduler has read.
pub fn totals<'a>(admin: &'a Admin, inbox: &'a Inbox) -> Operation<'a, BTreeMap<i32, Totals>> {
    Box::pin(async move {
        let Some(topic) = find_topic(admin, &inbox.changelog(TOTALS)).await? else {
            return Ok(BTreeMap::new());
        };
        let readers = Reader::of_topic(admin, &topic).await?;
        let values = try_join_all(readers.iter().map(Reader::last_value)).await?;
        let mut totals = BTreeMap::new();
        for (reader, value) in readers.iter().zip(values) {
            if let Some(value) = value {
                let read = serde_json::from_slice(&value)
                    .map_err(|_| reader.refused(ErrorCode::CORRUPT_MESSAGE))?;
                totals.insert(reader.partition.partition, read);
            }
        }
        Ok(totals)
    })
}

/// Returns whether a scheduler has left traces of reading this partition of the inbox, apart from its totals.
///
/// It stores each record in the changelog of the pending records, and writes a tick to the inbox before a delivery.
pub fn was_served<'a>(admin: &'a Admin, inbox: &'a Inbox, partition: i32) -> Operation<'a, bool> {
    Box::pin(async move {
        if let Some(changelog) = find_topic(admin, &inbox.changelog(PENDING)).await? {
            for reader in Reader::of_topic(admin, &changelog).await? {
                if reader.partition.partition == partition && reader.has_record(|_| true).await? {
                    return Ok(true);
                }
            }
        }

        let topic = find_inbox(admin, inbox).await?;
        for reader in Reader::of_topic(admin, &topic).await? {
            if reader.partition.partition == partition && reader.has_record(is_tick).await? {
                return Ok(true);
            }
        }
        Ok(false)
    })
}

fn is_tick(record: &Record<'_>) -> bool {
    Headers::last(&record.headers, TICK).is_some()
}

pub(super) async fn find_inbox(admin: &Admin, inbox: &Inbox) -> Result<Arc<Topic>, Error> {
    let missing = || Error::Obstacles(vec![format!("there is no inbox {}", inbox.name())]);
    find_topic(admin, inbox.name()).await?.ok_or_else(missing)
}
