//! The statistics of a file's columns, by which queries skip it. Fields in lists and maps have none.

use std::str::FromStr;

use klamm_parquet::{Column, Values};

use crate::format::manifest::Details;
use crate::format::partition::prefix;
use crate::format::row::{Cell, Cells, decimal_from_bytes};
use crate::format::schema::Primitive;

/// The values of `write.metadata.metrics.*`.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Mode {
    None,
    Counts,
    /// Bounds of at most this many characters or bytes.
    Bounds(usize),
}

impl FromStr for Mode {
    type Err = ();

    fn from_str(text: &str) -> Result<Self, ()> {
        let length = || {
            text.strip_prefix("truncate(")?
                .strip_suffix(')')?
                .parse()
                .ok()
                .filter(|length| *length > 0)
        };
        match text {
            "none" => Ok(Self::None),
            "counts" => Ok(Self::Counts),
            "full" => Ok(Self::Bounds(usize::MAX)),
            _ => length().map(Self::Bounds).ok_or(()),
        }
    }
}

#[derive(Clone)]
pub(super) struct Metrics {
    id: i32,
    of: Primitive,
    mode: Mode,
    values: i64,
    nans: i64,
    /// The least and the greatest cell of each row group.
    extremes: Vec<u8>,
}

impl Metrics {
    pub(super) fn new(id: i32, of: Primitive, mode: Mode) -> Self {
        Self {
            id,
            of,
            mode,
            values: 0,
            nans: 0,
            extremes: Vec::new(),
        }
    }

    /// Adds the column of one row group. Its values do not include the nulls.
    pub(super) fn add(&mut self, column: &Column) {
        // Parquet stores a decimal of up to 18 digits as an integer, and a longer one as fixed bytes.
        let is_decimal = matches!(self.of, Primitive::Decimal { .. });
        let number = |number: i64| {
            if is_decimal {
                Cell::Decimal(number.into())
            } else {
                Cell::Long(number)
            }
        };

        match &column.values {
            Values::Boolean(all) => self.add_ordered(all.iter().copied(), Cell::Boolean),
            Values::Int32(all) => self.add_ordered(all.iter().map(|int| i64::from(*int)), number),
            Values::Int64(all) => self.add_ordered(all.iter().copied(), number),
            Values::Float(all) => self.add_floats(all.iter().map(|float| f64::from(*float))),
            Values::Double(all) => self.add_floats(all.iter().copied()),
            Values::Bytes(all) => {
                self.add_ordered(all.iter().map(|bytes| bytes.data()), Cell::Bytes)
            }
            // The conversion fails only above 16 bytes, which no decimal of Iceberg has.
            Values::Fixed(all) if is_decimal => {
                self.add_ordered(
                    all.iter()
                        .map(|bytes| decimal_from_bytes(bytes.data()).unwrap_or(0)),
                    Cell::Decimal,
                );
            }
            Values::Fixed(all) => {
                self.add_ordered(all.iter().map(|bytes| bytes.data()), Cell::Bytes)
            }
        }
    }

    fn add_ordered<'c, T: Ord + Copy>(
        &mut self,
        mut all: impl ExactSizeIterator<Item = T>,
        cell: impl Fn(T) -> Cell<'c>,
    ) {
        self.values += all.len() as i64;
        let Some(first) = all.next() else { return };
        let (least, greatest) = all.fold((first, first), |(least, greatest), next| {
            (least.min(next), greatest.max(next))
        });
        cell(least).write(&mut self.extremes);
        cell(greatest).write(&mut self.extremes);
    }

    fn add_floats(&mut self, all: impl ExactSizeIterator<Item = f64> + Clone) {
        let numbers = all.clone().filter(|number| !number.is_nan());
        self.values += all.len() as i64;
        self.nans += (all.len() - numbers.clone().count()) as i64;
        for extreme in numbers
            .clone()
            .min_by(f64::total_cmp)
            .into_iter()
            .chain(numbers.max_by(f64::total_cmp))
        {
            Cell::Double(extreme).write(&mut self.extremes);
        }
    }

    /// Adds the column's statistics to a manifest's entry. `rows` are those of the file, and `bytes` is the column's
    /// compressed size.
    pub(super) fn describe(&self, rows: i64, bytes: i64, details: &mut Details) {
        let is_float = matches!(self.of, Primitive::Float | Primitive::Double);
        // The order is that of `details.counts`: bytes, values including nulls, nulls, and NaNs.
        let counts = [
            Some(bytes),
            Some(rows),
            Some(rows - self.values),
            is_float.then_some(self.nans),
        ];
        if self.mode != Mode::None {
            for (all, count) in details.counts.iter_mut().zip(counts) {
                if let Some(count) = count {
                    all.push((self.id, count));
                }
            }
        }

        let Mode::Bounds(length) = self.mode else {
            return;
        };
        // Only strings and binaries may be truncated.
        let length = if matches!(self.of, Primitive::String | Primitive::Binary) {
            length
        } else {
            usize::MAX
        };

        // `bound` gives a value its form in a manifest. It gives none for UUIDs, which readers order differently.
        let least = Cells(&self.extremes)
            .min_by(|a, b| a.order(*b))
            .and_then(|cell| self.of.bound(cell));
        let greatest = Cells(&self.extremes)
            .max_by(|a, b| a.order(*b))
            .and_then(|cell| self.of.bound(cell));

        let [lower_bounds, upper_bounds] = &mut details.bounds;
        if let Some(least) = least {
            lower_bounds.push((self.id, prefix(self.of, &least, length).to_vec()));
        }
        if let Some(bound) = greatest.and_then(|greatest| upper_bound(self.of, &greatest, length)) {
            upper_bounds.push((self.id, bound));
        }
    }
}

/// Returns a short value that is not below this one. `None` if there is no such value.
fn upper_bound(of: Primitive, value: &[u8], length: usize) -> Option<Vec<u8>> {
    let start = prefix(of, value, length);
    if start.len() == value.len() {
        return Some(value.to_vec());
    }

    if of != Primitive::String {
        let at = start.iter().rposition(|byte| *byte < u8::MAX)?;
        return Some([&start[..at], &[start[at] + 1]].concat());
    }

    let text = std::str::from_utf8(start).ok()?;
    let (at, next) = text
        .char_indices()
        .rev()
        .find_map(|(at, c)| Some((at, (c..=char::MAX).nth(1)?)))?;
    Some(format!("{}{next}", &text[..at]).into_bytes())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cut_upper_bound_is_still_above_its_value() {
        let text = |value: &str| {
            upper_bound(Primitive::String, value.as_bytes(), 2).map(String::from_utf8)
        };
        assert_eq!(text("ab"), Some(Ok("ab".to_owned())));
        assert_eq!(text("a\u{10ffff}c"), Some(Ok("b".to_owned())));
        assert_eq!(text("a\u{d7ff}c"), Some(Ok("a\u{e000}".to_owned())));
        assert_eq!(upper_bound(Primitive::Binary, &[255, 255, 1], 2), None);
    }
}
