//! Notices a topic that is deleted during a copy, also if it is created again.
//!
//! The clients know topics by name. They would wait for ever, or go on in the new topic and report a whole copy.

use std::sync::Arc;
use std::time::Duration;

use klamm_client::{ErrorCode, Topic};

use super::Side;
use super::target::{describe, refused};
use crate::terminal::failure::Failure;

const CHECK_INTERVAL: Duration = Duration::from_secs(2);

/// A topic as it was when the copy began.
pub(super) struct Identity<'s> {
    side: &'s Side,
    topic: Arc<Topic>,
}

impl<'s> Identity<'s> {
    pub(super) async fn of(side: &'s Side) -> Result<Self, Failure> {
        let topic = describe(side)
            .await?
            .map_err(|refusal| refused(side, &refusal))?;
        Ok(Self { side, topic })
    }

    /// A cluster that does not answer proves nothing, and the clients report it themselves.
    async fn is_gone(&self) -> bool {
        match describe(self.side).await {
            Ok(Ok(topic)) => topic.id != self.topic.id,
            Ok(Err(refusal)) => refusal.code == ErrorCode::UNKNOWN_TOPIC_OR_PARTITION,
            Err(_) => false,
        }
    }
}

/// Fails if one of the topics is gone.
pub(super) async fn check(identities: &[Identity<'_>]) -> Result<(), Failure> {
    for identity in identities {
        if identity.is_gone().await {
            return Err(Failure::new(format!(
                "topic {} on {} was deleted meanwhile, so the copy is incomplete",
                identity.side.topic,
                identity.side.connection.cluster_name()
            )));
        }
    }
    Ok(())
}

/// Waits until one of the topics is gone.
pub(super) async fn lost(identities: &[Identity<'_>]) -> Failure {
    loop {
        tokio::time::sleep(CHECK_INTERVAL).await;
        if let Err(failure) = check(identities).await {
            return failure;
        }
    }
}
