//! Finds out whether a request names a topic, by its name or by its id.

use klamm_broker::faults::ClientRequest;
use klamm_protocol::messages::{
    AddPartitionsToTxnRequest, CreateTopicsRequest, DeleteTopicsRequest, FetchRequest,
    ListOffsetsRequest, MetadataRequest, OffsetCommitRequest, OffsetFetchRequest, ProduceRequest,
    ShareAcknowledgeRequest, TxnOffsetCommitRequest,
};
use klamm_protocol::{ApiKey, Decode, Uuid};

/// The topic that a fault names.
pub(crate) struct TargetTopic<'w> {
    name: &'w str,
    /// `None` while the topic does not exist.
    id: Option<Uuid>,
}

impl<'w> TargetTopic<'w> {
    pub(crate) fn new(name: &'w str, request: &ClientRequest<'_>) -> Self {
        let id = request.image.topics.by_name(name).map(|topic| topic.id);
        Self { name, id }
    }

    pub(crate) fn is(&self, name: &str, id: Uuid) -> bool {
        name == self.name || self.id == Some(id)
    }
}

/// Returns whether a request names the topic, or `None` if its body cannot be read.
type Search = fn(&ClientRequest<'_>, &TargetTopic<'_>) -> Option<bool>;

/// Whether [`is_named`] knows the topics of this kind of request.
pub(crate) fn are_named_by(api: ApiKey) -> bool {
    search_of(api).is_some()
}

pub(crate) fn is_named(name: &str, request: &ClientRequest<'_>) -> bool {
    let wanted = TargetTopic::new(name, request);
    let found = search_of(request.api).and_then(|search| search(request, &wanted));
    found == Some(true)
}

/// Decodes a request's body. The broker reports one that cannot be read.
pub(crate) fn body<'r, T: Decode<'r>>(request: &ClientRequest<'r>) -> Option<T> {
    T::decode(
        &mut request.body.clone(),
        request.header.request_api_version,
    )
    .ok()
}

/// Searches a list of a request for a topic with these fields for its name and its id.
macro_rules! in_list {
    ($request:ident . $list:ident, $name:ident, $id:ident) => {
        |request, wanted| {
            let topics = body::<$request<'_>>(request)?.$list;
            Some(
                topics
                    .iter()
                    .any(|topic| wanted.is(&topic.$name, topic.$id)),
            )
        }
    };
    ($request:ident . $list:ident) => {
        |request, wanted| {
            let topics = body::<$request<'_>>(request)?.$list;
            Some(topics.iter().any(|topic| topic.name == wanted.name))
        }
    };
}

fn search_of(api: ApiKey) -> Option<Search> {
    let search: Search = match api {
        ApiKey::Produce => in_list!(ProduceRequest.topic_data, name, topic_id),
        ApiKey::Fetch => in_list!(FetchRequest.topics, topic, topic_id),
        ApiKey::OffsetCommit => in_list!(OffsetCommitRequest.topics, name, topic_id),
        ApiKey::TxnOffsetCommit => in_list!(TxnOffsetCommitRequest.topics, name, topic_id),
        ApiKey::ListOffsets => in_list!(ListOffsetsRequest.topics),
        ApiKey::AddPartitionsToTxn => in_list!(AddPartitionsToTxnRequest.v3_and_below_topics),
        ApiKey::CreateTopics => in_list!(CreateTopicsRequest.topics),
        ApiKey::Metadata => in_metadata,
        ApiKey::OffsetFetch => in_offset_fetch,
        ApiKey::DeleteTopics => in_delete_topics,
        ApiKey::ShareAcknowledge => in_share_acknowledge,
        _ => return None,
    };
    Some(search)
}

fn in_metadata(request: &ClientRequest<'_>, wanted: &TargetTopic<'_>) -> Option<bool> {
    let request: MetadataRequest<'_> = body(request)?;
    let mut topics = request.topics.iter().flatten();
    Some(topics.any(|topic| wanted.is(topic.name.as_deref().unwrap_or_default(), topic.topic_id)))
}

fn in_offset_fetch(request: &ClientRequest<'_>, wanted: &TargetTopic<'_>) -> Option<bool> {
    let request: OffsetFetchRequest<'_> = body(request)?;
    let mut of_one_group = request.topics.iter().flatten();
    let mut of_groups = request
        .groups
        .iter()
        .flat_map(|group| group.topics.iter().flatten());
    Some(
        of_one_group.any(|topic| topic.name == wanted.name)
            || of_groups.any(|topic| wanted.is(&topic.name, topic.topic_id)),
    )
}

fn in_delete_topics(request: &ClientRequest<'_>, wanted: &TargetTopic<'_>) -> Option<bool> {
    let request: DeleteTopicsRequest<'_> = body(request)?;
    let mut topics = request.topics.iter();
    Some(
        request.topic_names.iter().any(|name| name == wanted.name)
            || topics
                .any(|topic| wanted.is(topic.name.as_deref().unwrap_or_default(), topic.topic_id)),
    )
}

fn in_share_acknowledge(request: &ClientRequest<'_>, wanted: &TargetTopic<'_>) -> Option<bool> {
    let request: ShareAcknowledgeRequest<'_> = body(request)?;
    let mut topics = request.topics.iter();
    Some(topics.any(|topic| wanted.id == Some(topic.topic_id)))
}
