//! The messages of a build that leaves out the optional connectors.

use crate::terminal::failure::Failure;

/// How to get the connectors. `None` if this build has all of them.
pub(crate) const ADVICE: Option<&str> = if cfg!(feature = "all-connectors") {
    None
} else {
    Some(
        "This build leaves out optional connectors (databases, object stores, Iceberg tables). To get \
         them, run `cargo run` or `cargo install` without --no-default-features.",
    )
};

/// Returns the error for a command that needs a feature which this build lacks.
#[cfg_attr(feature = "iceberg", expect(dead_code))]
pub(crate) fn missing(feature: &str) -> Failure {
    Failure::usage(format!(
        "{feature} are not available. {}",
        ADVICE.unwrap_or_default()
    ))
}
