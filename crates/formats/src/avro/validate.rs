//! The rules that only new Avro schemas must meet: legal names, and defaults that fit their fields.

use serde_json::Value;

use super::{Avro, Id, Kind};
use crate::limits::Budget;

impl Avro {
    /// Fails with the reason if a name is not legal, or a default does not fit its field.
    pub fn validate(&self) -> Result<(), String> {
        let mut budget = Budget::default();
        for of in self.types.iter().filter(|of| !of.name.is_empty()) {
            for part in of.name.split('.') {
                legal(part)?;
            }
            if let Kind::Enum { symbols, .. } = &of.kind {
                for symbol in symbols {
                    legal(symbol)?;
                }
            }

            for field in of.fields() {
                legal(&field.name)?;
                if let Some(default) = &field.default
                    && !self.fits(field.of, default, &mut budget)
                {
                    let wanted = self.types[field.of].label();
                    return Err(format!(
                        "{}.{}: the default {default} is not of type {wanted}",
                        of.name, field.name
                    ));
                }
            }
        }
        Ok(())
    }

    /// Whether a default fits its type. As in Java, this is looser than encoding: any string is a
    /// default of an enum or fixed.
    fn fits(&self, id: Id, value: &Value, budget: &mut Budget) -> bool {
        // The budget bounds the depth and the steps, since the defaults of a recursive record may never end.
        if !budget.enter() {
            return false;
        }

        let fits = match (&self.types[id].kind, value) {
            (Kind::Primitive("null"), Value::Null)
            | (Kind::Primitive("boolean"), Value::Bool(_))
            | (Kind::Primitive("float" | "double"), Value::Number(_))
            | (
                Kind::Primitive("string" | "bytes") | Kind::Enum { .. } | Kind::Fixed(_),
                Value::String(_),
            ) => true,
            // JSON can write NaN and the infinities only as strings.
            (Kind::Primitive("float" | "double"), Value::String(text)) => {
                text.parse::<f64>().is_ok()
            }
            (Kind::Primitive("int"), _) => value
                .as_i64()
                .is_some_and(|number| i32::try_from(number).is_ok()),
            (Kind::Primitive("long"), _) => value.is_i64(),
            (Kind::Array(of), Value::Array(items)) => {
                items.iter().all(|item| self.fits(*of, item, budget))
            }
            (Kind::Map(of), Value::Object(items)) => {
                items.values().all(|item| self.fits(*of, item, budget))
            }
            (Kind::Union(branches), _) => branches
                .iter()
                .any(|branch| self.fits(*branch, value, budget)),
            (Kind::Record { fields, .. }, Value::Object(given)) => fields.iter().all(|field| {
                given
                    .get(&field.name)
                    .or(field.default.as_ref())
                    .is_some_and(|value| self.fits(field.of, value, budget))
            }),
            _ => false,
        };
        budget.leave();
        fits
    }
}

fn legal(name: &str) -> Result<(), String> {
    let is_word = name.chars().all(|c| c.is_ascii_alphanumeric() || c == '_');
    if is_word && name.starts_with(|c: char| !c.is_ascii_digit()) {
        return Ok(());
    }
    Err(format!(
        "\"{name}\" is not a legal name: use letters, digits and _, and do not start with a digit"
    ))
}
