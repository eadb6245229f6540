//! JSON that is parsed one level at a time. The levels below it are checked, and not taken apart.

use std::borrow::Cow;
use std::ops::Range;

use super::scanner::{Error, Problem, Scanner, Sink, Token, unquoted, utf8};
use crate::limits::JSON_DEPTH_MAX;

const DEEPER_THAN_MAX: Problem = "the JSON is nested deeper than 128 levels";
const _: () = assert!(JSON_DEPTH_MAX == 128, "the message names the limit");

/// The text of one well-formed JSON value.
#[derive(Clone, Copy)]
pub struct Raw<'j> {
    json: &'j str,
    /// The levels that were opened to reach it. The bound on them also bounds a caller's recursion.
    depth: usize,
}

/// The outermost level of a value.
#[allow(missing_docs)]
pub enum Level<'j> {
    Null,
    Boolean(bool),
    Number(&'j str),
    String(String),
    Array(Vec<Raw<'j>>),
    Object(Vec<(Cow<'j, str>, Raw<'j>)>),
}

/// A sink that ignores all tokens, so that scanning only checks the text.
struct Skipper;

/// Collects the items or members of an array or object.
struct Opener<'j> {
    source: &'j str,
    level: Level<'j>,
    /// The depth of the values that are collected.
    depth: usize,
    /// The arrays and objects that have not ended, the opened one among them.
    open: usize,
    name: Cow<'j, str>,
    /// Where the nested array or object that is being passed begins.
    nested_start: usize,
}

impl<'j> Raw<'j> {
    /// The value `null`.
    pub const NULL: Self = Self {
        json: "null",
        depth: 0,
    };

    /// Returns the value of a text.
    ///
    /// # Errors
    /// The bytes are not one JSON value.
    pub fn whole(bytes: &'j [u8]) -> Result<Self, Error> {
        let text = utf8(bytes)?;
        Scanner::new(text).whole(&mut Skipper)?;
        Ok(Self {
            json: text.trim_ascii(),
            depth: 0,
        })
    }

    /// Returns the first value, as Java's Jackson does: a byte order mark and whatever follows the value are
    /// ignored, and no text at all is null.
    ///
    /// # Errors
    /// The bytes do not begin with a JSON value.
    pub fn first(bytes: &'j [u8]) -> Result<Self, Error> {
        let bytes = bytes.strip_prefix("\u{feff}".as_bytes()).unwrap_or(bytes);
        let text = readable_start(bytes);
        let mut scanner = Scanner::new(text);
        let Some(first) = scanner.peek() else {
            return utf8(bytes).map(|_| Self::NULL);
        };

        let start = scanner.position();
        scanner
            .first(&mut Skipper)
            .map_err(|error| cause(error, bytes, text))?;
        let end = scanner.position();

        // A number or a word has no end of its own: `12ab` is not 12.
        let is_closed = b"\"[{".contains(&first);
        if !is_closed
            && bytes
                .get(end)
                .is_some_and(|next| !b" \n\r\t\"[]{},:".contains(next))
        {
            return Err(scanner.error("characters follow the value"));
        }

        Ok(Self {
            json: &text[start..end],
            depth: 0,
        })
    }

    /// Splits a text into the value at its very start and the rest. `None` if it does not start with a value.
    pub fn split_first(text: &'j str) -> Option<(Self, &'j str)> {
        let mut scanner = Scanner::new(text);
        if scanner.peek().is_none() || scanner.position() > 0 {
            return None;
        }

        scanner.first(&mut Skipper).ok()?;
        let (json, rest) = text.split_at(scanner.position());
        Some((Self { json, depth: 0 }, rest))
    }

    /// Returns the value as it was written.
    pub fn as_str(self) -> &'j str {
        self.json
    }

    /// Parses the outermost level.
    ///
    /// # Errors
    /// More than 128 levels were opened, or a string has half of a surrogate pair.
    #[inline]
    pub fn open(self) -> Result<Level<'j>, Error> {
        let fault = |problem| Error::new(problem, self.json.as_bytes(), 0);
        match self.json.as_bytes()[0] {
            _ if self.depth >= JSON_DEPTH_MAX => Err(fault(DEEPER_THAN_MAX)),
            b'n' => Ok(Level::Null),
            first @ (b't' | b'f') => Ok(Level::Boolean(first == b't')),
            b'"' => Ok(Level::String(
                unquoted(self.json, self.json.contains('\\'))
                    .map_err(fault)?
                    .into_owned(),
            )),
            b'[' | b'{' => Opener::open(self.json, self.depth + 1),
            _ => Ok(Level::Number(self.json)),
        }
    }
}

impl<'j> Level<'j> {
    /// Opens the value that [`Raw::first`] finds.
    ///
    /// # Errors
    /// The errors of [`Raw::first`] and [`Raw::open`].
    pub fn first(bytes: &'j [u8]) -> Result<Self, Error> {
        // Most records are objects, which need only one pass.
        if bytes.starts_with(b"{") {
            let text = readable_start(bytes);
            return Opener::open(text, 1).map_err(|error| cause(error, bytes, text));
        }
        Raw::first(bytes)?.open()
    }

    /// Returns the members of an object; none for other values.
    #[inline]
    pub fn members(&self) -> &[(Cow<'j, str>, Raw<'j>)] {
        if let Self::Object(members) = self {
            members
        } else {
            &[]
        }
    }

    /// Returns the last member with this name.
    #[inline]
    pub fn member(&self, name: &str) -> Option<Raw<'j>> {
        self.members()
            .iter()
            .rfind(|(known, _)| known == name)
            .map(|(_, value)| *value)
    }
}

/// Returns the bytes up to the first that is not UTF-8.
fn readable_start(bytes: &[u8]) -> &str {
    str::from_utf8(bytes)
        .unwrap_or_else(|_| bytes.utf8_chunks().next().map_or("", |chunk| chunk.valid()))
}

/// Returns the UTF-8 error instead if the scanner failed just where the valid UTF-8 ends.
fn cause(error: Error, bytes: &[u8], readable: &str) -> Error {
    match utf8(bytes) {
        Err(not_utf8) if error.offset() == readable.len() => not_utf8,
        _ => error,
    }
}

impl Sink for Skipper {
    #[inline(always)]
    fn take(&mut self, _: Token, _: Range<usize>) -> Result<(), Problem> {
        Ok(())
    }
}

impl<'j> Opener<'j> {
    /// `source` begins with an array or an object.
    fn open(source: &'j str, depth: usize) -> Result<Level<'j>, Error> {
        let level = if source.starts_with('{') {
            Level::Object(Vec::new())
        } else {
            Level::Array(Vec::new())
        };
        let mut opener = Self {
            source,
            level,
            depth,
            open: 0,
            name: Cow::Borrowed(""),
            nested_start: 0,
        };
        Scanner::new(source).first(&mut opener)?;
        Ok(opener.level)
    }

    #[inline]
    fn collect(&mut self, span: Range<usize>) {
        let value = Raw {
            json: &self.source[span],
            depth: self.depth,
        };
        match &mut self.level {
            Level::Object(members) => members.push((std::mem::take(&mut self.name), value)),
            Level::Array(items) => items.push(value),
            _ => unreachable!("only arrays and objects are opened"),
        }
    }
}

impl Sink for Opener<'_> {
    // Each call has a constant token, so inlining leaves one arm of the match.
    #[inline(always)]
    fn take(&mut self, token: Token, span: Range<usize>) -> Result<(), Problem> {
        match token {
            Token::BeginArray | Token::BeginObject => {
                if self.open == 1 {
                    self.nested_start = span.start;
                }
                self.open += 1;
            }
            Token::End => {
                self.open -= 1;
                if self.open == 1 {
                    self.collect(self.nested_start..span.end);
                }
            }
            _ if self.open > 1 => {}
            Token::Name { has_escapes } => self.name = unquoted(&self.source[span], has_escapes)?,
            _ => self.collect(span),
        }
        Ok(())
    }
}
