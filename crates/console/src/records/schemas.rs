//! Fetches what masks need to know of a record's schema, as the visitor.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;

use klamm_serdes::unstable::FieldTags;
use klamm_serdes::{Client, Error, Payload, Schema, SchemaId};
use serde_json::Value;
use tokio::time::timeout;

use crate::Masks;
use crate::connect::{items, text};
use crate::limits::{CALL_TIMEOUT, MARKED_SCHEMAS_MAX, SUBJECTS_OF_SCHEMA_MAX};
use crate::masks::{Marks, PayloadSchema};
use crate::visit::Visit;

pub(super) struct Schemas {
    registry: Option<Client>,
    masks: Masks,
    /// `None` for a schema whose marks could not be found out.
    known: HashMap<SchemaId, Option<Arc<Marks>>>,
    /// The first reason for that.
    pub(super) failure: Option<String>,
}

impl Schemas {
    pub(super) fn new(visit: &Visit) -> Self {
        let masks = visit.console.config.masks.clone();
        Self {
            registry: visit.registry(),
            masks,
            known: HashMap::new(),
            failure: None,
        }
    }

    /// Describes a key or value that was decoded. `None` if that fails, and the data has to be hidden whole.
    pub(super) async fn describe(&mut self, payload: Payload<'_>) -> Option<PayloadSchema> {
        let id = SchemaId::take(&mut payload.header.unwrap_or(payload.bytes))?;
        if !self.known.contains_key(&id) {
            let found = timeout(
                CALL_TIMEOUT / 2,
                marks(self.registry.as_ref()?, id, &self.masks),
            )
            .await;
            let found = found.unwrap_or_else(|late| Err(Error::Unreachable(late.to_string())));
            if let Err(error) = &found {
                self.failure
                    .get_or_insert_with(|| format!("the tags of schema {id} are unknown: {error}"));
            }

            if self.known.len() >= MARKED_SCHEMAS_MAX {
                self.known.clear();
            }
            self.known.insert(id, found.ok().map(Arc::new));
        }
        Some(PayloadSchema::new(self.known[&id].clone()?, payload))
    }
}

async fn marks(registry: &Client, id: SchemaId, masks: &Masks) -> Result<Marks, Error> {
    let schema = registry.schema(id).await?;
    let mut latest = Vec::new();
    if masks.hidden_tags().next().is_some() {
        for subject in subjects(registry, id).await? {
            if let Some(version) = if_found(registry.latest(&subject).await)? {
                latest.push(field_tags(registry, &subject, &version.schema).await?);
            }
        }
    }
    Ok(Marks::new(
        field_tags(registry, "", &schema).await?,
        &latest,
        masks,
    ))
}

/// Returns the subjects that have this schema, also as a deleted version.
async fn subjects(registry: &Client, id: SchemaId) -> Result<BTreeSet<String>, Error> {
    // Versions are listed by a schema's number, so a GUID is translated first.
    let number = match id {
        SchemaId::Id(number) => number.to_string(),
        SchemaId::Guid(guid) => {
            let ids = registry
                .request(
                    "GET",
                    &["schemas", "guids", &guid.to_string(), "ids"],
                    "",
                    Value::Null,
                )
                .await?;
            ids[0]["id"].to_string()
        }
    };

    let versions = registry
        .request(
            "GET",
            &["schemas", "ids", &number, "versions"],
            "deleted=true",
            Value::Null,
        )
        .await?;
    let subjects: BTreeSet<_> = items(&versions)
        .iter()
        .map(|version| text(&version["subject"]).to_owned())
        .collect();

    // Each subject costs `marks` further calls. Leaving some out could miss a tag, so this fails, and the data is
    // hidden whole.
    if subjects.len() > SUBJECTS_OF_SCHEMA_MAX {
        Err(Error::Schema(format!(
            "more than {SUBJECTS_OF_SCHEMA_MAX} subjects use this schema"
        )))
    } else {
        Ok(subjects)
    }
}

async fn field_tags(registry: &Client, subject: &str, schema: &Schema) -> Result<FieldTags, Error> {
    FieldTags::new(schema, &registry.imports(subject, schema).await?).map_err(Error::Schema)
}

fn if_found<T>(answer: Result<T, Error>) -> Result<Option<T>, Error> {
    match answer {
        Err(Error::Refused {
            code: 404 | 40400..40500,
            ..
        }) => Ok(None),
        answer => answer.map(Some),
    }
}
