//! Indents and colours JSON. It works on the text, so long numbers and repeated names stay as they are.

use maud::{Markup, PreEscaped, html};
use serde_json::value::RawValue;

use crate::limits::SHOWN_BYTES_MAX;

const INDENT_LEVELS_MAX: usize = 16;

/// `None` if the text is no JSON object or array, or too large to show whole.
pub(crate) fn pretty(text: &str) -> Option<Markup> {
    let mut rest =
        Some(text.trim()).filter(|it| it.starts_with(['{', '[']) && it.len() <= SHOWN_BYTES_MAX)?;
    serde_json::from_str::<&RawValue>(rest).ok()?;
    let (mut out, mut depth, mut previous) = (String::new(), 0, "");
    while !rest.is_empty() {
        let token = &rest[..token_length(rest)];
        rest = rest[token.len()..].trim_start();
        let (has_opened, closes) = (matches!(previous, "{" | "["), matches!(token, "}" | "]"));
        depth = depth + usize::from(has_opened) - usize::from(closes);
        if previous == "," || has_opened != closes {
            out.push('\n');
            out.push_str(&"  ".repeat(depth.min(INDENT_LEVELS_MAX)));
        }
        let markup = match token {
            "{" | "}" | "[" | "]" | "," => html! { (token) },
            ":" => html! { ": " },
            _ if rest.starts_with(':') => html! { span.name { (token) } },
            _ if token.starts_with('"') => html! { span.string { (token) } },
            _ => html! { span.literal { (token) } },
        };
        out.push_str(&markup.0);
        previous = token;
    }
    Some(PreEscaped(out))
}

fn token_length(json: &str) -> usize {
    let bytes = json.as_bytes();
    if bytes[0] != b'"' {
        return bytes.iter().take_while(|byte| !b"{}[],: \t\r\n".contains(byte)).count().max(1);
    }
    let mut end = 1;
    while bytes[end] != b'"' {
        end += if bytes[end] == b'\\' { 2 } else { 1 };
    }
    end + 1
}

#[cfg(test)]
mod tests {
    use super::*;

    fn shown(json: &str) -> Option<String> {
        let text: String = pretty(json)?.0.split(['<', '>']).step_by(2).collect();
        Some(text.replace("&quot;", "\"").replace("&lt;", "<"))
    }

    #[test]
    fn numbers_and_repeated_names_stay() {
        let expected = "{\n  \"a\": 12345678901234567890123.10,\n  \"a\": [\n    {}\n  ]\n}";
        assert_eq!(shown(r#"{"a":12345678901234567890123.10,"a":[{ }]}"#).unwrap(), expected);
    }

    #[test]
    fn only_white_space_changes_in_any_short_text() {
        let parts = ["[", "]", "{\"<\":", "}", ",", "\"", "\\", "ä", "1"];
        let mut valid = 0;
        for number in 0..parts.len().pow(5) {
            let inner: String =
                (0..5).map(|place| parts[number / parts.len().pow(place) % parts.len()]).collect();
            let json = format!("[{inner}]");
            let Some(text) = shown(&json) else { continue };
            assert_eq!(text.replace([' ', '\n'], ""), json);
            valid += 1;
        }
        assert!(valid > 200);
    }
}
