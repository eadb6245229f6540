//! Prints JSON as Java's Jackson does. A registry's ids depend on a schema's exact text.

use std::collections::HashMap;

use serde_json::Value;

use super::{Level, Raw};

/// Prints a value without spaces, fractions as Java's `double`.
pub fn json(value: &Value) -> String {
    print(value, None)
}

/// Prints a value that was parsed from `source`, numbers with their digits in `source`, as Java's
/// `BigDecimal`.
pub fn json_with_decimals(value: &Value, source: &str) -> String {
    print(value, Raw::whole(source.as_bytes()).ok())
}

/// `source` is the text that `value` was parsed from. It is parsed again one level at a time, beside the value,
/// because only it has the exact digits of numbers.
fn print(value: &Value, source: Option<Raw<'_>>) -> String {
    match (value, source.and_then(|source| source.open().ok())) {
        (Value::Object(members), level) => {
            let sources: HashMap<&str, Raw<'_>> = level
                .iter()
                .flat_map(Level::members)
                .map(|(name, source)| (name.as_ref(), *source))
                .collect();
            let members = members.iter().map(|(name, value)| {
                format!(
                    "{}:{}",
                    quoted(name),
                    print(value, sources.get(name.as_str()).copied())
                )
            });
            format!("{{{}}}", members.collect::<Vec<_>>().join(","))
        }
        (Value::Array(items), level) => {
            let sources = if let Some(Level::Array(sources)) = level {
                sources
            } else {
                Vec::new()
            };
            let items = items
                .iter()
                .enumerate()
                .map(|(index, item)| print(item, sources.get(index).copied()));
            format!("[{}]", items.collect::<Vec<_>>().join(","))
        }
        (Value::String(text), _) => quoted(text),
        (Value::Number(_), Some(Level::Number(digits))) => decimal(digits),
        (Value::Number(number), None) if number.is_f64() => {
            double(number.as_f64().unwrap_or_default())
        }
        _ => value.to_string(),
    }
}

fn quoted(text: &str) -> String {
    let mut quoted = String::from('"');
    for c in text.chars() {
        match c {
            '"' | '\\' | '\n' | '\r' | '\t' => quoted.extend(c.escape_default()),
            '\x08' => quoted.push_str("\\b"),
            '\x0c' => quoted.push_str("\\f"),
            ..' ' => quoted.push_str(&format!("\\u{:04X}", u32::from(c))),
            _ => quoted.push(c),
        }
    }
    quoted + "\""
}

fn double(number: f64) -> String {
    if number == 0.0 || (1e-3..1e7).contains(&number.abs()) {
        return format!("{number:?}");
    }
    let text = format!("{number:E}");
    if text.contains('.') {
        text
    } else {
        text.replace('E', ".0E")
    }
}

fn decimal(text: &str) -> String {
    let (mantissa, exponent) = text.split_once(['e', 'E']).unwrap_or((text, "0"));
    let Ok(exponent) = exponent.parse::<i32>() else {
        return text.to_owned();
    };

    let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
    let digits = format!("{whole}{fraction}");
    let (sign, digits) = match digits.trim_start_matches(['-', '0']) {
        "" => ("", "0"),
        digits => (if text.starts_with('-') { "-" } else { "" }, digits),
    };

    let scale = fraction.len() as i64 - i64::from(exponent);
    let magnitude = digits.len() as i64 - 1 - scale;
    let pointed = |at: usize| {
        format!("{sign}{}.{}", &digits[..at], &digits[at..])
            .trim_end_matches('.')
            .to_owned()
    };
    // `BigDecimal` prints an exponent only for a negative scale, or for a magnitude below -6.
    match (scale, magnitude) {
        (0.., 0..) => pointed(magnitude as usize + 1),
        (0.., -6..) => format!("{sign}0.{}{digits}", "0".repeat((-magnitude - 1) as usize)),
        _ => format!("{}E{magnitude:+}", pointed(1)),
    }
}
