//! Adds, removes and finds the tags within an Avro schema.

use std::collections::HashSet;

use klamm_serdes::Schema;
use klamm_serdes::unstable::Parsed;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::call::{Call, check_name, member};
use super::error::{Refusal, Result};
use super::register::Registration;
use crate::store::record::Record;
use crate::store::{LATEST, Version};

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Tagged {
    schema_entity: Entity,
    tags: Vec<String>,
}

#[derive(Serialize, Deserialize, Clone, PartialEq, Eq, Hash)]
#[serde(rename_all = "camelCase")]
struct Entity {
    entity_path: String,
    entity_type: String,
}

impl Entity {
    fn new(path: &str, entity_type: &str) -> Self {
        Self {
            entity_path: path.trim_start_matches('.').to_owned(),
            entity_type: entity_type.to_lowercase(),
        }
    }
}

pub(super) fn modify(call: &Call<'_>, records: &mut Vec<Record>) -> Result<Value> {
    let subject = call.subject();
    let body = call.body("modifyTags")?;
    check_name(&subject, true)?;

    let base = call.version(false)?.schema.clone();
    let schema = Schema {
        metadata: member(&body, "metadata")?.or(base.metadata),
        ..base
    };
    let number = member(&body, "newVersion")?.or(Some(LATEST));
    let mut registration = Registration {
        subject,
        schema,
        id: None,
        number,
    };

    edit(
        call,
        &mut registration,
        &listed(&body, "tagsToAdd")?,
        &listed(&body, "tagsToRemove")?,
    )?;
    registration.answer(call, records)
}

pub(super) fn apply_to_registration(
    call: &Call<'_>,
    body: &Value,
    new: &mut Registration,
) -> Result<()> {
    let mut added = listed(body, "schemaTagsToAdd")?;
    let removed = listed(body, "schemaTagsToRemove")?;
    if !added.is_empty() || !removed.is_empty() {
        new.number.get_or_insert(LATEST);
    }
    if body["propagateSchemaTags"] == true
        && let Some(latest) = call.store.version(&new.subject, LATEST, false)
    {
        added.extend(find(call, latest, &["*"])?);
    }
    edit(call, new, &added, &removed)
}

/// Returns the records and fields that have one of the tags; `*` stands for any.
pub(super) fn find(call: &Call<'_>, version: &Version, wanted: &[&str]) -> Result<Vec<Tagged>> {
    let mut found = Vec::new();
    if !wanted.is_empty()
        && let Parsed::Avro(mut avro) = call.parsed(&version.subject, &version.schema)?
    {
        avro.edit_tags(&mut |path, entity_type, tags| {
            if tags
                .iter()
                .any(|tag| wanted.contains(&tag.as_str()) || wanted.contains(&"*"))
            {
                found.push(Tagged {
                    schema_entity: Entity::new(path, entity_type),
                    tags: tags.clone(),
                });
            }
        });
    }
    Ok(found)
}

fn listed(body: &Value, name: &str) -> Result<Vec<Tagged>> {
    let mut list: Vec<Tagged> = member(body, name)?.unwrap_or_default();
    for Tagged {
        schema_entity: entity,
        ..
    } in &mut list
    {
        *entity = Entity::new(&entity.entity_path, &entity.entity_type);
    }
    Ok(list)
}

/// Adds and removes tags in the text of a schema that is to be registered. Fails if a named record or field is missing.
fn edit(
    call: &Call<'_>,
    new: &mut Registration,
    added: &[Tagged],
    removed: &[Tagged],
) -> Result<()> {
    let mut unmatched: Vec<_> = added
        .iter()
        .chain(removed)
        .map(|tagged| &tagged.schema_entity)
        .collect();
    if unmatched.is_empty() {
        return Ok(());
    }

    let Parsed::Avro(mut avro) = call.parsed(&new.subject, &new.schema)? else {
        return Err(Refusal::invalid_schema(
            "Only the tags of Avro schemas can be edited; add the tags to the schema text instead",
        ));
    };
    // The closure gets each record and field of the schema, and its changes to `tags` are kept.
    avro.edit_tags(&mut |path, entity_type, tags| {
        let entity = Entity::new(path, entity_type);
        let [added, removed] = [added, removed].map(|list| {
            list.iter()
                .filter(|tagged| tagged.schema_entity == entity)
                .flat_map(|tagged| tagged.tags.clone())
        });
        // A tag stays unless it is removed or is a repeat.
        let mut excluded: HashSet<_> = removed.collect();
        tags.extend(added);
        tags.retain(|tag| excluded.insert(tag.clone()));
        unmatched.retain(|named| **named != entity);
    });

    if let Some(Entity {
        entity_path,
        entity_type,
    }) = unmatched.first()
    {
        return Err(Refusal::invalid_schema(format!(
            "The schema has no {entity_type} at the path '{entity_path}'"
        )));
    }

    new.schema.text = avro.text();
    Ok(())
}
