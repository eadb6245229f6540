//! The parts of groups that consumers, producers and the admin client share: committed offsets and
//! subscriptions.

pub(crate) mod offsets;
pub(crate) mod subscription;
pub(crate) mod topic_ids;
