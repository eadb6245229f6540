//! Reads text files as editors save them. Every text file of a user is read through here.
//!
//! Editors, PowerShell and spreadsheets begin a file with a byte-order mark, or write it in UTF-16.
//! [`TextReader`] takes the mark away and turns UTF-16 into UTF-8. Bytes without a mark pass through
//! unchanged.

use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

const UTF_8_MARK: &[u8] = &[0xef, 0xbb, 0xbf];
const UTF_16_LITTLE_ENDIAN_MARK: &[u8] = &[0xff, 0xfe];
const UTF_16_BIG_ENDIAN_MARK: &[u8] = &[0xfe, 0xff];
const MARKS: [&[u8]; 3] = [
    UTF_8_MARK,
    UTF_16_LITTLE_ENDIAN_MARK,
    UTF_16_BIG_ENDIAN_MARK,
];

const CHUNK_BYTES: usize = 64 * 1024;

/// How the bytes of a text become UTF-8.
#[derive(Debug, Clone, Copy)]
enum Encoding {
    /// They are taken as they are.
    Unchanged,
    /// From units of two bytes, which this function puts together.
    Utf16(fn([u8; 2]) -> u16),
}

/// Reads a text without its byte-order mark, UTF-16 as UTF-8.
#[derive(Debug)]
pub struct TextReader<R> {
    inner: R,
    /// `None` until the first bytes are read.
    encoding: Option<Encoding>,
    /// Bytes that were read and are not decoded yet: less than a character.
    rest: Vec<u8>,
    decoded: Vec<u8>,
    /// How much of `decoded` was handed out.
    taken: usize,
}

impl<R: Read> TextReader<R> {
    /// Reads nothing yet.
    pub fn new(inner: R) -> Self {
        Self {
            inner,
            encoding: None,
            rest: Vec::new(),
            decoded: Vec::new(),
            taken: 0,
        }
    }

    /// Reads the byte-order mark, if there is one. It reads byte by byte while the start may still
    /// be a mark, so that interactive input does not wait for more.
    fn begin(&mut self) -> io::Result<Encoding> {
        let mut start = Vec::new();
        while MARKS
            .iter()
            .any(|mark| mark.len() > start.len() && mark.starts_with(&start))
        {
            if self.inner.by_ref().take(1).read_to_end(&mut start)? == 0 {
                break;
            }
        }

        let encoding = match start.as_slice() {
            UTF_16_LITTLE_ENDIAN_MARK => Encoding::Utf16(u16::from_le_bytes),
            UTF_16_BIG_ENDIAN_MARK => Encoding::Utf16(u16::from_be_bytes),
            _ => Encoding::Unchanged,
        };
        if !MARKS.contains(&start.as_slice()) {
            self.decoded = start;
        }
        self.encoding = Some(encoding);
        Ok(encoding)
    }

    /// Decodes another piece; `false` at the end of the text.
    fn decode_more(&mut self, unit: fn([u8; 2]) -> u16) -> io::Result<bool> {
        let known = self.rest.len();
        self.rest.resize(known + CHUNK_BYTES, 0);
        let count = read_some(&mut self.inner, &mut self.rest[known..]);
        self.rest
            .truncate(known + count.as_ref().copied().unwrap_or(0));
        if count? == 0 {
            return if self.rest.is_empty() {
                Ok(false)
            } else {
                Err(broken("it ends in the middle of a character"))
            };
        }

        let mut units: Vec<u16> = self
            .rest
            .as_chunks()
            .0
            .iter()
            .map(|pair| unit(*pair))
            .collect();
        // The second half of a surrogate pair may be in the next piece.
        units.pop_if(|last| (0xd800..0xdc00).contains(last));
        self.rest.drain(..units.len() * 2);

        let text =
            String::from_utf16(&units).map_err(|_| broken("it contains an unpaired surrogate"))?;
        self.decoded = text.into_bytes();
        self.taken = 0;
        Ok(true)
    }

    fn take(&mut self, buffer: &mut [u8]) -> usize {
        let ready = &self.decoded[self.taken..];
        let count = ready.len().min(buffer.len());
        buffer[..count].copy_from_slice(&ready[..count]);
        self.taken += count;
        count
    }
}

impl<R: Read> Read for TextReader<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let encoding = match self.encoding {
            Some(encoding) => encoding,
            None => self.begin()?,
        };
        while self.taken == self.decoded.len() && !buffer.is_empty() {
            match encoding {
                Encoding::Unchanged => return self.inner.read(buffer),
                Encoding::Utf16(unit) => {
                    if !self.decode_more(unit)? {
                        return Ok(0);
                    }
                }
            }
        }
        Ok(self.take(buffer))
    }
}

fn read_some(reader: &mut impl Read, buffer: &mut [u8]) -> io::Result<usize> {
    loop {
        match reader.read(buffer) {
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            read => return read,
        }
    }
}

fn broken(what: &str) -> io::Error {
    let text = format!("it begins with a UTF-16 byte order mark, but {what}; save it as UTF-8");
    io::Error::new(io::ErrorKind::InvalidData, text)
}

/// Reads a whole file that has to be text.
pub fn read_file(path: &Path) -> io::Result<String> {
    let mut bytes = Vec::new();
    TextReader::new(File::open(path)?).read_to_end(&mut bytes)?;
    String::from_utf8(bytes).map_err(|error| {
        let line = error.as_bytes()[..error.utf8_error().valid_up_to()]
            .split(|byte| *byte == b'\n')
            .count();
        io::Error::new(
            io::ErrorKind::InvalidData,
            format!("line {line} is not UTF-8; save the file as UTF-8"),
        )
    })
}

/// Returns the characters of a file whose bytes without a mark are ISO 8859-1, as Java's properties
/// are.
pub fn from_latin_1(bytes: &[u8]) -> io::Result<String> {
    if bytes.starts_with(UTF_16_LITTLE_ENDIAN_MARK) || bytes.starts_with(UTF_16_BIG_ENDIAN_MARK) {
        return io::read_to_string(TextReader::new(bytes));
    }
    let bytes = bytes.strip_prefix(UTF_8_MARK).unwrap_or(bytes);
    Ok(bytes.iter().map(|byte| char::from(*byte)).collect())
}

/// Returns whether these characters are UTF-8 that was read as ISO 8859-1: `ZÃ¼rich` for `Zürich`.
pub fn is_misread_utf_8(text: &str) -> bool {
    let bytes: Option<Vec<u8>> = text.chars().map(|c| u8::try_from(c).ok()).collect();
    !text.is_ascii() && bytes.is_some_and(|bytes| str::from_utf8(&bytes).is_ok())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Gives a byte at a time.
    struct Slow<'a>(&'a [u8]);

    impl Read for Slow<'_> {
        fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
            let count = buffer.len().min(1);
            self.0.read(&mut buffer[..count])
        }
    }

    fn utf_16(text: &str, bytes: fn(u16) -> [u8; 2]) -> Vec<u8> {
        ['\u{feff}']
            .into_iter()
            .chain(text.chars())
            .collect::<String>()
            .encode_utf16()
            .flat_map(bytes)
            .collect()
    }

    #[test]
    fn marks_go_and_utf_16_becomes_utf_8() {
        let text = "a=ü\r\n𝄞 b\n";
        let files = [
            text.as_bytes().to_vec(),
            [UTF_8_MARK, text.as_bytes()].concat(),
            utf_16(text, u16::to_le_bytes),
            utf_16(text, u16::to_be_bytes),
        ];
        for file in files {
            assert_eq!(
                io::read_to_string(TextReader::new(&file[..])).unwrap(),
                text,
                "{file:?}"
            );
            assert_eq!(
                io::read_to_string(TextReader::new(Slow(&file))).unwrap(),
                text,
                "{file:?}"
            );
        }
    }

    #[test]
    fn other_bytes_are_unchanged() {
        for bytes in [
            &b""[..],
            b"\xef",
            b"\xef\xbb",
            b"\xef\xbb\x00x",
            b"\xff\x00",
            b"\xfe",
            b"x\xff\xfe",
        ] {
            let mut read = Vec::new();
            TextReader::new(bytes).read_to_end(&mut read).unwrap();
            assert_eq!(read, bytes);
        }
    }

    #[test]
    fn half_a_character_is_an_error() {
        for bytes in [
            &b"\xff\xfea"[..],
            b"\xff\xfe\x00\xd8",
            b"\xff\xfe\x00\xdca\x00",
        ] {
            let error = io::read_to_string(TextReader::new(bytes))
                .unwrap_err()
                .to_string();
            assert!(error.contains("UTF-16"), "{error}");
        }
    }

    #[test]
    fn utf_8_that_was_read_as_latin_1_is_recognized() {
        let table = [("Zürich", true), ("plain", false), ("", false)];
        for (text, expected) in table {
            assert_eq!(
                is_misread_utf_8(&from_latin_1(text.as_bytes()).unwrap()),
                expected,
                "{text}"
            );
        }
        assert!(!is_misread_utf_8("Zürich"));
        assert!(!is_misread_utf_8("日本"));
    }
}
