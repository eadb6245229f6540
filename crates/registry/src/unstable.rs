//! The routes of the REST API, and the content of the topic for restores. They may change in any release.

pub use crate::api::routes;
pub use crate::store::replayed::{Replayed, StoredVersion};
