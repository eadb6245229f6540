//! Names of topics, and names that are made of them.

use crate::types::from_hex;

/// Begins a run of letters beyond ASCII in the topic of a copy. A dash ends it.
const LETTERS: &str = "-x";

/// Replaces the characters that a topic's name cannot have by underscores.
pub fn topic_name(name: &str) -> String {
    name.replace(
        |c: char| !c.is_ascii_alphanumeric() && !".-".contains(c),
        "_",
    )
}

/// Returns a topic's name that keeps letters beyond ASCII as hexadecimal UTF-8, so `größe` is
/// `gr-xc3b6c39f-e`. This is a stored format.
pub fn lettered_topic_name(name: &str) -> String {
    let mut topic = String::new();
    let mut rest = name;
    while let Some(start) = rest.find(is_wide_letter) {
        let (plain, letters) = rest.split_at(start);
        rest = letters.trim_start_matches(is_wide_letter);

        topic.extend([plain, LETTERS]);
        let bytes = letters.bytes().take(letters.len() - rest.len());
        topic.extend(bytes.map(|byte| format!("{byte:02x}")));
        topic.push('-');
    }
    topic_name(&(topic + rest))
}

/// Returns a part of a [lettered name](lettered_topic_name) with its letters.
pub(crate) fn with_letters(part: &str) -> String {
    let mut name = String::new();
    let mut rest = part;
    while let Some((plain, after)) = rest.split_once(LETTERS) {
        name.push_str(plain);
        let (letters, after) = leading_letters(after).unwrap_or((LETTERS.to_owned(), after));
        name.push_str(&letters);
        rest = after;
    }
    name + rest
}

/// Returns the letters that stand before the next dash, and the text after it.
fn leading_letters(text: &str) -> Option<(String, &str)> {
    let (digits, rest) = text.split_once('-')?;
    let letters = String::from_utf8(from_hex(digits)?).ok()?;
    (!letters.is_empty() && letters.chars().all(is_wide_letter)).then_some((letters, rest))
}

fn is_wide_letter(character: char) -> bool {
    character.is_alphanumeric() && !character.is_ascii()
}

/// Fills in `${topic}`; `${table}`, the topic's name after its last dot; and `${schema}`, the part before that.
pub fn expand(template: &str, topic: &str) -> String {
    template
        .replace("${topic}", topic)
        .replace("${table}", last_part(topic))
        .replace("${schema}", topic.rsplit('.').nth(1).unwrap_or_default())
}

pub(crate) fn last_part(topic: &str) -> &str {
    topic.rsplit('.').next().unwrap_or(topic)
}
