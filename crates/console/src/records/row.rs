//! A record in a list, and the columns that a list has.

use klamm_filter::{Json, Path};
use klamm_reader::Change;
use maud::Html;

use super::MaskedRecord;
use super::query::{columns, selected};
use crate::address::Fields;
use crate::limits::{COLUMNS_MAX, PREVIEW_BYTES};
use crate::masks::Mask;
use crate::problem::Result;
use crate::view::content::{self, Cell, preview};

/// The name under which a change event's operation stands among its columns.
pub(crate) const OPERATION: &str = "@change";

/// It holds only previews, so its size does not depend on the record's.
pub(crate) struct Row {
    pub(crate) partition: i32,
    pub(crate) offset: i64,
    pub(crate) timestamp_ms: i64,
    pub(crate) key: Html,
    pub(crate) value: Html,
    /// The chosen fields by their paths. Without a choice, the first members of the value or the
    /// columns of a change event.
    pub(crate) cells: Vec<(String, Cell)>,
    /// The number of those members or columns, also of the ones that have no cell.
    pub(crate) member_count: usize,
    /// The first members of the value, which are offered as columns.
    pub(crate) offered: Vec<Path>,
    pub(crate) mask: Mask,
}

/// What a list shows of each value.
#[derive(Clone, Default)]
pub(crate) enum Layout {
    #[default]
    Whole,
    /// The fields that the visitor has chosen.
    Chosen(Vec<String>),
    /// The members that the values of the page have.
    Members(Vec<String>),
}

impl Row {
    pub(super) fn new(seen: &MaskedRecord<'_>, chosen: &[Path]) -> Self {
        let fields = seen.fields();
        let members = match fields.value() {
            Json::Object(members) => &members[..],
            _ => &[],
        };
        // A name becomes the head of a column, so long ones are left out.
        let offered = members.iter().filter(|(name, _)| is_short(name));

        let (cells, member_count) = if !chosen.is_empty() {
            let cell =
                |path| selected(&fields, path).map_or_else(Cell::default, |json| Cell::of(&json));
            let cells = chosen.iter().map(|path| (path.to_string(), cell(path)));
            (cells.collect(), chosen.len())
        } else if let Some(change) = Change::of(fields.value()) {
            // The value is a change event of a database row. Its operation counts as one more column.
            (cells_of_change(&change), change.columns.len() + 1)
        } else {
            let cells = offered.clone().take(COLUMNS_MAX);
            let cells = cells.map(|(name, member)| (name.to_string(), Cell::of(member)));
            (cells.collect(), members.len())
        };

        Self {
            partition: seen.partition,
            offset: seen.offset,
            timestamp_ms: seen.timestamp_ms,
            key: preview(&seen.key),
            value: preview(&seen.value),
            cells,
            member_count,
            offered: (offered.take(COLUMNS_MAX))
                .map(|(name, _)| Path::of_member(name))
                .collect(),
            mask: seen.mask.clone(),
        }
    }

    pub(crate) fn cell(&self, name: &str) -> Option<&Cell> {
        let found = self.cells.iter().find(|(own, _)| own == name);
        found.map(|(_, cell)| cell)
    }
}

impl Layout {
    /// Returns the layout that an address asks for, or else the one that fits the rows.
    ///
    /// Rows that the script adds to a table must have its columns, so their address names them in
    /// the field `shown`.
    pub(crate) fn of(fields: &Fields, rows: &[Row]) -> Result<Self> {
        let chosen = columns(fields)?;
        if !chosen.is_empty() {
            return Ok(Self::Chosen(chosen.iter().map(Path::to_string).collect()));
        }

        let mut names = match serde_json::from_str::<Vec<String>>(fields.get("shown")) {
            _ if fields.has("whole") => Vec::new(),
            Ok(names) => names,
            Err(_) => common_members(rows),
        };
        names.truncate(COLUMNS_MAX);
        Ok(if names.is_empty() {
            Self::Whole
        } else {
            Self::Members(names)
        })
    }

    /// Returns the names of the columns; none for the whole value.
    pub(crate) fn names(&self) -> &[String] {
        match self {
            Self::Whole => &[],
            Self::Chosen(names) | Self::Members(names) => names,
        }
    }

    /// Returns the field `shown` for further rows of this table.
    pub(crate) fn shown(&self) -> String {
        match self {
            Self::Chosen(_) => String::new(),
            _ => serde_json::json!(self.names()).to_string(),
        }
    }
}

/// Returns the members of the rows, unless most cells of such a table would be empty.
fn common_members(rows: &[Row]) -> Vec<String> {
    let mut names: Vec<String> = Vec::new();
    for (name, _) in rows.iter().flat_map(|row| &row.cells) {
        if names.len() < COLUMNS_MAX && !names.contains(name) {
            names.push(name.clone());
        }
    }

    let with_members = || rows.iter().filter(|row| !row.cells.is_empty());
    let filled = |row: &Row| names.iter().filter(|name| row.cell(name).is_some()).count();
    if 2 * with_members().map(filled).sum::<usize>() < with_members().count() * names.len() {
        names.clear();
    }
    names
}

fn cells_of_change(change: &Change<'_>) -> Vec<(String, Cell)> {
    let operation = Cell {
        markup: content::operation(change.operation),
        kind: "",
    };
    let columns = change
        .columns
        .iter()
        .filter(|column| is_short(&column.name));
    let columns = columns.map(|column| (column.name.to_string(), Cell::of_column(column)));
    std::iter::once((OPERATION.to_owned(), operation))
        .chain(columns)
        .take(COLUMNS_MAX)
        .collect()
}

fn is_short(name: &str) -> bool {
    name.len() < PREVIEW_BYTES / 2
}
