//! Decides whether this version can go on with the state that earlier ones have left.
//!
//! It runs before an instance joins its group, so a version that is refused has changed nothing. It
//! asks only for what every coordinator has: the group's topology, its offsets, and the topics.
//!
//! Tasks commit a description of each store in their offsets' metadata: its kind of rows, the prefix that
//! names its keys' schema, and its topics. Java's library commits none. Serdes are also tested against
//! sampled rows of each changelog.

mod changelog;
mod keys;
mod names;
mod rows;
mod windows;

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use klamm_client::unstable::last_committed;
use klamm_client::{Admin, Subtopology};

use self::changelog::Changelog;
use super::StreamsError;
use super::application::Application;
use super::input::Input;
use super::lookup::partition_counts;
use super::state_dir::TaskStores;
use crate::config::StreamsConfig;
use crate::limits::DESCRIBED_TOPICS_MAX;
use crate::serde::JSON_FORMAT;
use crate::task::state::{StoreKind, StoreSlot};
use crate::task::{NameHash, OffsetRange, Progress, RowFormat, StoreDescription};
use crate::topology::{RecordFlow, StoreEntry, Topology};

/// The descriptions of stores, by the names that they are stored under.
pub(super) type Descriptions = BTreeMap<NameHash, StoreDescription>;

/// The topics, offsets and descriptions that earlier versions have left.
struct EarlierState {
    /// The partition count of each topic of the cluster.
    topics: BTreeMap<String, i32>,
    /// The topics of which some records are processed.
    processed: BTreeSet<String>,
    descriptions: Descriptions,
    /// For each store and partition, the changelog offsets whose keys did fit their writer.
    verified: BTreeMap<NameHash, BTreeMap<i32, OffsetRange>>,
}

/// Gives the topology the names and key schemas of earlier versions, and returns its stores'
/// descriptions. `known` is the group's topology.
pub(super) async fn take_over(
    application: &Application,
    admin: &Admin,
    known: &[Subtopology],
) -> Result<Descriptions, StreamsError> {
    let Application {
        topology, config, ..
    } = application;
    let earlier = EarlierState::read(admin, &config.application_id).await?;
    // An added operator shifts the numbers in generated names. Stores and topics keep their former names,
    // and all checks below look them up by those.
    topology
        .former_names
        .get_or_init(|| names::former(topology, config, known, &earlier));

    let flow = topology.record_flow();
    let prefixes = keys::keep_schemas(application, admin, &earlier).await?;
    let mut descriptions = Descriptions::new();
    // A store that no processor uses is never created.
    for store in topology
        .stores
        .iter()
        .filter(|store| !store.processors.is_empty())
    {
        let name = store.spec.name();
        let description = StoreDescription {
            key: prefixes.get(name).cloned(),
            ..describe(topology, &flow, store)
        };

        let before = earlier.description(topology, store);
        let conflict = match before {
            Some(before) => difference(before, &description),
            None => earlier.missing_rows(topology, config, &flow, store),
        };
        // A generated name may also lead to another store's rows: `doubt` finds a shifted name that is
        // ambiguous, and `swap` finds two stores that have changed places.
        let conflict = conflict
            .or_else(|| names::doubt(topology, &flow, store, before))
            .or_else(|| names::swap(topology, store, &description, &earlier));
        if let Some(conflict) = conflict {
            refuse(config, name, &conflict)?;
        }
        match sample_rows(application, admin, &earlier, store).await {
            Ok(None) => {}
            Ok(Some(conflict)) => refuse(config, name, &conflict)?,
            Err(error) if error.is_recoverable() => return Err(error),
            // A task whose store is on disk may not need these records. Otherwise its restore fails.
            Err(error) => tracing::warn!(store = name, %error, "could not sample the store's rows"),
        }
        descriptions.insert(NameHash::of(topology.stored_name(name)), description);
    }
    Ok(descriptions)
}

/// Returns the descriptions of a task's stores with what is known of their serdes by now.
pub(super) fn with_evidence(descriptions: &Descriptions, stores: &[Rc<StoreSlot>]) -> Descriptions {
    let mut descriptions = descriptions.clone();
    for store in stores {
        let description = descriptions.get_mut(&NameHash::of(&store.stored_name));
        if let Some(rows) = description.and_then(|description| description.rows.as_mut()) {
            rows.keys = store.spec.key_schema.evidence().get();
            rows.values = store.spec.value_schema.evidence().get();
            rows.verified = store.verified_range();
        }
    }
    descriptions
}

/// Lets a task's stores continue the verified ranges of its last commit.
pub(super) fn start_verifying_keys(stores: &TaskStores, inputs: &[Input], config: &StreamsConfig) {
    for store in &stores.slots {
        let name = NameHash::of(&store.stored_name);
        let notes = inputs.iter().flat_map(|input| &input.committed_notes);
        let ranges = notes.filter_map(|notes| notes.verified_keys(name));
        // After an accepted change, the earlier keys need not fit this version.
        let inherited = if is_change_allowed(config, store.spec.name()) {
            None
        } else {
            ranges.max_by_key(|range| range.end)
        };
        store.verify_keys(inherited, config.is_exactly_once());
    }
}

/// Returns why sampled rows of a store's changelog do not fit this version.
async fn sample_rows(
    application: &Application,
    admin: &Admin,
    earlier: &EarlierState,
    store: &StoreEntry,
) -> Result<Option<String>, StreamsError> {
    if !store.has_changelog() {
        return Ok(None);
    }
    let Some(mut changelog) = Changelog::open(application, admin, earlier, store).await? else {
        return Ok(None);
    };

    let before = earlier.description(&application.topology, store);
    let format = before.and_then(|before| before.rows.clone());
    let format = format.unwrap_or_default();
    let mut conflict = rows::conflict(application, &mut changelog, &store.spec, &format).await?;
    let name = NameHash::of(application.topology.stored_name(store.spec.name()));
    if conflict.is_none()
        && !format.keys.explains_mismatches()
        && let Some(ranges) = earlier.verified.get(&name)
    {
        conflict = rows::changed_key(application, &mut changelog, &store.spec, ranges).await?;
    }
    if conflict.is_some() || format.windows.is_some() {
        return Ok(conflict);
    }
    windows::conflict(&mut changelog, &store.spec, before.is_some()).await
}

/// Fails with the way forward, unless the application accepts the change of this store.
fn refuse(config: &StreamsConfig, store: &str, conflict: &str) -> Result<(), StreamsError> {
    if is_change_allowed(config, store) {
        tracing::warn!(
            store,
            "continuing because klamm.allow.changed.stores allows it: {conflict}"
        );
        return Ok(());
    }

    Err(StreamsError::IncompatibleStore {
        store: store.to_owned(),
        reason: with_remedies(config, store, conflict),
    })
}

fn is_change_allowed(config: &StreamsConfig, store: &str) -> bool {
    let mut allowed = config.allowed_store_changes.iter();
    allowed.any(|name| name == store)
}

fn with_remedies(config: &StreamsConfig, store: &str, conflict: &str) -> String {
    format!(
        "{conflict}. To recompute all state, stop all instances and run `klamm streams reset {} --execute`. To \
         continue with the existing rows, set klamm.allow.changed.stores={store}",
        config.application_id
    )
}

impl EarlierState {
    async fn read(admin: &Admin, group: &str) -> Result<Self, StreamsError> {
        let mut earlier = Self {
            topics: partition_counts(admin).await?,
            processed: BTreeSet::new(),
            descriptions: Descriptions::new(),
            verified: BTreeMap::new(),
        };

        for (partition, committed) in last_committed(admin, group, None).await? {
            if committed.offset > 0 {
                earlier.processed.insert(partition.topic.to_string());
            }
            let notes = Progress::decode(&committed.metadata).and_then(|progress| progress.notes);
            let stores = notes.and_then(|notes| notes.stores);
            for (name, description) in stores.unwrap_or_default() {
                earlier.add(name, partition.partition, description);
            }
        }
        Ok(earlier)
    }

    /// Adds one task's description. Each instance has seen other rows, so their evidence is merged.
    fn add(&mut self, name: NameHash, partition: i32, mut description: StoreDescription) {
        if let Some(range) = description.rows.as_ref().and_then(|rows| rows.verified) {
            // A task need not commit all its inputs each time, so the newest range applies.
            let known = self.verified.entry(name).or_default().entry(partition);
            let known = known.or_insert(range);
            if range.end > known.end {
                *known = range;
            }
        }

        if let Some(known) = self.descriptions.remove(&name).and_then(|known| known.rows) {
            let rows = description.rows.get_or_insert_with(|| known.clone());
            rows.keys = rows.keys.max(known.keys);
            rows.values = rows.values.max(known.values);
        }
        self.descriptions.insert(name, description);
    }

    fn description(&self, topology: &Topology, store: &StoreEntry) -> Option<&StoreDescription> {
        // A store without a changelog has no rows from before.
        let has_rows = store.spec.logged || store.source_topic.is_some();
        if !has_rows {
            return None;
        }
        let name = NameHash::of(topology.stored_name(store.spec.name()));
        self.descriptions.get(&name)
    }

    /// Returns the reason why a new store would lack rows of a table whose records are already processed.
    ///
    /// The table's own store is filled from its topic. A store on a stream only begins later, which is
    /// what a stream means. But one that is computed from a table would subtract rows that it never had.
    fn missing_rows(
        &self,
        topology: &Topology,
        config: &StreamsConfig,
        flow: &RecordFlow,
        store: &StoreEntry,
    ) -> Option<String> {
        let changelog = topology.changelog_topic(store.spec.name(), config);
        let is_new = store.has_changelog() && !self.topics.contains_key(&changelog);
        if !is_new || store.spec.kind == StoreKind::Changes || topology.table_of(store).is_some() {
            return None;
        }

        let writer = *topology.users_of(store).first()?;
        let mut tables = topology.tables_above(flow, writer).into_iter();
        let table = tables.find(|topic| self.processed.contains(*topic))?;
        Some(format!(
            "it is new and computed from the table {table}, so it would lack the rows that were read before it was \
             added"
        ))
    }
}

/// Returns the change that keeps the stored rows from meaning what this version takes them for.
fn difference(before: &StoreDescription, now: &StoreDescription) -> Option<String> {
    if before.holds != now.holds {
        return Some(format!(
            "the store holds {}, but the topology now needs {}",
            before.holds, now.holds
        ));
    }
    if before.key.is_some() != now.key.is_some() {
        return Some(
            "its keys have changed from a schema registry format to a schemaless one, or vice versa".to_owned(),
        );
    }
    if let (Some(before), Some(now)) = (&before.rows, &now.rows)
        && let Some(difference) = format_difference(before, now)
    {
        return Some(difference);
    }

    let knows_sources = !before.source.is_empty() && !now.source.is_empty();
    let shares_source = now.source.iter().any(|topic| before.source.contains(topic));
    (knows_sources && !shares_source).then(|| {
        "its generated name belongs to a store that was filled from other topics; explicitly give the affected \
         stores their previous names"
            .to_owned()
    })
}

fn format_difference(before: &RowFormat, now: &RowFormat) -> Option<String> {
    let compare = |subject: &str, before: &Option<String>, now: &Option<String>| {
        let (before, now) = before.as_ref().zip(now.as_ref())?;
        (before != now).then(|| format!("its {subject} were {before}, and are now {now}"))
    };
    // Values need only be readable, and text may be read as JSON or the other way round.
    let has_text_values =
        |format: &RowFormat| matches!(format.value_format.as_deref(), Some("String" | JSON_FORMAT));
    let of_values = if has_text_values(before) && has_text_values(now) {
        None
    } else {
        compare("values", &before.value_format, &now.value_format)
    };

    compare("windows", &before.windows, &now.windows)
        .or_else(|| compare("keys", &before.key_format, &now.key_format))
        .or(of_values)
}

fn holds(kind: StoreKind) -> String {
    match kind {
        StoreKind::Window(settings) if !settings.duplicates => {
            format!("windows of {} ms", settings.size_ms)
        }
        StoreKind::Window(_) => "records by time".to_owned(),
        // Their changelogs are alike.
        StoreKind::KeyValue { .. } | StoreKind::Versioned { .. } => "rows".to_owned(),
        StoreKind::Session { .. } => "sessions".to_owned(),
        StoreKind::Changes => "suppressed updates".to_owned(),
        StoreKind::Joins => "waiting records".to_owned(),
    }
}

/// Describes a store, except for its key.
fn describe(topology: &Topology, flow: &RecordFlow, store: &StoreEntry) -> StoreDescription {
    let mut description = StoreDescription {
        holds: holds(store.spec.kind),
        rows: Some(RowFormat {
            windows: store.spec.windows.map(windows::type_of),
            key_format: store.spec.key_schema.format().map(str::to_owned),
            value_format: store.spec.value_schema.format().map(str::to_owned),
            ..RowFormat::default()
        }),
        ..StoreDescription::default()
    };

    // Its topics tell a store with a generated name from others. An application that has chosen a name
    // may move that store to other topics.
    let is_generated = names::generated_kind(store.spec.name()).is_some();
    if let Some(&writer) = topology.users_of(store).first()
        && is_generated
    {
        let hashes = |topics: BTreeSet<&str>| {
            if topics.len() > DESCRIBED_TOPICS_MAX {
                return Vec::new();
            }
            topics.into_iter().map(NameHash::of).collect()
        };
        description.source = hashes(topology.inputs_above(flow, writer));
        description.sinks = hashes(topology.outputs_below(flow, writer));
    }
    description
}
