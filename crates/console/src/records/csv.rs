//! Cells of CSV that a spreadsheet shows as they are.
//!
//! Quotes do not keep a spreadsheet from running `=1+1`, from reading `007` as 7 or `3-4` as a date, or from
//! rounding a long number. An apostrophe in front does.

use klamm_filter::{Json, significant_digits};

/// Spreadsheets round numbers with more digits.
const DIGITS_MAX: usize = 15;
/// Their numbers are doubles, so an exponent is safe only if it is short.
const EXPONENT_DIGITS_MAX: usize = 2;
/// Beginnings of words that can be part of a date or a time.
const MONTHS: [&str; 12] = [
    "jan", "feb", "mar", "apr", "may", "jun", "jul", "aug", "sep", "oct", "nov", "dec",
];
const MARKS: [&str; 7] = ["e", "t", "z", "a", "p", "am", "pm"];

/// Returns the cell of a JSON value. It is empty for null, and has two quotes for an empty text.
pub(super) fn cell(json: &Json<'_>) -> String {
    match json {
        Json::Null => String::new(),
        Json::Bool(value) => value.to_string(),
        Json::Number(digits) if is_held(digits) => digits.to_string(),
        other => text(&other.text()),
    }
}

pub(super) fn text(text: &str) -> String {
    format!(
        "\"{}{}\"",
        if is_converted(text) { "'" } else { "" },
        text.replace('"', "\"\"")
    )
}

/// Whether a spreadsheet holds this number without rounding it.
fn is_held(number: &str) -> bool {
    let (mantissa, exponent) = number.split_once(['e', 'E']).unwrap_or((number, ""));
    significant_digits(number).is_some_and(|count| count <= DIGITS_MAX)
        && mantissa.len() <= 2 * DIGITS_MAX
        && exponent.trim_start_matches(['+', '-']).len() <= EXPONENT_DIGITS_MAX
}

/// Whether a spreadsheet would change the text. A text that begins with an apostrophe counts too
/// and gets another, so that a program can always take one away.
fn is_converted(text: &str) -> bool {
    let start = text.trim_start_matches(|c: char| c.is_whitespace() || c.is_control());
    if text.starts_with(['\t', '\r', '\n', '\''])
        || start.starts_with(['=', '+', '-', '@', '#', '＝', '＋', '－', '＠'])
    {
        return true;
    }

    let lower = start.trim_end().to_lowercase();
    let mut words = lower
        .split(|c: char| !c.is_alphabetic())
        .filter(|word| !word.is_empty());
    let fits_a_number =
        |word: &str| MARKS.contains(&word) || MONTHS.iter().any(|month| word.starts_with(month));
    matches!(&*lower, "true" | "false")
        || lower.contains(char::is_numeric)
            && !lower.starts_with(['{', '['])
            && words.all(fits_a_number)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_stays_text_and_numbers_keep_their_digits() {
        let guarded = "=1+1|+49 30|-x|@SUM(A1)| =1|\t=1|#N/A|'a|007|1e5|12.50|3-4|1,5 %|$5|2025-01-31T10:00Z|MARCH1|TRUE";
        for text in guarded.split('|') {
            assert_eq!(cell(&Json::Text(text.into())), format!("\"'{text}\""));
        }
        for (json, expected) in [
            (r#""a,\"b\"\n""#, "\"a,\"\"b\"\"\n\""),
            (r#""order-17""#, r#""order-17""#),
            (r#""""#, r#""""#),
            ("[1,2]", r#""[1,2]""#),
            ("null", ""),
            ("-12.50", "-12.50"),
            ("123456789012345", "123456789012345"),
            ("9007199254740993", r#""'9007199254740993""#),
            ("1e400", r#""'1e400""#),
        ] {
            assert_eq!(cell(&Json::parse(json).unwrap()), expected);
        }
    }
}
