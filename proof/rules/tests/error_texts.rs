//! No decision rests on the text of one of Klamm's own errors: an error has a kind, a code or a source for that.
//!
//! The check finds the two usual shapes. One searches a value that is named like an error or its message. The other
//! searches any text for a phrase, or for the name of an error code.

use super::assert_none;
use super::workspace::{code, members, production_sources};

/// The files that may do so, and why.
const READERS: &[(&str, &str)] = &[
    (
        "crates/capture/src/mysql/identity.rs",
        "MySQL has one code for all failures to send its binlog",
    ),
    (
        "crates/connect-api/src/wording.rs",
        "a trace is only a text; this file writes and reads the record that it names",
    ),
    (
        "crates/connect/src/rest_client.rs",
        "the workers of Kafka and of earlier releases have no code for a rebalance",
    ),
    (
        "crates/connect/src/validation/findings.rs",
        "the released errors of a setting are texts; their writers share the constant",
    ),
    (
        "crates/connectors/src/http/search/bulk.rs",
        "the reasons of Elasticsearch and OpenSearch",
    ),
    (
        "crates/connectors/src/sql/capacity.rs",
        "the prefix of an SQL literal, which is no error",
    ),
    (
        "crates/connectors/src/sql/copy/migration.rs",
        "MySQL reports a foreign key that prevents a DROP TABLE with its general SQLSTATE",
    ),
    (
        "crates/connectors/src/sql/database.rs",
        "MySQL has one code for all overflows, and only its text quotes the upsert's guard",
    ),
    (
        "crates/connectors/src/sql/table.rs",
        "the name of a column's type, which is no error",
    ),
    (
        "crates/console/src/pages/connectors/fields.rs",
        "leaves out a repeated error of a worker, by the constant that its writers share",
    ),
    (
        "crates/console/src/pages/letters.rs",
        "shortens a stack trace in Java's format",
    ),
    (
        "crates/console/src/pages/schemas/register.rs",
        "shortens the reasons of a registry, which have Confluent's format",
    ),
    (
        "crates/exact/src/error.rs",
        "Apache Kafka has one code for an unknown setting and for a wrong value",
    ),
    ("crates/iceberg/src/catalog/rest.rs", "a catalog's reason"),
    (
        "crates/cli/src/commands/cluster/dev/mod.rs",
        "leaves a line out of the log of a child process",
    ),
    (
        "crates/cli/src/commands/cluster/dev/processes.rs",
        "waits for the line with which a child process says that it is ready",
    ),
    (
        "crates/cli/src/terminal/rights.rs",
        "adds advice to any line that has the name of one of Kafka's codes for a missing right",
    ),
    (
        "crates/net/src/resolver.rs",
        "shortens a message of the standard library",
    ),
    (
        "crates/net/src/tls/trust.rs",
        "the signed bytes of a certificate, which are no error",
    ),
    (
        "crates/backlog/src/tables.rs",
        "shortens a trace in the format of Kafka's workers",
    ),
    (
        "crates/security/src/sasl/oauthbearer/message.rs",
        "a message of SASL, which is no error",
    ),
];

const SEARCHES: &[&str] = &[
    ".contains(",
    ".starts_with(",
    ".ends_with(",
    ".strip_prefix(",
    ".strip_suffix(",
    ".split_once(",
    ".rsplit_once(",
];
const COMPARISONS: &[&str] = &[" == \"", " != \""];
/// The last words of the names of values that hold an error or its text.
const ERROR_WORDS: &[&str] = &[
    "error", "failure", "message", "problem", "reason", "refusal", "trace", "why",
];
/// The calls that lead from an error to its text.
const TO_TEXT: &[&str] = &[".as_str()", ".to_lowercase()", ".to_string()", "()", "?"];
const CODE_ENDINGS: &[&str] = &["AUTHORIZATION", "_FAILED", "_EXCEPTION"];

/// Returns the statements' lines with their numbers. A line that continues a call is joined to the one before.
fn joined_lines(text: &str) -> Vec<(usize, String)> {
    let mut lines: Vec<(usize, String)> = Vec::new();
    for (number, line) in code(text) {
        let line = line.trim();
        match lines.last_mut() {
            Some((_, last)) if line.starts_with('.') || last.ends_with('(') => last.push_str(line),
            _ => lines.push((number, line.to_owned())),
        }
    }
    lines
}

/// Returns whether the expression at the end of `before` is an error or its text.
fn ends_with_error(mut before: &str) -> bool {
    while let Some(rest) = TO_TEXT.iter().find_map(|call| before.strip_suffix(call)) {
        before = rest;
    }

    let last_word = before.rsplit(|c: char| !c.is_ascii_alphanumeric()).next();
    last_word.is_some_and(|word| ERROR_WORDS.contains(&word))
}

/// Returns whether `after` begins with a literal that holds a phrase or a part of an error code's name.
fn begins_with_wording(after: &str) -> bool {
    let after = after.strip_prefix("&format!(").unwrap_or(after);
    let Some((literal, _)) = after
        .strip_prefix('"')
        .and_then(|rest| rest.split_once('"'))
    else {
        return false;
    };

    let words = literal
        .split(' ')
        .filter(|word| word.chars().any(|c| c.is_ascii_alphanumeric()));
    let is_phrase = words.count() > 1 && literal.chars().any(|c| c.is_ascii_lowercase());
    is_phrase || CODE_ENDINGS.iter().any(|part| literal.contains(part))
}

fn reads_wording(line: &str) -> bool {
    let is_searched = SEARCHES.iter().any(|search| {
        line.match_indices(search).any(|(at, _)| {
            ends_with_error(&line[..at]) || begins_with_wording(&line[at + search.len()..])
        })
    });
    let is_compared = COMPARISONS.iter().any(|comparison| {
        line.match_indices(comparison)
            .any(|(at, _)| ends_with_error(&line[..at]))
    });

    // A message may also be compared with a constant. Errors themselves are compared with their variants.
    let has_message_compared = ["message ==", "message !=", "message() ==", "message() !="]
        .iter()
        .any(|comparison| line.contains(comparison));
    is_searched || is_compared || has_message_compared
}

fn lines_that_read_wording(text: &str) -> Vec<usize> {
    let lines = joined_lines(text).into_iter();
    lines
        .filter(|(_, line)| reads_wording(line))
        .map(|(number, _)| number)
        .collect()
}

#[test]
fn no_decision_rests_on_the_text_of_an_error() {
    let members = members();
    let products = members.iter().filter(|member| member.is_product());
    let mut unused: Vec<_> = READERS.iter().map(|(path, _)| (*path).to_owned()).collect();
    let mut broken = Vec::new();

    for (path, text) in products.flat_map(production_sources) {
        let numbers = lines_that_read_wording(&text);
        if !READERS.iter().any(|(listed, _)| *listed == path) {
            broken.extend(numbers.iter().map(|number| format!("{path}:{number}")));
        } else if !numbers.is_empty() {
            unused.retain(|listed| *listed != path);
        }
    }

    assert_none(
        broken,
        "decide by an error's kind, code or source; list the file here if the text is another system's",
    );
    assert_none(
        unused,
        "a file that reads no such text is taken off the list",
    );
}

#[test]
fn a_decision_by_text_is_found() {
    let planted = [
        "if !reason.contains(WORD) {}",
        "range.is_err_and(|text| !text.contains(\"AUTHORIZATION\"));",
        "error\n    .to_string()\n    .contains(&format!(\"{NAME}\"))",
        "text.contains(\n    \" answered 404 \",\n)",
        "if error.message() != EXCEEDED {}",
        "if last_error.to_string() == \"closed\" {}",
    ];
    for text in planted {
        assert_eq!(lines_that_read_wording(text), [1], "{text}");
    }

    let harmless = [
        "name.starts_with(\"ssl.\")",
        "line.split_once(\": \")",
        "errors.contains(&code)",
        "if error.kind() == ErrorKind::NotFound {}",
        "// reason.contains(\"no such topic\")",
    ];
    for text in harmless {
        assert_eq!(lines_that_read_wording(text), [0; 0], "{text}");
    }
}
