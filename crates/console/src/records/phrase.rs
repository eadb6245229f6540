//! The text of a search, which is found in any case. The time grows only with the length of the record.

use klamm_reader::Content;

/// A text in small letters.
pub(super) struct Phrase(String);

impl Phrase {
    pub(super) fn new(text: &str) -> Self {
        Self(folded(text))
    }

    /// Binary data may have text between its other bytes.
    pub(super) fn is_in(&self, bytes: &[u8]) -> bool {
        match str::from_utf8(bytes) {
            Ok(text) => self.is_in_text(text),
            Err(_) => bytes
                .utf8_chunks()
                .any(|chunk| self.is_in_text(chunk.valid())),
        }
    }

    /// Whether the content is a binary integer, and this phrase is its number.
    pub(super) fn is_number_of(&self, content: &Content<'_>) -> bool {
        content.is_integer(&self.0)
    }

    fn is_in_text(&self, text: &str) -> bool {
        !text.is_empty() && folded(text).contains(&self.0)
    }
}

/// The small form of `Σ` depends on its place in a word, and a phrase may end anywhere.
fn folded(text: &str) -> String {
    if text.is_ascii() {
        text.to_ascii_lowercase()
    } else {
        text.to_lowercase().replace('ς', "σ")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_phrase_is_found_in_any_case_and_between_other_bytes() {
        for (phrase, bytes) in [
            ("ÄRGER", "viel ärger".as_bytes()),
            ("ΟΣ", "κόσμοσυρροή".as_bytes()),
            ("a.B", b"\xff\0A.b\xfe"),
        ] {
            assert!(Phrase::new(phrase).is_in(bytes), "{phrase}");
        }
        assert!(!Phrase::new("a.b").is_in(b"axb") && !Phrase::new("ab").is_in(b"a\xffb"));
    }
}
