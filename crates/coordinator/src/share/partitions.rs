//! Which partitions of a share group have a state with the share coordinator.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use klamm_protocol::Uuid;

use crate::assignor::Partitions;

/// Topics with their names and some of their partitions.
pub(super) type Topics = BTreeMap<Uuid, (Arc<str>, BTreeSet<i32>)>;

/// The partitions of a group, by the progress of their states.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct StatePartitions {
    /// Being initialised.
    pub(super) initializing: Topics,
    /// These may be assigned.
    pub(super) initialized: Topics,
    /// Being deleted.
    pub(super) deleting: BTreeMap<Uuid, Arc<str>>,
}

impl StatePartitions {
    /// Marks these partitions as being initialised, whatever they were before.
    pub(super) fn start(&mut self, topics: &Topics) {
        for (topic_id, topic) in topics {
            self.deleting.remove(topic_id);
            add(&mut self.initializing, *topic_id, topic);
        }
    }

    /// Ends the initialisation of these partitions. They can be assigned if `is_done`.
    pub(super) fn started(&mut self, partitions: &Partitions, is_done: bool) {
        for (topic_id, started) in partitions {
            let Some((name, initializing)) = self.initializing.get_mut(topic_id) else {
                continue;
            };
            let ended: BTreeSet<i32> = initializing.intersection(started).copied().collect();
            initializing.retain(|partition| !ended.contains(partition));
            let topic = (Arc::clone(name), ended);

            if initializing.is_empty() {
                self.initializing.remove(topic_id);
            }
            if is_done {
                add(&mut self.initialized, *topic_id, &topic);
            }
        }
    }

    /// The partitions that may be assigned.
    pub(super) fn assignable(&self) -> Partitions {
        self.initialized
            .iter()
            .map(|(id, (_, partitions))| (*id, partitions.clone()))
            .collect()
    }

    /// Forgets these topics, whose states need no deletion any more.
    pub(super) fn forget(&mut self, topics: &[Uuid]) {
        for id in topics {
            self.initializing.remove(id);
            self.initialized.remove(id);
            self.deleting.remove(id);
        }
    }
}

fn add(topics: &mut Topics, topic_id: Uuid, (name, partitions): &(Arc<str>, BTreeSet<i32>)) {
    if !partitions.is_empty() {
        let (_, known) = topics
            .entry(topic_id)
            .or_insert_with(|| (Arc::clone(name), BTreeSet::new()));
        known.extend(partitions);
    }
}
