//! One member of a consumer group, as its records describe it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use klamm_protocol::Uuid;

use crate::assignor::Partitions;

/// The epoch of a member that is about to join, or to join again.
pub(crate) const JOINING_EPOCH: i32 = 0;
/// The epoch with which a member leaves for good.
pub(crate) const LEAVING_EPOCH: i32 = -1;
/// The epoch with which a static member leaves for a while.
pub(crate) const AWAY_EPOCH: i32 = -2;

/// Partitions by topic, each with the member's epoch in which it was assigned.
pub(crate) type EpochedPartitions = BTreeMap<Uuid, BTreeMap<i32, i32>>;

/// A member's progress towards its target assignment.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum MemberState {
    /// It has reached the epoch it is in.
    Stable,
    /// It still has partitions that it must give up before it can go on.
    UnrevokedPartitions,
    /// It has reached the epoch, but others still have some of its partitions.
    UnreleasedPartitions,
    /// A newer coordinator wrote a state that is not known here.
    Unknown,
}

impl MemberState {
    pub(super) fn code(self) -> i8 {
        match self {
            Self::Stable => 0,
            Self::UnrevokedPartitions => 1,
            Self::UnreleasedPartitions => 2,
            Self::Unknown => 127,
        }
    }

    pub(super) fn from_code(code: i8) -> Self {
        match code {
            0 => Self::Stable,
            1 => Self::UnrevokedPartitions,
            2 => Self::UnreleasedPartitions,
            _ => Self::Unknown,
        }
    }
}

/// The details that a member reports about itself.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Subscription {
    /// Makes the member static: it can go away for a while and come back to its partitions.
    pub(crate) instance_id: Option<Arc<str>>,
    pub(crate) rack_id: Option<Box<str>>,
    pub(crate) client_id: Box<str>,
    pub(crate) client_host: Box<str>,
    pub(crate) topics: Arc<BTreeSet<Arc<str>>>,
    /// A regular expression for further topics; empty for none.
    pub(crate) regex: Arc<str>,
    pub(crate) rebalance_timeout_ms: i32,
    /// The assignor that the member would like.
    pub(crate) assignor: Option<Box<str>>,
    /// Set for a member of the classic protocol.
    pub(crate) classic: Option<Arc<ClassicMember>>,
}

/// The details that only classic-protocol members report.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ClassicMember {
    pub(crate) session_timeout_ms: i32,
    /// Name and subscription bytes of each assignor it offers, the preferred first and each name once.
    pub(crate) protocols: Vec<(Box<str>, Box<[u8]>)>,
}

impl ClassicMember {
    /// Keeps the first protocol of each name, because the group counts the members that offer a name.
    pub(super) fn new<'p>(
        session_timeout_ms: i32,
        offered: impl Iterator<Item = (&'p str, &'p [u8])>,
    ) -> Self {
        let mut names = BTreeSet::new();
        let protocols = offered
            .filter(|(name, _)| names.insert(*name))
            .map(|(name, metadata)| (name.into(), metadata.into()))
            .collect();
        Self {
            session_timeout_ms,
            protocols,
        }
    }
}

/// A member.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Member {
    pub(crate) id: Arc<str>,
    pub(crate) subscription: Subscription,
    pub(crate) epoch: i32,
    pub(crate) previous_epoch: i32,
    pub(crate) state: MemberState,
    /// The partitions that it may consume.
    pub(crate) assigned: EpochedPartitions,
    /// The partitions that it was told to revoke and has not revoked yet.
    pub(crate) revoking: EpochedPartitions,
}

impl Default for Subscription {
    fn default() -> Self {
        Self {
            instance_id: None,
            rack_id: None,
            client_id: "".into(),
            client_host: "".into(),
            topics: Arc::default(),
            regex: "".into(),
            rebalance_timeout_ms: -1,
            assignor: None,
            classic: None,
        }
    }
}

impl Subscription {
    pub(crate) fn has_regex(&self) -> bool {
        !self.regex.is_empty()
    }
}

impl Member {
    /// A member that nothing is known of yet.
    pub(crate) fn new(id: Arc<str>) -> Self {
        Self {
            id,
            subscription: Subscription::default(),
            epoch: JOINING_EPOCH,
            previous_epoch: -1,
            state: MemberState::Stable,
            assigned: EpochedPartitions::new(),
            revoking: EpochedPartitions::new(),
        }
    }

    pub(crate) fn is_classic(&self) -> bool {
        self.subscription.classic.is_some()
    }

    /// Whether the member has all of the target assignment of `epoch`.
    pub(crate) fn has_reached(&self, epoch: i32) -> bool {
        self.state == MemberState::Stable && self.epoch == epoch
    }

    /// Returns the partitions that the member owns or has yet to revoke. No other member may get
    /// them.
    pub(crate) fn held(&self) -> impl Iterator<Item = (Uuid, i32)> {
        let all = self.assigned.iter().chain(&self.revoking);
        all.flat_map(|(topic, partitions)| partitions.keys().map(|partition| (*topic, *partition)))
    }

    /// The same, by topic.
    pub(crate) fn held_partitions(&self) -> Partitions {
        let mut held = Partitions::new();
        for (topic, index) in self.held() {
            held.entry(topic).or_default().insert(index);
        }
        held
    }
}
