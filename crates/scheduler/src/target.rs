//! Watches whether the target and the dead-letter topic can be written, and what the target would refuse.
//!
//! The *target* is the topic that gets the scheduled records when they are due.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::sync::Arc;

use klamm_client::{AclOperation, Admin, AdminError, ConfigResource, DeliveryError, ErrorCode};
use klamm_streams::{OperatorError, StreamsError};
use tokio::time::{Instant, sleep};

use crate::board::{Board, Cause, Target};
use crate::limits::{SEARCH_TIME_MAX, TARGET_INTERVAL};
use crate::own_topics;
use crate::writable::{Partitions, min_isr};

/// Why nothing can be delivered. Each variant names the topic.
#[derive(Debug, thiserror::Error)]
enum Obstacle {
    #[error("the scheduler's user lacks the Write permission on the topic {0}")]
    NoRight(String),
    #[error("the topic {0} does not exist")]
    NoTopic(String),
}

pub(crate) async fn watch(board: &Board, admin: &Admin) -> Infallible {
    loop {
        // A cluster that does not answer says nothing about the target, and the deliveries notice that themselves.
        if let Ok(found) = look_up(board, admin).await {
            let found = found.map(Arc::new);
            board.notes().target = found.as_ref().ok().cloned();
            board.set_problem(
                Cause::Target,
                found
                    .err()
                    .map(|reason| format!("deliveries are paused, since {reason}")),
            );
            board.wants_tick.notify_one();
        }

        let _ = own_topics::look_up(board, admin).await;
        let is_known = board.notes().target.is_some();
        sleep(if is_known {
            TARGET_INTERVAL
        } else {
            TARGET_INTERVAL / 4
        })
        .await;
    }
}

/// Looks the target and the dead-letter topic up.
async fn look_up(board: &Board, admin: &Admin) -> Result<Result<Target, Obstacle>, AdminError> {
    let config = &board.config;
    let names = [config.target.clone(), config.inbox.dead_letters()];
    let rights = admin.authorized_operations_on_names(&names).await?;
    if let Some((name, _)) = names
        .iter()
        .zip(rights)
        .find(|(_, rights)| !rights.contains(&AclOperation::Write))
    {
        return Ok(Err(Obstacle::NoRight(name.clone())));
    }

    let mut topics = BTreeMap::new();
    for (name, described) in admin.describe_topics(&names).await? {
        match described {
            Err(refusal) if refusal.code == ErrorCode::UNKNOWN_TOPIC_OR_PARTITION => {
                return Ok(Err(Obstacle::NoTopic(name.to_string())));
            }
            Ok(topic) => _ = topics.insert(name, topic),
            // Any other refusal leaves the topic's partitions unknown, which holds no delivery back.
            Err(_) => {}
        }
    }

    // Without the right to see the settings, the broker's refusals say the same more slowly.
    let include_documentation = false;
    let described = admin
        .describe_configs(
            &[ConfigResource::topic(&config.target)],
            include_documentation,
        )
        .await?;
    let settings: Vec<_> = described
        .into_iter()
        .filter_map(|(_, settings)| settings.ok())
        .flatten()
        .collect();

    let setting = |name: &str| {
        settings
            .iter()
            .find(|setting| setting.name == name)?
            .value
            .as_deref()
    };
    // The dead-letter topic is created with the target's minimum.
    let min_isr = min_isr(&settings);
    let [partitions, dead_letters] = names.map(|name| {
        let topic = topics.get(&name);
        topic.map_or_else(Partitions::default, |topic| Partitions::of(topic, min_isr))
    });
    Ok(Ok(Target {
        partitions,
        dead_letters,
        message_bytes_max: setting("max.message.bytes").and_then(|bytes| bytes.trim().parse().ok()),
        needs_key: setting("cleanup.policy").is_some_and(|policy| policy.contains("compact")),
    }))
}

/// Decides about an error that would end the stream thread. Returns whether the thread should try
/// again.
pub(crate) fn on_failure(board: &Board, error: &StreamsError) -> bool {
    const OF_A_RECORD: [ErrorCode; 3] = [
        ErrorCode::MESSAGE_TOO_LARGE,
        ErrorCode::RECORD_LIST_TOO_LARGE,
        ErrorCode::INVALID_RECORD,
    ];
    match error {
        StreamsError::Delivery(refusal @ DeliveryError::Refused { topic, code, .. })
            if **topic == *board.config.target && OF_A_RECORD.contains(code) =>
        {
            // A refusal does not name its record. The tasks search for it with ever smaller transactions, and then send
            // it to the dead letters.
            let searched_for = board.notes().pace.record_refused(
                format!("the target rejected the record: {refusal}"),
                Instant::now(),
            );
            if searched_for > SEARCH_TIME_MAX {
                let problem = format!(
                    "the target topic is rejecting many records with {code}, and dead-lettering each one delays the \
                     other deliveries"
                );
                board.set_problem(Cause::Search, Some(problem));
            }
        }
        StreamsError::Delivery(_) | StreamsError::Send(_) => pause(board, error),
        // A task learns of a new target when it starts again. A retry cures none of its other errors.
        StreamsError::Task(failure)
            if matches!(
                failure.cause.downcast_ref(),
                Some(OperatorError::UnknownSinkTopic(_))
            ) =>
        {
            pause(board, error);
        }
        _ => return false,
    }
    true
}

fn pause(board: &Board, error: &StreamsError) {
    board.notes().pace.pause(Instant::now());
    board.set_problem(
        Cause::Refusal,
        Some(format!(
            "deliveries are paused, and retried every few seconds: {error}"
        )),
    );
}
