//! Compares an answer with the recorded one, and learns the broker's own values from it.
//!
//! A text that begins with `$` stands for a value: `$any` and `$text` for any but null, others for
//! the one that they were first seen as. Arrays are sets, except those of [`ORDERED`].

use std::collections::BTreeMap;

use serde_json::Value;

/// Values by the name without its `$`.
pub(crate) type Bindings = BTreeMap<String, Value>;

const ORDERED: [&str; 4] = ["Records", "Values", "Keys", "Headers"];

/// One comparison that is still to be made.
struct Goal<'a> {
    expected: &'a Value,
    actual: &'a Value,
    is_ordered: bool,
}

/// What the names stand for if the answer is the expected one.
pub(crate) fn unify(expected: &Value, actual: &Value, bindings: &Bindings) -> Option<Bindings> {
    solve(
        vec![Goal {
            expected,
            actual,
            is_ordered: false,
        }],
        bindings.clone(),
    )
}

fn solve(mut goals: Vec<Goal<'_>>, mut bindings: Bindings) -> Option<Bindings> {
    while let Some(Goal {
        expected,
        actual,
        is_ordered,
    }) = goals.pop()
    {
        match (expected, actual) {
            (Value::String(text), _) if text.starts_with('$') => {
                if !bind(&text[1..], actual, &mut bindings) {
                    return None;
                }
            }
            (Value::Object(expected), Value::Object(actual)) => {
                if !expected.keys().eq(actual.keys()) {
                    return None;
                }
                goals.extend(expected.iter().zip(actual.values()).map(
                    |((name, expected), actual)| Goal {
                        expected,
                        actual,
                        is_ordered: ORDERED.contains(&name.as_str()),
                    },
                ));
            }
            (Value::Array(expected), Value::Array(actual)) if expected.len() != actual.len() => {
                return None;
            }
            (Value::Array(expected), Value::Array(actual)) if is_ordered => {
                let pairs = expected.iter().zip(actual);
                goals.extend(pairs.map(|(expected, actual)| Goal {
                    expected,
                    actual,
                    is_ordered,
                }));
            }
            (Value::Array(expected), Value::Array(actual)) => {
                return solve_set(
                    &expected.iter().collect::<Vec<_>>(),
                    &actual.iter().collect::<Vec<_>>(),
                    goals,
                    bindings,
                );
            }
            _ if expected == actual => {}
            _ => return None,
        }
    }
    Some(bindings)
}

/// Finds an order in which the elements correspond and all other goals hold.
fn solve_set(
    expected: &[&Value],
    actual: &[&Value],
    goals: Vec<Goal<'_>>,
    bindings: Bindings,
) -> Option<Bindings> {
    let Some((first, others)) = expected.split_first() else {
        return solve(goals, bindings);
    };
    (0..actual.len()).find_map(|index| {
        let bindings = unify(first, actual[index], &bindings)?;
        let mut rest = actual.to_vec();
        rest.remove(index);
        let goals = goals.iter().map(|goal| Goal { ..*goal }).collect();
        solve_set(others, &rest, goals, bindings)
    })
}

fn bind(name: &str, actual: &Value, bindings: &mut Bindings) -> bool {
    match name {
        "any" => !actual.is_null(),
        "text" => actual.is_string(),
        _ => {
            bindings
                .entry(name.to_owned())
                .or_insert_with(|| actual.clone())
                == actual
        }
    }
}

/// The request with the broker's values in place of their names.
pub(crate) fn fill(value: &Value, bindings: &Bindings) -> Value {
    replace(value, &|name| {
        bindings
            .get(name)
            .unwrap_or_else(|| panic!("${name} is not known yet"))
            .clone()
    })
}

/// The same where names may be unknown yet: they stay.
pub(crate) fn fill_known(value: &Value, bindings: &Bindings) -> Value {
    replace(value, &|name| {
        bindings
            .get(name)
            .cloned()
            .unwrap_or_else(|| Value::String(format!("${name}")))
    })
}

fn replace(value: &Value, named: &dyn Fn(&str) -> Value) -> Value {
    match value {
        Value::String(text) if text.starts_with('$') => named(&text[1..]),
        Value::Array(items) => items.iter().map(|item| replace(item, named)).collect(),
        Value::Object(fields) => {
            let fields = fields
                .iter()
                .map(|(name, value)| (name.clone(), replace(value, named)));
            Value::Object(fields.collect())
        }
        _ => value.clone(),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn sets_are_matched_by_what_their_elements_say() {
        let expected = json!([{"id": "$a", "leads": true}, {"id": "$b", "leads": false}]);
        let actual = json!([{"id": 7, "leads": false}, {"id": 8, "leads": true}]);
        let bindings = unify(&expected, &actual, &Bindings::new()).unwrap();
        assert_eq!(
            bindings,
            Bindings::from([("a".into(), json!(8)), ("b".into(), json!(7))])
        );
        assert_eq!(unify(&json!("$a"), &json!(7), &bindings), None);
        assert_eq!(fill(&json!(["$a", 1]), &bindings), json!([8, 1]));
    }

    #[test]
    fn records_keep_their_order() {
        let answer = |values: [i32; 2]| json!({"Values": values});
        assert!(unify(&answer([1, 2]), &answer([1, 2]), &Bindings::new()).is_some());
        assert!(unify(&answer([1, 2]), &answer([2, 1]), &Bindings::new()).is_none());
        assert!(unify(&json!([1, 2]), &json!([2, 1]), &Bindings::new()).is_some());
        assert!(unify(&json!([1, 1]), &json!([2, 1]), &Bindings::new()).is_none());
    }
}
