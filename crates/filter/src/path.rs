//! The name of a field: a part of a record, and the way into its JSON.

use std::fmt;

use crate::Json;
use crate::token::is_plain_name;

/// A field such as `customer.country`, `items[0]`, `@key.id` or `@header.trace-id`. It is displayed in a form
/// that can be parsed again.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Path {
    pub(crate) part: Part,
    pub(crate) steps: Vec<Step>,
}

/// The part of a record in which a [`Path`] begins.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Part {
    /// The value.
    Value,
    /// The key.
    Key,
    /// All headers of this name.
    Header(String),
    /// The partition's number.
    Partition,
    /// The offset.
    Offset,
    /// The timestamp, in milliseconds since 1970.
    Timestamp,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Step {
    Member(String),
    Item(usize),
}

impl Path {
    /// Returns the path of a member of the value.
    pub fn of_member(name: &str) -> Self {
        Self {
            part: Part::Value,
            steps: vec![Step::Member(name.to_owned())],
        }
    }

    /// Returns the path `@value`.
    pub fn whole_value() -> Self {
        Self {
            part: Part::Value,
            steps: Vec::new(),
        }
    }

    /// Returns the path of a member of this field.
    pub(crate) fn with_member(&self, name: &str) -> Self {
        let mut path = self.clone();
        path.steps.push(Step::Member(name.to_owned()));
        path
    }

    /// Returns the part of the record.
    pub fn part(&self) -> &Part {
        &self.part
    }

    /// Returns the names of the members on the way.
    pub fn names(&self) -> impl Iterator<Item = &str> {
        self.steps.iter().filter_map(|step| {
            if let Step::Member(name) = step {
                Some(&**name)
            } else {
                None
            }
        })
    }
}

/// Collects the values at the end of the steps. A name that meets a list is looked for in each item.
pub(crate) fn follow<'j, 't>(json: &'j Json<'t>, steps: &[Step], found: &mut Vec<&'j Json<'t>>) {
    match (json, steps) {
        (_, []) => found.push(json),
        (Json::Object(members), [Step::Member(wanted), rest @ ..]) => {
            for (name, member) in members {
                if name == wanted {
                    follow(member, rest, found);
                }
            }
        }
        (Json::List(items), [Step::Item(index), rest @ ..]) => {
            if let Some(item) = items.get(*index) {
                follow(item, rest, found);
            }
        }
        (Json::List(items), _) => {
            for item in items {
                follow(item, steps, found);
            }
        }
        _ => {}
    }
}

impl fmt::Display for Path {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // A keyword, or a name with unusual characters, goes in backticks. A backtick in it is written twice.
        let quoted = |name: &str| {
            if is_plain_name(name) {
                name.to_owned()
            } else {
                format!("`{}`", name.replace('`', "``"))
            }
        };

        let start = match (&self.part, self.steps.first()) {
            // A member of the value needs no `@value.` before it.
            (Part::Value, Some(Step::Member(_))) => String::new(),
            (Part::Value, _) => "@value".to_owned(),
            (Part::Key, _) => "@key".to_owned(),
            // The parser joins the pieces of a header's name with dots, so each is quoted on its own.
            (Part::Header(name), _) => {
                format!(
                    "@header.{}",
                    Vec::from_iter(name.split('.').map(quoted)).join(".")
                )
            }
            (Part::Partition, _) => "@partition".to_owned(),
            (Part::Offset, _) => "@offset".to_owned(),
            (Part::Timestamp, _) => "@timestamp".to_owned(),
        };
        f.write_str(&start)?;

        for (index, step) in self.steps.iter().enumerate() {
            match step {
                Step::Member(name) if index == 0 && start.is_empty() => {
                    f.write_str(&quoted(name))?
                }
                Step::Member(name) => write!(f, ".{}", quoted(name))?,
                Step::Item(item) => write!(f, "[{item}]")?,
            }
        }
        Ok(())
    }
}
