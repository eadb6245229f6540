//! The defaults in Debezium's schemas, and the zeros that it gives to required fields without a value.

use klamm_connect_api::data::{Decimal, Value};

use super::forms::Form;
use crate::postgres::settings::Capture;

const CLOCKS: [&str; 5] = [
    "current_timestamp",
    "current_time",
    "current_date",
    "localtime",
    "localtimestamp",
];

/// Returns the default that Debezium's schema has for a column, from its `expression` in the catalog. A function
/// stands for the type's zero. Other expressions, and the types in `has_none`, give no default.
pub(crate) fn parse(form: &Form, expression: &str, capture: &Capture) -> Option<Value> {
    let name = if let Form::Text(schema) = form {
        schema.name().unwrap_or_default()
    } else {
        ""
    };
    let has_none = matches!(
        form,
        Form::Money { .. }
            | Form::Bytes
            | Form::ZonedTime
            | Form::Hstore
            | Form::Shape(_)
            | Form::Unknown
            | Form::Array { .. }
    );
    if has_none || expression.starts_with("NULL::") {
        return None;
    }

    let value = match name {
        _ if !is_call(expression) => {
            let mut text = literal(expression, matches!(form, Form::Text(_)))?;
            // The catalog has the number as it was written, and a value has the column's scale.
            if let Form::Decimal {
                scale: Some(scale), ..
            } = form
            {
                text = text
                    .parse::<Decimal>()
                    .ok()?
                    .with_scale(*scale)?
                    .to_plain_string();
            }
            form.parse(&text, capture)?
        }
        // The zero of a text is empty, which is no valid value of these three types.
        "io.debezium.data.Uuid" => "00000000-0000-0000-0000-000000000000".into(),
        "io.debezium.data.Json" => "{}".into(),
        "io.debezium.data.Enum" => return None,
        _ => zero(form, capture),
    };

    // Kafka's schemas cannot have a struct as their default.
    Some(value).filter(|value| !matches!(value, Value::Null | Value::Struct(_)))
}

/// Returns null if the type has no zero.
pub(crate) fn zero(form: &Form, capture: &Capture) -> Value {
    let text = match form {
        Form::Text(_) | Form::Unknown | Form::Bits(_) | Form::Hstore => "",
        Form::Bytes => "\\x",
        Form::Date | Form::Timestamp(_) | Form::ZonedTimestamp(_) => "1970-01-01",
        Form::Time(_) => "00:00:00",
        Form::ZonedTime => "00:00:00+00",
        Form::Interval => "PT0S",
        Form::Decimal {
            scale: Some(scale), ..
        } => &Decimal::new(0, *scale).to_plain_string(),
        Form::Shape(shape) => shape.zero(),
        Form::Array { .. } => "{}",
        _ => "0",
    };
    form.parse(text, capture).unwrap_or_default()
}

fn is_call(expression: &str) -> bool {
    let name = expression.strip_prefix('(').unwrap_or(expression);
    let rest = name.trim_start_matches(|c: char| c.is_ascii_alphanumeric() || "_.".contains(c));
    (rest.len() < name.len() && rest.starts_with('('))
        || CLOCKS
            .iter()
            .any(|clock| clock.eq_ignore_ascii_case(expression))
}

/// Reads `7` or `'it''s'::text`. A text without quotes is an expression such as `CURRENT_USER`.
fn literal(expression: &str, needs_quotes: bool) -> Option<String> {
    let Some(quoted) = expression.strip_prefix('\'') else {
        return (!needs_quotes && !expression.contains(' ')).then(|| expression.to_owned());
    };
    let (text, cast) = quoted.rsplit_once('\'')?;
    (cast.is_empty() || cast.starts_with("::")).then(|| text.replace("''", "'"))
}
