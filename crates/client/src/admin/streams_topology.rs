//! The subtopologies and tasks of a streams group, as its members name them and its coordinator describes them.

use std::collections::BTreeSet;

use super::NewTopic;

/// A task: the id of a subtopology, and a partition.
pub type StreamsTask = (String, i32);

/// The tasks of a member.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct StreamsTasks {
    /// Tasks that it runs.
    pub active: BTreeSet<StreamsTask>,
    /// Tasks whose state it keeps a copy of.
    pub standby: BTreeSet<StreamsTask>,
    /// Tasks whose state it copies in order to run them later.
    pub warmup: BTreeSet<StreamsTask>,
}

impl StreamsTasks {
    /// Reads the lists of active, standby and warm-up tasks of any message.
    pub(crate) fn read<T>(lists: [&[T]; 3], parts: impl Fn(&T) -> (&str, &[i32])) -> Self {
        let [active, standby, warmup] = lists.map(|list| {
            let parts = list.iter().map(&parts);
            parts
                .flat_map(|(id, partitions)| partitions.iter().map(|index| (id.to_owned(), *index)))
                .collect()
        });
        Self {
            active,
            standby,
            warmup,
        }
    }

    pub(crate) fn union(&self, other: &Self) -> Self {
        Self {
            active: &self.active | &other.active,
            standby: &self.standby | &other.standby,
            warmup: &self.warmup | &other.warmup,
        }
    }
}

/// The topics of one subtopology. Members must list them in the same order; Java sorts them by name.
#[derive(Debug, Clone, Default)]
pub struct Subtopology {
    /// Its id.
    pub id: String,
    /// Input topics of the application.
    pub source_topics: Vec<String>,
    /// Repartition topics that it reads; the coordinator creates them.
    pub repartition_sources: Vec<NewTopic>,
    /// Repartition topics that it writes.
    pub repartition_sinks: Vec<String>,
    /// Changelogs of its stores; the coordinator creates them.
    pub changelogs: Vec<NewTopic>,
    /// Sets of its topics that need the same number of partitions.
    pub copartitioned: Vec<Vec<String>>,
}
