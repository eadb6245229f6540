//! Applies the topic's records. Like Confluent's registry it skips a damaged record, and stops at one of an
//! unknown kind.
//!
//! A record is *late* if its id already belongs to another schema, as when a deposed leader wrote it. It is skipped,
//! and noted in `late` until another record with its key follows.

use std::sync::Arc;

use klamm_serdes::Schema;
use serde::Deserialize;
use serde_json::Value;

use super::record::{Record, Setting};
use super::{Context, Index, Store, Version, subject};

/// A record of a kind that this version does not know. Going on without it could give wrong answers.
#[derive(Debug, thiserror::Error)]
#[error("the keytype {0:?} is unknown; a newer registry has written to this topic")]
pub struct UnknownRecord(String);

impl Store {
    pub(crate) fn apply(
        &mut self,
        key: &[u8],
        value: Option<&[u8]>,
        timestamp_ms: i64,
    ) -> Result<(), UnknownRecord> {
        let object = |bytes| {
            serde_json::from_slice(bytes)
                .ok()
                .filter(Value::is_object)
                .ok_or("it is not a JSON object")
        };
        let applied = match (object(key), value.map(object).transpose()) {
            (Ok(key), Ok(value)) => self.apply_parsed(&key, value, timestamp_ms)?,
            (Err(problem), _) | (_, Err(problem)) => Err(problem),
        };

        if let Err(problem) = applied {
            tracing::warn!(
                "skipping the schema record with key {:?}: {problem}",
                String::from_utf8_lossy(key)
            );
        }
        Ok(())
    }

    /// The inner error is a reason to skip the record.
    fn apply_parsed(
        &mut self,
        key: &Value,
        value: Option<Value>,
        timestamp_ms: i64,
    ) -> Result<Result<(), &'static str>, UnknownRecord> {
        // This gives the subject its canonical name, in which the default context is not written out.
        let subject = &subject::beside("", key["subject"].as_str().unwrap_or_default());
        let Some(keytype) = key["keytype"].as_str() else {
            return Ok(Err("it has no keytype"));
        };

        match (keytype, value) {
            ("SCHEMA", value) => return Ok(self.apply_version(subject, key, value, timestamp_ms)),
            ("CONFIG", value) => self.set(Setting::Config, subject, value),
            ("MODE", value) => self.set(Setting::Mode, subject, value),
            ("CONTEXT", value) => {
                self.context_mut(key["context"].as_str().unwrap_or_default())
                    .is_listed = value.is_some()
            }
            ("ASSOC", value) => self.associate(key, value, timestamp_ms),
            ("DELETE_SUBJECT", Some(value)) => {
                let up_to = integer(&value["version"]).unwrap_or_default();
                // The loop reads a clone while it changes the store. Clones share their data, so that is cheap.
                for version in self
                    .clone()
                    .versions(subject, /* with_deleted */ false)
                    .filter(|version| version.number <= up_to)
                {
                    self.insert(Version {
                        is_deleted: true,
                        ..version.clone()
                    });
                }
            }
            ("CLEAR_SUBJECT", Some(_)) => {
                // This removes the soft-deleted versions of a subject, of a context, or of the whole registry.
                let is_cleared = |version: &&Version| {
                    version.is_deleted && subject::is_within(&version.subject, subject)
                };
                for version in self.clone().find(Index::Subject).filter(is_cleared) {
                    self.remove(&version.subject, version.number);
                }
            }
            ("NOOP" | "DELETE_SUBJECT" | "CLEAR_SUBJECT", _) => {}
            _ => return Err(UnknownRecord(keytype.to_owned())),
        }
        Ok(Ok(()))
    }

    fn apply_version(
        &mut self,
        subject: &str,
        key: &Value,
        value: Option<Value>,
        timestamp_ms: i64,
    ) -> Result<(), &'static str> {
        let number = integer(&key["version"]).ok_or("it has no version")?;
        if !matches!(key["magic"].as_i64(), None | Some(0 | 1)) {
            return Err("its magic byte is unknown");
        }

        let late_key = (subject.to_owned(), number);
        // The check avoids `make_mut`, which copies a map that a clone of the store shares.
        if self.late.contains_key(&late_key) {
            Arc::make_mut(&mut self.late).remove(&late_key);
        }
        let Some(value) = value else {
            self.remove(subject, number);
            return Ok(());
        };

        let id = integer(&value["id"]).ok_or("it has no id")?;
        let context = subject::context(subject);
        // Also the id of a schema that is skipped below is never given out again.
        self.context_mut(context).id_max = id.max(self.id_max(context));

        let schema = Schema::deserialize(&value).map_err(|_| "its schema has an unknown format")?;
        if self
            .find(Index::Id(context.to_owned(), id))
            .next()
            .is_some_and(|first| first.schema.text != schema.text)
        {
            Arc::make_mut(&mut self.late).insert(late_key, timestamp_ms);
            return Err("its id belongs to another schema");
        }

        let subject = subject.to_owned();
        let guid = schema.guid();
        let is_deleted = value["deleted"] == true;
        self.insert(Version {
            subject,
            number,
            id,
            guid,
            schema,
            timestamp_ms,
            is_deleted,
        });
        Ok(())
    }

    /// Returns the records that undo late ones, which compaction would otherwise keep in place of
    /// acknowledged schemas.
    ///
    /// A late record from before `since_ms` that hides nothing is left alone, so that a takeover deletes
    /// nothing.
    pub(crate) fn repairs(&self, since_ms: i64) -> Vec<Record> {
        let repairs =
            self.late
                .iter()
                .filter_map(|((subject, number), timestamp_ms)| {
                    match self.version(subject, *number, true) {
                        Some(kept) => Some(Record::version(
                            subject,
                            *number,
                            kept.id,
                            &kept.schema,
                            kept.is_deleted,
                        )),
                        None => (*timestamp_ms >= since_ms)
                            .then(|| Record::no_version(subject, *number)),
                    }
                });
        repairs.collect()
    }

    fn insert(&mut self, version: Version) {
        self.remove(&version.subject, version.number);
        let version = Arc::new(version);
        self.versions
            .extend(version.indexes().map(|key| (key, version.clone())));
    }

    fn remove(&mut self, subject: &str, number: i32) {
        if let Some(version) = self
            .versions
            .remove(&(Index::Subject, subject.to_owned(), number))
        {
            for key in version.indexes() {
                self.versions.remove(&key);
            }
        }
    }

    fn set(&mut self, setting: Setting, subject: &str, value: Option<Value>) {
        let key = (setting, subject.to_owned());
        match value {
            Some(value) => self.settings.insert(key, value),
            None => self.settings.remove(&key),
        };
    }

    fn associate(&mut self, key: &Value, value: Option<Value>, timestamp_ms: i64) {
        let key = Record::association(key, false).key;
        let created = self
            .associations
            .remove(&key)
            .map(|earlier| earlier["createTs"].clone());
        if let Some(mut value) = value {
            value["createTs"] = created.unwrap_or(timestamp_ms.into());
            value["updateTs"] = timestamp_ms.into();
            self.associations.insert(key, value);
        }
    }

    fn context_mut(&mut self, name: &str) -> &mut Context {
        Arc::make_mut(&mut self.contexts)
            .entry(name.to_owned())
            .or_default()
    }
}

fn integer(json: &Value) -> Option<i32> {
    json.as_i64()?.try_into().ok()
}
