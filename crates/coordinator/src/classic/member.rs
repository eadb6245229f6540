//! One member of a classic group.

use std::sync::Arc;

use crate::answer::ParkedRequest;
use crate::classic_subscription::Subscription;
use crate::timer::Timer;

/// A member of a classic group.
#[derive(Debug, PartialEq)]
pub(crate) struct Member {
    pub(crate) id: Arc<str>,
    /// Makes the member static: a restart that brings the same instance id back takes over its place.
    pub(crate) instance_id: Option<Box<str>>,
    pub(crate) client_id: Box<str>,
    pub(crate) client_host: Box<str>,
    pub(crate) subscription: Subscription,
    pub(crate) assignment: Vec<u8>,
    /// Has not seen the answer to its first join yet.
    pub(crate) is_new: bool,
    /// Passes when the member has not been heard of for its session timeout.
    pub(crate) session: Option<Timer>,
    /// Only the group may change the parked requests, because it counts them.
    pub(super) parked_join: Option<ParkedRequest>,
    pub(super) parked_sync: Option<ParkedRequest>,
}

impl Member {
    pub(crate) fn is_static(&self) -> bool {
        self.instance_id.is_some()
    }

    pub(crate) fn is_awaiting_join(&self) -> bool {
        self.parked_join.is_some()
    }

    /// Whether the member stays although its session has expired: it cannot heartbeat while it
    /// waits for a response. A new member is not excused, since it does not know its id yet and may
    /// be gone.
    pub(crate) fn is_excused(&self) -> bool {
        !self.is_new && (self.parked_join.is_some() || self.parked_sync.is_some())
    }

    /// The bytes the member offered for `protocol`.
    pub(crate) fn metadata(&self, protocol: &str) -> &[u8] {
        let offered = self
            .subscription
            .protocols
            .iter()
            .find(|offered| *offered.name == *protocol);
        offered.map_or(&[], |offered| &offered.metadata)
    }
}
