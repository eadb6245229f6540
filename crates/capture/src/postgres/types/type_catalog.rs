//! The types of a table's columns, through domains and arrays, and the form that each has in Debezium's events.
//!
//! A `Form` gives a column's Connect schema, and converts its values from PostgreSQL's text. A modifier is PostgreSQL's
//! `typmod`, which encodes a type's arguments, as in `varchar(20)`. It is negative without arguments.

use std::collections::BTreeMap;

use klamm_connect_api::Error;
use klamm_connect_api::data::{Schema, Type};

use super::forms::Form;
use super::geometry::Shape;
use crate::engine::{Column, logical};
use crate::postgres::settings::Capture;
use crate::postgres::wire::connection::Connection;
use crate::postgres::wire::pgoutput::{self, malformed};
use crate::types::Kind;

/// Lower ids belong to PostgreSQL's own types.
const FIRST_USER_ID: u32 = 16384;
const RANGES: [&str; 6] = [
    "int4range",
    "int8range",
    "numrange",
    "daterange",
    "tsrange",
    "tstzrange",
];

/// The types that sinks have columns for, under both of the connector's names: the id of each, and that of its array.
const TYPES: [(u32, u32, Kind); 18] = [
    (16, 1000, Kind::Boolean),
    (17, 1001, Kind::Bytes),
    (20, 1016, Kind::Int64),
    (21, 1005, Kind::Int16),
    (23, 1007, Kind::Int32),
    (25, 1009, Kind::Text),
    (114, 199, Kind::Json),
    (700, 1021, Kind::Float32),
    (701, 1022, Kind::Float64),
    (1042, 1014, Kind::Text),
    (1043, 1015, Kind::Text),
    (1082, 1182, Kind::Date),
    (1083, 1183, Kind::Time),
    (1114, 1115, Kind::Timestamp),
    (1184, 1185, Kind::Instant),
    (1700, 1231, Kind::Numeric),
    (2950, 2951, Kind::Uuid),
    (3802, 3807, Kind::Json),
];

#[derive(Default, PartialEq)]
pub(crate) struct Types {
    by_id: BTreeMap<u32, CatalogType>,
    /// The digits after the point of `money`, which depend on the server's locale.
    money_scale: i32,
}

#[derive(PartialEq)]
struct CatalogType {
    name: String,
    /// A domain's type, with its modifier.
    base: Option<(u32, i32)>,
    /// An array's items.
    item: Option<u32>,
    /// An enum's labels, in their order.
    labels: Option<Vec<String>>,
    is_base_type: bool,
    is_composite: bool,
}

impl Types {
    /// Reads these types, and those that they are made of.
    pub(crate) async fn read(connection: &mut Connection, ids: Vec<u32>) -> Result<Self, Error> {
        let ids = Vec::from_iter(ids.iter().map(u32::to_string)).join(",");
        let query = format!(
            "WITH RECURSIVE wanted(id) AS (
                 SELECT unnest('{{{ids}}}'::oid[]) UNION
                 SELECT unnest(ARRAY[typbasetype, typelem]) FROM wanted JOIN pg_type ON oid = id)
             SELECT t.oid, typname, typtype, typbasetype, typtypmod, CASE WHEN typcategory = 'A' THEN typelem END,
                 (SELECT json_agg(enumlabel ORDER BY enumsortorder) FROM pg_enum WHERE enumtypid = t.oid),
                 scale(0::money::numeric)
             FROM wanted JOIN pg_type t ON t.oid = id"
        );

        let mut types = Self::default();
        for row in connection.query(&query).await? {
            let base = row.text(3).parse().ok().zip(row.text(4).parse().ok());
            let entry = CatalogType {
                name: row.text(1).to_owned(),
                base: if row.text(2) == "d" { base } else { None },
                item: row.text(5).parse().ok(),
                labels: (row.text(2) == "e")
                    .then(|| serde_json::from_str(row.text(6)).unwrap_or_default()),
                is_composite: row.text(2) == "c",
                is_base_type: row.text(2) == "b",
            };
            types
                .by_id
                .insert(row.text(0).parse().map_err(malformed)?, entry);
            types.money_scale = row.text(7).parse().map_err(malformed)?;
        }
        Ok(types)
    }

    /// Returns a column and its form, from which the caller makes the column's schema. The form is `None` if events
    /// leave the type out. `default` is the SQL of the column's default.
    pub(crate) fn describe(
        &self,
        column: &pgoutput::Column,
        default: Option<&str>,
        capture: &Capture,
    ) -> (Column, Option<Form>) {
        // The catalog has no serial types, only integers whose default comes from a sequence.
        let is_counted = default.is_some_and(|default| default.starts_with("nextval("));
        // A type that was dropped after the change has no entry, and so no name.
        let type_name = match self
            .by_id
            .get(&column.type_id)
            .map_or("", |entry| &entry.name)
        {
            "int2" if is_counted => "smallserial",
            "int4" if is_counted => "serial",
            "int8" if is_counted => "bigserial",
            name => name,
        };

        let (id, modifier) = self.root(column.type_id, column.modifier);
        // An array type has the name of its items behind an underscore, and is reported with their size.
        let root = self
            .by_id
            .get(&id)
            .map_or("", |entry| entry.name.trim_start_matches('_'));
        let (length, scale) = size(root, modifier);
        let described = Column {
            name: column.name.clone(),
            schema: None,
            type_name: type_name.to_owned(),
            length: Some(length),
            scale,
            native: None,
        };
        (described, self.form(id, modifier, capture))
    }

    /// Follows domains to their type.
    pub(crate) fn root(&self, mut id: u32, mut modifier: i32) -> (u32, i32) {
        for _ in 0..self.by_id.len() {
            let Some((base, own)) = self.by_id.get(&id).and_then(|entry| entry.base) else {
                break;
            };
            id = base;
            if modifier < 0 {
                modifier = own;
            }
        }
        (id, modifier)
    }

    /// Follows domains and one array to the type of a single value. Also returns whether there was an array.
    pub(crate) fn scalar_of(&self, id: u32, modifier: i32) -> ((u32, i32), bool) {
        let (id, modifier) = self.root(id, modifier);
        match self.by_id.get(&id).and_then(|entry| entry.item) {
            Some(item) => (self.root(item, modifier), true),
            None => ((id, modifier), false),
        }
    }

    /// `None` for a type that is no enum.
    pub(crate) fn labels(&self, id: u32) -> Option<&[String]> {
        self.by_id.get(&id)?.labels.as_deref()
    }

    /// Whether another database can have a type in which this one's texts mean the same. A composite type may have
    /// other attributes there, and `regclass` and its kin name objects of this database.
    pub(crate) fn is_transferable(&self, id: u32) -> bool {
        self.by_id.get(&id).is_some_and(|entry| {
            let is_internal = ["reg", "pg_node", "aclitem"]
                .iter()
                .any(|start| entry.name.starts_with(start));
            let is_local = entry.is_composite || (id < FIRST_USER_ID && is_internal);
            !is_local && entry.item.is_none()
        })
    }

    fn form(&self, id: u32, modifier: i32, capture: &Capture) -> Option<Form> {
        let Some(item) = self.by_id.get(&id).and_then(|entry| entry.item) else {
            return self.scalar(id, modifier, capture);
        };
        if capture.types.has_text_arrays {
            return Some(Form::Text(Schema::string()));
        }

        let (item, modifier) = self.root(item, modifier);
        // Boxes have another delimiter.
        let form = self
            .scalar(item, modifier, capture)
            .filter(|form| !matches!(form, Form::Shape(Shape::Box)))?;
        let is_enum = self
            .by_id
            .get(&item)
            .is_some_and(|entry| entry.labels.is_some());
        Some(Form::Array {
            item: Box::new(form),
            has_nulls: !is_enum,
        })
    }

    /// Returns the form of a type that is no array or domain; `None` if events leave it out.
    fn scalar(&self, id: u32, modifier: i32, capture: &Capture) -> Option<Form> {
        let text = |name| Form::Text(logical(Type::String, name));
        // A type that was dropped after the change has only its text.
        let Some(entry) = self.by_id.get(&id) else {
            return Some(Form::Text(Schema::string()));
        };
        if let Some(labels) = &entry.labels {
            return Some(Form::Text(
                logical(Type::String, "data.Enum").parameter("allowed", labels.join(",")),
            ));
        }

        let (length, scale) = size(&entry.name, modifier);
        if let Some(kind) = kind_of(id) {
            return Some(Form::of_kind(kind, length, scale, capture));
        }

        // Only PostgreSQL's own types and the base types of extensions are known by name. A user's composite type may
        // have the same name, so it gets one that matches nothing below.
        let name = if id < FIRST_USER_ID || entry.is_base_type {
            entry.name.as_str()
        } else {
            ""
        };

        Some(match name {
            "oid" => Form::Int64,
            "money" => Form::Money {
                stored_scale: self.money_scale,
            },
            "char" | "name" | "citext" | "isbn" => Form::Text(Schema::string()),
            "inet" | "cidr" | "macaddr" | "macaddr8" => Form::Text(Schema::string()),
            name if RANGES.contains(&name) => Form::Text(Schema::string()),
            "xml" => text("data.Xml"),
            "ltree" => text("data.Ltree"),
            "tsvector" => text("data.Tsvector"),
            "bit" | "varbit" if length == 1 => Form::Boolean,
            "bit" | "varbit" => Form::Bits(length),
            "timetz" => Form::ZonedTime,
            "interval" => Form::Interval,
            "hstore" => Form::Hstore,
            // Shapes are the geometric types and vectors. Any other type needs `include.unknown.datatypes`.
            name => Shape::named(name)
                .map(Form::Shape)
                .or(capture.types.includes_unknown.then_some(Form::Unknown))?,
        })
    }
}

pub(crate) fn kind_of(type_id: u32) -> Option<Kind> {
    TYPES
        .iter()
        .find_map(|(id, _, kind)| (*id == type_id).then_some(*kind))
}

/// Returns the kind of an array's items.
pub(crate) fn item_kind(type_id: u32) -> Option<Kind> {
    TYPES
        .iter()
        .find_map(|(_, id, kind)| (*id == type_id).then_some(*kind))
}

/// Returns the precision and the scale of a numeric, if it has them.
pub(crate) fn numeric_digits(modifier: i32) -> Option<(i32, i32)> {
    // The modifier is 4 more than both side by side, and the scale is a signed number of 11 bits.
    let both = modifier.saturating_sub(4);
    (both >= 0).then_some((both >> 16, ((both & 0x7ff) ^ 0x400) - 0x400))
}

/// Returns the length and the scale that PostgreSQL's JDBC driver reports.
fn size(name: &str, modifier: i32) -> (i32, Option<i32>) {
    // The low 16 bits of a time type's modifier are the digits of a second's fraction: 6 by default, and at most.
    let digits = if modifier < 0 {
        6
    } else {
        (modifier & 0xffff).min(6)
    };
    // A time's length is that of its text: the part without a fraction, the digits, and a point if there are any.
    let timed = |length: i32| (length + digits + digits.signum(), Some(digits));
    // The modifier of a text is 4 more than its length.
    let own = modifier.saturating_sub(4);
    // The numbers are the driver's constants: digits for numbers, characters for times, and `i32::MAX` for no limit.
    let length = match name {
        "numeric" => {
            let (precision, scale) = numeric_digits(modifier).unzip();
            return (precision.unwrap_or(0), scale);
        }
        "float4" => return (8, Some(8)),
        "float8" => return (17, Some(17)),
        "time" => return timed(8),
        "timetz" => return timed(14),
        "timestamp" => return timed(22),
        "timestamptz" => return timed(28),
        "interval" => return (49, Some(digits)),
        "bool" | "char" => 1,
        "int2" => 5,
        "int4" | "oid" => 10,
        "int8" => 19,
        "date" => 13,
        "varchar" | "bpchar" if own >= 0 => own,
        "bit" | "varbit" if modifier >= 0 => modifier,
        _ => i32::MAX,
    };
    (length, Some(0))
}
