//! The version of the program that runs this broker.
//!
//! The program names its commit at run time, so that a new commit does not compile the broker again.

use std::sync::OnceLock;

/// The read-only broker setting that holds the version. DescribeConfigs shows it only to a client that names it.
pub const VERSION_SETTING: &str = "klamm.version";

static COMMIT: OnceLock<&'static str> = OnceLock::new();

/// Names the commit that this program was built from, for all its nodes. The first call counts.
pub fn set_commit(commit: &'static str) {
    let _ = COMMIT.set(commit);
}

/// Returns `0.5.0 (fd11d00f)`, or the number alone if the program names no commit.
pub fn text() -> String {
    let number = env!("CARGO_PKG_VERSION");
    COMMIT.get().map_or_else(
        || number.to_owned(),
        |commit| format!("{number} ({commit})"),
    )
}
