//! Change events in Debezium's form, which Klamm's capture writes too: the operation, and the row's
//! columns with those that changed.

use std::borrow::Cow;
use std::collections::HashMap;

use klamm_filter::Json;

use crate::MASKED;
use crate::json::member;

/// Stands for a large value that the database did not log, because it did not change.
const UNAVAILABLE: &str = "__debezium_unavailable_value";

/// What happened to one row.
#[derive(Debug, PartialEq)]
pub struct Change<'j> {
    /// The operation.
    pub operation: Operation,
    /// The row after the operation, or before a delete.
    pub columns: Vec<Column<'j>>,
}

/// The operation of a change event.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Operation {
    /// A snapshot has read the row.
    Read,
    /// The row is new.
    Insert,
    /// The row has changed.
    Update,
    /// The row is gone.
    Delete,
    /// All rows are gone.
    Truncate,
    /// The event's `op` is masked.
    Masked,
}

/// A column of a changed row.
#[derive(Debug, PartialEq)]
pub struct Column<'j> {
    /// Its name.
    pub name: Cow<'j, str>,
    /// Its value.
    pub value: Json<'j>,
    /// The value before an update, if the event has one and it differs.
    pub old: Option<Json<'j>>,
}

impl<'j> Change<'j> {
    /// `None` if a decoded value is not a change event.
    pub fn of(value: &'j Json<'_>) -> Option<Self> {
        member(value, "source")?;
        let operation = Operation::named(&member(value, "op")?.text())?;
        let before = member(value, "before");
        let after = member(value, "after");
        if before.is_none() && after.is_none() {
            return None;
        }

        let before = before.and_then(row).unwrap_or_default();
        let (row, old_row) = match after {
            None | Some(Json::Null) => (before, Vec::new()),
            Some(after) => (row(after).unwrap_or_default(), before),
        };
        let mut old_row: HashMap<_, _> = old_row.into_iter().collect();
        let columns = row.into_iter().map(|(name, value)| {
            let is_known = value.text() != UNAVAILABLE;
            let old = old_row
                .remove(&name)
                .filter(|old| *old != value && is_known);
            Column { name, value, old }
        });

        Some(Self {
            operation,
            columns: columns.collect(),
        })
    }
}

impl Operation {
    /// Returns the word for people.
    pub fn name(self) -> &'static str {
        match self {
            Self::Read => "snapshot",
            Self::Insert => "insert",
            Self::Update => "update",
            Self::Delete => "delete",
            Self::Truncate => "truncate",
            Self::Masked => MASKED,
        }
    }

    fn named(op: &str) -> Option<Self> {
        Some(match op {
            "r" => Self::Read,
            "c" => Self::Insert,
            "u" => Self::Update,
            "d" => Self::Delete,
            "t" => Self::Truncate,
            MASKED => Self::Masked,
            _ => return None,
        })
    }
}

/// Returns the columns of `before` or `after`. MongoDB's events have the document as a string.
fn row<'j>(json: &'j Json<'_>) -> Option<Vec<(Cow<'j, str>, Json<'j>)>> {
    match json {
        Json::Object(members) => Some(members.clone()),
        Json::Text(text) => match Json::parse(text)? {
            Json::Object(members) => Some(members),
            _ => None,
        },
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the operation, and each column as `name=value` or `name=old>value`.
    fn told(members: &str) -> Option<String> {
        let text = format!(r#"{{"source":{{}},{members}}}"#);
        let json = Json::parse(&text).unwrap();
        let change = Change::of(&json)?;
        let columns = change.columns.iter().map(|column| match &column.old {
            Some(old) => format!(" {}={old}>{}", column.name, column.value),
            None => format!(" {}={}", column.name, column.value),
        });
        Some(change.operation.name().to_owned() + &String::from_iter(columns))
    }

    #[test]
    fn an_event_names_its_operation_and_what_changed() {
        let table = [
            (r#""op":"c","before":null,"after":{"id":1}"#, "insert id=1"),
            (r#""op":"d","before":{"id":1},"after":null"#, "delete id=1"),
            (r#""op":"t","before":null,"after":null"#, "truncate"),
            (r#""op":"u","before":null,"after":{"id":1}"#, "update id=1"),
            (
                r#""op":"u","before":{"id":1,"n":null},"after":{"id":1,"n":2,"new":3}"#,
                "update id=1 n=null>2 new=3",
            ),
            (
                r#""op":"u","before":{"t":"x"},"after":{"t":"__debezium_unavailable_value"}"#,
                r#"update t="__debezium_unavailable_value""#,
            ),
            (r#""op":"r","after":"{\"_id\": 7}""#, "snapshot _id=7"),
        ];
        for (members, expected) in table {
            assert_eq!(told(members).unwrap(), expected);
        }

        assert_eq!(told(r#""op":"add","after":{}"#), None);
        assert_eq!(told(r#""op":"c","id":1"#), None);
    }
}
