//! The replicas that this broker hosts: their metadata, partitions, replication and log directories.

pub(crate) mod apply_metadata;
pub(crate) mod directory_assignments;
pub(crate) mod log_maintenance;
pub(crate) mod offline_directories;
pub(crate) mod partition;
pub(crate) mod replica_move;
pub(crate) mod replication;
pub(crate) mod share;
pub(crate) mod throttles;
