//! Avro's logical types as people write and read them: decimals as their digits, times in ISO 8601.

use jiff::{SignedDuration, Timestamp, civil};
use num_bigint::BigInt;
use serde_json::Value;

use super::{Encode, Kind, Type, take_long};
use crate::ValueError;
use crate::given::Given;
use crate::limits::DECIMAL_DIGITS_MAX;

const EPOCH: civil::DateTime = civil::datetime(1970, 1, 1, 0, 0, 0, 0);
const DAY_NS: i128 = 86_400_000_000_000;
const DURATION_PARTS: [&str; 3] = ["months", "days", "milliseconds"];

#[derive(Clone, Copy, PartialEq)]
pub(super) enum Logical {
    /// `size` is that of a `fixed`.
    Decimal {
        precision: i64,
        scale: i64,
        size: Option<usize>,
    },
    /// A decimal that carries its own scale.
    BigDecimal,
    Date,
    /// Each of these three holds the count of its digits after the second's point.
    Time(usize),
    Instant(usize),
    Local(usize),
    Uuid,
    Duration,
}

impl Logical {
    /// `None` for a logical type that is unknown or stands on the wrong type; the specification ignores those.
    pub(super) fn of(of: &Type) -> Option<Self> {
        let properties = &of.notes.properties;
        let number = |name| properties.get(name).and_then(Value::as_i64);
        // Converting digits takes quadratic time, so a decimal with a huge scale or size stays plain bytes. A decimal
        // without a precision may have any number of digits.
        let decimal = |size| {
            let scale = Some(number("scale").unwrap_or(0))
                .filter(|scale| scale.unsigned_abs() <= DECIMAL_DIGITS_MAX)?;
            Some(Self::Decimal {
                precision: number("precision").unwrap_or(i64::MAX),
                scale,
                size,
            })
        };

        Some(match (properties.get("logicalType")?.as_str()?, &of.kind) {
            ("decimal", Kind::Primitive("bytes")) => decimal(None)?,
            ("decimal", Kind::Fixed(size)) if *size as u64 <= DECIMAL_DIGITS_MAX => {
                decimal(Some(*size))?
            }
            ("big-decimal", Kind::Primitive("bytes")) => Self::BigDecimal,
            ("date", Kind::Primitive("int")) => Self::Date,
            ("time-millis", Kind::Primitive("int")) => Self::Time(3),
            ("time-micros", Kind::Primitive("long")) => Self::Time(6),
            ("timestamp-millis", Kind::Primitive("long")) => Self::Instant(3),
            ("timestamp-micros", Kind::Primitive("long")) => Self::Instant(6),
            ("timestamp-nanos", Kind::Primitive("long")) => Self::Instant(9),
            ("local-timestamp-millis", Kind::Primitive("long")) => Self::Local(3),
            ("local-timestamp-micros", Kind::Primitive("long")) => Self::Local(6),
            ("local-timestamp-nanos", Kind::Primitive("long")) => Self::Local(9),
            ("uuid", Kind::Fixed(16)) => Self::Uuid,
            ("duration", Kind::Fixed(12)) => Self::Duration,
            _ => return None,
        })
    }

    /// Returns the meaning of an `int` or `long`; `None` if it is beyond the calendar.
    pub(super) fn show_number(self, number: i64) -> Option<Value> {
        let nanoseconds = i128::from(number) * self.unit_ns()?;
        let since = SignedDuration::new(
            (nanoseconds / 1_000_000_000).try_into().ok()?,
            (nanoseconds % 1_000_000_000) as i32,
        );
        let at = EPOCH
            .checked_add(since)
            .ok()
            .filter(|at| at.year() >= 1 && at.date() < civil::Date::MAX)?;

        let text = match self {
            Self::Time(digits) => (0..DAY_NS)
                .contains(&nanoseconds)
                .then(|| format!("{:.digits$}", at.time()))?,
            Self::Instant(digits) => format!("{at:.digits$}Z"),
            Self::Local(digits) => format!("{at:.digits$}"),
            _ => at.date().to_string(),
        };
        Some(text.into())
    }

    /// Returns the meaning of `bytes` or a `fixed`; `None` if they have none.
    pub(super) fn show_bytes(self, mut bytes: &[u8]) -> Option<Value> {
        Some(match self {
            Self::Decimal { scale, .. } => decimal_text(bytes, scale)?.into(),
            Self::BigDecimal => {
                let size = take_long(&mut bytes)?.try_into().ok()?;
                let unscaled = bytes.split_off(..size)?;
                let scale = take_long(&mut bytes)?;
                if !bytes.is_empty() {
                    return None;
                }
                decimal_text(unscaled, scale)?.into()
            }
            Self::Uuid => uuid_text(bytes.try_into().ok()?).into(),
            _ => DURATION_PARTS
                .into_iter()
                .zip(
                    bytes
                        .as_chunks()
                        .0
                        .iter()
                        .map(|part| u32::from_le_bytes(*part)),
                )
                .collect(),
        })
    }

    pub(super) fn is_decimal(self) -> bool {
        matches!(self, Self::Decimal { .. } | Self::BigDecimal)
    }

    /// Returns whether an underlying value of the other type is one of this type too.
    pub(super) fn has_unit_of(self, other: Self) -> bool {
        match (self, other) {
            (Self::Decimal { scale, .. }, Self::Decimal { scale: other, .. }) => scale == other,
            (Self::Instant(own) | Self::Local(own), Self::Instant(other) | Self::Local(other)) => {
                own == other
            }
            _ => self == other,
        }
    }

    /// Returns the underlying number or bytes of a value; `None` if it has that form already.
    pub(super) fn underlying(
        self,
        value: &Given<'_>,
    ) -> Result<Option<Given<'static>>, ValueError> {
        if self.is_decimal() {
            return self.underlying_decimal(value);
        }

        let owned = |bytes: &[u8]| Given::Bytes(bytes.to_vec().into());
        let (converted, wanted) = match (self, value.text(), value.members()) {
            (Self::Uuid, Some(text), _) => (uuid_bytes(text).map(|bytes| owned(&bytes)), "a UUID"),
            (Self::Duration, _, Some(given)) => {
                let part = |name| {
                    let member = given.iter().find(|member| member.name == name)?;
                    member.value.integer().map(u32::to_le_bytes)
                };
                let parts: Option<Vec<_>> = DURATION_PARTS.into_iter().map(part).collect();
                // A member beside the three parts would be lost, so it is refused.
                let parts = parts.filter(|parts| parts.len() == given.len());
                (
                    parts.map(|parts| owned(parts.as_flattened())),
                    "months, days and milliseconds",
                )
            }
            (Self::Date, Some(text), _) => (self.count(text), "a date such as 2030-01-02"),
            (Self::Time(_), Some(text), _) => (
                self.count(text),
                "a time such as 03:04:05.678, no more precise than its type",
            ),
            (Self::Instant(_), Some(text), _) => (
                self.count(text),
                "a time such as 2030-01-02T03:04:05.678Z, no more precise than its type",
            ),
            (Self::Local(_), Some(text), _) => (
                self.count(text),
                "a time without a zone such as 2030-01-02T03:04:05.678, no more precise than its type",
            ),
            _ => return Ok(None),
        };

        converted.map(Some).ok_or_else(|| value.mismatch(wanted))
    }

    fn underlying_decimal(self, value: &Given<'_>) -> Result<Option<Given<'static>>, ValueError> {
        if let Some(text) = value.text().map(Into::into).or_else(|| value.digits()) {
            let bytes = self.decimal(&text).map_err(ValueError::new)?;
            return Ok(Some(Given::Bytes(bytes.into())));
        }

        if let (Self::Decimal { precision, .. }, Given::List(_) | Given::Bytes(_)) = (self, value) {
            let unscaled = value.bytes().and_then(|bytes| decimal_text(&bytes, 0));
            let unscaled = unscaled.ok_or_else(|| value.mismatch("a decimal"))?;
            check_precision(unscaled.trim_start_matches('-'), precision)
                .map_err(ValueError::new)?;
        }
        Ok(None)
    }

    fn unit_ns(self) -> Option<i128> {
        match self {
            Self::Date => Some(DAY_NS),
            Self::Time(digits) | Self::Instant(digits) | Self::Local(digits) => {
                Some(10_i128.pow(9 - digits as u32))
            }
            _ => None,
        }
    }

    /// Returns the count of this type's units in a date or time. The parsers would drop a zone, a
    /// date or a leap second that the type cannot hold, so such a text is refused.
    fn count(self, text: &str) -> Option<Given<'static>> {
        let has_zone = text
            .get(10..)
            .is_some_and(|clock| clock.contains(['+', '-', '[']));
        let at = match self {
            _ if text.contains(":60") => return None,
            Self::Instant(_) => jiff::tz::Offset::UTC.to_datetime(text.parse::<Timestamp>().ok()?),
            Self::Time(_) if text.contains(['+', '-', '[', 'T', 't', ' ']) => return None,
            Self::Time(_) => EPOCH.date().to_datetime(text.parse().ok()?),
            _ if has_zone => return None,
            _ => text.parse().ok()?,
        };

        let nanoseconds = at.duration_since(EPOCH).as_nanos();
        let unit = self.unit_ns()?;
        if nanoseconds % unit != 0 {
            return None;
        }
        i64::try_from(nanoseconds / unit)
            .ok()
            .map(|count| Given::Integer(count.into()))
    }

    /// Returns the bytes of a decimal's text. It fails where it would have to round.
    fn decimal(self, text: &str) -> Result<Vec<u8>, String> {
        let (sign, digits, own_scale) =
            split_decimal(text).ok_or_else(|| format!("\"{text:.40}\" is not a decimal number"))?;
        // With the leading 0 even an empty text is a number, so the parse cannot fail.
        let unscaled = |digits: &str| {
            format!("{sign}0{digits}")
                .parse::<BigInt>()
                .unwrap_or_default()
                .to_signed_bytes_be()
        };

        let Self::Decimal {
            precision,
            scale,
            size,
        } = self
        else {
            // A `big-decimal` stores the text's own scale after its digits.
            let mut out = Vec::<u8>::new();
            out.put_bytes(&unscaled(&digits));
            out.put_long(own_scale);
            return Ok(out);
        };

        // The digits get the type's scale: zeros are cut from their end, or added to it.
        let surplus = usize::try_from(own_scale - scale).unwrap_or(0);
        let (kept, cut) = digits.split_at(digits.len().saturating_sub(surplus));
        if cut.contains(|digit| digit != '0') {
            return Err(format!(
                "{text:.40} has more than {scale} digits after the point"
            ));
        }
        let kept = kept.to_owned() + &"0".repeat(usize::try_from(scale - own_scale).unwrap_or(0));
        check_precision(&kept, precision)?;

        let bytes = unscaled(&kept);
        let missing = size
            .unwrap_or(bytes.len())
            .checked_sub(bytes.len())
            .ok_or("the decimal is too large for its fixed size")?;
        // A `fixed` is filled up by extending the sign.
        Ok([
            vec![if bytes[0] >= 0x80 { 0xff } else { 0 }; missing],
            bytes,
        ]
        .concat())
    }
}

/// Returns a UUID in its usual form, with hyphens.
pub fn uuid_text(bytes: [u8; 16]) -> String {
    let hex = format!("{:032x}", u128::from_be_bytes(bytes));
    format!(
        "{}-{}-{}-{}-{}",
        &hex[..8],
        &hex[8..12],
        &hex[12..16],
        &hex[16..20],
        &hex[20..]
    )
}

/// `None` unless the text is a UUID in its usual form.
pub(super) fn uuid_bytes(text: &str) -> Option<[u8; 16]> {
    let bytes = u128::from_str_radix(&text.replace('-', ""), 16)
        .ok()?
        .to_be_bytes();
    uuid_text(bytes).eq_ignore_ascii_case(text).then_some(bytes)
}

fn check_precision(digits: &str, precision: i64) -> Result<(), String> {
    if digits.trim_start_matches('0').len() as i64 > precision {
        Err(format!(
            "the decimal has more than the {precision} digits of its type"
        ))
    } else {
        Ok(())
    }
}

/// Returns the sign, the digits without the point, and the scale.
fn split_decimal(text: &str) -> Option<(&str, String, i64)> {
    let (mantissa, exponent) = text.split_once(['e', 'E']).unwrap_or((text, "0"));
    let (sign, mantissa) = mantissa.split_at(usize::from(mantissa.starts_with(['-', '+'])));
    let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
    let digits = [whole, fraction].concat();
    let scale = fraction.len() as i64 - i64::from(exponent.parse::<i32>().ok()?);
    let is_bounded = (1..=DECIMAL_DIGITS_MAX).contains(&(digits.len() as u64))
        && scale.unsigned_abs() <= DECIMAL_DIGITS_MAX;
    (is_bounded && digits.bytes().all(|byte| byte.is_ascii_digit()))
        .then_some((sign, digits, scale))
}

fn decimal_text(unscaled: &[u8], scale: i64) -> Option<String> {
    if unscaled.len() as u64 > DECIMAL_DIGITS_MAX || scale.unsigned_abs() > DECIMAL_DIGITS_MAX {
        return None;
    }

    let number = BigInt::from_signed_bytes_be(unscaled).to_string();
    let Ok(scale @ 1..) = usize::try_from(scale) else {
        return Some(if scale == 0 {
            number
        } else {
            format!("{number}E+{}", -scale)
        });
    };

    let (sign, digits) = number.split_at(usize::from(number.starts_with('-')));
    let padded = format!("{digits:0>0$}", scale + 1);
    let (whole, fraction) = padded.split_at(padded.len() - scale);
    Some(format!("{sign}{whole}.{fraction}"))
}
