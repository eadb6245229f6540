//! Renames and drops a table's columns as the planner says, for records whose fields have ids.
//!
//! The marks of the columns are a property, which changes in one commit with the schema.
//!
//! A column's mark names the column of the source database whose values it has. A copy is a sink whose tables have
//! exactly the columns of their source.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use klamm_columns::plan::{Column, FieldTarget, Fields, Mark, Plan, Policy};
use klamm_connect_api::Error;
use serde::{Deserialize, Serialize};

use super::names::{ROOT, field_name};
use super::shape::Shape;
use crate::format::metadata::Metadata;

/// The table's property with its [`Marks`].
pub(crate) const MARKS: &str = "klamm.column-ids";

/// This is a stored format.
#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Marks {
    /// The one topic whose ids the table follows.
    topic: String,
    /// By Iceberg's id of the column. One that a user has dropped keeps its mark, and stays dropped.
    columns: BTreeMap<i32, Mark>,
    /// The columns that were dropped with their source's. Their names are free for new ones.
    dropped: BTreeSet<i32>,
}

impl Marks {
    pub(crate) fn new(topic: &str) -> Self {
        Self {
            topic: topic.to_owned(),
            ..Self::default()
        }
    }

    /// `None` if the table does not follow this topic. `is_own` says that the sink has created it
    /// for the topic, although it may be older than the ids.
    pub(super) fn of(
        metadata: &Metadata,
        topic: &str,
        is_own: bool,
    ) -> Result<Option<Self>, Error> {
        let Some(json) = metadata.properties.get(MARKS) else {
            return Ok(is_own.then(|| Self::new(topic)));
        };
        let malformed = |error| {
            Error::halt(format!(
                "the table's property {MARKS} is malformed: {error}"
            ))
        };
        let marks: Self = serde_json::from_str(json).map_err(malformed)?;
        Ok((marks.topic == topic).then_some(marks))
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.columns.is_empty() && self.dropped.is_empty()
    }

    /// Returns the marks for a table in which the columns have other ids.
    pub(crate) fn renumbered(&self, ids: &HashMap<i32, i32>) -> Self {
        let columns = self.columns.iter();
        Self {
            columns: columns
                .filter_map(|(id, mark)| Some((*ids.get(id)?, *mark)))
                .collect(),
            ..Self::new(&self.topic)
        }
    }

    pub(crate) fn property(&self) -> (String, String) {
        (MARKS.to_owned(), serde_json::json!(self).to_string())
    }
}

impl Shape {
    /// `None` if the table does not follow its topic's ids.
    pub(crate) fn plan(&self, fields: &Fields) -> Option<Plan> {
        let marks = self.marks.as_ref()?;
        let columns = self.schema.fields.iter().map(|column| Column {
            name: field_name(column).to_owned(),
            mark: marks.columns.get(&column.id).copied(),
        });
        let policy = if self.declared.is_copy {
            Policy::Mirror
        } else {
            Policy::Follow {
                drops: self.declared.drops,
            }
        };
        let mut plan = Plan::new(&Vec::from_iter(columns), fields, policy);

        // Iceberg needs the columns of its key and of its partitions.
        plan.drops.retain(|name| {
            let id = self.place_of(name).map(|at| self.schema.fields[at].id);
            id.is_some_and(|id| {
                !self.schema.identifier_field_ids.contains(&id) && !self.partition_ids.contains(&id)
            })
        });
        Some(plan)
    }

    /// Drops, renames and marks the columns, so that each field finds its own by its name.
    pub(super) fn follow(&mut self, fields: &Fields) {
        // A table without marks matches its columns by name only.
        let Some((plan, mut marks)) = self.plan(fields).zip(self.marks.clone()) else {
            return;
        };
        // The plan's indexes count the columns before the drops.
        let ids = Vec::from_iter(self.schema.fields.iter().map(|column| column.id));

        for name in &plan.drops {
            if let Some(at) = self.place_of(name) {
                let id = self.schema.fields.remove(at).id;
                marks.columns.remove(&id);
                marks.dropped.insert(id);
                // The name stays with the dropped column, so that a field of this name is left out.
                self.add_alias(name, id);
            }
        }
        for (old, new) in &plan.renames {
            if let Some(at) = self.place_of(old) {
                self.names.rename(&mut self.schema.fields, at, new);
            }
        }

        for (field, target) in fields.list.iter().zip(&plan.targets) {
            match (target, field.id) {
                (FieldTarget::Column { index, mark, .. }, _) => {
                    // The plan has a mark only if it changes. An older record may have an earlier name of the column,
                    // which the alias leads to it.
                    marks.columns.extend(mark.map(|mark| (ids[*index], mark)));
                    self.add_alias(&field.name, ids[*index]);
                }
                (FieldTarget::New, Some(id)) => {
                    // The plan keeps the names if a newer record than this one has named a column.
                    self.make_room(&marks, &field.name, fields.mark(id), plan.keeps_names)
                }
                // The field is new and has no id, or the column of its name is another field's.
                _ => {}
            }
        }

        // A copy forgets its dropped columns, so one that comes back is a new one.
        if self.declared.is_copy {
            let is_present = |id: &i32| self.schema.fields.iter().any(|column| column.id == *id);
            marks.columns.retain(|id, _| is_present(id));
            marks.dropped.clear();
        }
        self.marks = Some(marks);
    }

    /// Lets a field without a column get one, unless a user has dropped its own.
    fn make_room(&mut self, marks: &Marks, name: &str, mark: Mark, is_outdated: bool) {
        let is_same = |known: &Mark| (known.series, known.id) == (mark.series, mark.id);
        if let Some((id, _)) = marks.columns.iter().find(|(_, known)| is_same(known)) {
            return self.add_alias(name, *id);
        }

        let is_followed = |id: i32| marks.columns.contains_key(&id) || marks.dropped.contains(&id);
        if !is_outdated && self.names.other(ROOT, name).is_some_and(is_followed) {
            self.names.forget(name);
        }
    }

    fn add_alias(&mut self, name: &str, id: i32) {
        if !self.declared.is_copy {
            self.names.add(ROOT, &self.schema.fields, name, id);
        }
    }

    fn place_of(&self, name: &str) -> Option<usize> {
        let mut columns = self.schema.fields.iter();
        columns.position(|column| field_name(column) == name)
    }
}
