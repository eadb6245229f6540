//! Regular expressions over topic names, in the syntax of RE2 (Kafka uses RE2/J).
//!
//! A pattern is parsed by the rules of RE2 and translated for the `regex` crate. The two syntaxes
//! are close, and a construct that both know means the same. Syntax that only one of them knows is
//! refused or translated here. Like RE2, the `regex` crate matches in linear time, and it bounds
//! the size of what it compiles.

use std::collections::BTreeSet;
use std::fmt::Write;
use std::iter::Peekable;
use std::str::Chars;

use regex::Regex;

use crate::bounds::{
    PATTERN_LENGTH_MAX, PATTERN_NESTING_MAX, PATTERN_REPEAT_MAX, PATTERN_WIDE_CLASSES_MAX,
};

/// The general categories of Unicode that `\p` knows by their short names.
const CATEGORIES: &[&str] = &[
    "Any", "C", "Cc", "Cf", "Co", "L", "Ll", "Lm", "Lo", "Lt", "Lu", "M", "Mc", "Me", "Mn", "N",
    "Nd", "Nl", "No", "P", "Pc", "Pd", "Pe", "Pf", "Pi", "Po", "Ps", "S", "Sc", "Sk", "Sm", "So",
    "Z", "Zl", "Zp", "Zs",
];

/// The classes between `[:` and `:]`, as ranges.
const POSIX_CLASSES: &[(&str, &str)] = &[
    ("alnum", "0-9A-Za-z"),
    ("alpha", "A-Za-z"),
    ("ascii", r"\x00-\x7F"),
    ("blank", r"\t\x20"),
    ("cntrl", r"\x00-\x1F\x7F"),
    ("digit", "0-9"),
    ("graph", r"\x21-\x7E"),
    ("lower", "a-z"),
    ("print", r"\x20-\x7E"),
    ("punct", r"\x21-\x2F\x3A-\x40\x5B-\x60\x7B-\x7E"),
    ("space", r"\t\n\x0B\x0C\r\x20"),
    ("upper", "A-Z"),
    ("word", "0-9A-Za-z_"),
    ("xdigit", "0-9A-Fa-f"),
];

/// Why a pattern is invalid.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum PatternError {
    /// An unmatched parenthesis.
    #[error("unbalanced parenthesis")]
    Parenthesis,
    /// A group that begins with `(?` and then something that RE2 does not know, as look-around.
    #[error("unknown kind of group")]
    Group,
    /// An invalid escape sequence.
    #[error("invalid escape sequence")]
    Escape,
    /// A character class that does not end, or a range in it that runs backwards.
    #[error("invalid character class")]
    Class,
    /// A repetition of nothing, of a repetition, or with counts that are too large or in the wrong order.
    #[error("invalid repetition")]
    Repetition,
    /// The pattern is too long, too deeply nested, or would need too much memory.
    #[error("the expression is too large")]
    TooLarge,
}

/// A pattern that a whole topic name has to match.
#[derive(Debug, Clone)]
pub struct TopicPattern(Regex);

impl TopicPattern {
    /// Reads a pattern.
    ///
    /// # Errors
    /// If RE2 would refuse it, or if it is too large.
    pub fn new(pattern: &str) -> Result<Self, PatternError> {
        if pattern.len() > PATTERN_LENGTH_MAX {
            return Err(PatternError::TooLarge);
        }
        let translated = Translation::of(pattern)?;
        Regex::new(&format!(r"\A(?:{translated})\z"))
            .map(Self)
            .map_err(|_| PatternError::TooLarge)
    }

    /// Whether the whole name matches.
    pub fn matches(&self, topic: &str) -> bool {
        self.0.is_match(topic)
    }
}

/// The kind of element before the current position.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum PreviousElement {
    Nothing,
    /// Something that can be repeated.
    Atom,
    Repetition,
}

struct Translation<'p> {
    rest: Peekable<Chars<'p>>,
    output: String,
    before: PreviousElement,
    nesting: usize,
    names: BTreeSet<String>,
    /// Whether any part of the pattern so far has ignored case.
    ignores_case: bool,
    wide_classes: usize,
    /// Whether a search found no `:]` in the rest. Repeating it for each `[:` would take quadratic time.
    lacks_named_end: bool,
}

impl<'p> Translation<'p> {
    fn of(pattern: &'p str) -> Result<String, PatternError> {
        let mut translation = Self {
            rest: pattern.chars().peekable(),
            output: String::new(),
            before: PreviousElement::Nothing,
            nesting: 0,
            names: BTreeSet::new(),
            ignores_case: false,
            wide_classes: 0,
            lacks_named_end: false,
        };

        while let Some(next) = translation.rest.next() {
            translation.step(next)?;
        }
        if translation.nesting > 0 {
            Err(PatternError::Parenthesis)
        } else {
            Ok(translation.output)
        }
    }

    fn step(&mut self, next: char) -> Result<(), PatternError> {
        match next {
            '(' => self.open_group(),
            ')' => self.close_group(),
            '|' => {
                self.output.push('|');
                self.before = PreviousElement::Nothing;
                Ok(())
            }
            '*' | '+' | '?' => self.repeat(&next.to_string()),
            '{' => self.open_brace(),
            '[' => self.class(),
            '\\' => self.escape(),
            // As groups, since an assertion may be repeated in RE2.
            '^' | '$' => self.atom(&format!("(?:{next})")),
            '.' => self.atom("."),
            literal => self.literal(literal),
        }
    }

    fn atom(&mut self, text: &str) -> Result<(), PatternError> {
        self.output.push_str(text);
        self.before = PreviousElement::Atom;
        Ok(())
    }

    fn literal(&mut self, literal: char) -> Result<(), PatternError> {
        push_char(&mut self.output, literal);
        self.before = PreviousElement::Atom;
        Ok(())
    }

    /// Counts a class that is slow to compile: a Unicode class, or many characters whose case is ignored.
    fn count_wide_class(&mut self, is_wide: bool) -> Result<(), PatternError> {
        self.wide_classes += usize::from(is_wide);
        if self.wide_classes > PATTERN_WIDE_CLASSES_MAX {
            Err(PatternError::TooLarge)
        } else {
            Ok(())
        }
    }

    fn skip(&mut self, expected: char) -> bool {
        self.rest.next_if_eq(&expected).is_some()
    }

    fn open_group(&mut self) -> Result<(), PatternError> {
        self.nesting += 1;
        if self.nesting > PATTERN_NESTING_MAX {
            return Err(PatternError::TooLarge);
        }

        self.before = PreviousElement::Nothing;
        if !self.skip('?') {
            self.output.push_str("(?:");
            return Ok(());
        }

        match self.rest.peek() {
            Some('P') => {
                self.rest.next();
                if self.skip('<') {
                    self.name_group()
                } else {
                    Err(PatternError::Group)
                }
            }
            Some('<') => {
                self.rest.next();
                self.name_group()
            }
            _ => self.flags(),
        }
    }

    /// Captures are never used, so a group's name is only validated.
    fn name_group(&mut self) -> Result<(), PatternError> {
        let mut name = String::new();
        loop {
            match self.rest.next() {
                Some('>') if !name.is_empty() => break,
                Some(letter) if letter.is_ascii_alphanumeric() || letter == '_' => {
                    name.push(letter)
                }
                _ => return Err(PatternError::Group),
            }
        }

        if !self.names.insert(name) {
            return Err(PatternError::Group);
        }
        self.output.push_str("(?:");
        Ok(())
    }

    /// `(?i-s:` and the like, and `(?i-s)`, which holds until the end of the group around it.
    fn flags(&mut self) -> Result<(), PatternError> {
        let mut flags = String::new();
        let mut unset = None;
        loop {
            match self.rest.next() {
                Some(flag @ ('i' | 'm' | 's' | 'U')) if !flags.contains(flag) => flags.push(flag),
                Some('i' | 'm' | 's' | 'U') => {}
                Some('-') if unset.is_none() => {
                    unset = Some(flags.len());
                    flags.push('-');
                }
                Some(end @ (':' | ')')) if unset.is_none_or(|at| at + 1 < flags.len()) => {
                    return self.end_flags(&flags, end);
                }
                _ => return Err(PatternError::Group),
            }
        }
    }

    fn end_flags(&mut self, flags: &str, end: char) -> Result<(), PatternError> {
        self.ignores_case |= flags.contains('i');
        if end == ')' {
            self.nesting -= 1;
        }
        if end == ':' || !flags.is_empty() {
            let _ = write!(self.output, "(?{flags}{end}");
        }
        Ok(())
    }

    fn close_group(&mut self) -> Result<(), PatternError> {
        self.nesting = self
            .nesting
            .checked_sub(1)
            .ok_or(PatternError::Parenthesis)?;
        self.atom(")")
    }

    fn repeat(&mut self, operator: &str) -> Result<(), PatternError> {
        if self.before != PreviousElement::Atom {
            return Err(PatternError::Repetition);
        }
        self.output.push_str(operator);
        if self.skip('?') {
            self.output.push('?');
        }
        self.before = PreviousElement::Repetition;
        Ok(())
    }

    /// Translates `{2}`, `{2,}` or `{2,5}`. Any other brace is a literal.
    fn open_brace(&mut self) -> Result<(), PatternError> {
        let mut ahead = self.rest.clone();
        let mut counts = String::new();
        while let Some(next) = ahead.next_if(|next| next.is_ascii_digit() || *next == ',') {
            counts.push(next);
        }

        let (least, most) = counts
            .split_once(',')
            .map_or((&*counts, None), |(low, high)| (low, Some(high)));
        let is_repetition = ahead.next_if_eq(&'}').is_some()
            && !least.is_empty()
            && most.is_none_or(|most| !most.contains(','));
        if !is_repetition {
            return self.literal('{');
        }

        let count = |digits: &str| digits.parse().unwrap_or(u32::MAX);
        let low = count(least);
        let high = most.map_or(0, |most| if most.is_empty() { 0 } else { count(most) });
        let runs_backwards = most.is_some_and(|most| !most.is_empty()) && high < low;
        if low.max(high) > PATTERN_REPEAT_MAX || runs_backwards {
            return Err(PatternError::Repetition);
        }

        self.rest = ahead;
        self.repeat(&format!("{{{counts}}}"))
    }

    fn escape(&mut self) -> Result<(), PatternError> {
        let next = self.rest.next().ok_or(PatternError::Escape)?;
        match next {
            'A' | 'z' | 'b' | 'B' => self.atom(&format!(r"(?:\{next})")),
            'Q' => self.quotation(),
            _ => match self.escaped_class(next)? {
                Some((ranges, is_negated)) => {
                    let negation = if is_negated { "^" } else { "" };
                    self.atom(&format!("[{negation}{ranges}]"))
                }
                None => {
                    let literal = self.escaped_char(next)?;
                    self.literal(literal)
                }
            },
        }
    }

    /// Everything up to `\E`, or to the end, as it stands.
    fn quotation(&mut self) -> Result<(), PatternError> {
        while let Some(next) = self.rest.next() {
            if next == '\\' && self.skip('E') {
                return Ok(());
            }
            self.literal(next)?;
        }
        Ok(())
    }

    /// Returns the ranges of `\d`, `\pL` and the like, and whether the class is negated.
    fn escaped_class(&mut self, letter: char) -> Result<Option<(String, bool)>, PatternError> {
        let posix = |name: &str| {
            POSIX_CLASSES
                .iter()
                .find(|(known, _)| *known == name)
                .map(|(_, ranges)| *ranges)
        };

        let ranges = match letter.to_ascii_lowercase() {
            'd' => posix("digit"),
            's' => Some(r"\t\n\x0C\r\x20"),
            'w' => posix("word"),
            'p' => return self.unicode_class(letter == 'P').map(Some),
            _ => None,
        };
        Ok(ranges.map(|ranges| (ranges.to_owned(), letter.is_ascii_uppercase())))
    }

    /// Translates the rest of `\pL`, `\p{Greek}` or `\p{^Greek}`. Returns the class, and whether it is negated.
    /// `is_negated` is set for `\P`, which a `^` cancels.
    fn unicode_class(&mut self, is_negated: bool) -> Result<(String, bool), PatternError> {
        self.count_wide_class(/* is_wide */ true)?;

        let mut name = String::new();
        match self.rest.next().ok_or(PatternError::Escape)? {
            '{' => loop {
                match self.rest.next().ok_or(PatternError::Escape)? {
                    '}' => break,
                    letter => name.push(letter),
                }
            },
            letter => name.push(letter),
        }

        let (name, is_inverted) = name
            .strip_prefix('^')
            .map_or((&*name, false), |name| (name, true));
        // RE2 knows only categories and scripts. The prefix rules out the `regex` crate's other properties.
        let class = if CATEGORIES.contains(&name) {
            name.to_owned()
        } else {
            format!("Script={name}")
        };
        let class = format!(r"\p{{{class}}}");

        // The `regex` crate ignores the case of a name, while RE2's names all begin with a capital.
        let is_known = name.starts_with(|first: char| first.is_ascii_uppercase())
            && Regex::new(&class).is_ok();
        if is_known {
            Ok((class, is_negated != is_inverted))
        } else {
            Err(PatternError::Escape)
        }
    }

    /// A character by its number or its letter.
    fn escaped_char(&mut self, first: char) -> Result<char, PatternError> {
        let number = match first {
            '1'..='7' if !self.rest.peek().is_some_and(|next| next.is_digit(8)) => None,
            '0'..='7' => {
                let mut number = first.to_digit(8).unwrap_or_default();
                for _ in 0..2 {
                    let Some(digit) = self.rest.next_if(|next| next.is_digit(8)) else {
                        break;
                    };
                    number = number * 8 + digit.to_digit(8).unwrap_or_default();
                }
                Some(number)
            }
            'x' => self.hex_number(),
            'a' => Some(0x07),
            'f' => Some(0x0c),
            'n' => Some(0x0a),
            'r' => Some(0x0d),
            't' => Some(0x09),
            'v' => Some(0x0b),
            other if !other.is_ascii_alphanumeric() => Some(other.into()),
            _ => None,
        };
        number.and_then(char::from_u32).ok_or(PatternError::Escape)
    }

    fn hex_number(&mut self) -> Option<u32> {
        let digits: String = if self.skip('{') {
            let digits =
                std::iter::from_fn(|| self.rest.next_if(char::is_ascii_hexdigit)).collect();
            self.skip('}').then_some(digits)?
        } else {
            let mut digit = || self.rest.next_if(char::is_ascii_hexdigit);
            [digit()?, digit()?].into_iter().collect()
        };
        u32::from_str_radix(&digits, 16).ok()
    }

    fn class(&mut self) -> Result<(), PatternError> {
        let mut ranges = String::new();
        let is_negated = self.skip('^');
        let mut is_first = true;

        loop {
            match self.rest.next().ok_or(PatternError::Class)? {
                ']' if !is_first => break,
                '[' if self.rest.peek() == Some(&':') && self.named_class(&mut ranges)? => {}
                first => self.class_item(first, &mut ranges)?,
            }
            is_first = false;
        }
        self.atom(&format!("[{}{ranges}]", if is_negated { "^" } else { "" }))
    }

    /// Translates a class such as `[:alpha:]`. Returns false, and consumes nothing, if no `:]`
    /// follows.
    fn named_class(&mut self, ranges: &mut String) -> Result<bool, PatternError> {
        if self.lacks_named_end {
            return Ok(false);
        }

        // The caller has consumed the `[`. The look-ahead skips the colon after it.
        let mut rest = self.rest.clone().skip(1);
        let mut ahead = String::new();
        while !ahead.ends_with(":]")
            && let Some(next) = rest.next()
        {
            ahead.push(next);
        }
        let Some(name) = ahead.strip_suffix(":]") else {
            self.lacks_named_end = true;
            return Ok(false);
        };

        let (plain, is_negated) = name
            .strip_prefix('^')
            .map_or((name, false), |plain| (plain, true));
        let (_, known) = POSIX_CLASSES
            .iter()
            .find(|(known, _)| *known == plain)
            .ok_or(PatternError::Class)?;

        self.count_wide_class(is_negated && self.ignores_case)?;
        let _ = write!(ranges, "[{}{known}]", if is_negated { "^" } else { "" });
        // Consumes the colon, the name and `:]`.
        for _ in 0..name.chars().count() + 3 {
            self.rest.next();
        }
        Ok(true)
    }

    /// Appends one item of a class to `ranges`: a character, a range, or an escaped class. The caller has consumed
    /// `first`.
    fn class_item(&mut self, first: char, ranges: &mut String) -> Result<(), PatternError> {
        if first == '\\' {
            let letter = *self.rest.peek().ok_or(PatternError::Escape)?;
            if matches!(letter, 'd' | 'D' | 's' | 'S' | 'w' | 'W' | 'p' | 'P') {
                self.rest.next();
                // Each of these letters names a class, so this is never `None`.
                if let Some((class, is_negated)) = self.escaped_class(letter)? {
                    self.count_wide_class(is_negated && self.ignores_case)?;
                    let _ = write!(ranges, "[{}{class}]", if is_negated { "^" } else { "" });
                }
                return Ok(());
            }
        }

        let low = self.class_char(first)?;
        push_char(ranges, low);

        // A `-` before the closing bracket is a literal.
        let mut ahead = self.rest.clone();
        let is_range = ahead.next() == Some('-') && ahead.peek().is_some_and(|next| *next != ']');
        if is_range {
            self.rest.next();
            let next = self.rest.next().ok_or(PatternError::Class)?;
            let high = self.class_char(next)?;
            if high < low {
                return Err(PatternError::Class);
            }
            // Each character's case has to be folded, so a range of more than 256 counts as slow to compile.
            self.count_wide_class(u32::from(high) - u32::from(low) > 0xff && self.ignores_case)?;
            ranges.push('-');
            push_char(ranges, high);
        }
        Ok(())
    }

    fn class_char(&mut self, first: char) -> Result<char, PatternError> {
        if first != '\\' {
            return Ok(first);
        }
        let escaped = self.rest.next().ok_or(PatternError::Escape)?;
        self.escaped_char(escaped)
    }
}

/// Writes a character as a literal that is valid anywhere in a pattern. A `char` is never a
/// surrogate, so each has a valid escape.
fn push_char(output: &mut String, literal: char) {
    if literal.is_ascii_alphanumeric() {
        output.push(literal);
    } else {
        let _ = write!(output, r"\x{{{:X}}}", u32::from(literal));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn classes_that_are_slow_to_compile_are_counted() {
        for class in [
            r"\p{Greek}",
            r"(?i)[\x00-\x{10FFFF}]",
            r"(?i)[a\D]",
            "(?i)[a[:^digit:]]",
        ] {
            let translate = |count| Translation::of(&class.repeat(count)).err();
            assert_eq!(translate(PATTERN_WIDE_CLASSES_MAX), None, "{class}");
            assert_eq!(
                translate(PATTERN_WIDE_CLASSES_MAX + 1),
                Some(PatternError::TooLarge),
                "{class}"
            );
        }
        assert!(Translation::of(&r"[\x00-\x{10FFFF}\D]".repeat(100)).is_ok());
    }
}
