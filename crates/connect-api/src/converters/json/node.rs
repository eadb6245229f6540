//! The levels of JSON with the errors of Kafka's converter. A known schema is never taken apart.

use std::fmt;

use klamm_formats::json;
pub use klamm_formats::json::{Level as Node, Raw as Text};

use crate::Error;
use crate::data::java_text::serialization;

const UNREADABLE: &str =
    "Converting byte[] to Kafka Connect data failed due to serialization error: ";

/// Parses the outermost level of a value.
#[inline]
pub(super) fn open(text: Text<'_>) -> Result<Node<'_>, Error> {
    text.open().map_err(unreadable)
}

/// Opens a member; a missing one is null.
pub(super) fn get<'j>(node: &Node<'j>, name: &str) -> Result<Node<'j>, Error> {
    node.member(name).map_or(Ok(Node::Null), open)
}

/// The error of a node whose type is wrong: the message, then the type's name.
pub(super) fn unexpected(node: &Node<'_>, message: &str) -> Error {
    let kind = match node {
        Node::Null => "NULL",
        Node::Boolean(_) => "BOOLEAN",
        Node::Number(_) => "NUMBER",
        Node::String(_) => "STRING",
        Node::Array(_) => "ARRAY",
        Node::Object(_) => "OBJECT",
    };
    Error::data(format!("{message} {kind}"))
}

pub(super) fn unreadable(cause: json::Error) -> Error {
    malformed(UNREADABLE, cause)
}

pub(super) fn malformed(message: &str, cause: impl fmt::Display) -> Error {
    Error::data(message).caused_by(serialization(cause.to_string()))
}
