//! A group's committed offsets on the wire: fetching and committing.
//!
//! A topic that is deleted and created again has a new id. It would lose its first records if it got the offsets of the
//! former topic, so a commit leaves those partitions out and returns them as `replaced`.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::Arc;

use klamm_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use klamm_protocol::messages::offset_fetch_request::{
    OffsetFetchRequestGroup, OffsetFetchRequestTopic, OffsetFetchRequestTopics,
};
use klamm_protocol::messages::{OffsetCommitRequest, OffsetFetchRequest, OffsetFetchResponse};
use klamm_protocol::{ApiKey, ErrorCode, Uuid};

use super::origin::Origin;
use super::topic_ids::{self, CommitTopics, TopicIds, TopicOffsets, names_of};
use crate::cluster::{Cluster, Coordinator, Metadata};
use crate::connection::Connection;
use crate::topic_partition::by_topic;
use crate::{RequestError, TopicPartition};

/// A committed offset: that of the record to read next.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GroupOffset {
    /// The offset.
    pub offset: i64,
    /// The leader epoch of the record before it, if known.
    pub leader_epoch: Option<i32>,
    /// A text that the committer stores with it.
    pub metadata: String,
}

impl GroupOffset {
    /// Returns an offset without a leader epoch and metadata.
    pub fn new(offset: i64) -> Self {
        Self {
            offset,
            leader_epoch: None,
            metadata: String::new(),
        }
    }
}

/// A consumer's group and its identity in it, which the coordinator checks when offsets are
/// committed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GroupMetadata {
    /// `group.id`.
    pub group_id: String,
    /// The generation of which the consumer is a member; −1 if it is none.
    pub generation: i32,
    /// The consumer's id in the group; empty if it is no member.
    pub member_id: String,
    /// `group.instance.id`.
    pub instance_id: Option<String>,
    pub(crate) origin: Origin,
}

impl GroupMetadata {
    /// Returns the metadata of a client that is no member of the group.
    pub fn new(group_id: &str) -> Self {
        Self {
            group_id: group_id.to_owned(),
            generation: -1,
            member_id: String::new(),
            instance_id: None,
            origin: Origin::default(),
        }
    }
}

/// Offsets for a transaction, from [`Consumer::consumed`](crate::Consumer::consumed).
#[derive(Debug, Clone)]
pub struct ConsumedOffsets {
    pub(crate) offsets: BTreeMap<TopicPartition, GroupOffset>,
    pub(crate) read_from: TopicIds,
    pub(crate) group: GroupMetadata,
}

/// Why offsets could not be fetched or committed.
#[derive(Debug, Clone, thiserror::Error)]
pub(crate) enum OffsetsError {
    #[error(transparent)]
    Request(#[from] RequestError),
    #[error("the coordinator returned {0}")]
    Refused(ErrorCode),
}

impl OffsetsError {
    pub(crate) fn is_retriable(&self) -> bool {
        match self {
            Self::Request(error) => error.is_retriable(),
            Self::Refused(code) => code.is_retriable(),
        }
    }
}

/// The identity that offsets are committed with.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Committer {
    pub(crate) member_id: String,
    pub(crate) instance_id: Option<String>,
    pub(crate) generation: i32,
    /// How often all partitions were lost. A coordinator that was restarted may give a generation's number
    /// out once more.
    pub(crate) losses: u64,
}

impl Committer {
    /// Returns the identity of a client that is no member, for groups without members.
    pub(crate) fn none() -> Self {
        Self {
            member_id: String::new(),
            instance_id: None,
            generation: -1,
            losses: 0,
        }
    }

    pub(crate) fn of(member: &GroupMetadata) -> Self {
        let GroupMetadata {
            generation,
            member_id,
            instance_id,
            ..
        } = member.clone();
        Self {
            member_id,
            instance_id,
            generation,
            losses: 0,
        }
    }
}

/// Since version 10 both requests name topics by their id.
const FIRST_VERSION_WITH_IDS: i16 = 10;
/// Since version 8 OffsetFetch asks for several groups.
const FIRST_VERSION_WITH_GROUPS: i16 = 8;
/// Since version 7 OffsetFetch can ask for stable offsets only.
const FIRST_VERSION_WITH_STABLE: i16 = 7;

/// Returns the version to use: the newest, or the last by name if some topic's id is not known.
fn version(connection: &Connection, api: ApiKey, ids_known: bool) -> Result<i16, RequestError> {
    let newest = connection.version_of(api)?;
    Ok(if ids_known {
        newest
    } else {
        newest.min(FIRST_VERSION_WITH_IDS - 1)
    })
}

fn ids_known<'p>(
    metadata: &Metadata,
    mut partitions: impl Iterator<Item = &'p TopicPartition>,
) -> bool {
    partitions.all(|partition| !topic_id(metadata, &partition.topic).is_zero())
}

fn topic_id(metadata: &Metadata, name: &str) -> Uuid {
    metadata.topic(name).map_or(Uuid::ZERO, |topic| topic.id)
}

/// Returns a topic's name, which an answer gives as such or by its id.
fn topic_name(metadata: &Metadata, name: &str, id: Uuid) -> Option<Arc<str>> {
    if name.is_empty() {
        metadata.topic_name(id).cloned()
    } else {
        Some(Arc::from(name))
    }
}

/// Committed offsets.
pub(crate) struct FetchedOffsets {
    pub(crate) offsets: BTreeMap<TopicPartition, GroupOffset>,
    /// The topics that they are in, if the coordinator was asked by id.
    pub(crate) topic_ids: TopicIds,
}

/// The ways in which a fetch treats an offset that an open transaction may still change.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum PendingOffsetPolicy {
    /// The coordinator answers UNSTABLE_OFFSET_COMMIT (KIP-447), which is retriable.
    Wait,
    /// The coordinator answers with the last committed offset.
    Ignore,
}

/// Fetches committed offsets; of all partitions that have one if none are named. A member of the
/// classic protocol has no epoch, and passes no `member`.
pub(crate) async fn fetch(
    cluster: &Cluster,
    group: &str,
    member: Option<&Committer>,
    partitions: Option<&[TopicPartition]>,
    pending: PendingOffsetPolicy,
) -> Result<FetchedOffsets, OffsetsError> {
    let coordinator = cluster.group_coordinator(group).await?;
    let connection = coordinator.side_connection().await?;
    let metadata = cluster.metadata();
    let known = partitions.is_some_and(|partitions| ids_known(&metadata, partitions.iter()));
    let version = version(&connection, ApiKey::OffsetFetch, known)?;
    let mut request = fetch_request(&metadata, version, group, member, partitions);
    request.require_stable &= pending == PendingOffsetPolicy::Wait;
    let response = connection.call_version(&request, version).await?;

    let offsets = committed(&metadata, response);
    coordinator.answered(offsets.as_ref().err().copied().unwrap_or(ErrorCode::NONE));
    if offsets == Err(ErrorCode::UNKNOWN_TOPIC_ID) {
        topic_ids::refresh(cluster, &names_of(partitions.unwrap_or_default().iter())).await;
    }
    let offsets = offsets.map_err(OffsetsError::Refused)?;

    let topic_ids = if version >= FIRST_VERSION_WITH_IDS {
        offsets
            .keys()
            .map(|partition| (partition.clone(), topic_id(&metadata, &partition.topic)))
            .collect()
    } else {
        TopicIds::new()
    };
    Ok(FetchedOffsets { offsets, topic_ids })
}

/// Builds an OffsetFetch in the layout of `version`. It asks for stable offsets if the version can.
fn fetch_request<'r>(
    metadata: &Metadata,
    version: i16,
    group: &'r str,
    member: Option<&'r Committer>,
    partitions: Option<&[TopicPartition]>,
) -> OffsetFetchRequest<'r> {
    let topics = partitions.map(|partitions| {
        let indexes = |list: Vec<(i32, ())>| {
            list.into_iter()
                .map(|(index, ())| index)
                .collect::<Vec<i32>>()
        };
        let topics = by_topic(partitions.iter().map(|partition| (partition, ()))).into_iter();
        topics
            .map(|(name, list)| (name, indexes(list)))
            .collect::<Vec<_>>()
    });

    if version < FIRST_VERSION_WITH_GROUPS {
        let topic = |(name, partition_indexes): (Arc<str>, Vec<i32>)| OffsetFetchRequestTopic {
            name: name.to_string().into(),
            partition_indexes,
        };
        return OffsetFetchRequest {
            group_id: group.into(),
            topics: topics.map(|topics| topics.into_iter().map(topic).collect()),
            require_stable: version >= FIRST_VERSION_WITH_STABLE,
            ..OffsetFetchRequest::default()
        };
    }

    let topic = |(name, partition_indexes): (Arc<str>, Vec<i32>)| OffsetFetchRequestTopics {
        topic_id: topic_id(metadata, &name),
        name: name.to_string().into(),
        partition_indexes,
    };
    let asked = OffsetFetchRequestGroup {
        group_id: group.into(),
        member_id: member.map(|member| member.member_id.as_str().into()),
        member_epoch: member.map_or(-1, |member| member.generation),
        topics: topics.map(|topics| topics.into_iter().map(topic).collect()),
    };
    OffsetFetchRequest {
        groups: vec![asked],
        require_stable: true,
        ..OffsetFetchRequest::default()
    }
}

/// Returns a response's offsets, or its first error. Partitions without a committed offset are left out.
fn committed(
    metadata: &Metadata,
    response: OffsetFetchResponse<'static>,
) -> Result<BTreeMap<TopicPartition, GroupOffset>, ErrorCode> {
    response.error_code.check()?;
    let mut offsets = BTreeMap::new();

    // Before version 8 the response has topics, and since then groups with topics.
    for topic in response.topics {
        let name: Arc<str> = Arc::from(&*topic.name);
        for answer in topic.partitions {
            answer.error_code.check()?;
            let offset = group_offset(
                answer.committed_offset,
                answer.committed_leader_epoch,
                answer.metadata,
            );
            let partition = TopicPartition {
                topic: Arc::clone(&name),
                partition: answer.partition_index,
            };
            offsets.extend(offset.map(|offset| (partition, offset)));
        }
    }

    for group in response.groups {
        group.error_code.check()?;
        for topic in group.topics {
            // The request took its ids from this metadata, so only a topic that was not asked for has no name.
            let Some(name) = topic_name(metadata, &topic.name, topic.topic_id) else {
                continue;
            };
            for answer in topic.partitions {
                answer.error_code.check()?;
                let offset = group_offset(
                    answer.committed_offset,
                    answer.committed_leader_epoch,
                    answer.metadata,
                );
                let partition = TopicPartition {
                    topic: Arc::clone(&name),
                    partition: answer.partition_index,
                };
                offsets.extend(offset.map(|offset| (partition, offset)));
            }
        }
    }
    Ok(offsets)
}

/// A partition without a committed offset has −1.
fn group_offset(
    offset: i64,
    leader_epoch: i32,
    metadata: Option<Cow<'_, str>>,
) -> Option<GroupOffset> {
    let leader_epoch = Some(leader_epoch).filter(|epoch| *epoch >= 0);
    let metadata = metadata.map_or(String::new(), Cow::into_owned);
    (offset >= 0).then_some(GroupOffset {
        offset,
        leader_epoch,
        metadata,
    })
}

/// Offsets to commit.
#[derive(Clone, Copy)]
pub(crate) struct Commit<'c> {
    pub(crate) offsets: &'c BTreeMap<TopicPartition, GroupOffset>,
    /// The topics that they were read from, as far as that is known.
    pub(crate) read_from: &'c TopicIds,
}

/// The outcome of a commit.
pub(crate) struct Answers {
    /// The coordinator's answer for each partition that is not in `replaced`.
    pub(crate) codes: Vec<(TopicPartition, ErrorCode)>,
    /// The partitions whose offsets are of a former topic, with the new topics' ids.
    pub(crate) replaced: TopicIds,
}

/// Commits offsets, except those of topics that were created again.
pub(crate) async fn commit(
    cluster: &Cluster,
    coordinator: Coordinator<'_>,
    connection: &Connection,
    group: &str,
    committer: &Committer,
    Commit { offsets, read_from }: Commit<'_>,
) -> Result<Answers, OffsetsError> {
    // A partition's topic id is the one that it was read from, or else the cached one.
    let ids = CommitTopics {
        read_from,
        metadata: cluster.metadata(),
    };
    let version = version(connection, ApiKey::OffsetCommit, ids.knows_ids(offsets))?;
    let is_by_id = version >= FIRST_VERSION_WITH_IDS;

    // A commit by name cannot be refused for a former topic, so the ids are checked first. `replaced` asks the
    // coordinator's broker for the present ids, and returns the partitions that were read under another.
    let mut replaced = if is_by_id {
        TopicIds::new()
    } else {
        ids.replaced(connection).await?
    };
    let topics = ids.group(
        offsets
            .iter()
            .filter(|(partition, _)| !replaced.contains_key(partition)),
        is_by_id,
    );
    if topics.is_empty() && !replaced.is_empty() {
        return Ok(Answers {
            codes: Vec::new(),
            replaced,
        });
    }

    let response = connection
        .call_version(&commit_request(group, committer, &topics), version)
        .await?;

    let mut codes = Vec::new();
    for answered in response.topics {
        let is_answered = |topic: &&TopicOffsets<'_>| {
            if is_by_id {
                topic.id == answered.topic_id
            } else {
                *topic.name == *answered.name
            }
        };
        // An answer by id has no name, so the name comes from the request. A topic that was not sent is ignored.
        let Some(topic) = topics.iter().find(is_answered) else {
            continue;
        };
        for answer in answered.partitions {
            let partition = TopicPartition {
                topic: Arc::clone(&topic.name),
                partition: answer.partition_index,
            };
            codes.push((partition, answer.error_code));
        }
    }

    // A refused id may be that of a former topic. If the offset was read from it, the partition counts as replaced. If
    // the id only came from the cache, the cache is refreshed for the next attempt.
    let unknown = codes
        .iter()
        .filter(|(_, code)| *code == ErrorCode::UNKNOWN_TOPIC_ID);
    let unknown: Vec<_> = unknown.map(|(partition, _)| partition.clone()).collect();
    if !unknown.is_empty() {
        replaced = ids.replaced(connection).await?;
        codes.retain(|(partition, _)| !replaced.contains_key(partition));
        let cached = names_of(
            unknown
                .iter()
                .filter(|partition| !read_from.contains_key(partition)),
        );
        topic_ids::refresh(cluster, &cached).await;
    }

    // Most refusals concern the whole group and come with every partition.
    let all_refused = codes.iter().all(|(_, code)| code.is_error());
    let code = match first_refusal(&codes) {
        Some((_, code)) if all_refused => *code,
        _ => ErrorCode::NONE,
    };
    // The coordinator stays cached, unless the code says that it may have moved.
    coordinator.answered(code);
    // Callers retry an `Err`. All other refusals are returned for each partition.
    if code.is_error() && code.is_retriable() {
        return Err(OffsetsError::Refused(code));
    }
    Ok(Answers { codes, replaced })
}

/// Returns whether a code says that the coordinator does not know a partition's topic.
pub(crate) fn is_unknown_topic(code: ErrorCode) -> bool {
    code == ErrorCode::UNKNOWN_TOPIC_ID || code == ErrorCode::UNKNOWN_TOPIC_OR_PARTITION
}

/// Returns the first refused partition. An unknown topic comes last, since it must not hide why the
/// other topics were refused.
pub(crate) fn first_refusal(
    codes: &[(TopicPartition, ErrorCode)],
) -> Option<&(TopicPartition, ErrorCode)> {
    let refusals = codes.iter().filter(|(_, code)| code.is_error());
    refusals.min_by_key(|(_, code)| is_unknown_topic(*code))
}

fn commit_request<'r>(
    group: &'r str,
    committer: &'r Committer,
    topics: &[TopicOffsets<'_>],
) -> OffsetCommitRequest<'r> {
    let partition =
        |&(partition_index, offset): &(i32, &GroupOffset)| OffsetCommitRequestPartition {
            partition_index,
            committed_offset: offset.offset,
            committed_leader_epoch: offset.leader_epoch.unwrap_or(-1),
            committed_metadata: Some(offset.metadata.clone().into()),
        };
    let topics = topics.iter().map(|topic| OffsetCommitRequestTopic {
        topic_id: topic.id,
        name: topic.name.to_string().into(),
        partitions: topic.partitions.iter().map(partition).collect(),
    });
    OffsetCommitRequest {
        group_id: group.into(),
        generation_id_or_member_epoch: committer.generation,
        member_id: committer.member_id.as_str().into(),
        group_instance_id: committer.instance_id.as_deref().map(Into::into),
        topics: topics.collect(),
        ..OffsetCommitRequest::default()
    }
}
