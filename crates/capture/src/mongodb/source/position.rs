//! The source offset: the deployment and its history, the position in the stream, and the progress
//! of the copy.

use bson::Timestamp;
use klamm_connect_api::Error;
use klamm_connect_api::data::{Map, Value, json};
use serde::{Deserialize, Serialize};

use super::history::{History, halt};

/// The names of the fields are stored.
#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct Position {
    /// The replica set's name, or the id of a sharded cluster.
    pub(super) deployment: String,
    /// `capture.target`. A token is valid only in the stream that made it.
    pub(super) database: Option<String>,
    /// The time of the first copy. The stream begins after it.
    sec: u32,
    ord: u32,
    /// As Extended JSON; `None` until the stream has answered.
    pub(super) resume_token: Option<String>,
    /// An entry of the oplog that is no older than anything sent; see [`History`].
    pub(super) oplog_entry: Option<String>,
    /// The lists of the collections whose copy is complete.
    pub(super) copied: Option<String>,
    /// The lists of the running copy, its collection, and the last `_id` as BSON in Base64.
    pub(super) copying: Option<String>,
    pub(super) copying_collection: Option<String>,
    pub(super) copying_id: Option<String>,
}

/// The position of a Java connector whose copy was complete.
pub(super) enum InheritedPosition {
    /// As Extended JSON.
    Token(String),
    Time(Timestamp),
}

impl Position {
    /// Whether an offset is one of Klamm's, and not one of a Java connector.
    pub(super) fn is_own(offset: &Map) -> bool {
        offset.get("deployment").is_some()
    }

    pub(super) fn at(history: &History, database: Option<String>) -> Self {
        Self {
            deployment: history.deployment.clone(),
            database,
            sec: history.time.time,
            ord: history.time.increment,
            oplog_entry: history.entry.clone(),
            ..Self::default()
        }
    }

    pub(super) fn from_offset(offset: &Map) -> Result<Self, Error> {
        let position = serde_json::from_value::<Self>(json::to_json(&offset.clone().into()));
        position
            .ok()
            .filter(|position| !position.is_new())
            .ok_or_else(malformed)
    }

    pub(super) fn to_offset(&self) -> Map {
        let Ok(serde_json::Value::Object(fields)) = serde_json::to_value(self) else {
            unreachable!("a struct of texts and numbers is an object")
        };
        let set = fields.into_iter().filter(|(_, value)| !value.is_null());
        set.map(|(name, value)| (Value::from(name), json::from_json(value)))
            .collect()
    }

    pub(super) fn is_new(&self) -> bool {
        self.deployment.is_empty()
    }

    /// Returns the time that the stream has reached. `None` for a token of an unknown form.
    pub(super) fn reached(&self) -> Option<Timestamp> {
        let Some(token) = &self.resume_token else {
            return Some(Timestamp {
                time: self.sec,
                increment: self.ord,
            });
        };

        // A token's digits begin with the mark of a timestamp, its seconds and its increment.
        let token: serde_json::Value = serde_json::from_str(token).ok()?;
        let digits =
            u64::from_str_radix(token["_data"].as_str()?.strip_prefix("82")?.get(..16)?, 16)
                .ok()?;
        Some(Timestamp {
            time: (digits >> 32) as u32,
            increment: digits as u32,
        })
    }

    /// Moves a new position to where another connector has stopped. That one has copied the collections of `lists`.
    pub(super) fn inherit(&mut self, inherited: &InheritedPosition, lists: &str) {
        match inherited {
            InheritedPosition::Token(token) => self.resume_token = Some(token.clone()),
            InheritedPosition::Time(time) => {
                self.sec = time.time;
                self.ord = time.increment;
            }
        }
        self.copied = Some(lists.to_owned());
    }

    /// Returns the first time that the first copy has not seen.
    pub(super) fn start(&self) -> Timestamp {
        Timestamp {
            time: self.sec,
            increment: self.ord.saturating_add(1),
        }
    }
}

pub(super) fn malformed() -> Error {
    halt("the stored offset was not written by mongodb-source")
}
