//! Says which column a record's field belongs to. Every step that matches a field with a column asks here.
//!
//! A field belongs to the column of its name. Failing that, it belongs to the column that once had this name, or that
//! Iceberg's name mapping lists it for. If that column was dropped, the field is left out.
//!
//! A field whose name an engine would refuse gets a column of another name, whose comment has the field's name. The
//! name mapping cannot have it, because Iceberg's libraries refuse the same names there.

use std::collections::{BTreeMap, BTreeSet};

use klamm_connect_api::Error;
use serde::{Deserialize, Serialize};

use crate::format::metadata::Metadata;
use crate::format::schema::{Field, STAMP_NAME, Schema, Type};

/// The table's property with Iceberg's name mapping.
pub(crate) const MAPPING: &str = "schema.name-mapping.default";
/// Stands for the row where the id of a struct is expected.
pub(crate) const ROOT: i32 = -1;
/// The start of the comment of a column that could not have its field's name.
const FIELD_COMMENT: &str = "Kafka field: ";
/// Iceberg's metadata columns, which Spark refuses as a table's own, and the sink's hidden column.
const RESERVED: [&str; 8] = [
    "_file",
    "_pos",
    "_deleted",
    "_spec_id",
    "_partition",
    "_row_id",
    "_last_updated_sequence_number",
    STAMP_NAME,
];

/// The names of a table's columns that are not in its current schema.
#[derive(Clone, Default, PartialEq)]
pub(crate) struct Names {
    /// Earlier names and aliases by the id of their struct, each with its column's id. No column of that struct has
    /// such a name as its field's.
    others: BTreeMap<i32, BTreeMap<String, i32>>,
    /// The names of partition fields, which no new column may have.
    partitions: Vec<String>,
}

/// The result of looking up a record's field among the columns of a struct.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum ColumnMatch {
    /// The index among the struct's columns.
    Column(usize),
    Dropped,
    Unknown,
}

/// An entry of the name mapping.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
struct MappedField {
    field_id: Option<i32>,
    #[serde(default)]
    names: Vec<String>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    fields: Vec<MappedField>,
}

/// Returns the name of the records' field that a column has the values of.
#[inline]
pub(crate) fn field_name(column: &Field) -> &str {
    column
        .doc
        .as_deref()
        .and_then(|doc| doc.strip_prefix(FIELD_COMMENT))
        .unwrap_or(&column.name)
}

/// Whether only a schema can tell the name of this column's field, and the name mapping cannot.
pub(crate) fn is_unmappable(column: &Field) -> bool {
    field_name(column) != column.name || column.name.contains('.')
}

impl Names {
    /// Reads the old schemas too, since not every engine updates the name mapping when it renames or drops a column.
    pub(crate) fn of(metadata: &Metadata) -> Result<Self, Error> {
        let current = metadata.schema();
        let live: BTreeSet<i32> = current
            .all_fields()
            .iter()
            .map(|column| column.id)
            .collect();

        let mut others: BTreeMap<i32, BTreeMap<String, i32>> = BTreeMap::new();
        let mut note = |parent: i32, name: &str, id: i32| {
            let level = others.entry(parent).or_default();
            // A later column wins a name, but a dropped one does not take it from one that exists.
            if level
                .get(name)
                .is_none_or(|known| *known != id && (live.contains(&id) || !live.contains(known)))
            {
                level.insert(name.to_owned(), id);
            }
        };

        for (parent, columns) in metadata.schemas.iter().flat_map(levels) {
            for column in columns {
                note(parent, field_name(column), column.id);
            }
        }

        let stored = stored_mapping(metadata)?;
        let mut unread = vec![(ROOT, &stored)];
        while let Some((parent, entries)) = unread.pop() {
            // Iceberg allows entries without an id, which name no column.
            for (id, entry) in entries
                .iter()
                .filter_map(|entry| Some((entry.field_id?, entry)))
            {
                for name in &entry.names {
                    note(parent, name, id);
                }
                unread.push((id, &entry.fields));
            }
        }

        // Only the structs that still exist are kept, and only the names that their columns do not have now.
        let mut names = Self {
            partitions: metadata.partition_names(),
            ..Self::default()
        };
        for (parent, columns) in levels(current) {
            let mut level = others.remove(&parent).unwrap_or_default();
            for column in columns {
                level.remove(field_name(column));
                // The mapping has the name that was made up for a column, and no field is meant by it.
                if level.get(&column.name) == Some(&column.id) {
                    level.remove(&column.name);
                }
            }
            if !level.is_empty() {
                names.others.insert(parent, level);
            }
        }
        Ok(names)
    }

    /// Forgets the earlier names and the aliases.
    pub(crate) fn forget_others(&mut self) {
        self.others.clear();
    }

    /// Frees an earlier name of a column of the row.
    pub(super) fn forget(&mut self, name: &str) {
        if let Some(level) = self.others.get_mut(&ROOT) {
            level.remove(name);
        }
        self.others.retain(|_, level| !level.is_empty());
    }

    /// Makes the row's column at this index that of another field.
    pub(super) fn rename(&mut self, columns: &mut [Field], at: usize, name: &str) {
        self.forget(name);
        let column = &mut columns[at];
        column.doc.take_if(|doc| doc.starts_with(FIELD_COMMENT));
        name.clone_into(&mut column.name);

        // Without its id it counts as new, and so gets a name that engines accept.
        let id = std::mem::take(&mut column.id);
        self.make_acceptable(columns);
        columns[at].id = id;
    }

    /// Finds a field among the columns of the struct `parent`. The search begins at `first`.
    #[inline]
    pub(crate) fn find(
        &self,
        parent: i32,
        columns: &[Field],
        name: &str,
        first: usize,
    ) -> ColumnMatch {
        if let Some(at) = (first..columns.len())
            .chain(0..first)
            .find(|at| field_name(&columns[*at]) == name)
        {
            return ColumnMatch::Column(at);
        }

        let Some(id) = self.other(parent, name) else {
            return ColumnMatch::Unknown;
        };
        columns
            .iter()
            .position(|column| column.id == id)
            .map_or(ColumnMatch::Dropped, ColumnMatch::Column)
    }

    /// Whether the field of this name belongs to the column.
    pub(crate) fn is_for(&self, parent: i32, column: &Field, name: &str) -> bool {
        field_name(column) == name || self.other(parent, name) == Some(column.id)
    }

    /// Returns the id of the column that has this earlier name or alias.
    pub(super) fn other(&self, parent: i32, name: &str) -> Option<i32> {
        self.others.get(&parent)?.get(name).copied()
    }

    /// Whether each field that has a column or is left out under the schema `own` has the same under a later one.
    pub(crate) fn hold_in(&self, own: &Schema, later: &Schema) -> bool {
        let mut known: BTreeMap<(i32, &str), i32> = BTreeMap::new();
        for (parent, columns) in levels(own) {
            known.extend(
                columns
                    .iter()
                    .map(|column| ((parent, field_name(column)), column.id)),
            );
        }
        levels(later).into_iter().all(|(parent, columns)| {
            columns.iter().all(|column| {
                let name = field_name(column);
                let id = known
                    .get(&(parent, name))
                    .copied()
                    .or_else(|| self.other(parent, name));
                id.is_none_or(|id| id == column.id)
            })
        })
    }

    /// Gives the column `id` a further name, unless that is in use or the name mapping cannot store it.
    pub(crate) fn add(&mut self, parent: i32, columns: &[Field], name: &str, id: i32) {
        let is_free = |column: &Field| column.name != name && field_name(column) != name;
        if !name.contains('.') && columns.iter().all(is_free) {
            self.others
                .entry(parent)
                .or_default()
                .entry(name.to_owned())
                .or_insert(id);
        }
    }

    /// Returns the value of [`MAPPING`] for a schema. Dropped columns stay in it, as with Iceberg's own libraries.
    pub(crate) fn mapping(&self, schema: &Schema) -> String {
        serde_json::json!(self.entries(ROOT, &schema.fields)).to_string()
    }

    fn entries(&self, parent: i32, columns: &[Field]) -> Vec<MappedField> {
        let entry = |column: &Field| MappedField {
            field_id: Some(column.id),
            names: vec![column.name.clone()],
            fields: self.entries(column.id, column.of.parts()),
        };
        let mut entries: Vec<MappedField> = columns.iter().map(entry).collect();

        for (name, id) in self.others.get(&parent).into_iter().flatten() {
            if name.contains('.') || columns.iter().any(|column| column.name == *name) {
                continue;
            }
            match entries.iter_mut().find(|entry| entry.field_id == Some(*id)) {
                Some(entry) => entry.names.push(name.clone()),
                None => entries.push(MappedField {
                    field_id: Some(*id),
                    names: vec![name.clone()],
                    fields: Vec::new(),
                }),
            }
        }
        entries
    }

    /// Renames the new columns, whose id is 0, that an engine would refuse.
    ///
    /// Engines index all columns by their path with dots and without case, so each such path has to be unique.
    pub(crate) fn make_acceptable(&self, columns: &mut [Field]) {
        let fixed = RESERVED
            .into_iter()
            .chain(self.partitions.iter().map(String::as_str));
        let mut taken: BTreeSet<String> = fixed.map(folded).collect();
        note_paths(columns, "", &mut taken);
        rename_new(columns, "", true, &mut taken);
    }
}

fn stored_mapping(metadata: &Metadata) -> Result<Vec<MappedField>, Error> {
    let Some(json) = metadata.properties.get(MAPPING) else {
        return Ok(Vec::new());
    };
    serde_json::from_str(json).map_err(|error| {
        Error::halt(format!(
            "the table's property {MAPPING} is not a valid name mapping: {error}"
        ))
    })
}

/// Returns the columns of the row and of each struct, each list with the id of its parent.
fn levels(schema: &Schema) -> Vec<(i32, &[Field])> {
    let structs = schema
        .all_fields()
        .into_iter()
        .filter(|field| matches!(field.of, Type::Struct(_)));
    [(ROOT, &schema.fields[..])]
        .into_iter()
        .chain(structs.map(|field| (field.id, field.of.parts())))
        .collect()
}

/// Returns a name without its case. Java also takes letters for equal that only share their capital.
pub(crate) fn folded(name: &str) -> String {
    name.to_uppercase().to_lowercase()
}

fn note_paths(columns: &[Field], prefix: &str, taken: &mut BTreeSet<String>) {
    for column in columns.iter().filter(|column| column.id != 0) {
        let path = format!("{prefix}{}", folded(&column.name));
        note_paths(column.of.parts(), &format!("{path}."), taken);
        taken.insert(path);
    }
}

/// Renames each new column, whose id is 0, if its path is `taken`, and adds all paths to that set. The parts of lists
/// and maps have fixed names, so they are not `renamable`.
fn rename_new(columns: &mut [Field], prefix: &str, renamable: bool, taken: &mut BTreeSet<String>) {
    // If a column `http.status` collides with the field `status` of a struct `http`, the first is
    // renamed.
    let (dotted, plain): (Vec<_>, Vec<_>) = columns
        .iter_mut()
        .partition(|column| column.name.contains('.'));
    for column in plain.into_iter().chain(dotted) {
        let has_parts = !matches!(column.of, Type::Primitive(_));
        let is_free = |name: &str| {
            let path = format!("{prefix}{}", folded(name));
            // The parts of a nested column could collide with the paths below it. If the sorted set has any, the
            // first one follows `below`.
            let below = format!("{path}.");
            let has_paths_below = taken
                .range(below.clone()..)
                .next()
                .is_some_and(|first| first.starts_with(&below));
            !(name.is_empty() || taken.contains(&path) || (has_parts && has_paths_below))
        };

        if column.id == 0 && renamable && !is_free(&column.name) {
            let mut numbered = (2_u32..).map(|number| format!("{}_{number}", column.name));
            let name = numbered
                .find(|name| is_free(name))
                .expect("a table has fewer columns than numbers");
            column.doc = Some(format!("{FIELD_COMMENT}{}", column.name));
            column.name = name;
        }

        let path = format!("{prefix}{}", folded(&column.name));
        let is_struct = matches!(column.of, Type::Struct(_));
        rename_new(column.of.parts_mut(), &format!("{path}."), is_struct, taken);
        taken.insert(path);
    }
}
