//! The state of a flow as `klamm mirror status` and `/metrics` show it.

mod lag;
mod metrics;
mod observer;
mod stored;

pub(crate) use self::metrics::StatusMetrics;
pub use self::observer::Observer;
