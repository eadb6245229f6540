//! Creates and deletes the mirrored topics, and copies their records.

pub(crate) mod deletion;
pub(crate) mod fetch_session;
pub(crate) mod lane;
pub(crate) mod reader;
pub(crate) mod spread;
pub(crate) mod topics;
pub(crate) mod window;
