//! The routes of the REST API, the content of the topic for restores, the logins of callers, and the unstable
//! items of `klamm-serdes`. They may change in any release.

pub use klamm_callers::{
    Audit, Caller, Callers, Deed, NoCaller, PASSWORD_MECHANISMS, PermissionCache, challenge,
    host_of,
};
pub use klamm_serdes::unstable::*;

pub use crate::api::routes;
pub use crate::store::replayed::{Replayed, StoredVersion};
