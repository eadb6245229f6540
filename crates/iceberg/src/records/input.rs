//! One view of the sources of a row: Connect's values, parsed JSON, and a record's own facts.

use klamm_columns::change::{Typed, UNAVAILABLE};
use klamm_columns::logical::is_placeholder;
use klamm_connect_api::Header;
use klamm_connect_api::data::{Decimal, Schema, Value, json};
use klamm_formats::json::{Kind, Node};

#[derive(Clone, Copy)]
pub(super) enum Input<'r> {
    Typed(Typed<'r>),
    Json(Node<'r>),
    Plain(Scalar<'r>),
    Headers(&'r [Header]),
    Header(&'r Header),
}

/// A value without its logical type.
#[derive(Clone, Copy)]
pub(super) enum Scalar<'r> {
    Null,
    Boolean(bool),
    Integer(i64),
    Float(f64),
    /// A number of JSON.
    Digits(&'r str),
    Decimal(&'r Decimal),
    Text(&'r str),
    Bytes(&'r [u8]),
    /// A moment in milliseconds.
    Millis(i64),
    /// Any other value.
    Other,
}

impl<'r> Input<'r> {
    pub(super) const NULL: Self = Self::Plain(Scalar::Null);

    #[inline]
    pub(super) fn scalar(self) -> Scalar<'r> {
        match self {
            Self::Json(node) => match node.kind() {
                Kind::Null => Scalar::Null,
                Kind::True | Kind::False => Scalar::Boolean(node.kind() == Kind::True),
                Kind::Number => Scalar::Digits(node.text()),
                Kind::String => Scalar::Text(node.text()),
                Kind::Array | Kind::Object => Scalar::Other,
            },
            Self::Typed(Typed { value, .. }) => match value {
                Value::Null => Scalar::Null,
                Value::Boolean(truth) => Scalar::Boolean(*truth),
                Value::Float32(number) => Scalar::Float((*number).into()),
                Value::Float64(number) => Scalar::Float(*number),
                Value::String(text) => Scalar::Text(text),
                Value::Bytes(bytes) => Scalar::Bytes(bytes),
                Value::Decimal(number) => Scalar::Decimal(number),
                Value::Timestamp(ms) => Scalar::Millis(*ms),
                _ => value.as_i64().map_or(Scalar::Other, Scalar::Integer),
            },
            Self::Plain(scalar) => scalar,
            Self::Headers(_) | Self::Header(_) => Scalar::Other,
        }
    }

    #[inline]
    pub(super) fn is_null(self) -> bool {
        match self {
            Self::Json(node) => node.kind() == Kind::Null,
            Self::Typed(typed) => typed.value.is_null(),
            _ => matches!(self, Self::Plain(Scalar::Null)),
        }
    }

    pub(super) fn schema(self) -> Option<&'r Schema> {
        if let Self::Typed(typed) = self {
            typed.schema
        } else {
            None
        }
    }

    /// Visits the names or keys of a struct, a map or an object with their values. `None` for other values.
    #[inline]
    pub(super) fn members<E>(
        self,
        mut visit: impl FnMut(Self, Self) -> Result<(), E>,
    ) -> Option<Result<(), E>> {
        let name = |name: &'r str| Self::Plain(Scalar::Text(name));
        Some(match self {
            Self::Json(node) if node.kind() == Kind::Object => {
                let mut children = node.children();
                let mut pairs = std::iter::from_fn(|| children.next_member());
                pairs.try_for_each(|(key, value)| visit(name(key.text()), Self::Json(value)))
            }
            Self::Typed(Typed {
                value: Value::Struct(all),
                ..
            }) => all
                .schema()
                .fields()
                .iter()
                .zip(all.values())
                .try_for_each(|(field, value)| {
                    visit(
                        name(&field.name),
                        Self::Typed(Typed {
                            schema: Some(&field.schema),
                            value,
                        }),
                    )
                }),
            Self::Typed(
                typed @ Typed {
                    value: Value::Map(map),
                    schema,
                },
            ) => map.iter().try_for_each(|(key, value)| {
                let key = Typed {
                    schema: schema.and_then(Schema::key_schema),
                    value: key,
                };
                visit(Self::Typed(key), Self::Typed(typed.item(value)))
            }),
            // A header counts as a struct with the fields `key` and `value`.
            Self::Header(header) => visit(name("key"), name(&header.key))
                .and_then(|()| visit(name("value"), Self::Typed(Typed::from(&header.value)))),
            _ => return None,
        })
    }

    /// Visits the items of an array. `None` for other values.
    pub(super) fn items<E>(
        self,
        visit: impl FnMut(Self) -> Result<(), E>,
    ) -> Option<Result<(), E>> {
        Some(match self {
            Self::Json(node) if node.kind() == Kind::Array => {
                node.children().map(Self::Json).try_for_each(visit)
            }
            Self::Typed(
                typed @ Typed {
                    value: Value::Array(items),
                    ..
                },
            ) => items
                .iter()
                .map(|item| Self::Typed(typed.item(item)))
                .try_for_each(visit),
            Self::Headers(headers) => headers.iter().map(Self::Header).try_for_each(visit),
            _ => return None,
        })
    }

    pub(super) fn field(self, name: &str) -> Option<Self> {
        self.members(|key, value| {
            if matches!(key.scalar(), Scalar::Text(text) if text == name) {
                Err(value)
            } else {
                Ok(())
            }
        })?
        .err()
    }

    /// Returns a string as it is, and any other value as JSON.
    pub(super) fn text(self) -> String {
        if let Self::Typed(typed) = self {
            return typed.text();
        }
        let mut text = String::new();
        match self.scalar() {
            Scalar::Text(own) => text.push_str(own),
            _ => self.write_json(&mut text),
        }
        text
    }

    /// Adds the value as JSON. Numbers keep their digits.
    pub(super) fn write_json(self, out: &mut String) {
        let whole = match (self, self.scalar()) {
            (Self::Typed(typed), _) => typed.readable(),
            (_, Scalar::Digits(digits)) => return out.push_str(digits),
            (_, Scalar::Other) => return self.write_nested_json(out),
            (_, Scalar::Null) => Value::Null,
            (_, Scalar::Boolean(truth)) => truth.into(),
            (_, Scalar::Integer(number) | Scalar::Millis(number)) => number.into(),
            (_, Scalar::Float(number)) => number.into(),
            (_, Scalar::Decimal(number)) => number.clone().into(),
            (_, Scalar::Text(text)) => text.into(),
            (_, Scalar::Bytes(bytes)) => bytes.into(),
        };
        out.push_str(&json::to_string(&whole));
    }

    fn write_nested_json(self, out: &mut String) {
        let mut parts = String::new();
        let mut add = |name: Option<Self>, value: Self| {
            parts.push_str(if parts.is_empty() { "" } else { "," });
            if let Some(name) = name {
                name.write_json(&mut parts);
                parts.push(':');
            }
            value.write_json(&mut parts);
            Ok::<(), ()>(())
        };

        let is_array = self.items(|item| add(None, item)).is_some();
        self.members(|name, value| add(Some(name), value));
        out.extend(if is_array {
            ["[", &*parts, "]"]
        } else {
            ["{", &*parts, "}"]
        });
    }

    /// Whether it is Debezium's stand-in for a value that an update did not change.
    pub(super) fn is_unchanged(self) -> bool {
        let node = match self {
            Self::Typed(typed) => return typed.is_unchanged(),
            Self::Json(node) => node,
            _ => return false,
        };

        // The lengths spare most values the copy that the comparison needs.
        let text = |node: Node<'r>| match Self::Json(node).scalar() {
            Scalar::Text(text) if (UNAVAILABLE.len()..=40).contains(&text.len()) => {
                Value::from(text)
            }
            Scalar::Digits(digits) => digits.parse::<i64>().ok().into(),
            _ => Value::Null,
        };
        match (node.kind(), node.children().take(UNAVAILABLE.len() + 1)) {
            (Kind::Array, items) => is_placeholder(&Value::Array(items.map(text).collect())),
            (Kind::Object, members) => members.count() == 2 && self.field(UNAVAILABLE).is_some(),
            (Kind::String, _) => is_placeholder(&text(node)),
            _ => false,
        }
    }
}
