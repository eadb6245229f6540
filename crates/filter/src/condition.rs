//! A parsed filter, and its verdict on a record.

use std::borrow::Cow;
use std::cmp::Ordering;

use klamm_text::pattern::{MatchError, Pattern};

use crate::number::Number;
use crate::{Json, Path, Record, binary_integer, evident_integer, moment};

type Verdict = Result<bool, MatchError>;

/// A condition on the fields of a record, such as `amount > 100 and country = "DE"`.
#[derive(Debug, Clone)]
pub struct Filter {
    pub(crate) condition: Condition,
    pub(crate) paths: Vec<Path>,
}

#[derive(Debug, Clone)]
pub(crate) enum Condition {
    All(Vec<Condition>),
    Any(Vec<Condition>),
    Not(Box<Condition>),
    Field(Path, Test),
}

#[derive(Debug, Clone)]
pub(crate) enum Test {
    Exists,
    IsOneOf(Vec<Literal>),
    IsNoneOf(Vec<Literal>),
    Is(fn(Ordering) -> bool, Literal),
    Contains(String),
    Matches(Pattern),
}

#[derive(Debug, Clone, PartialEq)]
pub(crate) enum Literal {
    Null,
    Number(Number),
    /// Also `true` and `false`, which are compared as their text.
    Text(String),
}

impl Filter {
    /// Returns whether the record passes. It fails if the match of a regular expression is given
    /// up, since the answer is then unknown.
    pub fn matches(&self, record: &Record<'_>) -> Result<bool, MatchError> {
        self.condition.holds(record)
    }

    /// Returns the fields that the filter names.
    pub fn paths(&self) -> &[Path] {
        &self.paths
    }

    /// Returns whether the filter names fields of a key or value that is not JSON. They count as missing, which
    /// the user should be told.
    pub fn is_blind_to(&self, record: &Record<'_>) -> bool {
        self.paths.iter().any(|path| record.is_opaque_for(path))
    }
}

impl Condition {
    fn holds(&self, record: &Record<'_>) -> Verdict {
        match self {
            Self::All(conditions) => {
                Ok(!any(conditions, |condition| Ok(!condition.holds(record)?))?)
            }
            Self::Any(conditions) => any(conditions, |condition| condition.holds(record)),
            Self::Not(condition) => Ok(!condition.holds(record)?),
            Self::Field(path, test) => {
                let mut found = record.select(path);
                // Readable text may be an integer too, but that reading is only safe where a number is asked for
                // exactly.
                let integer = match test {
                    Test::IsOneOf(_) | Test::IsNoneOf(_) => record.integer(path, binary_integer),
                    Test::Is(..) => record.integer(path, evident_integer),
                    Test::Exists | Test::Contains(_) | Test::Matches(_) => None,
                };
                found.extend(integer.map(Cow::Owned));

                match test {
                    Test::Exists => Ok(!found.is_empty()),
                    Test::IsOneOf(literals) if found.is_empty() => {
                        Ok(literals.contains(&Literal::Null))
                    }
                    Test::IsNoneOf(_) => {
                        Ok(!found.is_empty() && !any(&found, |json| test.finds(json))?)
                    }
                    _ => any(&found, |json| test.finds(json)),
                }
            }
        }
    }
}

impl Test {
    /// A list passes if one of its items does.
    fn finds(&self, json: &Json<'_>) -> Verdict {
        Ok(match (self, json) {
            (_, Json::List(items)) => any(items, |item| self.finds(item))?,
            (Self::IsOneOf(literals) | Self::IsNoneOf(literals), _) => literals
                .iter()
                .any(|literal| order(json, literal) == Some(Ordering::Equal)),
            (Self::Is(accepts, literal), _) => order(json, literal).is_some_and(accepts),
            (Self::Exists, _) => true,
            (_, Json::Null) => false,
            (Self::Contains(part), _) => json.text().contains(part),
            (Self::Matches(pattern), _) => pattern.is_found_in(&json.text())?,
        })
    }
}

/// Returns whether an item passes the test. It stops at the first that passes or fails with an
/// error.
fn any<T>(items: &[T], test: impl Fn(&T) -> Verdict) -> Verdict {
    items
        .iter()
        .map(test)
        .find(|verdict| *verdict != Ok(false))
        .unwrap_or(Ok(false))
}

/// Compares a value with a literal, whose type decides how. A string may hold a number, since
/// Avro's decimals are decoded to strings.
fn order(json: &Json<'_>, literal: &Literal) -> Option<Ordering> {
    match (json, literal) {
        (Json::Null, Literal::Null) => Some(Ordering::Equal),
        (Json::Number(digits) | Json::Text(digits), Literal::Number(number)) => {
            Some(Number::parse(digits)?.compare(number))
        }
        (Json::Number(_) | Json::Text(_) | Json::Bool(_), Literal::Text(text)) => {
            Some(order_by_meaning(json, text).unwrap_or_else(|| (*json.text()).cmp(text)))
        }
        _ => None,
    }
}

/// Compares two numbers or two moments. As text, 100 would be less than "20", and
/// `2025-01-31T10:00Z` later than "2025-01-31 14:00".
fn order_by_meaning(json: &Json<'_>, literal: &str) -> Option<Ordering> {
    match json {
        Json::Number(digits) => Some(Number::parse(digits)?.compare(&Number::parse(literal)?)),
        Json::Text(text) => Some(moment::parse(text)?.cmp(&moment::parse(literal)?)),
        _ => None,
    }
}
