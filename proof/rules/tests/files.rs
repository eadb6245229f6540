//! How a file looks: its name, its head and its length, and that it has no `unsafe`.

use std::fs;

use super::{assert_none, code, members, sources};

/// Names that say nothing of what is inside.
const EMPTY_NAMES: &[&str] = &[
    "common", "core", "helper", "helpers", "manager", "managers", "misc", "shared", "stuff",
    "util", "utils",
];

const LINES_MAX: usize = 1200;

#[test]
fn no_file_has_unsafe_code() {
    const STARTS: [&str; 5] = [
        "unsafe {",
        "unsafe fn",
        "unsafe impl",
        "unsafe extern",
        "allow(unsafe_code)",
    ];

    let mut broken = Vec::new();
    for member in &members() {
        let manifest = fs::read_to_string(member.folder.join("Cargo.toml")).unwrap();
        // Cargo cannot add to the workspace's lints, and the two crates that only name features must allow one.
        let lints = if member.name.ends_with("features") {
            "[lints.rust]\nunsafe_code = \"forbid\""
        } else {
            "[lints]\nworkspace = true"
        };
        if !manifest.contains(lints) {
            broken.push(format!(
                "{} does not take the workspace's lints",
                member.name
            ));
        }

        for (path, text) in &sources(member) {
            let has_unsafe =
                code(text).any(|(_, line)| STARTS.iter().any(|start| line.contains(start)));
            if has_unsafe && path != file!() {
                broken.push(format!("{path} has unsafe code"));
            }
        }
    }
    assert_none(broken, "the workspace has no unsafe code");
}

#[test]
fn a_file_says_what_it_is_for_and_can_be_read_in_one_sitting() {
    let mut broken = Vec::new();
    for member in &members() {
        for (path, text) in &sources(member) {
            if !text.starts_with("//!") {
                broken.push(format!("{path} does not begin with //!"));
            }
            let count = text.lines().count();
            if count > LINES_MAX {
                broken.push(format!("{path} has {count} lines, more than {LINES_MAX}"));
            }
        }
    }
    assert_none(
        broken,
        "every file begins with what it is for, and is not too long",
    );
}

#[test]
fn names_say_what_is_inside() {
    let mut broken = Vec::new();
    for member in &members() {
        for path in sources(member).into_keys() {
            let mut parts = path.trim_end_matches(".rs").split('/');
            if parts.any(|part| EMPTY_NAMES.contains(&part)) {
                broken.push(path);
            }
        }
    }
    assert_none(broken, "a name tells a reader what to expect");
}
