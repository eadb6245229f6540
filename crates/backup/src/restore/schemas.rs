//! Plans the schemas that the restored topics depend on.
//!
//! A record names its schema by an id, and each registry gives out its own. So the ids of the backup must mean the same
//! in the cluster, or be imported, before a record is restored. The settings of the registry and its subjects come
//! with them, but never replace one that the cluster has.

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};

use futures_util::TryStreamExt;
use klamm_client::Admin;
use klamm_operations::definitions::registry::{self, COMPATIBILITY, MODE};
use klamm_operations::definitions::{
    self, Cluster, Definitions, Schemas, Settings, Version, is_same_schema,
};
use klamm_records::{AnyBatch, DecompressLimits, any_batches};
use klamm_registry::unstable::{Replayed, StoredVersion};
use klamm_serdes::unstable::subject;

use super::source::{self, Source};
use super::{Plan, RestoreOptions};
use crate::Error;
use crate::cluster::{self, PartitionLeader, abridged};
use crate::format::SCHEMAS_TOPIC;
use crate::store::Store;

/// How the schemas get into the cluster.
pub(super) enum Arrival {
    /// The cluster has no registry, and the registry's topic is restored with the others.
    WithTopic,
    /// By these changes of its registry, which may be none.
    Imports(Vec<definitions::Change>),
}

/// The state of the target cluster's schema registry.
pub(super) struct TargetRegistry {
    /// The partitions of its topic, if the cluster has that.
    pub(super) topic: Option<Vec<PartitionLeader>>,
    /// Whether a whole cluster is being restored for the first time. A registry without other schemas then gets all
    /// that the backup has, including its global settings.
    pub(super) may_be_rebuilt: bool,
}

/// The level that a registry shows if none was set.
const DEFAULT_LEVEL: &str = "BACKWARD";
/// The mode that a subject has while a version is imported. An interrupted import leaves it behind.
const IMPORT: &str = "IMPORT";

/// Plans for a restore whose selection lacks the registry's topic.
pub(super) async fn plan(
    admin: &Admin,
    store: &Store,
    source: &Source,
    target: TargetRegistry,
    options: &RestoreOptions,
    plan: &mut Plan,
) -> Result<Arrival, Error> {
    let nothing = Arrival::Imports(Vec::new());
    let present = target.topic;
    if !source.topics.contains_key(SCHEMAS_TOPIC) {
        let warning = format!(
            "the backup has no topic {SCHEMAS_TOPIC}, so schema ids are not compared with this cluster's"
        );
        // Without a registry's topic, the cluster has no ids that could differ.
        if present.is_some() {
            plan.warnings.push(warning);
        }
        return Ok(nothing);
    }

    let left_out: BTreeSet<&str> = source
        .topics
        .keys()
        .map(String::as_str)
        .filter(|name| !options.selection.has(name))
        .collect();
    let backup = of_backup(store, source).await?;
    let needed = needed(backup.versions(), &left_out);
    let stored = with_settings(as_schemas(&needed), &backup);
    if needed.is_empty() && (!target.may_be_rebuilt || stored == Schemas::default()) {
        return Ok(nothing);
    }

    // The cluster's schemas come from its registry if one was given, and otherwise from the registry's topic.
    let have = match (&options.registry, present) {
        (Some(registry), _) => {
            // `read_like` reads only the parts that are `Some` in its pattern.
            let like = Definitions {
                schemas: Some(stored.clone()),
                ..Definitions::default()
            };
            let cluster = Cluster {
                admin,
                registry: Some(registry),
            };
            let read = Definitions::read_like(cluster, &like).await?;
            read.schemas.unwrap_or_default()
        }
        (None, Some(partitions)) => {
            const ADVICE: &str =
                "the schema ids cannot be compared; add --registry or --no-schemas: ";
            let replayed = of_cluster(admin, &partitions)
                .await
                .map_err(|error| match error {
                    Error::Cluster(error) => Error::Cluster(error.after(ADVICE)),
                    other => Error::Refused(format!("{ADVICE}{other}")),
                })?;
            with_settings(as_schemas(&replayed.versions()), &replayed)
        }
        // `with_schemas` selects the registry's topic unless the user has excluded it.
        (None, None) if options.selection.clone().with_schemas().has(SCHEMAS_TOPIC) => {
            return Ok(Arrival::WithTopic);
        }
        (None, None) => {
            plan.warnings.push(
                "the schemas are not restored, so a new registry will assign their ids to other schemas"
                    .to_owned(),
            );
            return Ok(nothing);
        }
    };

    let missing = match missing(&needed, &have) {
        Ok(missing) => missing,
        Err(conflicts) => {
            plan.obstacles.extend(abridged(conflicts));
            return Ok(nothing);
        }
    };
    let mut want = if target.may_be_rebuilt && is_part_of(&have, &stored) {
        stored.clone()
    } else {
        additions(with_references(missing, &needed), &stored, &have)
    };
    keep_present_settings(&mut want, &have);
    plan.warnings
        .extend(abridged(lost_settings(&stored, &want, &have)));

    let [have, want] = [have, want].map(|schemas| Definitions {
        schemas: Some(schemas),
        ..Definitions::default()
    });
    let definitions::Plan {
        changes, obstacles, ..
    } = definitions::Plan::between(&have, &want, &definitions::Options::default());
    let obstacles = obstacles
        .iter()
        .map(|reason| format!("a schema cannot be imported ({reason}); see --no-schemas"));
    plan.obstacles.extend(abridged(obstacles.collect()));
    if options.registry.is_none() && !changes.is_empty() {
        plan.obstacles.push(format!(
            "this cluster's registry lacks schemas or settings of the backup, such as `{}`; add --registry URL to import them with \
             their ids, or --no-schemas",
            changes[0]
        ));
        return Ok(nothing);
    }
    Ok(Arrival::Imports(changes))
}

/// Returns the versions that the restored records may name, with the versions that those refer to.
/// Subjects can have any name, so a subject is skipped only if it is named after a topic that is
/// left out.
fn needed(versions: Vec<StoredVersion>, left_out: &BTreeSet<&str>) -> Vec<StoredVersion> {
    let is_anothers = |version: &StoredVersion| {
        let (_, name) = subject::split(&version.subject);
        name.strip_suffix("-value")
            .or(name.strip_suffix("-key"))
            .is_some_and(|topic| left_out.contains(topic))
    };
    let own = versions.iter().filter(|version| !is_anothers(version));
    with_references(own.collect(), &versions)
        .into_iter()
        .cloned()
        .collect()
}

fn with_references<'v>(
    mut due: Vec<&'v StoredVersion>,
    all: &'v [StoredVersion],
) -> Vec<&'v StoredVersion> {
    let by_name: BTreeMap<_, _> = all
        .iter()
        .map(|version| ((version.subject.clone(), version.number), version))
        .collect();

    let mut found = BTreeMap::new();
    while let Some(version) = due.pop() {
        if found
            .insert((&version.subject, version.number), version)
            .is_none()
        {
            let references = version.schema.references.iter();
            let names =
                references.map(|to| (subject::beside(&version.subject, &to.subject), to.version));
            due.extend(names.filter_map(|name| by_name.get(&name)));
        }
    }
    found.into_values().collect()
}

/// Returns the versions whose ids a registry lacks. The error has a sentence for each id that means another schema there.
fn missing<'v>(
    needed: &'v [StoredVersion],
    have: &Schemas,
) -> Result<Vec<&'v StoredVersion>, Vec<String>> {
    // An id is unique only within a context of the registry.
    let mut ids = BTreeMap::new();
    for (name, present) in &have.subjects {
        let versions = present.versions.iter();
        ids.extend(versions.filter_map(|version| {
            Some((
                (subject::context(name), version.id?),
                (name, &version.schema),
            ))
        }));
    }

    let mut missing = Vec::new();
    let mut obstacles = Vec::new();
    for version in needed {
        match ids.get(&(subject::context(&version.subject), version.id)) {
            None => missing.push(version),
            Some((_, schema)) if is_same_schema(schema, &version.schema) => {}
            Some((other, _)) => obstacles.push(format!(
                "schema id {} belongs to subject {} in the backup, but to a different schema of {other} in this \
                 cluster, so records would be misread; restore into a cluster without a registry, or add \
                 --no-schemas",
                version.id, version.subject
            )),
        }
    }
    if obstacles.is_empty() {
        Ok(missing)
    } else {
        Err(obstacles)
    }
}

/// Whether a registry has no version that the backup lacks, as when it is new or an import was interrupted.
fn is_part_of(have: &Schemas, stored: &Schemas) -> bool {
    have.subjects.iter().all(|(name, subject)| {
        let versions = stored
            .subjects
            .get(name)
            .map_or(&[][..], |stored| &stored.versions);
        let is_stored = |own: &Version| {
            versions
                .iter()
                .any(|stored| (stored.version, stored.id) == (own.version, own.id))
        };
        subject.versions.iter().all(is_stored)
    })
}

/// Returns what a registry that is in use gets: these versions, and the settings of the subjects that are new to it.
fn additions(versions: Vec<&StoredVersion>, stored: &Schemas, have: &Schemas) -> Schemas {
    let mut want = as_schemas(versions);
    for (name, wanted) in &mut want.subjects {
        let present = have
            .subjects
            .get(name)
            .filter(|present| !present.versions.is_empty());
        let Some(present) = present else {
            wanted.settings.clone_from(&stored.subjects[name].settings);
            continue;
        };

        // A restore only adds, so the registry's deletion marks stay as they are.
        for version in &mut wanted.versions {
            let same = present
                .versions
                .iter()
                .find(|present| present.version == version.version);
            version.is_deleted = same.map_or(version.is_deleted, |same| same.is_deleted);
        }
    }
    want
}

fn keep_present_settings(want: &mut Schemas, have: &Schemas) {
    let is_default = |name: &str, value: &str| name == COMPATIBILITY && value == DEFAULT_LEVEL;
    want.settings.retain(|name, _| {
        have.settings
            .get(name)
            .is_none_or(|own| is_default(name, own))
    });

    for (name, wanted) in &mut want.subjects {
        let Some(present) = have.subjects.get(name) else {
            continue;
        };
        let mut own = present.settings.clone();
        own.retain(|name, value| name != MODE || value != IMPORT);
        wanted.settings.extend(own);
    }
}

/// Returns a sentence for each setting of the backup that the registry will not have.
fn lost_settings(stored: &Schemas, want: &Schemas, have: &Schemas) -> Vec<String> {
    let mut sentences = Vec::new();
    let mut compare = |owner: &str, stored: &Settings, result: &Settings| {
        for (name, value) in stored
            .iter()
            .filter(|(name, value)| result.get(*name) != Some(value))
        {
            let own = result
                .get(name)
                .map_or(format!("no {name}"), |own| format!("{name}={own}"));
            sentences.push(format!(
                "{owner} has {own} in this cluster, so the backup's {name}={value} is not applied"
            ));
        }
    };

    let mut global = Settings::from([(COMPATIBILITY.to_owned(), DEFAULT_LEVEL.to_owned())]);
    global.extend(have.settings.clone());
    global.extend(want.settings.clone());
    compare("the registry", &stored.settings, &global);

    for (name, subject) in &stored.subjects {
        let result = want.subjects.get(name).or(have.subjects.get(name));
        // The subject of a topic that is left out has only its settings here, and is not restored.
        if result.is_some() || !subject.versions.is_empty() {
            let none = Settings::new();
            compare(
                &format!("subject {name}"),
                &subject.settings,
                result.map_or(&none, |result| &result.settings),
            );
        }
    }
    sentences
}

fn with_settings(mut schemas: Schemas, replayed: &Replayed) -> Schemas {
    for (subject, stored) in replayed.settings() {
        let settings = match &*subject {
            "" => &mut schemas.settings,
            _ => &mut schemas.subjects.entry(subject).or_default().settings,
        };
        settings.extend(registry::settings_in(&stored));
    }
    // Definitions leave out the default mode.
    schemas
        .settings
        .retain(|name, value| name != MODE || value != "READWRITE");
    schemas
}

fn as_schemas<'v>(versions: impl IntoIterator<Item = &'v StoredVersion>) -> Schemas {
    let mut schemas = Schemas::default();
    for StoredVersion {
        subject,
        number,
        id,
        schema,
        is_deleted,
    } in versions
    {
        let version = Version {
            version: Some(*number),
            id: Some(*id),
            is_deleted: *is_deleted,
            schema: schema.clone(),
        };
        schemas
            .subjects
            .entry(subject.clone())
            .or_default()
            .versions
            .push(version);
    }
    schemas
}

async fn of_backup(store: &Store, source: &Source) -> Result<Replayed, Error> {
    let (_, spans) = &source.topics[SCHEMAS_TOPIC];
    let spans: Vec<_> = spans.iter().collect();
    let needed: Vec<_> = spans
        .iter()
        .map(|span| Cell::new(span.offsets.start))
        .collect();

    let mut pieces = source::pieces(store, &source.stages, &spans, &needed);
    let mut replayed = Replayed::default();
    while let Some(pieces) = pieces.try_next().await? {
        for piece in pieces {
            let batches = any_batches(&piece.bytes)
                .flatten()
                .filter(|batch| batch.last_offset() < piece.end);
            for batch in batches {
                replay(&mut replayed, &batch)?;
            }
        }
    }
    Ok(replayed)
}

async fn of_cluster(admin: &Admin, partitions: &[PartitionLeader]) -> Result<Replayed, Error> {
    let ranges = cluster::ranges(admin, &Vec::from_iter(partitions)).await;
    let mut replayed = Replayed::default();
    for (led, offsets) in partitions.iter().zip(ranges) {
        let offsets = offsets.map_err(|error| error.after(format!("{}: ", led.name)))?;
        cluster::read(admin, led, offsets, |batch| replay(&mut replayed, batch)).await?;
    }
    Ok(replayed)
}

fn replay(replayed: &mut Replayed, batch: &AnyBatch<'_>) -> Result<(), Error> {
    let unreadable = |error: &dyn std::fmt::Display| {
        Error::Refused(format!(
            "the topic {SCHEMAS_TOPIC} cannot be read, so add --no-schemas: {error}"
        ))
    };
    if matches!(batch, AnyBatch::V2(batch) if batch.header().attributes.is_control()) {
        return Ok(());
    }

    let mut records = batch
        .records(DecompressLimits::default())
        .map_err(|error| unreadable(&error))?;
    while let Some(record) = records.next_record().map_err(|error| unreadable(&error))? {
        replayed
            .apply(
                record.key.unwrap_or_default(),
                record.value,
                record.timestamp,
            )
            .map_err(|error| unreadable(&error))?;
    }
    Ok(())
}
