//! A topic's part in an exact mirror, kept as the value of one topic setting.
//!
//! The controller accepts a new state only if it [may follow](MirrorState::may_follow) the present one, and
//! starts a new leader epoch with it. Every write of a mirror names the state's epoch, so a mirror that
//! missed a change is fenced.

use std::fmt;
use std::str::FromStr;

use klamm_protocol::Uuid;

use crate::MetadataImage;
use crate::configs::ConfigResource;

/// The name of the topic setting.
pub const MIRROR_STATE: &str = "klamm.mirror.state";
/// A restore writes a topic as a mirror does, and names this as the peer's cluster.
pub const RESTORE_PEER: &str = "klamm-restore";
/// Epochs stay below this, so that they fit into the leader epoch of a committed offset.
const EPOCH_LIMIT: i32 = 1 << 30;

/// Decides who writes to a topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MirrorRole {
    /// The mirror appends the peer's batches.
    Copy,
    /// The mirror removes the records that the peer does not have.
    Truncating,
    /// The mirror ends the peer's transactions and producers.
    Promoting,
    /// Producers write. The topic was a copy of the peer.
    Promoted,
    /// Producers write, and the peer is to be a copy of this topic.
    Reversed,
    /// The peer takes over. Only the markers of transactions that had begun are still written.
    Fenced,
}

impl MirrorRole {
    const ALL: [Self; 6] = [
        Self::Copy,
        Self::Truncating,
        Self::Promoting,
        Self::Promoted,
        Self::Reversed,
        Self::Fenced,
    ];

    /// Returns its name in the setting.
    pub fn name(self) -> &'static str {
        match self {
            Self::Copy => "copy",
            Self::Truncating => "truncating",
            Self::Promoting => "promoting",
            Self::Promoted => "promoted",
            Self::Reversed => "reversed",
            Self::Fenced => "fenced",
        }
    }

    /// Whether producers may write.
    pub fn is_writable(self) -> bool {
        matches!(self, Self::Promoted | Self::Reversed)
    }

    /// Whether the log belongs to the mirror, so that this cluster's transaction markers stay out of it.
    pub fn is_mirrored(self) -> bool {
        matches!(self, Self::Copy | Self::Truncating | Self::Promoting)
    }
}

/// The value of [`MIRROR_STATE`]. The peer is the topic of the same name in the other cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MirrorState {
    /// Decides who writes.
    pub role: MirrorRole,
    /// Rises with every change.
    pub epoch: i32,
    /// The peer's topic id.
    pub peer_topic_id: Uuid,
    /// The id of the peer's cluster.
    pub peer_cluster_id: String,
    /// The name of the peer's cluster in the mirror's settings.
    pub peer_alias: String,
}

/// A text that is no [`MirrorState`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "{MIRROR_STATE} must be `role,epoch,topic id,cluster id,alias`; use `klamm mirror` to change it"
)]
pub struct InvalidMirrorState;

impl MirrorState {
    /// Returns the state of a topic; `None` for a topic that has no part in an exact mirror.
    pub fn of(image: &MetadataImage, topic: &str) -> Option<Self> {
        image
            .configs
            .get(&ConfigResource::topic(topic), MIRROR_STATE)?
            .parse()
            .ok()
    }

    /// Whether a restore has created the topic, and has not finished it.
    pub fn is_being_restored(&self) -> bool {
        self.peer_cluster_id == RESTORE_PEER && self.role.is_mirrored()
    }

    /// Returns the next state, with the same peer.
    #[must_use]
    pub fn then(&self, role: MirrorRole) -> Self {
        Self {
            role,
            epoch: self.epoch + 1,
            ..self.clone()
        }
    }

    /// Whether an existing topic may change to this state. Producers' records never become part of a copy
    /// unchecked, and a copy never becomes writable with the peer's producer state.
    pub fn may_follow(&self, present: Option<&Self>) -> bool {
        use MirrorRole::{Copy, Fenced, Promoted, Promoting, Reversed, Truncating};
        let Some(present) = present else {
            return matches!(self.role, Fenced | Truncating);
        };
        self.epoch > present.epoch
            && matches!(
                (present.role, self.role),
                (Copy, Copy | Truncating | Promoting)
                    | (Truncating, Copy | Promoting)
                    | (Promoting, Promoted | Reversed)
                    | (Promoted, Reversed)
                    | (Promoted | Reversed, Fenced)
                    | (Promoted | Reversed | Fenced, Truncating)
            )
    }
}

impl fmt::Display for MirrorState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self {
            role,
            epoch,
            peer_topic_id,
            peer_cluster_id,
            peer_alias,
        } = self;
        write!(
            f,
            "{},{epoch},{peer_topic_id},{peer_cluster_id},{peer_alias}",
            role.name()
        )
    }
}

impl FromStr for MirrorState {
    type Err = InvalidMirrorState;

    fn from_str(text: &str) -> Result<Self, InvalidMirrorState> {
        let mut fields = text.splitn(5, ',');
        let mut read = || {
            let role = fields.next()?;
            Some(Self {
                role: MirrorRole::ALL
                    .into_iter()
                    .find(|known| known.name() == role)?,
                epoch: fields
                    .next()?
                    .parse()
                    .ok()
                    .filter(|epoch| (0..EPOCH_LIMIT).contains(epoch))?,
                peer_topic_id: fields.next()?.parse().ok()?,
                peer_cluster_id: fields.next()?.to_owned(),
                peer_alias: fields.next()?.to_owned(),
            })
        };
        read().ok_or(InvalidMirrorState)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn copy() -> MirrorState {
        "copy,3,AAAAAAAAAAAAAAAAAAAAAQ,cluster,east"
            .parse()
            .unwrap()
    }

    #[test]
    fn states_are_read_as_they_are_written() {
        for state in MirrorRole::ALL.map(|role| copy().then(role)) {
            let text = state.to_string();
            assert_eq!(text.parse(), Ok(state));
            for cut in 0..=text.rfind(',').unwrap() {
                assert_eq!(text[..cut].parse::<MirrorState>(), Err(InvalidMirrorState));
            }
        }
    }

    #[test]
    fn a_stale_mirror_cannot_undo_a_promotion() {
        let promoting = copy().then(MirrorRole::Promoting);
        assert!(promoting.may_follow(Some(&copy())));
        assert!(
            !copy()
                .then(MirrorRole::Truncating)
                .may_follow(Some(&promoting.then(MirrorRole::Promoted)))
        );
        assert!(
            !promoting
                .then(MirrorRole::Copy)
                .may_follow(Some(&promoting))
        );
        assert!(!copy().then(MirrorRole::Promoted).may_follow(Some(&copy())));
        assert!(!copy().may_follow(None));
    }
}
