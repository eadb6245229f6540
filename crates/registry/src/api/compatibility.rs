//! Compatibility levels: which earlier versions a new schema is compared with, and in which directions.
//!
//! The messages have the form and the order of Confluent's registry.

use std::collections::BTreeSet;

use klamm_serdes::Schema;
use klamm_serdes::unstable::{CompatibilityCheck as Check, OTHER_TYPE};
use serde_json::{Value, json};

use super::call::Call;
use super::error::{INVALID_SCHEMA, Refusal, Result};
use super::submitted::{Canonical, schema_in};
use crate::limits::QUOTED_CHARS_MAX;
use crate::store::{LATEST, Version};

/// Answers `POST /compatibility/subjects/SUBJECT/versions`, with or without a version after it.
pub(super) fn test(call: &Call<'_>) -> Result<Value> {
    let subject = call.subject();
    let names_version = call.path.parameters.len() > 1;
    let operation_in_errors = if names_version {
        "testCompatibilityBySubjectName"
    } else {
        "testCompatibilityForSubject"
    };
    let body = call.body(operation_in_errors)?;

    let number = if names_version {
        Some(call.version_number()?)
    } else {
        None
    };
    // A subject without versions accepts any schema. Only a missing version that is named by number is an error.
    let earlier = match number {
        None => call
            .store
            .versions(&subject, /* with_deleted */ false)
            .collect(),
        Some(LATEST) => Vec::from_iter(
            call.store
                .version(&subject, LATEST, /* with_deleted */ false),
        ),
        Some(number) => vec![
            call.store
                .version(&subject, number, /* with_deleted */ false)
                .ok_or(Refusal::no_version(number))?,
        ],
    };

    let new = schema_in(&body)
        .and_then(|schema| call.canonical(&subject, &schema, /* is_new */ true));
    let messages = match new.and_then(|new| call.incompatibilities(&subject, &new, &earlier)) {
        // With `verbose`, an invalid schema is answered as an incompatible one.
        Err(Refusal {
            code: INVALID_SCHEMA,
            message,
        }) if call.flag("verbose") => vec![message],
        result => result?,
    };

    let mut answer = json!({"is_compatible": messages.is_empty()});
    if call.flag("verbose") {
        answer["messages"] = messages.into();
    }
    Ok(answer)
}

impl Call<'_> {
    pub(super) fn check_compatible(
        &self,
        subject: &str,
        new: &Canonical,
        earlier: &[&Version],
    ) -> Result<()> {
        let details = self.incompatibilities(subject, new, earlier)?.join(", ");
        if details.is_empty() {
            return Ok(());
        }
        let problem = "Schema being registered is incompatible with an earlier schema";
        Err(Refusal::new(
            40901,
            format!("{problem} for subject \"{subject}\", details: [{details}]"),
        ))
    }

    /// Compares from the newest version back, and reports the first that fails.
    /// `earlier` has the oldest version first.
    fn incompatibilities(
        &self,
        subject: &str,
        new: &Canonical,
        earlier: &[&Version],
    ) -> Result<Vec<String>> {
        let config = self.config_of(subject);
        let level = config["compatibilityLevel"].as_str().unwrap_or_default();
        let validates_fields = self.validates_fields(subject);
        let mut messages = if validates_fields {
            reserved_field_faults(new, earlier.last().copied())
        } else {
            Vec::new()
        };

        // The setting names a metadata property. Only versions with the new schema's value for it are compared.
        let group = config["compatibilityGroup"].as_str();
        let in_group = earlier.iter().rev().filter(|old| {
            group.is_none_or(|name| old.schema.property(name) == new.schema.property(name))
        });
        // A level such as `FULL_TRANSITIVE` is checked against all versions, any other against the
        // latest.
        let (direction, count) = match level.split_once('_') {
            Some((direction, _)) => (direction, usize::MAX),
            None => (level, 1),
        };
        if direction != "NONE" {
            for old in in_group.take(count) {
                let faults = self.compare(
                    new,
                    old,
                    direction,
                    config["compatibilityPolicy"] == "LENIENT",
                )?;
                if !faults.is_empty() {
                    messages.extend(faults);
                    break;
                }
            }
        }

        if !messages.is_empty() {
            messages.push(format!(
                "{{validateFields: '{validates_fields}', compatibility: '{level}'}}"
            ));
        }
        Ok(messages)
    }

    /// Returns why `new` is incompatible with one version. With `is_lenient`, optional properties of a JSON Schema may
    /// come and go.
    fn compare(
        &self,
        new: &Canonical,
        version: &Version,
        direction: &str,
        is_lenient: bool,
    ) -> Result<Vec<String>> {
        if new.schema.schema_type != version.schema.schema_type {
            return Ok(vec![OTHER_TYPE.to_owned()]);
        }

        let old = self.parsed(&version.subject, &version.schema)?;
        // `faults_reading` says why a schema cannot read the data of its argument. `Check` names both for the messages.
        let forward = || {
            old.faults_reading(
                &new.parsed,
                Check {
                    reader: "old",
                    writer: "new",
                    is_lenient,
                },
            )
        };
        let backward = || {
            new.parsed.faults_reading(
                &old,
                Check {
                    reader: "new",
                    writer: "old",
                    is_lenient,
                },
            )
        };

        // The old version and its text are appended only if `last` has faults, so under FULL only after backward ones.
        let (first, mut last) = match direction {
            "BACKWARD" => (Vec::new(), backward()),
            "FORWARD" => (Vec::new(), forward()),
            _ => (forward(), backward()),
        };
        if !last.is_empty() {
            last.push(format!("{{oldSchemaVersion: {}}}", version.number));
            last.push(match old.text() {
                text if text.chars().count() <= QUOTED_CHARS_MAX => {
                    format!("{{oldSchema: '{text}'}}")
                }
                text => format!("{{oldSchema: <truncated> '{text:.QUOTED_CHARS_MAX$}...'}}"),
            });
        }
        Ok([first, last].concat())
    }
}

fn reserved_field_faults(new: &Canonical, latest: Option<&Version>) -> Vec<String> {
    let now = reserved(&new.schema);
    let before = latest
        .map(|latest| reserved(&latest.schema))
        .unwrap_or_default();

    let removed = before.difference(&now).map(|name| {
        format!(
            "The new schema has reserved field {name} removed from its metadata \
             which is present in the old schema's metadata."
        )
    });
    let used = new
        .parsed
        .top_level_fields()
        .into_iter()
        .filter(|name| now.contains(name));
    removed
        .chain(used.map(|name| {
            format!("The new schema has field that conflicts with the reserved field {name}.")
        }))
        .collect()
}

fn reserved(schema: &Schema) -> BTreeSet<&str> {
    let names = schema
        .property("confluent:reserved")
        .unwrap_or_default()
        .split(',');
    names
        .map(str::trim)
        .filter(|name| !name.is_empty())
        .collect()
}
