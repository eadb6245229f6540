//! Numbers, names and bytes as text.

use std::borrow::Cow;
use std::fmt::Display;

/// Stands for a figure that is not known.
pub(crate) const UNKNOWN: &str = "–";
const LIST_ITEMS_MAX: usize = 12;

/// Returns a number with commas between its thousands.
pub(crate) fn count(number: impl Display) -> String {
    let mut text = number.to_string();
    let first = usize::from(text.starts_with('-')) + 1;
    for at in (first..text.len()).rev().skip(2).step_by(3) {
        text.insert(at, ',');
    }
    text
}

pub(crate) fn plural(number: usize, noun: &str) -> String {
    format!(
        "{} {noun}{}",
        count(number),
        if number == 1 { "" } else { "s" }
    )
}

pub(crate) fn known<T>(figure: Option<T>, show: impl Fn(T) -> String) -> String {
    figure.map_or(UNKNOWN.to_owned(), show)
}

/// Returns about three digits and a prefix: `12.5k`.
pub(crate) fn compact(number: f64) -> String {
    scaled(number, ["", "k", "M", "G", "T", "P"])
}

pub(crate) fn size(bytes: i64) -> String {
    scaled(bytes as f64, [" B", " kB", " MB", " GB", " TB", " PB"])
}

pub(crate) fn per_second(bytes: f64) -> String {
    format!("{}/s", size(bytes as i64))
}

fn scaled(number: f64, units: [&str; 6]) -> String {
    let mut number = number.abs();
    let mut step = 0;
    while number >= 999.5 && step + 1 < units.len() {
        number /= 1000.0;
        step += 1;
    }
    let digits = format!("{number:.*}", usize::from(number < 99.95));
    format!("{}{}", digits.trim_end_matches(".0"), units[step])
}

/// Joins the first items with commas, and counts the rest.
pub(crate) fn list(items: impl IntoIterator<Item = impl Display>) -> String {
    let mut items = items.into_iter();
    let first: Vec<_> = items
        .by_ref()
        .take(LIST_ITEMS_MAX)
        .map(|item| item.to_string())
        .collect();
    match items.count() {
        0 if first.is_empty() => UNKNOWN.to_owned(),
        0 => first.join(", "),
        more => format!("{} and {} more", first.join(", "), count(more)),
    }
}

/// Returns a name on one line, and never an empty text, on which nobody could click.
pub(crate) fn name(name: &str) -> String {
    let line = cut(name, 300).replace('\n', "\\n").replace('\t', "\\t");
    if line.trim().is_empty() {
        format!("“{line}”")
    } else {
        line
    }
}

pub(crate) fn cut(text: &str, bytes_max: usize) -> Cow<'_, str> {
    match text.floor_char_boundary(bytes_max) {
        end if end < text.len() => format!("{}…", &text[..end]).into(),
        _ => text.into(),
    }
}

pub(crate) fn hex(bytes: &[u8]) -> String {
    bytes
        .iter()
        .map(|byte| format!("{byte:02x}"))
        .collect::<Vec<_>>()
        .join(" ")
}

pub(crate) fn hex_dump(bytes: &[u8]) -> String {
    let line = |(index, bytes): (usize, &[u8])| {
        let letters = bytes.iter().map(|byte| {
            if (b' '..=b'~').contains(byte) {
                char::from(*byte)
            } else {
                '.'
            }
        });
        format!(
            "{:06x}  {:47}  {}",
            index * 16,
            hex(bytes),
            letters.collect::<String>()
        )
    };
    bytes
        .chunks(16)
        .enumerate()
        .map(line)
        .collect::<Vec<_>>()
        .join("\n")
}

/// Writes the control characters of a page's text as escapes, since they are invisible or reorder the text
/// around them. Attributes and text areas keep theirs, because forms send them back.
///
/// `maud` escapes `<` and `>` in all text, so each one that is left belongs to a tag.
pub(crate) fn without_controls(html: &str) -> String {
    let mut out = String::with_capacity(html.len());
    let mut is_tag = false;
    let mut is_text_area = false;
    for (at, c) in html.char_indices() {
        match c {
            '<' => {
                is_tag = true;
                is_text_area = html[at..].starts_with("<textarea");
            }
            '>' => is_tag = false,
            _ => {}
        }

        let reorders = matches!(c, '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}');
        if (reorders || c.is_control()) && !matches!(c, '\n' | '\t') && !is_tag && !is_text_area {
            out.extend(c.escape_default());
        } else {
            out.push(c);
        }
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn figures_are_short() {
        assert_eq!(
            [0, 999, -100, -1000, 1234567].map(count),
            ["0", "999", "-100", "-1,000", "1,234,567"]
        );
        assert_eq!(
            [-0.0, 0.26, 100.0, 999.6, 12_540.0].map(compact),
            ["0", "0.3", "100", "1k", "12.5k"]
        );
        assert_eq!(cut("aä", 2), "a…");
    }

    #[test]
    fn controls_become_escapes_outside_of_form_fields() {
        let text = "\u{1b}>\u{202e}";
        let page = maud::html! { input value=(text); textarea { (text) } (text) };
        let expected = "<input value=\"\u{1b}&gt;\u{202e}\"><textarea>\u{1b}&gt;\u{202e}</textarea>\\u{1b}&gt;\\u{202e}";
        assert_eq!(without_controls(&page.into_string()), expected);
    }
}
