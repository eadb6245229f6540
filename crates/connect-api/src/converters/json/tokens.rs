//! Strings, integers and bytes as JSON.
//!
//! A change event has some sixty short tokens, and a call of `memcpy` for each costs more than the copy. So short
//! tokens are copied with a fixed width, and cut to their length afterwards.

use base64::prelude::{BASE64_STANDARD, Engine};

use crate::data::label::find_escaped;

/// Writes a JSON string as Java's converters do.
pub fn put_string(out: &mut String, text: &str) {
    out.push('"');
    escape(text, |piece| out.push_str(piece));
    out.push('"');
}

pub(super) fn string(out: &mut Vec<u8>, text: &str) {
    out.push(b'"');
    escape(text, |piece| out.extend_from_slice(piece.as_bytes()));
    out.push(b'"');
}

pub(super) fn base64(out: &mut Vec<u8>, bytes: &[u8]) {
    out.push(b'"');
    let start = out.len();
    out.resize(start + bytes.len().div_ceil(3) * 4, 0);
    BASE64_STANDARD
        .encode_slice(bytes, &mut out[start..])
        .expect("three bytes take four characters");
    out.push(b'"');
}

pub(super) fn integer(out: &mut Vec<u8>, number: i64) {
    const GROUP: u64 = 100_000_000;
    const ZEROS: u64 = u64::from_le_bytes([b'0'; 8]);
    if number < 0 {
        out.push(b'-');
    }

    // The number is printed in groups of eight digits.
    let rest = number.unsigned_abs();
    let groups = [rest / GROUP / GROUP, rest / GROUP % GROUP, rest % GROUP];
    let first = usize::from(rest < GROUP * GROUP) + usize::from(rest < GROUP);

    // Only the first group loses its leading zeros, and it keeps at least one digit.
    let digits = eight_digits(groups[first]);
    let unused = (digits.trailing_zeros() as usize / 8).min(7);
    prefix(
        out,
        &((digits | ZEROS) >> (8 * unused)).to_le_bytes(),
        8 - unused,
    );

    for group in &groups[first + 1..] {
        out.extend_from_slice(&(eight_digits(*group) | ZEROS).to_le_bytes());
    }
}

/// Returns the digits of a number below 10^8, one in each byte and the first in the lowest.
fn eight_digits(number: u64) -> u64 {
    // Each step halves all parts at once. The multiplications divide by 100 and by 10.
    let fours = (number / 10_000) | ((number % 10_000) << 32);
    let hundreds = ((fours * 10_486) >> 20) & 0x7f_0000_007f;
    let twos = hundreds | ((fours - hundreds * 100) << 16);
    let tens = ((twos * 103) >> 10) & 0x000f_000f_000f_000f;
    tens | ((twos - tens * 10) << 8)
}

/// Appends the first `length` of the bytes.
#[inline]
pub(super) fn prefix<const N: usize>(out: &mut Vec<u8>, bytes: &[u8; N], length: usize) {
    let end = out.len() + length;
    out.extend_from_slice(bytes);
    out.truncate(end);
}

#[inline]
fn escape(mut text: &str, mut put: impl FnMut(&str)) {
    while let Some(at) = find_escaped(text) {
        let end = text.ceil_char_boundary(at + 1);
        put(&text[..at]);
        match text.as_bytes()[at] {
            b'"' => put("\\\""),
            b'\\' => put("\\\\"),
            b'\n' => put("\\n"),
            b'\r' => put("\\r"),
            b'\t' => put("\\t"),
            0x08 => put("\\b"),
            0x0c => put("\\f"),
            _ => {
                for unit in text[at..end].encode_utf16() {
                    put(&format!("\\u{unit:04X}"));
                }
            }
        }
        text = &text[end..];
    }
    put(text);
}

#[cfg(test)]
mod tests {
    use klamm_random::Random;

    use super::*;

    #[test]
    fn integers_have_the_digits_of_display() {
        let mut random = Random::new(1);
        let edges = (0..19).flat_map(|power| [-1, 0, 1].map(|step| 10_i64.pow(power) + step));
        let groups = (0..10_000).map(|number| number * 10_001);
        let others = (0..20_000).map(|round| random.next_u64() as i64 >> (round % 64));
        for number in edges
            .chain(groups)
            .chain(others)
            .chain([i64::MIN, i64::MAX])
        {
            let mut out = b"x".to_vec();
            integer(&mut out, number);
            assert_eq!(out, format!("x{number}").as_bytes());
        }
    }

    #[test]
    fn an_escape_is_found_at_every_place() {
        let escapes = [
            ("\"\\/", r#"\"\\/"#),
            ("\n\r\t\x08\x0c", r"\n\r\t\b\f"),
            ("\0\x1f\x7f", "\\u0000\\u001F\x7f"),
            ("ä\u{ffff}😀", "ä\u{ffff}\\uD83D\\uDE00"),
        ];
        for ((raw, escaped), place) in escapes
            .iter()
            .flat_map(|pair| (0..40).map(move |place| (pair, place)))
        {
            let (head, tail, mut out) = ("a".repeat(place), "b".repeat(40 - place), Vec::new());
            string(&mut out, &format!("{head}{raw}{tail}"));
            assert_eq!(out, format!("\"{head}{escaped}{tail}\"").as_bytes());
        }
    }
}
