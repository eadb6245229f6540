//! The schemas that the records of a registry's topic replay to, for a program that runs no registry.

use klamm_serdes::Schema;
use serde_json::Value;

use super::record::Setting;
use super::{Index, Store, UnknownRecord};

/// A registry's content after the records so far.
#[derive(Default)]
pub struct Replayed(Store);

/// A version of a subject.
#[derive(Clone)]
pub struct StoredVersion {
    /// The subject, with its context.
    pub subject: String,
    /// The version's number.
    pub number: i32,
    /// The id that records name.
    pub id: i32,
    /// The schema.
    pub schema: Schema,
    /// Whether it is soft-deleted.
    pub is_deleted: bool,
}

impl Replayed {
    /// Applies the topic's next record.
    pub fn apply(
        &mut self,
        key: &[u8],
        value: Option<&[u8]>,
        timestamp_ms: i64,
    ) -> Result<(), UnknownRecord> {
        self.0.apply(key, value, timestamp_ms)
    }

    /// Returns each stored config and mode with its subject, as `GET /config` and `GET /mode` show it. The empty
    /// subject is the registry itself.
    pub fn settings(&self) -> Vec<(String, Value)> {
        let stored = [Setting::Config, Setting::Mode].map(|setting| self.0.settings(setting));
        let shown = stored.into_iter().flatten().map(|(subject, value)| {
            // A record's value repeats its subject.
            let mut value = value.clone();
            if let Value::Object(members) = &mut value {
                members.shift_remove("subject");
            }
            (subject.to_owned(), value)
        });
        shown.collect()
    }

    /// Returns all versions, by subject and number.
    pub fn versions(&self) -> Vec<StoredVersion> {
        let versions = self.0.find(Index::Subject).map(|version| StoredVersion {
            subject: version.subject.clone(),
            number: version.number,
            id: version.id,
            schema: version.schema.clone(),
            is_deleted: version.is_deleted,
        });
        versions.collect()
    }
}
