//! Finds the version of a subject that has a given schema, or given metadata.

use klamm_serdes::Schema;
use serde_json::Value;

use super::call::Call;
use super::error::{Refusal, Result};
use super::read::without;
use super::register::VERSION_PROPERTY;
use super::submitted::{Canonical, schema_in};
use crate::store::{LATEST, Version};

pub(super) fn by_schema(call: &Call<'_>) -> Result<Value> {
    let subject = call.subject();
    let schema = schema_in(&call.body("lookUpSchemaUnderSubject")?)?;
    if !schema.is_blank() {
        for namesake in &call.namesakes(&subject) {
            match look_in(call, namesake, &schema) {
                Ok(Some(found)) => return Ok(found),
                Err(refusal) if *namesake == subject => return Err(refusal),
                _ => {}
            }
        }
    }
    Err(call.missing(&subject, call.flag("deleted"), Refusal::no_schema()))
}

/// Tries the schema as it was sent, then with the metadata that registering would give it.
fn look_in(call: &Call<'_>, subject: &str, schema: &Schema) -> Result<Option<Value>> {
    let mut wanted = call.canonical(subject, schema, false)?;
    let versions: Vec<_> = call.store.versions(subject, call.flag("deleted")).collect();
    let mut found = call.find_among(&versions, &wanted)?;
    if found.is_none()
        && let Some(latest) = call.store.version(subject, LATEST, false)
    {
        call.inherit(subject, &mut wanted.schema, Some(latest))?;
        found = call.find_among(&versions, &wanted)?;
    }

    let Some(found) = found else { return Ok(None) };
    let left_out: &[&str] = if found.schema == wanted.schema {
        &["ts", "deleted"]
    } else {
        &[]
    };
    Ok(Some(without(call.show(found)?, left_out)))
}

pub(super) fn by_metadata(call: &Call<'_>) -> Result<Value> {
    let subject = call.subject();
    let with_deleted = call.flag("deleted");
    let wanted: Vec<_> = call.all("key").into_iter().zip(call.all("value")).collect();
    let found = call
        .store
        .versions(&subject, with_deleted)
        .rfind(|Version { schema, .. }| {
            schema.metadata.is_some()
                && wanted
                    .iter()
                    .all(|(name, value)| schema.property(name) == Some(value))
        });
    call.show(found.ok_or_else(|| call.missing(&subject, with_deleted, Refusal::no_schema()))?)
}

impl Call<'_> {
    /// Returns the newest version with the same content, or else the newest with an equivalent one.
    pub(super) fn find_among<'v>(
        &self,
        versions: &[&'v Version],
        wanted: &Canonical,
    ) -> Result<Option<&'v Version>> {
        if let Some(same) = versions
            .iter()
            .rfind(|version| version.schema == wanted.schema)
        {
            return Ok(Some(same));
        }

        for version in versions
            .iter()
            .rev()
            .filter(|version| has_same_attributes(&wanted.schema, version))
        {
            if wanted
                .parsed
                .is_equivalent(&self.parsed(&version.subject, &version.schema)?)
            {
                return Ok(Some(version));
            }
        }
        Ok(None)
    }
}

/// Compares all but the text. A request may leave out the references and the version property.
fn has_same_attributes(wanted: &Schema, version: &Version) -> bool {
    let stored = &version.schema;
    let metadata = |schema: &Schema| {
        let mut metadata = schema.metadata.clone().unwrap_or_default();
        metadata.properties.remove(VERSION_PROPERTY);
        metadata
    };
    wanted.schema_type == stored.schema_type
        && (wanted.references.is_empty() || wanted.references == stored.references)
        && wanted
            .property(VERSION_PROPERTY)
            .is_none_or(|number| number == version.number.to_string())
        && metadata(wanted) == metadata(stored)
}
