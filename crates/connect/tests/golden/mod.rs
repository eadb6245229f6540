//! Recordings of Kafka Connect, replayed. `GOLDEN_DIR` names another folder of the same format.

mod broker;
mod conversations;
mod converters;
mod notation;
mod promises;
mod transforms;
mod vectors;

use std::path::{Path, PathBuf};

/// The folder with the recordings.
fn folder() -> PathBuf {
    let own = || Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/golden/data");
    let folder = std::env::var_os("GOLDEN_DIR").map_or_else(own, PathBuf::from);
    if folder.join("connect").is_dir() {
        folder.join("connect")
    } else {
        folder
    }
}
