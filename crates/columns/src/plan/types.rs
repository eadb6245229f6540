//! Plans the type that a column needs when the type of its field has changed.
//!
//! A column only grows: its new type holds each of its values exactly, and each value of the field.

use klamm_connect_api::data::{Decimal, Digits};

use crate::types::Kind;

const UUID_GROUPS: [usize; 5] = [8, 4, 4, 4, 12];

/// The digits that an exact number may have before and after its point.
#[derive(Clone, Copy)]
struct Places {
    whole: i32,
    fraction: i32,
}

/// The change that gives a column the type of its field.
#[derive(Debug, Clone, Copy, PartialEq)]
pub enum Retyping {
    /// It has that type, or is a larger integer.
    None,
    /// The field's type holds all of its values.
    Widen,
    /// It may lose values.
    Convert,
}

/// Returns what a column needs to have the type of its field. An integer never shrinks.
pub fn retyping(column: Kind, field: Kind) -> Retyping {
    let is_integer = |kind| matches!(kind, Kind::Int16 | Kind::Int32 | Kind::Int64);
    match widened(column, field) {
        None if column == field || (is_integer(column) && is_integer(field)) => Retyping::None,
        Some(wider) if wider == field => Retyping::Widen,
        _ => Retyping::Convert,
    }
}

/// Returns the type that a column needs to take all values of a field. `None` if it has that type,
/// or if there is none.
pub fn widened(column: Kind, field: Kind) -> Option<Kind> {
    use Kind::{Float32, Float64, Int16, Int32, Int64, Numeric, Text, Uuid};
    let is_exact = |kind| matches!(kind, Int16 | Int32 | Int64 | Kind::Decimal { .. } | Numeric);

    let needed = match (column, field) {
        (Int16, Int32 | Int64) | (Int32, Int64) | (Float32, Float64) => field,
        (Int16 | Int32 | Int64, Int16 | Int32 | Int64) => column,
        (Int16 | Int32, Float32 | Float64) => Float64,
        (_, Float32 | Float64) if is_exact(column) => Numeric,
        (_, Text) if is_exact(column) || column == Uuid => Text,
        _ if is_exact(column) && is_exact(field) => match places(column).zip(places(field)) {
            Some((own, other)) => {
                let scale = own.fraction.max(other.fraction);
                Kind::decimal(Some(own.whole.max(other.whole) + scale), scale)
            }
            None => Numeric,
        },
        _ => column,
    };
    (needed != column).then_some(needed)
}

/// Whether a column that could be [widened] holds a field's value as it is. A text must read the
/// same afterwards, so `007` is no integer.
pub fn holds(column: Kind, field: Kind, value: &str) -> bool {
    let stored = match column {
        Kind::Int16 => value.parse::<i16>().ok().map(|number| number.to_string()),
        Kind::Int32 => value.parse::<i32>().ok().map(|number| number.to_string()),
        Kind::Int64 => value.parse::<i64>().ok().map(|number| number.to_string()),
        Kind::Decimal { precision, scale } => {
            let number = value.parse::<Decimal>().ok();
            let has_room = |number: &Decimal| {
                let digits = number.unscaled().magnitude().to_string().len();
                precision.is_none_or(|precision| digits <= precision as usize)
            };
            number
                .and_then(|number| number.with_scale(scale))
                .filter(has_room)
                .map(|number| number.to_plain_string())
        }
        Kind::Numeric => Digits::parse(value)
            .and(value.parse::<Decimal>().ok())
            .map(|number| number.to_plain_string()),
        Kind::Float32 => return Digits::parse(value).is_none_or(|digits| digits.fits_f32()),
        Kind::Uuid => {
            let is_digit = |digit: u8| matches!(digit, b'0'..=b'9' | b'a'..=b'f' | b'-');
            return value.split('-').map(str::len).eq(UUID_GROUPS) && value.bytes().all(is_digit);
        }
        _ => return true,
    };
    stored.is_some_and(|stored| field != Kind::Text || stored == value)
}

/// `None` for a number without a bound.
fn places(kind: Kind) -> Option<Places> {
    let integer = |whole| Places { whole, fraction: 0 };
    match kind {
        Kind::Int16 => Some(integer(5)),
        Kind::Int32 => Some(integer(10)),
        Kind::Int64 => Some(integer(19)),
        Kind::Decimal { precision, scale } => Some(Places {
            whole: precision? - scale,
            fraction: scale,
        }),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::Kind::{Boolean, Float32, Float64, Int16, Int32, Int64, Numeric, Text, Uuid};
    use super::*;

    fn decimal(precision: i32, scale: i32) -> Kind {
        Kind::decimal(Some(precision), scale)
    }

    #[test]
    fn a_column_grows_to_hold_its_own_values_and_the_fields() {
        for (column, field, expected) in [
            (Int32, Int64, Int64),
            (Int32, Float64, Float64),
            (Int64, Float64, Numeric),
            (Float32, Float64, Float64),
            (decimal(6, 2), decimal(12, 4), decimal(12, 4)),
            (decimal(12, 2), decimal(6, 4), decimal(14, 4)),
            (Int32, decimal(6, 2), decimal(12, 2)),
            (decimal(6, 2), Int64, decimal(21, 2)),
            (decimal(6, 2), Numeric, Numeric),
            (Int32, Text, Text),
            (Uuid, Text, Text),
        ] {
            assert_eq!(
                widened(column, field),
                Some(expected),
                "{column:?} {field:?}"
            );
            assert_eq!(widened(expected, field), None, "{expected:?} {field:?}");
        }
    }

    #[test]
    fn a_column_never_shrinks_or_changes_its_values() {
        for (column, field) in [
            (Int64, Int16),
            (decimal(12, 4), decimal(6, 2)),
            (Numeric, Int64),
            (Text, Int32),
            (Float64, Float32),
            (Float64, Numeric),
            (Float64, Text),
            (Int32, Boolean),
        ] {
            assert_eq!(widened(column, field), None, "{column:?} {field:?}");
        }
    }

    #[test]
    fn a_value_is_held_only_exactly() {
        for (column, field, held, other) in [
            (Int32, Int64, "-2147483648", "2147483648"),
            (Int32, Text, "7", "007"),
            (decimal(6, 2), decimal(12, 4), "9999.9900", "1.2345"),
            (decimal(6, 2), decimal(12, 2), "-9999.99", "10000.00"),
            (Numeric, Text, "1.50", "1e3"),
            (Float32, Float64, "0.5", "0.123456789012"),
            (
                Uuid,
                Text,
                "a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11",
                "a0eebc99",
            ),
        ] {
            assert!(holds(column, field, held), "{held}");
            assert!(!holds(column, field, other), "{other}");
        }
    }
}
