//! The requests to another broker's share coordinators, each for many partitions of one group.

use std::collections::BTreeMap;

use klamm_coordinator::{ShareStateBatch, ShareStateKey, ShareStateReply, ShareStateResult};
use klamm_protocol::messages::read_share_group_state_response::StateBatch as ReadBatch;
use klamm_protocol::messages::write_share_group_state_request::StateBatch as WrittenBatch;
use klamm_protocol::{ApiKey, Uuid};

use super::ShareStateRequest;
use crate::peers::{Entry, Outcomes, PeerError, Recipient};

/// The encoded size of a partition and its topic id, without state batches.
const PARTITION_BYTES: usize = 48;

/// A request about one share partition.
pub(crate) struct StateEntry {
    pub(super) key: ShareStateKey,
    pub(super) request: ShareStateRequest,
}

type SendResult = Result<Outcomes<StateEntry>, PeerError>;

impl Entry for StateEntry {
    /// The request type and the group id.
    type Class = (ApiKey, String);
    type Key = (Uuid, i32);
    type Outcome = ShareStateResult;

    fn key(&self) -> Self::Key {
        (self.key.topic_id, self.key.partition)
    }

    fn size_bytes(&self) -> usize {
        match &self.request {
            ShareStateRequest::Write(change) => PARTITION_BYTES + size_of_val(&change.batches[..]),
            _ => PARTITION_BYTES,
        }
    }

    async fn send(entries: Vec<Self>, recipient: Recipient<'_>) -> SendResult {
        match entries[0].request {
            ShareStateRequest::Initialize { .. } => initialize(&entries, recipient).await,
            ShareStateRequest::Read { .. } => read(&entries, recipient).await,
            ShareStateRequest::Write(_) => write(&entries, recipient).await,
            ShareStateRequest::Delete => delete(&entries, recipient).await,
            ShareStateRequest::ReadSummary => read_summary(&entries, recipient).await,
        }
    }
}

async fn initialize(entries: &[StateEntry], recipient: Recipient<'_>) -> SendResult {
    use klamm_protocol::messages::initialize_share_group_state_request::{
        InitializeShareGroupStateRequest, InitializeStateData, PartitionData,
    };
    let topics = by_topic(entries, |partition, request| match request {
        ShareStateRequest::Initialize {
            state_epoch,
            start_offset,
        } => Some(PartitionData {
            partition,
            state_epoch: *state_epoch,
            start_offset: *start_offset,
        }),
        _ => None,
    });
    let request = InitializeShareGroupStateRequest {
        group_id: entries[0].key.group_id.as_str().into(),
        topics: topics
            .map(|(topic_id, partitions)| InitializeStateData {
                topic_id,
                partitions,
            })
            .collect(),
    };

    let mut outcomes = BTreeMap::new();
    for topic in recipient.call(&request).await?.results {
        for result in topic.partitions {
            let outcome = result.error_code.check().map(|()| ShareStateReply::Stored);
            outcomes.insert((topic.topic_id, result.partition), outcome);
        }
    }
    Ok(outcomes)
}

async fn read(entries: &[StateEntry], recipient: Recipient<'_>) -> SendResult {
    use klamm_protocol::messages::read_share_group_state_request::{
        PartitionData, ReadShareGroupStateRequest, ReadStateData,
    };
    let topics = by_topic(entries, |partition, request| match request {
        ShareStateRequest::Read { leader_epoch } => Some(PartitionData {
            partition,
            leader_epoch: *leader_epoch,
        }),
        _ => None,
    });
    let request = ReadShareGroupStateRequest {
        group_id: entries[0].key.group_id.as_str().into(),
        topics: topics
            .map(|(topic_id, partitions)| ReadStateData {
                topic_id,
                partitions,
            })
            .collect(),
    };

    let mut outcomes = BTreeMap::new();
    for topic in recipient.call(&request).await?.results {
        for result in topic.partitions {
            let outcome = result.error_code.check().map(|()| ShareStateReply::State {
                state_epoch: result.state_epoch,
                start_offset: result.start_offset,
                batches: result.state_batches.iter().map(from_wire).collect(),
            });
            outcomes.insert((topic.topic_id, result.partition), outcome);
        }
    }
    Ok(outcomes)
}

async fn write(entries: &[StateEntry], recipient: Recipient<'_>) -> SendResult {
    use klamm_protocol::messages::write_share_group_state_request::{
        PartitionData, WriteShareGroupStateRequest, WriteStateData,
    };
    let topics = by_topic(entries, |partition, request| match request {
        ShareStateRequest::Write(change) => Some(PartitionData {
            partition,
            state_epoch: change.state_epoch,
            leader_epoch: change.leader_epoch,
            start_offset: change.start_offset,
            delivery_complete_count: change.delivery_complete_count,
            state_batches: change.batches.iter().map(to_wire).collect(),
        }),
        _ => None,
    });
    let request = WriteShareGroupStateRequest {
        group_id: entries[0].key.group_id.as_str().into(),
        topics: topics
            .map(|(topic_id, partitions)| WriteStateData {
                topic_id,
                partitions,
            })
            .collect(),
    };

    let mut outcomes = BTreeMap::new();
    for topic in recipient.call(&request).await?.results {
        for result in topic.partitions {
            let outcome = result.error_code.check().map(|()| ShareStateReply::Stored);
            outcomes.insert((topic.topic_id, result.partition), outcome);
        }
    }
    Ok(outcomes)
}

async fn delete(entries: &[StateEntry], recipient: Recipient<'_>) -> SendResult {
    use klamm_protocol::messages::delete_share_group_state_request::{
        DeleteShareGroupStateRequest, DeleteStateData, PartitionData,
    };
    let topics = by_topic(entries, |partition, _| Some(PartitionData { partition }));
    let request = DeleteShareGroupStateRequest {
        group_id: entries[0].key.group_id.as_str().into(),
        topics: topics
            .map(|(topic_id, partitions)| DeleteStateData {
                topic_id,
                partitions,
            })
            .collect(),
    };

    let mut outcomes = BTreeMap::new();
    for topic in recipient.call(&request).await?.results {
        for result in topic.partitions {
            let outcome = result.error_code.check().map(|()| ShareStateReply::Stored);
            outcomes.insert((topic.topic_id, result.partition), outcome);
        }
    }
    Ok(outcomes)
}

async fn read_summary(entries: &[StateEntry], recipient: Recipient<'_>) -> SendResult {
    use klamm_protocol::messages::read_share_group_state_summary_request::{
        PartitionData, ReadShareGroupStateSummaryRequest, ReadStateSummaryData,
    };
    let topics = by_topic(entries, |partition, _| {
        Some(PartitionData {
            partition,
            ..PartitionData::default()
        })
    });
    let request = ReadShareGroupStateSummaryRequest {
        group_id: entries[0].key.group_id.as_str().into(),
        topics: topics
            .map(|(topic_id, partitions)| ReadStateSummaryData {
                topic_id,
                partitions,
            })
            .collect(),
    };

    let mut outcomes = BTreeMap::new();
    for topic in recipient.call(&request).await?.results {
        for result in topic.partitions {
            let outcome = result
                .error_code
                .check()
                .map(|()| ShareStateReply::Summary {
                    state_epoch: result.state_epoch,
                    leader_epoch: result.leader_epoch,
                    start_offset: result.start_offset,
                    delivery_complete_count: result.delivery_complete_count,
                });
            outcomes.insert((topic.topic_id, result.partition), outcome);
        }
    }
    Ok(outcomes)
}

/// Groups sorted entries by topic. `convert` gets each entry's partition index and request.
fn by_topic<P>(
    entries: &[StateEntry],
    convert: impl Fn(i32, &ShareStateRequest) -> Option<P>,
) -> impl Iterator<Item = (Uuid, Vec<P>)> {
    let topics = entries.chunk_by(|one, next| one.key.topic_id == next.key.topic_id);
    topics.map(move |entries| {
        let partitions = entries
            .iter()
            .filter_map(|entry| convert(entry.key.partition, &entry.request));
        (entries[0].key.topic_id, partitions.collect())
    })
}

fn from_wire(batch: &ReadBatch) -> ShareStateBatch {
    ShareStateBatch {
        first_offset: batch.first_offset,
        last_offset: batch.last_offset,
        delivery_state: batch.delivery_state,
        delivery_count: batch.delivery_count,
    }
}

fn to_wire(batch: &ShareStateBatch) -> WrittenBatch {
    WrittenBatch {
        first_offset: batch.first_offset,
        last_offset: batch.last_offset,
        delivery_state: batch.delivery_state,
        delivery_count: batch.delivery_count,
    }
}
