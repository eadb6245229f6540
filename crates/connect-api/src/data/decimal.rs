//! Exact decimals: an integer of any size and the place of its point.

use std::fmt;
use std::str::FromStr;

use num_bigint::{BigInt, Sign};

use crate::Error;

/// An exact decimal: `unscaled` divided by ten to the power of `scale`.
///
/// ```
/// use klamm_connect_api::data::Decimal;
///
/// let price: Decimal = "12.50".parse()?;
/// assert_eq!((price.scale(), price.to_string()), (2, "12.50".to_owned()));
/// # Ok::<(), klamm_connect_api::Error>(())
/// ```
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Decimal {
    unscaled: BigInt,
    scale: i32,
}

/// The most digits that a text may have with its exponent written out. The bound protects memory.
const DIGITS_MAX: i64 = 100_000;

impl Decimal {
    /// Returns `unscaled` divided by ten to the power of `scale`.
    pub fn new(unscaled: impl Into<BigInt>, scale: i32) -> Self {
        Self {
            unscaled: unscaled.into(),
            scale,
        }
    }

    /// Reads Kafka's stored form: the unscaled number's two's complement, most significant byte
    /// first.
    pub fn from_bytes(bytes: &[u8], scale: i32) -> Self {
        Self {
            unscaled: BigInt::from_signed_bytes_be(bytes),
            scale,
        }
    }

    /// Returns the unscaled number's two's complement, most significant byte first.
    pub fn to_bytes(&self) -> Vec<u8> {
        let Ok(small) = i64::try_from(&self.unscaled) else {
            return self.unscaled.to_signed_bytes_be();
        };
        let sign_bits = (small ^ (small >> 63)).leading_zeros() as usize;
        small.to_be_bytes()[(sign_bits - 1) / 8..].to_vec()
    }

    /// Returns the number of digits after the point.
    pub fn scale(&self) -> i32 {
        self.scale
    }

    /// Returns the number without its point.
    pub fn unscaled(&self) -> &BigInt {
        &self.unscaled
    }

    /// Returns this number with another scale; `None` if digits would be lost.
    pub fn with_scale(&self, scale: i32) -> Option<Self> {
        let more = i64::from(scale) - i64::from(self.scale);
        if more == 0 || more.abs() > DIGITS_MAX {
            return (more == 0).then(|| self.clone());
        }

        let factor = BigInt::from(10).pow(more.unsigned_abs() as u32);
        if more >= 0 {
            return Some(Self {
                unscaled: &self.unscaled * factor,
                scale,
            });
        }
        let whole = &self.unscaled / &factor;
        (&whole * &factor == self.unscaled).then_some(Self {
            unscaled: whole,
            scale,
        })
    }

    /// Returns the number without its fraction.
    pub fn to_integer(&self) -> BigInt {
        let power = BigInt::from(10).pow(self.scale.unsigned_abs().min(DIGITS_MAX as u32));
        if self.scale >= 0 {
            &self.unscaled / power
        } else {
            &self.unscaled * power
        }
    }

    /// Returns the nearest double.
    pub fn to_f64(&self) -> f64 {
        format!("{}e{}", self.unscaled, -i64::from(self.scale))
            .parse()
            .unwrap_or(f64::NAN)
    }

    /// Returns the number without an exponent, as in `0.00000012`, unless that takes more than
    /// 100,000 zeros.
    pub fn to_plain_string(&self) -> String {
        let (sign, digits) = self.digits();
        if i64::from(self.scale).abs() > DIGITS_MAX {
            return format!("{sign}{digits}E{:+}", -i64::from(self.scale));
        }
        if self.scale <= 0 {
            let zeros = if digits == "0" {
                0
            } else {
                self.scale.unsigned_abs() as usize
            };
            return format!("{sign}{digits}{}", "0".repeat(zeros));
        }

        let scale = self.scale as usize;
        // `format!` cannot pad this, since it panics at a width above 65,535.
        let padded = "0".repeat((scale + 1).saturating_sub(digits.len())) + &digits;
        let point = padded.len() - scale;
        format!("{sign}{}.{}", &padded[..point], &padded[point..])
    }

    fn digits(&self) -> (&'static str, String) {
        let sign = if self.unscaled.sign() == Sign::Minus {
            "-"
        } else {
            ""
        };
        (sign, self.unscaled.magnitude().to_string())
    }
}

/// As Java prints it: with an exponent if the number is very small or its scale negative.
impl fmt::Display for Decimal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (sign, digits) = self.digits();
        let exponent = digits.len() as i64 - 1 - i64::from(self.scale);
        if self.scale >= 0 && exponent >= -6 {
            return f.write_str(&self.to_plain_string());
        }

        let point = if digits.len() > 1 { "." } else { "" };
        write!(f, "{sign}{}{point}{}", &digits[..1], &digits[1..])?;
        if exponent == 0 {
            Ok(())
        } else {
            write!(f, "E{exponent:+}")
        }
    }
}

impl FromStr for Decimal {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self, Error> {
        parse(text).ok_or_else(|| Error::data(format!("{text:?} is not a decimal number")))
    }
}

fn parse(text: &str) -> Option<Decimal> {
    let (mantissa, exponent) = match text.bytes().position(|byte| matches!(byte, b'e' | b'E')) {
        Some(at) => (&text[..at], text[at + 1..].parse::<i32>().ok()?),
        None => (text, 0),
    };

    let unsigned = mantissa.strip_prefix(['-', '+']).unwrap_or(mantissa);
    let (whole, fraction) = unsigned.split_once('.').unwrap_or((unsigned, ""));
    let digits = || whole.bytes().chain(fraction.bytes());
    let count = (whole.len() + fraction.len()) as i64;
    if !(1..=DIGITS_MAX).contains(&count) || !digits().all(|byte| byte.is_ascii_digit()) {
        return None;
    }

    // Up to 19 digits always fit into a `u64`, which avoids a copy and the parser for big integers.
    let unscaled: BigInt = if count <= u64::MAX.ilog10().into() {
        digits()
            .fold(0, |number: u64, digit| {
                number * 10 + u64::from(digit - b'0')
            })
            .into()
    } else {
        [whole, fraction].concat().parse().ok()?
    };
    let scale = i32::try_from(fraction.len() as i64 - i64::from(exponent)).ok()?;
    Some(Decimal {
        unscaled: if mantissa.starts_with('-') {
            -unscaled
        } else {
            unscaled
        },
        scale,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn short_numbers_are_read_and_stored_as_long_ones() {
        let powers = (0..70)
            .map(|bits| 1_i128 << bits)
            .chain((0..22).map(|zeros| 10_i128.pow(zeros)));
        for number in powers.flat_map(|it| [it - 1, it, it + 1, 1 - it, -it, -1 - it]) {
            let decimal: Decimal = number.to_string().parse().unwrap();
            assert_eq!(decimal, Decimal::new(number, 0));
            assert_eq!(
                decimal.to_bytes(),
                BigInt::from(number).to_signed_bytes_be(),
                "{number}"
            );
        }
    }

    #[test]
    fn texts_are_those_of_java() {
        let cases = [
            ("12.50", "12.50", "12.50"),
            ("-0.05", "-0.05", "-0.05"),
            ("1E+3", "1E+3", "1000"),
            ("1.5e3", "1.5E+3", "1500"),
            ("0.0000001", "1E-7", "0.0000001"),
            ("0", "0", "0"),
        ];
        for (text, shown, plain) in cases {
            let decimal: Decimal = text.parse().unwrap();
            assert_eq!(
                (decimal.to_string(), decimal.to_plain_string()),
                (shown.to_owned(), plain.to_owned())
            );
            assert_eq!(
                Decimal::from_bytes(&decimal.to_bytes(), decimal.scale()),
                decimal
            );
        }
        for text in ["", "-", ".", "1x", "1e", "0x5", "1e99999999999"] {
            assert!(text.parse::<Decimal>().is_err(), "{text:?} is no number");
        }
    }

    #[test]
    fn a_huge_scale_is_written_out() {
        let decimal: Decimal = "-1e-70000".parse().unwrap();
        assert_eq!(
            decimal.to_plain_string(),
            format!("-0.{}1", "0".repeat(69_999))
        );
    }
}
