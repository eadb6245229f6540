//! The columns that a connector's settings leave out or mask. They are neither read nor shown.

use klamm_connect_api::config::{Pattern, Settings};
use klamm_connect_api::{Context, Error};

/// The starts of the names of the settings that list such columns.
const HIDING: [&str; 3] = ["column.exclude.list", "column.mask.", "column.truncate."];
/// These settings change a document as a whole.
const OF_DOCUMENTS: [&str; 4] = [
    "field.exclude.list",
    "field.include.list",
    "field.renames",
    "field.mask.",
];

/// Patterns for `SCHEMA.TABLE.COLUMN`.
#[derive(Default)]
pub struct HiddenColumns {
    /// All columns, if it is empty.
    included: Vec<Pattern>,
    hidden: Vec<Pattern>,
    changes_documents: bool,
}

impl HiddenColumns {
    /// Reads the settings of a source connector.
    pub fn of(settings: &Settings) -> Result<Self, Error> {
        let mut found = Self::default();
        for (name, list) in settings.iter().filter(|(_, list)| !list.trim().is_empty()) {
            if name == "column.include.list" {
                found.included.extend(patterns(list)?);
            } else if HIDING.iter().any(|start| name.starts_with(start)) {
                found.hidden.extend(patterns(list)?);
            }
            found.changes_documents |= OF_DOCUMENTS.iter().any(|start| name.starts_with(start));
        }
        Ok(found)
    }

    /// `table` is `SCHEMA.TABLE`.
    pub(crate) fn covers(&self, table: &str, column: &str) -> Result<bool, Error> {
        let name = format!("{table}.{column}");
        let is_included = self.included.is_empty() || Pattern::any_matches(&self.included, &name)?;
        Ok(!is_included
            || Pattern::any_matches(&self.hidden, &name)?
            || self.changes_documents && column == "document")
    }
}

/// As for the connector, case does not count.
fn patterns(list: &str) -> Result<Vec<Pattern>, Error> {
    let compiled = list
        .split(',')
        .map(|pattern| Pattern::new(&format!("(?iU){}", pattern.trim())));
    compiled
        .collect::<Result<_, _>>()
        .context("a list of hidden columns has an invalid pattern")
}
