//! A node as users get it: the broker, and everything that runs beside it.
//!
//! The binary, the embedded broker and the simulation all start and stop their nodes through [`Launch`] and
//! [`Node`], so the order of these steps exists once. Cargo features add the parts that a caller needs:
//!
//! | Feature | Adds | Used by |
//! |---|---|---|
//! | none | the broker and the controller | the embedded broker |
//! | `balancer` | the balancer | the simulation |
//! | `services` | the remote store, the registry, validation, the REST proxy, the console | the embedded broker's `services` |
//! | `process` | signals, systemd, OpenTelemetry, the variables of container images, the pods of Strimzi, the HTTP API of faults | the binary |
//!
//! This crate is no part of the released interface.

#[cfg(feature = "balancer")]
mod balancer;
#[cfg(feature = "process")]
pub mod container;
mod error;
#[cfg(feature = "process")]
pub mod faults;
mod ids;
mod node;
#[cfg(feature = "services")]
pub mod notices;
#[cfg(feature = "process")]
pub mod process;
mod scratch_disk;
#[cfg(feature = "services")]
pub mod services;
#[cfg(feature = "process")]
pub mod strimzi;

#[cfg(feature = "balancer")]
pub use balancer::Balancer;
pub use error::Error;
pub use ids::random_uuid;
pub use node::{Launch, Node};
pub use scratch_disk::ScratchDisk;
