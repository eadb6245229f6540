//! Cargo builds a test harness for exactly those targets that have tests.
//!
//! An empty harness costs a compilation of the whole crate. `test = false` and `doctest = false`
//! avoid that, but would silently skip a test that is added later.

use std::fs;
use std::path::Path;

use serde_json::Value;

use super::assert_none;
use super::workspace::METADATA;

/// Rustdoc does not compile code blocks in these languages. Any other block counts as a doctest.
const OTHER_LANGUAGES: [&str; 6] = ["json", "sh", "sql", "text", "toml", "yaml"];

#[test]
fn unit_tests_are_enabled_exactly_where_they_exist() {
    assert_none(
        wrong_flags("test", &["lib", "bin"], has_unit_test),
        "a library or binary has `test = false` if and only if it has no unit test",
    );
}

#[test]
fn doctests_are_enabled_exactly_where_they_exist() {
    assert_none(
        wrong_flags("doctest", &["lib"], has_doctest),
        "a library has `doctest = false` if and only if it has no doctest",
    );
}

#[test]
fn no_test_module_is_also_built_as_an_executable() {
    let mut broken = Vec::new();
    for target in targets(&["test"]) {
        let root = root_file(target);
        let main = fs::read_to_string(root.with_file_name("main.rs")).unwrap_or_default();
        if main.contains(&format!("mod {};", root.file_stem().unwrap().display())) {
            broken.push(root.display().to_string());
        }
    }
    assert_none(
        broken,
        "a crate with modules next to tests/main.rs has `autotests = false`",
    );
}

#[test]
fn every_form_of_doctest_is_recognised() {
    for text in [
        "/// ```\n/// run();\n/// ```",
        "//! ```text\n//! ```\n//! ```no_run\n//! ```",
        "    /// ~~~rust\n    /// ~~~",
        "/// Example:\n///\n///     run();",
        "#![doc = include_str!(\"guide.md\")]",
    ] {
        assert!(has_doctest(text), "{text}");
    }
    assert!(!has_doctest(
        "//! ```text\n//!\n//!     a diagram\n//! ```\n// ```"
    ));
}

/// Returns a message for each target whose manifest flag disagrees with its sources.
fn wrong_flags(flag: &str, kinds: &[&str], has_test: fn(&str) -> bool) -> Vec<String> {
    let mut broken = Vec::new();
    for target in targets(kinds) {
        let root = root_file(target);
        let texts = module_texts(root, root.parent().unwrap());
        let is_needed = texts.iter().any(|text| has_test(text));
        if target[flag] != is_needed {
            broken.push(format!("{} needs `{flag} = {is_needed}`", root.display()));
        }
    }
    broken
}

fn targets(kinds: &[&str]) -> impl Iterator<Item = &'static Value> {
    let packages = METADATA["packages"].as_array().unwrap();
    packages
        .iter()
        .flat_map(|package| package["targets"].as_array().unwrap())
        .filter(|target| kinds.iter().any(|kind| target["kind"][0] == *kind))
}

fn root_file(target: &Value) -> &Path {
    Path::new(target["src_path"].as_str().unwrap())
}

/// Returns the source of a module and of all its descendants. Its children are in `directory`.
fn module_texts(file: &Path, directory: &Path) -> Vec<String> {
    let text =
        fs::read_to_string(file).unwrap_or_else(|error| panic!("{}: {error}", file.display()));
    let mut texts = Vec::new();
    let mut explicit_path = None;
    for line in text.lines().map(str::trim) {
        if let Some(path) = line.strip_prefix("#[path = \"") {
            explicit_path = Some(file.with_file_name(path.trim_end_matches("\"]")));
        }
        let Some(name) = declared_module(line) else {
            continue;
        };

        let nested = directory.join(name);
        texts.extend(match explicit_path.take() {
            Some(path) => module_texts(&path, path.parent().unwrap()),
            None if nested.join("mod.rs").exists() => module_texts(&nested.join("mod.rs"), &nested),
            None => module_texts(&nested.with_extension("rs"), &nested),
        });
    }
    texts.push(text);
    texts
}

/// Returns the name in a line such as `pub mod name;`.
fn declared_module(line: &str) -> Option<&str> {
    let (visibility, name) = line.strip_suffix(';')?.split_once("mod ")?;
    (visibility.is_empty() || visibility.starts_with("pub")).then_some(name)
}

fn has_unit_test(text: &str) -> bool {
    let mut code = text
        .lines()
        .filter(|line| !line.trim_start().starts_with("//"));
    code.any(|line| {
        ["#[test]", "#[tokio::test", "#[cfg(test)]"]
            .iter()
            .any(|mark| line.contains(mark))
    })
}

fn has_doctest(text: &str) -> bool {
    let mut is_in_block = false;
    let mut begins_paragraph = false;
    for line in text.lines().map(str::trim_start) {
        if line.contains("doc = include_str!") {
            return true;
        }
        let Some(doc) = line.strip_prefix("///").or(line.strip_prefix("//!")) else {
            continue;
        };

        let trimmed = doc.trim_start();
        if let Some(language) = trimmed.strip_prefix("```").or(trimmed.strip_prefix("~~~")) {
            if !is_in_block && !OTHER_LANGUAGES.contains(&language) {
                return true;
            }
            is_in_block = !is_in_block;
        } else if !is_in_block && begins_paragraph && doc.starts_with("     ") {
            // Markdown treats an indented paragraph as code.
            return true;
        }
        begins_paragraph = doc.is_empty();
    }
    false
}
