//! The routes of the REST API and the logins of callers, for the REST proxy and Connect;
//! the content of the topic, for restores; and the unstable items of `klamm-serdes`.
//! They may change in any release.

pub use klamm_serdes::unstable::*;

pub use crate::api::routes;
pub use crate::server::audit::{Audit, Deed};
pub use crate::server::callers::{
    Caller, Callers, NoCaller, PASSWORD_MECHANISMS, challenge, host_of,
};
pub use crate::server::remembered::Remembered;

pub use crate::store::replayed::{Replayed, StoredVersion};
