//! `--from`: where consuming begins.

use klamm_reader::Boundary;

use crate::terminal::failure::Failure;
use crate::terminal::quantities::time_unless_number;

/// Where to begin in every partition.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Position {
    Beginning,
    End,
    Offset(i64),
    /// So many records before the end.
    BeforeEnd(i64),
    /// The first record at or after a time, in milliseconds since 1970.
    Time(i64),
}

impl Position {
    /// Parses `--from`.
    pub(crate) fn parse(text: &str) -> Result<Self, String> {
        match text {
            "beginning" | "earliest" => return Ok(Self::Beginning),
            "end" | "latest" => return Ok(Self::End),
            _ => {}
        }

        if let Some(offset) = parse_offset(text) {
            return Ok(offset);
        }
        time_unless_number(text).map(Self::Time).ok_or_else(|| {
            format!("'{text}' is not a valid start position: expected beginning, end, an offset, -N for the last \
             N, or a time such as 2h or 2026-03-31T18:00:00Z")
        })
    }

    /// Parses a place that needs no counting of records.
    pub(crate) fn parse_boundary(text: &str) -> Result<Boundary, String> {
        let boundary = Self::parse(text).ok().and_then(Self::boundary);
        boundary.ok_or_else(|| {
            "expected an offset, or a time such as 2h or 2026-03-31T18:00:00Z".to_owned()
        })
    }

    /// Fails if this start is after the end that `--until` gives.
    pub(crate) fn check_before(self, until: Boundary) -> Result<(), Failure> {
        match (self, until) {
            (Self::Time(first), Boundary::Time(last))
            | (Self::Offset(first), Boundary::Offset(last))
                if first > last =>
            {
                Err(Failure::usage(
                    "--from must be earlier than --until; swap them",
                ))
            }
            _ => Ok(()),
        }
    }

    /// `None` for a number of records.
    pub(super) fn boundary(self) -> Option<Boundary> {
        match self {
            Self::Beginning => Some(Boundary::Beginning),
            Self::End => Some(Boundary::End),
            Self::Offset(offset) => Some(Boundary::Offset(offset)),
            Self::Time(ms) => Some(Boundary::Time(ms)),
            Self::BeforeEnd(_) => None,
        }
    }
}

fn parse_offset(text: &str) -> Option<Position> {
    let number: i64 = text.parse().ok()?;
    if text.starts_with('-') {
        number.checked_neg().map(Position::BeforeEnd)
    } else {
        Some(Position::Offset(number))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn positions() {
        let table = [
            ("beginning", Position::Beginning),
            ("earliest", Position::Beginning),
            ("end", Position::End),
            ("0", Position::Offset(0)),
            ("42", Position::Offset(42)),
            ("-10", Position::BeforeEnd(10)),
            ("@42", Position::Time(42)),
            ("@1970-01-02", Position::Time(86_400_000)),
            ("1970-01-02", Position::Time(86_400_000)),
        ];
        for (text, position) in table {
            assert_eq!(Position::parse(text), Ok(position), "{text}");
        }
        for text in ["", "start", "@", "--1", "1.5"] {
            assert!(Position::parse(text).is_err(), "{text}");
        }
        assert!(matches!(Position::parse("2h"), Ok(Position::Time(_))));
    }
}
