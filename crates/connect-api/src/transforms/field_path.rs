//! Paths to nested fields. In syntax V2 dots separate the steps, and backticks protect a name with dots.

use super::checks::one_of_any_case;
use super::fields::{Nulls, no_map, no_struct};
use crate::Error;
use crate::config::{Config, Importance, Setting};
use crate::data::{Schema, Type, Value};

const NESTED: &str = "nested field access";

pub(super) struct FieldPath {
    pub(super) text: String,
    steps: Vec<String>,
}

impl FieldPath {
    pub(super) fn syntax() -> Setting {
        let version = Setting::string("field.syntax.version")
            .default("V1")
            .importance(Importance::High);
        one_of_any_case(version, &["V1", "V2"])
            .doc("With V2, a.b is the field b inside of a, and `a.b` is one name.")
    }

    pub(super) fn new(text: String, config: &Config) -> Result<Self, Error> {
        let is_nested = config
            .get::<String>("field.syntax.version")?
            .eq_ignore_ascii_case("V2");
        Ok(Self {
            steps: if is_nested {
                steps(&text)?
            } else {
                vec![text.clone()]
            },
            text,
        })
    }

    /// Returns the field's schema; `None` if there is no such field.
    pub(super) fn schema(&self, mut schema: &Schema) -> Result<Option<Schema>, Error> {
        for step in &self.steps {
            if schema.kind() != Type::Struct {
                return Err(Error::data("Cannot look up fields on non-struct type"));
            }
            let Some(inner) = schema.field_schema(step) else {
                return Ok(None);
            };
            schema = inner;
        }
        Ok(Some(schema.clone()))
    }

    /// Returns the field of a struct or a map; null if a step is missing or null.
    pub(super) fn value(&self, root: &Value, nulls: Nulls) -> Result<Value, Error> {
        let mut value = root;
        for (step, count) in self.steps.iter().zip(1..) {
            value = match (root, value) {
                (_, Value::Null) => break,
                (Value::Map(_), Value::Map(map)) => map.get(step).unwrap_or(&Value::Null),
                (Value::Map(_), _) => return Err(no_map(value, NESTED)),
                (_, Value::Struct(inner)) if count == self.steps.len() => nulls.get(inner, step),
                (_, Value::Struct(inner)) => Nulls::REPLACED.get(inner, step),
                _ => return Err(no_struct(value, NESTED)),
            };
        }
        Ok(value.clone())
    }
}

fn steps(path: &str) -> Result<Vec<String>, Error> {
    // With a dot at the end, every step is followed by one.
    let ended = format!("{path}.");
    let mut steps = Vec::new();
    let mut rest = ended.as_str();
    while let Some((plain, after)) = rest.split_once('.') {
        let Some(quoted) = rest.strip_prefix('`') else {
            steps.push(plain.to_owned());
            rest = after;
            continue;
        };

        let Some((end, _)) = quoted
            .match_indices("`.")
            .find(|(at, _)| !quoted[..*at].ends_with('\\'))
        else {
            return Err(Error::config(format!(
                "Incomplete backtick pair in path: [{path}], consider adding a backslash before backtick at position {} to escape it",
                ended.chars().count() - rest.chars().count()
            )));
        };
        steps.push(quoted[..end].replace("\\`.", "`."));
        rest = &quoted[end + 2..];
    }
    Ok(steps)
}
