//! RemoveTrash v0, one of Klamm's extensions: a person removes folders and deleted topics from this broker's trash.
//!
//! A path that is not in the trash is refused. The others are still removed, and the answer has the first error.

use std::path::Path;

use klamm_log::TrashError;
use klamm_protocol::extensions::{RemoveTrashRequest, RemoveTrashResponse};
use klamm_protocol::{ErrorCode, Reader};

use crate::events::{Event, EventKind};
use crate::replicas::Replicas;
use crate::requests::RequestContext;
use crate::response::{HandlerResult, RequestError};

pub(crate) fn handle(context: &RequestContext<'_>, mut body: Reader<'_>) -> HandlerResult {
    let request: RemoveTrashRequest<'_> = context.decode(&mut body)?;
    let request = request.into_static();
    let replicas = context.broker.replicas().clone();

    context.respond_after(async move {
        let environment = replicas.node().environment().clone();
        let removed = environment
            .blocking(move || remove_all(&replicas, &request))
            .await;

        Ok(match removed.map_err(|_| RequestError::Stopping)? {
            Ok(()) => RemoveTrashResponse::default(),
            Err(error) => RemoveTrashResponse {
                error_code: code_of(&error),
                error_message: Some(error.to_string().into()),
                ..RemoveTrashResponse::default()
            },
        })
    })
}

fn remove_all(replicas: &Replicas, request: &RemoveTrashRequest<'_>) -> Result<(), TrashError> {
    let node = replicas.node();
    let dirs = replicas.log_dirs();
    let now_ms = node.environment().clock.now_ms();
    let tell = |what: &str| {
        let text = format!("{what} was removed from the trash at an operator's request");
        node.tell(Event::new(EventKind::Topic, node.node_id(), &text));
    };

    let mut outcome = Ok(());
    for path in &request.paths {
        let removed = dirs.trash().remove_from_trash(Path::new(&**path), now_ms);
        outcome = outcome.and(removed.map(|()| tell(path)));
    }
    for &topic_id in &request.topic_ids {
        let removed = dirs.trash().remove_deleted_topic(topic_id, now_ms);
        let what = format!("the topic with the id {topic_id}");
        outcome = outcome.and(removed.map(|()| tell(&what)));
    }
    outcome
}

fn code_of(error: &TrashError) -> ErrorCode {
    match error {
        TrashError::NotInTrash(_) => ErrorCode::RESOURCE_NOT_FOUND,
        TrashError::Held(_) => ErrorCode::POLICY_VIOLATION,
        TrashError::Storage(_) => ErrorCode::KAFKA_STORAGE_ERROR,
    }
}
