//! A catalog in a local folder, with the layout of Hadoop's: `NAMESPACE/TABLE/metadata/vN.metadata.json`.
//!
//! `version-hint.text` beside these files names the current one. A commit replaces it last, and holds the lock of
//! the file `lock` from its first read on.
//!
//! A table that another replaces is noted in the file `replaced` first, and gets its new name from there. So a kill
//! between the two steps does not lose it.

use std::fs::{self, File};
use std::io::{self, Write};
use std::path::{Path, PathBuf};

use klamm_connect_api::{Context, Error};
use serde_json::{Value, json};

use super::{Catalog, DropOutcome, LoadedTable, TableName};
use crate::files::Access;
use crate::format::metadata::{LAST_ADDED_SCHEMA, MAIN, Metadata, NewTable, Requirement, Update};
use crate::limits::OLD_VERSIONS;

const HINT: &str = "version-hint.text";
const REPLACED: &str = "replaced";

pub(super) struct Folder(pub(super) PathBuf);

/// A table's current metadata.
pub(super) struct Version {
    number: u64,
    pub(super) path: PathBuf,
    pub(super) json: String,
}

impl Folder {
    pub(super) fn new(path: &Path) -> Result<Self, Error> {
        let is_plain = |part| part != std::path::Component::ParentDir;
        if path.is_absolute() && path.components().all(is_plain) {
            Ok(Self(path.components().collect()))
        } else {
            Err(Error::config(
                "iceberg.catalog.warehouse must be an absolute path without ..",
            ))
        }
    }

    fn metadata_folder(&self, name: &TableName) -> PathBuf {
        self.0
            .join(name.namespace.join("."))
            .join(&name.name)
            .join("metadata")
    }

    /// A missing warehouse is an error: it is more likely a volume that is not mounted than a dropped table.
    pub(super) fn current(&self, name: &TableName) -> io::Result<Option<Version>> {
        let folder = self.metadata_folder(name);
        let hint = match fs::read_to_string(folder.join(HINT)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound && self.0.is_dir() => {
                return Ok(None);
            }
            hint => hint?,
        };

        let number = hint
            .trim()
            .parse()
            .map_err(|_| io::Error::other(format!("{HINT} does not contain a number")))?;
        let path = version_path(&folder, number);
        Ok(Some(Version {
            number,
            json: fs::read_to_string(&path)?,
            path,
        }))
    }

    /// Passes the current metadata to `change` and stores the result, unless that is `None`.
    fn store(
        &self,
        name: &TableName,
        change: impl FnOnce(Option<Value>) -> Option<Value>,
    ) -> io::Result<Option<String>> {
        let folder = self.metadata_folder(name);
        let lock = File::create(folder.join("lock"))?;
        lock.lock()?;

        let current = self.current(name)?;
        let number = current.as_ref().map_or(1, |version| version.number + 1);
        let Some(metadata) = change(
            current
                .map(|version| serde_json::from_str(&version.json))
                .transpose()?,
        ) else {
            return Ok(None);
        };

        let json = metadata.to_string();
        write_durably(&version_path(&folder, number), &json)?;
        write_durably(&folder.join(HINT), &number.to_string())?;
        // A failure is harmless: an old version only takes disk space.
        let _ = fs::remove_file(version_path(
            &folder,
            number.saturating_sub(OLD_VERSIONS + 1),
        ));
        Ok(Some(json))
    }

    /// Creates the folder of a table's metadata so that it survives a power cut.
    fn make_folder(&self, name: &TableName) -> io::Result<PathBuf> {
        let folder = self.metadata_folder(name);
        fs::create_dir_all(&folder)?;
        // The table's folder, the namespace's and the warehouse each may have a new entry.
        for parent in folder.ancestors().skip(1).take(3) {
            File::open(parent)?.sync_all()?;
        }
        Ok(folder)
    }

    /// Removes a table's name and its versions. The manifests beside them may be those of a renamed table.
    fn forget(&self, name: &TableName) -> io::Result<()> {
        let folder = self.metadata_folder(name);
        let lock = File::create(folder.join("lock"))?;
        lock.lock()?;
        fs::remove_file(folder.join(HINT))?;
        File::open(&folder)?.sync_all()?;

        for entry in fs::read_dir(&folder)? {
            let path = entry?.path();
            if path.ends_with("lock") || path.to_string_lossy().ends_with(".metadata.json") {
                fs::remove_file(path)?;
            }
        }
        remove_empty(folder.parent().unwrap_or(&folder));
        Ok(())
    }

    /// Does the renames of [`Catalog::replace`]. No two names ever refer to the same table, since
    /// dropping one would remove the files of the other. Readers see the old table or the new one.
    fn swap(&self, name: &TableName, successor: &TableName, kept: &TableName) -> io::Result<()> {
        let missing = || io::Error::other(format!("there is no table {successor}"));
        let new: Value = serde_json::from_str(&self.current(successor)?.ok_or_else(missing)?.json)?;
        if self.current(kept)?.is_some() {
            return Err(io::Error::other(format!("the table {kept} already exists")));
        }

        let folder = self.make_folder(name)?;
        self.keep_replaced(name)?;
        self.forget(successor)?;

        // The note is written under the lock, so that it has the old table's last commit.
        let mut noted = Ok(());
        self.store(name, |current| {
            if let Some(old) = current {
                let note = json!({ "name": kept.to_string(), "metadata": old });
                noted = write_durably(&folder.join(REPLACED), &note.to_string());
            }
            noted.is_ok().then_some(new)
        })?;
        noted?;

        self.keep_replaced(name)
    }

    /// Gives the table that was replaced under this name its new name, if that is still to be done.
    fn keep_replaced(&self, name: &TableName) -> io::Result<()> {
        let folder = self.metadata_folder(name);
        let path = folder.join(REPLACED);
        // Nearly always there is no note, and a reader may lack the right to take the lock.
        if !path.exists() {
            return Ok(());
        }

        let lock = File::create(folder.join("lock"))?;
        lock.lock()?;
        let mut note: Value = match fs::read_to_string(&path) {
            // Another process held the lock, and has done the work.
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
            text => serde_json::from_str(&text?)?,
        };
        let old = note["metadata"].take();
        let kept = note["name"]
            .as_str()
            .and_then(|kept| TableName::parse(kept).ok())
            .ok_or_else(|| io::Error::other(format!("{} names no table", path.display())))?;

        // A swap that ended before its commit has left the old table where it was.
        let current: Option<Value> = self
            .current(name)?
            .map(|version| serde_json::from_str(&version.json))
            .transpose()?;
        if current.is_some_and(|current| current["table-uuid"] != old["table-uuid"]) {
            self.make_folder(&kept)?;
            // An earlier attempt may have stored the table, and been killed before it removed the note.
            self.store(&kept, |stored| stored.is_none().then_some(old))?;
        }

        fs::remove_file(&path)?;
        File::open(&folder)?.sync_all()
    }

    fn failed(&self) -> String {
        format!("could not use the warehouse {}", self.0.display())
    }
}

impl Catalog for Folder {
    fn load(&self, name: &TableName) -> Result<Option<LoadedTable>, Error> {
        self.keep_replaced(name).retriable(self.failed())?;
        let current = self.current(name).retriable(self.failed())?;
        current
            .map(|version| {
                Ok(LoadedTable {
                    metadata: Metadata::parse(&version.json)?,
                    access: Access::default(),
                })
            })
            .transpose()
    }

    fn create(&self, name: &TableName, table: &NewTable) -> Result<(), Error> {
        let folder = self.make_folder(name).retriable(self.failed())?;
        let beside = || format!("file://{}", folder.parent().unwrap_or(&folder).display());
        let location = table.location.clone().unwrap_or_else(beside);
        let first =
            |current: Option<Value>| current.is_none().then(|| first_metadata(&location, table));
        self.store(name, first).map(drop).retriable(self.failed())
    }

    fn commit(
        &self,
        name: &TableName,
        requirements: &[Requirement],
        updates: &[Update],
    ) -> Result<Option<Metadata>, Error> {
        let committed = self.store(name, |current| {
            let mut metadata =
                current.filter(|stored| requirements.iter().all(|one| holds(one, stored)))?;
            metadata["last-updated-ms"] =
                json!(crate::now_ms().max(metadata["last-updated-ms"].as_i64()?));
            for update in updates {
                apply(update, &mut metadata)?;
            }
            Some(metadata)
        });

        committed
            .retriable(self.failed())?
            .map(|json| Metadata::parse(&json))
            .transpose()
    }

    fn remove(&self, name: &TableName, _: bool) -> Result<DropOutcome, Error> {
        self.forget(name)
            .map(|()| DropOutcome::WithoutFiles)
            .context(self.failed())
    }

    fn tidy(&self, location: &str) {
        if let Some(folder) = location.strip_prefix("file://") {
            remove_empty(Path::new(folder));
        }
    }

    fn replace(
        &self,
        name: &TableName,
        successor: &TableName,
        kept: &TableName,
    ) -> Result<(), Error> {
        self.swap(name, successor, kept).context(self.failed())
    }
}

/// Removes a table's folders, unless they have files.
fn remove_empty(table: &Path) {
    for folder in [table.join("data"), table.join("metadata"), table.to_owned()] {
        let _ = fs::remove_dir(folder);
    }
}

fn version_path(folder: &Path, number: u64) -> PathBuf {
    folder.join(format!("v{number}.metadata.json"))
}

fn write_durably(path: &Path, text: &str) -> io::Result<()> {
    let draft = path.with_file_name("draft");
    let mut file = File::create(&draft)?;
    file.write_all(text.as_bytes())?;
    file.sync_all()?;
    fs::rename(draft, path)?;
    File::open(path.parent().unwrap_or(path))?.sync_all()
}

fn first_metadata(location: &str, table: &NewTable) -> Value {
    let hex = format!("{:016x}{:016x}", crate::random(), crate::random());
    let mut properties = table.properties.clone();
    properties.remove("format-version");
    json!({
        "format-version": 2,
        "table-uuid": format!("{}-{}-4{}-8{}-{}", &hex[..8], &hex[8..12], &hex[13..16], &hex[17..20], &hex[20..]),
        "location": location,
        "last-sequence-number": 0,
        "last-updated-ms": crate::now_ms(),
        "last-column-id": table.schema.all_fields().iter().map(|field| field.id).max(),
        "current-schema-id": 0,
        "schemas": [table.schema],
        "default-spec-id": 0,
        "partition-specs": [table.partition_spec],
        "last-partition-id": 999 + table.partition_spec.fields.len(),
        "default-sort-order-id": 0,
        "sort-orders": [{ "order-id": 0, "fields": [] }],
        "properties": properties,
        "current-snapshot-id": -1,
        "refs": {},
        "snapshots": [],
        "snapshot-log": [],
        "metadata-log": [],
    })
}

fn holds(requirement: &Requirement, metadata: &Value) -> bool {
    match requirement {
        Requirement::Table { uuid } => metadata["table-uuid"] == *uuid,
        Requirement::Reference { r#ref, snapshot_id } => {
            metadata["refs"][r#ref]["snapshot-id"].as_i64() == *snapshot_id
        }
        Requirement::Schema { current_schema_id } => {
            metadata["current-schema-id"] == *current_schema_id
        }
        Requirement::LastField {
            last_assigned_field_id,
        } => metadata["last-column-id"] == *last_assigned_field_id,
    }
}

/// Changes the metadata as a REST catalog would. `None` if it lacks a list or a map that the update needs.
fn apply(update: &Update, metadata: &mut Value) -> Option<()> {
    match update {
        Update::AddSchema {
            schema,
            last_column_id,
        } => {
            metadata["schemas"].as_array_mut()?.push(json!(schema));
            metadata["last-column-id"] = json!(last_column_id);
        }
        Update::SetCurrentSchema { schema_id } => {
            let mut schemas = metadata["schemas"].as_array()?.iter();
            let schema = schemas.rfind(|schema| {
                *schema_id == LAST_ADDED_SCHEMA || schema["schema-id"] == *schema_id
            })?;
            metadata["current-schema-id"] = schema["schema-id"].clone();
        }
        Update::AddSnapshot { snapshot } => {
            metadata["snapshots"].as_array_mut()?.push(json!(snapshot));
            metadata["last-sequence-number"] = json!(snapshot.sequence_number);
        }
        Update::SetSnapshotRef {
            ref_name,
            reference,
        } => {
            metadata["refs"][ref_name] = json!(reference);
            if ref_name == MAIN {
                let entry = json!({ "timestamp-ms": metadata["last-updated-ms"], "snapshot-id": reference.snapshot_id });
                metadata["snapshot-log"].as_array_mut()?.push(entry);
                metadata["current-snapshot-id"] = json!(reference.snapshot_id);
            }
        }
        Update::RemoveSnapshotRef { ref_name } => {
            metadata["refs"].as_object_mut()?.remove(ref_name);
        }
        Update::RemoveSchemas { schema_ids } => {
            let stays = |schema: &Value| schema_ids.iter().all(|id| schema["schema-id"] != *id);
            metadata["schemas"].as_array_mut()?.retain(stays);
        }
        Update::RemoveSnapshots { snapshot_ids } => {
            let stays = |snapshot: &Value| {
                snapshot["snapshot-id"]
                    .as_i64()
                    .is_none_or(|id| !snapshot_ids.contains(&id))
            };
            metadata["snapshots"].as_array_mut()?.retain(stays);
            metadata["snapshot-log"].as_array_mut()?.retain(stays);
        }
        Update::SetProperties { updates } => {
            for (name, value) in updates {
                metadata["properties"][name] = json!(value);
            }
        }
    }
    Some(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn table(name: &str) -> TableName {
        TableName::split(&format!("default.{name}"))
    }

    /// Returns a warehouse with the tables `orders` and `next`.
    fn warehouse(root: &Path) -> Folder {
        let folder = Folder::new(root).unwrap();
        let empty = NewTable {
            schema: Default::default(),
            partition_spec: Default::default(),
            location: None,
            properties: Default::default(),
        };
        for name in ["orders", "next"] {
            let location = format!("file:///{name}");
            let mut metadata = first_metadata(&location, &empty);
            metadata["table-uuid"] = json!(name);
            metadata["last-column-id"] = json!(0);

            folder.make_folder(&table(name)).unwrap();
            folder.store(&table(name), |_| Some(metadata)).unwrap();
        }
        folder
    }

    /// Returns the name under which a table was created.
    fn origin(folder: &Folder, name: &str) -> Option<String> {
        let loaded = folder.load(&table(name)).unwrap();
        loaded.map(|loaded| loaded.metadata.table_uuid)
    }

    /// Swaps while a folder is in the way of one file, which ends the swap there as a kill would.
    fn swap_until(folder: &Folder, name: &str, file: &str) {
        let obstacle = folder.metadata_folder(&table(name)).join(file);
        fs::create_dir_all(&obstacle).unwrap();
        let swapped = folder.swap(&table("orders"), &table("next"), &table("kept"));
        assert!(swapped.is_err());
        fs::remove_dir(obstacle).unwrap();
    }

    #[test]
    fn the_old_table_is_kept_if_a_swap_ends_after_its_commit() {
        let root = tempfile::tempdir().unwrap();
        let folder = warehouse(root.path());
        swap_until(&folder, "kept", "v1.metadata.json");

        assert_eq!(origin(&folder, "orders").as_deref(), Some("next"));
        assert_eq!(origin(&folder, "kept").as_deref(), Some("orders"));
    }

    #[test]
    fn the_old_table_gets_no_second_name_if_a_swap_ends_before_its_commit() {
        let root = tempfile::tempdir().unwrap();
        let folder = warehouse(root.path());
        swap_until(&folder, "orders", "v2.metadata.json");

        assert_eq!(origin(&folder, "orders").as_deref(), Some("orders"));
        assert_eq!(origin(&folder, "kept"), None);
    }
}
