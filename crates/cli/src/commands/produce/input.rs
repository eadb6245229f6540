//! Cuts a stream of bytes into pieces at a delimiter.

use std::io::{self, BufRead, BufReader, Read};

use klamm_text::encoding::TextReader;

/// The delimiter that ends a piece.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Delimiter {
    /// The end of a line, as Unix or as Windows writes it.
    LineEnd,
    /// These bytes; never empty.
    Bytes(Vec<u8>),
}

impl Delimiter {
    fn bytes(&self) -> &[u8] {
        match self {
            Self::LineEnd => b"\n",
            Self::Bytes(bytes) => bytes,
        }
    }

    /// Returns the piece without its delimiter; `None` if it does not end in one.
    fn cut<'p>(&self, piece: &'p [u8]) -> Option<&'p [u8]> {
        let cut = piece.strip_suffix(self.bytes())?;
        Some(if *self == Self::LineEnd {
            cut.strip_suffix(b"\r").unwrap_or(cut)
        } else {
            cut
        })
    }
}

/// The pieces of a text between delimiters, without them. A text that ends in a delimiter has no empty piece
/// after it.
pub(crate) struct Pieces<R> {
    reader: BufReader<TextReader<R>>,
    delimiter: Delimiter,
    /// Whether there was a delimiter yet.
    was_cut: bool,
}

const BUFFER_BYTES: usize = 256 * 1024;

impl<R: Read> Pieces<R> {
    pub(crate) fn new(reader: R, delimiter: Delimiter) -> Self {
        assert!(
            !delimiter.bytes().is_empty(),
            "an empty delimiter would cut the stream nowhere"
        );
        Self {
            reader: BufReader::with_capacity(BUFFER_BYTES, TextReader::new(reader)),
            delimiter,
            was_cut: false,
        }
    }

    /// Whether the whole text is this one piece, and its lines end as old Mac programs wrote them.
    pub(crate) fn has_returns_only(&self, piece: &[u8]) -> bool {
        self.delimiter == Delimiter::LineEnd
            && !self.was_cut
            && piece.trim_ascii_end().contains(&b'\r')
    }

    /// Reads the next piece into a buffer, in the place of the last. Returns whether there was one.
    pub(crate) fn read_piece(&mut self, piece: &mut Vec<u8>) -> io::Result<bool> {
        let delimiter = self.delimiter.bytes();
        let last = delimiter[delimiter.len() - 1];
        piece.clear();
        while self.reader.read_until(last, piece)? > 0 {
            if let Some(length) = self.delimiter.cut(piece).map(<[u8]>::len) {
                piece.truncate(length);
                self.was_cut = true;
                return Ok(true);
            }
        }
        Ok(!piece.is_empty())
    }

    /// Whether the next piece, or its beginning, is already buffered. If not, the next read may
    /// block, so it is time to send what was read.
    pub(crate) fn has_more_at_hand(&self) -> bool {
        !self.reader.buffer().is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pieces(input: &str, delimiter: &str) -> Vec<String> {
        let delimiter = match delimiter {
            "" => Delimiter::LineEnd,
            bytes => Delimiter::Bytes(bytes.into()),
        };
        let mut pieces = Pieces::new(input.as_bytes(), delimiter);
        let mut found = Vec::new();
        let mut piece = Vec::new();
        while pieces.read_piece(&mut piece).unwrap() {
            found.push(String::from_utf8(piece.clone()).unwrap());
        }
        found
    }

    #[test]
    fn streams_are_cut_at_delimiters() {
        let table: &[(&str, &str, &[&str])] = &[
            ("", "\n", &[]),
            ("\n", "\n", &[""]),
            ("a\nb", "\n", &["a", "b"]),
            ("a\n\nb\n", "\n", &["a", "", "b"]),
            ("a\r\nb\nc\r\n", "\r\n", &["a", "b\nc"]),
            ("a--b-c--", "--", &["a", "b-c"]),
            ("a\0b", "\0", &["a", "b"]),
            ("a\r\nb\nc\r\n", "", &["a", "b", "c"]),
            ("a\r\r\n\r\nb\r", "", &["a\r", "", "b\r"]),
            ("a\r\nb", "\n", &["a\r", "b"]),
            ("\u{feff}a\nb", "", &["a", "b"]),
        ];
        for (input, delimiter, expected) in table {
            assert_eq!(pieces(input, delimiter), *expected, "{input:?}");
        }
    }
}
