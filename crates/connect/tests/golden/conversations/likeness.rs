//! Compares JSON with a recording that holds marks.

use serde_json::Value;

/// Marks that stand for any text.
const WILDCARDS: [&str; 8] = [
    "<commit>", "<uuid>", "<doc>", "<hash>", "<key>", "<ms>", "<gen>", "<any>",
];

/// Fails with the first difference. Only `configs` and `headers` are ordered; other lists come from Java's
/// hash maps.
pub(super) fn alike(recorded: &Value, actual: &Value) -> Result<(), String> {
    if let Some(plain) = super::differences::without_skips(actual) {
        return alike(recorded, &plain);
    }
    match (recorded, actual) {
        (Value::String(mark), Value::Number(_)) if WILDCARDS.contains(&&**mark) => Ok(()),
        (Value::String(recorded), Value::String(actual)) if matches(recorded, actual) => Ok(()),
        (Value::Object(left), Value::Object(right)) if left.len() == right.len() => {
            within(recorded, actual)
        }
        (Value::Array(left), Value::Array(right)) if left.len() == right.len() => {
            among(left, right, alike)
        }
        _ if recorded == actual => Ok(()),
        _ => Err(format!(
            "\n   recorded {:.900}\n   got      {:.900}",
            recorded.to_string(),
            actual.to_string()
        )),
    }
}

/// Compares only the members that the recording has.
pub(super) fn within(recorded: &Value, actual: &Value) -> Result<(), String> {
    recorded
        .as_object()
        .unwrap()
        .iter()
        .try_for_each(|(name, member)| {
            let compared = match (name.as_str(), member, actual.get(name)) {
                ("configs" | "headers", Value::Array(left), Some(Value::Array(right)))
                    if left.len() == right.len() =>
                {
                    left.iter()
                        .zip(right)
                        .try_for_each(|(left, right)| alike(left, right))
                }
                (_, _, Some(other)) => alike(member, other),
                (_, _, None) => Err(" is missing".to_owned()),
            };
            compared.map_err(|difference| format!(".{name}{difference}"))
        })
}

/// Checks that each recorded item has an actual one of its own.
pub(super) fn among(
    recorded: &[Value],
    actual: &[Value],
    compare: fn(&Value, &Value) -> Result<(), String>,
) -> Result<(), String> {
    let mut rest: Vec<_> = actual.iter().collect();
    let mut missing = None;
    for item in recorded {
        match rest.iter().position(|other| compare(item, other).is_ok()) {
            Some(index) => _ = rest.remove(index),
            None => missing = missing.or(Some(item)),
        }
    }
    missing.map_or(Ok(()), |item| {
        rest.first()
            .map_or(Err(format!(" lacks {item}")), |other| compare(item, other))
    })
}

fn matches(recorded: &str, actual: &str) -> bool {
    let pattern = super::differences::of_text(recorded);
    let pattern = WILDCARDS
        .iter()
        .fold(pattern, |pattern, mark| pattern.replace(mark, "<any>"));
    let parts: Vec<_> = pattern.split("<any>").collect();
    let [first, middle @ .., last] = &parts[..] else {
        return pattern == actual;
    };
    let rest = actual
        .strip_prefix(first)
        .and_then(|rest| rest.strip_suffix(last));
    rest.and_then(|rest| {
        middle
            .iter()
            .try_fold(rest, |rest, part| Some(rest.split_once(part)?.1))
    })
    .is_some()
}
