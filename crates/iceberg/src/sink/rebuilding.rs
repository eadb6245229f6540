//! Rebuilds a table of a database copy while its readers keep the old rows.
//!
//! The records go to a shadow table, which is written like any other. Once that is complete, one commit gives its
//! content to the served table, which so keeps its UUID, its properties and its grants.
//!
//! The two tables alone say how far a rebuild has come. The shadow table is in use while it is ahead of the served
//! one. Any other is from before a crash or a finished rebuild, and is dropped.

use std::sync::Arc;

use klamm_columns::copy::Destination;
use klamm_connect_api::Error;
use tokio::sync::Semaphore;
use twox_hash::XxHash3_64;

use super::copying::key_of;
use super::feed::{Feed, JobOutcome};
use super::settings::Settings;
use crate::catalog::TableName;
use crate::format::metadata::Update;
use crate::limits::REPLACEMENTS_MAX;
use crate::table::mark::Mark;
use crate::table::writer::{COPY_MARK, Columns, Writer};
use crate::table::{Table, Target};
use crate::upkeep::removal;
use crate::waiter::Job;

/// The shadow table's property with the offset after the record that says that the topic is complete. This is a stored
/// format.
const COMPLETE_AT: &str = "klamm.copy.complete-at";

static REPLACEMENT_TURNS: Semaphore = Semaphore::const_new(REPLACEMENTS_MAX);

/// A rebuild in progress.
pub(super) struct Rebuild {
    pub(super) shadow: Target,
    /// The shadow table is complete once it has the records before this offset. `None` until the source has sent all
    /// rows.
    end_offset: Option<i64>,
}

impl Rebuild {
    pub(super) fn new(served: &Target) -> Self {
        let hash = XxHash3_64::oneshot(served.topic.as_bytes());
        // Some catalogs reject a name that starts with an underscore.
        let name = TableName {
            namespace: served.name.namespace.clone(),
            name: format!("klamm_copy_new_{hash:016x}"),
        };
        Self {
            shadow: Target {
                name,
                ..served.clone()
            },
            end_offset: None,
        }
    }

    /// Returns the rebuild that the served table needs or has begun, and points the writer at the table that gets the
    /// records. Fails if a table is not the copy's.
    pub(super) fn recover(
        copy: &Destination,
        served: &Target,
        writer: &mut Writer,
    ) -> Result<Option<Self>, Error> {
        let mut rebuild = Self::new(served);
        let table = served.open_unchecked()?;
        let mut is_needed = match &table {
            Some(table) => !is_of_run(copy, table)?,
            None => false,
        };

        let mut is_removed = false;
        if let Some(shadow) = rebuild.shadow.open_unchecked()? {
            if is_ahead(copy, &shadow, table.as_ref())? {
                rebuild.end_offset = shadow.metadata.property(COMPLETE_AT)?;
                is_needed = true;
            } else {
                removal::remove(&rebuild.shadow)?;
                is_removed = true;
            }
        }

        let written = if is_needed { &rebuild.shadow } else { served };
        if is_removed || writer.target.name != written.name {
            *writer = Writer::new(written.clone(), /* is_upsert */ true);
        }
        Ok(is_needed.then_some(rebuild))
    }
}

impl Feed {
    /// Stores in the shadow table, if there is one, that the source has sent all rows before this offset.
    pub(super) async fn note_completion(&mut self, offset: i64) -> Result<(), Error> {
        let (Some(rebuild), Some(rows)) = (&mut self.rebuild, &self.rows) else {
            return Ok(());
        };
        let (Some(columns), None) = (rows.columns.clone(), rebuild.end_offset) else {
            return Ok(());
        };

        let shadow = rebuild.shadow.clone();
        let storing = move || {
            let mut table = open(&shadow)?;
            let updates = [(COMPLETE_AT.to_owned(), offset.to_string())].into();
            let is_stored = table.metadata.table_uuid == columns.table_uuid
                && table.update(Vec::new(), &[Update::SetProperties { updates }])?;
            if is_stored {
                Ok(())
            } else {
                Err(shadow.gone())
            }
        };
        Job::start(storing).outcome().await??;
        rebuild.end_offset = Some(offset);
        self.extend_rebuild().await
    }

    /// Makes a complete rebuild wait for the records that the topic has now. Compaction may have removed a row's
    /// earlier records, and readers must not go back in time.
    pub(super) async fn extend_rebuild(&mut self) -> Result<(), Error> {
        let partition = self.partition(0);
        if let Some(Rebuild {
            end_offset: Some(offset),
            ..
        }) = &mut self.rebuild
        {
            let end = self.context.end_offset(&partition).await?;
            *offset = end.unwrap_or(0).max(*offset);
        }
        Ok(())
    }

    /// Whether the rows of the shadow table may be on their way to the served table.
    pub(super) fn may_be_replacing(&self) -> bool {
        self.rebuild.is_some() && self.rows.is_none()
    }

    /// Starts the next job of a rebuild that has read all its records. The feed must not be busy.
    pub(super) async fn finish_rebuild(&mut self) -> Result<(), Error> {
        let Some(Rebuild {
            shadow,
            end_offset: Some(end),
        }) = &self.rebuild
        else {
            return Ok(());
        };
        let shadow = shadow.clone();
        if self.span.from.get(&0) < Some(end) {
            if self.span.to.get(&0) >= Some(end) {
                self.write();
            }
            return Ok(());
        }
        let Ok(turn) = REPLACEMENT_TURNS.try_acquire() else {
            return Ok(());
        };

        // A worker that has lost the topic may have older settings, and must not undo its successor's work.
        self.context.confirm_assignment().await?;
        // The served table continues from the shadow table's offset, once it is loaded.
        self.rewind();
        let settings = Arc::clone(&self.settings);
        let served = self.target.clone();
        self.start(move |_| {
            let _turn = turn;
            replace(&settings, &served, &shadow).map(|()| JobOutcome::Replaced)
        });
        Ok(())
    }
}

/// Gives the served table the content of the shadow table, unless another task has come first.
fn replace(settings: &Settings, served: &Target, shadow: &Target) -> Result<(), Error> {
    let (Some(copy), Some(mut table)) = (&settings.copy, served.open_unchecked()?) else {
        return Ok(());
    };
    let mut shadow = open(shadow)?;
    let complete_at: Option<i64> = shadow.metadata.property(COMPLETE_AT)?;
    let is_complete = complete_at.is_some() && next_offset(&shadow)? >= complete_at;
    if is_complete && is_ahead(copy, &shadow, Some(&table))? {
        let columns = Columns::of(&shadow, &settings.declared)?;
        table.replace_with(&mut shadow, &columns)?;
    }
    Ok(())
}

/// Whether the shadow table has records of this run that the served table lacks.
fn is_ahead(copy: &Destination, shadow: &Table, served: Option<&Table>) -> Result<bool, Error> {
    let is_current = is_of_run(copy, shadow)?;
    let Some(served) = served else {
        return Ok(false);
    };
    let served_offset = if is_of_run(copy, served)? {
        next_offset(served)?
    } else {
        None
    };
    Ok(is_current && next_offset(shadow)? > served_offset)
}

/// Returns false for a table from before a requested rebuild, or of an earlier copy. Fails if it is not the copy's.
fn is_of_run(copy: &Destination, table: &Table) -> Result<bool, Error> {
    let mark = table.metadata.properties.get(COPY_MARK);
    Ok(key_of(copy, &table.target, mark.map(String::as_str))?.is_some())
}

fn next_offset(table: &Table) -> Result<Option<i64>, Error> {
    let mark = Mark::stored(&table.metadata, &table.target.topic)?;
    Ok(mark.offsets.get(&0).copied())
}

fn open(target: &Target) -> Result<Table, Error> {
    target.open_unchecked()?.ok_or_else(|| target.gone())
}
