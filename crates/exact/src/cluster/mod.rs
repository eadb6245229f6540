//! Access to a mirror's two clusters: their metadata, their logs and their groups.

pub(crate) mod batches;
pub(crate) mod compare;
pub(crate) mod groups;
pub(crate) mod requests;
pub(crate) mod site;
pub(crate) mod topic_configs;
