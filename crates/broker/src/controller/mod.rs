//! Drives the metadata log, the quorum and the controller.
//!
//! Everything that changes the cluster's metadata goes through here: a request is decided on the controller's
//! state, its records are appended to the metadata log, and when the quorum has committed them the image is
//! published and the request answered. Requests that arrive while a flush is under way are decided meanwhile
//! and share the next flush.
//!
//! Every node has a replica of the metadata log and runs the same driver: voters, and observers that only
//! follow. Requests of other replicas come in as a [`ReplicaRequest`]; this replica's requests go out through
//! `outbound`.
//!
//! No file of the log is trusted unchecked. `stored` judges them, `repair` writes them again while the node runs, and
//! `history` keeps the node from following controllers that have lost the cluster's metadata.

mod active;
mod activity;
mod awaited_logs;
mod backlog;
mod channel;
pub(crate) mod config_rules;
pub(crate) mod dead_brokers;
mod decider;
mod decision;
mod deletions;
mod download;
mod driver;
mod explanations;
mod feature_update;
mod fetched;
pub(crate) mod history;
mod invariants;
mod joining;
mod known_commits;
mod metadata_log;
mod noop_records;
mod obstacles;
mod offload;
mod outbound;
mod outputs;
mod periodic_elections;
mod publication;
mod repair;
mod replay;
mod replica_request;
mod snapshots;
mod status;
pub(crate) mod stored;
mod topic_creation;
pub(crate) mod unreachable_brokers;

pub(crate) use channel::{ControllerClient, NodeRequest};
pub(crate) use decision::{ControllerHandle, Requests, Unavailable};
pub(crate) use deletions::{DeletedResource, Deletion};
pub use driver::DriverError;
pub(crate) use driver::{Driver, DriverParts, Publisher};
pub(crate) use explanations::Cause;
pub(crate) use fetched::control_records;
pub use metadata_log::MetadataLogError;
pub(crate) use metadata_log::{
    KAFKA_BOOTSTRAP_FILE, MetadataLog, QUORUM_STATE_FILE, SnapshotFile, SuspectedDamage, format,
    make_private, metadata_name, read_election_state,
};
pub(crate) use noop_records::NoopRecords;
pub(crate) use outbound::{OutboundConfig, bootstrap_ids};
pub(crate) use periodic_elections::PeriodicElections;
pub(crate) use repair::Checks;
pub(crate) use replay::apply;
pub(crate) use replica_request::{ReplicaRequest, ReplicaResponse};
pub(crate) use snapshots::SnapshotPolicy;
pub(crate) use status::{ActiveController, ReplicaStatus};
pub(crate) use topic_creation::Failures;
