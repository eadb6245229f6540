//! Prints an Avro schema with its attributes in Java's order. A named type is defined at its first use.

use std::collections::HashSet;

use serde_json::{Value, json};

use super::{Avro, Field, Id, Kind, Notes, Type, split};
use crate::json::java;
use crate::limits::NESTING_MAX;

impl Avro {
    /// Returns the text that a registry keeps. Its order needs `preserve_order` of `serde_json`.
    pub fn text(&self) -> String {
        java::json(&Printer::new(self, &self.imported, false).any(self.root, ""))
    }

    /// Returns the text that a registry keeps with `normalize=true`.
    pub fn normalized(&self) -> String {
        java::json(&Printer::new(self, &self.imported, true).any(self.root, ""))
    }

    /// Returns a type with the definitions of all that it uses.
    pub fn written_out(&self, id: Id) -> Result<Value, String> {
        let mut printer = Printer::new(self, &[], false);
        let json = printer.any(id, "");
        if printer.is_cut {
            Err(format!("types are nested more than {NESTING_MAX} deep"))
        } else {
            Ok(json)
        }
    }
}

struct Printer<'a> {
    avro: &'a Avro,
    defined: HashSet<&'a str>,
    normalizes: bool,
    depth: usize,
    is_cut: bool,
}

impl<'a> Printer<'a> {
    fn new(avro: &'a Avro, known: &[Id], normalizes: bool) -> Self {
        let defined = known
            .iter()
            .map(|id| avro.types[*id].name.as_str())
            .collect();
        Self {
            avro,
            defined,
            normalizes,
            depth: 0,
            is_cut: false,
        }
    }

    fn any(&mut self, id: Id, namespace: &str) -> Value {
        let of = &self.avro.types[id];
        self.is_cut |= self.depth >= NESTING_MAX;
        self.depth += 1;
        let json = match &of.kind {
            _ if self.is_cut => Value::Null,
            _ if !of.name.is_empty() && !self.defined.insert(&of.name) => {
                relative(&of.name, namespace).into()
            }
            Kind::Primitive(keyword) if of.notes.properties.is_empty() => (*keyword).into(),
            Kind::Union(branches) => branches
                .iter()
                .map(|branch| self.any(*branch, namespace))
                .collect(),
            _ => self.definition(of, namespace),
        };
        self.depth -= 1;
        json
    }

    /// Prints a type as an object. `outer` is the namespace that it inherits, which is not printed again.
    fn definition(&mut self, of: &Type, outer: &str) -> Value {
        // The normalized form prints an `error` as a `record`.
        let is_error = matches!(of.kind, Kind::Record { is_error: true, .. }) && !self.normalizes;
        let mut json = json!({"type": if is_error { "error" } else { of.keyword() }});
        let (namespace, name) = split(&of.name);
        if !name.is_empty() {
            json["name"] = name.into();
            set(
                &mut json,
                "namespace",
                Some(namespace).filter(|own| *own != outer),
            );
            set(&mut json, "doc", self.doc(&of.notes));
        }

        match &of.kind {
            Kind::Array(items) => json["items"] = self.any(*items, outer),
            Kind::Map(values) => json["values"] = self.any(*values, outer),
            Kind::Fixed(size) => json["size"] = (*size).into(),
            Kind::Record { fields, .. } => {
                json["fields"] = fields
                    .iter()
                    .map(|field| self.field(field, namespace))
                    .collect()
            }
            Kind::Enum { symbols, default } => {
                json["symbols"] = symbols.clone().into();
                set(&mut json, "default", default.as_deref());
            }
            // These have no further attributes, and `any` prints unions itself.
            Kind::Undefined | Kind::Primitive(_) | Kind::Union(_) => {}
        }

        // An object keeps each name where it was first set, so the logical type stays before the sorted properties.
        if self.normalizes {
            logical_type_first(&mut json, &of.notes);
        }
        self.properties(&mut json, &of.notes);
        self.aliases(&mut json, &of.notes, namespace);
        json
    }

    fn field(&mut self, field: &Field, namespace: &str) -> Value {
        let mut json = json!({"name": field.name});
        json["type"] = self.any(field.of, namespace);
        set(&mut json, "doc", self.doc(&field.notes));
        if let Some(default) = &field.default {
            let is_fraction = matches!(
                self.avro.types[field.of].kind,
                Kind::Primitive("float" | "double")
            );
            let fraction = if self.normalizes && is_fraction {
                default.as_f64()
            } else {
                None
            };
            json["default"] = fraction.map_or_else(|| default.clone(), Value::from);
        }

        set(&mut json, "order", field.order.as_deref());
        self.aliases(&mut json, &field.notes, "");
        self.properties(&mut json, &field.notes);
        json
    }

    fn doc<'n>(&self, notes: &'n Notes) -> Option<&'n str> {
        notes
            .doc
            .as_deref()
            .filter(|doc| !(self.normalizes && doc.is_empty()))
    }

    fn properties(&self, json: &mut Value, notes: &Notes) {
        let mut properties = notes.properties.clone();
        if self.normalizes {
            properties.sort_keys();
            for value in properties.values_mut() {
                value.sort_all_objects();
            }
        }
        for (name, value) in properties {
            json[name] = value;
        }
    }

    fn aliases(&self, json: &mut Value, notes: &Notes, namespace: &str) {
        let mut aliases = notes.aliases.clone();
        if self.normalizes {
            aliases.sort();
        }
        if !aliases.is_empty() {
            json["aliases"] = aliases
                .iter()
                .map(|alias| relative(alias, namespace))
                .collect();
        }
    }
}

fn logical_type_first(json: &mut Value, notes: &Notes) {
    let first: &[&str] = match notes.properties.get("logicalType").and_then(Value::as_str) {
        Some("decimal") => &["logicalType", "precision", "scale"],
        _ => &["logicalType"],
    };
    for (name, value) in first
        .iter()
        .filter_map(|name| notes.properties.get_key_value(*name))
    {
        json[name] = value.clone();
    }
}

fn set(json: &mut Value, name: &str, text: Option<&str>) {
    if let Some(text) = text {
        json[name] = text.into();
    }
}

fn relative<'n>(name: &'n str, namespace: &str) -> &'n str {
    let (own_namespace, simple_name) = split(name);
    if own_namespace == namespace {
        simple_name
    } else {
        name
    }
}
