//! Entry points for Klamm's own fuzz targets. They may change in any release.

/// The parsers of what databases send. Each function stands in a file `fuzz.rs` beside its parser, whose items
/// are private.
pub struct Parsers;
