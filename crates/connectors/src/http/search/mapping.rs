//! The mapping of an index, made from the records' schemas.
//!
//! A server guesses a field's type from its first value: a decimal becomes a float, and a text that looks like
//! a date becomes one. The sink maps only an index that had no mapping, so one from a template or from its owner
//! is left alone.

use std::collections::HashMap;

use klamm_connect_api::data::{DATE, Schema, TIME, TIMESTAMP, Type, Value};
use klamm_connect_api::{Context, Error, Warnings};
use reqwest::Method;
use serde_json::{Map, Value as Json, json};

use super::nodes::Nodes;
use crate::change::Typed;
use crate::http::endpoint::url_encoded;
use crate::types::Kind;
use crate::{logical, plain};

/// The schemas that are remembered for one index.
const SCHEMAS_MAX: usize = 100;

/// The form of dates and times in the documents: text in `opensearch-sink`, numbers under Confluent's class name.
/// It also decides whose types the mapping has.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Dates {
    Text,
    Numbers,
}

pub(super) struct Mappings {
    dates: Dates,
    /// The schemas that each index is ready for.
    done: HashMap<String, Vec<Schema>>,
}

impl Mappings {
    pub(super) fn new(dates: Dates) -> Self {
        Self {
            dates,
            done: HashMap::new(),
        }
    }

    /// Adds the fields that the index lacks. A user who may only write documents gets a warning.
    pub(super) async fn ensure(
        &mut self,
        nodes: &mut Nodes,
        index: &str,
        schema: &Schema,
        warnings: &Warnings,
    ) -> Result<(), Error> {
        if schema.fields().is_empty()
            || self
                .done
                .get(index)
                .is_some_and(|done| done.contains(schema))
        {
            return Ok(());
        }

        match self.extend(nodes, &url_encoded(index), schema).await {
            Err(error) if error.is_retriable() => return Err(error),
            Err(error) => warnings.set(
                &format!("mapping {index}"),
                &format!("cannot set the mapping of {index}, so the server infers the field types: {error}"),
            ),
            Ok(()) => {}
        }

        let done = self.done.entry(index.to_owned()).or_default();
        done.truncate(SCHEMAS_MAX - 1);
        done.insert(0, schema.clone());
        Ok(())
    }

    /// Creates the index if it is missing, and maps the fields that it lacks, unless its mapping is not the sink's.
    async fn extend(&self, nodes: &mut Nodes, index: &str, schema: &Schema) -> Result<(), Error> {
        let path = format!("{index}/_mapping");
        let (status, mut answer) = nodes.ask(Method::GET, &path, String::new()).await?;
        if status == 404 {
            // An empty index gets its templates. With 400, another task was faster.
            let (status, created) = nodes.ask(Method::PUT, index, "{}".to_owned()).await?;
            if status != 400 {
                created?;
            }
            (_, answer) = nodes.ask(Method::GET, &path, String::new()).await?;
        }

        let indexes: Map<String, Json> =
            serde_json::from_slice(&answer?).context("connection.url returned no mapping")?;
        // The name may be an alias of several indexes, which are left alone.
        let [only] = Vec::from_iter(indexes.values())[..] else {
            return Ok(());
        };
        let mapping = &only["mappings"];
        // The sink extends only an empty mapping, or one that it has marked as its own below.
        if mapping
            .as_object()
            .is_none_or(|members| !members.is_empty())
            && mapping["_meta"]["mapped_by"] != "klamm"
        {
            return Ok(());
        }

        let mut properties = self.properties(schema);
        // The server reserves `_id`, and does not change the type of a mapped field.
        properties.retain(|name, _| name != "_id" && mapping["properties"].get(name).is_none());
        if !properties.is_empty() {
            let body = json!({ "_meta": { "mapped_by": "klamm" }, "properties": properties });
            let (_, answer) = nodes.ask(Method::PUT, &path, body.to_string()).await?;
            answer?;
        }
        Ok(())
    }

    fn properties(&self, schema: &Schema) -> Map<String, Json> {
        schema
            .fields()
            .iter()
            .filter_map(|field| Some((field.name.clone(), self.field(&field.schema)?)))
            .collect()
    }

    /// Returns the mapping of a field. It is lenient, so that a document keeps a value that its
    /// type cannot index, such as NaN or an infinite date.
    /// `None` leaves the field to the server, as for a map, whose schema does not name its members.
    fn field(&self, schema: &Schema) -> Option<Json> {
        let lenient = |name: &str| json!({ "type": name, "ignore_malformed": true });
        // Only `opensearch-sink` converts Debezium's logical types. Reading a null gives the kind of such a type
        // without a value. Under Confluent's name they count as the plain types that they are made of.
        let kind = match (
            self.dates,
            logical::read(Typed {
                schema: Some(schema),
                value: &Value::Null,
            }),
        ) {
            (Dates::Text, Ok(Some(logical))) => logical.kind,
            (Dates::Text, _) => Kind::of_schema(schema),
            _ if matches!(schema.name(), Some(DATE | TIME | TIMESTAMP)) => Kind::Instant,
            _ => plain::kind(schema),
        };

        Some(match (kind, schema.kind()) {
            // Mappings have no type for arrays: any field can hold several values.
            (Kind::Json, Type::Array) => self.field(schema.value_schema()?)?,
            (Kind::Json, Type::Struct) => json!({ "properties": self.properties(schema) }),
            (Kind::Json, Type::Map) => return None,
            (Kind::Boolean, _) => json!({ "type": "boolean" }),
            // The widest type lets a column of the source grow. Confluent's sink has the narrow ones.
            (Kind::Int16 | Kind::Int32, _) if self.dates == Dates::Text => {
                json!({ "type": "long" })
            }
            (Kind::Float32, _) if self.dates == Dates::Text => lenient("double"),
            (Kind::Int16, Type::Int8) => json!({ "type": "byte" }),
            (Kind::Int16, _) => json!({ "type": "short" }),
            (Kind::Int32, _) => json!({ "type": "integer" }),
            (Kind::Int64, _) => json!({ "type": "long" }),
            (Kind::Float32, _) => lenient("float"),
            (Kind::Float64 | Kind::Decimal { .. } | Kind::Numeric, _) => lenient("double"),
            (Kind::Date | Kind::Timestamp | Kind::Instant, _) => lenient("date"),
            (Kind::Bytes, _) => json!({ "type": "binary" }),
            // This is the server's own default for a string.
            _ => {
                json!({ "type": "text", "fields": { "keyword": { "type": "keyword", "ignore_above": 256 } } })
            }
        })
    }
}
