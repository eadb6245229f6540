//! Access control lists: their entries, and the decisions of a set of them.

mod authorizer;
mod entry;
mod host;
mod index;
pub mod services;
mod words;

pub use authorizer::{Authorizer, Decision, Rule};
pub use entry::{Acl, InvalidAcl};
pub use host::{host_address, java_text};
pub use words::{Operation, PatternType, Permission, ResourceType};

/// The name of the one resource of type `CLUSTER`.
pub const CLUSTER_NAME: &str = "kafka-cluster";

/// The name that stands for every resource of a type, in literal entries.
pub const WILDCARD: &str = "*";
