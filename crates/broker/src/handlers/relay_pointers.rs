//! RelayPointers v0, one of Klamm's extensions: a follower waits for this broker's next beats, and learns where in the
//! store their records are.
//!
//! The *relay* replicates to other racks through an object store. At each *beat* the leader puts its new records into
//! one object. A *pointer* names a follower's part of that object.

use std::time::Duration;

use klamm_protocol::extensions::relay_pointers_response::RelayPointer;
use klamm_protocol::extensions::{RelayPointersRequest, RelayPointersResponse};
use klamm_protocol::{ErrorCode, Reader};
use klamm_replica::relay::{News, Pointer};
use tokio::time::Instant;

use crate::limits::RELAY_POINTERS_WAIT_MS;
use crate::requests::RequestContext;
use crate::response::HandlerResult;

pub(crate) fn handle(context: &RequestContext<'_>, mut body: Reader<'_>) -> HandlerResult {
    let RelayPointersRequest {
        replica_id,
        after_beat,
        max_wait_ms,
    } = context.decode(&mut body)?;

    let refuse = |error_code| {
        context.respond(&RelayPointersResponse {
            error_code,
            ..Default::default()
        })
    };
    let replicas = context.broker.replicas().clone();
    // A broker has a relay only if it has a rack and a store.
    let Some(relay) = replicas.relay().cloned() else {
        return refuse(ErrorCode::INVALID_CONFIG);
    };
    if context.broker.image().cluster.broker(replica_id).is_none() {
        return refuse(ErrorCode::BROKER_ID_NOT_REGISTERED);
    }

    // Replication counts neither among the clients' traffic nor against `request_percentage`.
    context.peer.meter.note_follower();
    context.is_exempt.set(true);
    let wait = Duration::from_millis((max_wait_ms.max(0) as u64).min(RELAY_POINTERS_WAIT_MS));

    context.respond_later(async move {
        let news = relay
            .news_for(&replicas, replica_id, after_beat, Instant::now() + wait)
            .await;
        // Without a beat by the deadline, the answer changes nothing. The follower drops its pointers up to
        // `direct_through_beat`, since those records come by Fetch; 0 is below every beat.
        let News {
            last_beat,
            direct_through_beat,
            pointers,
        } = news.unwrap_or(News {
            last_beat: after_beat,
            direct_through_beat: 0,
            pointers: Vec::new(),
        });
        let pointers = pointers.into_iter().map(to_wire).collect();
        Ok(RelayPointersResponse {
            last_beat,
            direct_through_beat,
            pointers,
            ..Default::default()
        })
    })
}

fn to_wire(
    (
        beat,
        Pointer {
            key,
            bytes,
            checksum,
        },
    ): (i64, Pointer),
) -> RelayPointer<'static> {
    let position = bytes.start as i64;
    let length = (bytes.end - bytes.start) as i32;
    RelayPointer {
        beat,
        key: key.into(),
        position,
        length,
        checksum,
    }
}
