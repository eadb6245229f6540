//! JSON as a tree that loses nothing: numbers stay their text, and repeated names stay repeated.

use std::borrow::Cow;
use std::fmt;

use super::{Kind, Node, Tape};
use crate::limits::{JSON_DEPTH_MAX, JSON_VALUES_MAX};

/// A JSON value. It is displayed as JSON on one line.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Json<'t> {
    /// `null`.
    Null,
    /// `true` or `false`.
    Bool(bool),
    /// A number as it was written.
    Number(Cow<'t, str>),
    /// A string without its escapes.
    Text(Cow<'t, str>),
    /// An array.
    List(Vec<Json<'t>>),
    /// The members of an object, in their order.
    Object(Vec<(Cow<'t, str>, Json<'t>)>),
}

impl<'t> Json<'t> {
    /// Parses a text; `None` if it is not JSON, is nested more than 128 deep, or has more than
    /// 500,000 values.
    pub fn parse(text: &'t str) -> Option<Self> {
        let text = text.trim_start_matches('\u{feff}');
        let mut values_left = JSON_VALUES_MAX;
        Self::of(
            Tape::default()
                .parse(text.as_bytes(), JSON_DEPTH_MAX)
                .ok()?,
            text,
            &mut values_left,
        )
    }

    /// Returns a string's own text, and the JSON of every other value.
    pub fn text(&self) -> Cow<'_, str> {
        match self {
            Self::Text(text) | Self::Number(text) => Cow::Borrowed(text),
            other => other.to_string().into(),
        }
    }

    /// The tree outlives the tape, so it borrows from `source`.
    fn of(node: Node<'_>, source: &'t str, values_left: &mut usize) -> Option<Self> {
        *values_left = values_left.checked_sub(1)?;
        let text = |node: Node<'_>| match node.span() {
            Some(span) => Cow::Borrowed(&source[span]),
            None => Cow::Owned(node.text().to_owned()),
        };

        let mut children = node.children();
        Some(match node.kind() {
            Kind::Null => Self::Null,
            Kind::True => Self::Bool(true),
            Kind::False => Self::Bool(false),
            Kind::Number => Self::Number(text(node)),
            Kind::String => Self::Text(text(node)),
            Kind::Array => Self::List(
                children
                    .map(|item| Self::of(item, source, values_left))
                    .collect::<Option<_>>()?,
            ),
            Kind::Object => {
                let mut members = Vec::new();
                while let Some((name, value)) = children.next_member() {
                    members.push((text(name), Self::of(value, source, values_left)?));
                }
                Self::Object(members)
            }
        })
    }
}

impl fmt::Display for Json<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let quoted = |text: &str| serde_json::to_string(text).map_err(|_| fmt::Error);
        let comma = |index| if index == 0 { "" } else { "," };
        match self {
            Self::Null => f.write_str("null"),
            Self::Bool(value) => write!(f, "{value}"),
            Self::Number(digits) => f.write_str(digits),
            Self::Text(text) => f.write_str(&quoted(text)?),
            Self::List(items) => {
                f.write_str("[")?;
                for (index, item) in items.iter().enumerate() {
                    write!(f, "{}{item}", comma(index))?;
                }
                f.write_str("]")
            }
            Self::Object(members) => {
                f.write_str("{")?;
                for (index, (name, value)) in members.iter().enumerate() {
                    write!(f, "{}{}:{value}", comma(index), quoted(name)?)?;
                }
                f.write_str("}")
            }
        }
    }
}
