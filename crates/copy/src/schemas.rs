//! Carries the schemas of a copy to the target's subjects, and gives its records the ids that the
//! target's registry has for them.
//!
//! Binary data can look as if it named a schema. So an id is replaced only on proof: its schema
//! belongs to a subject of the topic, or the data decodes with it.

use std::collections::{BTreeSet, HashMap, HashSet};
use std::slice::from_ref;

use klamm_operations::definitions::registry::{self, COMPATIBILITY, MODE};
use klamm_operations::definitions::{Settings, is_same_schema};
use klamm_serdes::{
    Client, Deserializer, Error as RegistryError, Payload, Registered, Schema, SchemaId,
};
use serde_json::{Value, json};

use crate::error::Context;
use crate::limits::UNKNOWN_IDS_MAX;
use crate::{Error, Side};

/// Confluent's codes for an unknown subject, and for a schema that breaks its subject's compatibility level.
const NO_SUBJECT: u32 = 40401;
const INCOMPATIBLE: [u32; 2] = [409, 40901];
/// A registry merges these settings into each schema that is registered or looked up, so they are carried last.
const MERGED_SETTINGS: [&str; 4] = [
    "defaultMetadata",
    "overrideMetadata",
    "defaultRuleSet",
    "overrideRuleSet",
];
/// A `part` is an index into this array, and into all other pairs for keys and values.
const PARTS: [&str; 2] = ["key", "value"];

pub(crate) enum Schemas {
    /// Records are copied byte for byte.
    Ignored,
    /// The clusters differ, and this one has no registry. A record that names a schema ends the copy.
    WithoutRegistry(String),
    Carried(Box<Carrier>),
}

pub(crate) struct Carrier {
    from: Client,
    to: Client,
    source_topic: String,
    target_topic: String,
    /// The versions of the source's subjects for keys and for values, oldest first.
    own_versions: [Vec<Registered>; 2],
    /// Whether keys, and whether values, are known to have schemas.
    has_schemas: [bool; 2],
    /// For each part and each id of the source, the target's id.
    ids: HashMap<(usize, SchemaId), SchemaId>,
    /// Ids that the source's registry lacks.
    unknown_ids: HashSet<SchemaId>,
    /// The target's versions for the source's subjects and versions that are referred to.
    references: HashMap<(String, i32), i32>,
    deserializer: Deserializer,
    /// The target's subjects that have got a schema.
    subjects: BTreeSet<String>,
    /// The target's subjects that had no version before.
    new_subjects: HashSet<String>,
    /// The new ones that got all of the source's versions.
    filled_subjects: HashSet<String>,
    /// The keys and values that seemed to name a schema, and kept their ids.
    unknown: u64,
}

/// Returns the id that a key or value seems to name. Eight bytes are rather a number.
pub(crate) fn likely_id(payload: Payload<'_>) -> Option<SchemaId> {
    let id = SchemaId::take(&mut payload.header.unwrap_or(payload.bytes))?;
    let is_likely = matches!(id, SchemaId::Id(_)) && is_possible(id) && payload.bytes.len() != 8;
    (payload.header.is_some() || is_likely).then_some(id)
}

/// Registries count their ids from 1, and have far fewer than three bytes can hold.
fn is_possible(id: SchemaId) -> bool {
    matches!(id, SchemaId::Guid(_) | SchemaId::Id(1..0x100_0000))
}

impl Schemas {
    /// Reads the source's subjects, and changes nothing. `sampled_ids` are a schema of the newest keys and one of their
    /// values.
    pub(crate) async fn plan(
        source: &Side,
        destination: &Side,
        sampled_ids: [Option<SchemaId>; 2],
        notify: fn(&str),
    ) -> Result<Self, Error> {
        let sampled = sampled_ids[0].or(sampled_ids[1]);
        // This is the outcome if a side has no registry. Within one cluster (`is_beside`), the ids stay valid as they
        // are.
        let without = |side: &Side, named: Option<SchemaId>| {
            let cluster = side.cluster_name.clone();
            match (named, source.is_beside(destination)) {
                (Some(id), false) => Err(lacks_registry(id, &cluster)),
                (None, false) => Ok(Self::WithoutRegistry(cluster)),
                (Some(id), true) => {
                    notify(&format!(
                        "the records reference schema {id}, and {cluster} has no known registry; they keep their ids, \
                         and no subject is registered for {}",
                        destination.topic
                    ));
                    Ok(Self::Ignored)
                }
                (None, true) => Ok(Self::Ignored),
            }
        };
        let Some(from) = source.registry.clone() else {
            return without(source, sampled);
        };

        let mut own_versions = [Vec::new(), Vec::new()];
        for (part, versions) in own_versions.iter_mut().enumerate() {
            let subject = format!("{}-{}", source.topic, PARTS[part]);
            *versions = match versions_of(&from, &subject).await {
                // No registry has to run at the default address.
                Err(RegistryError::Unreachable(_)) if !source.is_registry_named => {
                    return without(source, sampled);
                }
                // A user without rights gets "forbidden" also for a subject that does not exist. That is accepted if
                // the sample names no schema, since a later record's schema is found by its id.
                Err(RegistryError::Refused {
                    code: 403 | 40300..40400,
                    ..
                }) if sampled_ids[part].is_none() => Vec::new(),
                found => found.context(|| cannot_carry(&subject))?,
            };
        }

        // A short record looks like a number, so the subjects count as well as the sample.
        let own = own_versions.iter().flatten().next_back();
        let named = sampled.or(own.map(|version| SchemaId::Id(version.id)));
        let Some(to) = destination.registry.clone() else {
            return without(destination, named);
        };

        // The values name a schema outside of the topic's subject. If the source's registry does not show it, they
        // would all keep an id that means something else in the other cluster.
        if let Some(id) = sampled_ids[1]
            && own_versions[1].is_empty()
            && !source.is_beside(destination)
        {
            let what = || cannot_carry(&format!("schema {id}"));
            let found = if_found(from.schema(id).await).context(what)?;
            found
                .ok_or("the source's registry does not have the schema, or you lack DESCRIBE on its subject")
                .context(what)?;
        }

        // A dry run, too, shall fail if the target's registry does not answer, or refuses the login.
        if named.is_some() {
            let subject = format!("{}-value", destination.topic);
            if let Err(
                error @ (RegistryError::Unreachable(_)
                | RegistryError::Refused {
                    code: 401 | 40100..40200,
                    ..
                }),
            ) = to.versions(&subject).await
            {
                return Err(error).context(|| destination.cluster_name.clone());
            }
        }

        Ok(Self::Carried(Box::new(Carrier {
            deserializer: Deserializer::new(from.clone()),
            from,
            to,
            source_topic: source.topic.clone(),
            target_topic: destination.topic.clone(),
            own_versions,
            has_schemas: sampled_ids.map(|schema| schema.is_some()),
            ids: HashMap::new(),
            unknown_ids: HashSet::new(),
            references: HashMap::new(),
            subjects: BTreeSet::new(),
            new_subjects: HashSet::new(),
            filled_subjects: HashSet::new(),
            unknown: 0,
        })))
    }

    /// Returns the target's subjects that have got schemas, or would get them.
    pub(crate) fn subjects(&self) -> Vec<String> {
        let Self::Carried(carrier) = self else {
            return Vec::new();
        };
        let own = carrier
            .own_versions
            .iter()
            .filter_map(|versions| versions.first());
        let mut subjects = carrier.subjects.clone();
        subjects.extend(own.map(|version| carrier.renamed(&version.subject)));
        subjects.into_iter().collect()
    }

    /// Gives each new subject of the target the source's versions in their order, so that both have
    /// the same latest one. An existing subject gets only those that records need, unless an interrupted copy has
    /// begun it. Subjects are filled before their topic is created, so that can only be if `is_topic_new`.
    pub(crate) async fn register_subjects(&mut self, is_topic_new: bool) -> Result<(), Error> {
        let Self::Carried(carrier) = self else {
            return Ok(());
        };
        for (part, suffix) in PARTS.iter().enumerate() {
            let subject = format!("{}-{suffix}", carrier.source_topic);
            carrier
                .register_subject(part, is_topic_new)
                .await
                .context(|| cannot_carry(&subject))?;
        }
        Ok(())
    }

    /// Returns the new start of a key or value, or of the header that names its schema; `None` if
    /// it stays as it is. `part` is 0 for a key and 1 for a value.
    pub(crate) async fn new_prefix(
        &mut self,
        part: usize,
        payload: Payload<'_>,
    ) -> Result<Option<Vec<u8>>, Error> {
        match self {
            Self::Ignored => Ok(None),
            Self::WithoutRegistry(cluster) => {
                likely_id(payload).map_or(Ok(None), |id| Err(lacks_registry(id, cluster)))
            }
            Self::Carried(carrier) => {
                let Some(id) = SchemaId::take(&mut payload.header.unwrap_or(payload.bytes)) else {
                    return Ok(None);
                };
                let new_id = carrier.new_id(part, id, payload).await;
                let new_id = new_id.context(|| cannot_carry(&format!("schema {id}")))?;
                Ok(new_id
                    .filter(|new_id| *new_id != id)
                    .map(SchemaId::to_bytes))
            }
        }
    }

    /// Whether keys are known to have schemas, whose ids may differ in the target's registry.
    pub(crate) fn has_key_schemas(&self) -> bool {
        matches!(self, Self::Carried(carrier) if carrier.has_schemas[0] || !carrier.own_versions[0].is_empty())
    }

    /// Returns the number of keys and values that seemed to name a schema, and were copied as they are.
    pub(crate) fn unknown_count(&self) -> u64 {
        match self {
            Self::Carried(carrier) => carrier.unknown,
            _ => 0,
        }
    }
}

impl Carrier {
    async fn register_subject(
        &mut self,
        part: usize,
        is_topic_new: bool,
    ) -> Result<(), RegistryError> {
        let versions = self.own_versions[part].clone();
        let Some(subject) = versions.first().map(|version| version.subject.clone()) else {
            return Ok(());
        };
        let target = self.renamed(&subject);
        if let Some(numbers) = if_found(self.to.versions(&target).await)? {
            let existing = match versions_of(&self.to, &target).await {
                Err(RegistryError::Refused { .. }) if !is_topic_new => return Ok(()),
                existing => existing?,
            };
            self.match_versions(part, &existing);
            if !(is_topic_new
                && numbers.len() <= versions.len()
                && begins_like(&existing, &versions))
            {
                return Ok(());
            }
            if numbers.len() < versions.len() {
                self.new_subjects.insert(target.clone());
            }
        } else {
            self.carry_settings(&subject, &target, |name| !MERGED_SETTINGS.contains(&name))
                .await?;
        }

        for version in versions {
            let registered = self.register(&target, version.clone(), false).await?;
            self.note_version(part, &version, &registered);
        }
        self.carry_settings(&subject, &target, |name| MERGED_SETTINGS.contains(&name))
            .await?;
        if self.new_subjects.contains(&target) {
            self.filled_subjects.insert(target);
        }
        Ok(())
    }

    /// Finds the source's versions among the target's. A look-up would miss them under the [`MERGED_SETTINGS`], and
    /// registering one again would make it the latest.
    fn match_versions(&mut self, part: usize, existing: &[Registered]) {
        for version in self.own_versions[part].clone() {
            let is_same = |other: &&Registered| begins_like(from_ref(*other), from_ref(&version));
            // The same reference can mean another schema in the target's registry.
            if version.schema.references.is_empty()
                && let Some(same) = existing.iter().find(is_same)
            {
                self.note_version(part, &version, same);
            }
        }
    }

    fn note_version(&mut self, part: usize, source: &Registered, target: &Registered) {
        self.ids
            .insert((part, SchemaId::Id(source.id)), SchemaId::Id(target.id));
        self.ids.insert(
            (part, SchemaId::Guid(source.guid)),
            SchemaId::Guid(target.guid),
        );
    }

    /// Gives a new subject some of the source's config. A mode is not carried, since it would reject the schemas.
    async fn carry_settings(
        &self,
        subject: &str,
        target: &str,
        is_due: fn(&str) -> bool,
    ) -> Result<(), RegistryError> {
        let mut settings = match registry::settings(&self.from, subject).await {
            // Reading records and their schemas does not require the permission to see settings.
            Err(RegistryError::Refused {
                code: 403 | 40300..40400,
                ..
            }) => return Ok(()),
            settings => settings?,
        };
        settings.retain(|name, _| name != MODE && is_due(name));
        registry::replace_settings(&self.to, target, &Settings::new(), &settings).await
    }

    /// Returns the target's id, after registering a schema that is met for the first time. `None`
    /// without proof that the data has this schema.
    async fn new_id(
        &mut self,
        part: usize,
        id: SchemaId,
        payload: Payload<'_>,
    ) -> Result<Option<SchemaId>, RegistryError> {
        let is_named = |version: &Registered| {
            id == SchemaId::Id(version.id) || id == SchemaId::Guid(version.guid)
        };
        let own = self.own_versions[part].iter().position(is_named);
        // The proof comes before the cache, since other data may begin with a known id by chance.
        if own.is_none() && !self.is_proven(part, id, payload).await? {
            return Ok(None);
        }
        if let Some(known) = self.ids.get(&(part, id)) {
            return Ok(Some(*known));
        }

        let version = match own {
            Some(index) => self.own_versions[part][index].clone(),
            None => self.find(part, id).await?,
        };
        let subject = self.renamed(&version.subject);
        // `own_versions` has the live versions of the topic's subject, so any other version of it counts as
        // soft-deleted.
        let is_deleted =
            own.is_none() && version.subject == format!("{}-{}", self.source_topic, PARTS[part]);
        let registered = self.register(&subject, version, is_deleted).await?;

        let new_id = match id {
            SchemaId::Id(_) => SchemaId::Id(registered.id),
            SchemaId::Guid(_) => SchemaId::Guid(registered.guid),
        };
        self.ids.insert((part, id), new_id);
        Ok(Some(new_id))
    }

    /// Whether data has a schema that is not among the topic's own. A binary number of eight bytes
    /// can fit one by chance, so that takes other records with a schema too.
    async fn is_proven(
        &mut self,
        part: usize,
        id: SchemaId,
        payload: Payload<'_>,
    ) -> Result<bool, RegistryError> {
        if !is_possible(id) {
            return Ok(false);
        }

        let fits = !self.unknown_ids.contains(&id)
            && match if_found(self.deserializer.to_json_text(payload).await) {
                Ok(Some(_)) => true,
                Ok(None) => {
                    if self.unknown_ids.len() < UNKNOWN_IDS_MAX {
                        self.unknown_ids.insert(id);
                    }
                    false
                }
                Err(RegistryError::Value(..)) => false,
                Err(error) => return Err(error),
            };

        let is_likely = likely_id(payload).is_some();
        let is_proven = fits && (payload.bytes.len() != 8 || is_likely || self.has_schemas[part]);
        self.unknown += u64::from(!is_proven && (fits || is_likely));
        Ok(is_proven)
    }

    /// Returns a version that has this schema, also a deleted one. It prefers the topic's subjects.
    async fn find(&self, part: usize, id: SchemaId) -> Result<Registered, RegistryError> {
        let number = match id {
            SchemaId::Id(number) => number.to_string(),
            SchemaId::Guid(guid) => {
                let path = ["schemas", "guids", &guid.to_string(), "ids"];
                self.from.request("GET", &path, "", Value::Null).await?[0]["id"].to_string()
            }
        };

        let path = ["schemas", "ids", &number, "versions"];
        let versions = self
            .from
            .request("GET", &path, "deleted=true", Value::Null)
            .await?;
        let versions = versions.as_array().into_iter().flatten();
        let named = versions.filter_map(|version| {
            Some((version["subject"].as_str()?, version["version"].as_i64()?))
        });
        let usual = format!("{}-{}", self.source_topic, PARTS[part]);
        let best =
            named.max_by_key(|(subject, _)| (*subject == usual, self.renamed(subject) != *subject));

        let (subject, version) = best.ok_or_else(|| {
            RegistryError::Schema("no subject that you can access contains the schema".to_owned())
        })?;
        self.from.version(subject, version as i32).await
    }

    /// Registers a version under a subject of the target, after all that it refers to. Those keep
    /// their subjects, and may get other version numbers.
    /// `is_deleted` says that the source has soft-deleted the version.
    async fn register(
        &mut self,
        subject: &str,
        version: Registered,
        is_deleted: bool,
    ) -> Result<Registered, RegistryError> {
        let mut schema = version.schema;
        for reference in &mut schema.references {
            let name = (reference.subject.clone(), reference.version);
            if !self.references.contains_key(&name) {
                let referred = self
                    .from
                    .version(&reference.subject, reference.version)
                    .await?;
                let registered =
                    Box::pin(self.register(&reference.subject, referred, false)).await?;
                self.references.insert(name.clone(), registered.version);
            }
            reference.version = self.references[&name];
        }

        // Looking a schema up takes fewer rights, and works for a subject that is read-only.
        let known = self.to.look_up(subject, &schema).await;
        if matches!(
            known,
            Err(RegistryError::Refused {
                code: NO_SUBJECT,
                ..
            })
        ) {
            self.new_subjects.insert(subject.to_owned());
        }
        if let Some(known) = if_found(known)? {
            return Ok(known);
        }
        // An earlier copy may have registered and deleted this version, which the lookup above does not find.
        if is_deleted && let Some(known) = self.deleted_version(subject, &schema).await? {
            return Ok(known);
        }

        self.subjects.insert(subject.to_owned());
        let registered = match self.to.register(subject, &schema).await {
            Err(RegistryError::Refused { code, .. })
                if INCOMPATIBLE.contains(&code) && self.new_subjects.contains(subject) =>
            {
                self.register_unchecked(subject, &schema).await?
            }
            registered => registered?,
        };

        // It would otherwise be the latest version of a subject that this copy has filled.
        if is_deleted && self.filled_subjects.contains(subject) {
            let number = registered.version.to_string();
            let path = ["subjects", subject, "versions", &number];
            self.to.request("DELETE", &path, "", Value::Null).await?;
        }
        Ok(registered)
    }

    async fn deleted_version(
        &self,
        subject: &str,
        schema: &Schema,
    ) -> Result<Option<Registered>, RegistryError> {
        let path = ["subjects", subject];
        let found = self
            .to
            .request("POST", &path, "deleted=true", json!(schema))
            .await;
        match if_found(found)?.and_then(|found| found["version"].as_i64()) {
            Some(number) => self.to.version(subject, number as i32).await.map(Some),
            None => Ok(None),
        }
    }

    /// Lifts a new subject's compatibility level for one version. The source's history may break it:
    /// people lower a level for a moment, or delete a subject to start over.
    async fn register_unchecked(
        &self,
        subject: &str,
        schema: &Schema,
    ) -> Result<Registered, RegistryError> {
        let own = registry::settings(&self.to, subject).await?;
        let mut lifted = own.clone();
        lifted.insert(COMPATIBILITY.to_owned(), "NONE".to_owned());

        registry::replace_settings(&self.to, subject, &own, &lifted).await?;
        let registered = self.to.register(subject, schema).await;
        registry::replace_settings(&self.to, subject, &lifted, &own).await?;
        registered
    }

    /// Returns the target's name of a subject. Only `TOPIC-key`, `TOPIC-value` and `TOPIC-record.Name` change.
    fn renamed(&self, subject: &str) -> String {
        let suffix = subject
            .strip_prefix(&self.source_topic)
            .and_then(|rest| rest.strip_prefix('-'));
        match suffix.filter(|suffix| !suffix.contains('-')) {
            Some(suffix) => format!("{}-{suffix}", self.target_topic),
            None => subject.to_owned(),
        }
    }
}

/// Whether the first of `all` versions have the schemas of `first`. References may have other version numbers.
fn begins_like(first: &[Registered], all: &[Registered]) -> bool {
    first.iter().zip(all).all(|(copy, original)| {
        let original = Schema {
            references: copy.schema.references.clone(),
            ..original.schema.clone()
        };
        is_same_schema(&copy.schema, &original)
    })
}

async fn versions_of(registry: &Client, subject: &str) -> Result<Vec<Registered>, RegistryError> {
    let mut versions = Vec::new();
    for number in if_found(registry.versions(subject).await)?.unwrap_or_default() {
        versions.push(registry.version(subject, number).await?);
    }
    Ok(versions)
}

fn if_found<T>(answer: Result<T, RegistryError>) -> Result<Option<T>, RegistryError> {
    match answer {
        Err(RegistryError::Refused {
            code: 404 | 40400..40500,
            ..
        }) => Ok(None),
        answer => answer.map(Some),
    }
}

fn cannot_carry(what: &str) -> String {
    format!("cannot copy {what} (--no-schemas copies the bytes as they are)")
}

fn lacks_registry(id: SchemaId, cluster: &str) -> Error {
    Error::Failed(format!(
        "the records reference schema {id}, but schema ids differ between clusters, and {cluster} has no known \
         registry; specify it, or copy the bytes as they are with --no-schemas"
    ))
}
