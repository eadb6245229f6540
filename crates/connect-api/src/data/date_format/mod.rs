//! Patterns of Java's `SimpleDateFormat`, in UTC and American English.
//!
//! As in Java, weeks begin on Sunday and days before 15 October 1582 are those of the Julian calendar.

mod parse;

use super::java_text::illegal_argument;
use super::{Civil, DAY_MS, civil_from_ms, ms_from_civil};
use crate::Error;

const LETTERS: &str = "GyMdkHmsSEDFwWahKzZYuXL";
const GREGORIAN_START_MS: i64 = -12_219_292_800_000;
/// Days from 1 March of the Julian year 0 to 1 January 1970.
const JULIAN_EPOCH_DAYS: i64 = 719_470;

/// A compiled pattern.
///
/// ```
/// let format = klamm_connect_api::data::DateFormat::new("dd/MMM/yyyy:HH:mm:ss Z")?;
/// assert_eq!(format.format(0), "01/Jan/1970:00:00:00 +0000");
/// assert_eq!(format.parse("01/Jan/1970:01:00:05 +0100"), Some(5000));
/// # Ok::<(), klamm_connect_api::Error>(())
/// ```
#[derive(Debug, Clone)]
pub struct DateFormat(Vec<Item>);

#[derive(Debug, Clone, Copy)]
enum Item {
    Literal(char),
    /// A pattern letter and how often it is repeated.
    Field(char, usize),
}

impl DateFormat {
    /// Compiles a pattern. Fails on an unknown letter or an open quote.
    pub fn new(pattern: &str) -> Result<Self, Error> {
        let mut items = Vec::new();
        let mut is_quoted = false;
        let mut chars = pattern.chars().peekable();
        while let Some(next) = chars.next() {
            if next == '\'' && chars.next_if_eq(&'\'').is_none() {
                is_quoted = !is_quoted;
            } else if is_quoted || !next.is_ascii_alphabetic() {
                items.push(Item::Literal(next));
            } else if LETTERS.contains(next) {
                let count = 1 + std::iter::from_fn(|| chars.next_if_eq(&next)).count();
                if next == 'X' && count > 3 {
                    return Err(illegal_argument(format!(
                        "invalid ISO 8601 format: length={count}"
                    )));
                }
                items.push(Item::Field(next, count.min(u8::MAX.into())));
            } else {
                return Err(illegal_argument(format!(
                    "Illegal pattern character '{next}'"
                )));
            }
        }

        if is_quoted {
            Err(illegal_argument("Unterminated quote"))
        } else {
            Ok(Self(items))
        }
    }

    /// Prints the moment `ms` milliseconds after the beginning of 1970.
    pub fn format(&self, ms: i64) -> String {
        let at = historic_civil(ms);
        let mut text = String::new();
        for item in &self.0 {
            match *item {
                Item::Literal(literal) => text.push(literal),
                Item::Field(letter, count) => match word(&at, letter, count) {
                    Some(word) => text.push_str(word),
                    None => text.push_str(&format!("{:0count$}", number(&at, letter, count))),
                },
            }
        }
        text
    }
}

fn word(at: &Civil, letter: char, count: usize) -> Option<&'static str> {
    let fitted = |name: &'static str| if count < 4 { &name[..3] } else { name };
    Some(match letter {
        'G' => ["BC", "AD"][usize::from(at.year > 0)],
        'a' => ["AM", "PM"][usize::from(at.hour >= 12)],
        'M' | 'L' if count >= 3 => fitted(at.month_name()),
        'E' => fitted(at.weekday_name()),
        'z' if count < 4 => "UTC",
        'z' => "Coordinated Universal Time",
        'Z' => "+0000",
        'X' => "Z",
        _ => return None,
    })
}

fn number(at: &Civil, letter: char, count: usize) -> i64 {
    let shortened = |year: i64| if count == 2 { year % 100 } else { year };
    let days_to_saturday = 6 - (at.weekday + 1) % 7;
    let is_first_week_of_next_year = at.month == 12 && at.day + days_to_saturday > 31;

    i64::from(match letter {
        'y' => return shortened(if at.year > 0 { at.year } else { 1 - at.year }),
        'Y' => return shortened(at.year + i64::from(is_first_week_of_next_year)),
        'D' => return at.day_of_year(),
        'w' if is_first_week_of_next_year => 1,
        'w' => (at.day_of_year() as u32 + days_to_saturday).div_ceil(7),
        'W' => (at.day + days_to_saturday).div_ceil(7),
        'M' | 'L' => at.month,
        'd' => at.day,
        'F' => at.day.div_ceil(7),
        'u' => at.weekday + 1,
        'H' => at.hour,
        'k' => (at.hour + 23) % 24 + 1,
        'K' => at.hour % 12,
        'h' => (at.hour + 11) % 12 + 1,
        'm' => at.minute,
        's' => at.second,
        _ => at.ms,
    })
}

fn historic_civil(ms: i64) -> Civil {
    let at = civil_from_ms(ms);
    if ms >= GREGORIAN_START_MS {
        return at;
    }

    // The Julian calendar has 1461 days in four years. From March on, five months have 153 days.
    let quarters = 4 * (ms.div_euclid(DAY_MS) + JULIAN_EPOCH_DAYS) + 3;
    let fifths = quarters.rem_euclid(1461) / 4 * 5 + 2;
    let month = (fifths / 153 + 2) % 12 + 1;
    let year = quarters.div_euclid(1461) + i64::from(month <= 2);
    Civil {
        year,
        month: month as u32,
        day: (fifths % 153 / 5 + 1) as u32,
        ..at
    }
}

/// Returns the days since 1970.
fn historic_days(year: i64, month: i64, day: i64) -> i64 {
    let gregorian_ms = ms_from_civil(year, month, day, [0; 4]);
    if gregorian_ms >= GREGORIAN_START_MS {
        return gregorian_ms / DAY_MS;
    }
    let year = year + (month - 3).div_euclid(12);
    let from_march = (month - 3).rem_euclid(12);
    (1461 * year).div_euclid(4) + (153 * from_march + 2) / 5 + day - 1 - JULIAN_EPOCH_DAYS
}
