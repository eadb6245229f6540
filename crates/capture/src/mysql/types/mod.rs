//! MySQL's column types and character sets, and the conversion of values for events.

pub(super) mod booleans;
pub(super) mod cell;
pub(super) mod charset;
pub(super) mod converter;
pub(super) mod native;
