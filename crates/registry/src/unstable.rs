//! The routes of the REST API, the content of the topic for restores, and the unstable items of `klamm-serdes`.
//! They may change in any release.

pub use klamm_serdes::unstable::*;

pub use crate::api::routes;
pub use crate::store::replayed::{Replayed, StoredVersion};
