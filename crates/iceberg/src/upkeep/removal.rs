//! Drops a table with its files.

use klamm_connect_api::{Context, Error};

use super::expire;
use crate::catalog::DropOutcome;
use crate::table::Target;

/// Removes a table, if it exists. Returns false if its files stay, because its property `gc.enabled` is false.
pub(crate) fn remove(target: &Target) -> Result<bool, Error> {
    let Some(table) = target.open_unchecked()? else {
        return Ok(true);
    };

    // Other tables or branches may share the files of such a table.
    let purges = table.metadata.property("gc.enabled")?.unwrap_or(true);
    if target.catalog.remove(&target.name, purges)? == DropOutcome::WithoutFiles && purges {
        let location = &table.metadata.location;
        expire::remove_all_files(&table).context(format!(
            "the table {} was dropped, but some of its files remain in {location}",
            target.name
        ))?;
        target.catalog.tidy(location);
    }
    Ok(purges)
}
