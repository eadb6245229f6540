//! Gives a JSON key the bytes that Confluent's proxy gives it, which decide its partition.
//!
//! Confluent's proxy reads a key into a tree of Jackson 2 and writes the tree as UTF-8, both with Jackson's defaults.
//! So every spelling of a value has the same bytes, and a fraction is rounded to a double.

use std::collections::HashMap;
use std::fmt::Write;

use klamm_serdes::unstable::compact_json;
use serde_json::value::RawValue;

use crate::limits::KEY_DEPTH_MAX;
use crate::problem::{Problem, Result};

/// Returns a key as Jackson writes it.
pub(crate) fn rewrite(key: &RawValue) -> Result<Box<RawValue>> {
    let written = Rest(&compact_json(key.get())).value(0);
    let too_deep = || {
        Problem::new(
            400,
            format!("The key is nested more than {KEY_DEPTH_MAX} levels deep"),
        )
    };
    Ok(RawValue::from_string(written.ok_or_else(too_deep)?)?)
}

/// The unread part of well-formed JSON without white space. Other readers refuse half of a surrogate pair, which
/// Jackson keeps.
struct Rest<'j>(&'j str);

impl Rest<'_> {
    /// `None` if the value is nested too deeply.
    fn value(&mut self, depth: usize) -> Option<String> {
        if depth > KEY_DEPTH_MAX {
            None
        } else if self.skip('"') {
            self.string()
        } else if self.skip('[') {
            self.list(depth)
        } else if self.skip('{') {
            self.object(depth)
        } else {
            let (word, rest) = self
                .0
                .split_at(self.0.find([',', ']', '}']).unwrap_or(self.0.len()));
            self.0 = rest;
            literal(word)
        }
    }

    fn list(&mut self, depth: usize) -> Option<String> {
        let mut items = Vec::new();
        while !self.skip(']') {
            items.push(self.value(depth + 1)?);
            self.skip(',');
        }
        Some(format!("[{}]", items.join(",")))
    }

    /// A repeated name keeps its first place and gets its last value.
    fn object(&mut self, depth: usize) -> Option<String> {
        let mut members = Vec::new();
        let mut places = HashMap::new();
        while !self.skip('}') {
            let name = self.value(depth)?;
            self.skip(':');
            let member = format!("{name}:{}", self.value(depth + 1)?);
            match *places.entry(name).or_insert(members.len()) {
                place if place == members.len() => members.push(member),
                place => members[place] = member,
            }
            self.skip(',');
        }
        Some(format!("{{{}}}", members.join(",")))
    }

    fn string(&mut self) -> Option<String> {
        let mut written = String::from('"');
        loop {
            match self.next()? {
                '"' => return Some(written + "\""),
                '\\' => write_unit(&mut written, self.escape()?),
                plain => {
                    for unit in plain.encode_utf16(&mut [0; 2]) {
                        write_unit(&mut written, *unit);
                    }
                }
            }
        }
    }

    /// Returns the UTF-16 unit that the text after a backslash stands for.
    fn escape(&mut self) -> Option<u16> {
        Some(match self.next()? {
            'b' => 0x08,
            't' => 0x09,
            'n' => 0x0a,
            'f' => 0x0c,
            'r' => 0x0d,
            'u' => {
                let (digits, rest) = self.0.split_at_checked(4)?;
                self.0 = rest;
                u16::from_str_radix(digits, 16).ok()?
            }
            itself => itself as u16,
        })
    }

    fn next(&mut self) -> Option<char> {
        let first = self.0.chars().next()?;
        self.0 = &self.0[first.len_utf8()..];
        Some(first)
    }

    fn skip(&mut self, expected: char) -> bool {
        let Some(rest) = self.0.strip_prefix(expected) else {
            return false;
        };
        self.0 = rest;
        true
    }
}

/// Jackson escapes each half of a surrogate pair, so an emoji is never written as UTF-8.
fn write_unit(written: &mut String, unit: u16) {
    match char::from_u32(unit.into()) {
        Some(special @ ('"' | '\\' | '\n' | '\r' | '\t')) => {
            written.extend(special.escape_default())
        }
        Some('\x08') => written.push_str("\\b"),
        Some('\x0c') => written.push_str("\\f"),
        Some(plain @ ' '..) => written.push(plain),
        _ => _ = write!(written, "\\u{unit:04X}"),
    }
}

fn literal(word: &str) -> Option<String> {
    Some(match word {
        "true" | "false" | "null" => word.to_owned(),
        "-0" => "0".to_owned(),
        _ if word.contains(['.', 'e', 'E']) => double(word.parse().ok()?),
        _ => word.to_owned(),
    })
}

/// Prints as Java 19 and later do: as few digits as give the same double, but at least two.
fn double(number: f64) -> String {
    // A number beyond the range of a double is infinite, which Jackson writes as a string.
    if number.is_infinite() {
        return if number < 0.0 {
            "\"-Infinity\""
        } else {
            "\"Infinity\""
        }
        .to_owned();
    }

    // Java's `Double.toString` uses an exponent outside of this range.
    let is_plain = number == 0.0 || (1e-3..1e7).contains(&number.abs());
    let shortest = if is_plain {
        format!("{number:?}")
    } else {
        format!("{number:E}")
    };
    let fraction = if shortest.contains('.') {
        shortest.split(['.', 'E']).nth(1)
    } else {
        None
    };
    let places = fraction.map_or(1, str::len);

    // Of two texts with that many digits Java takes the nearer one, and at a tie the even one. Rust's shortest form
    // rounds up, so the number is printed again with a fixed precision.
    let nearest = if is_plain {
        format!("{number:.places$}")
    } else {
        format!("{number:.places$E}")
    };
    if nearest.parse() == Ok(number) {
        nearest
    } else {
        shortest
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rewritten(json: &str) -> Option<String> {
        rewrite(serde_json::from_str(json).unwrap())
            .ok()
            .map(|key| key.get().to_owned())
    }

    /// The second of each pair was written by Jackson 2.21 on Java 25.
    #[test]
    fn keys_get_the_bytes_of_jackson() {
        let table = [
            (r#""a\u002Bb\/\u00fc""#, r#""a+b/ü""#),
            (
                r#""😀 \ud83d\ude00 \ud83d x \ude00""#,
                r#""\uD83D\uDE00 \uD83D\uDE00 \uD83D x \uDE00""#,
            ),
            (
                r#""\u0000\u001f\u007f\b\f\n\r\t\"\\""#,
                "\"\\u0000\\u001F\x7f\\b\\f\\n\\r\\t\\\"\\\\\"",
            ),
            (
                "[1.0, 1.50, 1e2, 1E7, 9999999.0, 0.001, 0.0001]",
                "[1.0,1.5,100.0,1.0E7,9999999.0,0.001,1.0E-4]",
            ),
            (
                "[-0, -0.0, 0e0, 1e999, -1e999, 1e-999]",
                r#"[0,-0.0,0.0,"Infinity","-Infinity",0.0]"#,
            ),
            (
                "[4.9e-324, 1.0e-323, 1e23, 0.1000000000000000055511]",
                "[4.9E-324,9.9E-324,1.0E23,0.1]",
            ),
            ("745791494553436.270926364", "7.457914945534362E14"),
            (
                "123456789012345678901234567890",
                "123456789012345678901234567890",
            ),
            (
                r#"{"b":1, "a":{"😀":null}, "b":[true,false]}"#,
                r#"{"b":[true,false],"a":{"\uD83D\uDE00":null}}"#,
            ),
        ];
        for (sent, expected) in table {
            assert_eq!(rewritten(sent).as_deref(), Some(expected), "{sent}");
        }
    }

    #[test]
    fn a_deep_key_is_refused() {
        assert_eq!(
            rewritten(&("[".repeat(100_000) + &"]".repeat(100_000))),
            None
        );
    }
}
