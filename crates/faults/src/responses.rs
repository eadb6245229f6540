//! Responses that carry an error, in the place where clients look for it.
//!
//! The broker can refuse most requests as a whole. The ones here repeat the request's partitions or keys, each with
//! the error.

use klamm_broker::faults::{ClientRequest, Verdict};
use klamm_protocol::messages::*;
use klamm_protocol::{ApiKey, Encode, ErrorCode, Records, Uuid, Writer, frame};

use crate::topics::{TargetTopic, body};

const MESSAGE: &str = "a test has injected this error";
/// From this version on, FindCoordinator has a list of keys.
const COORDINATOR_KEYS_SINCE: i16 = 4;
/// From this version on, OffsetFetch has a list of groups.
const OFFSET_FETCH_GROUPS_SINCE: i16 = 8;
/// From this version on, only brokers send AddPartitionsToTxn.
const ADD_PARTITIONS_OF_BROKERS_SINCE: i16 = 4;

/// `None` if the request has no place for an error.
type Failure = fn(&ClientRequest<'_>, &Errors<'_>) -> Option<Verdict>;

/// The errors of one response.
struct Errors<'e> {
    code: ErrorCode,
    /// The topic that gets `code`; `None` for all.
    topic: Option<TargetTopic<'e>>,
    /// Clients put several topics into one request. The others get this error, which clients retry by themselves.
    of_others: ErrorCode,
}

impl Errors<'_> {
    fn of_topic(&self, name: &str, id: Uuid) -> ErrorCode {
        match &self.topic {
            Some(wanted) if !wanted.is(name, id) => self.of_others,
            _ => self.code,
        }
    }
}

/// Whether requests of this kind can be answered with an error.
pub(crate) fn can_fail(api: ApiKey) -> bool {
    failure_of(api).is_some() || klamm_broker::has_refusal(api)
}

/// Returns the verdict that gives a request an error. `None` if it has no place for one.
pub(crate) fn fail(
    request: &ClientRequest<'_>,
    code: ErrorCode,
    topic: Option<&str>,
) -> Option<Verdict> {
    let errors = Errors {
        code,
        topic: topic.map(|name| TargetTopic::new(name, request)),
        of_others: match request.api {
            ApiKey::Metadata => ErrorCode::LEADER_NOT_AVAILABLE,
            _ => ErrorCode::NOT_LEADER_OR_FOLLOWER,
        },
    };

    match failure_of(request.api) {
        Some(failure) => failure(request, &errors),
        None => klamm_broker::has_refusal(request.api).then_some(Verdict::Refuse(code)),
    }
}

/// Whether a client waits for a response. A producer with `acks=0` does not.
pub(crate) fn is_awaited(request: &ClientRequest<'_>) -> bool {
    request.api != ApiKey::Produce
        || body::<ProduceRequest<'_>>(request).is_some_and(|produce| produce.acks != 0)
}

/// A Fetch within a session names only the partitions that have changed. This returns the answer that makes its
/// client send a full one, and `None` for any other request.
pub(crate) fn ask_for_full_fetch(request: &ClientRequest<'_>) -> Option<Verdict> {
    if request.api != ApiKey::Fetch || body::<FetchRequest<'_>>(request)?.session_epoch <= 0 {
        return None;
    }
    let response = FetchResponse {
        error_code: ErrorCode::INVALID_FETCH_SESSION_EPOCH,
        ..Default::default()
    };
    answer(request, &response)
}

fn failure_of(api: ApiKey) -> Option<Failure> {
    let failure: Failure = match api {
        ApiKey::Produce => produce,
        ApiKey::Fetch => fetch,
        ApiKey::ListOffsets => list_offsets,
        ApiKey::Metadata => metadata,
        ApiKey::OffsetCommit => offset_commit,
        ApiKey::OffsetFetch => offset_fetch,
        ApiKey::FindCoordinator => find_coordinator,
        ApiKey::AddPartitionsToTxn => add_partitions_to_txn,
        ApiKey::TxnOffsetCommit => txn_offset_commit,
        _ => return None,
    };
    Some(failure)
}

fn answer(request: &ClientRequest<'_>, response: &impl Encode) -> Option<Verdict> {
    let mut writer = Writer::new();
    let version = request.header.request_api_version;
    let correlation_id = request.header.correlation_id;
    frame::encode_response(&mut writer, request.api, version, correlation_id, response).ok()?;
    Some(Verdict::Answer(writer))
}

fn produce(request: &ClientRequest<'_>, errors: &Errors<'_>) -> Option<Verdict> {
    use produce_response::{PartitionProduceResponse, TopicProduceResponse};
    let asked: ProduceRequest<'_> = body(request)?;
    // Kafka tells a producer without acknowledgements of an error in this way.
    if asked.acks == 0 {
        return Some(Verdict::Cut);
    }

    let topics = asked.topic_data.into_iter().map(|topic| {
        let partitions = topic.partition_data.iter();
        let partitions = partitions.map(|partition| PartitionProduceResponse {
            index: partition.index,
            error_code: errors.of_topic(&topic.name, topic.topic_id),
            error_message: Some(MESSAGE.into()),
            base_offset: -1,
            ..Default::default()
        });
        TopicProduceResponse {
            partition_responses: partitions.collect(),
            name: topic.name,
            topic_id: topic.topic_id,
        }
    });
    let response = ProduceResponse {
        responses: topics.collect(),
        ..Default::default()
    };
    answer(request, &response)
}

fn fetch(request: &ClientRequest<'_>, errors: &Errors<'_>) -> Option<Verdict> {
    use fetch_response::{FetchableTopicResponse, PartitionData};
    let asked: FetchRequest<'_> = body(request)?;
    // Clients close a session with a Fetch of nothing.
    if asked.topics.is_empty() {
        return None;
    }

    let topics = asked.topics.into_iter().map(|topic| {
        let partitions = topic.partitions.iter().map(|partition| PartitionData {
            partition_index: partition.partition,
            error_code: errors.of_topic(&topic.topic, topic.topic_id),
            high_watermark: -1,
            // librdkafka cannot read a null here.
            records: Some(Records::Bytes(Default::default())),
            ..Default::default()
        });
        FetchableTopicResponse {
            partitions: partitions.collect(),
            topic: topic.topic,
            topic_id: topic.topic_id,
        }
    });
    let response = FetchResponse {
        responses: topics.collect(),
        ..Default::default()
    };
    answer(request, &response)
}

fn list_offsets(request: &ClientRequest<'_>, errors: &Errors<'_>) -> Option<Verdict> {
    use list_offsets_response::{ListOffsetsPartitionResponse, ListOffsetsTopicResponse};
    let asked: ListOffsetsRequest<'_> = body(request)?;

    let topics = asked.topics.into_iter().map(|topic| {
        let partitions = topic.partitions.iter();
        let partitions = partitions.map(|partition| ListOffsetsPartitionResponse {
            partition_index: partition.partition_index,
            error_code: errors.of_topic(&topic.name, Uuid::default()),
            ..Default::default()
        });
        ListOffsetsTopicResponse {
            partitions: partitions.collect(),
            name: topic.name,
        }
    });
    let response = ListOffsetsResponse {
        topics: topics.collect(),
        ..Default::default()
    };
    answer(request, &response)
}

/// Only the topics that are asked for by name or id get the error. The brokers are listed as usual.
fn metadata(request: &ClientRequest<'_>, errors: &Errors<'_>) -> Option<Verdict> {
    use metadata_response::{MetadataResponseBroker, MetadataResponseTopic};
    let asked: MetadataRequest<'_> = body(request)?;
    // A request for all topics, or for none, has no place for the error.
    let topics = asked.topics.filter(|topics| !topics.is_empty())?;

    let topics = topics.into_iter().map(|topic| MetadataResponseTopic {
        error_code: errors.of_topic(topic.name.as_deref().unwrap_or_default(), topic.topic_id),
        name: topic.name,
        topic_id: topic.topic_id,
        ..Default::default()
    });
    let unfenced = request.image.cluster.brokers();
    let unfenced = unfenced.filter(|broker| !broker.fenced);
    let brokers = unfenced.filter_map(|broker| {
        // The client cannot reach a broker that lacks its listener.
        let endpoint = broker.endpoint(request.listener)?;
        Some(MetadataResponseBroker {
            node_id: broker.id,
            host: endpoint.host.as_str().into(),
            port: endpoint.port.into(),
            rack: broker.rack.as_deref().map(Into::into),
        })
    });

    let brokers: Vec<_> = brokers.collect();
    let response = MetadataResponse {
        // Any broker can stand for the controller, as in a real response. -1 means that there is none.
        controller_id: brokers.first().map_or(-1, |broker| broker.node_id),
        cluster_id: Some(request.cluster_id.into()),
        brokers,
        topics: topics.collect(),
        ..Default::default()
    };
    answer(request, &response)
}

fn offset_commit(request: &ClientRequest<'_>, errors: &Errors<'_>) -> Option<Verdict> {
    use offset_commit_response::{OffsetCommitResponsePartition, OffsetCommitResponseTopic};
    let asked: OffsetCommitRequest<'_> = body(request)?;

    let topics = asked.topics.into_iter().map(|topic| {
        let partitions = topic.partitions.iter();
        let partitions = partitions.map(|partition| OffsetCommitResponsePartition {
            partition_index: partition.partition_index,
            error_code: errors.code,
        });
        OffsetCommitResponseTopic {
            partitions: partitions.collect(),
            name: topic.name,
            topic_id: topic.topic_id,
        }
    });
    let response = OffsetCommitResponse {
        topics: topics.collect(),
        ..Default::default()
    };
    answer(request, &response)
}

fn txn_offset_commit(request: &ClientRequest<'_>, errors: &Errors<'_>) -> Option<Verdict> {
    use txn_offset_commit_response::{
        TxnOffsetCommitResponsePartition, TxnOffsetCommitResponseTopic,
    };
    let asked: TxnOffsetCommitRequest<'_> = body(request)?;

    let topics = asked.topics.into_iter().map(|topic| {
        let partitions = topic.partitions.iter();
        let partitions = partitions.map(|partition| TxnOffsetCommitResponsePartition {
            partition_index: partition.partition_index,
            error_code: errors.code,
        });
        TxnOffsetCommitResponseTopic {
            partitions: partitions.collect(),
            name: topic.name,
            topic_id: topic.topic_id,
        }
    });
    let response = TxnOffsetCommitResponse {
        topics: topics.collect(),
        ..Default::default()
    };
    answer(request, &response)
}

fn offset_fetch(request: &ClientRequest<'_>, errors: &Errors<'_>) -> Option<Verdict> {
    use offset_fetch_response::OffsetFetchResponseGroup;
    let asked: OffsetFetchRequest<'_> = body(request)?;

    let mut response = OffsetFetchResponse::default();
    if request.header.request_api_version < OFFSET_FETCH_GROUPS_SINCE {
        response.error_code = errors.code;
    }
    for group in asked.groups {
        response.groups.push(OffsetFetchResponseGroup {
            group_id: group.group_id,
            topics: Vec::new(),
            error_code: errors.code,
        });
    }
    answer(request, &response)
}

fn find_coordinator(request: &ClientRequest<'_>, errors: &Errors<'_>) -> Option<Verdict> {
    use find_coordinator_response::Coordinator;
    let asked: FindCoordinatorRequest<'_> = body(request)?;

    let mut response = FindCoordinatorResponse::default();
    if request.header.request_api_version < COORDINATOR_KEYS_SINCE {
        response.error_code = errors.code;
        response.node_id = -1;
        response.port = -1;
    }
    for key in asked.coordinator_keys {
        response.coordinators.push(Coordinator {
            key,
            node_id: -1,
            host: "".into(),
            port: -1,
            error_code: errors.code,
            error_message: Some(MESSAGE.into()),
        });
    }
    answer(request, &response)
}

fn add_partitions_to_txn(request: &ClientRequest<'_>, errors: &Errors<'_>) -> Option<Verdict> {
    use add_partitions_to_txn_response::{
        AddPartitionsToTxnPartitionResult, AddPartitionsToTxnTopicResult,
    };
    if request.header.request_api_version >= ADD_PARTITIONS_OF_BROKERS_SINCE {
        return Some(Verdict::Refuse(errors.code));
    }
    let asked: AddPartitionsToTxnRequest<'_> = body(request)?;

    let topics = asked.v3_and_below_topics.into_iter().map(|topic| {
        let partitions = topic.partitions.iter();
        let partitions = partitions.map(|index| AddPartitionsToTxnPartitionResult {
            partition_index: *index,
            partition_error_code: errors.code,
        });
        AddPartitionsToTxnTopicResult {
            results_by_partition: partitions.collect(),
            name: topic.name,
        }
    });
    let response = AddPartitionsToTxnResponse {
        results_by_topic_v3_and_below: topics.collect(),
        ..Default::default()
    };
    answer(request, &response)
}
