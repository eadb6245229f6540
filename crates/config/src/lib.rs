//! Kafka's settings: one table (`table`), from which all else derives: parsing and validation, layered
//! lookup, typed snapshots, DescribeConfigs views, checks of changes, and the documentation.
//!
//! A value passes from a file or the command line (`load`) to `Layers`, and on to `BrokerConfig`,
//! `TopicConfig` and `NodeConfig`. Code behind `Layers` never meets an invalid value. Values in the
//! metadata log are stored as unparsed text, so they are read only through `TopicConfig`,
//! `GroupConfig` and `ClientMetricsConfig`.

mod broker_config;
mod conflict;
mod group_config;
mod guard_classes;
mod layers;
mod names;
mod node_config;
mod offset_reset;
mod rack_subnets;
mod remote_config;
mod rule_clause;
mod secrets;
mod security_config;
mod snapshot;
#[cfg(test)]
mod snapshot_tests;
mod topic_config;

pub mod alter;
pub mod describe;
pub mod load;
pub mod reference;
pub mod setting;
pub mod stored_listeners;
pub mod table;
pub mod topic_rules;
pub mod validity;
pub mod value;

pub use broker_config::BrokerConfig;
pub use conflict::Conflict;
pub use group_config::{ClientMetricsConfig, GroupConfig, IsolationLevel};
pub use guard_classes::GuardClass;
pub use layers::{Layers, Source, Values};
pub use names::{Name, classify};
pub use node_config::{Listener, NodeConfig, Roles, SecurityProtocol, absolute_log_dir};
pub use offset_reset::OffsetReset;
pub use remote_config::RemoteConfig;
pub use secrets::SecretError;
pub use security_config::SecurityConfig;
pub use topic_config::{
    CleanupPolicy, CompressionType, MessageTimestampType, TopicConfig, TopicConfigError,
};
