//! The worker's part in the gaps of change capture. It tells a source what has become of its topics, and shows the
//! stored gaps while no task runs.

use std::sync::Arc;

use parking_lot::Mutex;

/// The setting that accepts gaps by their ids. A source that has it stores gaps.
pub const ACCEPTED_GAPS: &str = "gaps.accept.list";
/// The `part` in the source partition of the gaps.
pub const GAPS_PART: &str = "gaps";

/// The topics that a connector has written, by the worker's tracking of topics. Cheap to clone.
#[derive(Debug, Clone, Default)]
pub struct WrittenTopics(Arc<Mutex<TopicHistory>>);

#[derive(Debug, Default)]
struct TopicHistory {
    earlier: Vec<String>,
    ids: Option<TopicIds>,
}

/// The result of one check of the written topics.
#[derive(Debug, Clone)]
pub struct TopicIds {
    /// A copy of a topic in another cluster has another id.
    pub cluster_id: String,
    /// Each topic's name and id. The id is `None` if the topic is deleted.
    pub topics: Vec<(String, Option<String>)>,
}

impl WrittenTopics {
    /// Sets the topics that were written before the task started.
    pub fn set_earlier(&self, topics: Vec<String>) {
        self.0.lock().earlier = topics;
    }

    /// Returns the topics that were written before the task started. They outlast a reset of the offsets.
    pub fn earlier(&self) -> Vec<String> {
        self.0.lock().earlier.clone()
    }

    /// Sets the result of the latest check.
    pub fn set_ids(&self, ids: TopicIds) {
        self.0.lock().ids = Some(ids);
    }

    /// Takes the result of the latest check; `None` if there was none since the last call.
    pub fn take_ids(&self) -> Option<TopicIds> {
        self.0.lock().ids.take()
    }
}
