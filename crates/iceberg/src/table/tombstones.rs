//! The keys that were deleted lately, with their stamps. Without them, an older record that is read later from another
//! partition would bring a deleted key back.
//!
//! They are Parquet files beside the manifests, which no reader opens. A property lists them, and the commit that
//! deletes the rows sets it. The upkeep removes files that are no longer listed as orphans.

use std::ops::Range;

use bytes::Bytes;
use klamm_connect_api::Error;
use serde::{Deserialize, Serialize};

use super::Table;
use super::output::Output;
use super::snapshot::Draft;
use super::upsert::slice;
use crate::data::read::{self, Visit};
use crate::data::write::{FileWriter, Layout};
use crate::format::manifest::DataFile;
use crate::limits::{TOMBSTONE_AGE, TOMBSTONE_FILE_ROWS};

const PROPERTY: &str = "klamm.tombstones";

#[derive(Serialize, Deserialize)]
pub(crate) struct Tombstones {
    pub(crate) path: String,
    rows: u64,
    bytes: u64,
}

/// Returns the files that are younger than [`TOMBSTONE_AGE`], the oldest first.
pub(crate) fn listed(table: &Table) -> Result<Vec<Tombstones>, Error> {
    let json = table
        .metadata
        .properties
        .get(PROPERTY)
        .map_or("[]", String::as_str);
    let mut files: Vec<Tombstones> = serde_json::from_str(json)
        .map_err(|_| Error::halt(format!("the table's property {PROPERTY} is damaged")))?;
    let oldest_ms = crate::now_ms() - TOMBSTONE_AGE.as_millis() as i64;
    files.retain(|file| {
        table
            .written_ms(&file.path)
            .is_some_and(|ms| ms >= oldest_ms)
    });
    Ok(files)
}

/// Adds the keys in these ranges of `bytes` to a commit.
pub(super) fn add(
    table: &Table,
    draft: &mut Draft,
    bytes: &Bytes,
    keys: &[Range<u32>],
) -> Result<(), Error> {
    if keys.is_empty() {
        return Ok(());
    }

    let mut files = listed(table)?;
    let layout = Layout::of_keys(&table.metadata, &table.target.scratch)?;
    let mut writer = FileWriter::new(&layout)?;
    let mut rows = keys.len() as u64;
    for place in keys {
        writer.add(bytes, slice(bytes, place))?;
    }

    // Each file is more than twice as long as the next, so the list stays short and a key is copied only a few times.
    while let Some(last) =
        files.pop_if(|last| last.rows <= 2 * rows && last.rows + rows <= TOMBSTONE_FILE_ROWS)
    {
        last.scan(table, &mut |_, memory, row| writer.add(memory, row))?;
        rows += last.rows;
    }

    let written = writer.finish()?;
    let mut output = Output::new(table);
    let rows = written.file.rows;
    let bytes = written.file.bytes;
    let path = table.new_url("metadata", "parquet");
    output.upload(&path, written.content)?;
    output.finish()?;

    // The commit fails if the file is so old by then that it may have been removed as an orphan.
    draft.note_age(table, &path);
    files.push(Tombstones { path, rows, bytes });
    draft
        .properties
        .insert(PROPERTY.to_owned(), serde_json::json!(files).to_string());
    Ok(())
}

/// Makes a commit forget all deleted keys.
pub(super) fn clear(draft: &mut Draft) {
    draft
        .properties
        .insert(PROPERTY.to_owned(), "[]".to_owned());
}

impl Tombstones {
    /// A missing file has no rows: another engine's removal of orphans does not know the property.
    pub(super) fn scan(&self, table: &Table, visit: Visit<'_>) -> Result<(), Error> {
        let path = self.path.clone();
        let format = "PARQUET".to_owned();
        let file = DataFile {
            path,
            format,
            rows: self.rows,
            bytes: self.bytes,
            ..DataFile::default()
        };
        match read::scan(&table.files, &file, None, visit) {
            Err(_) if !table.files.exists(&self.path)? => {
                tracing::warn!(
                    "the tombstone file {} is gone, so an older record may bring back a deleted key",
                    self.path
                );
                Ok(())
            }
            scanned => scanned,
        }
    }
}
