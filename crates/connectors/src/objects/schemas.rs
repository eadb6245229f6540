//! One schema for all Avro or Parquet files of a topic, since readers take a folder as one table.
//!
//! The schema only grows: a file gets all fields that earlier ones had, with their types. Its versions are
//! numbered objects in the journal, each created on the condition that it does not exist, so tasks share them.
//!
//! The journal is the store's folder `_journal`. A `Shape` is a schema, and a `Draft` a file that is not written
//! yet. Versions count from 1, so the number 0 means that none was read.

use std::collections::HashMap;
use std::sync::Arc;

use klamm_connect_api::{Context, Error, SinkTaskContext};
use object_store::path::Path;
use object_store::{ObjectStore, ObjectStoreExt, PutMode};

use super::fitting;
use super::format::Draft;
use super::shape::Shape;

type Failure = Box<dyn std::error::Error + Send + Sync>;

pub(super) struct Schemas {
    store: Arc<dyn ObjectStore>,
    context: SinkTaskContext,
    /// Whether values are [fitted](fitting) into the columns of earlier files.
    keeps_types: bool,
    /// The newest version that was read of each topic, with its number.
    known: HashMap<String, (u64, Shape)>,
}

impl Schemas {
    pub(super) fn new(
        store: &Arc<dyn ObjectStore>,
        context: &SinkTaskContext,
        keeps_types: bool,
    ) -> Self {
        Self {
            store: Arc::clone(store),
            context: context.clone(),
            keeps_types,
            known: HashMap::new(),
        }
    }

    /// Widens a file's shape to that of its topic, and the topic's to it. If they contradict each other, the
    /// file keeps its own and the status says so.
    pub(super) async fn conform(&mut self, topic: &str, draft: &mut Draft) -> Result<(), Error> {
        self.merge(topic, draft).await.context(format!(
            "could not save the schema of {topic} in the object store"
        ))
    }

    async fn merge(&mut self, topic: &str, draft: &mut Draft) -> Result<(), Failure> {
        let folder = Path::from_iter([
            "_journal",
            self.context.connector(),
            &format!("{topic}.schema"),
        ]);
        let path = |number: u64| folder.clone().join(format!("{number:020}.json"));

        if !self.known.contains_key(topic) {
            let listed = self.store.list_with_delimiter(Some(&folder)).await?.objects;
            let numbers = listed.iter().filter_map(|object| {
                object
                    .location
                    .filename()?
                    .strip_suffix(".json")?
                    .parse()
                    .ok()
            });
            let newest: u64 = numbers.max().unwrap_or(0);
            // The loop below reads the next version, so it starts one before the newest.
            self.known
                .insert(topic.to_owned(), (newest.saturating_sub(1), Shape::Unknown));
        }

        let (number, known) = self
            .known
            .get_mut(topic)
            .ok_or("the topic's stored schema has not been loaded")?;
        loop {
            // Other tasks may have stored newer versions, which are read first.
            match self.store.get(&path(*number + 1)).await {
                Ok(newer) => {
                    *known = Shape::from_stored(&newer.bytes().await?).ok_or("it is malformed")?;
                    *number += 1;
                    continue;
                }
                Err(object_store::Error::NotFound { .. }) => {}
                Err(error) => return Err(error.into()),
            }

            let mut merged = known.clone();
            if self.keeps_types {
                // Values that their column cannot hold exactly move to further columns. Each path begins with a
                // dot.
                for column in fitting::fit(&mut merged, draft) {
                    let message = format!(
                        "the additional column {topic}{column} holds the values that do not fit the type that their \
                         field has in earlier files; to see that column, configure readers to merge the schemas of \
                         all files"
                    );
                    self.context
                        .warnings()
                        .set(&format!("{topic}{column}"), &message);
                }
            }

            let shape = &mut draft.shape;
            if !merged.admits(shape) {
                let message = format!(
                    "a file of {topic} has different types than the earlier ones, so the files can no longer be read \
                     as one table"
                );
                self.context.warnings().set(topic, &message);
                return Ok(());
            }

            merged.merge(shape.clone());
            // The stored version covers the file. After storing a new one, the next round ends here too.
            if merged == *known {
                *shape = merged;
                return Ok(());
            }
            // Before the first version there are no earlier files to warn about.
            if let Some(field) = known.first_widened(&merged)
                && *number > 0
            {
                let message = format!(
                    "{topic}{field} had only integers or nulls in earlier files, and has another type from now on. A reader \
                     that takes the types of the first file changes its values, so configure it to merge the \
                     schemas of all files"
                );
                self.context
                    .warnings()
                    .set(&format!("{topic}{field}"), &message);
            }

            let bytes = merged.to_stored()?;
            match self
                .store
                .put_opts(&path(*number + 1), bytes.into(), PutMode::Create.into())
                .await
            {
                Ok(_) => {
                    *number += 1;
                    *known = merged;
                }
                // Another task was faster. The next round reads its version.
                Err(object_store::Error::AlreadyExists { .. }) => {}
                Err(error) => return Err(error.into()),
            }
        }
    }
}
