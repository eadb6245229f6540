//! Lenient parsing, as in Java: numbers beyond their range roll over, and text after the pattern is
//! ignored.

use super::{DateFormat, Item, historic_days};
use crate::data::calendar::{MONTHS, WEEKDAYS};
use crate::data::{DAY_MS, civil_from_ms};

/// Zone names with their hours east of UTC.
const ZONES: &[(&str, i64)] = &[
    ("Coordinated Universal Time", 0),
    ("UTC", 0),
    ("GMT", 0),
    ("BST", 1),
    ("CET", 1),
    ("CEST", 2),
    ("EET", 2),
    ("EEST", 3),
    ("JST", 9),
    ("EST", -5),
    ("EDT", -4),
    ("CST", -6),
    ("CDT", -5),
    ("MST", -7),
    ("MDT", -6),
    ("PST", -8),
    ("PDT", -7),
];

/// Beyond this year, milliseconds could overflow.
const YEAR_MAX: i64 = 100_000_000;

impl DateFormat {
    /// Returns the milliseconds since 1970; `None` if the text does not begin with the pattern.
    pub fn parse(&self, text: &str) -> Option<i64> {
        let mut rest = Rest(text);
        let mut fields = Vec::new();
        for (index, item) in self.0.iter().enumerate() {
            match *item {
                Item::Literal(literal) => rest.0 = rest.0.strip_prefix(literal)?,
                Item::Field(letter, count) => {
                    // A number that another one follows directly takes only as many digits as its
                    // pattern has letters.
                    let is_abutting = matches!(self.0.get(index + 1), Some(&Item::Field(next, count)) if is_numeric(next, count));
                    fields.push(rest.field(
                        letter,
                        count,
                        if is_abutting { count } else { usize::MAX },
                    )?);
                }
            }
        }

        moment(|letter| {
            fields
                .iter()
                .rfind(|(known, _)| *known == letter)
                .map(|(_, value)| *value)
        })
    }
}

fn is_numeric(letter: char, count: usize) -> bool {
    !"GEazZX".contains(letter) && (count < 3 || !"ML".contains(letter))
}

fn moment(field: impl Fn(char) -> Option<i64>) -> Option<i64> {
    let or = |letter, default| field(letter).unwrap_or(default);
    let year = field('y').unwrap_or(or('Y', 1970));
    let year = Some(if field('G') == Some(0) {
        1 - year
    } else {
        year
    })
    .filter(|year| year.abs() < YEAR_MAX)?;

    let days = if field('w').is_some() || (field('Y').is_some() && field('y').is_none()) {
        let new_year = historic_days(year, 1, 1);
        new_year - (new_year + 4).rem_euclid(7) + (or('w', 1) - 1) * 7 + or('u', 7) % 7
    } else if let Some(day) = field('D') {
        historic_days(year, 1, day)
    } else {
        historic_days(year, or('M', 1), or('d', 1))
    };

    let hour = or('H', or('K', 0) + 12 * or('a', 0));
    Some(
        days * DAY_MS
            + ((hour * 60 + or('m', 0) - or('Z', 0)) * 60 + or('s', 0)) * 1000
            + or('S', 0),
    )
}

/// The text that is not parsed yet.
struct Rest<'t>(&'t str);

impl Rest<'_> {
    /// Reads a field. Letters that mean the same field are returned as one letter.
    fn field(&mut self, letter: char, count: usize, digits_max: usize) -> Option<(char, i64)> {
        self.0 = self.0.trim_start_matches([' ', '\t']);
        if !is_numeric(letter, count) {
            return Some(match letter {
                'G' => ('G', self.name(&["BC", "AD"])?),
                'a' => ('a', self.name(&["AM", "PM"])?),
                'E' => ('u', self.name(&WEEKDAYS)? + 1),
                'M' | 'L' => ('M', self.name(&MONTHS)? + 1),
                'X' if self.skip("Z") => ('Z', 0),
                'X' => ('Z', self.offset_minutes(count)?),
                _ => ('Z', self.zone_minutes()?),
            });
        }

        let sign = if self.skip("-") { -1 } else { 1 };
        let before = self.0.len();
        Some(match (letter, sign * self.digits(digits_max)?) {
            ('y' | 'Y', year @ 0..) if count <= 2 && before - self.0.len() == 2 => {
                (letter, near_year(year))
            }
            ('L', month) => ('M', month),
            ('k', hour) => ('H', if hour == 24 { 0 } else { hour }),
            ('h', hour) => ('K', if hour == 12 { 0 } else { hour }),
            field => field,
        })
    }

    fn skip(&mut self, word: &str) -> bool {
        match self.0.split_at_checked(word.len()) {
            Some((head, tail)) if head.eq_ignore_ascii_case(word) => {
                self.0 = tail;
                true
            }
            _ => false,
        }
    }

    fn name(&mut self, names: &[&str]) -> Option<i64> {
        for (index, name) in names.iter().enumerate() {
            if self.skip(name) || self.skip(&name[..name.len().min(3)]) {
                return Some(index as i64);
            }
        }
        None
    }

    fn digits(&mut self, count_max: usize) -> Option<i64> {
        let (digits, tail) = self.0.split_at(
            self.0
                .bytes()
                .take(count_max)
                .take_while(u8::is_ascii_digit)
                .count(),
        );
        self.0 = tail;
        digits.parse::<i32>().ok().map(i64::from)
    }

    fn zone_minutes(&mut self) -> Option<i64> {
        for &(name, hours) in ZONES {
            if !self.skip(name) {
                continue;
            }
            if name == "GMT" && self.0.starts_with(['+', '-']) {
                return self.offset_minutes(3);
            }
            return Some(hours * 60);
        }
        self.offset_minutes(2)
    }

    /// Reads `+01`, `+0100` or `+01:00`, for a `style` of 1, 2 or 3.
    fn offset_minutes(&mut self, style: usize) -> Option<i64> {
        let sign = 1 - 2 * self.name(&["+", "-"])?;
        let hours = self.digits(2).filter(|hours| *hours < 24)?;
        if style >= 3 && !self.skip(":") {
            return None;
        }

        let minutes = if style == 1 {
            0
        } else {
            self.digits(2).filter(|minutes| *minutes < 60)?
        };
        Some(sign * (hours * 60 + minutes))
    }
}

/// Places a year of two digits between 80 years ago and 20 years from now.
fn near_year(digits: i64) -> i64 {
    let first = civil_from_ms(jiff::Timestamp::now().as_millisecond()).year - 80;
    first + (digits - first).rem_euclid(100)
}
