//! Notices a topic that is deleted during a copy, also if it is created again.
//!
//! The clients know topics by name. They would wait for ever, or go on in the new topic and report a whole copy.

use std::sync::Arc;

use klamm_client::{ErrorCode, Topic};

use crate::limits::IDENTITY_INTERVAL;
use crate::{Error, Side};

/// A topic as it was when the copy began.
pub(crate) struct Identity<'s> {
    side: &'s Side,
    topic: Arc<Topic>,
}

impl<'s> Identity<'s> {
    pub(crate) async fn of(side: &'s Side) -> Result<Self, Error> {
        let topic = side
            .describe()
            .await?
            .map_err(|refusal| side.refused(refusal))?;
        Ok(Self { side, topic })
    }

    /// A cluster that does not answer proves nothing, and the clients report it themselves.
    async fn is_gone(&self) -> bool {
        match self.side.describe().await {
            Ok(Ok(topic)) => topic.id != self.topic.id,
            Ok(Err(refusal)) => refusal.code == ErrorCode::UNKNOWN_TOPIC_OR_PARTITION,
            Err(_) => false,
        }
    }
}

/// Fails if one of the topics is gone.
pub(crate) async fn check(identities: &[Identity<'_>]) -> Result<(), Error> {
    for identity in identities {
        if identity.is_gone().await {
            return Err(Error::Failed(format!(
                "topic {} on {} was deleted meanwhile, so the copy is incomplete",
                identity.side.topic, identity.side.cluster_name
            )));
        }
    }
    Ok(())
}

/// Waits until one of the topics is gone.
pub(crate) async fn lost(identities: &[Identity<'_>]) -> Error {
    loop {
        tokio::time::sleep(IDENTITY_INTERVAL).await;
        if let Err(failure) = check(identities).await {
            return failure;
        }
    }
}
