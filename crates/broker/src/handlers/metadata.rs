//! Metadata v0–13: brokers, topics, partitions and their leaders. May create topics on the way.
//!
//! v0 cannot say "none": an empty list means all topics. From v10 on answers carry topic ids, from v12 on
//! requests may.
//!
//! An answer may wait for an election, so that it does not name a leader that is gone. A leader is *lost* if this
//! broker's fetch connection to it has just ended, and *unverified* if it may be cut off. A broker is *cut off* when it
//! has lost contact with its cluster. It then *shuns* itself: its answers do not name it.

use std::borrow::Cow;
use std::collections::{BTreeSet, HashSet};

use klamm_metadata::MetadataImage;
use klamm_metadata::partition::Partition;
use klamm_metadata::topic_name;
use klamm_metadata::topics::Topic;
use klamm_protocol::messages::metadata_request::{MetadataRequest, MetadataRequestTopic};
use klamm_protocol::messages::metadata_response::{
    MetadataResponse, MetadataResponseBroker, MetadataResponsePartition, MetadataResponseTopic,
};
use klamm_protocol::{ApiKey, ErrorCode, Reader, Uuid};
use klamm_security::acl::Operation;

use crate::broker::Broker;
use crate::controller::Failures;
use crate::encoded_topics::EncodingKey;
use crate::internal_topics;
use crate::requests::RequestContext;
use crate::response::{HandlerResult, Outcome, RequestError, Responder, Response};
use crate::security::authorization::Resource;
use crate::security::peer::Peer;

/// From this version on topics may be named by id.
const BY_ID_SINCE: i16 = 12;
/// From this version on a missing listener has an error of its own.
const LISTENER_NOT_FOUND_SINCE: i16 = 6;
/// From this many partitions on, the encoding of all topics is kept for later requests.
const REUSED_PARTITIONS_MIN: usize = 256;

pub(crate) fn handle(context: &RequestContext<'_>, mut body: Reader<'_>) -> HandlerResult {
    let mut request: MetadataRequest<'_> = context.decode(&mut body)?;
    if let Some(refused) = refuse(context.version, &request) {
        return context.respond(&refused);
    }
    keep_each_once(&mut request);

    // Only franz-go waits for unverified leaders, since it acts on an answer for five seconds.
    // Other clients ask again at once, and their Produce and Fetch requests would queue behind an
    // answer that waits.
    let asks_for_brokers_only =
        context.version > 0 && request.topics.as_ref().is_some_and(Vec::is_empty);
    let needs_lasting_leaders = context.peer.is_franz_go() && !asks_for_brokers_only;
    // The error closes the connection, so that franz-go asks a broker with newer metadata. It is given only for a
    // while, since a client may know no other broker.
    if needs_lasting_leaders && context.broker.is_newly_cut_off() {
        return Err(RequestError::CutOff);
    }

    let missing = topics_to_create(context, &request);
    let names_any =
        |image: &MetadataImage, leaders: &BTreeSet<i32>| is_led_by(image, &request, leaders);
    let names_lost_leader = context.broker.replicas().names_lost_leader(names_any);
    let names_unverified_leader =
        needs_lasting_leaders && context.broker.replicas().names_unverified_leader(names_any);
    if missing.is_empty() && !names_lost_leader && !names_unverified_leader {
        return respond(context.broker, context.peer, context.responder(), &request)
            .map(Outcome::Respond);
    }

    let broker = context.broker.clone();
    let peer = context.peer.clone();
    let responder = context.responder();
    let request = request.into_static();
    if missing.is_empty() {
        return Ok(Outcome::Later(Box::pin(async move {
            let names_any = |image: &MetadataImage, leaders: &BTreeSet<i32>| {
                is_led_by(image, &request, leaders)
            };
            if names_unverified_leader {
                broker.replicas().wait_out_doubts(names_any).await;
            }
            broker.replicas().wait_for_successors(names_any).await;
            respond(&broker, &peer, responder, &request)
        })));
    }

    Ok(Outcome::BlocksConnection(Box::pin(async move {
        let failures = broker
            .coordinators()
            .create_topics_automatically(missing)
            .await;
        let image = broker.image();
        let mut response = answer(
            &View::new(&broker, &image, &peer, responder.version, &request),
            &request,
        );
        note_violations(&mut response, &failures);
        responder.encode(&response)
    })))
}

/// Marks the topics that a rule has refused. A client would wait for a topic that is merely unknown.
fn note_violations(response: &mut MetadataResponse<'_>, failures: &Failures) {
    let refused: HashSet<&str> = failures
        .iter()
        .filter(|topic| topic.code == Some(ErrorCode::POLICY_VIOLATION))
        .map(|topic| topic.name.as_str())
        .collect();
    for topic in &mut response.topics {
        let is_refused = topic
            .name
            .as_deref()
            .is_some_and(|name| refused.contains(name));
        if is_refused && topic.error_code == ErrorCode::UNKNOWN_TOPIC_OR_PARTITION {
            topic.error_code = ErrorCode::POLICY_VIOLATION;
        }
    }
}

/// Returns a refusal of all topics if a request before v12 names one by id, or without a name.
fn refuse(version: i16, request: &MetadataRequest<'_>) -> Option<MetadataResponse<'static>> {
    if version >= BY_ID_SINCE {
        return None;
    }
    let topics = request.topics.as_ref()?;
    let is_wrong =
        |topic: &MetadataRequestTopic<'_>| topic.name.is_none() || !topic.topic_id.is_zero();
    if !topics.iter().any(is_wrong) {
        return None;
    }

    let refused = topics.iter().map(|topic| {
        let name = topic.name.as_deref().unwrap_or_default();
        missing_topic(ErrorCode::INVALID_REQUEST, Some(name), topic.topic_id)
    });
    Some(MetadataResponse {
        topics: refused.collect(),
        ..MetadataResponse::default()
    })
}

/// Answers hold each topic once, however often it is asked for. Where any is named by id, those without an id
/// are left out.
fn keep_each_once(request: &mut MetadataRequest<'_>) {
    let Some(topics) = &mut request.topics else {
        return;
    };

    if topics.iter().any(|topic| !topic.topic_id.is_zero()) {
        topics.retain(|topic| !topic.topic_id.is_zero());
        for topic in topics.iter_mut() {
            topic.name = None;
        }
    }

    let mut seen = HashSet::new();
    topics.retain(|topic| seen.insert((topic.topic_id, topic.name.clone())));
}

/// Returns the topics that the request names, that do not exist, and that it allows to be created.
fn topics_to_create(context: &RequestContext<'_>, request: &MetadataRequest<'_>) -> Vec<String> {
    if !request.allow_auto_topic_creation || !context.broker.config().auto_create_topics_enable {
        return Vec::new();
    }

    let image = context.broker.image();
    let names = request
        .topics
        .iter()
        .flatten()
        .filter_map(|topic| topic.name.as_deref());
    let may = |operation, resource: Resource<'_>| {
        context
            .broker
            .security()
            .may_see(context.peer, operation, resource)
    };
    let may_create = |name: &&str| {
        may(Operation::Describe, Resource::Topic(name))
            && (may(Operation::Create, Resource::Cluster)
                || may(Operation::Create, Resource::Topic(name)))
    };

    let missing = names
        .filter(|name| image.topics.by_name(name).is_none())
        .filter(may_create);
    let creatable = missing.filter(|name| topic_name::reason_invalid(name).is_none());

    // A client over its mutation quota finds the topic missing, and asks again.
    let strict_since_version = 0;
    let mut mutations = context.mutations(strict_since_version);
    let partitions = context.broker.config().num_partitions.max(1);
    let mut within_quota = Vec::new();
    for name in creatable {
        if mutations.charge(partitions as usize) {
            within_quota.push(name.to_owned());
        }
    }
    within_quota
}

/// Whether one of these brokers leads a partition that the request is about.
fn is_led_by(
    image: &MetadataImage,
    request: &MetadataRequest<'_>,
    leaders: &BTreeSet<i32>,
) -> bool {
    let is_led = |topic: &Topic| {
        topic
            .partitions()
            .any(|(_, partition)| leaders.contains(&partition.leader))
    };

    match &request.topics {
        Some(topics) if !topics.is_empty() => topics.iter().any(|wanted| {
            let topic = match &wanted.name {
                Some(name) => image.topics.by_name(name),
                None => image.topics.by_id(wanted.topic_id),
            };
            topic.is_some_and(|topic| is_led(topic))
        }),
        _ => image.topics.iter().any(|topic| is_led(topic)),
    }
}

/// Returns the encoded response. A large list of all topics reuses the encoding of earlier ones.
fn respond(
    broker: &Broker,
    peer: &Peer,
    responder: Responder,
    request: &MetadataRequest<'_>,
) -> Result<Response, RequestError> {
    let Responder { api, version, .. } = responder;
    let image = broker.image();
    let view = View::new(broker, &image, peer, version, request);
    // Authorized operations make the encoding of a topic depend on the user.
    if view.operations
        || named_topics(request, version).is_some()
        || image.topics.partition_count() < REUSED_PARTITIONS_MIN
    {
        return responder.encode(&answer(&view, request));
    }

    let key = EncodingKey {
        version,
        listener: peer.listener.clone(),
        shunned_id: view.shunned_id,
        cluster: image.cluster.clone(),
    };
    let encoded = broker
        .topic_encodings()
        .get(key, &image.topics, |topic| view.topic(topic))
        .map_err(|error| RequestError::Answer { api, error })?;
    let has_authorizer = broker.security().authorizer().is_some();
    let may_see = has_authorizer.then_some(|name: &str| view.may_list(name));
    encoded.respond(responder, &answer_without_topics(&view, request), may_see)
}

/// `None` if the request asks for all topics.
fn named_topics<'r, 'a>(
    request: &'r MetadataRequest<'a>,
    version: i16,
) -> Option<&'r [MetadataRequestTopic<'a>]> {
    request
        .topics
        .as_deref()
        .filter(|topics| !(topics.is_empty() && version == 0))
}

fn answer(view: &View<'_>, request: &MetadataRequest<'_>) -> MetadataResponse<'static> {
    let topics = match named_topics(request, view.version) {
        Some(topics) => topics
            .iter()
            .map(|topic| view.requested_topic(topic))
            .collect(),
        None => {
            let seen = view
                .image
                .topics
                .iter()
                .filter(|topic| view.may_list(&topic.name));
            seen.map(|topic| view.topic(topic)).collect()
        }
    };
    MetadataResponse {
        topics,
        ..answer_without_topics(view, request)
    }
}

fn answer_without_topics(
    view: &View<'_>,
    request: &MetadataRequest<'_>,
) -> MetadataResponse<'static> {
    let View { broker, peer, .. } = *view;
    let mut brokers = view.brokers(|id, is_fenced| !is_fenced && view.shunned_id != Some(id));
    let controller_id = some_broker(&brokers, peer);
    // librdkafka forgets a partition's new leader if the same answer drops the old one from the brokers, and
    // asks again only after a second. So a lost leader stays in its list for a moment.
    if peer.is_librdkafka() {
        let lost = broker.replicas().lost_leaders();
        brokers.extend(view.brokers(|id, is_fenced| is_fenced && lost.contains(&id)));
    }

    MetadataResponse {
        controller_id,
        brokers,
        cluster_id: Some(broker.cluster_id().to_owned().into()),
        cluster_authorized_operations: broker.security().operations_if_asked(
            peer,
            request.include_cluster_authorized_operations,
            Resource::Cluster,
        ),
        ..MetadataResponse::default()
    }
}

/// Picks the broker that is named as controller. Any live broker forwards requests to the
/// controller, so different connections are given different ones.
fn some_broker(brokers: &[MetadataResponseBroker<'_>], peer: &Peer) -> i32 {
    let count = brokers.len().max(1) as u64;
    brokers
        .get((peer.connection_id % count) as usize)
        .map_or(-1, |broker| broker.node_id)
}

/// The image as one client sees it.
struct View<'v> {
    broker: &'v Broker,
    image: &'v MetadataImage,
    peer: &'v Peer,
    version: i16,
    /// Whether the request asks for the client's authorized operations on each topic.
    operations: bool,
    /// Whether topics that do not exist were to be created.
    creates: bool,
    /// This broker, if it shuns itself. It is read once, so that an encoding matches its key.
    shunned_id: Option<i32>,
}

impl<'v> View<'v> {
    fn new(
        broker: &'v Broker,
        image: &'v MetadataImage,
        peer: &'v Peer,
        version: i16,
        request: &MetadataRequest<'_>,
    ) -> Self {
        Self {
            broker,
            image,
            peer,
            version,
            operations: request.include_topic_authorized_operations,
            creates: request.allow_auto_topic_creation && broker.config().auto_create_topics_enable,
            shunned_id: Some(broker.node_id()).filter(|id| broker.is_shunned(*id)),
        }
    }

    fn may_list(&self, topic: &str) -> bool {
        self.broker
            .security()
            .may_see(self.peer, Operation::Describe, Resource::Topic(topic))
    }

    fn brokers(
        &self,
        is_listed: impl Fn(i32, bool) -> bool,
    ) -> Vec<MetadataResponseBroker<'static>> {
        let listed = self
            .image
            .cluster
            .brokers()
            .filter(|broker| is_listed(broker.id, broker.fenced));
        listed
            .filter_map(|broker| {
                let endpoint = broker.endpoint(&self.peer.listener)?;
                Some(MetadataResponseBroker {
                    node_id: broker.id,
                    host: endpoint.host.clone().into(),
                    port: i32::from(endpoint.port),
                    rack: broker.rack.clone().map(Cow::Owned),
                })
            })
            .collect()
    }

    fn requested_topic(&self, wanted: &MetadataRequestTopic<'_>) -> MetadataResponseTopic<'static> {
        let may_see = |name: &str| {
            let security = self.broker.security();
            let topic = Resource::Topic(name);
            // Rights on schema subjects, connectors and masks are topic ACLs on names that begin with `/`, as no topic
            // does. Klamm's other servers look up their callers' rights this way, and log their own refusals. So the
            // check is `may_see`, which unlike `may` writes nothing to the audit log.
            if self.operations && name.starts_with('/') {
                security.may_see(self.peer, Operation::Describe, topic)
            } else {
                security.may(self.peer, ApiKey::Metadata, Operation::Describe, topic)
            }
        };

        let refused = ErrorCode::TOPIC_AUTHORIZATION_FAILED;
        match &wanted.name {
            Some(name) if !may_see(name) => missing_topic(refused, Some(name), Uuid::ZERO),
            Some(name) => match self.image.topics.by_name(name) {
                Some(topic) => self.topic(topic),
                None if self.creates
                    && !self
                        .broker
                        .security()
                        .may_create(self.peer, ApiKey::Metadata, name) =>
                {
                    missing_topic(refused, Some(name), Uuid::ZERO)
                }
                None => MetadataResponseTopic {
                    topic_authorized_operations: self.authorized_operations(name),
                    ..missing_topic(name_error(name), Some(name), Uuid::ZERO)
                },
            },
            None => match self.image.topics.by_id(wanted.topic_id) {
                Some(topic) if !may_see(&topic.name) => {
                    missing_topic(refused, None, wanted.topic_id)
                }
                Some(topic) => self.topic(topic),
                None => missing_topic(ErrorCode::UNKNOWN_TOPIC_ID, None, wanted.topic_id),
            },
        }
    }

    /// Describes a topic. Without `operations`, every other input must be part of [`EncodingKey`].
    fn topic(&self, topic: &Topic) -> MetadataResponseTopic<'static> {
        let partitions = topic
            .partitions()
            .map(|(index, partition)| self.partition(index, partition))
            .collect();
        MetadataResponseTopic {
            error_code: ErrorCode::NONE,
            name: Some(topic.name.to_string().into()),
            topic_id: topic.id,
            is_internal: internal_topics::is_internal(&topic.name),
            partitions,
            topic_authorized_operations: self.authorized_operations(&topic.name),
        }
    }

    fn authorized_operations(&self, topic: &str) -> i32 {
        self.broker.security().operations_if_asked(
            self.peer,
            self.operations,
            Resource::Topic(topic),
        )
    }

    fn partition(&self, index: i32, partition: &Partition) -> MetadataResponsePartition {
        let error_code = self.leader_error(partition.leader);
        let leader_id = if error_code == ErrorCode::NONE {
            partition.leader
        } else {
            -1
        };

        let answer = MetadataResponsePartition {
            error_code,
            partition_index: index,
            leader_id,
            leader_epoch: partition.leader_epoch,
            replica_nodes: partition.replicas.to_vec(),
            isr_nodes: partition.isr.to_vec(),
            offline_replicas: self.image.cluster.offline_replicas(partition),
        };
        if self.version == 0 {
            self.without_dead_replicas(answer)
        } else {
            answer
        }
    }

    /// Removes dead replicas, because clients of v0 assume that every listed replica is alive.
    fn without_dead_replicas(
        &self,
        mut answer: MetadataResponsePartition,
    ) -> MetadataResponsePartition {
        let is_alive = |id: &i32| {
            self.image
                .cluster
                .broker(*id)
                .is_some_and(|broker| !broker.fenced)
        };

        let count = answer.replica_nodes.len() + answer.isr_nodes.len();
        answer.replica_nodes.retain(is_alive);
        answer.isr_nodes.retain(is_alive);
        let is_complete = answer.replica_nodes.len() + answer.isr_nodes.len() == count;
        if !is_complete && answer.error_code == ErrorCode::NONE {
            answer.error_code = ErrorCode::REPLICA_NOT_AVAILABLE;
        }
        answer
    }

    fn leader_error(&self, leader: i32) -> ErrorCode {
        let registered = self.image.cluster.broker(leader);
        let Some(broker) =
            registered.filter(|broker| !broker.fenced && self.shunned_id != Some(broker.id))
        else {
            return ErrorCode::LEADER_NOT_AVAILABLE;
        };

        match broker.endpoint(&self.peer.listener) {
            Some(_) => ErrorCode::NONE,
            None if self.version >= LISTENER_NOT_FOUND_SINCE => ErrorCode::LISTENER_NOT_FOUND,
            None => ErrorCode::LEADER_NOT_AVAILABLE,
        }
    }
}

fn missing_topic(
    error_code: ErrorCode,
    name: Option<&str>,
    topic_id: Uuid,
) -> MetadataResponseTopic<'static> {
    MetadataResponseTopic {
        error_code,
        name: name.map(|name| name.to_owned().into()),
        topic_id,
        is_internal: name.is_some_and(internal_topics::is_internal),
        ..MetadataResponseTopic::default()
    }
}

fn name_error(name: &str) -> ErrorCode {
    match topic_name::reason_invalid(name) {
        None => ErrorCode::UNKNOWN_TOPIC_OR_PARTITION,
        Some(_) => ErrorCode::INVALID_TOPIC_EXCEPTION,
    }
}
