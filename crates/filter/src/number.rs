//! Decimal numbers of any length, compared by their digits.

use std::cmp::Ordering;

/// The number `sign` × 0.`digits` × 10 ^ `exponent`. Equal numbers have equal fields.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Number {
    sign: i8,
    exponent: i128,
    /// Without zeros at either end.
    digits: String,
}

/// Returns how many digits a number has between its leading and its trailing zeros; `None` for another text.
pub fn significant_digits(text: &str) -> Option<usize> {
    Number::parse(text).map(|number| number.digits.len())
}

impl Number {
    /// Reads JSON's numbers, also with leading zeros. `None` if the exponent has more than 64 bits.
    pub(crate) fn parse(text: &str) -> Option<Self> {
        let (sign, text) = text.strip_prefix('-').map_or((1, text), |rest| (-1, rest));
        let (mantissa, exponent) = text.split_once(['e', 'E']).unwrap_or((text, "0"));
        let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, "0"));
        let are_digits =
            |part: &str| !part.is_empty() && part.bytes().all(|byte| byte.is_ascii_digit());
        if !are_digits(whole) || !are_digits(fraction) {
            return None;
        }
        let exponent: i64 = exponent.parse().ok()?;

        let all = [whole, fraction].concat();
        let digits = all.trim_start_matches('0');
        if digits.is_empty() {
            return Some(Self {
                sign: 0,
                exponent: 0,
                digits: String::new(),
            });
        }

        let exponent = i128::from(exponent) + digits.len() as i128 - fraction.len() as i128;
        Some(Self {
            sign,
            exponent,
            digits: digits.trim_end_matches('0').to_owned(),
        })
    }

    pub(crate) fn compare(&self, other: &Self) -> Ordering {
        let size = (self.exponent, &self.digits).cmp(&(other.exponent, &other.digits));
        self.sign
            .cmp(&other.sign)
            .then(if self.sign < 0 { size.reverse() } else { size })
    }
}
