//! Entry points for Klamm's own fuzz targets and commands. They may change in any release.

#[cfg(feature = "mongodb")]
pub use crate::mongodb::documents::Documents;
pub use crate::parsers::{BinlogCell, BinlogRows, BinlogValue, Parsers};
