//! Escapes the control characters in text from users and other programs. On a terminal they would
//! colour the screen, rename the window, or make two lines of one name.

use std::borrow::Cow;
use std::fmt::Write;

/// Returns the text as one line, with every control character as an escape such as `\n` or `\x1b`.
pub(crate) fn printable(text: &str) -> Cow<'_, str> {
    escape(text, |_| false)
}

/// Like [`printable`], but keeps line feeds and tabs.
pub(crate) fn printable_lines(text: &str) -> Cow<'_, str> {
    escape(text, |c| matches!(c, '\n' | '\t'))
}

/// Appends bytes as [`printable_lines`] does. Bytes that are not UTF-8 are escaped too.
pub(crate) fn push_printable(out: &mut Vec<u8>, bytes: &[u8]) {
    for chunk in bytes.utf8_chunks() {
        out.extend_from_slice(printable_lines(chunk.valid()).as_bytes());
        out.extend(chunk.invalid().escape_ascii());
    }
}

/// Escapes the control characters that JSON allows in strings.
pub(crate) fn printable_json(json: &str) -> Cow<'_, str> {
    if !has_late_control(json) {
        return Cow::Borrowed(json);
    }

    let mut out = String::with_capacity(json.len());
    for c in json.chars() {
        if is_late_control(c) {
            push(&mut out, format_args!("\\u{:04x}", u32::from(c)))
        } else {
            out.push(c)
        }
    }
    Cow::Owned(out)
}

/// Whether JSON lets a control character of this text through.
pub(crate) fn has_late_control(text: &str) -> bool {
    // In UTF-8 the C1 controls begin with 0xc2: other texts need no closer look.
    text.bytes().any(|byte| matches!(byte, 0x7f | 0xc2)) && text.contains(is_late_control)
}

/// DEL and the C1 controls, of which U+009B begins escape sequences as `ESC [` does.
fn is_late_control(c: char) -> bool {
    ('\u{7f}'..='\u{9f}').contains(&c)
}

/// Whether the character shows the rest of a line in another order, as U+202E does.
fn turns_text(c: char) -> bool {
    matches!(c, '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}

fn escape(text: &str, stays: fn(char) -> bool) -> Cow<'_, str> {
    let is_escaped = |c: char| (c.is_control() || turns_text(c)) && !stays(c);
    if !text.contains(is_escaped) {
        return Cow::Borrowed(text);
    }

    let mut out = String::with_capacity(text.len() + 8);
    for c in text.chars() {
        match c {
            _ if !is_escaped(c) => out.push(c),
            '\n' | '\r' | '\t' => out.extend(c.escape_default()),
            _ if c.is_ascii() => push(&mut out, format_args!("\\x{:02x}", u32::from(c))),
            _ => out.extend(c.escape_unicode()),
        }
    }
    Cow::Owned(out)
}

fn push(out: &mut String, text: std::fmt::Arguments<'_>) {
    out.write_fmt(text)
        .expect("a string takes all that is written");
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn control_characters_are_shown() {
        let table = [
            ("plain ü", "plain ü", "plain ü"),
            ("a\u{202e}b", "a\\u{202e}b", "a\\u{202e}b"),
            (
                "red\u{1b}[31m\n\tx\r",
                "red\\x1b[31m\\n\\tx\\r",
                "red\\x1b[31m\n\tx\\r",
            ),
            (
                "\u{9b}1m\u{7f}\0",
                "\\u{9b}1m\\x7f\\x00",
                "\\u{9b}1m\\x7f\\x00",
            ),
        ];
        for (text, line, lines) in table {
            assert_eq!(
                (printable(text), printable_lines(text)),
                (line.into(), lines.into())
            );
        }
        let mut out = Vec::new();
        push_printable(&mut out, b"a\xff\x1b\n\xc3\xbc");
        assert_eq!(out, "a\\xff\\x1b\nü".as_bytes());
    }

    #[test]
    fn json_stays_json() {
        let json = "{\"a\":\"\u{9b}\u{7f}ü\\n\"}\n";
        let escaped = printable_json(json);
        assert_eq!(escaped, "{\"a\":\"\\u009b\\u007fü\\n\"}\n");
        let parse = |json: &str| serde_json::from_str::<serde_json::Value>(json).unwrap();
        assert_eq!(parse(&escaped), parse(json));
    }
}
