//! The words and signs of a filter.

use klamm_formats::json::string_length;

use crate::Error;
use crate::limits::FILTER_BYTES_MAX;
use crate::number::Number;

/// A field with one of these names is written in backticks.
const KEYWORDS: [&str; 10] = [
    "and", "or", "not", "in", "exists", "contains", "matches", "true", "false", "null",
];
/// A sign comes before the shorter ones that it begins with.
const SIGNS: [&str; 15] = [
    "==", "!=", "<>", "<=", ">=", "=", "<", ">", "(", ")", "[", "]", ",", ".", "@",
];

#[derive(Debug, Clone, PartialEq)]
pub(crate) enum Token<'t> {
    /// A keyword or a sign.
    Fixed(&'static str),
    Name(String),
    Number(&'t str, Number),
    Text(String),
    End,
}

/// Returns each token with the rest of the text from its start on. The last one is [`Token::End`].
pub(crate) fn tokens(text: &str) -> Result<Vec<(Token<'_>, &str)>, Error> {
    if text.len() > FILTER_BYTES_MAX {
        return Err(Error::at(
            text,
            text,
            format!("the filter has more than {FILTER_BYTES_MAX} bytes"),
        ));
    }

    let mut tokens = Vec::new();
    let mut rest = text.trim_start();
    while !rest.is_empty() {
        let (token, length) = first(rest).map_err(|problem| Error::at(text, rest, problem))?;
        tokens.push((token, rest));
        rest = rest[length..].trim_start();
    }
    tokens.push((Token::End, rest));
    Ok(tokens)
}

pub(crate) fn is_plain_name(name: &str) -> bool {
    name.starts_with(begins_name) && name.chars().all(continues_name) && keyword(name).is_none()
}

/// Returns the first token of a text, and its length in bytes.
fn first(text: &str) -> Result<(Token<'_>, usize), String> {
    let unclosed = || "this quote is not closed".to_owned();
    let prefix =
        |belongs: fn(char) -> bool| &text[..text.find(|c| !belongs(c)).unwrap_or(text.len())];
    if let Some(sign) = SIGNS.into_iter().find(|sign| text.starts_with(sign)) {
        return Ok((Token::Fixed(sign), sign.len()));
    }

    // The caller never passes an empty text.
    match text.chars().next().unwrap_or_default() {
        '"' => {
            // This is the length of a JSON string with both of its quotes.
            let length = string_length(text).ok_or_else(unclosed)?;
            let escapes = |_| "double-quoted strings use JSON escapes; in single quotes a backslash is literal";
            Ok((
                Token::Text(serde_json::from_str(&text[..length]).map_err(escapes)?),
                length,
            ))
        }
        '\'' => doubling(text, '\'')
            .map(|(inner, length)| (Token::Text(inner), length))
            .ok_or_else(unclosed),
        '`' => doubling(text, '`')
            .map(|(inner, length)| (Token::Name(inner), length))
            .ok_or_else(unclosed),
        '-' | '0'..='9' => {
            // The whole word is taken, so that `1e+5` is one number, and `2025-01-31` or `7up` gets the advice.
            let word = prefix(|c| continues_name(c) || matches!(c, '.' | '+'));
            let advice = || {
                format!("{word} is not a number; put text in quotes and field names in backticks")
            };
            Ok((
                Token::Number(word, Number::parse(word).ok_or_else(advice)?),
                word.len(),
            ))
        }
        c if begins_name(c) => {
            let word = prefix(continues_name);
            Ok((
                keyword(word).map_or_else(|| Token::Name(word.to_owned()), Token::Fixed),
                word.len(),
            ))
        }
        '&' | '|' | '!' => Err("write the operators “and”, “or” and “not” as words".to_owned()),
        '“' | '”' | '„' | '‘' | '’' => Err("write text in straight quotes".to_owned()),
        c => Err(format!("{c:?} has no meaning here")),
    }
}

/// Reads a quoted text in which the quote is written twice. Returns it with its length in the filter.
fn doubling(text: &str, quote: char) -> Option<(String, usize)> {
    let mut inner = String::new();
    let mut rest = &text[1..];
    loop {
        let (part, after) = rest.split_once(quote)?;
        inner.push_str(part);
        let Some(more) = after.strip_prefix(quote) else {
            return Some((inner, text.len() - after.len()));
        };
        inner.push(quote);
        rest = more;
    }
}

fn keyword(word: &str) -> Option<&'static str> {
    KEYWORDS
        .into_iter()
        .find(|keyword| keyword.eq_ignore_ascii_case(word))
}

fn begins_name(c: char) -> bool {
    c.is_alphabetic() || matches!(c, '_' | '$')
}

fn continues_name(c: char) -> bool {
    c.is_alphanumeric() || matches!(c, '_' | '$' | '-')
}
