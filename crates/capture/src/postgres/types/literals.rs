//! Parsers of the texts that PostgreSQL prints for arrays, intervals, `hstore`, money, bits and zoned times.

use std::fmt;

use klamm_connect_api::data::{DAY_MS, Decimal, Map, Value};

use crate::types::parse_time;

/// A twelfth of 365.25 days.
const MONTH_SECONDS: i128 = 2_629_800;

/// Parses `{1,NULL,"a \"b\""}`. `None` for several dimensions or unusual bounds.
pub(crate) fn array(text: &str, parse: impl Fn(&str) -> Option<Value>) -> Option<Vec<Value>> {
    let mut chars = text.strip_prefix('{')?.chars();
    let mut items = Vec::new();
    let mut item = String::new();
    let mut is_quoted = false;
    let mut was_quoted = false;

    while let Some(next) = chars.next() {
        match next {
            '\\' => item.push(chars.next()?),
            '"' => {
                is_quoted = !is_quoted;
                was_quoted = true;
            }
            '{' if !is_quoted => return None,
            ',' | '}' if !is_quoted => {
                match (item.as_str(), std::mem::take(&mut was_quoted)) {
                    ("", false) => {}
                    ("NULL", false) => items.push(Value::Null),
                    (text, _) => items.push(parse(text)?),
                }
                item.clear();
            }
            _ => item.push(next),
        }
    }
    Some(items)
}

/// Parses `"a"=>"1", "b"=>NULL`.
pub(crate) fn hstore(mut text: &str) -> Option<Map> {
    let mut pairs = Vec::new();
    while !text.is_empty() {
        let (key, rest) = quoted(text)?;
        let rest = rest.strip_prefix("=>")?;
        let (value, rest) = rest
            .strip_prefix("NULL")
            .map(|rest| (Value::Null, rest))
            .or_else(|| quoted(rest))?;
        pairs.push((key, value));
        text = rest.trim_start_matches([',', ' ']);
    }
    Some(pairs.into_iter().collect())
}

fn quoted(text: &str) -> Option<(Value, &str)> {
    let mut chars = text.strip_prefix('"')?.chars();
    let mut content = String::new();
    loop {
        match chars.next()? {
            '"' => return Some((content.into(), chars.as_str())),
            '\\' => content.push(chars.next()?),
            letter => content.push(letter),
        }
    }
}

/// Returns an amount in its smallest unit. Every locale prints all its digits, and a minus or parentheses.
pub(crate) fn money(text: &str) -> Option<i128> {
    let amount: i128 = text
        .chars()
        .filter(char::is_ascii_digit)
        .collect::<String>()
        .parse()
        .ok()?;
    Some(if text.contains(['-', '−', '(']) {
        -amount
    } else {
        amount
    })
}

/// Returns bits as a number, with its lowest byte first and without leading zeros.
pub(crate) fn bits(text: &str) -> Vec<u8> {
    let byte = |digits: &[u8]| digits.iter().fold(0, |byte, digit| byte << 1 | (digit & 1));
    text.trim_start_matches('0')
        .as_bytes()
        .rchunks(8)
        .map(byte)
        .collect()
}

/// Returns `09:30:00+02` as microseconds since midnight in UTC.
pub(crate) fn zoned_time(text: &str) -> Option<i64> {
    let (clock, zone) = text.split_at(text.find(['+', '-'])?);
    let mut parts = zone[1..]
        .split(':')
        .map(|part| part.parse::<u8>().ok().map(i64::from));
    let seconds = (0..3).try_fold(0, |sum, _| {
        Some(sum * 60 + parts.next().unwrap_or(Some(0))?)
    })?;
    let offset_us = seconds
        * if zone.starts_with('-') {
            -1_000_000
        } else {
            1_000_000
        };

    let us = parse_time(clock)?;
    Some(if offset_us == 0 {
        us
    } else {
        (us - offset_us).rem_euclid(DAY_MS * 1000)
    })
}

pub(crate) struct Interval {
    /// Years, months, days, hours and minutes.
    whole: [i64; 5],
    /// The seconds, in microseconds.
    seconds_us: i64,
}

impl Interval {
    /// Parses `P1Y2M3DT4H5M6.78S`, in which any part may be missing or negative.
    pub(crate) fn parse(text: &str) -> Option<Self> {
        let text = text.strip_prefix('P')?;
        let (date, time) = text.split_once('T').unwrap_or((text, ""));

        let mut interval = Self {
            whole: [0; 5],
            seconds_us: 0,
        };
        for (part, units, first) in [(date, "YMD", 0), (time, "HMS", 3)] {
            for field in part.split_inclusive(|c: char| c.is_ascii_uppercase()) {
                let (number, unit) = field.split_at_checked(field.len() - 1)?;
                match interval.whole.get_mut(first + units.find(unit)?) {
                    Some(whole) => *whole = number.parse().ok()?,
                    None => {
                        interval.seconds_us = number
                            .parse::<Decimal>()
                            .ok()?
                            .with_scale(6)?
                            .unscaled()
                            .try_into()
                            .ok()?
                    }
                }
            }
        }
        Some(interval)
    }

    pub(crate) fn micros(&self) -> Option<i64> {
        let [years, months, days, hours, minutes] = self.whole.map(i128::from);
        let seconds =
            (years * 12 + months) * MONTH_SECONDS + ((days * 24 + hours) * 60 + minutes) * 60;
        (seconds * 1_000_000 + i128::from(self.seconds_us))
            .try_into()
            .ok()
    }
}

/// Prints all parts, as Debezium does.
impl fmt::Display for Interval {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [years, months, days, hours, minutes] = self.whole;
        let seconds = Decimal::new(self.seconds_us, 6).to_plain_string();
        let seconds = seconds.trim_end_matches('0').trim_end_matches('.');
        write!(f, "P{years}Y{months}M{days}DT{hours}H{minutes}M{seconds}S")
    }
}

#[cfg(test)]
mod tests {
    use klamm_connect_api::data::json;

    use super::*;
    use crate::postgres::types::geometry::Shape;

    #[test]
    fn arrays_keep_nulls_and_quoted_text_apart() {
        let texts = |text| array(text, |item| Some(item.into()));
        let items = [
            "a".into(),
            Value::Null,
            "NULL".into(),
            "".into(),
            "\"{,}\\".into(),
        ];
        assert_eq!(texts(r#"{a,NULL,"NULL","","\"{,}\\"}"#).unwrap(), items);
        assert_eq!(texts("{}"), Some(Vec::new()));
        assert_eq!(texts("{{1},{2}}"), None);
    }

    #[test]
    fn texts_keep_their_meaning() {
        let interval = Interval::parse("P1Y-2DT3M-0.5S").unwrap();
        assert_eq!(
            (interval.to_string().as_str(), interval.micros()),
            ("P1Y0M-2DT0H3M-0.5S", Some(31_384_979_500_000))
        );
        assert_eq!(
            json::to_string(&hstore(r#""a\""=>"1", "b"=>NULL"#).unwrap().into()),
            r#"{"a\"":"1","b":null}"#
        );
        assert_eq!(
            [money("-$1,234.50"), money("1.234,50 €"), money("(¥7)")],
            [Some(-123_450), Some(123_450), Some(-7)]
        );
        assert_eq!((bits("01000000001"), bits("000")), (vec![1, 2], vec![]));
        assert_eq!(zoned_time("00:30:00+01"), zoned_time("18:00:00-05:30"));
    }

    #[test]
    fn no_damage_to_a_text_panics() {
        let samples = [
            "P1Y2M3DT4H5M6.7S",
            r#""a"=>"\"", "b"=>NULL"#,
            "{a,\"b\"}",
            "01:02:03.4+05:30",
            "{1:2}/3",
            "((1,2),(3,4))",
        ];
        let shapes = [
            "point",
            "box",
            "path",
            "polygon",
            "circle",
            "line",
            "geometry",
            "vector",
            "sparsevec",
        ];
        for (sample, at) in samples
            .iter()
            .flat_map(|sample| (0..sample.len()).map(move |at| (sample, at)))
        {
            for damage in [
                "",
                "ä",
                "\"",
                "\\",
                "-",
                "T",
                "S",
                ",",
                ":",
                "99999999999999999999",
            ] {
                let text = format!("{}{damage}{}", &sample[..at], &sample[at + 1..]);
                let _ = (
                    Interval::parse(&text).map(|it| it.micros()),
                    hstore(&text),
                    zoned_time(&text),
                    money(&text),
                );
                let _ = (
                    array(&text, |_| Some(Value::Null)),
                    shapes.map(|it| Shape::named(it).unwrap().parse(&text)),
                );
            }
        }
    }
}
