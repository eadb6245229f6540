//! Turns the JSON text of an outbox's payload into a struct, with a schema that is inferred from it.

use klamm_connect_api::data::{Schema, SchemaAndValue, Struct, Type, Value, json};

use crate::adjustment::Adjustment;

pub(super) struct Expansion {
    /// A null is a field of optional bytes; otherwise its field is left out.
    pub(super) keeps_nulls: bool,
    /// An empty array is one of strings; otherwise its field is left out.
    pub(super) keeps_empty_arrays: bool,
    pub(super) names: Adjustment,
}

/// The type of one or more values.
#[derive(Clone, PartialEq)]
enum Shape {
    Null,
    Plain(Type),
    /// `None` if all arrays were empty.
    Array(Option<Box<Shape>>),
    Object(Vec<(String, Shape)>),
}

impl Expansion {
    /// `name` becomes the name of the struct. The error says why no schema fits the text.
    pub(super) fn expand(&self, name: &str, text: &str) -> Result<SchemaAndValue, &'static str> {
        if !text.starts_with(['{', '[']) {
            return Err("the JSON is neither an object nor an array");
        }
        let tree = json::from_slice(text.as_bytes()).map_err(|_| "it is not valid JSON")?;
        let schema = self
            .schema(name, &self.shape(&tree)?)?
            .ok_or("the JSON is an empty array")?;
        let value = self.fill(&schema, tree);
        Ok(SchemaAndValue::new(schema, value))
    }

    fn shape(&self, value: &Value) -> Result<Shape, &'static str> {
        Ok(match value {
            Value::Int64(number) if i32::try_from(*number).is_ok() => Shape::Plain(Type::Int32),
            Value::Array(items) if items.is_empty() => Shape::Array(None),
            Value::Array(items) => {
                let item = items
                    .iter()
                    .try_fold(Shape::Null, |all, item| merge(all, self.shape(item)?))?;
                Shape::Array(Some(Box::new(item)))
            }
            Value::Map(members) => {
                let mut fields = Vec::with_capacity(members.len());
                for (key, member) in members.iter() {
                    let name = self.field_name(key);
                    if self.names != Adjustment::None
                        && fields.iter().any(|(known, _)| *known == name)
                    {
                        return Err(
                            "two field names in the JSON are equal after field.name.adjustment.mode is applied",
                        );
                    }
                    fields.push((name, self.shape(member)?));
                }
                Shape::Object(fields)
            }
            _ => value.kind().map_or(Shape::Null, Shape::Plain),
        })
    }

    /// `None` for a field that is left out.
    fn schema(&self, name: &str, shape: &Shape) -> Result<Option<Schema>, &'static str> {
        let schema = match shape {
            Shape::Null => self.keeps_nulls.then(Schema::bytes),
            Shape::Plain(kind) => Some(Schema::new(*kind)),
            Shape::Array(None) => self
                .keeps_empty_arrays
                .then(|| Schema::array(Schema::string().optional())),
            Shape::Array(Some(item)) => Some(Schema::array(
                self.schema(name, item)?
                    .ok_or("the JSON contains an array whose item type cannot be inferred")?,
            )),
            Shape::Object(fields) => {
                let mut schema = Schema::structure().named(name);
                for (field, shape) in fields {
                    if let Some(kind) = self.schema(&format!("{name}.{field}"), shape)? {
                        schema = schema.field(field, kind);
                    }
                }
                Some(schema)
            }
        };
        Ok(schema.map(Schema::optional))
    }

    fn fill(&self, schema: &Schema, value: Value) -> Value {
        match (value, schema.value_schema()) {
            (Value::Int64(number), _) if schema.kind() == Type::Int32 => {
                Value::Int32(number as i32)
            }
            (Value::Array(items), Some(kind)) => Value::Array(
                items
                    .into_iter()
                    .map(|element| self.fill(kind, element))
                    .collect(),
            ),
            (Value::Map(members), _) => {
                let mut values = vec![Value::Null; schema.fields().len()];
                for (key, member) in members {
                    if let Some(index) = schema.field_index(&self.field_name(&key)) {
                        values[index] = self.fill(&schema.fields()[index].schema, member);
                    }
                }
                Struct::from_values(schema, values).into()
            }
            (value, _) => value,
        }
    }

    fn field_name(&self, key: &Value) -> String {
        self.names.field_name(key.as_str().unwrap_or_default())
    }
}

/// Returns the type that holds the items of both.
fn merge(left: Shape, right: Shape) -> Result<Shape, &'static str> {
    Ok(match (left, right) {
        (Shape::Null, other) | (other, Shape::Null) => other,
        (Shape::Array(Some(left)), Shape::Array(Some(right))) => {
            Shape::Array(Some(Box::new(merge(*left, *right)?)))
        }
        (Shape::Array(left), Shape::Array(right)) => Shape::Array(left.or(right)),
        (Shape::Object(mut fields), Shape::Object(more)) => {
            for (name, shape) in more {
                match fields.iter_mut().find(|(known, _)| *known == name) {
                    Some((_, known)) => {
                        *known = merge(std::mem::replace(known, Shape::Null), shape)?
                    }
                    None => fields.push((name, shape)),
                }
            }
            Shape::Object(fields)
        }
        (left, right) if left == right => left,
        _ => return Err("an array in the JSON has items of different types"),
    })
}
