//! The broker: accepts connections, handles requests, and drives the machines that decide.

mod balancer_status;
mod broker;
mod condition;
mod connection_count;
mod connections;
mod controller;
mod coordinators;
mod dropped_lines;
mod encoded_topics;
pub mod environment;
mod events;
pub mod faults;
mod handlers;
mod internal_topics;
mod limits;
mod log_level;
mod memory_budget;
mod metrics;
mod node;
mod observer;
mod open_connections;
mod peers;
mod refused_batches;
mod replicas;
mod requests;
mod response;
pub mod schemas;
mod security;
mod server;
mod share;
mod stored_settings;
mod tier;
mod validation;
mod version;
mod worker_load;
mod worker_threads;

pub use balancer_status::BalancerStatus;
pub use connections::listener::ListenError;
pub use controller::{DriverError, MetadataLogError};
pub use dropped_lines::DroppedLines;
pub use handlers::served::has_refusal;
pub use limits::Bounds;
pub use log_level::LogLevel;
pub use metrics::{Sampling, Telemetry};
pub use observer::{Observer, ReplicaStatus};
pub use security::SecurityError;
pub use security::listener_security::ListenerSecurityError;
pub use server::format::{
    FormatError, FormatOptions, FormattedDirectory, InitialController, InitialControllers,
    NoInitialController, format, format_with_users,
};
pub use server::progress::StartProgress;
pub use server::recovery::{CopySummary, Recovery, RecoveryError, recover_quorum};
pub use server::registration::RegistrationError;
pub use server::self_formatting::FormatObstacle;
pub use server::storage::DirectoryError;
pub use server::{Server, StartError, start, start_with_progress, start_with_store};
pub use tier::segment_objects;
pub use version::{VERSION_SETTING, set_commit, text as version};
pub use worker_threads::WorkerThreads;
