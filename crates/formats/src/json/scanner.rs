//! The grammar of JSON (RFC 8259). The scanner checks a text and hands its tokens to a sink.
//!
//! It does not recurse, so no nesting exhausts the stack. Sinks that build a tree bound the depth themselves.

use std::borrow::Cow;
use std::fmt;
use std::ops::Range;

/// Why a text is not JSON, and where. It never quotes the text.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Error {
    problem: &'static str,
    offset: usize,
    line: usize,
    column: usize,
}

/// A part of a JSON text. Commas, colons and white space are no tokens.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[allow(missing_docs)]
pub enum Token {
    Null,
    Boolean(bool),
    Number,
    String {
        has_escapes: bool,
    },
    /// The name of an object's member.
    Name {
        has_escapes: bool,
    },
    BeginArray,
    BeginObject,
    /// The end of the innermost array or object.
    End,
}

/// A description of the fault at the scanner's position.
pub(super) type Problem = &'static str;

pub(super) const TOO_DEEP: Problem = "arrays and objects are nested too deeply";
const CUT_SHORT: Problem = "unexpected end of input";

/// Takes the tokens of a value in their order. The span of a string includes its quotes.
pub(super) trait Sink {
    fn take(&mut self, token: Token, span: Range<usize>) -> Result<(), Problem>;
}

pub(super) struct Scanner<'j> {
    text: &'j [u8],
    at: usize,
}

/// A stack that says of each open level whether it is an object. The innermost 64 levels need no allocation.
#[derive(Default)]
struct NestingStack {
    depth: usize,
    innermost: u64,
    outer: Vec<u64>,
}

/// Calls `visit` with each token of a text and its spelling.
///
/// # Errors
/// The text is not one JSON value. The tokens before the fault were visited.
pub fn tokens<'j>(text: &'j str, visit: &mut dyn FnMut(Token, &'j str)) -> Result<(), Error> {
    struct Visitor<'v, 'j> {
        text: &'j str,
        visit: &'v mut dyn FnMut(Token, &'j str),
    }
    impl Sink for Visitor<'_, '_> {
        fn take(&mut self, token: Token, span: Range<usize>) -> Result<(), Problem> {
            (self.visit)(token, &self.text[span]);
            Ok(())
        }
    }

    Scanner::new(text).whole(&mut Visitor { text, visit })
}

/// Returns well-formed JSON without the white space between its tokens.
pub fn compact(json: &str) -> String {
    let mut is_quoted = false;
    let mut is_escaped = false;
    let mut kept = String::new();
    for character in json.chars() {
        is_quoted ^= character == '"' && !is_escaped;
        is_escaped = character == '\\' && !is_escaped;
        if is_quoted || !character.is_ascii_whitespace() {
            kept.push(character);
        }
    }
    kept
}

/// Returns the length of the string at the start of a text, with its quotes; `None` if it does not end. Its
/// escapes are not checked.
pub fn string_length(text: &str) -> Option<usize> {
    let bytes = text.as_bytes();
    let mut end = 1;
    while *bytes.get(end)? != b'"' {
        end += if bytes[end] == b'\\' { 2 } else { 1 };
    }
    Some(end + 1)
}

pub(super) fn utf8(bytes: &[u8]) -> Result<&str, Error> {
    str::from_utf8(bytes)
        .map_err(|error| Error::new("the text is not UTF-8", bytes, error.valid_up_to()))
}

impl Error {
    #[cold]
    pub(super) fn new(problem: Problem, text: &[u8], offset: usize) -> Self {
        let before = &text[..offset];
        let line_start = before
            .iter()
            .rposition(|byte| *byte == b'\n')
            .map_or(0, |end| end + 1);
        let line = before.iter().filter(|byte| **byte == b'\n').count() + 1;
        Self {
            problem,
            offset,
            line,
            column: offset - line_start + 1,
        }
    }

    /// Returns the count of the bytes before the fault.
    pub fn offset(&self) -> usize {
        self.offset
    }
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{} at line {} column {}",
            self.problem, self.line, self.column
        )
    }
}

impl std::error::Error for Error {}

impl<'j> Scanner<'j> {
    pub(super) fn new(text: &'j str) -> Self {
        Self {
            text: text.as_bytes(),
            at: 0,
        }
    }

    /// Scans one value, after which only white space may follow.
    pub(super) fn whole(&mut self, sink: &mut impl Sink) -> Result<(), Error> {
        self.first(sink)?;
        match self.peek() {
            None => Ok(()),
            Some(_) => Err(self.error("characters follow the value")),
        }
    }

    /// Scans one value and stops after it.
    pub(super) fn first(&mut self, sink: &mut impl Sink) -> Result<(), Error> {
        self.value(sink).map_err(|problem| self.error(problem))
    }

    pub(super) fn position(&self) -> usize {
        self.at
    }

    pub(super) fn error(&self, problem: Problem) -> Error {
        Error::new(problem, self.text, self.at)
    }

    /// Skips white space, and returns the next byte.
    #[inline]
    pub(super) fn peek(&mut self) -> Option<u8> {
        loop {
            match *self.text.get(self.at)? {
                b' ' | b'\n' | b'\r' | b'\t' => self.at += 1,
                byte => return Some(byte),
            }
        }
    }

    fn value(&mut self, sink: &mut impl Sink) -> Result<(), Problem> {
        let mut nesting = NestingStack::default();
        loop {
            let first = self.peek().ok_or(CUT_SHORT)?;
            let start = self.at;
            match first {
                b'"' => {
                    let has_escapes = self.string()?;
                    sink.take(Token::String { has_escapes }, start..self.at)?;
                }
                b'{' | b'[' => {
                    let is_object = first == b'{';
                    sink.take(
                        if is_object {
                            Token::BeginObject
                        } else {
                            Token::BeginArray
                        },
                        start..start + 1,
                    )?;
                    self.at += 1;
                    nesting.push(is_object);
                    // The next round scans the first item. An empty level has none, and the loop below closes it.
                    if self.peek() != Some(closer(is_object)) {
                        if is_object {
                            self.name(sink)?;
                        }
                        continue;
                    }
                }
                _ => {
                    let token = self.literal(first)?;
                    sink.take(token, start..self.at)?;
                }
            }

            // A value has ended. Close the levels that end with it, and go on to the next value.
            loop {
                let Some(is_object) = nesting.last() else {
                    return Ok(());
                };
                match self.peek().ok_or(CUT_SHORT)? {
                    b',' => {
                        self.at += 1;
                        if is_object {
                            self.name(sink)?;
                        }
                        break;
                    }
                    byte if byte == closer(is_object) => {
                        self.at += 1;
                        nesting.pop();
                        sink.take(Token::End, self.at - 1..self.at)?;
                    }
                    _ if is_object => return Err("expected `,` or `}`"),
                    _ => return Err("expected `,` or `]`"),
                }
            }
        }
    }

    /// Scans a member's name and its colon.
    #[inline(always)]
    fn name(&mut self, sink: &mut impl Sink) -> Result<(), Problem> {
        if self.peek().ok_or(CUT_SHORT)? != b'"' {
            return Err("expected a name in quotes");
        }

        let start = self.at;
        let has_escapes = self.string()?;
        sink.take(Token::Name { has_escapes }, start..self.at)?;

        if self.peek().ok_or(CUT_SHORT)? != b':' {
            return Err("expected `:`");
        }
        self.at += 1;
        Ok(())
    }

    #[inline(always)]
    fn literal(&mut self, first: u8) -> Result<Token, Problem> {
        let (token, word): (_, &[u8]) = match first {
            b'-' | b'0'..=b'9' => {
                return self
                    .number()
                    .then_some(Token::Number)
                    .ok_or("the number is malformed");
            }
            b't' => (Token::Boolean(true), b"true"),
            b'f' => (Token::Boolean(false), b"false"),
            _ => (Token::Null, b"null"),
        };

        if !self.text[self.at..].starts_with(word) {
            return Err("expected a value");
        }
        self.at += word.len();
        Ok(token)
    }

    /// Returns whether the number is well-formed.
    #[inline(always)]
    fn number(&mut self) -> bool {
        self.eat(b'-');
        let has_whole_part = self.eat(b'0') || self.digits();
        if !has_whole_part || (self.eat(b'.') && !self.digits()) {
            return false;
        }

        if self.eat(b'e') || self.eat(b'E') {
            let _is_signed = self.eat(b'+') || self.eat(b'-');
            return self.digits();
        }
        true
    }

    #[inline]
    fn digits(&mut self) -> bool {
        let count = self.text[self.at..]
            .iter()
            .take_while(|byte| byte.is_ascii_digit())
            .count();
        self.at += count;
        count > 0
    }

    #[inline]
    fn eat(&mut self, byte: u8) -> bool {
        let is_there = self.text.get(self.at) == Some(&byte);
        self.at += usize::from(is_there);
        is_there
    }

    /// Scans from a string's first quote to just after its last. Returns whether it has escapes.
    #[inline(always)]
    fn string(&mut self) -> Result<bool, Problem> {
        let mut has_escapes = false;
        self.at += 1;
        loop {
            self.at += plain_length(&self.text[self.at..]);
            self.at += match self.text[self.at..] {
                [b'"', ..] => {
                    self.at += 1;
                    return Ok(has_escapes);
                }
                [
                    b'\\',
                    b'"' | b'\\' | b'/' | b'b' | b'f' | b'n' | b'r' | b't',
                    ..,
                ] => 2,
                [b'\\', b'u', a, b, c, d, ..] if [a, b, c, d].iter().all(u8::is_ascii_hexdigit) => {
                    6
                }
                [b'\\', ..] => return Err("the escape is malformed"),
                [] => return Err(CUT_SHORT),
                _ => return Err("a string has a control character"),
            };
            has_escapes = true;
        }
    }
}

#[inline]
fn closer(is_object: bool) -> u8 {
    if is_object { b'}' } else { b']' }
}

/// Returns the count of the bytes before the first quote, backslash or control character.
#[inline(always)]
fn plain_length(bytes: &[u8]) -> usize {
    const ONES: u64 = u64::from_le_bytes([1; 8]);
    // Eight bytes are tested at once. Subtracting sets the high bit of a byte that is below the bound. A borrow
    // can also mark a later byte, but never an earlier one.
    let below =
        |word: u64, bound: u8| word.wrapping_sub(ONES * u64::from(bound)) & !word & (ONES << 7);
    let equal = |word: u64, byte: u8| below(word ^ (ONES * u64::from(byte)), 1);

    let (words, rest) = bytes.as_chunks();
    for (index, word) in words.iter().enumerate() {
        let word = u64::from_le_bytes(*word);
        let marks = below(word, b' ') | equal(word, b'"') | equal(word, b'\\');
        if marks != 0 {
            return 8 * index + marks.trailing_zeros() as usize / 8;
        }
    }

    8 * words.len()
        + rest
            .iter()
            .take_while(|byte| !matches!(byte, ..b' ' | b'"' | b'\\'))
            .count()
}

/// Returns the text of a string token.
#[inline]
pub(super) fn unquoted(token: &str, has_escapes: bool) -> Result<Cow<'_, str>, Problem> {
    let inner = &token[1..token.len() - 1];
    if !has_escapes {
        return Ok(inner.into());
    }
    let mut text = String::with_capacity(inner.len());
    unescape(inner, &mut text).map(|()| text.into())
}

/// Appends the text between the quotes of a string that the scanner has checked.
pub(super) fn unescape(mut rest: &str, out: &mut String) -> Result<(), Problem> {
    // Returns the code unit of the `\uXXXX` at the start of a text.
    let unit = |text: &str| u16::from_str_radix(text.strip_prefix("\\u")?.get(..4)?, 16).ok();
    while let Some(at) = rest.find('\\') {
        out.push_str(&rest[..at]);
        rest = &rest[at..];
        let (character, length) = match rest.as_bytes()[1] {
            b'b' => ('\x08', 2),
            b'f' => ('\x0c', 2),
            b'n' => ('\n', 2),
            b'r' => ('\r', 2),
            b't' => ('\t', 2),
            b'u' => {
                // A character beyond 16 bits is a surrogate pair: two escapes of six bytes each.
                let units = [unit(rest), unit(&rest[6..])].into_iter().flatten();
                let decoded = char::decode_utf16(units).next().and_then(Result::ok);
                let character = decoded.ok_or("a string has an unpaired surrogate")?;
                (character, 6 * character.len_utf16())
            }
            itself => (char::from(itself), 2),
        };
        out.push(character);
        rest = &rest[length..];
    }
    out.push_str(rest);
    Ok(())
}

impl NestingStack {
    const LEVELS_PER_WORD: usize = u64::BITS as usize;

    #[inline]
    fn push(&mut self, is_object: bool) {
        if self.is_at_end_of_word() {
            self.outer.push(self.innermost);
        }
        self.innermost = self.innermost << 1 | u64::from(is_object);
        self.depth += 1;
    }

    #[inline]
    fn pop(&mut self) {
        self.depth -= 1;
        self.innermost >>= 1;
        if self.is_at_end_of_word() {
            self.innermost = self.outer.pop().expect("the word was saved at this depth");
        }
    }

    #[inline]
    fn last(&self) -> Option<bool> {
        (self.depth > 0).then_some(self.innermost & 1 == 1)
    }

    #[inline]
    fn is_at_end_of_word(&self) -> bool {
        self.depth > 0 && self.depth.is_multiple_of(Self::LEVELS_PER_WORD)
    }
}
