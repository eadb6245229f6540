//! Rows in memory: fields by their ids, in any order, with values that carry their own length.
//!
//! A row does not depend on a version of its table's schema. A field that it lacks is null, a field
//! that the schema lacks is skipped, and a widened column has the same cells as before. The bytes
//! are never stored.

use std::cmp::Ordering;

/// A value. Integers, dates and times are `Long`; texts and UUIDs are `Bytes`; a decimal lacks its scale.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(crate) enum Cell<'r> {
    Null,
    Boolean(bool),
    Long(i64),
    Double(f64),
    Decimal(i128),
    Bytes(&'r [u8]),
    Struct(Fields<'r>),
    /// A list's items, or a map's keys and values in turn.
    List(Cells<'r>),
    /// An update keeps the value that the key's row has.
    Unchanged,
}

const NULL: u8 = 0;
const FALSE: u8 = 1;
const TRUE: u8 = 2;
const LONG: u8 = 3;
const DOUBLE: u8 = 4;
const DECIMAL: u8 = 5;
const BYTES: u8 = 6;
pub(crate) const STRUCT: u8 = 7;
pub(crate) const LIST: u8 = 8;
const UNCHANGED: u8 = 9;

/// A row, or a struct in it.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(crate) struct Fields<'r>(pub(crate) &'r [u8]);

#[derive(Debug, Clone, Copy, PartialEq)]
pub(crate) struct Cells<'r>(pub(crate) &'r [u8]);

impl<'r> Fields<'r> {
    pub(crate) fn get(mut self, id: i32) -> Cell<'r> {
        self.find_map(|(known, cell)| (known == id).then_some(cell))
            .unwrap_or(Cell::Null)
    }

    /// Follows ids through nested structs.
    pub(crate) fn at(self, path: &[i32]) -> Cell<'r> {
        path.iter()
            .fold(Cell::Struct(self), |outer, id| match outer {
                Cell::Struct(fields) => fields.get(*id),
                _ => Cell::Null,
            })
    }
}

impl<'r> Iterator for Fields<'r> {
    type Item = (i32, Cell<'r>);

    #[inline]
    fn next(&mut self) -> Option<Self::Item> {
        Some((
            i32::from_le_bytes(take(&mut self.0)?),
            Cell::read(&mut self.0)?,
        ))
    }
}

impl<'r> Iterator for Cells<'r> {
    type Item = Cell<'r>;

    #[inline]
    fn next(&mut self) -> Option<Cell<'r>> {
        Cell::read(&mut self.0)
    }
}

impl<'r> Cell<'r> {
    #[inline(always)]
    fn read(rest: &mut &'r [u8]) -> Option<Self> {
        let sized = |rest: &mut &'r [u8]| {
            let length = u32::from_le_bytes(take(rest)?);
            rest.split_off(..length as usize)
        };
        Some(match *rest.split_off_first()? {
            FALSE => Self::Boolean(false),
            TRUE => Self::Boolean(true),
            LONG => Self::Long(i64::from_le_bytes(take(rest)?)),
            DOUBLE => Self::Double(f64::from_le_bytes(take(rest)?)),
            DECIMAL => Self::Decimal(i128::from_le_bytes(take(rest)?)),
            BYTES => Self::Bytes(sized(rest)?),
            STRUCT => Self::Struct(Fields(sized(rest)?)),
            LIST => Self::List(Cells(sized(rest)?)),
            UNCHANGED => Self::Unchanged,
            _ => Self::Null,
        })
    }

    #[inline(always)]
    pub(crate) fn write(self, out: &mut Vec<u8>) {
        let mut put = |tag: u8, head: &[u8]| {
            out.push(tag);
            out.extend_from_slice(head);
        };
        let (tag, bytes) = match self {
            Self::Null => return put(NULL, &[]),
            Self::Boolean(truth) => return put(if truth { TRUE } else { FALSE }, &[]),
            Self::Long(number) => return put(LONG, &number.to_le_bytes()),
            Self::Double(number) => return put(DOUBLE, &number.to_le_bytes()),
            Self::Decimal(number) => return put(DECIMAL, &number.to_le_bytes()),
            Self::Unchanged => return put(UNCHANGED, &[]),
            Self::Bytes(bytes) => (BYTES, bytes),
            Self::Struct(fields) => (STRUCT, fields.0),
            Self::List(cells) => (LIST, cells.0),
        };
        put(tag, &(bytes.len() as u32).to_le_bytes());
        out.extend_from_slice(bytes);
    }

    #[inline]
    pub(crate) fn write_field(self, id: i32, out: &mut Vec<u8>) {
        begin_field(id, out);
        self.write(out);
    }

    /// Orders two values of one primitive column, as Iceberg's bounds do.
    pub(crate) fn order(self, other: Self) -> Ordering {
        match (self, other) {
            (Self::Boolean(a), Self::Boolean(b)) => a.cmp(&b),
            (Self::Long(a), Self::Long(b)) => a.cmp(&b),
            (Self::Double(a), Self::Double(b)) => a.total_cmp(&b),
            (Self::Decimal(a), Self::Decimal(b)) => a.cmp(&b),
            (Self::Bytes(a), Self::Bytes(b)) => a.cmp(b),
            _ => Ordering::Equal,
        }
    }

    pub(crate) fn is_nan(self) -> bool {
        matches!(self, Self::Double(number) if number.is_nan())
    }
}

#[inline]
fn take<const N: usize>(rest: &mut &[u8]) -> Option<[u8; N]> {
    let (head, tail) = rest.split_first_chunk()?;
    *rest = tail;
    Some(*head)
}

/// Writes a field's id. The field's cell has to follow.
#[inline]
pub(crate) fn begin_field(id: i32, out: &mut Vec<u8>) {
    out.extend_from_slice(&id.to_le_bytes());
}

/// Writes a [`STRUCT`] or a [`LIST`] with the content that `fill` adds.
pub(crate) fn write_nested<E>(
    tag: u8,
    out: &mut Vec<u8>,
    fill: impl FnOnce(&mut Vec<u8>) -> Result<(), E>,
) -> Result<(), E> {
    out.extend_from_slice(&[tag, 0, 0, 0, 0]);
    let start = out.len();
    fill(out)?;
    let length = (out.len() - start) as u32;
    out[start - 4..start].copy_from_slice(&length.to_le_bytes());
    Ok(())
}

/// Reads a number in two's complement with the highest byte first. `None` if it has more than 16 bytes.
pub(crate) fn decimal_from_bytes(bytes: &[u8]) -> Option<i128> {
    let mut all = [if bytes.first().is_some_and(|first| *first >= 0x80) {
        0xff
    } else {
        0
    }; 16];
    all[16_usize.checked_sub(bytes.len())?..].copy_from_slice(bytes);
    Some(i128::from_be_bytes(all))
}

/// Returns the fewest bytes that hold a number in two's complement, the highest byte first.
pub(crate) fn decimal_to_bytes(number: i128) -> Vec<u8> {
    let spare_bits = if number < 0 {
        number.leading_ones()
    } else {
        number.leading_zeros()
    } - 1;
    number.to_be_bytes()[spare_bits as usize / 8..].to_vec()
}
