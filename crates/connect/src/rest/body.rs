//! Reads JSON bodies with Jackson's leniency and its messages, which Kafka Connect returns with status 500.
//!
//! Numbers and booleans count as text, and anything after the first value is ignored.

use std::fmt;

use serde::de::{Deserialize, Deserializer, MapAccess, Visitor};
use serde_json::value::RawValue;

use crate::herder::Refusal;
use crate::limits::{ITEMS_MAX, SETTINGS_MAX};
use crate::validation::SubmittedSettings;

pub(super) const ENTITIES: &str = "org.apache.kafka.connect.runtime.rest.entities";

/// A value within a body.
pub(super) struct Node<'a> {
    body: &'a str,
    /// The value's text. For the whole body it is not known to be well-formed yet.
    pub(super) raw: &'a str,
    /// The members that lead here.
    chain: Vec<String>,
}

impl<'a> Node<'a> {
    pub(super) fn root(body: &'a [u8]) -> Result<Self, Refusal> {
        let body = str::from_utf8(body)
            .map_err(|error| Refusal::new(500, format!("Invalid UTF-8 in the body: {error}")))?;
        Ok(Self {
            body,
            raw: body.trim_start_matches('\u{feff}').trim_ascii_start(),
            chain: Vec::new(),
        })
    }

    pub(super) fn is_null(&self) -> bool {
        matches!(self.raw.trim_ascii(), "" | "null")
    }

    pub(super) fn text(&self) -> Result<Option<String>, Refusal> {
        match self.raw.as_bytes().first() {
            Some(b'"') => self.parse(),
            Some(b'{' | b'[') => Err(self.mismatch("java.lang.String")),
            _ => Ok((!self.is_null()).then(|| self.raw.to_owned())),
        }
    }

    /// Reads settings. `variable` is Kafka's name for them, which its message for a null shows.
    pub(super) fn settings(&self, variable: &str) -> Result<SubmittedSettings, Refusal> {
        if self.is_null() {
            return Err(null_pointer("java.util.Map.get(Object)", variable));
        }
        let members = self.members("java.util.LinkedHashMap<java.lang.String,java.lang.String>")?;
        members
            .into_iter()
            .map(|(name, node)| Ok((name, node.text()?)))
            .collect()
    }

    /// Reads an object with these members and no others. A missing one is null.
    pub(super) fn entity<const N: usize>(
        &self,
        class: &str,
        names: [&str; N],
    ) -> Result<[Self; N], Refusal> {
        let class = format!("{ENTITIES}.{class}");
        let mut found = names.map(|name| self.member(&class, name, &self.raw[..0]));
        for (name, node) in self.members(&class)? {
            let Some(index) = names.iter().position(|known| *known == name) else {
                let count = if N == 1 {
                    "one known property".to_owned()
                } else {
                    format!("{N} known properties")
                };
                let known = format!("{count}: \"{}\"", names.join("\", \""));
                let problem = format!(
                    "Unrecognized field \"{name}\" (class {class}), not marked as ignorable ({known})"
                );
                return Err(node.refuse_at(self.start() + self.raw.len(), &problem));
            };
            found[index] = node;
        }
        Ok(found)
    }

    pub(super) fn items(&self, class: &str) -> Result<Vec<Self>, Refusal> {
        if !self.is_null() && !self.raw.starts_with('[') {
            return Err(self.mismatch(&format!("java.util.ArrayList<{class}>")));
        }

        let items: Vec<&RawValue> = if self.is_null() {
            Vec::new()
        } else {
            self.parse()?
        };
        if items.len() > ITEMS_MAX {
            return Err(self.refuse(&format!("More than {ITEMS_MAX} items")));
        }
        Ok(items
            .iter()
            .enumerate()
            .map(|(index, item)| self.child(format!("java.util.ArrayList[{index}]"), item.get()))
            .collect())
    }

    pub(super) fn members(&self, class: &str) -> Result<Vec<(String, Self)>, Refusal> {
        let plain = class.split('<').next().unwrap_or(class);
        if !self.raw.starts_with('{') {
            return Err(self.no_object(class, plain)?);
        }

        let mut members = Members::default();
        match (
            serde_json::Deserializer::from_str(self.raw).deserialize_map(&mut members),
            members.open,
        ) {
            (Err(error), Some(name)) => Err(self.member(plain, &name, self.raw).malformed(&error)),
            (Err(error), None) => Err(self.malformed(&error)),
            (Ok(()), _) if members.read.len() > SETTINGS_MAX => {
                Err(self.refuse(&format!("More than {SETTINGS_MAX} members")))
            }
            (Ok(()), _) => Ok(members
                .read
                .iter()
                .map(|(name, raw)| (name.clone(), self.member(plain, name, raw)))
                .collect()),
        }
    }

    pub(super) fn parse<T: Deserialize<'a>>(&self) -> Result<T, Refusal> {
        T::deserialize(&mut serde_json::Deserializer::from_str(self.raw))
            .map_err(|error| self.malformed(&error))
    }

    pub(super) fn refuse(&self, problem: &str) -> Refusal {
        self.refuse_at(self.start(), problem)
    }

    fn member(&self, class: &str, name: &str, raw: &'a str) -> Self {
        self.child(format!("{class}[\"{name}\"]"), raw)
    }

    fn child(&self, link: String, raw: &'a str) -> Self {
        Self {
            body: self.body,
            raw,
            chain: [&self.chain[..], &[link]].concat(),
        }
    }

    fn start(&self) -> usize {
        self.raw.as_ptr().addr() - self.body.as_ptr().addr()
    }

    fn no_object(&self, class: &str, plain: &str) -> Result<Refusal, Refusal> {
        let (argument, value) = match self.parse()? {
            serde_json::Value::String(text) => ("String", format!("String value ('{text}')")),
            serde_json::Value::Number(number) if class == plain => {
                ("int/Int", format!("Number value ({number})"))
            }
            _ => return Ok(self.mismatch(class)),
        };
        Ok(self.refuse(&format!(
            "Cannot construct instance of `{plain}` (although at least one Creator exists): no {argument}-argument \
             constructor/factory method to deserialize from {value}"
        )))
    }

    fn mismatch(&self, class: &str) -> Refusal {
        let (kind, token) = match self.raw.as_bytes().first() {
            Some(b'{') => ("Object", "START_OBJECT"),
            Some(b'[') => ("Array", "START_ARRAY"),
            Some(b'"') => ("String", "VALUE_STRING"),
            Some(b't') => ("Boolean", "VALUE_TRUE"),
            Some(b'f') => ("Boolean", "VALUE_FALSE"),
            Some(b'n') => ("Null", "VALUE_NULL"),
            _ if self.raw.contains('.') => ("Floating-point", "VALUE_NUMBER_FLOAT"),
            _ => ("Integer", "VALUE_NUMBER_INT"),
        };
        self.refuse(&format!(
            "Cannot deserialize value of type `{class}` from {kind} value (token `JsonToken.{token}`)"
        ))
    }

    /// Rewords a syntax error in this node's text as Jackson would report it.
    fn malformed(&self, error: &serde_json::Error) -> Refusal {
        if error.is_eof() {
            let problem = "Unexpected end-of-input: expected close marker for Object";
            return self.refuse_at(
                self.body.len(),
                &format!("{problem} (start marker at {})", self.place(self.start())),
            );
        }

        // The error's line and column count from 1, and from this node's start. The column is in bytes, so it may
        // point into a character.
        let line_start: usize = self
            .raw
            .split_inclusive('\n')
            .take(error.line().saturating_sub(1))
            .map(str::len)
            .sum();
        let at = self
            .body
            .floor_char_boundary(self.start() + line_start + error.column().saturating_sub(1));
        let character = self.body[at..].chars().next().unwrap_or(' ');
        let shown = format!("'{character}' (code {})", u32::from(character));

        // `serde_json` tells the kind of a syntax error only in its text, before the position.
        let text = error.to_string();
        let expectation = match text.split(" at line ").next().unwrap_or_default() {
            "invalid escape" => {
                return self.refuse_at(at, &format!("Unrecognized character escape {shown}"));
            }
            "expected `,` or `}`" => "was expecting comma to separate Object entries",
            "expected `,` or `]`" => "was expecting comma to separate Array entries",
            "expected `:`" => "was expecting a colon to separate field name and value",
            "key must be a string" | "trailing comma" => {
                "was expecting double-quote to start field name"
            }
            other => other,
        };
        self.refuse_at(
            at,
            &format!("Unexpected character ({shown}): {expectation}"),
        )
    }

    fn refuse_at(&self, at: usize, problem: &str) -> Refusal {
        let chain = (!self.chain.is_empty())
            .then(|| format!(" (through reference chain: {})", self.chain.join("->")));
        Refusal::new(
            500,
            format!(
                "{problem}\n at {}{}",
                self.place(at),
                chain.unwrap_or_default()
            ),
        )
    }

    fn place(&self, at: usize) -> String {
        let (line, before) = (1..)
            .zip(self.body[..at].split('\n'))
            .last()
            .unwrap_or((1, ""));
        let source = "REDACTED (`StreamReadFeature.INCLUDE_SOURCE_IN_LOCATION` disabled)";
        format!(
            "[Source: {source}; line: {line}, column: {}]",
            before.len() + 1
        )
    }
}

pub(super) fn null_pointer(method: &str, variable: &str) -> Refusal {
    Refusal::new(
        500,
        format!("Cannot invoke \"{method}\" because \"{variable}\" is null"),
    )
}

/// An object's members in their order.
#[derive(Default)]
struct Members<'a> {
    read: Vec<(String, &'a str)>,
    /// The member whose value is malformed.
    open: Option<String>,
}

impl<'a> Visitor<'a> for &mut Members<'a> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<A: MapAccess<'a>>(self, mut map: A) -> Result<(), A::Error> {
        while let Some(name) = map.next_key::<String>()? {
            let value: &RawValue = match map.next_value() {
                Ok(value) => value,
                Err(error) => {
                    self.open = Some(name);
                    return Err(error);
                }
            };
            self.read.push((name, value.get()));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn a_body_is_read_or_refused_with_a_place(body in r#"(\{"a":)?([\[\]{}:,"\\\né1 ]|"a"|true){1,12}"#) {
            let node = Node::root(body.as_bytes()).unwrap();
            if let Err(Refusal::Status(_, message)) = node.settings("x") {
                prop_assert!(node.is_null() || message.contains("column: "), "{message}");
            }
        }
    }
}
