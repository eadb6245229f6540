//! The map from partitions to their logs.
//!
//! It is not on the hot path: the broker keeps the `Arc<Log>` of each partition.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use klamm_layout::names::TopicPartition;
use klamm_protocol::Uuid;

use super::namesakes::{Duplicate, keep_better};
use super::{CreateError, Directories, LogDirectory};
use crate::checkpoint::PartitionMetadata;
use crate::disk::Disk;
use crate::error::StorageError;
use crate::log::Log;
use crate::sync::{Mutex, MutexGuard, RwLock, RwLockWriteGuard, rank};

/// The logs in all directories, by partition.
#[derive(Debug)]
pub struct Catalog {
    disk: Arc<dyn Disk>,
    directories: Arc<Directories>,
    contents: RwLock<Contents, rank::Catalog>,
    /// Held while a move begins or ends, or a replica is removed. The end of a move writes to the
    /// disk, and lookups in `contents` must not wait for that.
    changing: Mutex<(), rank::CatalogChange>,
    /// Set with `changing` held, when the clean shutdown begins.
    is_closing: AtomicBool,
}

/// A partition's log and where it is.
#[derive(Clone, Debug)]
pub struct Replica {
    /// The log.
    pub log: Arc<Log>,
    /// The directory that it is in.
    pub directory: Arc<LogDirectory>,
    /// The topic's id; `None` for folders of old brokers, and for empty logs that lost it with the power.
    /// [`Uuid::ZERO`] for a log that has records and lost it: they may be those of another topic that had the
    /// name before.
    pub topic_id: Option<Uuid>,
}

type ReplicaList = Vec<(TopicPartition, Replica)>;

/// A log that `LogDirs::open_separately` opened.
#[derive(Clone, Debug)]
pub(super) struct SeparateLog {
    pub(super) log: Arc<Log>,
    pub(super) directory: Arc<LogDirectory>,
}

/// A partition's folder that could not be loaded. It keeps the partition's name: nobody may begin a new log
/// in its place.
#[derive(Clone, Debug)]
pub struct FailedReplica {
    /// The directory that it is in.
    pub directory: Arc<LogDirectory>,
    /// The topic's id, where the folder still says it.
    pub topic_id: Option<Uuid>,
    pub(super) path: PathBuf,
    /// Its entry in the checkpoint. Without that, a later start would bring deleted records back.
    pub(super) log_start_offset: Option<i64>,
    /// The end of the committed records that it had.
    pub(super) high_watermark: i64,
}

/// The folders of one partition that were taken out.
#[derive(Default)]
pub(super) struct PartitionFolders {
    pub(super) replicas: Vec<Replica>,
    pub(super) future: Option<Replica>,
    pub(super) failed: Option<FailedReplica>,
}

impl PartitionFolders {
    /// Returns the directories whose checkpoints may have the partition.
    pub(super) fn directories(&self) -> Vec<Arc<LogDirectory>> {
        let loaded = self.replicas.iter().map(|replica| &replica.directory);
        let failed = self.failed.iter().map(|failed| &failed.directory);
        loaded.chain(failed).cloned().collect()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.replicas.is_empty() && self.future.is_none() && self.failed.is_none()
    }
}

/// The logs in all directories, by the part that they play.
#[derive(Debug, Default)]
struct Contents {
    /// Rises with every change.
    version: u64,
    replicas: BTreeMap<TopicPartition, Replica>,
    /// Replicas being filled to replace the current one in another directory.
    futures: BTreeMap<TopicPartition, Replica>,
    /// Replicas of other topics that have, or had, the same name as one in `replicas`.
    namesakes: BTreeMap<TopicPartition, Vec<Replica>>,
    /// Partitions whose folder could not be loaded.
    failed: BTreeMap<TopicPartition, FailedReplica>,

    /// Logs that are opened separately from the partitions: the metadata log.
    separate: BTreeMap<TopicPartition, SeparateLog>,
    /// The names of such logs, also if they are in other directories than these.
    reserved: BTreeSet<TopicPartition>,
}

impl Contents {
    /// Refuses a name that has a log, is reserved, or has a folder that could not be loaded.
    fn check_unused(&self, partition: &TopicPartition) -> Result<(), CreateError> {
        if let Some(replica) = self.replicas.get(partition) {
            let partition = partition.clone();
            let path = replica.directory.path().to_owned();
            return Err(CreateError::Exists { partition, path });
        }
        if self.reserved.contains(partition) {
            return Err(CreateError::Reserved(partition.clone()));
        }
        match self.failed.get(partition) {
            Some(failed) => Err(CreateError::Failed {
                path: failed.path.clone(),
            }),
            None => Ok(()),
        }
    }
}

impl Catalog {
    pub(super) fn new(directories: &Arc<Directories>) -> Self {
        Self {
            disk: Arc::clone(&directories.disk),
            directories: Arc::clone(directories),
            contents: RwLock::default(),
            changing: Mutex::default(),
            is_closing: AtomicBool::new(false),
        }
    }

    /// Returns a number that rises whenever the catalog may have changed.
    pub(super) fn version(&self) -> u64 {
        self.contents.read().version
    }

    /// Locks the contents for a change. All changes come through here, so that the version rises.
    fn edit(&self) -> RwLockWriteGuard<'_, Contents> {
        let mut contents = self.contents.write();
        contents.version += 1;
        contents
    }

    /// The partition's replica.
    pub fn get(&self, partition: &TopicPartition) -> Option<Replica> {
        self.contents.read().replicas.get(partition).cloned()
    }

    /// The replica that is being filled to replace the current one.
    pub fn future(&self, partition: &TopicPartition) -> Option<Replica> {
        self.contents.read().futures.get(partition).cloned()
    }

    /// Returns the partition's folder if it could not be loaded.
    pub fn failed(&self, partition: &TopicPartition) -> Option<FailedReplica> {
        self.contents.read().failed.get(partition).cloned()
    }

    /// All replicas, by partition.
    pub fn replicas(&self) -> Vec<(TopicPartition, Replica)> {
        listed(&self.contents.read().replicas)
    }

    /// All replicas that are being filled to replace others.
    pub fn futures(&self) -> Vec<(TopicPartition, Replica)> {
        listed(&self.contents.read().futures)
    }

    /// Returns the partitions that have a folder here, also one that is being filled or could not be loaded.
    pub fn partitions_with_folders(&self) -> BTreeSet<TopicPartition> {
        let contents = self.contents.read();
        let loaded = contents.replicas.keys().chain(contents.futures.keys());
        let others = contents.namesakes.keys().chain(contents.failed.keys());
        loaded.chain(others).cloned().collect()
    }

    /// Returns the directory's folders that could not be loaded.
    pub(super) fn failed_in(
        &self,
        directory: &Arc<LogDirectory>,
    ) -> Vec<(TopicPartition, FailedReplica)> {
        let contents = self.contents.read();
        let here = contents
            .failed
            .iter()
            .filter(|(_, failed)| Arc::ptr_eq(&failed.directory, directory));
        here.map(|(name, failed)| (name.clone(), failed.clone()))
            .collect()
    }

    /// Visits the current replicas in a directory. `visit` must not wait: the map of partitions is locked.
    pub(super) fn visit_replicas(
        &self,
        directory: &Arc<LogDirectory>,
        mut visit: impl FnMut(&TopicPartition, &Replica),
    ) {
        let contents = self.contents.read();
        let namesakes = contents
            .namesakes
            .iter()
            .flat_map(|(name, all)| all.iter().map(move |one| (name, one)));
        for (name, replica) in contents.replicas.iter().chain(namesakes) {
            if Arc::ptr_eq(&replica.directory, directory) {
                visit(name, replica);
            }
        }
    }

    /// Visits the current logs in a directory, with those that were opened separately.
    pub(super) fn visit_logs(
        &self,
        directory: &Arc<LogDirectory>,
        mut visit: impl FnMut(&TopicPartition, &Arc<Log>),
    ) {
        self.visit_replicas(directory, |name, replica| visit(name, &replica.log));
        for (name, separate) in &self.contents.read().separate {
            if Arc::ptr_eq(&separate.directory, directory) {
                visit(name, &separate.log);
            }
        }
    }

    /// Excludes the start and end of moves, and the removal of replicas.
    pub(super) fn lock_changes(&self) -> MutexGuard<'_, ()> {
        self.changing.lock()
    }

    /// Reads both under one lock. A move that ended between two reads would be in neither.
    pub(super) fn replicas_and_futures(&self) -> (ReplicaList, ReplicaList) {
        let contents = self.contents.read();
        (listed(&contents.replicas), listed(&contents.futures))
    }

    /// Rejects a name that no new log may take.
    pub(super) fn check_unused(&self, partition: &TopicPartition) -> Result<(), CreateError> {
        self.contents.read().check_unused(partition)
    }

    /// Adds the replica that `create` returns. No other thread can take the name meanwhile.
    pub(super) fn insert_new(
        &self,
        partition: &TopicPartition,
        create: impl FnOnce() -> Result<Replica, CreateError>,
    ) -> Result<Replica, CreateError> {
        let mut contents = self.edit();
        contents.check_unused(partition)?;
        let replica = create()?;
        contents.replicas.insert(partition.clone(), replica.clone());
        Ok(replica)
    }

    pub(super) fn insert_current(&self, partition: &TopicPartition, replica: Replica) {
        self.edit().replicas.insert(partition.clone(), replica);
    }

    pub(super) fn remove_current(&self, partition: &TopicPartition) -> Option<Replica> {
        self.edit().replicas.remove(partition)
    }

    pub(super) fn insert_future(&self, partition: &TopicPartition, future: Replica) {
        self.edit().futures.insert(partition.clone(), future);
    }

    pub(super) fn remove_future(&self, partition: &TopicPartition) -> Option<Replica> {
        self.edit().futures.remove(partition)
    }

    /// Makes the future replica the current one.
    pub(super) fn promote_future(&self, partition: &TopicPartition, future: Replica) {
        let mut contents = self.edit();
        contents.futures.remove(partition);
        contents.replicas.insert(partition.clone(), future);
    }

    /// Ends all moves and replacements for a clean shutdown. Returns the future logs of the moves.
    pub(super) fn begin_closing(&self) -> BTreeMap<TopicPartition, Replica> {
        let _changing = self.lock_changes();
        self.is_closing.store(true, Ordering::Release);
        std::mem::take(&mut self.edit().futures)
    }

    pub(super) fn is_closing(&self) -> bool {
        self.is_closing.load(Ordering::Acquire)
    }

    pub(super) fn take_namesakes(&self, partition: &TopicPartition) -> Vec<Replica> {
        let namesakes = self.edit().namesakes.remove(partition);
        namesakes.unwrap_or_default()
    }

    pub(super) fn insert_failed(&self, partition: &TopicPartition, failed: FailedReplica) {
        self.edit().failed.insert(partition.clone(), failed);
    }

    /// Prevents any topic's partition from taking this name.
    pub(super) fn reserve(&self, partition: &TopicPartition) {
        self.edit().reserved.insert(partition.clone());
    }

    pub(super) fn insert_separate(&self, partition: &TopicPartition, separate: SeparateLog) {
        self.reserve(partition);
        self.edit().separate.insert(partition.clone(), separate);
    }

    pub(super) fn remove_separate(&self, partition: &TopicPartition) {
        self.edit().separate.remove(partition);
    }

    pub(super) fn directory_of_separate(
        &self,
        partition: &TopicPartition,
    ) -> Option<Arc<LogDirectory>> {
        let contents = self.contents.read();
        Some(Arc::clone(&contents.separate.get(partition)?.directory))
    }

    /// Adds a loaded replica. Returns both copies if its topic has one already.
    pub(super) fn add_replica(
        &self,
        partition: &TopicPartition,
        replica: Replica,
    ) -> Option<Duplicate> {
        let Contents {
            replicas,
            namesakes,
            ..
        } = &mut *self.edit();
        let first = match replicas.entry(partition.clone()) {
            Entry::Occupied(first) => first.into_mut(),
            Entry::Vacant(place) => {
                place.insert(replica);
                return None;
            }
        };

        let mut known =
            std::iter::once(first).chain(namesakes.get_mut(partition).into_iter().flatten());
        if let Some(known) = known.find(|known| known.topic_id == replica.topic_id) {
            return Some(keep_better(known, replica));
        }

        namesakes
            .entry(partition.clone())
            .or_default()
            .push(replica);
        None
    }

    pub(super) fn add_future(
        &self,
        partition: &TopicPartition,
        replica: Replica,
    ) -> Option<Duplicate> {
        let futures = &mut self.edit().futures;
        if let Some(known) = futures.get_mut(partition) {
            return Some(keep_better(known, replica));
        }
        futures.insert(partition.clone(), replica);
        None
    }

    /// Makes this topic's replica the partition's current one, if loading has found one. The former
    /// current one becomes a namesake.
    pub(super) fn choose(&self, partition: &TopicPartition, topic_id: Uuid) {
        let _changing = self.lock_changes();
        let Contents {
            replicas,
            namesakes,
            ..
        } = &mut *self.edit();
        let Some(others) = namesakes.get_mut(partition) else {
            return;
        };

        let chosen = others
            .iter()
            .position(|other| other.topic_id == Some(topic_id));
        if let Some(chosen) = chosen.map(|index| others.swap_remove(index)) {
            others.extend(replicas.insert(partition.clone(), chosen));
        }
    }

    /// Takes out those folders of a partition whose topic id is meant.
    pub(super) fn take_out(
        &self,
        partition: &TopicPartition,
        is_meant: impl Fn(Option<Uuid>) -> bool,
    ) -> PartitionFolders {
        let _changing = self.lock_changes();
        let contents = &mut *self.edit();
        let name = partition..=partition;
        let is_its = |_: &TopicPartition, replica: &mut Replica| is_meant(replica.topic_id);

        let mut taken = PartitionFolders::default();
        let current = contents.replicas.extract_if(name.clone(), is_its);
        taken.replicas.extend(current.map(|(_, replica)| replica));
        if let Some(namesakes) = contents.namesakes.get_mut(partition) {
            let meant = namesakes.extract_if(.., |replica| is_meant(replica.topic_id));
            taken.replicas.extend(meant);
        }

        let future = contents.futures.extract_if(name.clone(), is_its).next();
        taken.future = future.map(|(_, future)| future);
        let failed = contents
            .failed
            .extract_if(name, |_, failed| is_meant(failed.topic_id))
            .next();
        taken.failed = failed.map(|(_, failed)| failed);
        taken
    }

    /// Gives a replica its topic's id, in its folder as well, if it has none or a damaged one.
    pub fn assign_topic_id(
        &self,
        partition: &TopicPartition,
        topic_id: Uuid,
    ) -> Result<(), StorageError> {
        let replicas = &mut self.edit().replicas;
        let is_known = |replica: &Replica| {
            replica.topic_id.is_some_and(|id| {
                id != Uuid::ZERO && !PartitionMetadata::is_damaged_id(id, topic_id)
            })
        };

        let Some(replica) = replicas
            .get_mut(partition)
            .filter(|replica| !is_known(replica))
        else {
            return Ok(());
        };

        let written = PartitionMetadata { topic_id }.write(
            &*self.disk,
            &replica.log.dir(),
            /* sync */ true,
        );
        self.directories.on(&replica.directory, written)?;
        replica.topic_id = Some(topic_id);
        Ok(())
    }
}

fn listed(replicas: &BTreeMap<TopicPartition, Replica>) -> Vec<(TopicPartition, Replica)> {
    replicas
        .iter()
        .map(|(partition, replica)| (partition.clone(), replica.clone()))
        .collect()
}
