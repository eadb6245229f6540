//! Java's regular expressions and replacement texts. Look-around and back-references are refused.

use regex::{Captures, Regex};

use crate::Error;
use crate::config::Setting;
use crate::data::java_text::illegal_argument;

/// A required pattern for topic names.
pub(crate) fn setting(name: &str) -> Setting {
    Setting::string(name).doc("Regular expression that the whole topic name must match.").check_any(
        |pattern| {
            let pattern = pattern.ok_or(
                "Invalid regex: Cannot invoke \"String.isEmpty()\" because \"this.pattern\" is null",
            )?;
            compile(pattern).map(drop).map_err(|error| format!("Invalid regex: {error}"))
        },
    )
}

/// Compiles a pattern in Java's syntax that matches only whole texts.
pub fn whole(pattern: &str) -> Result<Regex, Error> {
    compile(&format!("^(?:{})$", unquoted(pattern)))
}

pub(super) fn compile(pattern: &str) -> Result<Regex, Error> {
    Regex::new(&unquoted(pattern)).map_err(|error| Error::config(in_java_words(pattern, error.to_string())))
}

/// Escapes the text between `\Q` and `\E`.
fn unquoted(pattern: &str) -> String {
    let mut parts = pattern.split("\\Q");
    let head = parts.next().unwrap_or_default().to_owned();
    parts.fold(head, |head, part| {
        let (quoted, tail) = part.split_once("\\E").unwrap_or((part, ""));
        head + &regex::escape(quoted) + tail
    })
}

/// Words the three usual mistakes as Java does.
fn in_java_words(pattern: &str, error: String) -> String {
    let length = pattern.chars().count();
    let (problem, index) = match pattern.chars().next() {
        Some(first @ ('*' | '+' | '?')) => (format!("Dangling meta character '{first}'"), 0),
        _ if error.ends_with("unclosed character class") => {
            ("Unclosed character class".to_owned(), length - 1)
        }
        _ if error.ends_with("unclosed group") => {
            return format!("Unclosed group near index {length}\n{pattern}");
        }
        _ => return error,
    };
    format!("{problem} near index {index}\n{pattern}\n{}^", " ".repeat(index))
}

/// Replaces the first match. In `replacement`, `$1` and `${name}` are groups and a backslash escapes.
pub(super) fn replace_first<'t>(
    regex: &Regex,
    text: &'t str,
    mut replacement: &'t str,
) -> Result<String, Error> {
    let Some(groups) = regex.captures(text) else { return Ok(text.to_owned()) };
    let mut out = text[..groups.get_match().start()].to_owned();
    while let Some(at) = replacement.find(['$', '\\']) {
        let after = &replacement[at + 1..];
        let (inserted, rest) = match replacement.as_bytes()[at] {
            b'$' => group(regex, &groups, after)?,
            _ if after.is_empty() => return Err(illegal_argument("character to be escaped is missing")),
            _ => after.split_at(after.ceil_char_boundary(1)),
        };
        out.extend([&replacement[..at], inserted]);
        replacement = rest;
    }
    Ok(out + replacement + &text[groups.get_match().end()..])
}

/// Returns the group that `reference` begins with, and the text after the reference.
fn group<'t>(regex: &Regex, groups: &Captures<'t>, reference: &'t str) -> Result<(&'t str, &'t str), Error> {
    let (index, rest) = if let Some(named) = reference.strip_prefix('{') {
        let (name, rest) = named
            .split_once('}')
            .ok_or_else(|| illegal_argument("named capturing group is missing trailing '}'"))?;
        let index = regex.capture_names().position(|known| known == Some(name));
        (index.ok_or_else(|| unknown_name(name))?, rest)
    } else {
        // A number takes as many digits as still name a group.
        let numbers =
            (1..).map_while(|end| Some((reference.get(..end)?.parse::<usize>().ok()?, &reference[end..])));
        numbers.take_while(|(index, _)| *index < groups.len()).last().ok_or_else(|| {
            match reference.chars().next() {
                None => illegal_argument("Illegal group reference: group index is missing"),
                Some(digit @ '0'..='9') => {
                    Error::of_class("java.lang.IndexOutOfBoundsException", format!("No group {digit}"))
                }
                Some(_) => illegal_argument("Illegal group reference"),
            }
        })?
    };
    Ok((groups.get(index).map_or("", |group| group.as_str()), rest))
}

fn unknown_name(name: &str) -> Error {
    illegal_argument(match name.chars().next() {
        None => "named capturing group has 0 length name".to_owned(),
        Some('0'..='9') => format!("capturing group name {{{name}}} starts with digit character"),
        Some(_) => format!("No group with name {{{name}}}"),
    })
}
