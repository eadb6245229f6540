//! Checks a value against a JSON Schema before it is serialized.
//!
//! `format` and patterns that cannot be compiled are not checked. The keywords of `annotations.rs` are
//! checked last, so that this walk's bounds apply first.

use std::collections::HashSet;

use klamm_text::pattern::MatchError;
use serde_json::{Map, Value};

use super::{
    Array, Combinator, Graph, Id, JsonSchema, Node, Object, Others, ROOT, Shape, is_multiple,
};
use crate::limits::Budget;

impl JsonSchema {
    /// Fails with the reason if the value does not match.
    pub fn check(&self, value: &Value) -> Result<(), String> {
        let mut matcher = Matcher {
            graph: self.graph.as_ref()?,
            budget: Budget::default(),
            given_up: None,
        };
        let result = matcher.any(ROOT, value);
        if let Some(error) = matcher.given_up {
            return Err(error.to_string());
        }

        ensure(
            !matcher.budget.is_spent(),
            "the value is too large or nested too deeply",
        )
        .and(result)?;

        match &self.annotations {
            Some(annotations) => annotations.check(&self.document, value),
            None => Ok(()),
        }
    }
}

struct Matcher<'a> {
    graph: &'a Graph,
    budget: Budget,
    /// Kept apart from the result, since `not` and `oneOf` would take it for a value that does not match.
    given_up: Option<MatchError>,
}

impl Matcher<'_> {
    fn give_up(&mut self, error: MatchError) -> String {
        self.budget.exhaust();
        self.given_up.insert(error).to_string()
    }

    fn any(&mut self, id: Id, value: &Value) -> Result<(), String> {
        ensure(self.budget.enter(), "")?;
        let result = self.node(&self.graph.nodes[id], value);
        self.budget.leave();
        result
    }

    fn optional(&mut self, id: Option<Id>, value: &Value) -> Result<(), String> {
        match id {
            Some(id) => self.any(id, value),
            None => Ok(()),
        }
    }

    fn node(&mut self, node: &Node, value: &Value) -> Result<(), String> {
        match (&node.shape, value) {
            // `then` and `else` have no effect without `if`.
            (Shape::Anything | Shape::Conditional([None, ..]), _) => Ok(()),
            (Shape::Nothing, _) => Err("the schema does not allow it".to_owned()),
            (Shape::Ref(id), _) => self.any(*id, value),
            (Shape::Null, _) => ensure(value.is_null(), "expected null"),
            (Shape::Boolean, _) => ensure(value.is_boolean(), "expected a boolean"),
            (Shape::Const(only), _) => {
                ensure(is_same(only, value), "it does not equal the const value")
            }
            (Shape::Enum(all), _) => ensure(
                all.iter().any(|one| is_same(one, value)),
                "it is not one of the enum values",
            ),
            (Shape::Not(id), _) => ensure(
                self.any(*id, value).is_err(),
                "it matches the schema under `not`",
            ),
            (Shape::Combined(Combinator::All, parts), _) => {
                parts.iter().try_for_each(|id| self.any(*id, value))
            }
            (Shape::Combined(by, parts), _) => {
                match parts
                    .iter()
                    .filter(|id| self.any(**id, value).is_ok())
                    .count()
                {
                    0 => Err("it matches none of the alternatives".to_owned()),
                    count => ensure(
                        count == 1 || *by == Combinator::Any,
                        "it matches several schemas of oneOf",
                    ),
                }
            }
            (Shape::Conditional([Some(condition), then, otherwise]), _) => {
                let chosen = if self.any(*condition, value).is_ok() {
                    then
                } else {
                    otherwise
                };
                self.optional(*chosen, value)
            }
            (Shape::Text(pattern), Value::String(text)) => {
                let matches = pattern
                    .as_ref()
                    .map_or(Ok(None), |pattern| pattern.matches(text));
                let matches = matches.map_err(|error| self.give_up(error))?;
                // `None` means that there is no pattern, or that it cannot be compiled.
                ensure(matches != Some(false), "it does not match the pattern")?;
                within_bounds(node, text.chars().count() as f64, &[])
            }
            (
                Shape::Number {
                    is_integer,
                    exclusive,
                },
                Value::Number(number),
            ) => {
                let number = number.as_f64().unwrap_or_default();
                ensure(!is_integer || number.fract() == 0.0, "expected an integer")?;
                within_bounds(node, number, exclusive)
            }
            (Shape::Object(object), Value::Object(members)) => {
                within_bounds(node, members.len() as f64, &[])?;
                self.object(object, members, value)
            }
            (Shape::Array(array), Value::Array(items)) => self.array(node, array, items),
            // The value has another type. It passes if only a keyword such as `minLength` implies the shape, and not
            // `type`.
            (Shape::Text(_), _) => ensure(!node.is_typed, "expected a string"),
            (Shape::Number { .. }, _) => ensure(!node.is_typed, "expected a number"),
            (Shape::Object(_), _) => ensure(!node.is_typed, "expected an object"),
            (Shape::Array(_), _) => ensure(!node.is_typed, "expected an array"),
        }
    }

    fn object(
        &mut self,
        object: &Object,
        members: &Map<String, Value>,
        whole: &Value,
    ) -> Result<(), String> {
        let dependent = members
            .keys()
            .filter_map(|name| object.dependent_names.get(name))
            .flatten();
        if let Some(name) = object
            .required
            .iter()
            .chain(dependent)
            .find(|name| !members.contains_key(*name))
        {
            return Err(format!("the property {name} is missing"));
        }

        for (name, member) in members {
            self.optional(object.dependent_schemas.get(name).copied(), whole)?;
            // A member must match its schemas in `patternProperties` and `properties`, or else `additionalProperties`.
            // Its name must match `propertyNames`.
            let mut listed = object
                .patterns_of(name)
                .map_err(|error| self.give_up(error))?;
            listed.extend(object.properties.get(name));
            let named = self.optional(object.names, &name.as_str().into());
            named
                .and(self.member(&listed, object.others, member))
                .map_err(|error| format!("{name}: {error}"))?;
        }
        Ok(())
    }

    fn array(&mut self, node: &Node, array: &Array, items: &[Value]) -> Result<(), String> {
        within_bounds(node, items.len() as f64, &[])?;

        // `additionalItems` applies only after a list of schemas for the first items.
        let others = if array.tuple.is_empty() {
            Others::Open
        } else {
            array.others
        };
        for (index, item) in items.iter().enumerate() {
            let listed = array.tuple.get(index).copied().or(array.items);
            self.member(listed.as_slice(), others, item)
                .map_err(|error| format!("item {index}: {error}"))?;
        }

        if let Some(id) = array.contains {
            let count = items
                .iter()
                .filter(|item| self.any(id, item).is_ok())
                .count() as f64;
            let bound = |keyword, default| node.bounds.get(keyword).copied().unwrap_or(default);
            let allowed = bound("minContains", 1.0)..=bound("maxContains", f64::MAX);
            ensure(
                allowed.contains(&count),
                "too few or too many array items match the schema under `contains`",
            )?;
        }

        ensure(
            !array.is_unique || HashSet::<_>::from_iter(items).len() == items.len(),
            "an item occurs twice",
        )
    }

    fn member(&mut self, listed: &[Id], others: Others, value: &Value) -> Result<(), String> {
        match (listed, others) {
            ([], Others::Matching(id)) => self.any(id, value),
            ([], Others::Closed) => Err("the schema does not allow it".to_owned()),
            _ => listed.iter().try_for_each(|id| self.any(*id, value)),
        }
    }
}

/// `measure` is the number itself, or the length of a string, array or object.
fn within_bounds(node: &Node, measure: f64, exclusive: &[&str]) -> Result<(), String> {
    for (&keyword, &bound) in &node.bounds {
        let holds = match keyword {
            "minContains" | "maxContains" => true,
            "multipleOf" => is_multiple(measure, bound),
            "exclusiveMaximum" => measure < bound,
            "exclusiveMinimum" => measure > bound,
            _ if measure == bound => !exclusive.contains(&keyword),
            _ => (measure < bound) == keyword.starts_with("max"),
        };
        if !holds {
            return Err(format!("{measure} violates {keyword} {bound}"));
        }
    }
    Ok(())
}

fn is_same(one: &Value, other: &Value) -> bool {
    match (one, other) {
        (Value::Array(one), Value::Array(other)) => {
            one.len() == other.len()
                && one
                    .iter()
                    .zip(other)
                    .all(|(one, other)| is_same(one, other))
        }
        (Value::Object(one), Value::Object(other)) => {
            one.len() == other.len()
                && one.iter().all(|(name, member)| {
                    other.get(name).is_some_and(|other| is_same(member, other))
                })
        }
        _ => one == other || ((one.is_f64() || other.is_f64()) && one.as_f64() == other.as_f64()),
    }
}

fn ensure(holds: bool, otherwise: &str) -> Result<(), String> {
    if holds {
        Ok(())
    } else {
        Err(otherwise.to_owned())
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn patterns_are_in_the_dialect_of_java() {
        let check = |schema: Value, text: &str| {
            JsonSchema::parse(&schema.to_string(), &[])
                .unwrap()
                .check(&text.into())
        };
        let name = json!({ "pattern": r"^(?!admin)[\w-.]+$" });
        assert_eq!(check(name.clone(), "a-b.c"), Ok(()));
        assert!(check(name.clone(), "admin").is_err() && check(name, "é").is_err());
        let negated = json!({ "not": { "pattern": r"(a|aa)+\1(?=c)b" } });
        assert!(
            check(negated, &"a".repeat(60))
                .unwrap_err()
                .contains("was aborted")
        );
    }
}
