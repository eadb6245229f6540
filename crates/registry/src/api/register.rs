//! Registers a schema. A subject that has it already answers with that version, in any mode and without a
//! check.

use klamm_client::AclOperation;
use klamm_serdes::{Metadata, Schema};
use serde_json::Value;

use super::call::{Call, check_name, member};
use super::error::{Refusal, Result};
use super::read::without;
use super::submitted::{Canonical, schema_in};
use super::tags;
use crate::store::record::Record;
use crate::store::subject::{context, scope};
use crate::store::{LATEST, Version};

/// The property that makes a schema a new version although its text is an old one's.
pub(super) const VERSION_PROPERTY: &str = "confluent:version";

pub(super) struct Registration {
    pub(super) subject: String,
    pub(super) schema: Schema,
    /// The id to import it with.
    pub(super) id: Option<i32>,
    /// The version that it must become, or [`LATEST`] for the next one.
    pub(super) number: Option<i32>,
}

pub(super) fn register(call: &Call<'_>, records: &mut Vec<Record>) -> Result<Value> {
    let subject = call.subject();
    let body = call.body("register")?;
    check_name(&subject, true)?;

    let id = member::<i32>(&body, "id")?.filter(|id| *id >= 0);
    if id.is_some() {
        // A chosen id could take the place of another subject's, or use up the context's.
        call.rights.require(AclOperation::Write, &scope(&subject))?;
    }

    let number = member::<i32>(&body, "version")?.filter(|number| *number != 0);
    let mut registration = Registration {
        subject,
        schema: schema_in(&body)?,
        id,
        number,
    };
    tags::apply_to_registration(call, &body, &mut registration)?;
    registration.answer(call, records)
}

impl Registration {
    pub(super) fn answer(self, call: &Call<'_>, records: &mut Vec<Record>) -> Result<Value> {
        let (version, is_as_stored) = match self.found(call)? {
            Some(found) => found,
            None => (self.decide(call, records)?, false),
        };
        Ok(without(
            call.show(&version)?,
            if is_as_stored {
                &["subject"]
            } else {
                &["subject", "ts", "deleted"]
            },
        ))
    }

    /// Returns the version that has the schema as it was sent, and whether Confluent's registry would read it
    /// from its store. Only such an answer has `ts` and `deleted`.
    fn found(&self, call: &Call<'_>) -> Result<Option<(Version, bool)>> {
        let config = call.config_of(&self.subject);
        if self.schema.is_blank()
            || !config["defaultMetadata"].is_null()
            || !config["overrideMetadata"].is_null()
        {
            return Ok(None);
        }

        let live: Vec<_> = call.store.versions(&self.subject, false).collect();
        let wanted = call.canonical(&self.subject, &self.schema, false)?;
        Ok(self.known(call, &live, &wanted)?.map(|known| {
            let is_as_stored = self.number == Some(LATEST) || known.schema != wanted.schema;
            (known, is_as_stored)
        }))
    }

    /// Checks the schema, chooses its version and its id, and adds the records that store it.
    fn decide(mut self, call: &Call<'_>, records: &mut Vec<Record>) -> Result<Version> {
        let live: Vec<_> = call
            .store
            .versions(&self.subject, /* with_deleted */ false)
            .collect();
        self.check_mode(call)?;
        // A soft-deleted version keeps its number.
        let next = successor(
            call.store
                .versions(&self.subject, /* with_deleted */ true)
                .next_back()
                .map_or(0, |last| last.number),
        )?;

        // An import inherits nothing, may have any number, and is not checked for compatibility.
        let is_import = self.id.is_some();
        if !is_import {
            self.complete(call, live.last().copied(), next)?;
        }
        // This parses the schema and prints it as it is stored. With what it has inherited, it may equal a version that
        // `found` did not match.
        let new = call.canonical(&self.subject, &self.schema, /* is_new */ !is_import)?;
        if let Some(known) = self.known(call, &live, &new)? {
            return Ok(known);
        }

        // `LATEST` is negative.
        let number = self.number.filter(|number| *number > 0).unwrap_or(next);
        if !is_import {
            call.check_compatible(&self.subject, &new, &live)?;
            if number != next {
                return Err(Refusal::invalid_schema(
                    "Version is not one more than previous version",
                ));
            }
        }

        let id = self.id_for(call, &new.schema)?;
        let guid = new.schema.guid();
        let version = Version {
            subject: self.subject,
            number,
            id,
            guid,
            schema: new.schema,
            // The time will be that of the record in the topic. `answer` leaves this one out.
            timestamp_ms: 0,
            is_deleted: false,
        };
        write(call, &version, records);
        Ok(version)
    }

    /// Returns the version that answers this request, if there is one already.
    fn known(
        &self,
        call: &Call<'_>,
        live: &[&Version],
        wanted: &Canonical,
    ) -> Result<Option<Version>> {
        let is_candidate = |version: &&Version| match self.number {
            _ if self.id.is_some_and(|id| id != version.id) => false,
            None => true,
            Some(LATEST) => live
                .last()
                .is_some_and(|latest| latest.number == version.number),
            Some(number) => self.id.is_some() && number == version.number,
        };
        let candidates: Vec<_> = live.iter().copied().filter(is_candidate).collect();
        Ok(call.find_among(&candidates, wanted)?.cloned())
    }

    fn check_mode(&self, call: &Call<'_>) -> Result<()> {
        call.check_writable(&self.subject)?;
        match (self.id, call.is_importing(&self.subject)) {
            (Some(_), false) => Err(Refusal::wrong_mode(&self.subject, "not in import")),
            (None, true) => Err(Refusal::wrong_mode(&self.subject, "not in read-write")),
            _ => Ok(()),
        }
    }

    /// Takes what the request leaves out from the latest version.
    fn complete(&mut self, call: &Call<'_>, latest: Option<&Version>, next: i32) -> Result<()> {
        if let Some(latest) = latest
            && self.schema.is_blank()
        {
            self.schema = Schema {
                metadata: self.schema.metadata.take(),
                ..latest.schema.clone()
            };
        }
        call.inherit(&self.subject, &mut self.schema, latest)?;

        if self.number.is_some() || self.schema.property(VERSION_PROPERTY).is_some() {
            let metadata = self.schema.metadata.get_or_insert_default();
            metadata
                .properties
                .insert(VERSION_PROPERTY.to_owned(), next.to_string());
        }
        Ok(())
    }

    /// One content has one id in a context, whatever its subjects.
    fn id_for(&self, call: &Call<'_>, schema: &Schema) -> Result<i32> {
        let context = context(&self.subject);
        let same = call
            .store
            .with_guid(context, schema.guid())
            .filter(|version| version.schema == *schema);
        let Some(id) = self.id.or(same.map(|version| version.id)) else {
            return successor(call.store.id_max(context));
        };

        if call
            .store
            .uses_of(context, id)
            .first()
            .is_some_and(|owner| owner.schema != *schema)
        {
            let scope = scope(&self.subject);
            return Err(Refusal::not_permitted(format!(
                "Overwrite new schema with id {id} in context {scope} is not permitted."
            )));
        }
        Ok(id)
    }
}

fn write(call: &Call<'_>, new: &Version, records: &mut Vec<Record>) {
    if call
        .store
        .contexts()
        .all(|known| known != context(&new.subject))
    {
        records.push(Record::context(context(&new.subject), true));
    }

    // A soft-deleted version of the same schema is replaced, unless something refers to it.
    for old in call.store.versions(&new.subject, true).rev() {
        if old.is_deleted
            && old.id == new.id
            && old.number < new.number
            && call.store.referrers(old, true).is_empty()
        {
            records.push(Record::no_version(&old.subject, old.number));
        }
    }
    records.push(Record::version(
        &new.subject,
        new.number,
        new.id,
        &new.schema,
        false,
    ));
}

fn successor(number: i32) -> Result<i32> {
    number
        .checked_add(1)
        .ok_or_else(|| Refusal::not_permitted("The highest possible id or version is in use"))
}

impl Call<'_> {
    /// Gives a schema the latest version's metadata if it has none, between the config's default and
    /// override.
    pub(super) fn inherit(
        &self,
        subject: &str,
        schema: &mut Schema,
        latest: Option<&Version>,
    ) -> Result<()> {
        let config = self.config_of(subject);
        let own = schema
            .metadata
            .take()
            .or_else(|| latest?.schema.metadata.clone());
        let layers = [
            member(&config, "defaultMetadata")?,
            own,
            member(&config, "overrideMetadata")?,
        ];
        schema.metadata = layers.into_iter().flatten().reduce(Metadata::merged);
        schema.rule_set = latest.and_then(|latest| latest.schema.rule_set.clone());
        Ok(())
    }
}
