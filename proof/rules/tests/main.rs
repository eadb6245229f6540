//! The house rules: which crate may use which, what the deterministic ones never touch, and how a file looks.
//!
//! `cargo metadata` says who depends on whom; the rest is read from the sources. No crate of Klamm's is compiled
//! for these tests, so they run after every change.

mod broker_folders;
mod builds;
mod circles;
mod error_texts;
mod files;
mod groups;
mod imports;
mod machines;
mod manual_pages;
mod owners;
mod patterns;
mod targets;
mod workspace;

use self::workspace::{cargo, code, members, names, root, sources};

#[track_caller]
fn assert_none(broken: Vec<String>, rule: &str) {
    assert!(broken.is_empty(), "{rule}:\n  {}", broken.join("\n  "));
}
