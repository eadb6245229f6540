//! One YAML document as a tree that knows its lines. A scalar stays the text that was written, so `no`, `010`
//! and `1.10` mean what they say.

use std::collections::{BTreeMap, BTreeSet};
use std::str::FromStr;

use klamm_text::spelling;
use saphyr_parser::{Event, Parser, ScalarStyle, StrInput};
use serde::de::IgnoredAny;

use super::{FileError, Result};

const DEPTH_MAX: usize = 32;
/// The bytes that anchors and aliases may copy in all. Nested aliases double them with every line.
const COPIED_BYTES_MAX: usize = 64 << 20;
/// YAML's other spellings of the words of JSON.
const CAPITALISED_WORDS: [&str; 6] = ["True", "TRUE", "False", "FALSE", "Null", "NULL"];

#[derive(Clone, Debug)]
pub(super) struct Node {
    line: usize,
    value: Value,
}

#[derive(Clone, Debug)]
enum Value {
    Null,
    /// The key `<<` without quotes.
    Merge,
    Text(String),
    /// A scalar without quotes or a tag, which may stand for a number or a boolean.
    Plain(String),
    List(Vec<Node>),
    Map(Vec<MapEntry>),
}

/// A key with its value. The value has the key's line.
pub(super) type MapEntry = (String, Node);

struct Builder<'t> {
    events: Parser<'t, StrInput<'t>>,
    anchors: BTreeMap<usize, Node>,
    copied_bytes: usize,
}

/// Reads the only document of a text.
pub(super) fn read(text: &str) -> Result<Node> {
    let mut builder = Builder {
        events: Parser::new_from_str(text),
        anchors: BTreeMap::new(),
        copied_bytes: 0,
    };
    let mut document = Node {
        line: 1,
        value: Value::Null,
    };

    loop {
        match builder.next()? {
            (Event::StreamEnd, _) => return Ok(document),
            (Event::StreamStart | Event::DocumentStart(_) | Event::DocumentEnd, _) => {}
            (event, line) => match (builder.node(event, line, 0)?, &document.value) {
                (
                    Node {
                        value: Value::Null, ..
                    },
                    _,
                ) => {}
                (node, Value::Null) => document = node,
                (node, _) => {
                    return Err(
                        node.error("found a second YAML document; a file may contain only one")
                    );
                }
            },
        }
    }
}

impl<'t> Builder<'t> {
    fn next(&mut self) -> Result<(Event<'t>, usize)> {
        match self.events.next_event() {
            Some(Ok((event, span))) => Ok((event, span.start.line())),
            Some(Err(error)) => {
                let hint = if error.info().contains("alias") {
                    "; write a * as \"*\""
                } else {
                    ""
                };
                Err(FileError {
                    line: error.marker().line(),
                    problem: format!("invalid YAML: {}{hint}", error.info()),
                })
            }
            None => Ok((Event::StreamEnd, 0)),
        }
    }

    /// Builds the node that begins with `event`, and reads the events of its children.
    fn node(&mut self, event: Event<'t>, line: usize, depth: usize) -> Result<Node> {
        let fail = |problem: &str| {
            Err(FileError {
                line,
                problem: problem.to_owned(),
            })
        };

        let (value, anchor) = match event {
            _ if depth > DEPTH_MAX => return fail("lists and maps are nested too deeply"),
            Event::Scalar(.., Some(tag))
            | Event::SequenceStart(_, Some(tag))
            | Event::MappingStart(_, Some(tag))
                if !tag.is_yaml_core_schema() =>
            {
                return fail("YAML tags are not supported; quote a value that begins with !");
            }
            Event::Scalar(text, ScalarStyle::Plain, anchor, None)
                if ["", "~", "null"].contains(&&*text) =>
            {
                (Value::Null, anchor)
            }
            Event::Scalar(text, ScalarStyle::Plain, anchor, None) if text == "<<" => {
                (Value::Merge, anchor)
            }
            Event::Scalar(text, ScalarStyle::Plain, anchor, None) => {
                (Value::Plain(text.into_owned()), anchor)
            }
            Event::Scalar(text, _, anchor, _) => (Value::Text(text.into_owned()), anchor),
            Event::SequenceStart(anchor, _) => (Value::List(self.children(depth)?), anchor),
            Event::MappingStart(anchor, _) => (Value::Map(entries(self.children(depth)?)?), anchor),
            Event::Alias(anchor) => {
                // The parser refuses unknown anchors, so a missing one belongs to a node that is still being built.
                let Some(node) = self.anchors.get(&anchor).cloned() else {
                    return fail("a YAML alias refers to itself");
                };
                self.count_copy(&node, depth)?;
                return Ok(node);
            }
            _ => return fail("unexpected end of the document"),
        };

        let node = Node { line, value };
        // The parser numbers anchors from 1, and gives 0 for a node without one.
        if anchor != 0 {
            self.count_copy(&node, depth)?;
            self.anchors.insert(anchor, node.clone());
        }
        Ok(node)
    }

    fn children(&mut self, depth: usize) -> Result<Vec<Node>> {
        let mut children = Vec::new();
        loop {
            match self.next()? {
                (Event::SequenceEnd | Event::MappingEnd, _) => return Ok(children),
                (event, line) => children.push(self.node(event, line, depth + 1)?),
            }
        }
    }

    fn count_copy(&mut self, node: &Node, depth: usize) -> Result<()> {
        self.copied_bytes += size_of::<MapEntry>();
        match &node.value {
            _ if self.copied_bytes > COPIED_BYTES_MAX || depth > DEPTH_MAX => {
                Err(node.error("YAML aliases expand to too much data"))
            }
            Value::Null | Value::Merge => Ok(()),
            Value::Text(text) | Value::Plain(text) => {
                self.copied_bytes += text.len();
                Ok(())
            }
            Value::List(items) => items
                .iter()
                .try_for_each(|item| self.count_copy(item, depth + 1)),
            Value::Map(entries) => entries.iter().try_for_each(|(key, value)| {
                self.copied_bytes += key.len();
                self.count_copy(value, depth + 1)
            }),
        }
    }
}

/// Pairs keys with values. The key `<<` brings in the entries of other maps that this one lacks.
fn entries(children: Vec<Node>) -> Result<Vec<MapEntry>> {
    let mut entries = Vec::new();
    let mut merged = Vec::new();
    let mut keys = BTreeSet::new();
    let mut children = children.into_iter();
    while let Some((key, value)) = children.next().zip(children.next()) {
        if matches!(key.value, Value::Merge) {
            for map in value.items() {
                merged.extend_from_slice(map.entries()?);
            }
            continue;
        }

        let name = key.text()?.to_owned();
        if !keys.insert(name.clone()) {
            return Err(key.error(format!("duplicate key {name}")));
        }
        entries.push((
            name,
            Node {
                line: key.line,
                ..value
            },
        ));
    }

    // Merged entries come last, so the map's own keys override them wherever `<<` stands.
    for (name, value) in merged {
        if keys.insert(name.clone()) {
            entries.push((name, value));
        }
    }
    Ok(entries)
}

impl Node {
    pub(super) fn error(&self, problem: impl Into<String>) -> FileError {
        FileError {
            line: self.line,
            problem: problem.into(),
        }
    }

    pub(super) fn is_null(&self) -> bool {
        matches!(self.value, Value::Null)
    }

    pub(super) fn text(&self) -> Result<&str> {
        match &self.value {
            Value::Text(text) | Value::Plain(text) => Ok(text),
            Value::Null => Err(self.error("a value is missing")),
            _ => Err(self.error(
                "expected one value, not a list or a map; put a value with brackets in quotes",
            )),
        }
    }

    /// Returns the node as JSON. A scalar without quotes that is a number or a boolean in JSON stays one, with all
    /// its digits.
    pub(super) fn to_json(&self) -> String {
        let string = |text: &str| serde_json::Value::from(text).to_string();
        match &self.value {
            Value::Null => "null".to_owned(),
            Value::Merge => string("<<"),
            Value::Plain(text) if CAPITALISED_WORDS.contains(&text.as_str()) => {
                text.to_ascii_lowercase()
            }
            Value::Plain(text) if serde_json::from_str::<IgnoredAny>(text).is_ok() => text.clone(),
            Value::Plain(text) | Value::Text(text) => string(text),
            Value::List(items) => {
                let items: Vec<_> = items.iter().map(Self::to_json).collect();
                format!("[{}]", items.join(","))
            }
            Value::Map(entries) => {
                let member =
                    |(key, value): &MapEntry| format!("{}:{}", string(key), value.to_json());
                let members: Vec<_> = entries.iter().map(member).collect();
                format!("{{{}}}", members.join(","))
            }
        }
    }

    /// Reads a whole number from 1 on.
    pub(super) fn count<T: FromStr + Default + PartialOrd>(&self) -> Result<T> {
        let text = self.text()?;
        let count = text
            .trim()
            .parse()
            .ok()
            .filter(|count| *count > T::default());
        count.ok_or_else(|| self.error(format!("expected a positive integer, not {text}")))
    }

    pub(super) fn flag(&self) -> Result<bool> {
        let text = self.text()?;
        text.trim()
            .to_ascii_lowercase()
            .parse()
            .map_err(|_| self.error(format!("expected true or false, not {text}")))
    }

    /// Returns the items of a list, or the node as its only item.
    pub(super) fn items(&self) -> &[Node] {
        if let Value::List(items) = &self.value {
            items
        } else {
            std::slice::from_ref(self)
        }
    }

    pub(super) fn list(&self) -> Result<&[Node]> {
        match &self.value {
            Value::List(items) => Ok(items),
            _ => Err(self
                .error("expected a list, with a - before each item; write [] for an empty list")),
        }
    }

    pub(super) fn entries(&self) -> Result<&[MapEntry]> {
        match &self.value {
            Value::Map(entries) => Ok(entries),
            _ => Err(self.error(
                "expected lines of NAME: VALUE, with a space after the colon; write {} for none",
            )),
        }
    }

    /// Returns the entries by key, and refuses other keys than these. A null has no entries.
    pub(super) fn fields(&self, known: &[&str]) -> Result<BTreeMap<&str, &Node>> {
        let entries = if self.is_null() { &[] } else { self.entries()? };
        if let Some((key, value)) = entries
            .iter()
            .find(|(key, _)| !known.contains(&key.as_str()))
        {
            let hint = match spelling::nearest(&key.to_lowercase(), known.iter().copied(), 2) {
                Some(nearest) => format!("did you mean {nearest}?"),
                None => format!("expected {}", known.join(", ")),
            };
            return Err(value.error(format!("unknown key {key:?}; {hint}")));
        }

        Ok(entries
            .iter()
            .map(|(key, value)| (key.as_str(), value))
            .collect())
    }
}
