//! Publishes a partition's files and its next offset in one atomic step.
//!
//! 1. The files are uploaded under temporary names into the partition's journal folder.
//! 2. A commit with the next number is created, on the condition that it does not exist. This is the atomic
//!    step.
//! 3. The files are renamed to their final paths, and older entries of the folder are deleted.
//!
//! A task that opens the partition repeats step 3 for the newest commit. Of two tasks that both believe that
//! they own the partition, the second fails at step 2. File boundaries need not be reproducible, so files may
//! end by the wall clock.

use std::hash::{BuildHasher, RandomState};
use std::sync::Arc;

use klamm_connect_api::{Context, Error, TopicPartition};
use object_store::path::Path;
use object_store::{ObjectStore, ObjectStoreExt, PutMode};
use serde::{Deserialize, Serialize};

type Failure = Box<dyn std::error::Error + Send + Sync>;

const FENCED: &str = "another task has written to this partition in the meantime";

pub(super) struct Journal {
    store: Arc<dyn ObjectStore>,
    folder: Path,
    /// The number of the newest commit; 0 before the first.
    number: u64,
    newest: Commit,
    /// The id that the next commit gets. Without one, the next task adopts the topic that it finds.
    topic_id: Option<String>,
}

#[derive(Default, Serialize, Deserialize)]
struct Commit {
    /// `None` leaves the position to the consumer group.
    next_offset: Option<i64>,
    /// The topic that `next_offset` is an offset of.
    #[serde(default)]
    topic_id: Option<String>,
    /// Temporary names, each with its final path.
    files: Vec<(String, String)>,
}

impl Journal {
    pub(super) async fn recover(
        store: &Arc<dyn ObjectStore>,
        connector: &str,
        partition: &TopicPartition,
    ) -> Result<Self, Error> {
        Self::open(
            store,
            Path::from_iter(["_journal", connector, &partition.to_string()]),
        )
        .await
    }

    /// Leaves the positions of all of a connector's partitions to its consumer group, also those of deleted topics.
    pub(super) async fn reset_all(
        store: &Arc<dyn ObjectStore>,
        connector: &str,
    ) -> Result<(), Error> {
        let parent = Path::from_iter(["_journal", connector]);
        let listed = store
            .list_with_delimiter(Some(&parent))
            .await
            .context(format!("could not list {parent}"))?;
        for folder in listed.common_prefixes {
            if folder.extension() != Some("schema") {
                Self::open(store, folder)
                    .await?
                    .commit(None, Vec::new())
                    .await?;
            }
        }
        Ok(())
    }

    async fn open(store: &Arc<dyn ObjectStore>, folder: Path) -> Result<Self, Error> {
        let mut journal = Self {
            store: Arc::clone(store),
            folder,
            number: 0,
            newest: Commit::default(),
            topic_id: None,
        };
        journal.load().await.context(format!(
            "could not recover {} in the object store",
            journal.folder
        ))?;
        Ok(journal)
    }

    /// Ties the journal to a topic. Halts if its offset is one of another topic of the same name.
    pub(super) fn claim(&mut self, topic_id: Option<String>) -> Result<(), Error> {
        if let (Some(stored), Some(found)) = (&self.newest.topic_id, &topic_id)
            && stored != found
        {
            return Err(Error::halt(format!(
                "the offset in {} belongs to the topic with the id {stored}, and this topic has the id {found}: it \
                 was recreated, or is in another cluster. Stop the connector, reset or set its offsets, and resume it",
                self.folder
            )));
        }
        self.topic_id = topic_id.or_else(|| self.newest.topic_id.clone());
        Ok(())
    }

    pub(super) fn next_offset(&self) -> Option<i64> {
        self.newest.next_offset
    }

    pub(super) fn next_number(&self) -> u64 {
        self.number + 1
    }

    /// Publishes files by their paths. After an error the journal must be recovered.
    pub(super) async fn commit(
        &mut self,
        next_offset: Option<i64>,
        files: Vec<(String, Vec<u8>)>,
    ) -> Result<(), Error> {
        self.append(next_offset, files)
            .await
            .context("could not write to the object store")
    }

    async fn load(&mut self) -> Result<(), Failure> {
        let entries = self.entries().await?;
        self.number = newest_commit(&entries);
        if self.number > 0 {
            self.newest = serde_json::from_slice(
                &self
                    .store
                    .get(&self.commit_path(self.number))
                    .await?
                    .bytes()
                    .await?,
            )?;
        }
        self.publish(entries).await
    }

    /// Carries out the three steps in this module's description.
    async fn append(
        &mut self,
        next_offset: Option<i64>,
        files: Vec<(String, Vec<u8>)>,
    ) -> Result<(), Failure> {
        let number = self.next_number();
        let mut commit = Commit {
            next_offset,
            topic_id: self.topic_id.clone(),
            files: Vec::new(),
        };
        if let Err(error) = self.stage(files, &mut commit).await {
            // On a full disk, the leftovers of each attempt would take the space that the next one needs.
            for (name, _) in &commit.files {
                let _ = self.store.delete(&self.path(name)).await;
            }
            return Err(error.into());
        }

        match self
            .store
            .put_opts(
                &self.commit_path(number),
                serde_json::to_vec(&commit)?.into(),
                PutMode::Create.into(),
            )
            .await
        {
            Err(object_store::Error::AlreadyExists { .. }) => return Err(FENCED.into()),
            outcome => outcome?,
        };

        // The creation also succeeds if another task has used this number, committed again, and deleted the older
        // commit. Only the listing shows that.
        let entries = self.entries().await?;
        if newest_commit(&entries) != number {
            return Err(FENCED.into());
        }

        self.number = number;
        self.newest = commit;
        self.publish(entries).await
    }

    async fn stage(
        &self,
        files: Vec<(String, Vec<u8>)>,
        commit: &mut Commit,
    ) -> object_store::Result<()> {
        for (path, bytes) in files {
            let name = format!(
                "{:020}.{:016x}.staged",
                self.next_number(),
                RandomState::new().hash_one(&path)
            );
            self.store.put(&self.path(&name), bytes.into()).await?;
            commit.files.push((name, path));
        }
        Ok(())
    }

    /// Gives the newest commit's files their final paths, and deletes older entries. Entries with a
    /// higher number stay, since another task may be about to commit them.
    async fn publish(&self, mut entries: Vec<(u64, Path)>) -> Result<(), Failure> {
        for (name, path) in &self.newest.files {
            let staged = self.path(name);
            unless_gone(self.store.rename(&staged, &Path::parse(path)?).await)?;
            entries.retain(|(_, path)| *path != staged);
        }
        for (number, path) in entries {
            if number <= self.number && path != self.commit_path(self.number) {
                unless_gone(self.store.delete(&path).await)?;
            }
        }
        Ok(())
    }

    /// Lists the commits and temporary files, each with its number.
    async fn entries(&self) -> object_store::Result<Vec<(u64, Path)>> {
        let paths = self
            .store
            .list_with_delimiter(Some(&self.folder))
            .await?
            .objects
            .into_iter()
            .map(|object| object.location);
        Ok(paths
            .filter_map(|path| Some((path.filename()?.split_once('.')?.0.parse().ok()?, path)))
            .collect())
    }

    fn commit_path(&self, number: u64) -> Path {
        self.path(&format!("{number:020}.commit"))
    }

    fn path(&self, name: &str) -> Path {
        self.folder.clone().join(name)
    }
}

fn newest_commit(entries: &[(u64, Path)]) -> u64 {
    entries
        .iter()
        .filter(|(_, path)| path.extension() == Some("commit"))
        .map(|(number, _)| *number)
        .max()
        .unwrap_or(0)
}

/// An entry that is gone was handled by an earlier attempt or by another task.
fn unless_gone(outcome: object_store::Result<()>) -> object_store::Result<()> {
    if matches!(outcome, Err(object_store::Error::NotFound { .. })) {
        Ok(())
    } else {
        outcome
    }
}
