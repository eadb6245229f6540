//! Plans the schemas that the restored topics depend on.
//!
//! A record names its schema by an id, and each registry gives out its own. So the ids of the backup must mean the same
//! in the cluster, or be imported, before a record is restored.

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};

use futures_util::TryStreamExt;
use klamm_client::Admin;
use klamm_operations::definitions::{self, Cluster, Definitions, Schemas, Version, is_same_schema};
use klamm_records::{AnyBatch, DecompressLimits, any_batches};
use klamm_registry::unstable::{Replayed, StoredVersion, subject};

use super::source::{self, Source};
use super::{Plan, RestoreOptions};
use crate::Error;
use crate::cluster::{self, Led, abridged};
use crate::format::SCHEMAS_TOPIC;
use crate::store::Store;

/// How the schemas get into the cluster.
pub(super) enum Arrival {
    /// The cluster has no registry, and the registry's topic is restored with the others.
    WithTopic,
    /// By these changes of its registry, which may be none.
    Imports(Vec<definitions::Change>),
}

/// Plans for a restore whose selection lacks the registry's topic. `present` has the partitions of that topic in the
/// cluster.
pub(super) async fn plan(
    admin: &Admin,
    store: &Store,
    source: &Source,
    present: Option<Vec<Led>>,
    options: &RestoreOptions,
    plan: &mut Plan,
) -> Result<Arrival, Error> {
    let nothing = Arrival::Imports(Vec::new());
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
    let needed = needed(of_backup(store, source).await?, &left_out);
    if needed.is_empty() {
        return Ok(nothing);
    }

    // The cluster's schemas come from its registry if one was given, and otherwise from the registry's topic.
    let have = match (&options.registry, present) {
        (Some(registry), _) => {
            // `read_like` reads only the parts that are `Some` in its pattern.
            let like = Definitions {
                schemas: Some(as_schemas(&needed)),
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
            let versions = of_cluster(admin, &partitions)
                .await
                .map_err(|error| match error {
                    Error::Cluster(error) => Error::Cluster(error.after(ADVICE)),
                    other => Error::Refused(format!("{ADVICE}{other}")),
                })?;
            as_schemas(&versions)
        }
        // `with_schemas` selects the registry's topic unless the user has excluded it.
        (None, None) if options.selection.clone().with_schemas().has(SCHEMAS_TOPIC) => {
            return Ok(Arrival::WithTopic);
        }
        (None, None) => {
            plan.warnings.push(
                "the schemas are left out, and a new registry will give their ids to others"
                    .to_owned(),
            );
            return Ok(nothing);
        }
    };

    let (changes, obstacles) = imports(&needed, have);
    plan.obstacles.extend(abridged(obstacles));
    if options.registry.is_none() && !changes.is_empty() {
        plan.obstacles.push(format!(
            "this cluster's registry lacks schemas of the topics, such as `{}`; add --registry URL to import them with \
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

/// Returns the changes that give a registry the ids that it lacks, and a sentence for each that it cannot get.
fn imports(needed: &[StoredVersion], have: Schemas) -> (Vec<definitions::Change>, Vec<String>) {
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
                "schema id {} is that of subject {} in the backup, and another schema of {other} here, so records would \
                 change their meaning; restore into a cluster without a registry, or add --no-schemas",
                version.id, version.subject
            )),
        }
    }
    if !obstacles.is_empty() {
        return (Vec::new(), obstacles);
    }

    let mut want = as_schemas(with_references(missing, needed));
    // A restore only adds, so the registry's settings and deletion marks stay as they are.
    for (name, wanted) in &mut want.subjects {
        // A new subject has nothing to keep.
        let Some(present) = have.subjects.get(name) else {
            continue;
        };
        wanted.settings.clone_from(&present.settings);
        for version in &mut wanted.versions {
            let same = present
                .versions
                .iter()
                .find(|present| present.version == version.version);
            version.is_deleted = same.map_or(version.is_deleted, |same| same.is_deleted);
        }
    }

    let [have, want] = [have, want].map(|schemas| Definitions {
        schemas: Some(schemas),
        ..Definitions::default()
    });
    let plan = definitions::Plan::between(&have, &want, &definitions::Options::default());
    let obstacles = plan
        .obstacles
        .iter()
        .map(|reason| format!("a schema cannot be imported ({reason}); see --no-schemas"));
    (plan.changes, obstacles.collect())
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

async fn of_backup(store: &Store, source: &Source) -> Result<Vec<StoredVersion>, Error> {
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
    Ok(replayed.versions())
}

async fn of_cluster(admin: &Admin, partitions: &[Led]) -> Result<Vec<StoredVersion>, Error> {
    let ranges = cluster::ranges(admin, &Vec::from_iter(partitions)).await;
    let mut replayed = Replayed::default();
    for (led, offsets) in partitions.iter().zip(ranges) {
        let offsets = offsets.map_err(|error| error.after(format!("{}: ", led.name)))?;
        cluster::read(admin, led, offsets, |batch| replay(&mut replayed, batch)).await?;
    }
    Ok(replayed.versions())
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
