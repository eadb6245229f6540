//! Decides by Confluent's rules whether a reader's JSON Schema accepts all that a writer's accepts.
//!
//! A pair of nodes is assumed to be compatible while it is compared, which ends recursion. The assumption
//! stays if it holds, so a definition that is used many times is compared once. If it fails, all that was
//! assumed since is dropped with it.
//!
//! `Others` is a *content model*: the rule for properties or items that a schema does not list. Names are visited in
//! `hash_order`, that of Java's `HashSet`, so that the faults come in Confluent's order.

use std::collections::HashSet;
use std::mem::{discriminant, swap};

use super::faults::{LENIENTLY_ALLOWED, message};
use super::{
    Array, Combinator, Graph, Id, JsonSchema, Node, Object, Others, ROOT, Shape, is_multiple,
};
use crate::java::hash_order;
use crate::languages::Check;
use crate::limits::{Budget, FAULTS_MAX, NESTING_MAX};

/// Numeric keywords, with the names of their faults.
const BOUNDS: [(&str, &str); 13] = [
    ("maxLength", "MAX_LENGTH"),
    ("minLength", "MIN_LENGTH"),
    ("maximum", "MAXIMUM"),
    ("minimum", "MINIMUM"),
    ("exclusiveMaximum", "EXCLUSIVE_MAXIMUM"),
    ("exclusiveMinimum", "EXCLUSIVE_MINIMUM"),
    ("multipleOf", "MULTIPLE_OF"),
    ("maxProperties", "MAX_PROPERTIES"),
    ("minProperties", "MIN_PROPERTIES"),
    ("maxItems", "MAX_ITEMS"),
    ("minItems", "MIN_ITEMS"),
    ("maxContains", "MAX_CONTAINS"),
    ("minContains", "MIN_CONTAINS"),
];

pub(crate) fn compare(
    reader: &JsonSchema,
    writer: &JsonSchema,
    check: Check,
    budget: &mut Budget,
) -> Vec<String> {
    let (reader, writer) = match (&reader.graph, &writer.graph) {
        (Ok(reader), Ok(writer)) => (reader, writer),
        (Err(error), _) | (_, Err(error)) => {
            return vec![format!("Invalid schema of type JSON, details: {error}")];
        }
    };

    let mut comparison = Comparison {
        reader,
        writer,
        check,
        budget,
        faults: Vec::new(),
        assumed: HashSet::new(),
        trail: Vec::new(),
    };
    comparison.pair(ROOT, ROOT, "");
    comparison
        .faults
        .iter()
        .map(|(name, path)| message(name, path, check))
        .collect()
}

/// The addresses of a reader's node and a writer's. Ids would be ambiguous, since the graphs swap under `not`.
type Pair = (*const Node, *const Node);

struct Comparison<'a> {
    reader: &'a Graph,
    writer: &'a Graph,
    check: Check,
    budget: &'a mut Budget,
    /// Names and paths.
    faults: Vec<(String, String)>,
    assumed: HashSet<Pair>,
    /// The assumptions in the order in which they were made.
    trail: Vec<Pair>,
}

impl Comparison<'_> {
    fn fault(&mut self, name: &str, path: &str) {
        if !(self.check.is_lenient && LENIENTLY_ALLOWED.contains(&name)) {
            self.faults.push((name.to_owned(), path.to_owned()));
        }
    }

    /// Reports the faults of a pair, and returns whether it has none.
    fn pair(&mut self, read: Id, written: Id, path: &str) -> bool {
        let reader = self.reader.target(read);
        let writer = self.writer.target(written);
        // In the newer drafts Confluent reports a fault once for each `$ref` that leads to it.
        let pair: Pair = (
            reader,
            if self.writer.is_modern {
                &self.writer.nodes[written]
            } else {
                writer
            },
        );
        // The budget bounds the depth and the steps. Once it is spent, the caller refuses the schemas as too complex.
        if self.faults.len() > FAULTS_MAX || self.assumed.contains(&pair) || !self.budget.enter() {
            return true;
        }

        let faults = self.faults.len();
        let trail = self.trail.len();
        self.assumed.insert(pair);
        self.trail.push(pair);
        if discriminant(&reader.shape) == discriminant(&writer.shape) {
            self.children(reader, writer, path);
            self.bounds(reader, writer, path);
            if let Some((name, keyword)) = narrowing(&reader.shape, &writer.shape) {
                self.fault(name, &format!("{path}{keyword}"));
            }
        } else if !self.is_widened(read, written) {
            self.fault("TYPE_CHANGED", path);
        }
        self.budget.leave();

        let holds = self.faults.len() == faults;
        if !holds {
            for pair in self.trail.drain(trail..) {
                self.assumed.remove(&pair);
            }
        }
        holds
    }

    /// Compares a pair without reporting its faults.
    fn accepts(&mut self, read: Id, written: Id) -> bool {
        let reported = std::mem::take(&mut self.faults);
        let holds = self.pair(read, written, "");
        self.faults = reported;
        holds
    }

    /// Whether the reader accepts a writer of another shape.
    fn is_widened(&mut self, read: Id, written: Id) -> bool {
        let reader = self.reader.target(read);
        let writer = self.writer.target(written);
        match (&reader.shape, &writer.shape) {
            (Shape::Anything, _) | (_, Shape::Nothing) => true,
            _ if reader.is_connect_bytes && writer.is_connect_bytes => true,
            (Shape::Combined(by, parts), _) if parts.len() == 1 || *by != Combinator::All => {
                parts.iter().any(|part| self.accepts(*part, written))
            }
            (_, Shape::Combined(by, parts)) if parts.len() == 1 || *by == Combinator::All => {
                parts.iter().any(|part| self.accepts(read, *part))
            }
            _ => false,
        }
    }

    fn children(&mut self, reader: &Node, writer: &Node, path: &str) {
        match (&reader.shape, &writer.shape) {
            (Shape::Object(read), Shape::Object(written)) => {
                self.required(read, written, path);
                self.properties(read, written, path);
                self.dependencies(read, written, path);
                self.others(
                    read.others,
                    written.others,
                    "ADDITIONAL_PROPERTIES",
                    &format!("{path}/additionalProperties"),
                );
                let path = &format!("{path}/unevaluatedProperties");
                self.unevaluated(
                    read.unevaluated,
                    written.unevaluated,
                    "UNEVALUATED_PROPERTIES",
                    path,
                );
            }
            (Shape::Array(read), Shape::Array(written)) => {
                self.items(read, written, path);
                self.others(
                    read.others,
                    written.others,
                    "ADDITIONAL_ITEMS",
                    &format!("{path}/additionalItems"),
                );
                let path = &format!("{path}/unevaluatedItems");
                self.unevaluated(
                    read.unevaluated,
                    written.unevaluated,
                    "UNEVALUATED_ITEMS",
                    path,
                );
            }
            (Shape::Combined(read_by, read), Shape::Combined(written_by, written)) => self
                .combined(
                    (*read_by, &distinct(read)),
                    (*written_by, &distinct(written)),
                    path,
                ),
            (Shape::Not(read), Shape::Not(written)) => {
                // Under `not` the sides swap: the writer must exclude all that the reader excludes.
                swap(&mut self.reader, &mut self.writer);
                let excludes_no_more = self.accepts(*written, *read);
                swap(&mut self.reader, &mut self.writer);
                if !excludes_no_more {
                    self.fault("NOT_TYPE_EXTENDED", &format!("{path}/not"));
                }
            }
            _ => {}
        }
    }

    fn bounds(&mut self, reader: &Node, writer: &Node, path: &str) {
        for (keyword, name) in BOUNDS {
            let Some(&read) = reader.bounds.get(keyword) else {
                continue;
            };
            let change = match writer.bounds.get(keyword).copied() {
                None => "ADDED",
                Some(written) if name.contains("MAX") && read < written => "DECREASED",
                Some(written) if name.contains("MIN") && read > written => "INCREASED",
                Some(written)
                    if keyword != "multipleOf" || read == written || is_multiple(written, read) =>
                {
                    continue;
                }
                Some(written) if is_multiple(read, written) => "EXPANDED",
                Some(_) => "CHANGED",
            };
            self.fault(&format!("{name}_{change}"), &format!("{path}/{keyword}"));
        }
    }

    fn required(&mut self, reader: &Object, writer: &Object, path: &str) {
        for name in hash_order(writer.properties.keys()) {
            let lacks_default = reader
                .properties
                .get(name)
                .is_some_and(|id| self.reader.nodes[*id].default.is_none());
            if lacks_default && reader.required.contains(name) && !writer.required.contains(name) {
                self.fault(
                    "REQUIRED_ATTRIBUTE_ADDED",
                    &format!("{path}/required/{name}"),
                );
            }
        }
    }

    fn properties(&mut self, reader: &Object, writer: &Object, path: &str) {
        for name in hash_order(writer.properties.keys().chain(reader.properties.keys())) {
            let path = &format!("{path}/properties/{name}");
            match (reader.properties.get(name), writer.properties.get(name)) {
                (Some(read), Some(written)) => _ = self.pair(*read, *written, path),
                (None, _) => {
                    let model = reader.model_for(name, self.budget);
                    self.removed(model, writer.properties[name], "PROPERTY", path);
                }
                (Some(read), None) => {
                    let model = writer.model_for(name, self.budget);
                    let what = match (
                        reader.required.contains(name),
                        self.reader.nodes[*read].default.is_some(),
                    ) {
                        (true, false) => "REQUIRED_PROPERTY",
                        (true, true) => "REQUIRED_PROPERTY_WITH_DEFAULT",
                        (false, _) => "OPTIONAL_PROPERTY",
                    };
                    // Confluent's names tell required from optional only where the writer's model is open.
                    let added = if model == Others::Open {
                        what
                    } else {
                        "PROPERTY"
                    };
                    self.added(*read, model, added, path);
                    if model != Others::Open && what == "REQUIRED_PROPERTY" {
                        self.fault("REQUIRED_PROPERTY_ADDED_TO_UNOPEN_CONTENT_MODEL", path);
                    }
                }
            }
        }
    }

    fn items(&mut self, reader: &Array, writer: &Array, path: &str) {
        match (reader.items, writer.items) {
            (Some(read), Some(written)) => _ = self.pair(read, written, &format!("{path}/items")),
            (Some(_), None) => self.fault("SCHEMA_ADDED", &format!("{path}/items")),
            (None, _) => {}
        }

        for index in 0..reader.tuple.len().max(writer.tuple.len()) {
            let path = &format!("{path}/items/{index}");
            match (reader.tuple.get(index), writer.tuple.get(index)) {
                (Some(read), Some(written)) => _ = self.pair(*read, *written, path),
                (Some(read), None) => {
                    self.added(*read, writer.others.or(writer.unevaluated), "ITEM", path)
                }
                (None, _) => self.removed(
                    reader.others.or(reader.unevaluated),
                    writer.tuple[index],
                    "ITEM",
                    path,
                ),
            }
        }
    }

    /// A property or item that only the reader lists must accept all that the writer's content model allowed
    /// there.
    fn added(&mut self, read: Id, model: Others, what: &str, path: &str) {
        let change = match model {
            Others::Open if !matches!(self.reader.nodes[read].shape, Shape::Anything) => "TO_OPEN",
            Others::Matching(written) if !self.pair(read, written, path) => {
                "NOT_COVERED_BY_PARTIALLY_OPEN"
            }
            _ => return,
        };
        self.fault(&format!("{what}_ADDED_{change}_CONTENT_MODEL"), path);
    }

    /// A property or item that only the writer lists must be allowed by the reader's content model.
    fn removed(&mut self, model: Others, written: Id, what: &str, path: &str) {
        let change = match model {
            Others::Closed if !matches!(self.writer.nodes[written].shape, Shape::Nothing) => {
                "FROM_CLOSED"
            }
            Others::Matching(read) if !self.pair(read, written, path) => {
                "NOT_COVERED_BY_PARTIALLY_OPEN"
            }
            _ => return,
        };
        self.fault(&format!("{what}_REMOVED_{change}_CONTENT_MODEL"), path);
    }

    fn others(&mut self, read: Others, written: Others, what: &str, path: &str) {
        match (read, written) {
            (Others::Open, _) | (_, Others::Closed) => {}
            (Others::Closed, _) => self.fault(&format!("{what}_REMOVED"), path),
            (_, Others::Open) => self.fault(&format!("{what}_NARROWED"), path),
            (Others::Matching(read), Others::Matching(written)) => {
                _ = self.pair(read, written, path)
            }
        }
    }

    /// Confluent refuses a new keyword even if it allows everything.
    fn unevaluated(
        &mut self,
        read: Option<Others>,
        written: Option<Others>,
        what: &str,
        path: &str,
    ) {
        match (read, written) {
            (None, _) => {}
            (Some(Others::Open), None) => self.fault(&format!("{what}_NARROWED"), path),
            (Some(read), _) => self.others(read, written.unwrap_or(Others::Open), what, path),
        }
    }

    fn dependencies(&mut self, reader: &Object, writer: &Object, path: &str) {
        for name in hash_order(reader.dependent_names.keys()) {
            let change = match writer.dependent_names.get(name) {
                None => "ADDED",
                Some(written) if written.is_superset(&reader.dependent_names[name]) => continue,
                Some(written) if written.is_subset(&reader.dependent_names[name]) => "EXTENDED",
                Some(_) => "CHANGED",
            };
            self.fault(
                &format!("DEPENDENCY_ARRAY_{change}"),
                &format!("{path}/dependencies/{name}"),
            );
        }

        for name in hash_order(reader.dependent_schemas.keys()) {
            let path = &format!("{path}/dependencies/{name}");
            match writer.dependent_schemas.get(name) {
                Some(written) => _ = self.pair(reader.dependent_schemas[name], *written, path),
                None => self.fault("DEPENDENCY_SCHEMA_ADDED", path),
            }
        }
    }

    /// Every branch of the shorter list needs a compatible branch of its own in the other.
    fn combined(
        &mut self,
        (read_by, read): (Combinator, &[Id]),
        (written_by, written): (Combinator, &[Id]),
        path: &str,
    ) {
        use Combinator::{All, Any, One};
        // The combinator may change to `anyOf`, from a single branch to `oneOf` or a single branch, and from `allOf` to
        // a single branch.
        let is_wider = matches!(
            ((read_by, read.len()), (written_by, written.len())),
            ((Any, _), _) | ((One, _) | (_, 1), (_, 1)) | ((_, 1), (All, _))
        );
        if read_by != written_by && !is_wider {
            self.fault("COMBINED_TYPE_CHANGED", path);
            return;
        }

        if read.len() > written.len() && read_by == All {
            self.fault("PRODUCT_TYPE_EXTENDED", path);
        } else if read.len() < written.len() && written_by != All {
            self.fault("SUM_TYPE_NARROWED", path);
        }

        let mut partners = vec![None; read.len()];
        let mut matched = 0;
        for &branch in written {
            if self.find_partner(branch, read, &mut partners, &mut HashSet::new()) {
                matched += 1;
            }
        }
        if matched < read.len().min(written.len()) {
            self.fault("COMBINED_TYPE_SUBSCHEMAS_CHANGED", path);
        }
    }

    /// Gives a written branch a free reader, or one whose partner can move on: an augmenting path of a
    /// bipartite matching.
    fn find_partner(
        &mut self,
        written: Id,
        read: &[Id],
        partners: &mut [Option<Id>],
        tried: &mut HashSet<usize>,
    ) -> bool {
        if !self.budget.enter() {
            return false;
        }

        let (free, taken): (Vec<_>, Vec<_>) =
            (0..read.len()).partition(|index| partners[*index].is_none());
        let mut is_found = false;
        for index in free.into_iter().chain(taken) {
            if self.accepts(read[index], written)
                && tried.insert(index)
                && partners[index]
                    .is_none_or(|other| self.find_partner(other, read, partners, tried))
            {
                partners[index] = Some(written);
                is_found = true;
                break;
            }
        }

        self.budget.leave();
        is_found
    }
}

fn distinct(branches: &[Id]) -> Vec<Id> {
    let mut seen = HashSet::new();
    let mut distinct = Vec::new();
    for &id in branches {
        if seen.insert(id) {
            distinct.push(id);
        }
    }
    distinct
}

/// Returns the fault, and its keyword, of a constraint that is neither a subschema nor a number.
fn narrowing(reader: &Shape, writer: &Shape) -> Option<(&'static str, &'static str)> {
    Some(match (reader, writer) {
        (Shape::Text(Some(_)), Shape::Text(None)) => ("PATTERN_ADDED", "/pattern"),
        (Shape::Text(Some(read)), Shape::Text(Some(written))) if read.text != written.text => {
            ("PATTERN_CHANGED", "/pattern")
        }
        (
            Shape::Number {
                is_integer: true, ..
            },
            Shape::Number {
                is_integer: false, ..
            },
        ) => ("TYPE_NARROWED", ""),
        (Shape::Array(read), Shape::Array(written)) if read.is_unique && !written.is_unique => {
            ("UNIQUE_ITEMS_ADDED", "/uniqueItems")
        }
        (Shape::Const(read), Shape::Const(written)) if read != written => {
            ("ENUM_ARRAY_CHANGED", "/const")
        }
        (Shape::Enum(read), Shape::Enum(written)) => {
            match [read, written].map(HashSet::<_>::from_iter) {
                [read, written] if read.is_superset(&written) => return None,
                [read, written] if read.is_subset(&written) => ("ENUM_ARRAY_NARROWED", "/enum"),
                _ => ("ENUM_ARRAY_CHANGED", "/enum"),
            }
        }
        _ => return None,
    })
}

impl Graph {
    /// Follows `$ref`. A cycle of them ends on one of its nodes.
    fn target(&self, id: Id) -> &Node {
        let mut node = &self.nodes[id];
        for _ in 0..NESTING_MAX {
            let Shape::Ref(next) = node.shape else { break };
            node = &self.nodes[next];
        }
        node
    }
}

impl Others {
    /// The keyword for unevaluated members counts only where the one for additional members allows all.
    fn or(self, unevaluated: Option<Self>) -> Self {
        match unevaluated {
            Some(unevaluated) if self == Self::Open => unevaluated,
            _ => self,
        }
    }
}

impl Object {
    /// Returns the content model for an unlisted property. An object with patterns never counts as open.
    fn model_for(&self, name: &str, budget: &mut Budget) -> Others {
        let found = self
            .patterns_of(name)
            .inspect_err(|_| budget.exhaust())
            .unwrap_or_default();
        let others = self.others.or(self.unevaluated);
        match found.first() {
            Some(id) => Others::Matching(*id),
            None if others == Others::Open && !self.patterns.is_empty() => Others::Closed,
            None => others,
        }
    }
}
