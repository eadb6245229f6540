//! Gives a table the columns, the rows and the offsets of another one, in one commit.
//!
//! The rows are written again. The other table's files have its own column ids, and lie in a location for which the
//! readers of this one may get no credentials.

use std::collections::{HashMap, HashSet};
use std::convert::Infallible;
use std::ops::Range;

use bytes::Bytes;
use klamm_connect_api::Error;

use super::snapshot::Draft;
use super::view::View;
use super::writer::{COPY_MARK, Columns, write_files};
use super::{Table, mark, tombstones};
use crate::data::read;
use crate::format::row::{self, Cell, Fields};
use crate::format::schema::{Field, STAMP_ID, Schema, Type};
use crate::limits::{GROUP_BYTES, SCHEMA_ATTEMPTS};
use crate::records::evolve::is_promotion;
use crate::records::names::{MAPPING, field_name};

/// The ids that the other table's columns have in the replaced one.
struct Numbering {
    ids: HashMap<i32, i32>,
    last_id: i32,
}

impl Table {
    /// Replaces the content of this table with that of `source`, which has these `columns`. Fails if another writer
    /// changes the table's schema or offsets meanwhile.
    pub(crate) fn replace_with(
        &mut self,
        source: &mut Table,
        columns: &Columns,
    ) -> Result<(), Error> {
        let basis = self.basis();
        let mut numbering = Numbering {
            ids: HashMap::new(),
            last_id: self.metadata.last_column_id,
        };
        let mut schema = columns.shape.schema.clone();
        numbering.assign(&mut schema.fields, &self.metadata.schema().fields);
        for id in &mut schema.identifier_field_ids {
            *id = numbering.id(*id);
        }
        schema.schema_id = self.metadata.id_of(&schema);

        let is_rewrite = false;
        let mut draft = Draft::new(is_rewrite);
        draft.mark = Some(source.mark()?);
        let properties = &mut draft.properties;
        properties.insert(MAPPING.to_owned(), columns.shape.names.mapping(&schema));
        let marks = columns.shape.marks.as_ref();
        properties.extend(marks.map(|marks| marks.renumbered(&numbering.ids).property()));
        let copy_mark = columns.copy_mark.clone();
        properties.extend(copy_mark.map(|mark| (COPY_MARK.to_owned(), mark)));
        tombstones::clear(&mut draft);

        self.copy_rows(source, &schema, &numbering, &mut draft)?;
        draft.schema = Some(schema);

        // Another engine may merge the old files at any time. That costs only another attempt.
        for _ in 0..SCHEMA_ATTEMPTS {
            self.refresh()?;
            if self.basis() != basis {
                break;
            }
            let manifests = self.manifests()?;
            let mut attempt = draft.clone();
            for manifest in manifests.iter() {
                let entries = self.live_entries(manifest)?;
                let paths: HashSet<&str> = entries.iter().map(|entry| &*entry.file.path).collect();
                attempt.replace(self, manifest, &paths)?;
            }

            // The commit checks that the table still has these manifests, so equal counts prove that it has no other.
            let mut is_unchanged = |table: &mut Table, _: &mut Draft| {
                Ok(table.basis() == basis && table.manifests()?.len() == manifests.len())
            };
            if self.commit(attempt, &mut is_unchanged)? {
                return Ok(());
            }
        }
        Err(Error::retriable(format!(
            "another writer changed the table {} while its rows were being replaced",
            self.target.name
        )))
    }

    /// Returns the parts of the metadata that a replacement is prepared from.
    fn basis(&self) -> (i32, i32, Option<String>) {
        let metadata = &self.metadata;
        let offsets = format!("{}{}", mark::PREFIX, self.target.topic);
        (
            metadata.schema().schema_id,
            metadata.last_column_id,
            metadata.properties.get(&offsets).cloned(),
        )
    }

    /// Adds the live rows of `source` to the draft, as files with this schema.
    fn copy_rows(
        &mut self,
        source: &mut Table,
        schema: &Schema,
        numbering: &Numbering,
        draft: &mut Draft,
    ) -> Result<(), Error> {
        let mut write = |bytes: Vec<u8>, rows: Vec<Range<u32>>, draft: &mut Draft| {
            // The credentials that came with the last load may have expired since.
            self.refresh()?;
            self.metadata.assume_schema(schema);
            let files = write_files(self, &Bytes::from(bytes), rows, None)?;
            draft.add_files(self, files)
        };

        let mut view = View::default();
        view.refresh(source)?;
        let mut bytes = Vec::new();
        let mut rows = Vec::new();
        for live in view.data.values() {
            source.refresh()?;
            read::scan(&source.files, &live.file, None, &mut |position, _, row| {
                if live.deleted.contains(position) {
                    return Ok(());
                }
                let start = bytes.len() as u32;
                numbering.write_fields(Fields(row), &mut bytes);
                rows.push(start..bytes.len() as u32);
                if bytes.len() < GROUP_BYTES {
                    return Ok(());
                }
                write(std::mem::take(&mut bytes), std::mem::take(&mut rows), draft)
            })?;
        }
        write(bytes, rows, draft)?;
        draft.write_manifests(self)
    }
}

impl Numbering {
    /// Gives each field the id and the comment of the `present` column that can become it, or else a new id.
    fn assign(&mut self, fields: &mut [Field], present: &[Field]) {
        for field in fields {
            let kept = present.iter().find(|column| can_become(column, field));
            let id = if let Some(column) = kept {
                field.doc.clone_from(&column.doc);
                column.id
            } else {
                self.last_id += 1;
                self.last_id
            };
            self.ids.insert(field.id, id);
            field.id = id;

            let parts = kept.map_or(&[][..], |column| column.of.parts());
            self.assign(field.of.parts_mut(), parts);
        }
    }

    /// The ids of the stamp and of dropped columns are not in the schema. The stamp keeps its id, and a dropped column
    /// gets one that no column has.
    fn id(&self, id: i32) -> i32 {
        match self.ids.get(&id) {
            Some(id) => *id,
            None if id == STAMP_ID => id,
            None => 0,
        }
    }

    fn write_fields(&self, fields: Fields<'_>, out: &mut Vec<u8>) {
        for (id, cell) in fields {
            row::begin_field(self.id(id), out);
            self.write_cell(cell, out);
        }
    }

    fn write_cell(&self, cell: Cell<'_>, out: &mut Vec<u8>) {
        let written: Result<(), Infallible> = match cell {
            Cell::Struct(fields) => row::write_nested(row::STRUCT, out, |out| {
                self.write_fields(fields, out);
                Ok(())
            }),
            Cell::List(cells) => row::write_nested(row::LIST, out, |out| {
                cells.for_each(|cell| self.write_cell(cell, out));
                Ok(())
            }),
            _ => return cell.write(out),
        };
        let Ok(()) = written;
    }
}

/// Whether a column has the field's name, and Iceberg lets it have the field's type.
fn can_become(column: &Field, field: &Field) -> bool {
    let has_type = match (&column.of, &field.of) {
        (Type::Primitive(of), Type::Primitive(wanted)) => {
            of == wanted || is_promotion(*of, *wanted)
        }
        (of, wanted) => {
            let mut pairs = of.parts().iter().zip(wanted.parts());
            std::mem::discriminant(of) == std::mem::discriminant(wanted)
                && of.parts().len() == wanted.parts().len()
                && pairs.all(|(part, wanted)| can_become(part, wanted))
        }
    };
    has_type && column.name == field.name && field_name(column) == field_name(field)
}
