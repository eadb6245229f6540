//! Evens out a cluster: replicas, bytes, traffic and leaders, over brokers and their log directories.
//!
//! [`Plan::of`] is a pure function of a [`Picture`]. It promises:
//! - A partition keeps its number of replicas and never ends on fewer racks, except that the replica of a
//!   lost or draining broker is rebuilt wherever there is room.
//! - Nothing is evened out while it is within 10 % of even. A broker that is outside is brought to 5 %, so
//!   that ordinary growth does not start the next move.
//! - The plan of a cluster in which a plan was carried out is empty.
//!
//! ```no_run
//! # use klamm_operations::balance::{Options, Plan};
//! # async fn show(admin: &klamm_client::Admin) -> Result<(), klamm_backlog::Error> {
//! let plan = Plan::make(admin, &Options::default()).await?;
//! assert_eq!(plan.copied_bytes(), 0, "{}", plan.summary());
//! # Ok(())
//! # }
//! ```

mod bounds;
pub mod continuous;
mod detours;
pub mod drain;
mod evening;
mod execution;
mod load;
pub mod maintenance;
mod model;
pub(crate) mod modes;
mod picture;
mod plan;
mod repair;
mod scales;
mod settings;
mod status;
#[cfg(test)]
mod tests;
mod throttles;
mod traffic;
mod wave;

pub use self::execution::{Execution, Progress};
pub use self::load::{Load, Measure};
pub use self::picture::{Picture, State};
pub use self::plan::{BrokerChange, DirectoryChange, Plan, Reason, Skew, Step};
pub use self::settings::{Options, set_excluded};
pub use self::status::{Status, Work};
