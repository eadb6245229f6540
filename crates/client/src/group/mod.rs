//! The parts of groups that consumers, producers and the admin client share: committed offsets,
//! subscriptions, and leaving.

pub(crate) mod leave;
pub(crate) mod offsets;
pub(crate) mod origin;
pub(crate) mod subscription;
pub(crate) mod topic_ids;
