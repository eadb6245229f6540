//! The encodings of files. A source resumes at a byte position, so it must map decoded text back to the
//! file's bytes.

/// The characters of the bytes 0x80 to 0x9f; the others are those of ISO 8859-1.
const WINDOWS_1252: &str = "€\u{81}‚ƒ„…†‡ˆ‰Š‹Œ\u{8d}Ž\u{8f}\u{90}‘’“”•–—˜™š›œ\u{9d}žŸ";

#[derive(Clone, Copy)]
pub(super) enum Encoding {
    Utf8,
    Utf16(fn([u8; 2]) -> u16),
    Windows1252,
}

impl Encoding {
    /// Returns the encoding that a byte-order mark at the start of `head` names, or else `self`, and the
    /// mark's size.
    pub(super) fn or_marked(self, head: &[u8]) -> (Self, usize) {
        match head {
            [0xef, 0xbb, 0xbf, ..] => (Self::Utf8, 3),
            [0xff, 0xfe, ..] => (Self::Utf16(u16::from_le_bytes), 2),
            [0xfe, 0xff, ..] => (Self::Utf16(u16::from_be_bytes), 2),
            _ => (self, 0),
        }
    }

    /// Converts bytes to UTF-8. Bytes that should be UTF-8 already are not checked.
    pub(super) fn decode(self, bytes: &[u8]) -> Vec<u8> {
        match self {
            Self::Utf8 => bytes.to_vec(),
            Self::Utf16(unit) => String::from_utf16_lossy(
                &bytes
                    .as_chunks()
                    .0
                    .iter()
                    .copied()
                    .map(unit)
                    .collect::<Vec<_>>(),
            )
            .into(),
            Self::Windows1252 => {
                let special = |byte: u8| WINDOWS_1252.chars().nth(byte.checked_sub(0x80)?.into());
                bytes
                    .iter()
                    .map(|&byte| special(byte).unwrap_or(byte.into()))
                    .collect::<String>()
                    .into()
            }
        }
    }

    /// Returns how many bytes of the file were decoded to this text.
    pub(super) fn size_in_file(self, text: &[u8]) -> usize {
        match self {
            Self::Utf8 => text.len(),
            Self::Utf16(_) => 2 * String::from_utf8_lossy(text).encode_utf16().count(),
            Self::Windows1252 => String::from_utf8_lossy(text).chars().count(),
        }
    }
}
