//! The callers of an HTTP service: the schema registry, the REST proxy and Connect.
//!
//! Such a service has no users of its own. [`Callers`] logs each caller in to the cluster, [`PermissionCache`] asks the
//! cluster for a caller's rights, and [`Audit`] logs what was changed or refused.

mod audit;
mod callers;
mod limits;
mod remembered;

pub use self::audit::{Audit, Deed};
pub use self::callers::{Caller, Callers, NoCaller, PASSWORD_MECHANISMS, challenge, host_of};
pub use self::limits::LOGIN_AGE_MAX;
pub use self::remembered::PermissionCache;
