//! Everything that decides which row a record becomes in one table: its schema, its names, and the
//! declared columns.

use std::collections::BTreeSet;
use std::sync::Arc;

use klamm_connect_api::Error;

use super::envelope;
use super::following::Marks;
use super::names::{ColumnMatch, Names, ROOT};
use crate::format::metadata::Metadata;
use crate::format::schema::{Field, Schema};

/// The columns that the connector's settings name.
#[derive(Default, PartialEq)]
pub(crate) struct DeclaredColumns {
    /// From the setting `columns`.
    pub(crate) columns: Vec<Field>,
    /// The name of the column for values that fit no other.
    pub(crate) rescue: Option<String>,
    /// The table has exactly the columns of its source, so the name of a dropped column is free again.
    pub(crate) is_copy: bool,
    /// The table loses the columns that its source has dropped.
    pub(crate) drops: bool,
}

#[derive(Clone, Default, PartialEq)]
pub(crate) struct Shape {
    pub(crate) schema: Schema,
    pub(crate) names: Names,
    /// `None` if the table does not follow the ids of its topic's fields.
    pub(crate) marks: Option<Marks>,
    /// The columns that its partitions are made of.
    pub(super) partition_ids: Vec<i32>,
    pub(crate) last_id: i32,
    /// Whether the topic has change events. `None` if the table does not say.
    pub(crate) has_events: Option<bool>,
    pub(crate) declared: Arc<DeclaredColumns>,
    /// The columns that have the type which `declared` gives them. Only their values are converted.
    pub(super) declared_ids: BTreeSet<i32>,
    /// `None` while the table lacks the rescue column.
    pub(super) rescue_id: Option<i32>,
}

impl Shape {
    /// Returns the shape of a table that does not exist yet.
    pub(crate) fn empty(declared: &Arc<DeclaredColumns>) -> Self {
        Self {
            declared: Arc::clone(declared),
            ..Self::default()
        }
    }

    pub(crate) fn of(
        metadata: &Metadata,
        topic: &str,
        declared: &Arc<DeclaredColumns>,
    ) -> Result<Self, Error> {
        // Only a table that the sink has created for the topic has this property.
        let has_events: Option<bool> = metadata.property(&envelope::property(topic))?;
        let specs = metadata.partition_specs.iter();
        let mut shape = Self {
            marks: Marks::of(metadata, topic, has_events.is_some())?,
            partition_ids: specs
                .flat_map(|spec| &spec.fields)
                .map(|field| field.source_id)
                .collect(),
            schema: metadata.schema().clone(),
            names: Names::of(metadata)?,
            last_id: metadata.last_column_id,
            has_events,
            ..Self::empty(declared)
        };
        if declared.is_copy {
            shape.names.forget_others();
        }
        shape.find_declared();
        Ok(shape)
    }

    /// Returns the column of a field of the struct `parent`.
    pub(crate) fn column<'c>(
        &self,
        parent: i32,
        columns: &'c [Field],
        name: &str,
    ) -> Option<&'c Field> {
        match self.names.find(parent, columns, name, 0) {
            ColumnMatch::Column(at) => Some(&columns[at]),
            ColumnMatch::Dropped | ColumnMatch::Unknown => None,
        }
    }

    /// Finds the ids of the declared columns and of the rescue column. Call it after each change of
    /// the schema.
    pub(super) fn find_declared(&mut self) {
        let mut ids = BTreeSet::new();
        let mut unread = vec![(ROOT, &self.schema.fields[..], &self.declared.columns[..])];
        while let Some((parent, columns, declared)) = unread.pop() {
            for wanted in declared {
                let Some(column) = self.column(parent, columns, &wanted.name) else {
                    continue;
                };
                if column.of == wanted.of {
                    ids.insert(column.id);
                }
                unread.push((column.id, column.of.parts(), wanted.of.parts()));
            }
        }

        let rescue = self
            .declared
            .rescue
            .as_ref()
            .and_then(|name| self.column(ROOT, &self.schema.fields, name));
        self.rescue_id = rescue.map(|column| column.id);
        self.declared_ids = ids;
    }
}
