//! Cancels a pending record, and finds out whether there was one.
//!
//! An inbox is a topic of records for later delivery, which a scheduler reads and keeps as pending. A cancellation is a
//! further record there, whose headers name the pending one.

use std::collections::BTreeMap;
use std::time::Duration;

use klamm_client::schedule::{CANCEL, SCHEDULE_ID};
use klamm_client::{Admin, Header, Producer, ProducerRecord};
use tokio::time::{Instant, sleep};

use super::describe::schedulers;
use super::format::{CANCEL_ENTRY, RECEIPT};
use super::reading::{find_inbox, totals};
use super::{Inbox, Position};
use crate::{Error, Operation};

/// How long the scheduler may take to read a cancellation before the caller is told that it waits.
const RECEIPT_PATIENCE: Duration = Duration::from_secs(8);
const RECEIPT_POLL_INTERVAL: Duration = Duration::from_millis(100);

/// The record to cancel.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub enum Cancellation<'a> {
    /// The one with this key and `klamm-schedule-id`, in whichever partition it is.
    ById {
        /// The record's key.
        key: Option<&'a [u8]>,
        /// Its id.
        id: &'a [u8],
    },
    /// The one that a listing names.
    At(Position),
}

/// The outcome of a cancellation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Cancelled {
    /// The record was pending, and will not be delivered.
    Yes,
    /// No such record was pending. It may have been delivered.
    NotPending,
    /// The cancellation is in the inbox, and no scheduler has confirmed it yet. It wins if it was in time.
    Waiting,
}

/// Writes a cancellation to the inbox, and waits a few seconds for the scheduler's answer.
pub fn cancel<'a>(
    producer: &'a Producer,
    inbox: &'a Inbox,
    cancellation: Cancellation<'a>,
) -> Operation<'a, Cancelled> {
    Box::pin(async move {
        let admin = producer.admin();
        let topic = find_inbox(&admin, inbox).await?;

        let header = |name: &'static str, value| Header {
            key: name.as_bytes(),
            value: Some(value),
        };
        // The headers borrow this text, so it is made outside the match.
        let entry = cancellation.entry();
        // This asks the scheduler for a receipt: the outcome, stored in its state under the cancellation's offset.
        let mut headers = vec![header(RECEIPT, &b"true"[..])];
        let (key, partitions) = match cancellation {
            // Clients differ in the partition that they choose for a key, so all get it.
            Cancellation::ById { key, id } => {
                headers.extend([header(CANCEL, &b"true"[..]), header(SCHEDULE_ID, id)]);
                (
                    key,
                    topic
                        .partitions
                        .iter()
                        .map(|partition| partition.index)
                        .collect(),
                )
            }
            Cancellation::At(position) => {
                headers.push(header(CANCEL_ENTRY, entry.as_bytes()));
                (None, vec![position.partition])
            }
        };

        let not_written = |reason: String| {
            Error::Obstacles(vec![format!(
                "the delayed record's cancellation was not written to the scheduler's inbox topic: {reason}"
            )])
        };
        let mut deliveries = Vec::new();
        for partition in partitions {
            let record = ProducerRecord {
                key,
                ..ProducerRecord::new(inbox.name())
                    .partition(partition)
                    .headers(&headers)
            };
            deliveries.push(
                producer
                    .send(record)
                    .await
                    .map_err(|error| not_written(error.to_string()))?,
            );
        }

        let mut offsets = BTreeMap::new();
        for delivery in deliveries {
            let delivered = delivery
                .await
                .map_err(|error| not_written(error.to_string()))?;
            // The offset is unknown with `acks=0`, and after some retries. No receipt matches `i64::MAX`.
            offsets.insert(delivered.partition, delivered.offset.unwrap_or(i64::MAX));
        }

        // A user may have the right to cancel without the right to read the scheduler's state.
        Ok(wait_for_receipts(&admin, inbox, offsets)
            .await
            .unwrap_or(Cancelled::Waiting))
    })
}

impl Cancellation<'_> {
    fn entry(self) -> String {
        match self {
            Self::At(position) => position.key.to_text(),
            Self::ById { .. } => String::new(),
        }
    }
}

async fn wait_for_receipts(
    admin: &Admin,
    inbox: &Inbox,
    mut offsets: BTreeMap<i32, i64>,
) -> Result<Cancelled, Error> {
    let deadline = Instant::now() + RECEIPT_PATIENCE;
    while Instant::now() < deadline && schedulers(admin, inbox).await? > 0 {
        for (partition, totals) in totals(admin, inbox).await? {
            match totals
                .receipts
                .iter()
                .find(|receipt| offsets.get(&partition) == Some(&receipt.offset))
            {
                Some(receipt) if receipt.has_found => return Ok(Cancelled::Yes),
                Some(_) => {
                    offsets.remove(&partition);
                }
                None => {}
            }
        }

        if offsets.is_empty() {
            return Ok(Cancelled::NotPending);
        }
        sleep(RECEIPT_POLL_INTERVAL).await;
    }
    Ok(Cancelled::Waiting)
}
