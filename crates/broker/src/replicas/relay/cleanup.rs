//! The names of the relay's objects, and their removal.
//!
//! An object is `CLUSTER_ID/klamm-relay/DIRECTORY_ID/INCARNATION-SLOT/NUMBER`. The id of the writer's log directory
//! proves that a folder is this cluster's, since clusters from one template share their own id. Removing an object
//! too early costs only money, so nothing here has to wait for a follower.
//!
//! The *relay* replicates to other racks through an object store. A *slot* is the folder for the objects of one span of
//! time. A *sweep* removes the folders that their writers have left behind.

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use klamm_config::RemoteConfig;
use klamm_layout::objects::relay_folder;
use klamm_layout::store::StoreError;
use klamm_protocol::Uuid;
use tokio::time::sleep;

use super::{Relay, StoreRequest};
use crate::environment::TaskThread;
use crate::replicas::Replicas;

/// The folders that this process has written to, and has not removed yet. The newest is the last.
#[derive(Default)]
pub(super) struct Slots {
    folders: VecDeque<Slot>,
    count: u64,
}

#[derive(Clone)]
struct Slot {
    folder: String,
    began_ms: i64,
    objects: u64,
}

impl Relay {
    /// Returns a key that was never used.
    pub(super) fn next_key(&self, replicas: &Replicas) -> Option<String> {
        let now_ms = self.now_ms();
        let mut slots = self.slots.lock();
        if slots
            .folders
            .back()
            .is_none_or(|slot| now_ms - slot.began_ms >= self.slot_ms())
        {
            let directory_id = own_directories(replicas).next()?;
            slots.count += 1;
            let folder = format!(
                "{}/{directory_id}/{}-{}",
                self.root(),
                self.node.incarnation_id(),
                slots.count
            );
            slots.folders.push_back(Slot {
                folder,
                began_ms: now_ms,
                objects: 0,
            });
        }

        let slot = slots.folders.back_mut()?;
        slot.objects += 1;
        Some(format!("{}/{}", slot.folder, slot.objects))
    }

    pub(super) fn root(&self) -> String {
        relay_folder(self.node.cluster_id())
    }

    fn slot_ms(&self) -> i64 {
        self.node.environment().bounds().relay_slot_ms
    }

    /// Removes the folders of crashed processes, and objects that arrived after their folder was removed.
    async fn sweep(&self, owners: &BTreeSet<Uuid>) -> Result<(), StoreError> {
        let writers = self.list(&self.root()).await?;
        for writer in owners
            .iter()
            .map(ToString::to_string)
            .filter(|owner| writers.contains(owner))
        {
            let writer = format!("{}/{writer}", self.root());
            for folder in self
                .list(&writer)
                .await?
                .into_iter()
                .map(|slot| format!("{writer}/{slot}"))
            {
                if !self
                    .slots
                    .lock()
                    .folders
                    .iter()
                    .any(|slot| slot.folder == folder)
                {
                    self.remove(&folder, 0).await?;
                }
            }
        }
        self.requests.note_removal(None);
        Ok(())
    }

    async fn list(&self, folder: &str) -> Result<Vec<String>, StoreError> {
        self.requests.count(StoreRequest::List, 1);
        self.store
            .folders(folder)
            .await
            .inspect_err(|_| self.requests.count_failure(StoreRequest::List))
    }

    async fn remove(&self, folder: &str, known_objects: u64) -> Result<(), StoreError> {
        self.requests.count(StoreRequest::List, 1);
        self.requests.count(StoreRequest::Delete, known_objects);
        let removed = self.store.remove_folder(folder).await;
        let failure = removed
            .as_ref()
            .err()
            .map(|error| error.to_string().replace(folder, "FOLDER"));
        self.requests.note_removal(failure.as_deref());
        removed.inspect_err(|_| self.requests.count_failure(StoreRequest::Delete))
    }
}

/// Removes this process's objects once no follower can need them. Never returns.
pub(super) async fn remove_old_slots(relay: Arc<Relay>) {
    let mut is_failing = false;
    loop {
        let is_old = |slot: &Slot| relay.now_ms() - slot.began_ms >= 2 * relay.slot_ms();
        let Some(slot) = relay.slots.lock().folders.front().cloned().filter(is_old) else {
            sleep(Duration::from_millis(relay.slot_ms() as u64 / 2)).await;
            continue;
        };

        let removed = relay.remove(&slot.folder, slot.objects).await;
        // After a failure the sweeps take the folder, so that a store that never deletes cannot fill the memory.
        relay.slots.lock().folders.pop_front();
        if let Err(error) = &removed
            && !is_failing
        {
            tracing::warn!(
                "cannot delete temporary relay replication objects from the object store; retrying in the next \
                 cleanup: {error}"
            );
        }
        is_failing = removed.is_err();
    }
}

/// Sweeps at the start, each `klamm.remote.sweep.interval.ms`, and whenever a broker is fenced or a log directory has
/// left the metadata. A sweep that fails is repeated.
pub(crate) fn start_sweeps(replicas: &Arc<Replicas>) {
    let Some(relay) = replicas.relay().cloned() else {
        return;
    };
    let replicas = replicas.clone();

    relay
        .node
        .clone()
        .environment()
        .spawn(TaskThread::Control, move || async move {
            // `known` has every log directory that this task has seen in the metadata, and `swept` the owners of the
            // last sweep. The first sweep is due at once.
            let mut known = BTreeSet::new();
            let mut swept = BTreeSet::new();
            let mut due_ms = i64::MIN;

            loop {
                let image = relay.node.image().clone();
                let directories = |is_fenced| {
                    let brokers = image
                        .cluster
                        .brokers()
                        .filter(move |broker| broker.fenced == is_fenced);
                    brokers.flat_map(|broker| broker.directories.iter().copied())
                };
                let serving: BTreeSet<_> = directories(false).collect();
                known.extend(serving.iter().copied().chain(directories(true)));
                // Each serving broker sweeps its own folders. Those of fenced brokers, and of directories that have
                // left the metadata, are swept by all.
                let owners: BTreeSet<_> = known
                    .difference(&serving)
                    .copied()
                    .chain(own_directories(&replicas))
                    .collect();
                drop(image);

                // An owner that serves again is forgotten, so only a new owner causes a sweep before its time.
                swept.retain(|owner| owners.contains(owner));
                if owners != swept || relay.now_ms() >= due_ms {
                    match relay.sweep(&owners).await {
                        Ok(()) => {
                            let interval_ms =
                                RemoteConfig::new(&relay.node.layers()).sweep_interval_ms;
                            due_ms = relay.now_ms().saturating_add(interval_ms);
                            swept = owners;
                        }
                        // The tier's own sweep reports a store that cannot be reached.
                        Err(error) => {
                            tracing::debug!("postponed deleting temporary relay replication objects from the object \
                                store: {error}")
                        }
                    }
                }
                sleep(Duration::from_millis(relay.slot_ms() as u64)).await;
            }
        });
}

fn own_directories(replicas: &Replicas) -> impl Iterator<Item = Uuid> {
    replicas
        .log_dirs()
        .directories()
        .iter()
        .filter_map(|directory| directory.id())
}
