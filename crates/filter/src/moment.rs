//! Dates with a time of day. One moment has many spellings, whose order as text is not that of time.

/// A point in time, to any number of digits.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Moment<'t> {
    /// Since the first of March of the year 0, in UTC.
    seconds: i64,
    /// The digits of the second's fraction, without zeros at their end.
    fraction: &'t str,
}

impl<'t> Moment<'t> {
    /// Reads `2025-01-31 14:00`, also with `T`, seconds, a fraction, and `Z` or an offset. Without one it is UTC.
    pub(crate) fn parse(mut text: &'t str) -> Option<Self> {
        let rest = &mut text;
        let year = digits(rest, 4, 9999)?;
        let (month, day) = (after(rest, &['-'], 12)?, after(rest, &['-'], 31)?);
        let (hour, minute) = (after(rest, &['T', ' '], 23)?, after(rest, &[':'], 59)?);
        let (mut second, mut fraction) = (0, "");
        if rest.starts_with(':') {
            second = after(rest, &[':'], 59)?;
            if let Some(more) = rest.strip_prefix('.') {
                (fraction, *rest) = more.split_at(more.bytes().take_while(u8::is_ascii_digit).count());
            }
        }
        let minutes = (days(year, month, day) * 24 + hour) * 60 + minute - offset_minutes(rest)?;
        Some(Self { seconds: minutes * 60 + second, fraction: fraction.trim_end_matches('0') })
    }
}

/// The count begins in March, so that a leap day is the last one of its year.
fn days(year: i64, month: i64, day: i64) -> i64 {
    let (year, month) = if month < 3 { (year - 1, month + 9) } else { (year, month - 3) };
    let leap_days = year.div_euclid(4) - year.div_euclid(100) + year.div_euclid(400);
    year * 365 + leap_days + (153 * month + 2) / 5 + day - 1
}

fn offset_minutes(mut text: &str) -> Option<i64> {
    if matches!(text, "" | "Z") {
        return Some(0);
    }
    let sign = if text.starts_with('-') { -1 } else { 1 };
    let hours = after(&mut text, &['+', '-'], 23)?;
    let minutes = if text.is_empty() {
        0
    } else {
        after(&mut text, &[':'], 59).or_else(|| digits(&mut text, 2, 59))?
    };
    text.is_empty().then_some(sign * (hours * 60 + minutes))
}

/// Takes one of the signs and two digits.
fn after(rest: &mut &str, signs: &[char], max: i64) -> Option<i64> {
    *rest = rest.strip_prefix(signs)?;
    digits(rest, 2, max)
}

fn digits(rest: &mut &str, count: usize, max: i64) -> Option<i64> {
    let (taken, more) = rest.split_at_checked(count)?;
    let is_plain = taken.bytes().all(|byte| byte.is_ascii_digit());
    let number = taken.parse().ok().filter(|number| is_plain && *number <= max)?;
    *rest = more;
    Some(number)
}
