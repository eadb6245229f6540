//! The words, strings and punctuation of a `.proto` file. Every error names its line and column.

use crate::limits::NESTING_MAX;

pub(super) type Result<T> = std::result::Result<T, String>;

/// The letters that follow a backslash, and the characters that they stand for.
pub(super) const ESCAPES: [(char, char); 10] = [
    ('a', '\x07'),
    ('b', '\x08'),
    ('f', '\x0c'),
    ('n', '\n'),
    ('r', '\r'),
    ('t', '\t'),
    ('v', '\x0b'),
    ('\\', '\\'),
    ('\'', '\''),
    ('"', '"'),
];

#[derive(Clone, Copy)]
pub(super) struct Scanner<'a> {
    text: &'a str,
    rest: &'a str,
    /// Open braces and brackets, which bound the parser's recursion.
    depth: usize,
}

impl<'a> Scanner<'a> {
    pub(super) fn new(text: &'a str) -> Self {
        Self {
            text,
            rest: text.trim_start_matches('\u{feff}'),
            depth: 0,
        }
    }

    pub(super) fn fail<T>(&self, problem: &str) -> Result<T> {
        let before = &self.text[..self.text.len() - self.rest.len()];
        let column = before.chars().rev().take_while(|c| *c != '\n').count() + 1;
        Err(format!(
            "line {}, column {column}: {problem}",
            before.matches('\n').count() + 1
        ))
    }

    /// Skips spaces and comments, and returns the next character.
    pub(super) fn peek(&mut self) -> Option<char> {
        loop {
            self.rest = self.rest.trim_start();
            if self.rest.starts_with("//") {
                self.rest = self
                    .rest
                    .split_once(['\n', '\r'])
                    .map_or("", |(_, after)| after);
            } else if let Some(after) = after_comment(self.rest) {
                self.rest = after;
            } else {
                return self.rest.chars().next();
            }
        }
    }

    pub(super) fn eat(&mut self, wanted: char) -> bool {
        let is_next = self.peek() == Some(wanted);
        if is_next {
            self.rest = &self.rest[wanted.len_utf8()..];
            self.depth += usize::from(matches!(wanted, '{' | '['));
            self.depth -= usize::from(matches!(wanted, '}' | ']'));
        }
        is_next
    }

    pub(super) fn expect(&mut self, wanted: char) -> Result<()> {
        if self.depth >= NESTING_MAX {
            return self.fail(&format!(
                "declarations are nested more than {NESTING_MAX} deep"
            ));
        }
        if self.eat(wanted) {
            Ok(())
        } else {
            self.fail(&format!("expected {wanted}"))
        }
    }

    /// Ends a field. Confluent's registry refuses anything between a field's comment and the end of the line.
    pub(super) fn end_field(&mut self) -> Result<()> {
        self.expect(';')?;
        let after = after_comment(self.rest.trim_start_matches([' ', '\t'])).unwrap_or_default();
        match after.trim_start_matches([' ', '\t']).chars().next() {
            None | Some('\r' | '\n') => Ok(()),
            _ => self.fail("the comment after a field must end its line"),
        }
    }

    /// Returns the next name or number; empty if something else follows.
    pub(super) fn peek_word(&mut self) -> &'a str {
        self.peek();
        self.rest
            .split(|c: char| !c.is_ascii_alphanumeric() && !"_.-+".contains(c))
            .next()
            .unwrap_or_default()
    }

    pub(super) fn word(&mut self) -> Result<&'a str> {
        let word = self.peek_word();
        self.rest = &self.rest[word.len()..];
        match (word, self.rest) {
            ("", "") => self.fail("unexpected end of file"),
            ("", _) => self.fail("expected a name or a number"),
            _ => Ok(word),
        }
    }

    pub(super) fn eat_word(&mut self, wanted: &str) -> bool {
        self.peek_word() == wanted && self.word().is_ok()
    }

    pub(super) fn number(&mut self) -> Result<i32> {
        let word = self.word()?;
        // protoc reads 010 as 8 and Confluent's registry as 10, so either choice would mislead some readers.
        if octal(word).is_some_and(|number| Some(number) != integer(word)) {
            return self.fail("a number with a leading zero is ambiguous; write it in decimal");
        }
        let number = integer(word).and_then(|number| number.try_into().ok());
        number.map_or_else(|| self.fail("expected a 32-bit number"), Ok)
    }

    /// Reads a string, and those that follow it directly.
    pub(super) fn string(&mut self) -> Result<String> {
        let mut text = None;
        while let Some(quote @ ('"' | '\'')) = self.peek() {
            let text = text.get_or_insert_with(String::new);
            self.character()?;
            loop {
                match self.character()? {
                    '\\' => text.push(self.escape()?),
                    c if c == quote => break,
                    c => text.push(c),
                }
            }
        }
        text.map_or_else(|| self.fail("expected a string"), Ok)
    }

    fn character(&mut self) -> Result<char> {
        let Some(c) = self.rest.chars().next() else {
            return self.fail("unterminated string");
        };
        self.rest = &self.rest[c.len_utf8()..];
        Ok(c)
    }

    fn escape(&mut self) -> Result<char> {
        let (digits, radix, most) = self
            .rest
            .strip_prefix(['x', 'X'])
            .map_or((self.rest, 8, 3), |hex| (hex, 16, 2));
        let count = digits
            .chars()
            .take(most)
            .take_while(|c| c.is_digit(radix))
            .count();
        if let Ok(byte) = u8::from_str_radix(&digits[..count], radix) {
            self.rest = &digits[count..];
            return Ok(byte.into());
        }

        let letter = self.character()?;
        Ok(ESCAPES
            .iter()
            .find(|(known, _)| *known == letter)
            .map_or(letter, |(_, c)| *c))
    }
}

fn after_comment(text: &str) -> Option<&str> {
    Some(text.strip_prefix("/*")?.split_once("*/")?.1)
}

pub(super) fn octal(word: &str) -> Option<i128> {
    if !word.trim_start_matches('-').starts_with('0') {
        return None;
    }
    i128::from_str_radix(word, 8).ok()
}

pub(super) fn integer(word: &str) -> Option<i128> {
    match word.to_lowercase().split_once("0x") {
        Some((sign @ ("" | "-"), digits)) => {
            i128::from_str_radix(&format!("{sign}{digits}"), 16).ok()
        }
        _ => word.parse().ok(),
    }
}
