//! Leads from a [`GroupMetadata`] back to the consumer that has handed it out.
//!
//! `send_offsets_to_transaction` gets offsets by topic name, and only the consumer knows which topic had that name
//! when it read them. `GroupMetadata` is a released struct with public fields and cannot carry more, so the process
//! keeps a list of such consumers.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

use parking_lot::Mutex;

use super::ConsumerShared;
use crate::TopicPartition;
use crate::group::offsets::{GroupMetadata, GroupOffset};
use crate::group::topic_ids::TopicIds;

/// Each consumer is listed once. The one that last handed out its metadata is at the end.
static READERS: Mutex<Vec<Reader>> = Mutex::new(Vec::new());

struct Reader {
    consumer: Weak<ConsumerShared>,
    group_id: String,
    /// It is empty for a consumer that assigns its partitions itself.
    member_id: String,
}

pub(super) fn note(consumer: &Arc<ConsumerShared>, group: &GroupMetadata) {
    let consumer = Arc::downgrade(consumer);
    let mut readers = READERS.lock();
    readers
        .retain(|reader| reader.consumer.strong_count() > 0 && !reader.consumer.ptr_eq(&consumer));
    readers.push(Reader {
        consumer,
        group_id: group.group_id.clone(),
        member_id: group.member_id.clone(),
    });
}

/// Returns the topics that these offsets were read from. It has none if no consumer of this process has handed
/// out `group` in this cluster.
pub(crate) fn topics_read(
    cluster_id: Option<&str>,
    group: &GroupMetadata,
    offsets: &BTreeMap<TopicPartition, GroupOffset>,
) -> TopicIds {
    let consumers: Vec<_> = READERS
        .lock()
        .iter()
        .filter(|reader| reader.group_id == group.group_id && reader.member_id == group.member_id)
        .filter_map(|reader| reader.consumer.upgrade())
        .collect();

    let mut topics = TopicIds::new();
    // Consumers that are no members share the empty id. If two have a partition, the later one counts.
    for consumer in consumers {
        if cluster_id.is_some() && consumer.cluster.metadata().cluster_id.as_deref() == cluster_id {
            topics.extend(
                consumer
                    .state
                    .lock()
                    .positions
                    .topics_of_deliveries(offsets),
            );
        }
    }
    topics
}
