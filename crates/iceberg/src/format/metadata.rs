//! The parts of a table's metadata that a writer needs, and the changes that a catalog makes to it.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use klamm_connect_api::Error;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;

use super::partition::{Partitioner, Spec};
use super::schema::Schema;

pub(crate) const MAIN: &str = "main";
/// In a commit, this id stands for the schema that was added last.
pub(crate) const LAST_ADDED_SCHEMA: i32 = -1;

pub(crate) type Properties = BTreeMap<String, String>;

#[derive(Debug, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) struct Metadata {
    pub(crate) table_uuid: String,
    pub(crate) location: String,
    pub(crate) last_sequence_number: i64,
    pub(crate) last_updated_ms: i64,
    pub(crate) last_column_id: i32,
    format_version: i32,
    current_schema_id: i32,
    pub(crate) schemas: Vec<Schema>,
    pub(crate) default_spec_id: i32,
    pub(crate) partition_specs: Vec<Spec>,
    #[serde(default)]
    pub(crate) properties: Properties,
    current_snapshot_id: Option<i64>,
    #[serde(default)]
    pub(crate) snapshots: Vec<Snapshot>,
    #[serde(default)]
    pub(crate) refs: BTreeMap<String, Reference>,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) struct Snapshot {
    pub(crate) snapshot_id: i64,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) parent_snapshot_id: Option<i64>,
    #[serde(default)]
    pub(crate) sequence_number: i64,
    pub(crate) timestamp_ms: i64,
    pub(crate) manifest_list: String,
    /// A table has thousands of snapshots, and only the latest summary is read.
    pub(crate) summary: Option<Box<RawValue>>,
    pub(crate) schema_id: Option<i32>,
}

/// A branch or a tag.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) struct Reference {
    pub(crate) snapshot_id: i64,
    #[serde(rename = "type")]
    pub(crate) kind: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) min_snapshots_to_keep: Option<i64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) max_snapshot_age_ms: Option<i64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) max_ref_age_ms: Option<i64>,
}

impl Metadata {
    pub(crate) fn parse(json: &str) -> Result<Self, Error> {
        #[derive(Deserialize)]
        struct Version {
            #[serde(rename = "format-version")]
            number: i32,
        }

        let parsed = serde_json::from_str::<Self>(json);
        // Metadata of another version may not parse, and its version is then the better message. If not even that can
        // be read, 2 lets the parser's error through.
        let version = match &parsed {
            Ok(metadata) => metadata.format_version,
            Err(_) => serde_json::from_str(json).map_or(2, |version: Version| version.number),
        };

        match parsed {
            _ if version != 2 => Err(Error::halt(format!(
                "the table has version {version} of Iceberg's format, and only version 2 can be written"
            ))),
            Ok(metadata)
                if metadata
                    .schemas
                    .iter()
                    .any(|schema| schema.schema_id == metadata.current_schema_id) =>
            {
                Ok(metadata)
            }
            Ok(_) => Err(Error::new("the table's metadata lacks its current schema")),
            Err(error) => Err(Error::new(format!(
                "the table's metadata cannot be read: {error}"
            ))),
        }
    }

    pub(crate) fn schema(&self) -> &Schema {
        self.schemas
            .iter()
            .find(|schema| schema.schema_id == self.current_schema_id)
            .expect("`parse` has checked it")
    }

    pub(crate) fn next_schema_id(&self) -> i32 {
        self.schemas
            .iter()
            .map(|schema| schema.schema_id)
            .max()
            .unwrap_or(0)
            .saturating_add(1)
    }

    /// Returns the id that a schema has or would get in this table. A catalog does not add a schema that it has.
    pub(crate) fn id_of(&self, schema: &Schema) -> i32 {
        let key = |schema: &Schema| BTreeSet::from_iter(schema.identifier_field_ids.clone());
        let mut known = [self.schema()].into_iter().chain(&self.schemas);
        known
            .find(|known| known.fields == schema.fields && key(known) == key(schema))
            .map_or_else(|| self.next_schema_id(), |known| known.schema_id)
    }

    /// Makes a schema current in memory only, so that files can be written for the commit that sets it.
    pub(crate) fn assume_schema(&mut self, schema: &Schema) {
        self.schemas.insert(0, schema.clone());
        self.current_schema_id = schema.schema_id;
    }

    pub(crate) fn partitioner(&self, spec_id: i32) -> Result<Partitioner, Error> {
        let spec = self
            .partition_specs
            .iter()
            .find(|spec| spec.spec_id == spec_id);
        let spec =
            spec.ok_or_else(|| Error::new(format!("the table has no partition spec {spec_id}")))?;
        Partitioner::new(
            spec,
            [self.schema()].into_iter().chain(self.schemas.iter().rev()),
        )
    }

    /// Returns the names of the fields of all partition specs.
    pub(crate) fn partition_names(&self) -> Vec<String> {
        self.partition_specs
            .iter()
            .flat_map(|spec| &spec.fields)
            .map(|field| field.name.clone())
            .collect()
    }

    pub(crate) fn current(&self) -> Option<&Snapshot> {
        self.snapshots
            .iter()
            .rfind(|snapshot| Some(snapshot.snapshot_id) == self.current_snapshot_id)
    }

    /// Returns a snapshot and those of its ancestors that have not expired, the newest first.
    pub(crate) fn ancestry(&self, id: Option<i64>) -> Vec<&Snapshot> {
        // Each snapshot is taken once, so a damaged table cannot cause an endless loop.
        let mut by_id: HashMap<_, _> = self
            .snapshots
            .iter()
            .map(|snapshot| (snapshot.snapshot_id, snapshot))
            .collect();
        let first = id.and_then(|id| by_id.remove(&id));
        std::iter::successors(first, |child| by_id.remove(&child.parent_snapshot_id?)).collect()
    }

    /// Parses a property. One that does not parse is an error.
    pub(crate) fn property<T: std::str::FromStr>(&self, name: &str) -> Result<Option<T>, Error> {
        let invalid = |text| {
            Error::new(format!(
                "the table's property {name} has the invalid value {text}"
            ))
        };
        let parse = |text: &String| {
            text.trim()
                .to_lowercase()
                .parse()
                .map_err(|_| invalid(text.clone()))
        };
        self.properties.get(name).map(parse).transpose()
    }

    /// Returns the folder for new `data` or `metadata` files.
    pub(crate) fn folder(&self, kind: &str) -> String {
        match self.properties.get(&format!("write.{kind}.path")) {
            Some(path) => path.trim_end_matches('/').to_owned(),
            None => format!("{}/{kind}", self.location.trim_end_matches('/')),
        }
    }
}

impl Snapshot {
    pub(crate) fn summary(&self) -> Properties {
        self.summary
            .as_ref()
            .and_then(|json| serde_json::from_str(json.get()).ok())
            .unwrap_or_default()
    }
}

/// A commit fails unless its requirements hold.
#[derive(Debug, Serialize)]
#[serde(tag = "type", rename_all_fields = "kebab-case")]
pub(crate) enum Requirement {
    #[serde(rename = "assert-table-uuid")]
    Table { uuid: String },
    #[serde(rename = "assert-ref-snapshot-id")]
    Reference {
        r#ref: String,
        snapshot_id: Option<i64>,
    },
    #[serde(rename = "assert-current-schema-id")]
    Schema { current_schema_id: i32 },
    #[serde(rename = "assert-last-assigned-field-id")]
    LastField { last_assigned_field_id: i32 },
}

#[derive(Debug, Serialize)]
#[serde(
    tag = "action",
    rename_all = "kebab-case",
    rename_all_fields = "kebab-case"
)]
pub(crate) enum Update {
    AddSchema {
        schema: Schema,
        last_column_id: i32,
    },
    SetCurrentSchema {
        schema_id: i32,
    },
    AddSnapshot {
        snapshot: Snapshot,
    },
    SetSnapshotRef {
        ref_name: String,
        #[serde(flatten)]
        reference: Reference,
    },
    RemoveSnapshotRef {
        ref_name: String,
    },
    RemoveSchemas {
        schema_ids: Vec<i32>,
    },
    RemoveSnapshots {
        snapshot_ids: Vec<i64>,
    },
    SetProperties {
        updates: Properties,
    },
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) struct NewTable {
    pub(crate) schema: Schema,
    pub(crate) partition_spec: Spec,
    /// `None` leaves the location of the files to the catalog.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) location: Option<String>,
    pub(crate) properties: Properties,
}
