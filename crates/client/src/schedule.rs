//! The headers of records that are delivered later.
//!
//! A record for `TOPIC` is written to its inbox, `TOPIC.scheduled`. `klamm schedule run` delivers it when it is due.
//!
//! ```
//! use std::time::Duration;
//!
//! use klamm_client::schedule::{Schedule, inbox_of};
//! use klamm_client::{Error, Producer, ProducerRecord};
//!
//! async fn remind(producer: &Producer) -> Result<(), Error> {
//!     let schedule = Schedule::after(Duration::from_secs(600)).with_id("reminder");
//!     let record = ProducerRecord {
//!         topic: &inbox_of("mails"),
//!         partition: None,
//!         timestamp_ms: None,
//!         key: Some(b"order-7"),
//!         value: Some(b"Please pay."),
//!         headers: &schedule.headers(),
//!     };
//!     producer.send(record).await?.await?;
//!     Ok(())
//! }
//! ```

use std::time::{Duration, SystemTime};

use klamm_records::{Header, Headers};

/// The suffix that turns a topic's name into that of its inbox.
pub const INBOX_SUFFIX: &str = ".scheduled";
/// The header with the time of delivery: milliseconds since 1970, or RFC 3339 with an offset.
pub const DELIVER_AT: &str = "klamm-deliver-at";
/// The header with the delay in milliseconds, which counts from the broker's append time.
pub const DELAY_MS: &str = "klamm-delay-ms";
/// The header that names a record. A later record with the same key and id replaces it.
pub const SCHEDULE_ID: &str = "klamm-schedule-id";
/// The header of a record that cancels the pending record with its key and id.
pub const CANCEL: &str = "klamm-cancel";
/// The header of a delivered record with the time at which it was due, in milliseconds since 1970.
pub const DUE_AT: &str = "klamm-due-at";

/// Returns the name of a topic's inbox.
#[must_use]
pub fn inbox_of(topic: &str) -> String {
    format!("{topic}{INBOX_SUFFIX}")
}

/// Returns when a delivered record was due; `None` if it did not come through an inbox.
#[must_use]
pub fn due_at(headers: Headers<'_>) -> Option<SystemTime> {
    let text = std::str::from_utf8(Headers::last(&headers, DUE_AT)?.value?).ok()?;
    SystemTime::UNIX_EPOCH.checked_add(Duration::from_millis(text.parse().ok()?))
}

/// An instruction to the scheduler, which [`Schedule::headers`] turns into a record's headers.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Schedule {
    header: &'static str,
    value: String,
    id: Option<String>,
}

impl Schedule {
    /// Delivers the record this long after the broker has appended it to the inbox.
    #[must_use]
    pub fn after(delay: Duration) -> Self {
        Self {
            header: DELAY_MS,
            value: milliseconds(delay),
            id: None,
        }
    }

    /// Delivers the record at this time, or at once if that has passed.
    #[must_use]
    pub fn at(time: SystemTime) -> Self {
        let since_1970 = time
            .duration_since(SystemTime::UNIX_EPOCH)
            .unwrap_or_default();
        Self {
            header: DELIVER_AT,
            value: milliseconds(since_1970),
            id: None,
        }
    }

    /// Cancels the pending record that has this id and the same key. Both must go to the same partition.
    #[must_use]
    pub fn cancel(id: impl Into<String>) -> Self {
        Self {
            header: CANCEL,
            value: "true".to_owned(),
            id: Some(id.into()),
        }
    }

    /// Names the record, so that a later one with the same key and id can replace or cancel it.
    #[must_use]
    pub fn with_id(self, id: impl Into<String>) -> Self {
        Self {
            id: Some(id.into()),
            ..self
        }
    }

    /// Returns the headers. Append the record's own to them.
    #[must_use]
    pub fn headers(&self) -> Vec<Header<'_>> {
        let instruction = Header {
            key: self.header.as_bytes(),
            value: Some(self.value.as_bytes()),
        };
        let id = self.id.iter().map(|id| Header {
            key: SCHEDULE_ID.as_bytes(),
            value: Some(id.as_bytes()),
        });
        std::iter::once(instruction).chain(id).collect()
    }
}

/// Rounds up, since a record must not be delivered early.
fn milliseconds(duration: Duration) -> String {
    duration.as_nanos().div_ceil(1_000_000).to_string()
}
