//! Checks the topic's name for typing errors, since a broker creates any topic that is written to.

use klamm_client::{Admin, NewTopic};
use klamm_protocol::ErrorCode;

use crate::terminal::advice::{explain, sort_out};
use crate::terminal::failure::Failure;
use crate::terminal::nearest::nearest_topic;

/// Returns whether the topic existed. A missing topic is an error if an existing one has a similar
/// name. With `create`, a missing topic is created instead.
pub(super) async fn check(admin: &Admin, topic: &str, create: bool) -> Result<bool, Failure> {
    let described = admin.describe_topics([topic]).await?;
    let refusal = match described.into_iter().next() {
        Some((_, Err(refusal))) => refusal,
        _ => return Ok(true),
    };

    match refusal.code {
        ErrorCode::UNKNOWN_TOPIC_OR_PARTITION if create => {
            let mut created = admin.create_topics(&[NewTopic::new(topic)], false).await?;
            // Another client may have created the topic since it was described.
            created.retain(|(_, outcome)| {
                !matches!(outcome, Err(refusal) if refusal.code == ErrorCode::TOPIC_ALREADY_EXISTS)
            });
            let (_, refused) = sort_out(created, |name| format!("topic {name}"));
            refused?;
            Ok(false)
        }
        ErrorCode::UNKNOWN_TOPIC_OR_PARTITION => match nearest_topic(admin, topic).await? {
            Some(nearest) => Err(Failure::new(format!(
                "there is no topic {topic}; did you mean {nearest}? --create creates a new one"
            ))),
            None => Ok(false),
        },
        ErrorCode::INVALID_TOPIC_EXCEPTION => Err(Failure::new(format!(
            "topic {topic}: {}",
            explain(&refusal)
        ))),
        // A user who may not describe a topic may still be allowed to write to it.
        _ => Ok(true),
    }
}
