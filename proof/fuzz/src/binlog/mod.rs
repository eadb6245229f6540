//! Input: a byte whose lowest bit chooses MariaDB, and the packets in which a server sends its binlog.
//!
//! `mysql_common` reads each event with rows too. Where both readers accept a row image, its values must agree.

mod columns;
mod differences;
mod json;
mod opinion;
mod panics;

use std::collections::BTreeMap;

use klamm_capture::unstable::{BinlogRows, Parsers};

pub(crate) use self::columns::first_inputs;
use self::differences::{Disagreement, KNOWN};
use self::opinion::Opinion;

/// Counts of the values that both readers have read.
#[derive(Debug, Default)]
pub struct Tally {
    /// The values that agree, by their type's name.
    pub agreed: BTreeMap<String, usize>,
    /// The values that differ, by the reason.
    pub excused: BTreeMap<&'static str, usize>,
    /// The events at which `mysql_common` has panicked.
    pub panics: usize,
}

/// Returns whether all events were read, and rows among them.
pub fn run(input: &[u8]) -> bool {
    read(input, &mut Tally::default())
}

/// Does what [`run`] does, and counts the compared values.
pub fn read(input: &[u8], tally: &mut Tally) -> bool {
    let Some((server, packets)) = input.split_first() else {
        return false;
    };
    let mut witness = |rows: &BinlogRows<'_>| compare(rows, tally);
    let reading = Parsers::read_binlog(packets, server & 1 == 1, &mut witness);
    crate::block_on(reading).is_ok_and(|rows| rows > 0)
}

fn compare(rows: &BinlogRows<'_>, tally: &mut Tally) {
    // The images before a panic are still compared.
    let mut opinion = Opinion::default();
    if panics::contained(|| opinion.read(rows)).is_none() {
        tally.panics += 1;
    }

    for (ours, theirs) in rows.images.iter().zip(&opinion.images) {
        assert_eq!(ours.len(), theirs.len(), "the number of columns");
        for ((ours, theirs), column) in ours.iter().zip(theirs).zip(&opinion.columns) {
            if column.agrees(&ours.value, theirs) {
                *tally.agreed.entry(column.name_for(theirs)).or_default() += 1;
                continue;
            }

            let disagreement = Disagreement {
                column,
                ours,
                theirs,
            };
            let Some(known) = KNOWN.iter().find(|known| (known.applies)(&disagreement)) else {
                panic!("{disagreement:?}");
            };
            *tally.excused.entry(known.reason).or_default() += 1;
        }
    }
}

#[cfg(test)]
mod tests {
    use std::panic::catch_unwind;

    use klamm_capture::unstable::{BinlogCell, BinlogValue};

    use super::*;

    /// Returns a value that is wrong by the smallest amount.
    fn misread(value: &BinlogValue) -> BinlogValue {
        match value {
            BinlogValue::Integer(number) => BinlogValue::Integer(number + 1),
            BinlogValue::Time(us) => BinlogValue::Time(us + 1),
            BinlogValue::Instant(us) => BinlogValue::Instant(us + 1),
            BinlogValue::Civil(parts, us) => BinlogValue::Civil(*parts, us + 1),
            BinlogValue::Bytes(bytes) => BinlogValue::Bytes(bytes[1..].to_vec()),
            BinlogValue::Json(text) => BinlogValue::Json(text.replacen("true", "false", 1)),
            other => panic!("no generated input begins with {other:?}"),
        }
    }

    #[test]
    fn a_misread_value_is_a_finding() {
        for (name, input) in first_inputs() {
            let mut findings = 0;
            let mut witness = |rows: &BinlogRows<'_>| {
                let right = &rows.images[0][0];
                let wrong = BinlogCell {
                    bytes: right.bytes,
                    value: misread(&right.value),
                };
                let rows = BinlogRows {
                    images: vec![vec![wrong]],
                    ..*rows
                };
                let result = catch_unwind(|| compare(&rows, &mut Tally::default()));
                findings += usize::from(result.is_err());
            };

            let reading = Parsers::read_binlog(&input[1..], false, &mut witness);
            assert!(crate::block_on(reading).is_ok(), "{name}");
            assert_eq!(findings, 1, "{name}");
        }
    }
}
