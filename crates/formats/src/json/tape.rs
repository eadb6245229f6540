//! A parsed text as a flat list of entries, which is used again for each record.

use std::ops::Range;

use super::scanner::{Error, Problem, Scanner, Sink, TOO_DEEP, Token, unescape, utf8};

/// The memory of a parsed text.
#[derive(Default)]
pub struct Tape {
    entries: Vec<Entry>,
    /// The strings that had escapes.
    unescaped: String,
    /// While parsing, the indexes of the arrays and objects that have not ended.
    open: Vec<usize>,
}

/// One value on a tape. For an array or an object, `end` is the index after its last entry.
/// Otherwise `start` and `end` are byte offsets in a text.
#[derive(Clone, Copy)]
struct Entry {
    kind: Kind,
    /// Whether that text is [`Tape::unescaped`], and not the source.
    is_unescaped: bool,
    start: u32,
    end: u32,
}

/// The type of a value. A member's name is a string.
#[derive(Debug, Clone, Copy, PartialEq)]
#[allow(missing_docs)]
pub enum Kind {
    Null,
    True,
    False,
    Number,
    String,
    Array,
    Object,
}

/// A value on a tape.
#[derive(Clone, Copy)]
pub struct Node<'j> {
    source: &'j str,
    tape: &'j Tape,
    at: u32,
}

/// An array's items, or an object's names and values in turn.
#[derive(Clone)]
pub struct Children<'j> {
    next: Node<'j>,
    end: u32,
}

struct Recorder<'r> {
    source: &'r str,
    tape: &'r mut Tape,
    depth_max: usize,
}

impl Tape {
    /// Parses a text in one pass, and returns its value.
    ///
    /// # Errors
    /// The bytes are not one JSON value, or have more than `depth_max` levels of arrays and objects.
    pub fn parse<'j>(&'j mut self, bytes: &'j [u8], depth_max: usize) -> Result<Node<'j>, Error> {
        if u32::try_from(bytes.len()).is_err() {
            return Err(Error::new("the text is longer than 4 GiB", bytes, 0));
        }
        let source = utf8(bytes)?;

        self.entries.clear();
        self.unescaped.clear();
        self.open.clear();

        Scanner::new(source).whole(&mut Recorder {
            source,
            tape: self,
            depth_max,
        })?;
        Ok(Node {
            source,
            tape: self,
            at: 0,
        })
    }
}

impl Sink for Recorder<'_> {
    // Each call has a constant token, so inlining leaves one arm of the match.
    #[inline(always)]
    fn take(&mut self, token: Token, mut span: Range<usize>) -> Result<(), Problem> {
        let tape = &mut *self.tape;
        let mut is_unescaped = false;
        let kind = match token {
            Token::Null => Kind::Null,
            Token::Boolean(true) => Kind::True,
            Token::Boolean(false) => Kind::False,
            Token::Number => Kind::Number,
            Token::String { has_escapes } | Token::Name { has_escapes } => {
                // The token's span includes its quotes.
                span = span.start + 1..span.end - 1;
                if has_escapes {
                    let start = tape.unescaped.len();
                    unescape(&self.source[span], &mut tape.unescaped)?;
                    span = start..tape.unescaped.len();
                    is_unescaped = true;
                }
                Kind::String
            }
            Token::BeginArray | Token::BeginObject if tape.open.len() >= self.depth_max => {
                return Err(TOO_DEEP);
            }
            Token::BeginArray | Token::BeginObject => {
                tape.open.push(tape.entries.len());
                if token == Token::BeginArray {
                    Kind::Array
                } else {
                    Kind::Object
                }
            }
            Token::End => {
                let index = tape
                    .open
                    .pop()
                    .expect("the scanner ends only what it has begun");
                tape.entries[index].end = tape.entries.len() as u32;
                return Ok(());
            }
        };

        // The offsets fit, since `parse` refuses a text above 4 GiB. `Token::End` corrects the end of an array or an
        // object.
        tape.entries.push(Entry {
            kind,
            is_unescaped,
            start: span.start as u32,
            end: span.end as u32,
        });
        Ok(())
    }
}

impl<'j> Node<'j> {
    /// Returns the value's type.
    #[inline]
    pub fn kind(self) -> Kind {
        self.entry().kind
    }

    /// Returns a string's text or a number's digits. It must not be called for an array or an object.
    #[inline]
    pub fn text(self) -> &'j str {
        let entry = self.entry();
        let all = if entry.is_unescaped {
            &self.tape.unescaped
        } else {
            self.source
        };
        &all[entry.start as usize..entry.end as usize]
    }

    /// Returns the contents of an array or an object; nothing for other values.
    #[inline]
    pub fn children(self) -> Children<'j> {
        Children {
            next: Self {
                at: self.at + 1,
                ..self
            },
            end: self.end(),
        }
    }

    /// Returns the byte range of a number, or of a string without escapes, in the parsed text.
    pub(super) fn span(self) -> Option<Range<usize>> {
        let entry = self.entry();
        (!entry.is_unescaped).then_some(entry.start as usize..entry.end as usize)
    }

    #[inline]
    fn entry(self) -> Entry {
        self.tape.entries[self.at as usize]
    }

    #[inline]
    fn end(self) -> u32 {
        let entry = self.entry();
        if matches!(entry.kind, Kind::Array | Kind::Object) {
            entry.end
        } else {
            self.at + 1
        }
    }
}

impl<'j> Children<'j> {
    /// Returns the next name and value of an object.
    #[inline]
    pub fn next_member(&mut self) -> Option<(Node<'j>, Node<'j>)> {
        self.next().zip(self.next())
    }
}

impl<'j> Iterator for Children<'j> {
    type Item = Node<'j>;

    #[inline]
    fn next(&mut self) -> Option<Node<'j>> {
        let node = Some(self.next).filter(|node| node.at < self.end)?;
        self.next.at = node.end();
        Some(node)
    }
}
