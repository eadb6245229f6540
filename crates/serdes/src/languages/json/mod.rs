//! JSON Schemas as a graph of shapes.
//!
//! Each node checks one thing. A schema with keywords of several kinds, such as `type` and `enum`, is an
//! `allOf` of such nodes: the compatibility rules of Confluent's registry are defined on this form.

pub(crate) mod addresses;
mod annotations;
mod compatibility;
mod defaults;
mod faults;
mod load;
mod matching;
mod sameness;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::OnceLock;

use klamm_formats::json::digits::{self, LongAs};
use klamm_text::pattern::{self, MatchError};
use serde_json::Value;

use self::annotations::Annotations;
pub(crate) use self::compatibility::compare;
pub(crate) use self::sameness::{difference, documents};
use crate::languages::Import;
use klamm_formats::json::java;

/// The index of a node in a [`Graph`].
type Id = usize;
const ROOT: Id = 0;

/// A schema with all that it refers to.
pub struct JsonSchema {
    source: String,
    document: Value,
    /// An imported schema may be JSON without being a valid schema; it still has a text.
    graph: Result<Graph, String>,
    annotations: Option<Annotations>,
}

struct Graph {
    nodes: Vec<Node>,
    /// Whether the draft is 2019-09 or later.
    is_modern: bool,
}

#[derive(Default)]
struct Node {
    shape: Shape,
    /// Numeric keywords, such as `maxLength`.
    bounds: BTreeMap<&'static str, f64>,
    /// Whether `type` names the shape. Otherwise values of other types pass.
    is_typed: bool,
    /// As JSON text.
    default: Option<String>,
    /// Kafka Connect writes bytes as a string or as a number, and marks both.
    is_connect_bytes: bool,
}

#[derive(Default)]
enum Shape {
    #[default]
    Anything,
    Nothing,
    Null,
    Boolean,
    Text(Option<Pattern>),
    /// `exclusive` names the bounds that draft 4 makes exclusive with a flag.
    Number {
        is_integer: bool,
        exclusive: Vec<&'static str>,
    },
    Object(Box<Object>),
    Array(Array),
    Enum(Vec<Value>),
    Const(Value),
    Combined(Combinator, Vec<Id>),
    Not(Id),
    /// `if`, `then` and `else`.
    Conditional([Option<Id>; 3]),
    Ref(Id),
}

#[derive(Clone, Copy, PartialEq)]
enum Combinator {
    All,
    Any,
    One,
}

struct Object {
    properties: BTreeMap<String, Id>,
    patterns: Vec<(Pattern, Id)>,
    others: Others,
    unevaluated: Option<Others>,
    names: Option<Id>,
    required: BTreeSet<String>,
    dependent_names: BTreeMap<String, BTreeSet<String>>,
    dependent_schemas: BTreeMap<String, Id>,
}

struct Array {
    items: Option<Id>,
    tuple: Vec<Id>,
    others: Others,
    unevaluated: Option<Others>,
    contains: Option<Id>,
    is_unique: bool,
}

/// The content model: the rule for properties or items that the schema does not list.
#[derive(Clone, Copy, PartialEq)]
enum Others {
    Open,
    Closed,
    Matching(Id),
}

struct Pattern {
    text: String,
    compiled: OnceLock<Option<pattern::Pattern>>,
}

impl JsonSchema {
    pub(crate) fn parse(text: &str, imports: &[Import]) -> Result<Self, String> {
        let document = digits::parse(text.as_bytes(), LongAs::Rounded)
            .map_err(|error| format!("it is not JSON: {error}"))?;
        let graph = load::graph(&document, imports);
        let annotations = if graph.as_ref().is_ok_and(|graph| graph.is_modern) {
            Annotations::of(text, imports)
        } else {
            None
        };
        Ok(Self {
            source: text.to_owned(),
            graph,
            annotations,
            document,
        })
    }

    pub(crate) fn validate(&self) -> Result<(), String> {
        self.graph.as_ref().map(drop).map_err(String::clone)
    }

    pub(crate) fn text(&self) -> String {
        java::json_with_decimals(&self.document, &self.source)
    }

    pub(crate) fn normalized(&self) -> String {
        let mut sorted = self.document.clone();
        sorted.sort_all_objects();
        java::json_with_decimals(&sorted, &self.source)
    }

    pub(crate) fn title(&self) -> Option<&str> {
        self.document["title"].as_str()
    }

    pub(crate) fn top_level_fields(&self) -> Vec<&str> {
        self.document["properties"]
            .as_object()
            .into_iter()
            .flatten()
            .map(|(name, _)| name.as_str())
            .collect()
    }
}

impl Pattern {
    /// `None` for a pattern that cannot be compiled. Confluent reads patterns in Java's dialect.
    fn matches(&self, text: &str) -> Result<Option<bool>, MatchError> {
        let compiled = self
            .compiled
            .get_or_init(|| pattern::Pattern::new(&self.text).ok());
        compiled
            .as_ref()
            .map(|pattern| pattern.is_found_in(text))
            .transpose()
    }
}

impl Object {
    fn patterns_of(&self, name: &str) -> Result<Vec<Id>, MatchError> {
        let mut found = Vec::new();
        for (pattern, id) in &self.patterns {
            if pattern.matches(name)? == Some(true) {
                found.push(*id);
            }
        }
        Ok(found)
    }
}

/// Allows for the rounding of decimal fractions: 0.3 is a multiple of 0.1.
fn is_multiple(number: f64, of: f64) -> bool {
    let times = number / of;
    (times - times.round()).abs() <= times.abs() * 4.0 * f64::EPSILON
}
