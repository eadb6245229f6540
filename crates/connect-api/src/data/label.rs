//! The names of fields as JSON has them, and the search for text that JSON must escape.

/// The name of a field with its quotes and colon. A schema keeps them, so that no record has to look for escapes.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Label {
    pub(crate) text: [u8; 32],
    pub(crate) length: u8,
}

impl Label {
    /// `None` if the name is long or needs an escape.
    pub(crate) fn new(name: &str) -> Option<Self> {
        let mut text = [b'"'; 32];
        let length = name.len() + 3;
        *text.get_mut(length - 1)? = b':';
        text[1..][..name.len()].copy_from_slice(name.as_bytes());
        find_escaped(name).is_none().then_some(Self {
            text,
            length: length as u8,
        })
    }
}

/// Java also escapes the characters beyond the Basic Multilingual Plane, whose first byte is 0xf0 or more.
const fn is_escaped(byte: u8) -> bool {
    (byte < 0x20) | (byte == b'"') | (byte == b'\\') | (byte >= 0xf0)
}

/// Returns the index of the first byte that needs an escape.
#[inline]
pub(crate) fn find_escaped(text: &str) -> Option<usize> {
    const TABLE: [bool; 256] = {
        let mut table = [false; 256];
        let mut byte = 0;
        while byte < table.len() {
            table[byte] = is_escaped(byte as u8);
            byte += 1;
        }
        table
    };

    // Whole chunks of plain text are skipped first. The fold has no early exit, so the compiler can test all 16
    // bytes with vector instructions.
    let is_plain = |chunk: &&[u8; 16]| {
        chunk
            .iter()
            .fold(0, |found, byte| found | u8::from(is_escaped(*byte)))
            == 0
    };
    let (chunks, _rest) = text.as_bytes().as_chunks::<16>();
    let start = 16 * chunks.iter().take_while(is_plain).count();

    // The rest begins with a chunk that has an escape, or is shorter than a chunk. It is searched byte by byte.
    text.as_bytes()[start..]
        .iter()
        .position(|byte| TABLE[usize::from(*byte)])
        .map(|at| start + at)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_label_is_the_name_as_a_string() {
        let text = |name: &str| Label::new(name).map(|it| it.text[..it.length.into()].to_vec());
        for name in ["", "ä", &"n".repeat(29)] {
            assert_eq!(text(name), Some(format!("\"{name}\":").into_bytes()));
        }
        assert_eq!([text(&"n".repeat(30)), text("a\"b")], [None, None]);
    }
}
