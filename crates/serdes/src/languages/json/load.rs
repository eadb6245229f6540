//! Builds the graph of a JSON Schema. Subschemas wait in a queue, so a chain of `$ref` costs no stack.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::OnceLock;

use klamm_formats::json::digits::{self, LongAs};
use regex_syntax::ast::ErrorKind;
use serde_json::Value;

use super::addresses::Addresses;
use super::{Array, Combinator, Graph, Id, Node, Object, Others, Pattern, Shape};
use crate::languages::Import;

/// Each type with its numeric keywords and its other ones. A keyword applies even if `type` does not name its
/// type.
const KEYWORDS: [(&str, &[&str], &[&str]); 4] = [
    (
        "array",
        &["maxItems", "minItems", "maxContains", "minContains"],
        &[
            "items",
            "prefixItems",
            "additionalItems",
            "uniqueItems",
            "contains",
            "unevaluatedItems",
        ],
    ),
    (
        "object",
        &["maxProperties", "minProperties"],
        &[
            "properties",
            "required",
            "patternProperties",
            "additionalProperties",
            "unevaluatedProperties",
            "propertyNames",
            "dependencies",
            "dependentRequired",
            "dependentSchemas",
        ],
    ),
    (
        "number",
        &[
            "maximum",
            "minimum",
            "exclusiveMaximum",
            "exclusiveMinimum",
            "multipleOf",
        ],
        &[],
    ),
    (
        "string",
        &["maxLength", "minLength"],
        &["pattern", "format"],
    ),
];

pub(super) fn graph(root: &Value, imports: &[Import]) -> Result<Graph, String> {
    let mut documents = Vec::new();
    for Import { name, text } in imports {
        let document = digits::parse(text.as_bytes(), LongAs::Rounded)
            .map_err(|error| format!("reference {name}: {error}"))?;
        documents.push((name.as_str(), document));
    }

    // The modern drafts are 2019-09 and 2020-12. Older ones have addresses such as `/draft-07/`.
    let is_modern = root["$schema"]
        .as_str()
        .is_some_and(|draft| draft.contains("/draft/20"));
    let addresses = Addresses::new(root, &documents);
    let mut loader = Loader {
        addresses,
        is_modern,
        nodes: Vec::new(),
        ids: HashMap::new(),
        queue: Vec::new(),
    };

    loader.id(root);
    while let Some((id, json)) = loader.queue.pop() {
        loader.nodes[id] = loader
            .node(json)
            .map_err(|error| format!("{error}, in {:.100}", json.to_string()))?;
    }
    Ok(Graph {
        nodes: loader.nodes,
        is_modern,
    })
}

struct Loader<'a> {
    /// Finds the target of a `$ref` in the schema and its imports.
    addresses: Addresses<'a>,
    is_modern: bool,
    nodes: Vec<Node>,
    ids: HashMap<*const Value, Id>,
    queue: Vec<(Id, &'a Value)>,
}

impl<'a> Loader<'a> {
    /// Returns the id of a subschema. A new one gets an empty node, and is queued to be loaded.
    fn id(&mut self, json: &'a Value) -> Id {
        *self.ids.entry(json).or_insert_with(|| {
            self.queue.push((self.nodes.len(), json));
            self.nodes.push(Node::default());
            self.nodes.len() - 1
        })
    }

    fn child(&mut self, json: &'a Value, keyword: &str) -> Option<Id> {
        json.get(keyword).map(|child| self.id(child))
    }

    fn combined(&mut self, combinator: Combinator, parts: Vec<Node>) -> Node {
        let first = self.nodes.len();
        self.nodes.extend(parts);
        plain(Shape::Combined(
            combinator,
            (first..self.nodes.len()).collect(),
        ))
    }

    fn node(&mut self, json: &'a Value) -> Result<Node, String> {
        let mut parts = match json {
            Value::Bool(true) => Vec::new(),
            Value::Bool(false) => vec![plain(Shape::Nothing)],
            Value::Object(_) => self.parts(json)?,
            _ => return Err("a schema must be an object or a boolean".to_owned()),
        };

        let node = if parts.len() > 1 {
            self.combined(Combinator::All, parts)
        } else {
            parts.pop().unwrap_or_default()
        };
        Ok(Node {
            default: json.get("default").map(Value::to_string),
            is_connect_bytes: json["connect.type"] == "bytes",
            ..node
        })
    }

    /// Returns a node for each constraint of a schema. A value must match all of them.
    fn parts(&mut self, json: &'a Value) -> Result<Vec<Node>, String> {
        let mut parts = Vec::new();
        if json.get("$ref").is_some() {
            let unknown =
                "$ref cannot be resolved in the schema or its references (URLs are never fetched)";
            parts.push(plain(Shape::Ref(
                self.id(self.addresses.target(json).ok_or(unknown)?),
            )));
            // Up to draft 7, the keywords beside `$ref` are ignored.
            if !self.is_modern {
                return Ok(parts);
            }
        }

        parts.extend(list(json, "enum")?.map(|values| plain(Shape::Enum(values.clone()))));
        for (keyword, combinator) in [
            ("allOf", Combinator::All),
            ("anyOf", Combinator::Any),
            ("oneOf", Combinator::One),
        ] {
            if let Some(branches) = list(json, keyword)? {
                // Equal branches share a node, so that a comparison can count them once.
                let mut firsts = HashMap::new();
                let ids = branches
                    .iter()
                    .map(|branch| *firsts.entry(branch).or_insert_with(|| self.id(branch)));
                parts.push(plain(Shape::Combined(combinator, ids.collect())));
            }
        }

        parts.extend(self.child(json, "not").map(|id| plain(Shape::Not(id))));
        parts.extend(
            json.get("const")
                .map(|value| plain(Shape::Const(value.clone()))),
        );
        parts.extend(self.types(json)?);
        let conditional = ["if", "then", "else"].map(|keyword| self.child(json, keyword));
        if conditional != [None; 3] {
            parts.push(plain(Shape::Conditional(conditional)));
        }
        Ok(parts)
    }

    fn types(&mut self, json: &'a Value) -> Result<Vec<Node>, String> {
        let declared = match json.get("type") {
            None => BTreeSet::new(),
            Some(Value::String(name)) => BTreeSet::from([name.clone()]),
            Some(several) => names(several).ok_or("\"type\" must be a name or a list of names")?,
        };

        let mut parts = declared
            .iter()
            .map(|name| self.typed(json, name))
            .collect::<Result<Vec<_>, _>>()?;
        if json["type"].is_array() {
            parts = vec![self.combined(Combinator::Any, parts)];
        }

        for (name, numeric, others) in KEYWORDS {
            let is_implied = numeric
                .iter()
                .chain(others)
                .any(|keyword| self.has(json, keyword));
            if is_implied && declared.iter().all(|declared| family(declared) != name) {
                parts.push(Node {
                    is_typed: false,
                    ..self.typed(json, name)?
                });
            }
        }
        Ok(parts)
    }

    /// Whether a schema has a keyword that has an effect in its draft.
    fn has(&self, json: &Value, keyword: &str) -> bool {
        match (keyword, json.get(keyword)) {
            ("unevaluatedProperties" | "unevaluatedItems", found) => {
                self.is_modern && found.is_some()
            }
            ("properties", Some(Value::Object(none))) if none.is_empty() => !self.is_modern,
            (_, found) => found.is_some(),
        }
    }

    fn typed(&mut self, json: &'a Value, name: &str) -> Result<Node, String> {
        let shape = match name {
            "null" => Shape::Null,
            "boolean" => Shape::Boolean,
            "string" => {
                let text = json
                    .get("pattern")
                    .map(|text| text.as_str().ok_or("\"pattern\" must be a string"));
                Shape::Text(text.transpose()?.map(pattern).transpose()?)
            }
            "number" | "integer" => {
                // In draft 4 these keywords are flags on a bound. Later they are numbers, which `bounds` reads.
                let flags = [
                    ("maximum", "exclusiveMaximum"),
                    ("minimum", "exclusiveMinimum"),
                ]
                .into_iter();
                let exclusive = flags
                    .filter(|(_, flag)| json[flag] == true)
                    .map(|(bound, _)| bound)
                    .collect();
                Shape::Number {
                    is_integer: name == "integer",
                    exclusive,
                }
            }
            "object" => Shape::Object(Box::new(self.object(json)?)),
            "array" => Shape::Array(self.array(json)),
            _ => return Err(format!("\"{name}\" is not a type")),
        };

        let mut bounds = bounds(json, family(name))?;
        // The default is written out, so that it compares equal to an explicit 1.
        if self.is_modern && name == "array" && json.get("contains").is_some() {
            bounds.entry("minContains").or_insert(1.0);
        }
        Ok(Node {
            is_typed: true,
            bounds,
            ..plain(shape)
        })
    }

    fn object(&mut self, json: &'a Value) -> Result<Object, String> {
        let required = json.get("required").map_or(Some(BTreeSet::new()), names);
        let mut object = Object {
            properties: members(json, "properties")?
                .map(|(name, of)| (name.clone(), self.id(of)))
                .collect(),
            patterns: Vec::new(),
            others: self.others(json, "additionalProperties"),
            unevaluated: self.unevaluated(json, "unevaluatedProperties"),
            names: self.child(json, "propertyNames"),
            required: required.ok_or("\"required\" must be a list of names")?,
            dependent_names: BTreeMap::new(),
            dependent_schemas: BTreeMap::new(),
        };

        for (text, of) in members(json, "patternProperties")? {
            object.patterns.push((pattern(text)?, self.id(of)));
        }

        let keywords: &[&str] = if self.is_modern {
            &["dependentRequired", "dependentSchemas"]
        } else {
            &["dependencies"]
        };
        for keyword in keywords {
            for (name, dependency) in members(json, keyword)? {
                if let Some(names) = names(dependency) {
                    object.dependent_names.insert(name.clone(), names);
                } else {
                    object
                        .dependent_schemas
                        .insert(name.clone(), self.id(dependency));
                }
            }
        }
        Ok(object)
    }

    fn array(&mut self, json: &'a Value) -> Array {
        let has_prefix = self.is_modern && json["prefixItems"].is_array();
        let (tuple, others) = if has_prefix {
            ("prefixItems", "items")
        } else {
            ("items", "additionalItems")
        };
        Array {
            items: if json[tuple].is_array() {
                None
            } else {
                self.child(json, "items")
            },
            tuple: json[tuple]
                .as_array()
                .into_iter()
                .flatten()
                .map(|item| self.id(item))
                .collect(),
            others: self.others(json, others),
            unevaluated: self.unevaluated(json, "unevaluatedItems"),
            contains: self.child(json, "contains"),
            is_unique: json["uniqueItems"] == true,
        }
    }

    fn unevaluated(&mut self, json: &'a Value, keyword: &str) -> Option<Others> {
        self.has(json, keyword).then(|| self.others(json, keyword))
    }

    fn others(&mut self, json: &'a Value, keyword: &str) -> Others {
        match json.get(keyword) {
            None | Some(Value::Bool(true)) => Others::Open,
            Some(Value::Bool(false)) => Others::Closed,
            Some(schema) => Others::Matching(self.id(schema)),
        }
    }
}

fn plain(shape: Shape) -> Node {
    Node {
        shape,
        ..Node::default()
    }
}

fn family(name: &str) -> &str {
    if name == "integer" { "number" } else { name }
}

fn bounds(json: &Value, family: &str) -> Result<BTreeMap<&'static str, f64>, String> {
    let mut bounds = BTreeMap::new();
    for keyword in KEYWORDS
        .iter()
        .filter(|(name, ..)| *name == family)
        .flat_map(|(_, numeric, _)| *numeric)
    {
        if let Some(bound) = json
            .get(keyword)
            .filter(|bound| !(bound.is_boolean() && keyword.starts_with("exclusive")))
        {
            bounds.insert(
                *keyword,
                bound
                    .as_f64()
                    .ok_or_else(|| format!("\"{keyword}\" must be a number"))?,
            );
        }
    }
    Ok(bounds)
}

/// Dialects of regular expressions differ, so only faults that are faults in all of them are refused.
fn pattern(text: &str) -> Result<Pattern, String> {
    match regex_syntax::ast::parse::Parser::new()
        .parse(text)
        .as_ref()
        .map_err(|error| error.kind())
    {
        Err(
            fault
            @ (ErrorKind::GroupUnclosed | ErrorKind::GroupUnopened | ErrorKind::ClassUnclosed),
        ) => Err(format!("the pattern {text} is invalid: {fault}")),
        _ => Ok(Pattern {
            text: text.to_owned(),
            compiled: OnceLock::new(),
        }),
    }
}

fn list<'a>(json: &'a Value, keyword: &str) -> Result<Option<&'a Vec<Value>>, String> {
    json.get(keyword)
        .map(|list| {
            list.as_array()
                .ok_or_else(|| format!("\"{keyword}\" must be a list"))
        })
        .transpose()
}

fn members<'a>(
    json: &'a Value,
    keyword: &str,
) -> Result<impl Iterator<Item = (&'a String, &'a Value)>, String> {
    let members = json.get(keyword).map(|members| {
        members
            .as_object()
            .ok_or_else(|| format!("\"{keyword}\" must be an object"))
    });
    Ok(members.transpose()?.into_iter().flatten())
}

fn names(json: &Value) -> Option<BTreeSet<String>> {
    json.as_array()?
        .iter()
        .map(|name| name.as_str().map(str::to_owned))
        .collect()
}
