//! Reads the workspace: its members with their dependencies, and their sources.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::LazyLock;

use serde_json::Value;

/// A member of the workspace. Klamm's own crates are named without their prefix `klamm-`.
pub(super) struct Member {
    pub(super) name: String,
    pub(super) folder: PathBuf,
    /// What its library, its programs and its build script depend on.
    pub(super) dependencies: Vec<String>,
    /// What only its tests and examples depend on.
    pub(super) dev_dependencies: Vec<String>,
}

impl Member {
    /// Returns whether users get this crate, which they do not with the examples and the proof.
    pub(super) fn is_product(&self) -> bool {
        self.folder.parent().unwrap().ends_with("crates")
    }

    pub(super) fn is_proof(&self) -> bool {
        self.folder.parent().unwrap().ends_with("proof")
    }
}

pub(super) static METADATA: LazyLock<Value> = LazyLock::new(|| {
    serde_json::from_str(&cargo(&["metadata", "--no-deps", "--format-version", "1"])).unwrap()
});

pub(super) fn root() -> &'static Path {
    Path::new(METADATA["workspace_root"].as_str().unwrap())
}

/// Returns what a command of cargo prints. It may download crates: no test build needs those of all features.
pub(super) fn cargo(arguments: &[&str]) -> String {
    let output = Command::new(env!("CARGO"))
        .args(arguments)
        .arg("--locked")
        .current_dir(env!("CARGO_MANIFEST_DIR"))
        .output()
        .unwrap();
    assert!(
        output.status.success(),
        "{}",
        String::from_utf8_lossy(&output.stderr)
    );
    String::from_utf8(output.stdout).unwrap()
}

pub(super) fn members() -> Vec<Member> {
    METADATA["packages"]
        .as_array()
        .unwrap()
        .iter()
        .map(member)
        .collect()
}

fn member(package: &Value) -> Member {
    let manifest = Path::new(package["manifest_path"].as_str().unwrap());
    let (for_tests, others): (Vec<_>, Vec<_>) = package["dependencies"]
        .as_array()
        .unwrap()
        .iter()
        .partition(|dependency| dependency["kind"] == "dev");

    Member {
        name: short_name(package),
        folder: manifest.parent().unwrap().to_owned(),
        dependencies: others.into_iter().map(short_name).collect(),
        dev_dependencies: for_tests.into_iter().map(short_name).collect(),
    }
}

fn short_name(package: &Value) -> String {
    let name = package["name"].as_str().unwrap();
    name.strip_prefix("klamm-").unwrap_or(name).to_owned()
}

/// Returns all Rust files of a member, with their text, by their path in the repository.
pub(super) fn sources(member: &Member) -> BTreeMap<String, String> {
    let mut sources = BTreeMap::new();
    let mut folders = vec![member.folder.clone()];
    while let Some(folder) = folders.pop() {
        for entry in fs::read_dir(folder).unwrap() {
            let path = entry.unwrap().path();
            if path.is_dir() {
                folders.push(path);
            } else if path.extension().is_some_and(|extension| extension == "rs") {
                let within = path
                    .strip_prefix(root())
                    .unwrap()
                    .to_string_lossy()
                    .into_owned();
                sources.insert(within, fs::read_to_string(&path).unwrap());
            }
        }
    }
    sources
}

/// Returns the files of a member's `src`, except those that have only unit tests.
pub(super) fn production_sources(member: &Member) -> BTreeMap<String, String> {
    let mut sources = sources(member);
    sources.retain(|path, _| {
        path.contains("/src/") && !path.split(['/', '.']).any(|part| part.ends_with("tests"))
    });
    sources
}

/// Returns a file's text up to its module of unit tests. An import or a declaration for tests does not end it.
pub(super) fn without_tests(text: &str) -> &str {
    let begins_tests = |at: &usize| {
        let next_line = text[*at..].lines().nth(2).unwrap_or_default();
        next_line.contains("mod ") && next_line.ends_with('{')
    };
    let mut attributes = text.match_indices("\n#[cfg(test)]\n").map(|(at, _)| at);
    &text[..attributes.find(begins_tests).unwrap_or(text.len())]
}

/// Returns the lines of code with their numbers: no comments, and nothing from the file's unit tests on.
pub(super) fn code(text: &str) -> impl Iterator<Item = (usize, &str)> {
    (1..)
        .zip(without_tests(text).lines())
        .filter(|(_, line)| !line.trim_start().starts_with("//"))
}

/// Returns whether the word stands in the line by itself, not as part of a longer one.
pub(super) fn names(line: &str, word: &str) -> bool {
    let is_part = |c: char| c.is_alphanumeric() || c == '_';
    line.match_indices(word).any(|(start, _)| {
        let ends_open = word.ends_with(is_part) && line[start + word.len()..].starts_with(is_part);
        !line[..start].ends_with(is_part) && !ends_open
    })
}

#[test]
fn code_goes_on_behind_a_declaration_of_tests() {
    let text = "//! Head.\n#[cfg(test)]\nmod scripts;\nfn f() {}\n#[cfg(test)]\nmod tests {\n    fn g() {}\n}\n";
    let lines: Vec<_> = code(text).map(|(_, line)| line).collect();
    assert_eq!(lines, ["#[cfg(test)]", "mod scripts;", "fn f() {}"]);
}
