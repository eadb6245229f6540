//! A table's schema, and its JSON.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

use super::row::{Cell, decimal_to_bytes};
use crate::limits::PRECISION_MAX;

/// The column that the files of upserts have beside those of the schema (`table/stamp.rs`). Readers
/// skip it like a dropped column. Its id is above all that a catalog assigns, and below those that
/// Iceberg reserves.
pub(crate) const STAMP_ID: i32 = 2_147_480_000;
pub(crate) const STAMP_NAME: &str = "_klamm_stamp";

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub(crate) enum Primitive {
    Boolean,
    Int,
    Long,
    Float,
    Double,
    Decimal { precision: u32, scale: u32 },
    Date,
    Time,
    Timestamp,
    Timestamptz,
    String,
    Uuid,
    Fixed(u32),
    Binary,
}

const NAMES: [(Primitive, &str); 12] = [
    (Primitive::Boolean, "boolean"),
    (Primitive::Int, "int"),
    (Primitive::Long, "long"),
    (Primitive::Float, "float"),
    (Primitive::Double, "double"),
    (Primitive::Date, "date"),
    (Primitive::Time, "time"),
    (Primitive::Timestamp, "timestamp"),
    (Primitive::Timestamptz, "timestamptz"),
    (Primitive::String, "string"),
    (Primitive::Uuid, "uuid"),
    (Primitive::Binary, "binary"),
];

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(from = "StoredType", into = "StoredType")]
pub(crate) enum Type {
    Primitive(Primitive),
    Struct(Vec<Field>),
    List(Box<Field>),
    /// The key and the value.
    Map(Box<[Field; 2]>),
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct Field {
    /// 0 until the field is part of a table.
    pub(crate) id: i32,
    pub(crate) name: String,
    pub(crate) required: bool,
    #[serde(rename = "type")]
    pub(crate) of: Type,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) doc: Option<String>,
    /// The other names that the records' schema has for the field. Empty in a table's schema.
    #[serde(skip)]
    pub(crate) aliases: Vec<String>,
}

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(tag = "type", rename = "struct", rename_all = "kebab-case")]
pub(crate) struct Schema {
    pub(crate) schema_id: i32,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) identifier_field_ids: Vec<i32>,
    pub(crate) fields: Vec<Field>,
}

impl Field {
    pub(crate) fn optional(name: &str, of: impl Into<Type>) -> Self {
        Self {
            id: 0,
            name: name.to_owned(),
            required: false,
            of: of.into(),
            doc: None,
            aliases: Vec::new(),
        }
    }

    pub(crate) fn required(id: i32, name: &str, of: impl Into<Type>) -> Self {
        Self {
            id,
            required: true,
            ..Self::optional(name, of)
        }
    }
}

impl Type {
    pub(crate) fn list(element: Self) -> Self {
        Self::List(Box::new(Field::optional("element", element)))
    }

    pub(crate) fn map(key: Self, value: Self) -> Self {
        Self::Map(Box::new([
            Field::required(0, "key", key),
            Field::optional("value", value),
        ]))
    }

    pub(crate) fn parts(&self) -> &[Field] {
        match self {
            Self::Primitive(_) => &[],
            Self::Struct(fields) => fields,
            Self::List(element) => std::slice::from_ref(element),
            Self::Map(pair) => &pair[..],
        }
    }

    pub(crate) fn parts_mut(&mut self) -> &mut [Field] {
        match self {
            Self::Primitive(_) => &mut [],
            Self::Struct(fields) => fields,
            Self::List(element) => std::slice::from_mut(element),
            Self::Map(pair) => &mut pair[..],
        }
    }
}

impl Schema {
    /// Returns the fields at all levels.
    pub(crate) fn all_fields(&self) -> Vec<&Field> {
        let mut all: Vec<_> = self.fields.iter().collect();
        let mut done = 0;
        while let Some(field) = all.get(done).copied() {
            all.extend(field.of.parts());
            done += 1;
        }
        all
    }

    /// Returns the primitive fields that are in no list and no map.
    pub(crate) fn scalars(&self) -> Vec<Scalar> {
        fn add(fields: &[Field], name: &str, path: &[i32], all: &mut Vec<Scalar>) {
            for field in fields {
                let name = format!("{name}{}", field.name);
                let path = [path, &[field.id]].concat();
                match &field.of {
                    Type::Primitive(of) => all.push(Scalar {
                        id: field.id,
                        name,
                        path,
                        of: *of,
                    }),
                    Type::Struct(inner) => add(inner, &format!("{name}."), &path, all),
                    Type::List(_) | Type::Map(_) => {}
                }
            }
        }

        let mut all = Vec::new();
        add(&self.fields, "", &[], &mut all);
        all
    }
}

/// A field with one value in each row.
pub(crate) struct Scalar {
    pub(crate) id: i32,
    /// With the names of its structs, as in `address.city`.
    pub(crate) name: String,
    pub(crate) path: Vec<i32>,
    pub(crate) of: Primitive,
}

impl Primitive {
    pub(crate) fn decimal(precision: u32, scale: u32) -> Option<Self> {
        ((1..=PRECISION_MAX).contains(&precision) && scale <= precision)
            .then_some(Self::Decimal { precision, scale })
    }

    /// Returns the size in bytes of a fixed-length decimal with this many digits.
    pub(crate) fn decimal_bytes(precision: u32) -> usize {
        decimal_to_bytes(10_i128.pow(precision) - 1).len()
    }

    /// Returns a value as bounds store it. UUIDs have none: Java orders them with a sign, unlike the
    /// specification, so some reader would skip files wrongly.
    pub(crate) fn bound(self, cell: Cell<'_>) -> Option<Vec<u8>> {
        Some(match (self, cell) {
            (Self::Uuid, _) => return None,
            (_, Cell::Boolean(truth)) => vec![truth.into()],
            (Self::Int | Self::Date, Cell::Long(number)) => (number as i32).to_le_bytes().into(),
            (_, Cell::Long(number)) => number.to_le_bytes().into(),
            (Self::Float, Cell::Double(number)) => (number as f32).to_le_bytes().into(),
            (_, Cell::Double(number)) => number.to_le_bytes().into(),
            (_, Cell::Decimal(number)) => decimal_to_bytes(number),
            (_, Cell::Bytes(bytes)) => bytes.into(),
            _ => return None,
        })
    }
}

impl FromStr for Primitive {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let decimal = || {
            let (precision, scale) = text
                .strip_prefix("decimal(")?
                .strip_suffix(')')?
                .split_once(',')?;
            Self::decimal(precision.trim().parse().ok()?, scale.trim().parse().ok()?)
        };
        let fixed = || {
            let length: i32 = text
                .strip_prefix("fixed[")?
                .strip_suffix(']')?
                .trim()
                .parse()
                .ok()?;
            (length > 0).then_some(Self::Fixed(length as u32))
        };

        let named = NAMES
            .iter()
            .find(|(_, name)| *name == text)
            .map(|(known, _)| *known);
        named
            .or_else(decimal)
            .or_else(fixed)
            .ok_or_else(|| format!("{text} is not an Iceberg version 2 type"))
    }
}

impl fmt::Display for Primitive {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Decimal { precision, scale } => write!(f, "decimal({precision}, {scale})"),
            Self::Fixed(length) => write!(f, "fixed[{length}]"),
            _ => f.write_str(
                NAMES
                    .iter()
                    .find(|(known, _)| known == self)
                    .map_or("", |(_, name)| name),
            ),
        }
    }
}

impl fmt::Display for Type {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Primitive(of) => of.fmt(f),
            Self::Struct(_) => f.write_str("struct"),
            Self::List(_) => f.write_str("list"),
            Self::Map(_) => f.write_str("map"),
        }
    }
}

impl From<Primitive> for Type {
    fn from(of: Primitive) -> Self {
        Self::Primitive(of)
    }
}

impl TryFrom<String> for Primitive {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        text.parse()
    }
}

impl From<Primitive> for String {
    fn from(of: Primitive) -> Self {
        of.to_string()
    }
}

#[derive(Serialize, Deserialize)]
#[serde(
    tag = "type",
    rename_all = "lowercase",
    rename_all_fields = "kebab-case"
)]
enum StoredType {
    Struct {
        fields: Vec<Field>,
    },
    List {
        element_id: i32,
        element: Type,
        element_required: bool,
    },
    Map {
        key_id: i32,
        key: Type,
        value_id: i32,
        value: Type,
        value_required: bool,
    },
    #[serde(untagged)]
    Primitive(Primitive),
}

impl From<StoredType> for Type {
    fn from(stored: StoredType) -> Self {
        let part = |id, name, of: Self, required| Field {
            required,
            ..Field::required(id, name, of)
        };
        match stored {
            StoredType::Primitive(of) => Self::Primitive(of),
            StoredType::Struct { fields } => Self::Struct(fields),
            StoredType::List {
                element_id,
                element,
                element_required,
            } => Self::List(Box::new(part(
                element_id,
                "element",
                element,
                element_required,
            ))),
            StoredType::Map {
                key_id,
                key,
                value_id,
                value,
                value_required,
            } => Self::Map(Box::new([
                part(key_id, "key", key, true),
                part(value_id, "value", value, value_required),
            ])),
        }
    }
}

impl From<Type> for StoredType {
    fn from(of: Type) -> Self {
        match of {
            Type::Primitive(of) => Self::Primitive(of),
            Type::Struct(fields) => Self::Struct { fields },
            Type::List(element) => Self::List {
                element_id: element.id,
                element: element.of,
                element_required: element.required,
            },
            Type::Map(pair) => {
                let [key, value] = *pair;
                let value_id = value.id;
                let value_required = value.required;
                Self::Map {
                    key_id: key.id,
                    key: key.of,
                    value_id,
                    value: value.of,
                    value_required,
                }
            }
        }
    }
}
