//! Lists subjects, versions and contexts, and shows a schema by version, id or guid.

use std::collections::{BTreeMap, BTreeSet};

use klamm_serdes::Guid;
use serde_json::{Value, json};

use super::call::{Call, integer};
use super::error::{Refusal, Result};
use super::submitted::invalid;
use super::tags;
use crate::store::record::{Setting, joined};
use crate::store::subject::{self, DEFAULT_CONTEXT, context, has_prefix};
use crate::store::{Index, Version};

pub(super) fn subjects(call: &Call<'_>) -> Result<Value> {
    let everywhere = if call.path.scope.is_some() { "" } else { ":*:" };
    let prefix = call.qualified(call.text("subjectPrefix").unwrap_or(everywhere));
    let mut are_deleted = BTreeMap::new();
    for version in call
        .store
        .find(Index::Subject)
        .filter(|version| has_prefix(&version.subject, &prefix))
    {
        *are_deleted.entry(version.subject.as_str()).or_insert(true) &= version.is_deleted;
    }

    call.page(
        &mut are_deleted
            .into_iter()
            .filter(|(name, is_deleted)| call.lists(*is_deleted) && call.rights.sees(name))
            .map(|(name, _)| name.into()),
    )
}

pub(super) fn versions(call: &Call<'_>) -> Result<Value> {
    let subject = call.subject();
    let negates = call.flag("deletedAsNegative");
    if !call.store.has_subject(&subject, call.lists(true)) {
        return Err(Refusal::no_subject(&subject));
    }

    let listed = call
        .store
        .versions(&subject, true)
        .filter(|version| negates || call.lists(version.is_deleted));
    call.page(&mut listed.map(|version| {
        if negates && version.is_deleted {
            -version.number
        } else {
            version.number
        }
        .into()
    }))
}

pub(super) fn version(call: &Call<'_>) -> Result<Value> {
    call.show(call.version(call.flag("deleted"))?)
}

pub(super) fn referenced_by(call: &Call<'_>) -> Result<Value> {
    let referrers = call
        .store
        .referrers(call.version(true)?, call.flag("deleted"));
    let seen = referrers
        .iter()
        .filter(|referrer| call.rights.sees(&referrer.subject));
    let ids: BTreeSet<_> = seen
        .map(|referrer| (context(&referrer.subject), referrer.id))
        .collect();
    call.page(&mut ids.into_iter().map(|(_, id)| id.into()))
}

/// Answers `GET /schemas`: one page of the versions whose subjects have the prefix, and that the caller may see.
pub(super) fn schemas(call: &Call<'_>) -> Result<Value> {
    let prefix = call.qualified(call.text("subjectPrefix").unwrap_or_default());
    // An alias is a name whose config points to a subject. With `aliases=true`, a subject is also listed if one of its
    // aliases has the prefix.
    let mut aliases = BTreeMap::<_, Vec<_>>::new();
    for (name, _) in call
        .store
        .settings(Setting::Config)
        .filter(|(name, _)| has_prefix(name, &prefix))
    {
        if let Some(subject) = call.store.aliased(name)
            && call.flag("aliases")
            && call.rights.sees(name)
        {
            aliases.entry(subject).or_default().push(name);
        }
    }

    let visible = call
        .store
        .find(Index::Subject)
        .filter(|version| version.is_visible(call.flag("deleted")));
    let mut listed: Vec<_> = visible
        .filter(|version| {
            has_prefix(&version.subject, &prefix) || aliases.contains_key(&version.subject)
        })
        .collect();
    listed.retain(|version| call.rights.sees(&version.subject));
    if call.flag("latestOnly") {
        // The store returns the versions sorted by subject and number.
        listed = listed
            .chunk_by(|a, b| a.subject == b.subject)
            .filter_map(|all| all.last().copied())
            .collect();
    }

    call.page(
        &mut listed
            .into_iter()
            .map(|version| match aliases.get(&version.subject) {
                Some(aliases) => joined(described(version), json!({"aliases": aliases})),
                None => described(version),
            }),
    )
}

pub(super) fn by_id(call: &Call<'_>) -> Result<Value> {
    let version = version_with_id(call)?.ok_or_else(|| unknown(call))?;
    let mut json = without(call.show(version)?, &["id"]);
    if call.flag("fetchMaxId") {
        json["maxId"] = call.store.id_max(context(&version.subject)).into();
    }
    Ok(json)
}

pub(super) fn subjects_of_id(call: &Call<'_>) -> Result<Value> {
    uses_of_id(call, |version| json!(version.subject))
}

pub(super) fn versions_of_id(call: &Call<'_>) -> Result<Value> {
    uses_of_id(
        call,
        |version| json!({"subject": version.subject, "version": version.number}),
    )
}

/// If an import gave one schema two ids, Confluent lists the uses of the later id for both.
fn uses_of_id(call: &Call<'_>, show: fn(&Version) -> Value) -> Result<Value> {
    let version = version_with_id(call)?.ok_or(Refusal::no_schema())?;
    let context = context(&version.subject);
    let later = call
        .store
        .with_guid(context, version.guid)
        .filter(|later| later.schema == version.schema);
    let uses = call.uses_of(context, later.unwrap_or(version).id);
    call.page(
        &mut uses
            .into_iter()
            .filter(|version| version.is_visible(call.flag("deleted")))
            .map(show),
    )
}

/// Ids count within a context. The parameter `subject` names it, or a subject to look for in all contexts.
fn version_with_id<'a>(call: &Call<'a>) -> Result<Option<&'a Version>> {
    let id = integer(&call.path.parameters[0])?;
    let named = call.qualified(call.text("subject").unwrap_or_default());
    let hint = call.store.aliased(&named).unwrap_or(named);
    let uses = |subject: &str| call.uses_of(context(subject), id).into_iter();

    let own = call
        .store
        .namesakes(&hint)
        .iter()
        .find_map(|name| uses(name).find(|version| version.subject == *name));
    let takes_any = matches!(subject::split(&hint), (DEFAULT_CONTEXT, _) | (_, ""));
    if own.is_none() && takes_any {
        return Ok(uses(&hint).next());
    }
    Ok(own)
}

pub(super) fn by_guid(call: &Call<'_>) -> Result<Value> {
    let version = versions_with_guid(call)
        .next()
        .ok_or_else(|| unknown(call))?;
    Ok(without(call.show(version)?, &["subject", "version", "id"]))
}

pub(super) fn ids_of_guid(call: &Call<'_>) -> Result<Value> {
    Ok(versions_with_guid(call)
        .map(|version| json!({"context": context(&version.subject), "id": version.id}))
        .collect())
}

fn versions_with_guid<'a>(call: &Call<'a>) -> impl Iterator<Item = &'a Version> {
    let guid = Guid::parse(&call.path.parameters[0]);
    let store = call.store;
    let rights = call.rights;
    store.contexts().filter_map(move |context| {
        let all = store.find(Index::Guid(context.to_owned(), guid?));
        all.filter(|version| rights.sees(&version.subject))
            .max_by_key(|version| version.timestamp_ms)
    })
}

fn unknown(call: &Call<'_>) -> Refusal {
    Refusal::new(
        super::SCHEMA_NOT_FOUND,
        format!("Schema {} not found", call.path.parameters[0]),
    )
}

pub(super) fn contexts(call: &Call<'_>) -> Result<Value> {
    let prefix = call.text("contextPrefix").unwrap_or_default();
    let seen = call
        .store
        .find(Index::Subject)
        .filter(|version| call.rights.sees(&version.subject));
    let seen: BTreeSet<_> = seen
        .map(|version| context(&version.subject))
        .chain([DEFAULT_CONTEXT])
        .collect();

    let is_listed = |name: &&str| {
        name.starts_with(prefix)
            && (seen.contains(name) || call.rights.sees(&subject::join(name, "")))
    };
    call.page(&mut call.store.contexts().filter(is_listed).map(Value::from))
}

pub(super) fn cluster(Call { registry, .. }: &Call<'_>) -> Result<Value> {
    let clusters = json!({"kafka-cluster": registry.cluster_id, "schema-registry-cluster": registry.config.group_id});
    Ok(json!({"scope": {"path": [], "clusters": clusters}}))
}

impl<'a> Call<'a> {
    /// Returns the version that the path names.
    pub(super) fn version(&self, with_deleted: bool) -> Result<&'a Version> {
        let subject = self.subject();
        let number = self.version_number()?;
        let found = self
            .namesakes(&subject)
            .iter()
            .find_map(|name| self.store.version(name, number, with_deleted));
        found.ok_or_else(|| self.missing(&subject, with_deleted, Refusal::no_version(number)))
    }

    /// Describes a version as the parameters `format`, `referenceFormat` and `findTags` ask.
    pub(super) fn show(&self, version: &Version) -> Result<Value> {
        let mut json = described(version);
        let Version {
            subject, schema, ..
        } = version;

        if let Some(format) = self.text("format").filter(|format| !format.is_empty()) {
            json["schema"] = self
                .parsed(subject, schema)?
                .formatted(format)
                .map_err(|why| invalid(schema, why))?
                .into();
        }
        if self.text("referenceFormat") == Some("qualified") {
            for (index, reference) in schema.references.iter().enumerate() {
                json["references"][index]["subject"] =
                    subject::beside(subject, &reference.subject).into();
            }
        }

        let tagged = tags::find(self, version, &self.all("findTags"))?;
        if !tagged.is_empty() {
            json["schemaTags"] = json!(tagged);
        }
        Ok(json)
    }

    /// Returns the newest version of each subject that has an id, and that the caller may see.
    fn uses_of(&self, context: &str, id: i32) -> Vec<&'a Version> {
        self.store
            .uses_of(context, id)
            .into_iter()
            .filter(|version| self.rights.sees(&version.subject))
            .collect()
    }

    /// Whether a list has an entry in this state, by the parameters `deleted` and `deletedOnly`.
    fn lists(&self, is_deleted: bool) -> bool {
        if self.flag("deletedOnly") {
            is_deleted
        } else {
            !is_deleted || self.flag("deleted")
        }
    }
}

fn described(version: &Version) -> Value {
    let Version {
        subject,
        number,
        id,
        guid,
        schema,
        timestamp_ms,
        is_deleted,
    } = version;
    let identity =
        json!({"subject": subject, "version": number, "id": id, "guid": guid.to_string()});
    joined(
        joined(identity, json!(schema)),
        json!({"ts": timestamp_ms, "deleted": is_deleted}),
    )
}

pub(super) fn without(mut json: Value, names: &[&str]) -> Value {
    if let Value::Object(members) = &mut json {
        members.retain(|name, _| !names.contains(&name.as_str()));
    }
    json
}
