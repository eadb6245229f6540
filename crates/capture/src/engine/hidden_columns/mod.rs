//! Masks, truncates and excludes columns, and keeps them hidden when they are renamed.

pub(super) mod masks;
pub(super) mod secrets;
pub(super) mod withheld;
