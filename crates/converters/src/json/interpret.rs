//! From a JSON Schema to a Connect schema.
//!
//! JSON Schema can say much that Connect cannot: any value, any properties, tuples, recursion. Records of
//! such a schema are read without one, so nothing of them is lost.

use std::collections::HashMap;

use klamm_connect_api::data::{DATE, DECIMAL, Schema, TIME, TIMESTAMP, Type};
use klamm_formats::json::Raw;
use klamm_serdes::unstable::{Addresses, hash_order};
use serde_json::Value as Json;

use super::discriminators::Discriminators;
use super::{ENUM, JsonFormat, NULL_SYMBOL, UNION, read};
use crate::format::Source;
use crate::limits::Budget;

/// Returns the Connect schema of a JSON Schema; `None` if Connect's schemas cannot express it.
pub(super) fn schema(
    format: &JsonFormat,
    source: &Source,
    discriminators: &mut Discriminators,
) -> Result<Option<Schema>, String> {
    let parse = |text: &str| text.parse::<Json>().map_err(|error| error.to_string());
    let imports = source
        .imports
        .iter()
        .map(|import| Ok((import.name.as_str(), parse(&import.text)?)));
    let root = parse(&source.text)?;
    let imports = imports.collect::<Result<Vec<_>, String>>()?;

    let mut interpreter = Interpreter {
        format,
        addresses: Addresses::new(&root, &imports),
        discriminators,
        budget: Budget::for_schema(),
        noting_budget: Budget::for_schema(),
    };
    Ok(interpreter
        .any(&root)
        .map(|schema| match (schema.schema_version(), source.version) {
            (None, Some(version)) => schema.version(version),
            _ => schema,
        }))
}

struct Interpreter<'a> {
    format: &'a JsonFormat,
    addresses: Addresses<'a>,
    discriminators: &'a mut Discriminators,
    /// Bounds the size of the result: a type costs 1, and so do 256 bytes of text. Its bound on depth also ends
    /// recursion. `None` ends the whole walk, so an early return need not call `leave`.
    budget: Budget,
    noting_budget: Budget,
}

/// A property with its schema, and whether it is required.
type Property<'a> = (&'a str, &'a Json, bool);

impl<'a> Interpreter<'a> {
    /// Returns the Connect schema of any part of a JSON Schema; `None` if Connect cannot express
    /// it, or if the budget is spent.
    fn any(&mut self, json: &'a Json) -> Option<Schema> {
        self.budget.enter().ok()?;
        let mut properties = Vec::new();
        self.collect(json, &mut properties)?;

        let alternatives = json["oneOf"].as_array().or(json["anyOf"].as_array());
        let schema = match (alternatives, json["allOf"].as_array().map(Vec::as_slice)) {
            // A reference without properties of its own stands for its target.
            _ if json.get("$ref").is_some() && json.get("properties").is_none() => {
                self.any(self.addresses.target(json)?)?
            }
            // Alternatives alone are a union, which a `null` among them makes optional.
            (Some(branches), _) if properties.is_empty() => {
                let others: Vec<_> = branches
                    .iter()
                    .filter(|branch| branch["type"] != "null")
                    .collect();
                let members = others
                    .iter()
                    .map(|branch| self.any(branch))
                    .collect::<Option<_>>()?;
                let union = self.union(members, others.len() < branches.len(), json)?;
                // Branches may differ only in a property's `const` or `enum`, which Connect's schemas cannot hold.
                // The reader needs these values to choose a branch.
                if others.len() > 1 {
                    for (member, branch) in union.fields().iter().zip(others) {
                        self.note_discriminators(&member.schema, branch);
                    }
                }
                union
            }
            // A struct of the common properties would lose those that only a branch has.
            (Some(branches), _)
                if branches
                    .iter()
                    .any(|branch| branch.get("properties").or(branch.get("$ref")).is_some()) =>
            {
                return None;
            }
            // An `allOf` of one part only wraps it.
            (_, Some([only])) if json.get("type").is_none() => self.any(only)?,
            _ => self.typed(json, &properties)?,
        };

        self.budget.leave();
        Some(schema)
    }

    /// Collects the properties of an object, also those of its `allOf` and its `$ref`.
    fn collect(&mut self, json: &'a Json, found: &mut Vec<Property<'a>>) -> Option<()> {
        self.budget.enter().ok()?;
        let parts = json["allOf"].as_array().into_iter().flatten();
        for part in self.addresses.target(json).into_iter().chain(parts) {
            self.collect(part, found)?;
        }

        if let Some(own) = json["properties"].as_object() {
            self.budget.spend(own.len()).ok()?;
            let is_required = |name: &str| {
                json["required"]
                    .as_array()
                    .is_some_and(|all| all.iter().any(|required| required == name))
            };
            for name in hash_order(own.keys()) {
                found.retain(|(known, ..)| *known != name);
                found.push((name, &own[name], is_required(name)));
            }
        }
        self.budget.leave();
        Some(())
    }

    /// It has a budget of its own, so that it never decides whether a record is read with a schema.
    fn note_discriminators(&mut self, member: &Schema, branch: &'a Json) {
        let mut properties = Vec::new();
        std::mem::swap(&mut self.budget, &mut self.noting_budget);
        self.collect(branch, &mut properties);

        let mut allowed = HashMap::new();
        for (name, json, _) in properties {
            let listed = symbols(json).or_else(|| symbols(self.addresses.target(json)?));
            let is_plain = |value: &Json| {
                value.is_string() || value.is_boolean() || value.is_i64() || value.is_null()
            };
            if let Some(listed) = listed.filter(|listed| listed.iter().all(is_plain))
                && self
                    .budget
                    .spend(
                        listed
                            .iter()
                            .map(|value| 1 + value.as_str().map_or(0, str::len) / 256)
                            .sum(),
                    )
                    .is_ok()
            {
                allowed.insert(name.to_owned(), listed.to_vec());
            }
        }
        std::mem::swap(&mut self.budget, &mut self.noting_budget);
        self.discriminators.insert(member, allowed);
    }

    fn union(&mut self, mut members: Vec<Schema>, has_null: bool, json: &Json) -> Option<Schema> {
        if members.len() == 1 && (has_null || self.format.flattens_singletons) {
            return members
                .pop()
                .map(|only| if has_null { only.optional() } else { only });
        }

        let union = Schema::structure().named(UNION).set_optional(has_null);
        let add = |union: Schema, (index, member): (usize, Schema)| {
            union.field(format!("{UNION}.field.{index}"), member.optional())
        };
        self.annotated(members.into_iter().enumerate().fold(union, add), json)
    }

    fn typed(&mut self, json: &'a Json, properties: &[Property<'a>]) -> Option<Schema> {
        let mut names: Vec<&str> = match &json["type"] {
            Json::String(name) => vec![name],
            Json::Array(names) => names.iter().filter_map(Json::as_str).collect(),
            _ if !properties.is_empty() => vec!["object"],
            _ if json.get("items").is_some() => vec!["array"],
            _ => symbols(json)?.iter().map(type_name).collect(),
        };

        names.sort_unstable();
        names.dedup();
        let has_null = names.contains(&"null");
        names.retain(|name| *name != "null");

        let members = names
            .iter()
            .map(|name| self.plain(name, json, properties))
            .collect::<Option<Vec<_>>>()?;
        match &members[..] {
            [] => Some(Schema::string().optional()),
            [only] => self.annotated(only.clone().set_optional(has_null), json),
            _ => self.union(members, has_null, json),
        }
    }

    /// Returns the schema of the JSON type `name`, which `connect.type` may narrow. `None` if the two contradict
    /// each other, and for tuples and objects that are neither a struct nor a map.
    fn plain(&mut self, name: &str, json: &'a Json, properties: &[Property<'a>]) -> Option<Schema> {
        let own = json["connect.type"].as_str().and_then(Type::named);
        Some(match (name, own) {
            ("boolean", _) => Schema::boolean(),
            (
                "integer" | "number",
                Some(Type::String | Type::Boolean | Type::Array | Type::Map | Type::Struct),
            ) => return None,
            // A number with the type bytes is a decimal, and such a string is Base64.
            ("integer" | "number", Some(kind)) | ("string", Some(kind @ Type::Bytes)) => {
                Schema::new(kind)
            }
            ("integer", None) => Schema::int64(),
            ("number", None) => Schema::float64(),
            ("string", _) => json["enum"]
                .as_array()
                .map_or_else(Schema::string, |values| enumeration(values)),
            ("array", Some(Type::Map)) => {
                // A map whose keys cannot be names is a list of pairs.
                let pair = &json["items"]["properties"];
                Schema::map(self.any(&pair["key"])?, self.any(&pair["value"])?)
            }
            ("array", _) if json.get("prefixItems").is_none() => {
                Schema::array(self.any(&json["items"])?)
            }
            ("object", _) if json.get("patternProperties").is_some() => return None,
            ("object", _) if properties.is_empty() && json["additionalProperties"] != false => {
                Schema::map(Schema::string(), self.any(&json["additionalProperties"])?)
            }
            ("object", _) if !json["additionalProperties"].is_object() => {
                self.object(properties)?
            }
            _ => return None,
        })
    }

    fn object(&mut self, properties: &[Property<'a>]) -> Option<Schema> {
        let mut properties = properties.to_vec();
        properties.sort_by_key(|(_, json, _)| json["connect.index"].as_u64().unwrap_or(u64::MAX));

        let mut object = Schema::structure();
        for (name, json, is_required) in properties {
            let mut schema = self.any(json)?;
            if self.format.follows_required && !is_required {
                schema = schema.optional();
            }
            object = object.field(name, schema);
        }
        Some(object)
    }

    fn annotated(&mut self, mut schema: Schema, json: &Json) -> Option<Schema> {
        let notes = [
            "title",
            "description",
            "connect.parameters",
            "default",
            "enum",
        ];
        self.budget
            .spend(
                notes
                    .iter()
                    .filter_map(|name| json.get(name))
                    .map(|note| note.to_string().len() / 256)
                    .sum(),
            )
            .ok()?;

        // A struct with the name `UNION` would be read as a union.
        if let (None, Some(title)) = (
            schema.name(),
            json["title"].as_str().filter(|title| *title != UNION),
        ) {
            schema = schema.named(title);
        }
        if let Some(version) = json["connect.version"]
            .as_i64()
            .and_then(|number| number.try_into().ok())
        {
            schema = schema.version(version);
        }
        if let Some(doc) = json["description"].as_str() {
            schema = schema.doc(doc);
        }
        for (name, value) in json["connect.parameters"].as_object().into_iter().flatten() {
            schema = schema.parameter(name, value.as_str()?);
        }

        // Sinks rely on the name of a logical type, so it must not be on another physical type.
        let is_sound = match schema.name() {
            Some(DATE | TIME) => schema.kind() == Type::Int32,
            Some(TIMESTAMP) => schema.kind() == Type::Int64,
            Some(DECIMAL) => schema.kind() == Type::Bytes && schema.scale().is_some(),
            _ => true,
        };
        if !is_sound {
            return None;
        }

        // The default is read like a record of this schema, and ignored if it does not fit.
        let default = json
            .get("default")
            .filter(|default| !default.is_null())
            .map(Json::to_string);
        let default = default.and_then(|text| {
            read::whole(
                self.format,
                self.discriminators,
                &schema,
                Raw::whole(text.as_bytes()).ok()?,
            )
            .ok()
        });
        Some(if let Some(value) = default {
            schema.with_default(value)
        } else {
            schema
        })
    }
}

/// Returns the values that `enum` or `const` allows.
fn symbols(json: &Json) -> Option<&[Json]> {
    let listed = json["enum"].as_array().map(Vec::as_slice);
    listed.or(json.get("const").map(std::slice::from_ref))
}

fn enumeration(values: &[Json]) -> Schema {
    let symbols = values
        .iter()
        .filter_map(|value| value.as_str().or(value.is_null().then_some(NULL_SYMBOL)));
    symbols.fold(Schema::string().parameter(ENUM, ""), |schema, symbol| {
        schema.parameter(format!("{ENUM}.{symbol}"), symbol)
    })
}

fn type_name(value: &Json) -> &'static str {
    match value {
        Json::Null => "null",
        Json::Bool(_) => "boolean",
        Json::Number(number) if number.is_i64() => "integer",
        Json::Number(_) => "number",
        Json::String(_) => "string",
        Json::Array(_) => "array",
        Json::Object(_) => "object",
    }
}
