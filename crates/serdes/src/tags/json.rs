//! The graph of a JSON Schema. It is read from the documents, since validation keeps no annotations.
//!
//! Each type has the tags of the attribute `confluent:tags`. Its `alike` lists the types that the value or its items
//! may also have, and `values` those of members whose names are data, as in a map. An unknown type may have any tag.

use std::collections::HashMap;

use serde_json::Value;

use super::{ATTRIBUTE, Field, Id, Type, listed};
use crate::languages::Import;

pub(super) const ROOT: Id = 0;

struct Document<'i> {
    /// The address by which others refer to it.
    name: &'i str,
    json: Value,
}

struct Walk<'d> {
    documents: &'d [Document<'d>],
    /// Each schema that was met, at the index of its type, with the document that holds it.
    met: Vec<(&'d Value, &'d Document<'d>)>,
    ids: HashMap<*const Value, Id>,
}

pub(super) fn types(text: &str, imports: &[Import]) -> Result<Vec<Type>, String> {
    let imported = imports
        .iter()
        .map(|import| (import.name.as_str(), import.text.as_str()));
    let mut documents = Vec::new();
    for (name, text) in [("", text)].into_iter().chain(imported) {
        documents.push(Document {
            name,
            json: serde_json::from_str(text).map_err(|error| error.to_string())?,
        });
    }

    let mut walk = Walk {
        documents: &documents,
        met: Vec::new(),
        ids: HashMap::new(),
    };
    for document in &documents {
        walk.id(&document.json, document);
    }

    let mut types = Vec::new();
    while let Some(&(schema, document)) = walk.met.get(types.len()) {
        types.push(walk.convert(schema, document));
    }
    Ok(types)
}

impl<'d> Walk<'d> {
    fn id(&mut self, schema: &'d Value, document: &'d Document<'d>) -> Id {
        *self
            .ids
            .entry(std::ptr::from_ref(schema))
            .or_insert_with(|| {
                self.met.push((schema, document));
                self.met.len() - 1
            })
    }

    fn convert(&mut self, schema: &'d Value, document: &'d Document<'d>) -> Type {
        // Kafka Connect marks decimals as bytes too, but writes them as numbers.
        let is_connect_bytes = schema["connect.type"] == "bytes" && schema["type"] == "string";
        let is_bytes = is_connect_bytes || schema["contentEncoding"].is_string();
        let mut of = Type {
            tags: listed(schema.get(ATTRIBUTE)),
            is_bytes,
            ..Type::default()
        };

        for (keyword, given) in schema.as_object().into_iter().flatten() {
            let items = given
                .as_array()
                .map_or(std::slice::from_ref(given), Vec::as_slice);
            let members = given.as_object().into_iter().flatten();
            match keyword.as_str() {
                "properties" => {
                    for (name, property) in members {
                        let field = Field {
                            tags: listed(property.get(ATTRIBUTE)),
                            of: self.id(property, document),
                        };
                        of.fields.insert(name.clone(), field);
                    }
                }
                "allOf" | "anyOf" | "oneOf" | "then" | "else" | "items" | "prefixItems"
                | "additionalItems" | "unevaluatedItems" | "contains" => of
                    .alike
                    .extend(items.iter().map(|item| self.id(item, document))),
                "dependencies" | "dependentSchemas" => of
                    .alike
                    .extend(members.map(|(_, member)| self.id(member, document))),
                "additionalProperties" | "unevaluatedProperties" => {
                    of.values.push(self.id(given, document))
                }
                "patternProperties" => of
                    .values
                    .extend(members.map(|(_, member)| self.id(member, document))),
                "$ref" | "$dynamicRef" | "$recursiveRef" => match self.target(given, document) {
                    Some(target) => of.alike.push(target),
                    None => of.is_unknown = true,
                },
                _ => {}
            }
        }
        of
    }

    /// `None` for a reference by an anchor or by an inner `$id`.
    fn target(&mut self, reference: &Value, own: &'d Document<'d>) -> Option<Id> {
        let reference = reference.as_str()?;
        let (address, pointer) = reference.split_once('#').unwrap_or((reference, ""));
        let is_named =
            |document: &&Document<'_>| document.name == address || document.json["$id"] == address;
        let document = if address.is_empty() {
            own
        } else {
            self.documents.iter().find(is_named)?
        };
        Some(self.id(document.json.pointer(pointer)?, document))
    }
}
