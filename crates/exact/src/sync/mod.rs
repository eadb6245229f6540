//! Keeps ACLs, topic settings, committed offsets and share groups in sync with the source.

pub(crate) mod acls;
pub(crate) mod configs;
pub(crate) mod offsets;
pub(crate) mod shares;
