//! ShareAcknowledge v1–2: a member of a share group acknowledges records that it acquired.

use std::collections::BTreeSet;

use klamm_metadata::cluster::{BrokerRegistration, Endpoint};
use klamm_protocol::messages::ShareAcknowledgeRequest;
use klamm_protocol::messages::share_acknowledge_response::{
    LeaderIdAndEpoch, NodeEndpoint, PartitionData, ShareAcknowledgeResponse,
    ShareAcknowledgeTopicResponse,
};
use klamm_protocol::{ErrorCode, Reader};
use klamm_replica::share::ShareSessionKey;

use crate::broker::Broker;
use crate::handlers::leader_endpoints::leader_endpoints;
use crate::handlers::share_acknowledgements::{
    AcknowledgementResults, Acknowledgements, check_member, leader_hint,
};
use crate::requests::RequestContext;
use crate::response::HandlerResult;
use crate::share::ShareSettings;

/// The epoch of a request that closes its session.
const FINAL_EPOCH: i32 = -1;

pub(crate) fn handle(context: &RequestContext<'_>, mut body: Reader<'_>) -> HandlerResult {
    let request: ShareAcknowledgeRequest<'_> = context.decode(&mut body)?;
    let broker = context.broker.clone();
    let session = match begin(&broker, &request) {
        Ok(session) => session,
        Err(error_code) => {
            return context.respond(&ShareAcknowledgeResponse {
                error_code,
                ..Default::default()
            });
        }
    };

    let acknowledgements =
        Acknowledgements::of_acknowledge(&request).apply(context, &session, request.is_renew_ack);
    let is_last = request.share_session_epoch == FINAL_EPOCH;
    let listener = context.peer.listener.clone();

    context.respond_later(async move {
        let acknowledged = acknowledgements.outcomes().await;
        if is_last {
            let closed = broker
                .shared_partitions()
                .sessions()
                .finish_closing(&session);
            broker
                .shared_partitions()
                .release(&session, &closed.unwrap_or_default());
        }
        Ok(answer(&broker, &listener, &session, acknowledged))
    })
}

fn begin(
    broker: &Broker,
    request: &ShareAcknowledgeRequest<'_>,
) -> Result<ShareSessionKey, ErrorCode> {
    let session = check_member(
        broker,
        request.group_id.as_deref(),
        request.member_id.as_deref(),
    )?;
    broker
        .shared_partitions()
        .sessions()
        .acknowledge(&session, request.share_session_epoch)?;
    Ok(session)
}

fn answer(
    broker: &Broker,
    listener: &str,
    session: &ShareSessionKey,
    acknowledged: AcknowledgementResults,
) -> ShareAcknowledgeResponse<'static> {
    let image = broker.image();
    let mut leaders = BTreeSet::new();
    let mut responses: Vec<ShareAcknowledgeTopicResponse<'static>> = Vec::new();
    for (at, (error_code, message)) in acknowledged {
        let mut data = PartitionData {
            partition_index: at.partition,
            error_code,
            error_message: message.map(Into::into),
            ..PartitionData::default()
        };
        if let Some((leader_id, leader_epoch)) = leader_hint(broker, at, data.error_code) {
            data.current_leader = LeaderIdAndEpoch {
                leader_id,
                leader_epoch,
            };
            leaders.insert(leader_id);
        }
        // `acknowledged` is sorted by topic, so only the last entry can be this topic's.
        match responses
            .last_mut()
            .filter(|topic| topic.topic_id == at.topic_id)
        {
            Some(topic) => topic.partitions.push(data),
            None => responses.push(ShareAcknowledgeTopicResponse {
                topic_id: at.topic_id,
                partitions: vec![data],
            }),
        }
    }

    // The acknowledgements are applied already, so an error in the group's settings only leaves the timeout at 0.
    let settings = ShareSettings::of(&session.group_id, &image, &broker.config());
    ShareAcknowledgeResponse {
        acquisition_lock_timeout_ms: settings.map_or(0, |settings| {
            settings.records.record_lock_duration_ms as i32
        }),
        responses,
        node_endpoints: leader_endpoints(broker, listener, &leaders, node_endpoint),
        ..ShareAcknowledgeResponse::default()
    }
}

fn node_endpoint(broker: &BrokerRegistration, endpoint: &Endpoint) -> NodeEndpoint<'static> {
    NodeEndpoint {
        node_id: broker.id,
        host: endpoint.host.clone().into(),
        port: i32::from(endpoint.port),
        rack: broker.rack.clone().map(Into::into),
    }
}
