//! `klamm`: the broker and its tools in one binary.
//!
//! The commands are in `klamm-cli`. This crate holds the commit id and the manual, which change far
//! more often than the commands do. A commit or an edit of the manual only recompiles this file.

mod allocator;

use std::process::ExitCode;

use klamm_cli::{Build, Page};

fn main() -> ExitCode {
    allocator::start_purging();
    klamm_cli::main(&Build {
        commit: option_env!("KLAMM_BUILT_FROM"),
        is_optimised: env!("KLAMM_OPT_LEVEL") != "0",
        manual: include!(concat!(env!("OUT_DIR"), "/pages.rs")),
    })
}
