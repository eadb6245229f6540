//! Reads an Avro schema as Avro 1.12 for Java does: comments are skipped, and a name may be used before its
//! definition.

use std::collections::{HashMap, HashSet};
use std::sync::OnceLock;

use serde_json::{Map, Value};

use super::{Avro, Field, Id, Import, Kind, Notes, Type, split};
use crate::json::digits::{self, LongAs};

const PRIMITIVES: [&str; 8] = [
    "null", "boolean", "int", "long", "float", "double", "bytes", "string",
];
const TYPE_ATTRIBUTES: &[&str] = &[
    "type",
    "name",
    "namespace",
    "doc",
    "aliases",
    "fields",
    "items",
    "values",
    "size",
    "symbols",
];
const FIELD_ATTRIBUTES: &[&str] = &["type", "name", "doc", "aliases", "default", "order"];

impl Avro {
    /// Parses a schema with the schemas that it refers to.
    pub fn parse(text: &str, imports: &[Import]) -> Result<Self, String> {
        let mut parser = Parser::default();
        for import in imports {
            let id = parser
                .document(&import.text)
                .map_err(|error| format!("reference {}: {error}", import.name))?;
            parser.avro.imported.push(id);
        }
        let root = parser.document(text)?;

        if let Some(missing) = parser
            .avro
            .types
            .iter()
            .find(|of| matches!(of.kind, Kind::Undefined))
        {
            return Err(format!(
                "the type {} is not defined; define it, or add a reference to it",
                missing.name
            ));
        }

        Ok(Self {
            root,
            resolved: parser.avro.written_out(root)?,
            ..parser.avro
        })
    }
}

#[derive(Default)]
struct Parser {
    avro: Avro,
    names: HashMap<String, Id>,
    defined: HashSet<Id>,
}

impl Parser {
    fn document(&mut self, text: &str) -> Result<Id, String> {
        let json = digits::parse(without_comments(text).as_bytes(), LongAs::Rounded)
            .map_err(|error| format!("it is not JSON: {error}"))?;
        self.any(&json, "")
    }

    fn any(&mut self, json: &Value, namespace: &str) -> Result<Id, String> {
        let kind = match json {
            Value::String(name) => match primitive(name) {
                Some(kind) => kind,
                None => return Ok(self.used(name, namespace)),
            },
            Value::Array(branches) => self.union(branches, namespace)?,
            _ => match text(json, "type")? {
                "record" | "error" | "enum" | "fixed" => return self.named(json, namespace),
                "array" => Kind::Array(self.any(attribute(json, "items")?, namespace)?),
                "map" => Kind::Map(self.any(attribute(json, "values")?, namespace)?),
                name => match primitive(name) {
                    Some(kind) => kind,
                    None => return Ok(self.used(name, namespace)),
                },
            },
        };

        let notes = Notes {
            properties: properties(json, TYPE_ATTRIBUTES),
            ..Notes::default()
        };
        Ok(self.add(Type {
            kind,
            name: String::new(),
            notes,
        }))
    }

    fn add(&mut self, of: Type) -> Id {
        self.avro.types.push(of);
        self.avro.types.len() - 1
    }

    fn used(&mut self, name: &str, namespace: &str) -> Id {
        let full = full_name(name, namespace);
        let known = self.names.get(&full).or(self.names.get(name)).copied();
        known.unwrap_or_else(|| self.declared(&full))
    }

    fn declared(&mut self, name: &str) -> Id {
        if !self.names.contains_key(name) {
            let id = self.add(Type {
                name: name.to_owned(),
                ..Type::default()
            });
            self.names.insert(name.to_owned(), id);
        }
        self.names[name]
    }

    fn union(&mut self, branches: &[Value], namespace: &str) -> Result<Kind, String> {
        if branches.iter().any(Value::is_array) {
            return Err("a union cannot directly contain another union".to_owned());
        }

        let branches = branches
            .iter()
            .map(|branch| self.any(branch, namespace))
            .collect::<Result<Vec<_>, _>>()?;
        distinct(
            "a union has the branch",
            branches.iter().map(|id| self.avro.types[*id].label()),
        )?;
        Ok(Kind::Union(branches))
    }

    fn named(&mut self, json: &Value, namespace: &str) -> Result<Id, String> {
        let name = full_name(
            text(json, "name")?,
            json["namespace"].as_str().unwrap_or(namespace),
        );
        if name.is_empty() || primitive(&name).is_some() {
            return Err(format!("a type cannot be named \"{name}\""));
        }

        let id = self.declared(&name);
        let is_first = self.defined.insert(id);
        let of = self
            .definition(json, &name)
            .map_err(|error| format!("{name}: {error}"))?;
        if is_first {
            self.avro.types[id] = of;
            return Ok(id);
        }

        // A type may be defined again, but only in the same way.
        let again = self.add(of);
        if self.avro.written_out(id)? != self.avro.written_out(again)? {
            return Err(format!("the type {name} has two different definitions"));
        }
        Ok(id)
    }

    /// Parses an enum, a fixed or a record, whose full name is `name`.
    fn definition(&mut self, json: &Value, name: &str) -> Result<Type, String> {
        let (namespace, _) = split(name);
        let mut notes = notes(json, TYPE_ATTRIBUTES)?;
        notes.aliases = notes
            .aliases
            .iter()
            .map(|alias| full_name(alias, namespace))
            .collect();

        let kind = match text(json, "type")? {
            "enum" => {
                // An enum keeps its default in its `Kind`. For any other type, `default` is a custom property.
                notes.properties.retain(|name, _| name != "default");
                enumeration(json)?
            }
            "fixed" => Kind::Fixed(
                json["size"]
                    .as_u64()
                    .ok_or("\"size\" must be a number of bytes")? as usize,
            ),
            // `any` has let only `record` and `error` get here.
            keyword => {
                let fields = json["fields"]
                    .as_array()
                    .ok_or("\"fields\" must be a list")?;
                let fields = fields
                    .iter()
                    .map(|field| self.field(field, namespace))
                    .collect::<Result<Vec<_>, _>>()?;
                distinct(
                    "it has the field",
                    fields.iter().map(|field| field.name.as_str()),
                )?;
                Kind::Record {
                    fields,
                    is_error: keyword == "error",
                }
            }
        };

        Ok(Type {
            kind,
            name: name.to_owned(),
            notes,
        })
    }

    fn field(&mut self, json: &Value, namespace: &str) -> Result<Field, String> {
        let name = text(json, "name")?.to_owned();
        let of = attribute(json, "type").and_then(|of| self.any(of, namespace));
        let of = of.map_err(|error| format!("field {name}: {error}"))?;

        // Ascending is the default order, and is stored as `None`.
        let order = json["order"]
            .as_str()
            .map(str::to_lowercase)
            .filter(|order| order != "ascending");
        if !matches!(order.as_deref(), None | Some("descending" | "ignore")) {
            return Err(format!(
                "field {name}: \"order\" must be ascending, descending or ignore"
            ));
        }

        // The default of a float may be a quoted number. NaN and the infinities stay strings, since JSON has no
        // numbers for them.
        let is_fraction = matches!(
            self.avro.types[of].kind,
            Kind::Primitive("float" | "double")
        );
        let quoted_number = json["default"]
            .as_str()
            .and_then(|text| text.parse::<f64>().ok());
        let default = match quoted_number {
            Some(number) if is_fraction && number.is_finite() => Some(number.into()),
            _ => json.get("default").cloned(),
        };

        Ok(Field {
            name,
            of,
            default,
            encoded_default: OnceLock::new(),
            order,
            notes: notes(json, FIELD_ATTRIBUTES)?,
        })
    }
}

fn enumeration(json: &Value) -> Result<Kind, String> {
    let symbols = texts(&json["symbols"]).ok_or("\"symbols\" must be a list of names")?;
    distinct("it has the symbol", symbols.iter().map(String::as_str))?;
    match json["default"].as_str().map(str::to_owned) {
        Some(default) if !symbols.contains(&default) => {
            Err(format!("the default {default} is not a symbol"))
        }
        default => Ok(Kind::Enum { symbols, default }),
    }
}

fn notes(json: &Value, known: &[&str]) -> Result<Notes, String> {
    let aliases = json
        .get("aliases")
        .map_or(Some(Vec::new()), texts)
        .ok_or("\"aliases\" must be a list of names")?;
    Ok(Notes {
        doc: json["doc"].as_str().map(str::to_owned),
        aliases,
        properties: properties(json, known),
    })
}

fn properties(json: &Value, known: &[&str]) -> Map<String, Value> {
    let others = json
        .as_object()
        .into_iter()
        .flatten()
        .filter(|(name, _)| !known.contains(&name.as_str()));
    others
        .map(|(name, value)| (name.clone(), value.clone()))
        .collect()
}

fn primitive(name: &str) -> Option<Kind> {
    PRIMITIVES
        .into_iter()
        .find(|known| *known == name)
        .map(Kind::Primitive)
}

fn full_name(name: &str, namespace: &str) -> String {
    match name.rsplit_once('.').unwrap_or((namespace, name)) {
        ("", name) => name.to_owned(),
        (namespace, name) => format!("{namespace}.{name}"),
    }
}

fn attribute<'a>(json: &'a Value, name: &str) -> Result<&'a Value, String> {
    json.get(name)
        .ok_or_else(|| format!("\"{name}\" is missing"))
}

fn text<'a>(json: &'a Value, name: &str) -> Result<&'a str, String> {
    attribute(json, name)?
        .as_str()
        .ok_or_else(|| format!("\"{name}\" must be a string"))
}

pub(super) fn texts(json: &Value) -> Option<Vec<String>> {
    json.as_array()?
        .iter()
        .map(|item| item.as_str().map(str::to_owned))
        .collect()
}

fn distinct<'a>(what: &str, names: impl Iterator<Item = &'a str>) -> Result<(), String> {
    let mut seen = HashSet::new();
    for name in names {
        if !seen.insert(name) {
            return Err(format!("{what} {name} twice"));
        }
    }
    Ok(())
}

/// Returns the text without comments. Line ends within comments stay, so that errors name the right
/// line.
fn without_comments(text: &str) -> String {
    let mut kept = String::new();
    let mut rest = text;
    let mut is_quoted = false;
    let mut is_escaped = false;
    while let Some(c) = rest.chars().next() {
        let end = match rest.get(..2) {
            Some("//") if !is_quoted => "\n",
            Some("/*") if !is_quoted => "*/",
            _ => {
                is_quoted ^= c == '"' && !is_escaped;
                is_escaped = c == '\\' && !is_escaped;
                kept.push(c);
                rest = &rest[c.len_utf8()..];
                continue;
            }
        };

        let (comment, after) = rest.split_at(
            rest[2..]
                .find(end)
                .map_or(rest.len(), |at| 2 + at + end.len()),
        );
        kept.extend(comment.matches('\n').chain([" "]));
        rest = after;
    }
    kept
}
