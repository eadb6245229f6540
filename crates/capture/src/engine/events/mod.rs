//! Change events: their envelope, their metadata and their topics.

pub(super) mod metadata;
pub(super) mod table;
pub(super) mod topics;
