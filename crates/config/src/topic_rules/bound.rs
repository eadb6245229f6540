//! The values that a clause allows: a range, some values, or the names of a pattern.

use std::fmt;

use klamm_text::pattern::Pattern;

use super::topic_facts::{UNLIMITED, comparable, stands_for};
use crate::conflict::{Conflict, require};
use crate::setting::{Kind, Setting};
use crate::value::Value;

/// Stands between the ends of a range, as in `1..12`.
pub const RANGE: &str = "..";

#[derive(Debug)]
pub(super) enum Bound {
    /// Both ends are allowed. An open end is `Value::Null`.
    Range {
        min: Value,
        max: Value,
    },
    OneOf(Vec<Value>),
    /// A list has some of these entries, and no others. An empty `cleanup.policy` would keep records for ever.
    Entries(Vec<String>),
    Pattern(NamePattern),
}

/// A regular expression for whole names. One that begins with `^` may match only a part, as in the commands.
#[derive(Debug)]
pub(super) struct NamePattern(Pattern);

impl Bound {
    /// Parses the values that a rule for topics allows for `setting`: the entries of a list, a range of numbers
    /// such as `1..12`, or single values between commas.
    pub(super) fn parse(setting: &Setting, text: &str) -> Result<Self, Conflict> {
        require(!text.is_empty(), || "it has no value".to_owned())?;
        if setting.kind == Kind::List
            && let Value::List(entries) = parse_value(setting, text)?
        {
            return Ok(Self::Entries(entries));
        }

        let range = if is_number(setting) {
            text.split_once(RANGE)
        } else {
            None
        };
        let Some((min, max)) = range else {
            // Otherwise 86,400,000 would allow three small numbers.
            require(!is_number(setting) || !has_thousands(text), || {
                "write numbers without commas, and put a space after the comma between two numbers"
                    .to_owned()
            })?;
            let values = text.split(',').map(|value| parse_value(setting, value));
            return Ok(Self::OneOf(values.collect::<Result<_, _>>()?));
        };

        let end = |text: &str| match text.trim() {
            "" => Ok(Value::Null),
            text => parse_value(setting, text),
        };
        let min = end(min)?;
        let max = end(max)?;
        require(min != Value::Null || max != Value::Null, || {
            "a range needs a minimum, a maximum or both".to_owned()
        })?;
        require(!is_below(&max, &min), || {
            format!(
                "the range is empty: no value is at least {} and at most {}",
                shown(&min),
                shown(&max)
            )
        })?;
        Ok(Self::Range { min, max })
    }

    pub(super) fn allows(&self, value: &Value) -> bool {
        match (self, value) {
            (Self::Range { min, max }, _) => !is_below(value, min) && !is_below(max, value),
            (Self::OneOf(allowed), _) => allowed.contains(value),
            (Self::Entries(allowed), Value::List(entries)) => {
                !entries.is_empty() && entries.iter().all(|entry| allowed.contains(entry))
            }
            (Self::Pattern(pattern), Value::Text(name)) => pattern.matches(name),
            (Self::Entries(_) | Self::Pattern(_), _) => false,
        }
    }

    /// Whether `new` is `old`, or a step from it towards the allowed values. Neither is allowed itself.
    pub(super) fn is_no_worse(&self, new: &Value, old: &Value) -> bool {
        let approaches = |goal: &Value| {
            (is_below(old, new) && is_below(new, goal))
                || (is_below(goal, new) && is_below(new, old))
        };
        match (self, new, old) {
            _ if new == old => true,
            (Self::Range { min, max }, ..) => approaches(min) || approaches(max),
            (Self::OneOf(allowed), ..) => allowed.iter().any(approaches),
            (Self::Entries(allowed), Value::List(new), Value::List(old)) => {
                let mut added = new.iter().filter(|entry| !old.contains(entry));
                let mut removed = old.iter().filter(|entry| !new.contains(entry));
                !new.is_empty()
                    && added.all(|entry| allowed.contains(entry))
                    && !removed.any(|entry| allowed.contains(entry))
            }
            (Self::Entries(_) | Self::Pattern(_), ..) => false,
        }
    }
}

/// Continues a sentence after "must".
impl fmt::Display for Bound {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Range { min, max } => match (min, max) {
                (Value::Null, _) => write!(f, "be at most {}", shown(max)),
                (_, Value::Null) => write!(f, "be at least {}", shown(min)),
                _ => write!(f, "be from {} to {}", shown(min), shown(max)),
            },
            Self::OneOf(allowed) => {
                let allowed: Vec<_> = allowed.iter().map(shown).collect();
                write!(f, "be {}", allowed.join(" or "))
            }
            Self::Entries(allowed) => write!(f, "be {}", allowed.join(" or ")),
            Self::Pattern(pattern) => write!(f, "match {}", pattern.0.as_str()),
        }
    }
}

impl NamePattern {
    pub(super) fn parse(text: &str) -> Result<Self, Conflict> {
        let fault = |reason: &str| Conflict::new(format!("'{text}' {reason}"));
        if let Some(reason) = usual_mistake(text) {
            return Err(fault(reason));
        }

        let pattern = Pattern::new(text)
            .map_err(|error| fault(&format!("is not a valid regular expression: {error}")))?;
        // Clients choose the names, and could hold the controller up with one that needs many steps.
        match pattern.to_whole_regex() {
            Some(_) => Ok(Self(pattern)),
            None => Err(fault(
                "requires backtracking (for example a look-ahead); exclude topics with the except clause instead",
            )),
        }
    }

    /// Only a pattern that backtracks can be given up, and `parse` refuses those.
    pub(super) fn matches(&self, name: &str) -> bool {
        let outcome = if self.0.as_str().starts_with('^') {
            self.0.is_found_in(name)
        } else {
            self.0.matches(name)
        };
        outcome == Ok(true)
    }
}

/// Recognises regular expressions that are valid, and would silently miss the topics that were meant.
fn usual_mistake(pattern: &str) -> Option<&'static str> {
    let is_wildcard = |(at, _): (usize, &str)| match pattern.as_bytes()[..at] {
        [] | [.., b'[', b'.', b']'] => true,
        // `\d*` repeats a class, but `shop\.*` only the dot.
        [.., b'\\', escaped] => !escaped.is_ascii_alphabetic(),
        [.., last] => last.is_ascii_alphanumeric() || b"-_".contains(&last),
    };
    let is_separator =
        |(at, _): (usize, &str)| pattern[..at].rfind('{') <= pattern[..at].rfind('}');
    let has_class = ["a-z+", "a-z0-9", "a-zA-Z", "0-9+"]
        .iter()
        .any(|class| pattern.contains(class));

    if pattern.is_empty() {
        Some("is empty, so it matches no name; use .* to match all topics")
    } else if has_class && !pattern.contains('[') {
        Some(
            "seems to have lost its brackets, which kafka-configs keeps only with --add-config-file, not with \
             --add-config",
        )
    } else if pattern.match_indices('*').any(is_wildcard) {
        Some("is read as a regular expression, so write .* in place of *")
    } else if pattern.match_indices([',', ' ']).any(is_separator) {
        Some(
            "contains a comma or a space, which is not allowed in topic names; separate names with |",
        )
    } else if pattern.contains(r"\\") {
        Some("matches a backslash, which topic names cannot contain; write a single backslash")
    } else {
        None
    }
}

pub(super) fn shown(value: &Value) -> String {
    match value {
        Value::Integer(UNLIMITED) => "unlimited".to_owned(),
        Value::List(entries) if entries.is_empty() => "empty".to_owned(),
        _ => value.to_text().unwrap_or_default(),
    }
}

/// Parses one allowed value. A negative retention becomes `UNLIMITED`, so that it compares as the largest. A value
/// that refers to another setting, such as `local.retention.ms=-2`, is refused.
fn parse_value(setting: &Setting, text: &str) -> Result<Value, Conflict> {
    let value = setting.parse(text).map_err(|error| {
        let hint = if is_number(setting) {
            "; a range is MIN..MAX, MIN.. or ..MAX"
        } else {
            ""
        };
        Conflict::new(format!("'{}' {}{hint}", error.value, error.reason))
    })?;
    match stands_for(setting.name, &value) {
        Some(other) => Err(Conflict::new(format!(
            "{text} is a special value that stands for {other}, and cannot be used as a bound"
        ))),
        None => Ok(comparable(setting.name, value)),
    }
}

fn is_number(setting: &Setting) -> bool {
    matches!(
        setting.kind,
        Kind::Short | Kind::Int | Kind::Long | Kind::Double
    )
}

fn has_thousands(text: &str) -> bool {
    let is_group = |part: &str| part.len() == 3 && part.bytes().all(|byte| byte.is_ascii_digit());
    text.contains(',') && text.split(',').skip(1).all(is_group)
}

/// False unless both are numbers.
fn is_below(low: &Value, high: &Value) -> bool {
    match (low, high) {
        (Value::Integer(low), Value::Integer(high)) => low < high,
        (Value::Double(low), Value::Double(high)) => low < high,
        _ => false,
    }
}
