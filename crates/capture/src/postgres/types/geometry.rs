//! The geometric types of PostgreSQL and PostGIS, and the vectors of pgvector, in Debezium's forms.

use std::sync::LazyLock;

use klamm_connect_api::data::{Map, Schema, Struct, Type, Value};

use crate::engine::logical;
use crate::types::from_hex;

/// The types of well-known binary, and the flag of PostGIS for a reference system.
const WKB_POINT: u32 = 1;
const WKB_LINE: u32 = 2;
const WKB_POLYGON: u32 = 3;
const HAS_SRID: u32 = 0x2000_0000;

static POINT: LazyLock<Schema> = LazyLock::new(|| {
    (geometric("Point", "Geometry (POINT)")
        .field("x", Schema::float64())
        .field("y", Schema::float64()))
    .field("wkb", Schema::bytes().optional())
    .field("srid", Schema::int32().optional())
});

static GEOMETRY: LazyLock<Schema> = LazyLock::new(|| {
    with_wkb(geometric("Geometry", "Geometry").version(2).optional()).field(
        "extensions",
        Schema::map(Schema::string(), Schema::string()).optional(),
    )
});

#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Shape {
    Point,
    Box,
    Segment,
    Path,
    Polygon,
    Circle,
    Line,
    Geometry,
    Geography,
    Vector,
    HalfVector,
    SparseVector,
}

impl Shape {
    pub(crate) fn named(name: &str) -> Option<Self> {
        Some(match name {
            "point" => Self::Point,
            "box" => Self::Box,
            "lseg" => Self::Segment,
            "path" => Self::Path,
            "polygon" => Self::Polygon,
            "circle" => Self::Circle,
            "line" => Self::Line,
            "geometry" => Self::Geometry,
            "geography" => Self::Geography,
            "vector" => Self::Vector,
            "halfvec" => Self::HalfVector,
            "sparsevec" => Self::SparseVector,
            _ => return None,
        })
    }

    pub(crate) fn schema(self) -> Schema {
        let vector = |items, name| {
            Schema::array(items)
                .named(format!("io.debezium.data.{name}"))
                .version(1)
        };
        match self {
            Self::Point => POINT.clone(),
            Self::Box | Self::Segment | Self::Path | Self::Polygon | Self::Geometry => {
                GEOMETRY.clone()
            }
            Self::Geography => with_wkb(geometric("Geography", "Geography")),
            Self::Circle => (geometric("Circle", "Geometry (CIRCLE)").optional())
                .field("center", POINT.clone())
                .field("radius", Schema::float64()),
            Self::Line => (["a", "b", "c"].into_iter()).fold(
                geometric("Line", "Geometry (LINE)").optional(),
                |schema, name| schema.field(name, Schema::float64()),
            ),
            Self::Vector => vector(Schema::float64(), "DoubleVector"),
            Self::HalfVector => vector(Schema::float32(), "FloatVector"),
            Self::SparseVector => (logical(Type::Struct, "data.SparseVector")
                .doc("Sparse double vector"))
            .field("dimensions", Schema::int16())
            .field("vector", Schema::map(Schema::int16(), Schema::float64())),
        }
    }

    /// Returns the text of the value that a required field has in a row which lacks it.
    pub(crate) fn zero(self) -> &'static str {
        match self {
            Self::Point => "(0,0)",
            // An empty collection.
            Self::Geography => "010700000000000000",
            _ => "",
        }
    }

    /// Converts PostgreSQL's text of a value. `None` if it does not fit the shape.
    pub(crate) fn parse(self, text: &str) -> Option<Value> {
        let structure = |values| Some(Struct::from_values(&self.schema(), values).into());
        // Builds a `GEOMETRY` without a reference system, whose `extensions` name PostgreSQL's type.
        let labelled = |kind, wkb: Vec<u8>, closed: Option<bool>| {
            let mut labels = Map::from([("type", Value::String(kind))]);
            if let Some(is_closed) = closed {
                labels.insert("closed", is_closed.to_string());
            }
            structure(vec![wkb.into(), Value::Null, labels.into()])
        };

        // PostGIS prints well-known binary in hex. Only the schema of a geometry has `extensions`.
        if let Self::Geometry | Self::Geography = self {
            let wkb = from_hex(text)?;
            let srid = srid(&wkb)?;
            let extensions = (self == Self::Geometry).then_some(Value::Null);
            return structure(
                [wkb.into(), srid.into()]
                    .into_iter()
                    .chain(extensions)
                    .collect(),
            );
        }

        let parts = text
            .split(|c| "()[]{}<>,:/".contains(c))
            .filter(|part| !part.is_empty());
        let numbers: Vec<f64> = parts.map(|part| part.parse().ok()).collect::<Option<_>>()?;
        match (self, &numbers[..]) {
            (Self::Point, &[x, y]) => Some(point(x, y)),
            (Self::Circle, &[x, y, radius]) => structure(vec![point(x, y), radius.into()]),
            (Self::Line, &[a, b, c]) => structure(vec![a.into(), b.into(), c.into()]),
            // Two opposite corners become a closed ring of all four.
            (Self::Box, &[x, y, u, v]) => labelled(
                "box".into(),
                wkb(WKB_POLYGON, &[x, y, x, v, u, v, u, y, x, y]),
                None,
            ),
            (Self::Segment, [_, _, _, _]) => labelled("lseg".into(), wkb(WKB_LINE, &numbers), None),
            // A closed path is printed in parentheses, and an open one in brackets.
            (Self::Path, [_, _, ..]) => labelled(
                "path".into(),
                wkb(WKB_LINE, &numbers),
                Some(text.starts_with('(')),
            ),
            (Self::Polygon, &[x, y, ..]) => {
                // A ring of well-known binary ends with its first point.
                let closing = if numbers.ends_with(&[x, y]) {
                    &[][..]
                } else {
                    &[x, y]
                };
                labelled(
                    "polygon".into(),
                    wkb(WKB_POLYGON, &[&numbers, closing].concat()),
                    None,
                )
            }
            (Self::Vector, _) => Some(Value::Array(numbers.into_iter().map(Value::from).collect())),
            (Self::HalfVector, _) => Some(Value::Array(
                numbers
                    .into_iter()
                    .map(|number| Value::from(number as f32))
                    .collect(),
            )),
            // The text is `{INDEX:VALUE,...}/DIMENSIONS`.
            (Self::SparseVector, [pairs @ .., dimensions]) => {
                let short = |number: f64| i16::try_from(number as i64).ok().map(Value::from);
                let entries = pairs
                    .as_chunks()
                    .0
                    .iter()
                    .map(|&[index, value]| Some((short(index)?, value.into())));
                structure(vec![
                    short(*dimensions)?,
                    entries.collect::<Option<Map>>()?.into(),
                ])
            }
            _ => None,
        }
    }
}

fn geometric(name: &str, doc: &str) -> Schema {
    logical(Type::Struct, &format!("data.geometry.{name}")).doc(doc)
}

fn with_wkb(schema: Schema) -> Schema {
    schema
        .field("wkb", Schema::bytes())
        .field("srid", Schema::int32().optional())
}

fn point(x: f64, y: f64) -> Value {
    Struct::from_values(
        &POINT,
        vec![
            x.into(),
            y.into(),
            wkb(WKB_POINT, &[x, y]).into(),
            Value::Null,
        ],
    )
    .into()
}

/// Returns well-known binary. A polygon has one ring.
fn wkb(kind: u32, coordinates: &[f64]) -> Vec<u8> {
    let points = (coordinates.len() / 2) as u32;
    let counts: &[u32] = match kind {
        WKB_POINT => &[kind],
        WKB_LINE => &[kind, points],
        _ => &[kind, 1, points],
    };

    // The first byte says that the numbers are little-endian.
    let head = [1]
        .into_iter()
        .chain(counts.iter().flat_map(|count| count.to_le_bytes()));
    head.chain(coordinates.iter().flat_map(|number| number.to_le_bytes()))
        .collect()
}

/// Returns the reference system of PostGIS's extended binary, if it names one.
fn srid(wkb: &[u8]) -> Option<Option<i32>> {
    let number = |at: usize| {
        let bytes = *wkb.get(at..)?.first_chunk()?;
        Some(if wkb[0] == 1 {
            u32::from_le_bytes(bytes)
        } else {
            u32::from_be_bytes(bytes)
        })
    };
    Some(if number(1)? & HAS_SRID == 0 {
        None
    } else {
        Some(number(5)? as i32)
    })
}
