//! Tells from a number's text whether a narrower type would change it.

/// The digits of a decimal number, without its sign. Any exponent is cheap.
///
/// ```
/// use klamm_connect_api::data::Digits;
///
/// assert_eq!(Digits::parse("-0.00490").unwrap().scale(), 4);
/// assert!(!Digits::parse("9007199254740993").unwrap().fits_f64());
/// ```
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Digits {
    /// Without zeros at either end; empty for zero.
    significant: String,
    exponent: i64,
}

impl Digits {
    /// Parses a number; `None` unless the text is digits with an optional sign, point and exponent.
    pub fn parse(text: &str) -> Option<Self> {
        let text = text.strip_prefix(['-', '+']).unwrap_or(text);
        let (mantissa, exponent) = text.split_once(['e', 'E']).unwrap_or((text, "0"));
        let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
        let all = [whole, fraction].concat();
        if all.is_empty() || !all.bytes().all(|byte| byte.is_ascii_digit()) {
            return None;
        }

        let exponent = i64::from(exponent.parse::<i32>().ok()?);
        let significant = all.trim_matches('0');
        let zeros = all.len() - all.trim_end_matches('0').len();
        let exponent = if significant.is_empty() {
            0
        } else {
            exponent + zeros as i64 - fraction.len() as i64
        };
        Some(Self {
            significant: significant.to_owned(),
            exponent,
        })
    }

    /// Returns how many digits the number needs after the point; negative for a multiple of ten.
    pub fn scale(&self) -> i64 {
        -self.exponent
    }

    /// Whether the nearest double prints as these digits, in its shortest form or with up to 17.
    pub fn fits_f64(&self) -> bool {
        self.is_short(f64::DIGITS, 290)
            || self
                .text()
                .parse()
                .is_ok_and(|float: f64| self.is_print_of(float, 17))
    }

    /// Like [`fits_f64`](Self::fits_f64), for a float of 32 bits, which may also have been widened
    /// to a double.
    pub fn fits_f32(&self) -> bool {
        self.is_short(f32::DIGITS, 30)
            || self.text().parse().is_ok_and(|float: f32| {
                self.is_print_of(float, 9) || self.is_print_of(f64::from(float), 0)
            })
    }

    fn is_short(&self, digits_max: u32, exponent_max: i64) -> bool {
        self.significant.len() <= digits_max as usize && self.exponent.abs() <= exponent_max
    }

    fn text(&self) -> String {
        format!("{}e{}", self.significant, self.exponent)
    }

    fn is_print_of(&self, float: impl std::fmt::LowerExp, digits_max: usize) -> bool {
        let is_same = |text: String| Self::parse(&text).as_ref() == Some(self);
        let count = self.significant.len();
        is_same(format!("{float:e}"))
            || ((1..=digits_max).contains(&count) && is_same(format!("{float:.0$e}", count - 1)))
    }
}

#[cfg(test)]
mod tests {
    use klamm_random::Random;

    use super::*;

    #[test]
    fn narrowing_is_noticed() {
        for (text, scale, fits_f32, fits_f64) in [
            ("-0.000", 0, true, true),
            ("1200", -2, true, true),
            ("1.5E-3", 4, true, true),
            ("0.10000000149011612", 17, true, true),
            ("0.10000000000000001", 17, false, true),
            ("1234567.891", 3, false, true),
            ("16777217", 0, false, true),
            ("99999999999999.99", 2, false, false),
            ("1e400", -400, false, false),
            ("1e-2000000000", 2_000_000_000, false, false),
        ] {
            let digits = Digits::parse(text).unwrap();
            assert_eq!(
                (digits.scale(), digits.fits_f32(), digits.fits_f64()),
                (scale, fits_f32, fits_f64),
                "{text}"
            );
        }
        assert!(
            ["", ".", "-", "1e", "1.2.3", "NaN", "0x1", "2024-01-01"]
                .iter()
                .all(|it| Digits::parse(it).is_none())
        );
    }

    #[test]
    fn every_float_fits_itself_and_no_text_panics() {
        let mut random = Random::new(1);
        for _ in 0..2000 {
            let bits = random.next_u64();
            let (wide, narrow) = (f64::from_bits(bits), f32::from_bits(bits as u32));
            assert!(
                !wide.is_finite() || Digits::parse(&wide.to_string()).unwrap().fits_f64(),
                "{wide:e}"
            );
            assert!(
                !narrow.is_finite() || Digits::parse(&narrow.to_string()).unwrap().fits_f32(),
                "{narrow:e}"
            );
            let text = String::from_iter(
                bits.to_be_bytes()
                    .map(|byte| ['0', '9', '9', '1', '.', 'e', '-', 'é'][usize::from(byte % 8)]),
            );
            assert!(
                Digits::parse(&text).is_none_or(|digits| digits.fits_f64() || !digits.fits_f32()),
                "{text}"
            );
        }
    }
}
