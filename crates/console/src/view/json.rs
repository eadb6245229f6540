//! Indents and colours JSON. It works on the text, so long numbers and repeated names stay as they are.

use klamm_formats::json::{Token, tokens};
use maud::{Html, html};

use crate::limits::SHOWN_BYTES_MAX;
use crate::text::cut;

const INDENT_LEVELS_MAX: usize = 16;

/// `None` if the text is not a JSON object or array, or is too large to show whole.
pub(crate) fn pretty(text: &str) -> Option<Html> {
    lay_out(
        Some(text).filter(|text| text.trim().len() <= SHOWN_BYTES_MAX)?,
        paint,
    )
    .map(Html::from_already_escaped)
}

/// Colours the first bytes of a JSON object or array, on one line. `None` for any other text.
pub(crate) fn line(text: &str, bytes_max: usize) -> Option<Html> {
    let text = Some(text.trim()).filter(|text| text.starts_with(['{', '[']))?;

    let mut out = String::new();
    let mut bytes = 0;
    let mut previous = None;
    let painted = tokens(text, &mut |token, spelling| {
        if bytes > bytes_max {
            return;
        }
        let is_first = matches!(
            previous,
            None | Some(Token::BeginArray | Token::BeginObject | Token::Name { .. })
        );
        if !is_first && token != Token::End {
            out.push(',');
        }

        out.push_str(&paint(class(token), &cut(spelling, bytes_max - bytes)));
        if matches!(token, Token::Name { .. }) {
            out.push(':');
        }
        bytes += spelling.len();
        previous = Some(token);
    });
    painted.ok().map(|()| Html::from_already_escaped(out))
}

/// The lines of [`pretty`] as plain text, of any size.
pub(crate) fn indented(text: &str) -> Option<String> {
    lay_out(text, |_, token| token.to_owned())
}

/// `write` gets each token with its class.
fn lay_out(text: &str, write: impl Fn(&str, &str) -> String) -> Option<String> {
    let text = Some(text.trim()).filter(|text| text.starts_with(['{', '[']))?;

    let mut out = String::new();
    let mut depth = 0;
    let mut previous = None;
    let laid_out = tokens(text, &mut |token, spelling| {
        let has_opened = matches!(previous, Some(Token::BeginArray | Token::BeginObject));
        let closes = token == Token::End;
        let is_further_item =
            !has_opened && !closes && !matches!(previous, None | Some(Token::Name { .. }));
        depth = depth + usize::from(has_opened) - usize::from(closes);

        if is_further_item {
            out.push(',');
        }
        // An empty array or object stays on one line.
        if is_further_item || has_opened != closes {
            out.push('\n');
            out.push_str(&"  ".repeat(depth.min(INDENT_LEVELS_MAX)));
        }

        out.push_str(&write(class(token), spelling));
        if matches!(token, Token::Name { .. }) {
            out.push_str(": ");
        }
        previous = Some(token);
    });
    laid_out.ok().map(|()| out)
}

fn class(token: Token) -> &'static str {
    match token {
        Token::BeginArray | Token::BeginObject | Token::End => "",
        Token::Name { .. } => "name",
        Token::String { .. } => "string",
        Token::Null | Token::Boolean(_) | Token::Number => "literal",
    }
}

fn paint(class: &str, token: &str) -> String {
    match class {
        "" => html! { (token) }.into_string(),
        _ => html! { span.(class) { (token) } }.into_string(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn shown(json: &str) -> Option<String> {
        let text: String = pretty(json)?
            .into_string()
            .split(['<', '>'])
            .step_by(2)
            .collect();
        Some(text.replace("&quot;", "\"").replace("&lt;", "<"))
    }

    #[test]
    fn numbers_and_repeated_names_stay() {
        let expected = "{\n  \"a\": 12345678901234567890123.10,\n  \"a\": [\n    {}\n  ]\n}";
        assert_eq!(
            shown(r#"{"a":12345678901234567890123.10,"a":[{ }]}"#).unwrap(),
            expected
        );
    }

    #[test]
    fn a_line_is_cut_and_stays_text() {
        let plain = |bytes_max| {
            let markup = line(r#"{"<b>": [1, "long text"], "z": {}}"#, bytes_max)
                .unwrap()
                .into_string();
            String::from_iter(markup.split(['<', '>']).step_by(2)).replace("&quot;", "'")
        };
        assert_eq!(plain(100), "{'&lt;b&gt;':[1,'long text'],'z':{}}");
        assert_eq!(plain(12), "{'&lt;b&gt;':[1,'lon…");
    }

    #[test]
    fn only_white_space_changes_in_any_short_text() {
        let parts = ["[", "]", "{\"<\":", "}", ",", "\"", "\\", "ä", "1"];
        let mut valid = 0;
        for number in 0..parts.len().pow(5) {
            let inner: String = (0..5)
                .map(|place| parts[number / parts.len().pow(place) % parts.len()])
                .collect();
            let json = format!("[{inner}]");
            let Some(text) = shown(&json) else { continue };
            assert_eq!(text.replace([' ', '\n'], ""), json);
            valid += 1;
        }
        assert!(valid > 200);
    }
}
