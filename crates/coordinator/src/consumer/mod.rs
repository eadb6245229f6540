//! Consumer groups: the protocol in which the coordinator assigns (KIP-848).
//!
//! A group has three kinds of epochs. The group's epoch rises with every change that needs a new
//! assignment. The assignment's epoch is the group's epoch that the target assignment was computed
//! for. A member's epoch is the assignment's epoch that it has reached. A member first revokes
//! partitions (`UnrevokedPartitions`). It then takes the free ones and may wait for others
//! (`UnreleasedPartitions`), until it has all of its target (`Stable`).
//!
//! All of this is in the log. [`StoredConsumerGroup`] holds what a group's records say, and changes
//! only by applying records. A decision is made on a [`Draft`]. Each record that it writes is
//! applied to the draft at once, so that its next step sees it. The group itself changes when the
//! records are in the log. Only deadlines are kept outside the log.
//!
//! Members of the classic protocol can be in such a group too, so that an application can be moved from one
//! protocol to the other member by member: `classic_member` answers them, `conversion` turns one kind of
//! group into the other.
//!
//! The invariant that everything serves: a partition has one owner at most.

mod classic_member;
mod conversion;
mod current;
mod describe;
mod draft;
mod error;
mod group;
mod heartbeat;
mod invariants;
mod leave;
mod member;
mod offsets;
mod record;
mod regexes;
mod state;
mod subscriptions;
mod target;

pub(crate) use classic_member::{ClassicJoin, ClassicJoinOutcome};
pub(crate) use conversion::Downgrade;
pub(crate) use draft::{Draft, GroupContext};
pub(crate) use error::Refusal;
pub(crate) use group::ConsumerGroup;
pub(crate) use heartbeat::{HeartbeatOutcome, validate as validate_heartbeat};
pub(crate) use leave::Departure;
pub(crate) use offsets::CommitPermission;
pub(crate) use record::group_id;
pub(crate) use regexes::RegexRefresh;
pub(crate) use state::StoredConsumerGroup;
