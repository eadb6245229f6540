//! Fetch v13–18 of `__cluster_metadata`, on the controller listener: how voters and observers replicate the
//! metadata log.
//!
//! A request that finds nothing new is held back until the log has grown, more of it is committed than the
//! asking replica knows, or the lead has changed; at most as long as the request says. Records are checked
//! before they are sent, and damage makes the driver repair the log.

use std::sync::Arc;
use std::time::Duration;

use klamm_protocol::messages::{FetchRequest as WireRequest, FetchResponse as WireResponse};
use klamm_protocol::{ErrorCode, Reader, Records};
use klamm_quorum::message::{FetchAnswer, FetchReply, FetchRequest};
use klamm_quorum::wire::check_cluster_id;
use tokio::time::{Instant, timeout_at};

use crate::broker::Broker;
use crate::controller::{
    MetadataLog, MetadataLogError, ReplicaRequest, ReplicaResponse, ReplicaStatus, SuspectedDamage,
};
use crate::limits::METADATA_FETCH_BYTES_MAX;
use crate::requests::RequestContext;
use crate::response::{HandlerResult, Outcome, RequestError, Responder, Response};

/// Before this version requests do not name topics by id, and the metadata log is not served.
const TOPIC_IDS_SINCE: i16 = 13;

pub(crate) fn handle(context: &RequestContext<'_>, mut body: Reader<'_>) -> HandlerResult {
    let request: WireRequest<'_> = context.decode(&mut body)?;
    let fetch = match checked(context, &request) {
        Ok(fetch) => fetch,
        Err(error_code) => {
            return context.respond(&WireResponse {
                error_code,
                ..WireResponse::default()
            });
        }
    };

    let fetch = MetadataFetch {
        broker: context.broker.clone(),
        responder: context.responder(),
        listener: context.peer.listener.clone(),
        fetch,
        bytes_max: request.max_bytes.max(0) as usize,
        deadline: Instant::now() + Duration::from_millis(request.max_wait_ms.max(0) as u64),
    };
    Ok(Outcome::Later(Box::pin(fetch.run())))
}

fn checked(
    context: &RequestContext<'_>,
    request: &WireRequest<'_>,
) -> Result<FetchRequest, ErrorCode> {
    check_cluster_id(request.cluster_id.as_deref(), context.broker.cluster_id())?;
    if context.version < TOPIC_IDS_SINCE || request.max_wait_ms < 0 {
        return Err(ErrorCode::INVALID_REQUEST);
    }
    FetchRequest::from_wire(request)
}

struct MetadataFetch {
    broker: Arc<Broker>,
    responder: Responder,
    listener: Arc<str>,
    fetch: FetchRequest,
    bytes_max: usize,
    deadline: Instant,
}

impl MetadataFetch {
    async fn run(self) -> Result<Response, RequestError> {
        let mut status = self.broker.controller().replica_status();
        loop {
            let fetch = self.fetch.clone();
            let asked = self
                .broker
                .controller()
                .ask_replica(|reply| ReplicaRequest::Fetch(fetch, reply))
                .await;
            let told = asked.map_err(|_| RequestError::Stopping)?;
            if self.is_complete(&told.answer) || Instant::now() >= self.deadline {
                return self.respond(told).await;
            }

            let epoch = told.answer.info.epoch;
            let is_news = |status: &ReplicaStatus| self.is_news(status, epoch);
            let _ = timeout_at(self.deadline, status.wait_for(is_news)).await;
        }
    }

    fn is_complete(&self, reply: &FetchReply) -> bool {
        match reply.answer {
            FetchAnswer::Records { end_offset } => {
                end_offset > self.fetch.offset || reply.high_watermark > self.fetch.high_watermark
            }
            FetchAnswer::Diverging(_) | FetchAnswer::Snapshot(_) | FetchAnswer::Refused => true,
        }
    }

    /// Whether the log or the leadership has changed since the empty answer that was given in
    /// `epoch`.
    fn is_news(&self, status: &ReplicaStatus, epoch: i32) -> bool {
        status.end_offset > self.fetch.offset
            || status.leader_high_watermark > self.fetch.high_watermark
            || status.epoch != epoch
            || !status.is_leader()
    }

    async fn respond(self, told: ReplicaResponse<FetchReply>) -> Result<Response, RequestError> {
        let ReplicaResponse {
            answer: reply,
            leader,
            log,
        } = told;
        let mut response = reply.to_wire(
            log.log().log_start_offset(),
            leader.on(&self.listener).as_ref(),
        );

        let partition = response
            .responses
            .first_mut()
            .and_then(|topic| topic.partitions.first_mut());
        if let (FetchAnswer::Records { end_offset }, Some(partition)) = (reply.answer, partition) {
            let bytes = match self.read(&log, end_offset).await? {
                Ok(bytes) => bytes,
                Err(error) => {
                    // The driver says what is wrong, once it has checked the files.
                    tracing::debug!(
                        "cannot read the metadata log for another node's fetch: {error}"
                    );
                    log.doubt(SuspectedDamage::Batches(self.fetch.offset));
                    partition.error_code = ErrorCode::UNKNOWN_SERVER_ERROR;
                    Vec::new()
                }
            };
            partition.records = Some(Records::Bytes(bytes.into()));
        }
        self.responder.encode(&response)
    }

    async fn read(
        &self,
        log: &Arc<MetadataLog>,
        end_offset: i64,
    ) -> Result<Result<Vec<u8>, MetadataLogError>, RequestError> {
        let offset = self.fetch.offset;
        let bytes_max = self.bytes_max.min(METADATA_FETCH_BYTES_MAX);
        let slice = log.log().read(
            offset, end_offset, bytes_max, /* min_one_batch */ true, None,
        );
        let data = match slice.map(|slice| slice.data) {
            Ok(Some(data)) => data,
            Ok(None) => return Ok(Ok(Vec::new())),
            Err(error) => return Ok(Err(error.into())),
        };
        if data.file.is_cached(data.position, data.length) {
            return Ok(log.read_checked(offset, &data));
        }

        let log = log.clone();
        let read = move || log.read_checked(offset, &data);
        let read = self.broker.environment().blocking_for_quorum(read).await;
        read.map_err(|_| RequestError::Stopping)
    }
}
