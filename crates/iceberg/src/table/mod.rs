//! A table as one topic's writer sees it.
//!
//! Each snapshot is committed only on the snapshot that it was prepared from. So all that a writer has checked in
//! that one, such as the offsets and the deleted rows, still holds when its commit takes effect.

mod index;
pub(crate) mod mark;
pub(crate) mod output;
pub(crate) mod refusals;
mod replacement;
pub(crate) mod snapshot;
pub(crate) mod stamp;
pub(crate) mod tombstones;
mod upsert;
pub(crate) mod view;
pub(crate) mod writer;

use std::path::PathBuf;
use std::sync::Arc;

use klamm_config::RemoteConfig;
use klamm_connect_api::{Context, Error};

use self::mark::Mark;
use crate::catalog::{Catalog, LoadedTable, TableName};
use crate::files::Files;
use crate::format::manifest::{self, Entry, Status};
use crate::format::manifest_list::{self, Manifest};
use crate::format::metadata::{LAST_ADDED_SCHEMA, Metadata, Requirement, Snapshot, Update};
use crate::format::schema::Schema;
use crate::records::names::{MAPPING, Names};
use crate::records::shape::Shape;
use crate::waiter::Waiter;

/// A topic, its table, and the means to reach the table.
#[derive(Clone)]
pub(crate) struct Target {
    pub(crate) topic: String,
    pub(crate) name: TableName,
    pub(crate) catalog: Arc<dyn Catalog>,
    pub(crate) remote: RemoteConfig,
    pub(crate) waiter: Waiter,
    /// The folder for temporary files.
    pub(crate) scratch: PathBuf,
}

pub(crate) struct Table {
    pub(crate) target: Target,
    pub(crate) metadata: Metadata,
    pub(crate) files: Files,
    /// The path of the manifest list that was read or written last, and its content.
    list: (String, Arc<[Manifest]>),
}

impl Target {
    /// Loads the table as it is. `None` if it does not exist.
    pub(crate) fn open_unchecked(&self) -> Result<Option<Table>, Error> {
        Ok(self
            .catalog
            .load(&self.name)?
            .map(|LoadedTable { metadata, access }| {
                let mut files = Files::new(self.waiter.clone(), self.remote.clone());
                files.set_access(access);
                Table {
                    target: self.clone(),
                    metadata,
                    files,
                    list: Default::default(),
                }
            }))
    }

    /// Brings `table` up to date, or opens it. Fails if it has lost records of the topic.
    pub(crate) fn reload<'t>(
        &self,
        table: &'t mut Option<Table>,
    ) -> Result<Option<&'t mut Table>, Error> {
        match table {
            Some(table) => table.refresh()?,
            None => *table = self.open_unchecked()?,
        }
        table
            .as_mut()
            .map(|table| table.mark().map(|_| table))
            .transpose()
    }

    pub(crate) fn gone(&self) -> Error {
        Error::halt(format!(
            "the table {} was dropped or replaced, or never had the records that the connector has consumed. To fill \
             it from the start of {}, stop the connector and reset its offsets",
            self.name, self.topic
        ))
    }
}

impl Table {
    pub(crate) fn refresh(&mut self) -> Result<(), Error> {
        let loaded = self.target.catalog.load(&self.target.name)?;
        let loaded = loaded.filter(|loaded| loaded.metadata.table_uuid == self.metadata.table_uuid);
        let LoadedTable { metadata, access } = loaded.ok_or_else(|| self.target.gone())?;
        self.metadata = metadata;
        self.files.set_access(access);
        Ok(())
    }

    /// Returns the topic's offsets. Fails if the table no longer has the records before them.
    pub(crate) fn mark(&self) -> Result<Mark, Error> {
        Mark::checked(&self.metadata, &self.target)
    }

    /// Returns false if the requirements do not hold.
    pub(crate) fn update(
        &mut self,
        mut requirements: Vec<Requirement>,
        updates: &[Update],
    ) -> Result<bool, Error> {
        requirements.push(Requirement::Table {
            uuid: self.metadata.table_uuid.clone(),
        });
        let committed = self
            .target
            .catalog
            .commit(&self.target.name, &requirements, updates)?;
        let Some(metadata) = committed else {
            return Ok(false);
        };
        self.metadata = metadata;
        Ok(true)
    }

    /// Sets the schema, its name mapping, and the marks that tie its columns to those of a source database. Returns
    /// false if another writer has changed the schema first.
    pub(crate) fn set_shape(&mut self, shape: Shape) -> Result<bool, Error> {
        let Shape {
            schema,
            names,
            marks,
            ..
        } = shape;
        let (requirements, mut updates) = self.schema_change(&schema);

        // The schema goes before the properties that name its columns.
        updates.push(set_mapping(&schema, &names));
        if let Some(marks) = marks.filter(|marks| !marks.is_empty()) {
            updates.push(Update::SetProperties {
                updates: [marks.property()].into(),
            });
        }
        self.update(requirements, &updates)
    }

    /// Returns the requirements and the updates of a commit that makes this schema the current one.
    fn schema_change(&self, schema: &Schema) -> (Vec<Requirement>, Vec<Update>) {
        let current_schema_id = self.metadata.schema().schema_id;
        let last_id = self.metadata.last_column_id;
        let requirements = vec![
            Requirement::Schema { current_schema_id },
            Requirement::LastField {
                last_assigned_field_id: last_id,
            },
        ];

        let schema_id = self.metadata.id_of(schema);
        let updates = if schema_id == current_schema_id {
            Vec::new()
        } else if schema_id != self.metadata.next_schema_id() {
            vec![Update::SetCurrentSchema { schema_id }]
        } else {
            // The last id never falls, so that the id of a dropped column is not used again.
            let ids = schema.all_fields().into_iter().map(|field| field.id);
            vec![
                Update::AddSchema {
                    schema: Schema {
                        schema_id,
                        ..schema.clone()
                    },
                    last_column_id: ids.fold(last_id, i32::max),
                },
                Update::SetCurrentSchema {
                    schema_id: LAST_ADDED_SCHEMA,
                },
            ]
        };
        (requirements, updates)
    }

    /// Returns the manifests of the current snapshot.
    pub(crate) fn manifests(&mut self) -> Result<Arc<[Manifest]>, Error> {
        let Some(current) = self.metadata.current() else {
            return Ok(Arc::default());
        };
        if self.list.0 != current.manifest_list {
            self.list = (
                current.manifest_list.clone(),
                self.manifests_of(current)?.into(),
            );
        }
        Ok(Arc::clone(&self.list.1))
    }

    pub(crate) fn manifests_of(&self, snapshot: &Snapshot) -> Result<Vec<Manifest>, Error> {
        let path = &snapshot.manifest_list;
        manifest_list::decode(&self.files.read(path)?).context(format!("could not read {path}"))
    }

    /// Returns the entries of the files that are part of the manifest's snapshots.
    pub(crate) fn live_entries(&self, manifest: &Manifest) -> Result<Vec<Entry>, Error> {
        let entries = manifest::decode(&self.files.read(&manifest.path)?, manifest);
        let mut entries = entries.context(format!("could not read {}", manifest.path))?;
        entries.retain(|entry| entry.status != Status::Deleted);
        Ok(entries)
    }

    /// Returns a URL in the folder for `data` or `metadata`. Its name has the table's id and the
    /// time, by which the removal of orphans recognizes it.
    pub(crate) fn new_url(&self, kind: &str, extension: &str) -> String {
        let folder = self.metadata.folder(kind);
        let uuid = &self.metadata.table_uuid;
        format!(
            "{folder}/{:016x}-{}-{uuid}.{extension}",
            crate::random(),
            crate::now_ms()
        )
    }

    /// Returns the time in a name from [`Table::new_url`]. `None` for the files of other writers and tables.
    pub(crate) fn written_ms(&self, url: &str) -> Option<i64> {
        let (_, rest) = file_name(url).split_once('-')?;
        let (ms, rest) = rest.split_once('-')?;
        rest.strip_prefix(&self.metadata.table_uuid)
            .filter(|extension| [".parquet", ".avro"].contains(extension))?;
        ms.parse().ok()
    }
}

pub(crate) fn set_mapping(schema: &Schema, names: &Names) -> Update {
    Update::SetProperties {
        updates: [(MAPPING.to_owned(), names.mapping(schema))].into(),
    }
}

pub(crate) fn file_name(url: &str) -> &str {
    url.rsplit('/').next().unwrap_or(url)
}
