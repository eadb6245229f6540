//! Every known difference between Klamm and `mysql_common`, with its reason.

use klamm_capture::unstable::{BinlogCell, BinlogRows, BinlogValue as Ours};
use mysql_common::binlog::jsonb::{JsonNumber, JsonScalar};
use mysql_common::constants::ColumnType::{self, *};

use super::opinion::{Column, Theirs};

pub(super) struct Difference {
    pub(super) reason: &'static str,
    pub(super) applies: fn(&Disagreement<'_>) -> bool,
}

/// Where a server can write the value, a rule also says what Klamm must read, so that it excuses no other fault.
pub(super) const KNOWN: [Difference; 9] = [
    Difference {
        reason: "mysql_common reads the year 0000 as 1900",
        applies: |case| {
            case.is(MYSQL_TYPE_YEAR, Ours::Integer(1900)) && case.ours.value == Ours::Integer(0)
        },
    },
    Difference {
        reason: "mysql_common does not extend the sign of a MEDIUMINT",
        applies: |case| {
            matches!(case.ours.value, Ours::Integer(number @ -0x80_0000..0)
                if case.is(MYSQL_TYPE_INT24, Ours::Integer(number + (1 << 24))))
        },
    },
    Difference {
        reason: "mysql_common takes a TIMESTAMP after 2038, which MariaDB has, as negative",
        applies: |case| {
            matches!(case.ours.value, Ours::Instant(us)
                if case.is(MYSQL_TYPE_TIMESTAMP2, Ours::Instant(us - (1_000_000 << 32))))
        },
    },
    Difference {
        reason: "mysql_common reads the old TIME without a sign, and keeps its hours in one byte",
        applies: |case| {
            // The digits of the stored number are those of hours, minutes and seconds.
            let &[low, middle, high] = case.ours.bytes else {
                return false;
            };
            let number = i64::from(i32::from_le_bytes([0, low, middle, high]) >> 8);
            let seconds = number / 10_000 * 3600 + number / 100 % 100 * 60 + number % 100;
            case.column.kind == MYSQL_TYPE_TIME
                && !(0..2_560_000).contains(&number)
                && case.ours.value == Ours::Time(seconds * 1_000_000)
        },
    },
    Difference {
        reason: "mysql_common panics at a negative TIME(1) or TIME(2) with a fraction, so it gets the positive one",
        applies: |case| {
            matches!(case.ours.value, Ours::Time(us)
                if overflows(case.column, case.ours.bytes) && case.is(MYSQL_TYPE_TIME2, Ours::Time(-us)))
        },
    },
    Difference {
        reason: "mysql_common keeps the sign of a DECIMAL that is zero",
        applies: |case| {
            matches!(&case.ours.value, Ours::Decimal(text)
                if is_zero(text) && case.is(MYSQL_TYPE_NEWDECIMAL, Ours::Decimal(format!("-{text}"))))
        },
    },
    Difference {
        reason: "no server writes a fraction with its top bit set, which mysql_common takes as a sign",
        applies: |case| {
            let fraction = match case.column.kind {
                MYSQL_TYPE_TIMESTAMP2 => case.ours.bytes.get(4),
                MYSQL_TYPE_DATETIME2 => case.ours.bytes.get(5),
                _ => None,
            };
            fraction >= Some(&0x80)
        },
    },
    Difference {
        reason: "no server writes a negative DATETIME: Klamm ignores the sign, and mysql_common negates the value",
        applies: |case| {
            case.column.kind == MYSQL_TYPE_DATETIME2 && matches!(case.ours.bytes, [0..0x80, ..])
        },
    },
    Difference {
        reason: "no server writes an old DATETIME after the year 9999, which the readers cut differently",
        applies: |case| {
            let number = case.ours.bytes.try_into().map(u64::from_le_bytes);
            case.column.kind == MYSQL_TYPE_DATETIME
                && number.is_ok_and(|number| number >= 10_u64.pow(14))
        },
    },
];

#[derive(Debug)]
pub(super) struct Disagreement<'a> {
    pub(super) column: &'a Column,
    pub(super) ours: &'a BinlogCell<'a>,
    pub(super) theirs: &'a Theirs,
}

impl Disagreement<'_> {
    /// Whether the column has this type, and `mysql_common` reads this value.
    fn is(&self, kind: ColumnType, value: Ours) -> bool {
        let Theirs::Value(theirs) = self.theirs else {
            return false;
        };
        self.column.kind == kind && self.column.translate(theirs) == Some(value)
    }
}

/// Returns the event's body with the opposite of each time at which `mysql_common` would panic. A panic would take all
/// other values of the row out of the comparison.
pub(super) fn without_overflows(rows: &BinlogRows<'_>, columns: &[Column]) -> Vec<u8> {
    let mut body = rows.body.to_vec();
    for image in &rows.images {
        for (cell, column) in image.iter().zip(columns) {
            if overflows(column, cell.bytes) {
                let stored = u32::from_be_bytes(cell.bytes.try_into().expect("four bytes"));
                let start = cell.bytes.as_ptr().addr() - rows.body.as_ptr().addr();
                body[start..start + 4].copy_from_slice(&stored.wrapping_neg().to_be_bytes());
            }
        }
    }
    body
}

/// A time with a fraction of one byte is stored as a number of four bytes, with 2^31 for zero.
fn overflows(column: &Column, stored: &[u8]) -> bool {
    column.kind == MYSQL_TYPE_TIME2 && matches!(stored, [0..0x80, _, _, 1..=0xff])
}

/// Whether the readers give the column's values different lengths, so that nothing after it can be compared. No server
/// describes a column so.
pub(super) fn has_another_length(column: &Column) -> bool {
    match (column.kind, &column.metadata[..]) {
        // `mysql_common` does not look at the width of a document's length.
        (MYSQL_TYPE_JSON, width) => width != [4],
        // Klamm takes these as CHAR.
        (MYSQL_TYPE_ENUM, &[kind, width]) => kind != MYSQL_TYPE_ENUM as u8 || width > 2,
        (MYSQL_TYPE_SET, &[kind, width]) => kind != MYSQL_TYPE_SET as u8 || width > 8,
        // `mysql_common` has a rule of its own for a CHAR without a type.
        (MYSQL_TYPE_STRING, &[kind, _]) => kind == 0,
        _ => false,
    }
}

/// Whether a server can have written this value into a document. `mysql_common` prints the others in ways of its own.
pub(super) fn is_comparable_in_json(scalar: &JsonScalar) -> bool {
    match scalar {
        JsonScalar::Number(JsonNumber::Double(number)) => number.is_finite(),
        JsonScalar::Number(JsonNumber::Decimal(decimal)) => {
            !decimal.to_string().strip_prefix('-').is_some_and(is_zero)
        }
        JsonScalar::DateTime(time) => time.year <= 9999 && time.second_part < 1_000_000,
        _ => true,
    }
}

fn is_zero(decimal: &str) -> bool {
    decimal.bytes().all(|byte| matches!(byte, b'0' | b'.'))
}

#[cfg(test)]
mod tests {
    use mysql_common::binlog::misc::my_time_packed_from_binary;

    use super::super::columns::{Sample, binlog};
    use super::super::panics::contained;
    use super::super::{Tally, read};
    use super::*;

    fn tally(kind: ColumnType, metadata: &'static [u8], value: &[u8]) -> Tally {
        let sample = Sample {
            definition: "INT",
            kind,
            metadata,
            values: vec![value.to_vec()],
        };
        let mut tally = Tally::default();
        read(&binlog(&sample), &mut tally);
        tally
    }

    /// A rule that a new version of `mysql_common` does not need must go.
    #[test]
    fn each_known_difference_exists() {
        let cases: [(_, &[u8], &[u8]); KNOWN.len()] = [
            (MYSQL_TYPE_YEAR, &[], &[0]),
            (MYSQL_TYPE_INT24, &[], &[0xff; 3]),
            (MYSQL_TYPE_TIMESTAMP2, &[0], &[0x80, 0, 0, 0]),
            (MYSQL_TYPE_TIME, &[], &[0xff; 3]),
            (MYSQL_TYPE_TIME2, &[2], &[0x7f, 0xff, 0xff, 0xff]),
            (MYSQL_TYPE_NEWDECIMAL, &[2, 1], &[0x7f, 0xff]),
            (MYSQL_TYPE_TIMESTAMP2, &[2], &[0, 0, 0, 9, 0x80]),
            (MYSQL_TYPE_DATETIME2, &[0], &[0x7f, 0, 0, 0, 1]),
            (MYSQL_TYPE_DATETIME, &[], &[0xff; 8]),
        ];
        for ((kind, metadata, value), known) in cases.into_iter().zip(KNOWN) {
            let excused = tally(kind, metadata, value).excused;
            assert_eq!(Vec::from_iter(excused.into_keys()), [known.reason]);
        }
    }

    #[test]
    fn a_panic_of_the_second_reader_is_no_finding() {
        let read = || my_time_packed_from_binary(&[0x7f, 0xff, 0xff, 0xff][..], 2);
        assert!(contained(read).is_none());
    }
}
