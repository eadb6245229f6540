//! The characters of a pattern: quotes, comments, flags, and escapes that stand for one character.

use super::{NESTING_MAX, PatternError};

/// The flags in force, by the letters of `(?idmsuxU)`.
#[derive(Clone, Copy, Default)]
pub(super) struct Flags {
    pub(super) ignores_case: bool,
    pub(super) unix_lines: bool,
    pub(super) multiline: bool,
    pub(super) dot_all: bool,
    pub(super) unicode_case: bool,
    pub(super) comments: bool,
    pub(super) unicode_classes: bool,
}

impl Flags {
    /// Sets a flag by its letter. Returns false for an unknown letter.
    pub(super) fn set(&mut self, letter: char, on: bool) -> bool {
        match letter {
            'i' => self.ignores_case = on,
            'd' => self.unix_lines = on,
            'm' => self.multiline = on,
            's' => self.dot_all = on,
            'u' => self.unicode_case = on,
            'x' => self.comments = on,
            'U' => {
                self.unicode_classes = on;
                self.unicode_case = on;
            }
            _ => return false,
        }
        true
    }
}

pub(super) struct Reader<'s> {
    source: &'s str,
    chars: Vec<char>,
    /// The index of the next character.
    pub(super) at: usize,
    pub(super) flags: Flags,
    depth: usize,
}

/// Writes the text between `\Q` and `\E` as escapes. Java does so too before it parses.
pub(super) fn unquoted(source: &str) -> String {
    let mut out = String::new();
    let mut rest = source.chars();
    while let Some(c) = rest.next() {
        if c == '\\'
            && let Some(quote) = rest.as_str().strip_prefix('Q')
        {
            let (quoted, after) = quote.split_once(r"\E").unwrap_or((quote, ""));
            for c in quoted.chars() {
                write_char(c, &mut out);
            }
            rest = after.chars();
        } else {
            out.push(c);
            if c == '\\'
                && let Some(escaped) = rest.next()
            {
                out.push(escaped);
            }
        }
    }
    out
}

/// Writes a character so that Java and both engines take it literally, inside and outside of a class.
pub(super) fn write_char(c: char, out: &mut String) {
    if c.is_ascii_alphabetic() {
        out.push(c)
    } else {
        out.push_str(&format!(r"\x{{{:x}}}", u32::from(c)))
    }
}

impl<'s> Reader<'s> {
    pub(super) fn new(source: &'s str) -> Self {
        Self {
            source,
            chars: unquoted(source).chars().collect(),
            at: 0,
            flags: Flags::default(),
            depth: 0,
        }
    }

    /// Returns the character that many places ahead, even if it is in a comment.
    pub(super) fn ahead(&self, count: usize) -> Option<char> {
        self.chars.get(self.at + count).copied()
    }

    /// Takes the next character, even if it is in a comment.
    pub(super) fn take_raw(&mut self) -> Option<char> {
        let next = self.ahead(0)?;
        self.at += 1;
        Some(next)
    }

    /// Returns the next character that is neither a space nor a comment of `(?x)`.
    pub(super) fn peek(&mut self) -> Option<char> {
        while self.flags.comments {
            match self.ahead(0) {
                Some(' ' | '\t'..='\r') => self.at += 1,
                Some('#') => {
                    let rest = self.chars[self.at..].iter();
                    self.at += rest.take_while(|c| !is_line_end(**c)).count();
                }
                _ => break,
            }
        }
        self.ahead(0)
    }

    pub(super) fn take(&mut self) -> Option<char> {
        let next = self.peek()?;
        self.at += 1;
        Some(next)
    }

    pub(super) fn eat(&mut self, c: char) -> bool {
        self.peek() == Some(c) && self.take().is_some()
    }

    pub(super) fn take_while(&mut self, is_wanted: fn(char) -> bool) -> String {
        let mut taken = String::new();
        while let Some(c) = self.peek()
            && is_wanted(c)
        {
            taken.push(c);
            self.at += 1;
        }
        taken
    }

    /// Enters a group or class. The parser recurses there, so the depth is limited.
    pub(super) fn enter(&mut self) -> Result<(), PatternError> {
        self.depth += 1;
        if self.depth > NESTING_MAX {
            return Err(self.error(&format!("More than {NESTING_MAX} nested groups or classes")));
        }
        Ok(())
    }

    pub(super) fn leave(&mut self) {
        self.depth -= 1;
    }

    /// Returns the code point of an escape whose backslash and first character were taken. It may be half of
    /// a surrogate pair, which matches nothing.
    pub(super) fn escaped(&mut self, first: char) -> Result<u32, PatternError> {
        let (code, problem) = match first {
            'a' => return Ok(0x07),
            'e' => return Ok(0x1b),
            'f' => return Ok(0x0c),
            'n' => return Ok(0x0a),
            'r' => return Ok(0x0d),
            't' => return Ok(0x09),
            '0' => {
                // An octal escape is at most `\0377`, so only one that starts with 0 to 3 has a third digit.
                let count_max = if matches!(self.peek(), Some('0'..='3')) {
                    3
                } else {
                    2
                };
                (
                    self.number(8, 1, count_max),
                    "Illegal octal escape sequence",
                )
            }
            // Flipping this bit turns a letter into its control character: `\cA` is 1.
            'c' => (
                self.take().map(|c| u32::from(c) ^ 64),
                "Illegal control escape sequence",
            ),
            'u' => (self.utf16(), "Illegal Unicode escape sequence"),
            'x' if self.eat('{') => {
                let code = match self.number(16, 1, 8) {
                    Some(code) if code <= u32::from(char::MAX) => {
                        let is_closed = self.eat('}');
                        is_closed.then_some(code)
                    }
                    _ => None,
                };
                (code, "Illegal hexadecimal escape sequence")
            }
            'x' => (self.number(16, 2, 2), "Illegal hexadecimal escape sequence"),
            // Java reserves these for escapes with a meaning. Any other character stands for itself.
            c if c.is_ascii_alphanumeric() => {
                return Err(self.error("Illegal/unsupported escape sequence"));
            }
            c => return Ok(c.into()),
        };
        code.ok_or_else(|| self.error_at(self.at, problem))
    }

    /// Reads the four digits of a `\u` escape, and a second such escape if the two are a surrogate
    /// pair.
    fn utf16(&mut self) -> Option<u32> {
        let high = self.number(16, 4, 4)?;
        let before = self.at;
        if (0xd800..0xdc00).contains(&high)
            && self.eat('\\')
            && self.eat('u')
            && let Some(low @ 0xdc00..0xe000) = self.number(16, 4, 4)
        {
            return Some(0x10000 + ((high - 0xd800) << 10) + (low - 0xdc00));
        }
        self.at = before;
        Some(high)
    }

    fn number(&mut self, radix: u32, count_min: usize, count_max: usize) -> Option<u32> {
        let mut number = 0;
        let mut count = 0;
        while let Some(digit) = self.peek().and_then(|c| c.to_digit(radix))
            && count < count_max
        {
            number = number * radix + digit;
            count += 1;
            self.at += 1;
        }
        (count >= count_min).then_some(number)
    }

    /// Returns an error at the last character that was taken.
    pub(super) fn error(&self, problem: &str) -> PatternError {
        self.error_at(self.at.saturating_sub(1), problem)
    }

    pub(super) fn error_at(&self, index: usize, problem: &str) -> PatternError {
        let length = self.source.chars().count();
        let mark = if index < length {
            format!("\n{}^", " ".repeat(index))
        } else {
            String::new()
        };
        PatternError(format!(
            "{problem} near index {}\n{}{mark}",
            index.min(length),
            self.source
        ))
    }
}

pub(super) fn is_line_end(c: char) -> bool {
    matches!(c, '\n' | '\r' | '\u{85}' | '\u{2028}' | '\u{2029}')
}
