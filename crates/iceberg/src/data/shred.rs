//! Takes rows apart into Parquet's columns.
//!
//! Each primitive field, a leaf, is a column whose entries have two levels. The definition level counts the optional
//! and repeated fields on the leaf's path that are present. The repetition level is the depth of the list that the
//! entry continues, or 0 for a new row.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use klamm_parquet::{Column, Values, list, map, wrong_type};
use parquet::basic::{LogicalType, Repetition, TimeUnit, Type as Physical};
use parquet::errors::{ParquetError, Result};
use parquet::schema::types::Type as Stored;

use crate::format::row::{Cell, Cells, Fields};
use crate::format::schema::{Field, Primitive, Type};

/// A field with the columns of its leaves.
pub(super) struct Node {
    id: i32,
    pub(super) leaves: Range<usize>,
    is_required: bool,
    kind: Kind,
    pub(super) parts: Vec<Node>,
}

#[derive(Clone, Copy)]
enum Kind {
    /// With the length of a fixed-length value.
    Leaf(usize),
    Struct,
    /// A list or a map, with the repetition level of its further items.
    Repeated(i16),
}

impl Node {
    pub(super) fn root(fields: &[Field]) -> Self {
        Self::new(&Field::required(0, "", Type::Struct(fields.to_vec())), 0, 0)
    }

    fn new(field: &Field, first_leaf: usize, lists: i16) -> Self {
        let kind = match field.of {
            Type::Primitive(of) => Kind::Leaf(fixed_length(of)),
            Type::Struct(_) => Kind::Struct,
            Type::List(_) | Type::Map(_) => Kind::Repeated(lists + 1),
        };
        let lists = if let Kind::Repeated(level) = kind {
            level
        } else {
            lists
        };

        let mut parts = Vec::new();
        let mut end = first_leaf + usize::from(matches!(kind, Kind::Leaf(_)));
        for part in field.of.parts() {
            let part = Self::new(part, end, lists);
            end = part.leaves.end;
            parts.push(part);
        }

        Self {
            id: field.id,
            leaves: first_leaf..end,
            is_required: field.required,
            kind,
            parts,
        }
    }
}

/// Adds rows whose bytes lie in `memory`. The columns share that memory.
pub(super) struct Shredder<'s> {
    pub(super) columns: &'s mut [Column],
    pub(super) memory: &'s Bytes,
}

impl Shredder<'_> {
    /// `definition` is the level of the node's parent. Most cells are values of leaves, and these cost no call.
    #[inline(always)]
    pub(super) fn add(
        &mut self,
        node: &Node,
        cell: Cell<'_>,
        definition: i16,
        repetition: i16,
    ) -> Result<()> {
        match node.kind {
            Kind::Leaf(length) if !matches!(cell, Cell::Null) => {
                let column = &mut self.columns[node.leaves.start];
                column.push_levels(definition + i16::from(!node.is_required), repetition);
                push(&mut column.values, cell, length, self.memory)
            }
            _ => self.add_nested_or_null(node, cell, definition, repetition),
        }
    }

    fn add_nested_or_null(
        &mut self,
        node: &Node,
        cell: Cell<'_>,
        definition: i16,
        repetition: i16,
    ) -> Result<()> {
        let present = definition + i16::from(!node.is_required);
        match (node.kind, cell) {
            (_, Cell::Null) if node.is_required => {
                return Err(ParquetError::General(format!(
                    "the required field {} is null",
                    node.id
                )));
            }
            (_, Cell::Null) => self.add_none(node, definition, repetition),
            (Kind::Struct, Cell::Struct(fields)) => {
                self.add_fields(&node.parts, fields, present, repetition)?
            }
            (Kind::Repeated(_), Cell::List(Cells([]))) => self.add_none(node, present, repetition),
            (Kind::Repeated(level), Cell::List(cells)) => {
                // A list has one part. A map has two, and its cells are keys and values in turn. The first item keeps
                // the caller's repetition level, and the others continue this list.
                for (at, (part, cell)) in node.parts.iter().cycle().zip(cells).enumerate() {
                    self.add(
                        part,
                        cell,
                        present + 1,
                        if at < node.parts.len() {
                            repetition
                        } else {
                            level
                        },
                    )?;
                }
            }
            _ => return Err(wrong_type()),
        }
        Ok(())
    }

    fn add_none(&mut self, node: &Node, definition: i16, repetition: i16) {
        for column in &mut self.columns[node.leaves.clone()] {
            column.push_levels(definition, repetition);
        }
    }

    /// Most rows have their fields in the order of the schema, so each search begins after the last
    /// match.
    fn add_fields(
        &mut self,
        parts: &[Node],
        fields: Fields<'_>,
        definition: i16,
        repetition: i16,
    ) -> Result<()> {
        // One bit for each part that the row has. Up to 256 parts need no allocation.
        let mut few = [0_u64; 4];
        let mut many = Vec::new();
        if parts.len() > 64 * few.len() {
            many.resize(parts.len().div_ceil(64), 0);
        }
        let seen = if many.is_empty() {
            &mut few[..]
        } else {
            &mut many[..]
        };

        let mut next = 0;
        let mut count = 0;
        for (id, cell) in fields {
            let Some(at) = (next..parts.len())
                .chain(0..next)
                .find(|at| parts[*at].id == id)
            else {
                // The schema lacks this field, as after its column was dropped.
                continue;
            };
            self.add(&parts[at], cell, definition, repetition)?;
            seen[at / 64] |= 1 << (at % 64);
            next = at + 1;
            count += 1;
        }

        // The fields that the row lacks are null.
        if count < parts.len() {
            for at in (0..parts.len()).filter(|at| seen[at / 64] & 1 << (at % 64) == 0) {
                self.add(&parts[at], Cell::Null, definition, repetition)?;
            }
        }
        Ok(())
    }
}

#[inline(always)]
fn push(values: &mut Values, cell: Cell<'_>, length: usize, memory: &Bytes) -> Result<()> {
    match (values, cell) {
        (Values::Int64(values), Cell::Long(number)) => values.push(number),
        (Values::Bytes(values), Cell::Bytes(bytes)) => values.push(memory.slice_ref(bytes).into()),
        (Values::Int32(values), Cell::Long(number)) => values.push(number as i32),
        (Values::Double(values), Cell::Double(number)) => values.push(number),
        (Values::Float(values), Cell::Double(number)) => values.push(number as f32),
        (Values::Boolean(values), Cell::Boolean(truth)) => values.push(truth),
        (Values::Int32(values), Cell::Decimal(number)) => values.push(number as i32),
        (Values::Int64(values), Cell::Decimal(number)) => values.push(number as i64),
        (Values::Fixed(values), Cell::Decimal(number)) if length <= 16 => {
            values.push(number.to_be_bytes()[16 - length..].to_vec().into());
        }
        (Values::Fixed(values), Cell::Bytes(bytes)) if bytes.len() == length => {
            values.push(parquet::data_type::ByteArray::from(memory.slice_ref(bytes)).into());
        }
        _ => return Err(wrong_type()),
    }
    Ok(())
}

fn fixed_length(of: Primitive) -> usize {
    match of {
        Primitive::Decimal { precision, .. } => Primitive::decimal_bytes(precision),
        Primitive::Uuid => 16,
        Primitive::Fixed(length) => length as usize,
        _ => 0,
    }
}

/// Returns the schema of a file with these columns.
pub(super) fn stored_schema(fields: &[Field]) -> Result<Arc<Stored>> {
    let fields = fields.iter().map(stored_field).collect::<Result<_>>()?;
    Stored::group_type_builder("table")
        .with_fields(fields)
        .build()
        .map(Arc::new)
}

fn stored_field(field: &Field) -> Result<Arc<Stored>> {
    let repetition = if field.required {
        Repetition::REQUIRED
    } else {
        Repetition::OPTIONAL
    };
    let group = Stored::group_type_builder(&field.name)
        .with_repetition(repetition)
        .with_id(Some(field.id));
    let of = match &field.of {
        Type::Primitive(of) => *of,
        Type::Struct(fields) => {
            return group
                .with_fields(fields.iter().map(stored_field).collect::<Result<_>>()?)
                .build()
                .map(Arc::new);
        }
        Type::List(element) => return list(group, stored_field(element)?).map(Arc::new),
        Type::Map(pair) => {
            let [key, value] = &**pair;
            return map(group, stored_field(key)?, stored_field(value)?).map(Arc::new);
        }
    };

    let (physical, logical) = stored_type(of);
    let mut leaf = Stored::primitive_type_builder(&field.name, physical).with_logical_type(logical);
    if physical == Physical::FIXED_LEN_BYTE_ARRAY {
        leaf = leaf.with_length(fixed_length(of) as i32);
    }
    if let Primitive::Decimal { precision, scale } = of {
        leaf = leaf
            .with_precision(precision as i32)
            .with_scale(scale as i32);
    }
    leaf.with_repetition(repetition)
        .with_id(Some(field.id))
        .build()
        .map(Arc::new)
}

/// Returns the Parquet type that Iceberg's specification gives to a type.
fn stored_type(of: Primitive) -> (Physical, Option<LogicalType>) {
    let is_adjusted_to_utc = matches!(of, Primitive::Timestamptz);
    match of {
        Primitive::Boolean => (Physical::BOOLEAN, None),
        Primitive::Int => (Physical::INT32, None),
        Primitive::Long => (Physical::INT64, None),
        Primitive::Float => (Physical::FLOAT, None),
        Primitive::Double => (Physical::DOUBLE, None),
        Primitive::Decimal { precision, scale } => {
            let physical = match precision {
                ..=9 => Physical::INT32,
                10..=18 => Physical::INT64,
                _ => Physical::FIXED_LEN_BYTE_ARRAY,
            };
            (
                physical,
                Some(LogicalType::decimal(scale as i32, precision as i32)),
            )
        }
        Primitive::Date => (Physical::INT32, Some(LogicalType::Date)),
        Primitive::Time => (
            Physical::INT64,
            Some(LogicalType::time(is_adjusted_to_utc, TimeUnit::MICROS)),
        ),
        Primitive::Timestamp | Primitive::Timestamptz => (
            Physical::INT64,
            Some(LogicalType::timestamp(is_adjusted_to_utc, TimeUnit::MICROS)),
        ),
        Primitive::String => (Physical::BYTE_ARRAY, Some(LogicalType::String)),
        Primitive::Uuid => (Physical::FIXED_LEN_BYTE_ARRAY, Some(LogicalType::Uuid)),
        Primitive::Fixed(_) => (Physical::FIXED_LEN_BYTE_ARRAY, None),
        Primitive::Binary => (Physical::BYTE_ARRAY, None),
    }
}
