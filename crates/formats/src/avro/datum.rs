//! A decoded value that borrows its names and bytes, for programs that read Avro files of a known kind.

use super::binary::{take_bytes, take_item_count};
use super::logical::{Logical, uuid_bytes};
use super::{Avro, Id, Kind, take_long};
use crate::limits::Budget;

/// A value. A union is the value of its branch, and a date or a time is its number.
#[derive(Debug, PartialEq)]
#[allow(missing_docs)]
pub enum Datum<'d> {
    Null,
    Boolean(bool),
    /// An `int` or a `long`.
    Long(i64),
    Float(f32),
    Double(f64),
    /// A `string`, or an enum's symbol.
    Text(&'d str),
    /// `bytes` or a `fixed`.
    Bytes(&'d [u8]),
    /// The unscaled number in two's complement, with the highest byte first.
    Decimal(&'d [u8]),
    /// A UUID that was written as a `string`.
    Uuid([u8; 16]),
    Array(Vec<Datum<'d>>),
    Map(Vec<(&'d str, Datum<'d>)>),
    Record(Vec<(&'d str, Datum<'d>)>),
}

impl Avro {
    /// Reads one value; `None` if the input departs from the schema, or the value is too large or too deep.
    pub(super) fn take_datum<'d>(&'d self, input: &mut &'d [u8]) -> Option<Datum<'d>> {
        self.datum(self.root, input, &mut Budget::default())
    }

    /// Reads a value of the type `id`. `budget` bounds the steps and the depth. A failure ends the whole read, so
    /// it need not `leave`.
    fn datum<'d>(&'d self, id: Id, input: &mut &'d [u8], budget: &mut Budget) -> Option<Datum<'d>> {
        if !budget.enter() {
            return None;
        }

        let of = &self.types[id];
        let bytes = |bytes| match Logical::of(of) {
            Some(Logical::Decimal { .. }) => Datum::Decimal(bytes),
            _ => Datum::Bytes(bytes),
        };
        let datum = match &of.kind {
            Kind::Primitive("boolean") => {
                // A byte other than 0 or 1 is refused.
                Datum::Boolean(*[false, true].get(usize::from(*input.split_off_first()?))?)
            }
            Kind::Primitive("int") => Datum::Long(i32::try_from(take_long(input)?).ok()?.into()),
            Kind::Primitive("long") => Datum::Long(take_long(input)?),
            Kind::Primitive("float") => {
                Datum::Float(f32::from_le_bytes(input.split_off(..4)?.try_into().ok()?))
            }
            Kind::Primitive("double") => {
                Datum::Double(f64::from_le_bytes(input.split_off(..8)?.try_into().ok()?))
            }
            Kind::Primitive("string")
                if of
                    .notes
                    .properties
                    .get("logicalType")
                    .is_some_and(|name| name == "uuid") =>
            {
                Datum::Uuid(uuid_bytes(take_text(input)?)?)
            }
            Kind::Primitive("string") => Datum::Text(take_text(input)?),
            Kind::Primitive("bytes") => bytes(take_bytes(input)?),
            // The remaining primitive is `null`. A parsed schema has no undefined type.
            Kind::Primitive(_) | Kind::Undefined => Datum::Null,
            Kind::Fixed(size) => bytes(input.split_off(..*size)?),
            Kind::Enum { symbols, .. } => Datum::Text(symbols.get(take_index(input)?)?),
            Kind::Union(branches) => {
                self.datum(*branches.get(take_index(input)?)?, input, budget)?
            }
            // Arrays and maps come in blocks, each with its count. A count of 0 ends them.
            Kind::Array(of) => {
                let mut items = Vec::new();
                while let count @ 1.. = take_item_count(input)? {
                    for _ in 0..count {
                        items.push(self.datum(*of, input, budget)?);
                    }
                }
                Datum::Array(items)
            }
            Kind::Map(of) => {
                let mut entries = Vec::new();
                while let count @ 1.. = take_item_count(input)? {
                    for _ in 0..count {
                        entries.push((take_text(input)?, self.datum(*of, input, budget)?));
                    }
                }
                Datum::Map(entries)
            }
            Kind::Record { fields, .. } => {
                let mut values = Vec::with_capacity(fields.len());
                for field in fields {
                    values.push((field.name.as_str(), self.datum(field.of, input, budget)?));
                }
                Datum::Record(values)
            }
        };

        budget.leave();
        Some(datum)
    }
}

fn take_text<'d>(input: &mut &'d [u8]) -> Option<&'d str> {
    str::from_utf8(take_bytes(input)?).ok()
}

fn take_index(input: &mut &[u8]) -> Option<usize> {
    take_long(input)?.try_into().ok()
}
