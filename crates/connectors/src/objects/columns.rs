//! Keeps the values of a renamed column in one column of a topic's files, if its records have ids.
//!
//! Files that were written cannot change, so a column keeps the first name that the sink has seen.
//! The list of columns has numbered versions in the store's folder `_journal`, which all tasks share.
//!
//! Change capture puts an id for each column into a row's schema, and the id survives a rename. Ids count within a
//! series, and a table that is made again begins another. A column's mark is the series and id of its source
//! column.

use std::collections::HashMap;
use std::sync::Arc;

use klamm_columns::ids::Series;
use klamm_columns::plan::{Column, FieldTarget, Fields, Mark, Plan, Policy, free_name};
use klamm_connect_api::data::{Schema, Value};
use klamm_connect_api::{Context, Error, SinkRecord};
use object_store::path::Path;
use object_store::{ObjectStore, ObjectStoreExt, PutMode};

use super::shape::Shape;

type Failure = Box<dyn std::error::Error + Send + Sync>;

/// The fields of a change event that are rows.
const IMAGES: [&str; 2] = ["before", "after"];

pub(super) struct Columns {
    store: Arc<dyn ObjectStore>,
    connector: String,
    topics: HashMap<Arc<str>, TopicColumns>,
}

#[derive(Default)]
struct TopicColumns {
    /// The number of the newest version that was read, and its columns. These are a stored format.
    version: u64,
    columns: Vec<Column>,
    /// The last row's schema, and the columns of those of its fields that have another name.
    row: Option<Schema>,
    names: HashMap<String, String>,
}

impl Columns {
    pub(super) fn new(store: &Arc<dyn ObjectStore>, connector: &str) -> Self {
        Self {
            store: Arc::clone(store),
            connector: connector.to_owned(),
            topics: HashMap::new(),
        }
    }

    /// Gives the fields in a record's shape and stored value the names of their columns.
    pub(super) async fn name(
        &mut self,
        record: &SinkRecord,
        shape: &mut Shape,
        value: &mut Value,
    ) -> Result<(), Error> {
        let Some(whole) = &record.value.schema else {
            return Ok(());
        };
        let has_ids = |row: &&Schema| Series::of(row).is_some();
        // The row is the `after` of a change event, or else the whole value. Without ids no rename can be
        // recognized.
        let image = whole.field_schema("after").filter(has_ids);
        let Some(row) = image.or(Some(whole).filter(has_ids)) else {
            return Ok(());
        };

        let topic = &record.original_topic;
        let known = self.topics.entry(Arc::clone(topic)).or_default();
        if known.row.as_ref() != Some(row) {
            let schemas = format!("{topic}.schema");
            let folder = Path::from_iter(["_journal", &self.connector, &schemas, "columns"]);
            let failed = format!("could not save the columns of {topic} in the object store");
            let fields = Fields::of_row(row, record);
            known
                .follow(&*self.store, &folder, &fields)
                .await
                .context(failed)?;
            known.row = Some(row.clone());
        }

        match (image, shape, value) {
            _ if known.names.is_empty() => {}
            (Some(_), Shape::Struct(fields), Value::Map(values)) => {
                for (name, shape) in fields.iter_mut() {
                    if IMAGES.contains(&name.as_str()) {
                        let mut image = values.remove(name).unwrap_or(Value::Null);
                        known.rename(shape, &mut image);
                        values.insert(name.as_str(), image);
                    }
                }
            }
            (_, shape, value) => known.rename(shape, value),
        }
        Ok(())
    }
}

impl TopicColumns {
    /// Finds the columns of the fields, and stores those that are new.
    async fn follow(
        &mut self,
        store: &dyn ObjectStore,
        folder: &Path,
        fields: &Fields,
    ) -> Result<(), Failure> {
        loop {
            // The plan needs the newest version, so all versions after the known one are read first.
            let next = folder
                .clone()
                .join(format!("{:020}.json", self.version + 1));
            match store.get(&next).await {
                Ok(newer) => {
                    self.columns = serde_json::from_slice(&newer.bytes().await?)?;
                    self.version += 1;
                    continue;
                }
                Err(object_store::Error::NotFound { .. }) => {}
                Err(error) => return Err(error.into()),
            }

            let columns = self.planned(fields);
            if columns == self.columns {
                return Ok(());
            }
            // The next round reads this version, or that of a task which was faster.
            let bytes = serde_json::to_vec(&columns)?;
            match store
                .put_opts(&next, bytes.into(), PutMode::Create.into())
                .await
            {
                Ok(_) | Err(object_store::Error::AlreadyExists { .. }) => {}
                Err(error) => return Err(error.into()),
            }
        }
    }

    /// Notes the names that differ, and returns the columns with those that the fields add.
    fn planned(&mut self, fields: &Fields) -> Vec<Column> {
        // The plan finds each field's column by its id, or else by its name.
        let plan = Plan::new(&self.columns, fields, Policy::Append);
        let mut columns = self.columns.clone();
        self.names.clear();

        for (field, target) in fields.list.iter().zip(plan.targets) {
            let mark = field.id.map(|id| fields.mark(id));
            let name = match target {
                FieldTarget::Column { index, name, .. } => {
                    // A table that was made again has other ids under the same names.
                    let series = |mark: Option<Mark>| mark.map(|mark| mark.series);
                    if mark.is_some() && series(columns[index].mark) != series(mark) {
                        columns[index].mark = mark;
                    }
                    name
                }
                FieldTarget::New | FieldTarget::Taken => {
                    let mut name = field.name.clone();
                    // Another field has the column of this name, so this one gets `NAME__ID`, with 0 for no id.
                    if target == FieldTarget::Taken {
                        let is_used = |name: &str| {
                            columns.iter().any(|column| column.name == name)
                                || fields.list.iter().any(|field| field.name == name)
                        };
                        name = free_name(&name, field.id.unwrap_or(0), is_used);
                    }
                    // A field without an id would not find such a column again.
                    if mark.is_some() {
                        let name = name.clone();
                        columns.push(Column { name, mark });
                    }
                    name
                }
            };
            if name != field.name {
                self.names.insert(field.name.clone(), name);
            }
        }
        columns
    }

    fn rename(&self, shape: &mut Shape, row: &mut Value) {
        if let Shape::Struct(fields) = shape {
            for (name, _) in fields {
                if let Some(column) = self.names.get(name) {
                    name.clone_from(column);
                }
            }
        }

        if let Value::Map(values) = row {
            let renamed = |(name, value): (Value, Value)| {
                let column = name.as_str().and_then(|name| self.names.get(name));
                (column.map_or(name, |column| column.as_str().into()), value)
            };
            *values = std::mem::take(values).into_iter().map(renamed).collect();
        }
    }
}
