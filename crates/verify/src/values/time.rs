//! Dates and times as the databases and ISO 8601 write them, in the Gregorian calendar of all years.

use super::number::is_digits;

const SECOND_US: i128 = 1_000_000;
pub(crate) const DAY_US: i128 = 86_400 * SECOND_US;
/// The calendar repeats after 400 years, which have this many days.
const ERA_DAYS: i64 = 146_097;
/// The days from 0000-03-01 to 1970-01-01. A year that begins in March has its leap day at its end.
const EPOCH_DAYS: i64 = 719_468;

/// Reads `DATE`, then perhaps a time and an offset, and PostgreSQL's ` BC`. `None` if it is no day of the calendar.
pub(crate) fn parse_moment(text: &str) -> Option<i128> {
    let before_christ = text.strip_suffix(" BC");
    let text = before_christ.unwrap_or(text);
    let (date, rest) = text.split_once([' ', 'T']).unwrap_or((text, "00:00:00"));

    let mut parts = date.rsplitn(3, '-');
    let day = unsigned(parts.next()?)?;
    let month = unsigned(parts.next()?)?;
    let year = i64::from(parts.next()?.parse::<i32>().ok()?);
    let year = if before_christ.is_some() {
        1 - year
    } else {
        year
    };
    let days = days_of(year, month, day);
    if civil_of(days) != [year, month, day] {
        return None;
    }

    let rest = rest.strip_suffix('Z').unwrap_or(rest);
    let (clock, offset_us) = match rest.find(['+', '-']) {
        Some(at) => (&rest[..at], parse_offset(&rest[at..])?),
        None => (rest, 0),
    };
    Some(i128::from(days) * DAY_US + parse_clock(clock)? - offset_us)
}

/// Reads `[-]HOURS:MM:SS[.FRACTION]`. `None` also for a fraction that is finer than microseconds.
pub(crate) fn parse_clock(text: &str) -> Option<i128> {
    let magnitude = text.strip_prefix('-').unwrap_or(text);
    let (whole, fraction) = magnitude.split_once('.').unwrap_or((magnitude, ""));
    let fraction = fraction.trim_end_matches('0');
    let fraction_us = match fraction.len() {
        0 => 0,
        length @ 1..=6 => unsigned(fraction)? * 10_i64.pow(6 - length as u32),
        _ => return None,
    };

    let (hours, rest) = whole.split_once(':')?;
    let (minutes, seconds) = rest.split_once(':')?;
    let seconds = unsigned(hours)? * 3600 + unsigned(minutes)? * 60 + unsigned(seconds)?;
    let us = i128::from(seconds) * SECOND_US + i128::from(fraction_us);
    Some(if magnitude.len() < text.len() {
        -us
    } else {
        us
    })
}

/// Reads `+HH`, `+HH:MM` or `+HH:MM:SS`.
fn parse_offset(text: &str) -> Option<i128> {
    let magnitude = text.strip_prefix('+').unwrap_or(text);
    let missing = ":00".repeat(2_usize.checked_sub(text.matches(':').count())?);
    parse_clock(&format!("{magnitude}{missing}"))
}

fn unsigned(digits: &str) -> Option<i64> {
    if !is_digits(digits) {
        return None;
    }
    let number = digits.parse::<u32>().ok()?;
    Some(number.into())
}

/// Returns a date, with its time unless that is midnight.
pub(crate) fn moment_text(us: i128) -> String {
    let [year, month, day] = civil_of(us.div_euclid(DAY_US) as i64);
    match us.rem_euclid(DAY_US) {
        0 => format!("{year:04}-{month:02}-{day:02}"),
        clock => format!("{year:04}-{month:02}-{day:02} {}", clock_text(clock)),
    }
}

pub(crate) fn clock_text(us: i128) -> String {
    let sign = if us < 0 { "-" } else { "" };
    let seconds = us.abs() / SECOND_US;
    let whole = format!(
        "{sign}{:02}:{:02}:{:02}",
        seconds / 3600,
        seconds / 60 % 60,
        seconds % 60
    );
    match us.abs() % SECOND_US {
        0 => whole,
        fraction => format!("{whole}.{fraction:06}"),
    }
}

/// Returns whether a moment lies in the years 1 to 9999, whose texts every database reads.
pub(crate) fn has_plain_year(us: i128) -> bool {
    let start_of = |year| i128::from(days_of(year, 1, 1)) * DAY_US;
    (start_of(1)..start_of(10_000)).contains(&us)
}

/// Returns the days since 1970.
fn days_of(year: i64, month: i64, day: i64) -> i64 {
    let year = year - i64::from(month <= 2);
    let months_since_march = (month + 9) % 12;
    let leap_days = year.div_euclid(4) - year.div_euclid(100) + year.div_euclid(400);
    365 * year + leap_days + days_before(months_since_march) + day - 1 - EPOCH_DAYS
}

/// Returns the year, the month and the day.
fn civil_of(days: i64) -> [i64; 3] {
    // The estimate by the mean length of a year is never too early, and at most two years too late.
    let mut year = ((days + EPOCH_DAYS) * 400).div_euclid(ERA_DAYS) + 1;
    while days_of(year, 3, 1) > days {
        year -= 1;
    }

    let days_since_march = days - days_of(year, 3, 1);
    let months_since_march = (5 * days_since_march + 2) / 153;
    let month = (months_since_march + 2) % 12 + 1;
    let day = days_since_march - days_before(months_since_march) + 1;
    [year + i64::from(month <= 2), month, day]
}

/// From March on, each five months have 153 days.
fn days_before(months_since_march: i64) -> i64 {
    (153 * months_since_march + 2) / 5
}
