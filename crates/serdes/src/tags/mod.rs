//! Which fields of a schema have a tag, and which hold bytes. The console's masks hide or show fields by that.
//!
//! A tag stands in the schema's text, as Confluent's serdes read it, or in the schema's metadata. All three
//! languages become one graph of types, since a type can contain itself.

mod avro;
mod json;
mod protobuf;

use std::collections::{BTreeMap, BTreeSet, HashMap};

use klamm_formats::avro::BRANCH_MARK;
use prost_reflect::FileDescriptor;
use serde_json::Value;

use crate::languages::{Import, Parsed};
use crate::wire::take_message;
use crate::{Payload, Schema, SchemaId};

/// The attribute with the tags in Avro and in JSON Schema.
const ATTRIBUTE: &str = "confluent:tags";

type Tags = BTreeSet<String>;
/// The index of a type in [`FieldTags::types`].
type Id = usize;

/// The fields of a schema and of all that it refers to, with their tags.
pub struct FieldTags {
    types: Vec<Type>,
    root: Root,
    /// Names that the metadata tags, by a path that could not be followed to a field.
    unplaced: Vec<(String, Tags)>,
}

enum Root {
    Single(Id),
    /// Each record names its own message. The types are listed by their full names.
    Messages(FileDescriptor, HashMap<String, Id>),
}

#[derive(Default)]
struct Type {
    /// Empty if the type has no name.
    full_name: String,
    tags: Tags,
    fields: BTreeMap<String, Field>,
    /// Types that the value or its items may also have: branches of a union, items of a list, references.
    alike: Vec<Id>,
    /// The types of members whose names are data, as in a map.
    values: Vec<Id>,
    is_bytes: bool,
    /// Whether it refers to a type that was not found, and so may have any tag.
    is_unknown: bool,
}

struct Field {
    tags: Tags,
    of: Id,
}

/// The fields that may hold a certain kind of data. It errs towards too many.
#[derive(Default)]
#[non_exhaustive]
pub struct Holders {
    /// Their names, at whatever depth they are.
    pub names: BTreeSet<String>,
    /// Whether the value as a whole is of that kind.
    pub has_root: bool,
}

/// A position in a value: the types that the value may have there, as far as they have fields.
#[derive(Clone, Default)]
pub struct Position(Vec<Id>);

impl FieldTags {
    /// Reads a schema with its [imports](crate::Client::imports).
    pub fn new(schema: &Schema, imports: &[Import]) -> Result<Self, String> {
        let (types, root) = match Parsed::new(schema, imports)? {
            Parsed::Avro(parsed) => (avro::types(&parsed), Root::Single(parsed.root)),
            Parsed::Json(_) => (
                json::types(&schema.text, imports)?,
                Root::Single(json::ROOT),
            ),
            Parsed::Protobuf(parsed) => protobuf::types(&parsed)?,
        };

        let mut fields = Self {
            types,
            root,
            unplaced: Vec::new(),
        };
        for (pattern, tags) in schema.metadata.iter().flat_map(|metadata| &metadata.tags) {
            fields.add(pattern.trim_start_matches('.'), tags);
        }
        Ok(fields)
    }

    /// Returns the fields that have a tag, themselves or by their type or by their record.
    pub fn holders_of(&self, tag: &str) -> Holders {
        let mut holders = self.holders(|of| of.is_unknown || of.tags.contains(tag));
        for of in &self.types {
            let is_tagged = |field: &Field| of.tags.contains(tag) || field.tags.contains(tag);
            let tagged = of.fields.iter().filter(|(_, field)| is_tagged(field));
            holders.names.extend(tagged.map(|(name, _)| name.clone()));
        }
        let unplaced = self.unplaced.iter().filter(|(_, tags)| tags.contains(tag));
        holders.names.extend(unplaced.map(|(name, _)| name.clone()));
        holders
    }

    /// Returns the fields with bytes whose meaning the schema does not give.
    pub fn holders_of_bytes(&self) -> Holders {
        self.holders(|of| of.is_bytes)
    }

    /// Returns the position of a whole key or value.
    pub fn root(&self, payload: Payload<'_>) -> Position {
        let mut prefix = payload.header.unwrap_or(payload.bytes);
        self.position(match &self.root {
            Root::Single(root) => Some(*root),
            Root::Messages(file, messages) => SchemaId::take(&mut prefix)
                .and_then(|_| take_message(file, &mut prefix))
                .and_then(|message| messages.get(message.full_name()).copied()),
        })
    }

    /// Returns the position of a member of the object at `position`.
    pub fn member(&self, position: &Position, name: &str) -> Position {
        self.position(self.fields(position, name).map(|field| field.of))
    }

    /// Returns the position of a record, if `name` is not a field but names that record as the branch of a
    /// union. Avro's JSON has such a level where the branch would be ambiguous.
    pub fn branch(&self, position: &Position, name: &str) -> Option<Position> {
        let record = name.strip_prefix(BRANCH_MARK).unwrap_or(name);
        let is_named = |id: &&Id| !record.is_empty() && self.types[**id].full_name == record;
        let id = position.0.iter().find(is_named)?;
        let is_field = self.fields(position, name).next().is_some();
        (!is_field).then(|| Position(vec![*id]))
    }

    /// Returns whether a member surely has a tag: its own field has it, in every branch of a union.
    pub fn member_has(&self, position: &Position, name: &str, tag: &str) -> bool {
        let mut fields = self.fields(position, name).peekable();
        fields.peek().is_some() && fields.all(|field| field.tags.contains(tag))
    }

    fn fields<'s>(
        &'s self,
        position: &'s Position,
        name: &'s str,
    ) -> impl Iterator<Item = &'s Field> {
        position
            .0
            .iter()
            .filter_map(move |id| self.types[*id].fields.get(name))
    }

    fn position(&self, types: impl IntoIterator<Item = Id>) -> Position {
        let mut open = Vec::from_iter(types);
        let mut found = BTreeSet::new();
        while let Some(id) = open.pop() {
            if found.insert(id) {
                open.extend(&self.types[id].alike);
            }
        }

        Position(
            found
                .into_iter()
                .filter(|id| !self.types[*id].fields.is_empty())
                .collect(),
        )
    }

    /// Returns the fields whose type is a chosen one, or a union, list or map of one.
    fn holders(&self, is_chosen: impl Fn(&Type) -> bool) -> Holders {
        let mut containers = vec![Vec::new(); self.types.len()];
        for (id, of) in self.types.iter().enumerate() {
            for inner in of.alike.iter().chain(&of.values) {
                containers[*inner].push(id);
            }
        }

        let mut open: Vec<Id> = (0..self.types.len())
            .filter(|id| is_chosen(&self.types[*id]))
            .collect();
        let mut chosen = BTreeSet::new();
        while let Some(id) = open.pop() {
            if chosen.insert(id) {
                open.extend(&containers[id]);
            }
        }

        let fields = self.types.iter().flat_map(|of| &of.fields);
        Holders {
            names: fields
                .filter(|(_, field)| chosen.contains(&field.of))
                .map(|(name, _)| name.clone())
                .collect(),
            has_root: matches!(self.root, Root::Single(root) if chosen.contains(&root)),
        }
    }

    /// Adds an entry of the metadata. Its pattern is for full names, such as `shop.Customer.email` or `**.email`.
    fn add(&mut self, pattern: &str, tags: &Tags) {
        let mut is_placed = false;
        for of in self.types.iter_mut().filter(|of| !of.full_name.is_empty()) {
            if of.full_name == pattern {
                of.tags.extend(tags.iter().cloned());
                is_placed = true;
            }
            for (name, field) in &mut of.fields {
                if fits(pattern, &format!("{}.{name}", of.full_name)) {
                    field.tags.extend(tags.iter().cloned());
                    is_placed = true;
                }
            }
        }

        // The paths of a JSON Schema lead through the value, so only their last name can be used.
        if !is_placed {
            let last = pattern.rsplit('.').next().unwrap_or(pattern);
            let last = last.split('[').next().unwrap_or(last);
            let declared = self
                .types
                .iter()
                .flat_map(|of| of.fields.keys())
                .map(String::as_str);
            let undeclared = Some(last).filter(|name| !name.contains(['*', '?']));
            let names = declared.filter(|name| fits(last, name)).chain(undeclared);
            self.unplaced
                .extend(names.map(|name| (name.to_owned(), tags.clone())));
        }
    }
}

impl Position {
    /// Returns whether the schema declares fields here.
    pub fn has_fields(&self) -> bool {
        !self.0.is_empty()
    }
}

/// Reads the value of [`ATTRIBUTE`].
fn listed(attribute: Option<&Value>) -> Tags {
    let items = attribute.map(|value| {
        value
            .as_array()
            .map_or(std::slice::from_ref(value), Vec::as_slice)
    });
    items
        .into_iter()
        .flatten()
        .filter_map(Value::as_str)
        .map(str::to_owned)
        .collect()
}

/// `?` stands for a character and `*` for any text, both within a name. `**` also reaches across dots.
fn fits(pattern: &str, name: &str) -> bool {
    let name = name.as_bytes();
    let mut signs = pattern.bytes().peekable();

    // For each length, whether the pattern so far fits the name's start of that length.
    let mut fitting = vec![false; name.len() + 1];
    fitting[0] = true;
    while let Some(sign) = signs.next() {
        if sign == b'*' {
            let crosses_dots = signs.next_if_eq(&b'*').is_some();
            for (at, byte) in name.iter().enumerate() {
                fitting[at + 1] |= fitting[at] && (crosses_dots || *byte != b'.');
            }
        } else {
            for (at, byte) in name.iter().enumerate().rev() {
                fitting[at + 1] = fitting[at] && (*byte == sign || sign == b'?' && *byte != b'.');
            }
            fitting[0] = false;
        }
    }
    fitting[name.len()]
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Metadata, SchemaType};

    const AVRO: &str = r#"{"type": "record", "name": "Customer", "namespace": "shop", "fields": [
        {"name": "city", "type": "string", "confluent:tags": ["PUBLIC"]},
        {"name": "email", "type": "string", "confluent:tags": ["PII"]},
        {"name": "ssn", "type": "string"},
        {"name": "photo", "type": ["null", {"type": "array", "items": "bytes"}]},
        {"name": "price", "type": {"type": "bytes", "logicalType": "decimal", "precision": 4}},
        {"name": "cards", "type": {"type": "map", "values": {"type": "record", "name": "Card",
            "confluent:tags": ["PII"], "fields": [{"name": "pan", "type": "string"}]}}},
        {"name": "partner", "type": ["null", "Customer"]}]}"#;
    const JSON: &str = r##"{"type": "object", "properties": {
        "city": {"type": "string", "confluent:tags": ["PUBLIC"]},
        "email": {"$ref": "#/definitions/Email"},
        "ssn": {"type": "string"},
        "photo": {"type": "string", "contentEncoding": "base64"},
        "cards": {"additionalProperties": {"confluent:tags": ["PII"], "properties": {"pan": {}}}},
        "partner": {"oneOf": [{"type": "null"}, {"$ref": "#"}]}},
        "definitions": {"Email": {"type": "string", "confluent:tags": ["PII"]}}}"##;
    const PROTOBUF: &str = r#"syntax = "proto3"; package shop; import "google/protobuf/any.proto";
        message Customer {
            string city = 1 [(confluent.field_meta).tags = "PUBLIC"];
            oneof contact { string email = 2 [(confluent.field_meta) = {tags: ["OTHER", "PII"]}]; }
            string ssn = 3;
            repeated bytes photo = 4;
            map<string, Card> cards = 5;
            Customer partner = 6;
            google.protobuf.Any extra = 7;
        }
        message Card { option (confluent.message_meta).tags = "PII"; string pan = 1; }"#;

    #[test]
    fn every_language_names_the_same_fields() {
        for (language, text) in [
            (SchemaType::Avro, AVRO),
            (SchemaType::Json, JSON),
            (SchemaType::Protobuf, PROTOBUF),
        ] {
            let tags = [("**.ssn".to_owned(), ["PII".to_owned()].into())].into();
            let metadata = Some(Metadata {
                tags,
                ..Metadata::default()
            });
            let fields = FieldTags::new(
                &Schema {
                    metadata,
                    ..Schema::new(language, text)
                },
                &[],
            )
            .unwrap();
            let personal = fields.holders_of("PII");
            assert_eq!(
                Vec::from_iter(&personal.names),
                ["cards", "email", "pan", "ssn"],
                "{text}"
            );
            assert!(!personal.has_root);
            assert_eq!(
                Vec::from_iter(fields.holders_of_bytes().names),
                ["photo"],
                "{text}"
            );

            let root = fields.root(Payload::new(&[0, 0, 0, 0, 1, 0]));
            let partner = fields.member(&fields.member(&root, "partner"), "partner");
            assert!(fields.member_has(&partner, "city", "PUBLIC"), "{text}");
            assert!(
                !fields.member_has(&root, "email", "PUBLIC")
                    && !fields.member_has(&root, "other", "PUBLIC")
            );
            assert!(
                !fields.member(&root, "cards").has_fields(),
                "the keys of a map are data"
            );
        }
    }

    #[test]
    fn a_doubt_counts_as_a_tag_only_for_hiding() {
        let text = r##"{"anyOf": [{"properties": {"id": {"confluent:tags": ["A"]}}}, {"properties": {"id": {}}}],
            "properties": {"far": {"$ref": "#anchor"}}, "definitions": {"x": {"$id": "#anchor"}}}"##;
        let fields = FieldTags::new(&Schema::new(SchemaType::Json, text), &[]).unwrap();
        assert_eq!(Vec::from_iter(fields.holders_of("A").names), ["far", "id"]);
        assert!(!fields.member_has(&fields.root(Payload::new(&[])), "id", "A"));
    }

    #[test]
    fn a_named_branch_has_the_tags_of_its_own_record() {
        let text = r#"[
            {"type": "record", "name": "a.In", "fields": [{"name": "n", "type": "int", "confluent:tags": ["A"]}]},
            {"type": "record", "name": "a.Out", "fields": [{"name": "n", "type": "int"}]}]"#;
        let fields = FieldTags::new(&Schema::new(SchemaType::Avro, text), &[]).unwrap();
        let root = fields.root(Payload::new(&[]));
        let has_tag = |name| Some(fields.member_has(&fields.branch(&root, name)?, "n", "A"));
        assert_eq!(
            ["a.In", "a.Out", "n"].map(has_tag),
            [Some(true), Some(false), None]
        );
    }

    #[test]
    fn one_star_stays_within_a_name() {
        let fitting = [
            "a.B.c", "a.*.c", "**.c", "a.**", "a.?.c*", "*.c", "a.B", "a?B.c",
        ]
        .map(|pattern| fits(pattern, "a.B.c"));
        assert_eq!(fitting, [true, true, true, true, true, false, false, false]);
    }
}
