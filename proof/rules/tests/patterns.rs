//! Users write patterns in Java's dialect, which only `klamm_text::pattern` reads as Java does.

use super::{assert_none, code, members, names, sources};

/// The files that may name an engine for regular expressions, and why.
const NEAR_ENGINES: &[(&str, &str)] = &[
    (
        "crates/text/src/pattern/",
        "the translation of Java's dialect",
    ),
    (
        "crates/coordinator/src/re2.rs",
        "the translation of RE2's dialect, which Kafka uses for groups",
    ),
    (
        "crates/connect-api/src/config/patterns.rs",
        "the released whole_pattern returns a Regex",
    ),
    (
        "crates/connectors/src/files/source.rs",
        "a file name with * and ?, escaped",
    ),
    (
        "crates/serdes/src/languages/json/load.rs",
        "checks only the brackets of a pattern",
    ),
    (
        "crates/security/src/kerberos_principal.rs",
        "the fixed grammar of rules",
    ),
    (
        "crates/security/src/ssl_principal.rs",
        "the fixed grammar of rules",
    ),
];

#[test]
fn patterns_of_users_go_through_one_type() {
    let names_engine = |line: &str| {
        ["regex::", "regex_syntax::", "fancy_regex::"]
            .iter()
            .any(|it| names(line, it))
    };
    let mut found = Vec::new();
    for (path, text) in members().iter().flat_map(sources) {
        let is_product = path.starts_with("crates/") && path.contains("/src/");
        if is_product && code(&text).any(|(_, line)| names_engine(line)) {
            found.push(path);
        }
    }
    let listed = || NEAR_ENGINES.iter().map(|(start, _)| *start);
    let stale = listed().filter(|start| !found.iter().any(|path| path.starts_with(start)));
    assert_none(
        stale.map(str::to_owned).collect(),
        "a file that names no engine is taken off the list",
    );
    found.retain(|path| !listed().any(|start| path.starts_with(start)));
    assert_none(
        found,
        "klamm_text::pattern::Pattern reads the regular expressions of users",
    );
}
