//! Parses Java's syntax and writes the same pattern for one of the two engines.
//!
//! Groups keep their numbers. Every atom is written as one atom, so a quantifier can follow it.

use super::classes::{self, Item};
use super::reader::{Reader, is_line_end, unquoted};
use super::{PatternError, TRANSLATION_BYTES_MAX};

const LINE_ENDS: &str = r"\n\r\x{85}\x{2028}\x{2029}";
/// No anchor matches between the two characters of a line end.
const NOT_IN_CRLF: &str = r"(?!(?<=\r)\n)";
const WORD: &str = "[0-9A-Z_a-z]";

#[derive(Clone, Copy, PartialEq)]
pub(super) enum Target {
    Linear,
    Backtracking,
}

#[derive(Default)]
pub(super) struct Translation {
    pub(super) text: String,
    /// One entry for each capturing group.
    pub(super) group_names: Vec<Option<String>>,
    pub(super) needs_backtracking: bool,
    has_end_anchor: bool,
    has_line_anchor: bool,
}

impl Translation {
    /// Whether the linear engine gives Java's result for this text.
    ///
    /// Java's `$` also matches before a last line end, and its `(?m)` knows five line ends and no empty last
    /// line. That takes look-around, but only for the few texts in which it makes a difference.
    pub(super) fn is_exact_for(&self, text: &str) -> bool {
        let ends_line = text.ends_with(is_line_end);
        let has_odd_lines =
            || ends_line || text.is_empty() || text.contains(|c| c != '\n' && is_line_end(c));
        !(self.needs_backtracking
            || self.has_end_anchor && ends_line
            || self.has_line_anchor && has_odd_lines())
    }
}

pub(super) fn translate(source: &str, target: Target) -> Result<Translation, PatternError> {
    let mut translator = Translator {
        reader: Reader::new(source),
        target,
        out: Translation::default(),
    };
    translator.alternatives()?;
    match translator.reader.peek() {
        Some(_) => Err(translator.reader.error("Unmatched closing ')'")),
        None => Ok(translator.out),
    }
}

/// Takes the pattern in the syntax of the `regex` crate. `None` if it is not valid there.
pub(super) fn as_written(source: &str) -> Option<Translation> {
    let text = unquoted(source);
    let regex = regex::Regex::new(&text).ok()?;
    let group_names = regex
        .capture_names()
        .skip(1)
        .map(|name| name.map(str::to_owned))
        .collect();
    Some(Translation {
        text,
        group_names,
        ..Translation::default()
    })
}

struct Translator<'s> {
    reader: Reader<'s>,
    target: Target,
    out: Translation,
}

/// What a quantifier that follows has to know.
#[derive(PartialEq)]
enum Atom {
    Consuming,
    /// An anchor, a look-around or nothing at all.
    ZeroWidth,
    /// `(?i)` and the like, which take no quantifier.
    Flags,
}

impl Translator<'_> {
    /// Translates up to the next `)` or the end. Returns whether any atom consumes text.
    fn alternatives(&mut self) -> Result<bool, PatternError> {
        let mut consumes = false;
        while let Some(c) = self.reader.peek().filter(|c| *c != ')') {
            let start = self.out.text.len();
            if start > TRANSLATION_BYTES_MAX {
                return Err(self
                    .reader
                    .error("The pattern has too many large character classes"));
            }
            if self.reader.eat('|') {
                self.write("|");
                continue;
            }

            // Java lets a count without an atom repeat the empty text.
            let atom = if c == '{' {
                Atom::ZeroWidth
            } else {
                self.atom()?
            };
            consumes |= atom == Atom::Consuming;
            if atom != Atom::Flags {
                self.quantifier(start, &atom)?;
            }
        }
        Ok(consumes)
    }

    fn atom(&mut self) -> Result<Atom, PatternError> {
        let flags = self.reader.flags;
        match self.reader.take() {
            Some('(') => return self.group(),
            Some('\\') => return self.escape(),
            Some('^') => return Ok(self.line_start()),
            Some('$') => return Ok(self.line_end(flags.multiline)),
            Some(c @ ('*' | '+' | '?')) => {
                return Err(self.reader.error(&format!("Dangling meta character '{c}'")));
            }
            Some('[') => classes::write(&classes::bracketed(&mut self.reader)?, &mut self.out.text),
            Some('.') if flags.dot_all => self.write("(?s:.)"),
            Some('.') if flags.unix_lines => self.write(r"[^\n]"),
            Some('.') => self.write(&format!("[^{LINE_ENDS}]")),
            Some(c) => self.literal(c.into()),
            None => return Ok(Atom::ZeroWidth),
        }
        Ok(Atom::Consuming)
    }

    fn literal(&mut self, code: u32) {
        classes::write(
            &classes::between(code, code, self.reader.flags),
            &mut self.out.text,
        );
    }

    /// Applies the quantifier that follows, if any, to the atom that was written from `start` on.
    fn quantifier(&mut self, start: usize, atom: &Atom) -> Result<(), PatternError> {
        let Some(sign) = self.reader.peek().filter(|c| "?*+{".contains(*c)) else {
            return Ok(());
        };
        self.reader.at += 1;
        let (min, max) = match sign {
            '?' => (0, Some(1)),
            '*' => (0, None),
            '+' => (1, None),
            _ => self.counts()?,
        };
        let is_lazy = self.reader.eat('?');
        let is_possessive = !is_lazy && self.reader.eat('+');

        if *atom == Atom::ZeroWidth {
            // The backtracking engine cannot repeat an assertion, and a second round would change nothing.
            // So it stays as it is, or becomes `(?:X|)` if it is optional. A count without an atom has no text to wrap.
            if min == 0 && self.out.text.len() > start {
                self.out.text.insert_str(start, "(?:");
                self.write("|)");
            }
            return Ok(());
        }

        let max = max.map(|max| max.to_string()).unwrap_or_default();
        self.write(&format!(
            "{{{min},{max}}}{}",
            if is_lazy { "?" } else { "" }
        ));
        // A possessive quantifier is a greedy one inside an atomic group.
        if is_possessive {
            self.out.needs_backtracking = true;
            self.out.text.insert_str(start, "(?>");
            self.write(")");
        }
        Ok(())
    }

    /// Reads `n}`, `n,}` or `n,m}`.
    fn counts(&mut self) -> Result<(i32, Option<i32>), PatternError> {
        let reader = &mut self.reader;
        if !reader.ahead(0).is_some_and(|c| c.is_ascii_digit()) {
            return Err(reader.error_at(reader.at, "Illegal repetition"));
        }

        let min = reader.take_while(|c| c.is_ascii_digit());
        let max = if reader.eat(',') {
            reader.take_while(|c| c.is_ascii_digit())
        } else {
            min.clone()
        };
        if !reader.eat('}') {
            return Err(reader.error_at(reader.at, "Unclosed counted closure"));
        }

        match (
            min.parse::<i32>(),
            (!max.is_empty()).then(|| max.parse::<i32>()).transpose(),
        ) {
            (Ok(min), Ok(max)) if max.is_none_or(|max| max >= min) => Ok((min, max)),
            _ => Err(reader.error("Illegal repetition range")),
        }
    }

    /// Translates a group whose `(` was taken.
    fn group(&mut self) -> Result<Atom, PatternError> {
        let outer = self.reader.flags;
        let Some(opening) = self.opening()? else {
            return Ok(Atom::Flags);
        };

        let is_look_around = ["(?=", "(?!", "(?<=", "(?<!"].contains(&&*opening);
        self.out.needs_backtracking |= is_look_around || opening == "(?>";
        self.write(&opening);

        self.reader.enter()?;
        let consumes = self.alternatives()?;
        self.reader.leave();
        if !self.reader.eat(')') {
            return Err(self.reader.error_at(self.reader.at, "Unclosed group"));
        }

        self.write(")");
        self.reader.flags = outer;
        Ok(if consumes && !is_look_around {
            Atom::Consuming
        } else {
            Atom::ZeroWidth
        })
    }

    /// Returns how the group opens for the engine. `None` for flags that last to the end of the outer group.
    fn opening(&mut self) -> Result<Option<String>, PatternError> {
        if !self.reader.eat('?') {
            // This is a capturing group without a name.
            self.out.group_names.push(None);
            return Ok(Some("(".to_owned()));
        }

        // Look-arounds and the atomic `(?>` are copied. Any other `(?<` begins a group's name.
        let is_behind = self.reader.eat('<');
        if let Some(kind) = self
            .reader
            .peek()
            .filter(|c| (if is_behind { "=!" } else { "=!>" }).contains(*c))
        {
            self.reader.at += 1;
            return Ok(Some(format!(
                "(?{}{kind}",
                if is_behind { "<" } else { "" }
            )));
        }
        if is_behind {
            return self.named_opening().map(Some);
        }

        // The rest is `(?flags:` or `(?flags)`, where flags after a `-` are turned off. They are not passed to the
        // engine, since the translation of each atom applies them. `set` returns false for an unknown letter.
        let mut on = true;
        loop {
            match self.reader.take() {
                Some(':') => return Ok(Some("(?:".to_owned())),
                Some(')') => return Ok(None),
                Some('-') if on => on = false,
                Some(letter) if self.reader.flags.set(letter, on) => {}
                _ => return Err(self.reader.error("Unknown inline modifier")),
            }
        }
    }

    fn named_opening(&mut self) -> Result<String, PatternError> {
        let name = self.name()?;
        if self.number_of(&name).is_some() {
            return Err(self.reader.error(&format!(
                "Named capturing group <{name}> is already defined"
            )));
        }
        // The backtracking engine refuses references by number once a group has a name.
        let opening = if self.target == Target::Linear {
            format!("(?<{name}>")
        } else {
            "(".to_owned()
        };
        self.out.group_names.push(Some(name));
        Ok(opening)
    }

    /// Reads `name>`.
    fn name(&mut self) -> Result<String, PatternError> {
        let start = self.reader.at;
        let name = self.reader.take_while(|c| c.is_ascii_alphanumeric());
        if !name.starts_with(|c: char| c.is_ascii_alphabetic()) {
            return Err(self.reader.error_at(
                start,
                "capturing group name does not start with a Latin letter",
            ));
        }
        if !self.reader.eat('>') {
            return Err(self.reader.error_at(
                self.reader.at,
                "named capturing group is missing trailing '>'",
            ));
        }
        Ok(name)
    }

    fn number_of(&self, name: &str) -> Option<usize> {
        self.out
            .group_names
            .iter()
            .position(|known| known.as_deref() == Some(name))
            .map(|index| index + 1)
    }

    /// Translates an escape whose backslash was taken.
    fn escape(&mut self) -> Result<Atom, PatternError> {
        let Some(letter) = self
            .reader
            .ahead(0)
            .filter(|c| "123456789ABRZbkz".contains(*c))
        else {
            match classes::escape(&mut self.reader)? {
                Item::Char(code) => self.literal(code),
                Item::Set(set) => classes::write(&set, &mut self.out.text),
            }
            return Ok(Atom::Consuming);
        };

        self.reader.at += 1;
        Ok(match letter {
            'A' => self.assertion(r"\A", r"\A"),
            'z' => self.assertion(r"\z", r"\z"),
            'Z' => self.line_end(false),
            'b' | 'B' => self.word_boundary(letter),
            'R' => {
                self.write(r"(?:\r\n|[\n-\r\x{85}\x{2028}\x{2029}])");
                Atom::Consuming
            }
            _ => self.back_reference(letter)?,
        })
    }

    /// Translates `\1` or `\k<name>` into a reference by number. `first` is the digit or the `k`, which was taken.
    fn back_reference(&mut self, first: char) -> Result<Atom, PatternError> {
        let mut number = match first.to_digit(10) {
            Some(digit) => digit as usize,
            None if self.reader.eat('<') => {
                let name = self.name()?;
                let missing = format!("named capturing group <{name}> does not exist");
                self.number_of(&name)
                    .ok_or_else(|| self.reader.error(&missing))?
            }
            None => {
                return Err(self
                    .reader
                    .error("\\k is not followed by '<' for named capturing group"));
            }
        };

        // A further digit belongs to the number only if a group with that number was opened before.
        while let Some(digit) = self.reader.peek().and_then(|c| c.to_digit(10))
            && first != 'k'
            && number * 10 + digit as usize <= self.out.group_names.len()
        {
            number = number * 10 + digit as usize;
            self.reader.at += 1;
        }

        self.out.needs_backtracking = true;
        // The captured text is known only during the match, so here the engine itself has to ignore case.
        self.write(&format!(
            r"(?{}:\{number})",
            if self.reader.flags.ignores_case {
                "i"
            } else {
                ""
            }
        ));
        Ok(Atom::Consuming)
    }

    fn word_boundary(&mut self, letter: char) -> Atom {
        if self.reader.flags.unicode_classes {
            return self.assertion(&format!(r"\{letter}"), &format!(r"\{letter}"));
        }
        let (after_word, after_other) = if letter == 'b' {
            ('!', '=')
        } else {
            ('=', '!')
        };
        let exact =
            format!("(?:(?<={WORD})(?{after_word}{WORD})|(?<!{WORD})(?{after_other}{WORD}))");
        self.assertion(&format!(r"(?-u:\{letter})"), &exact)
    }

    fn line_start(&mut self) -> Atom {
        let flags = self.reader.flags;
        self.out.has_line_anchor |= flags.multiline;
        match (flags.multiline, flags.unix_lines) {
            (false, _) => self.assertion(r"\A", r"\A"),
            (true, true) => self.assertion("(?m:^)", r"(?:(?<![^\n])(?!\z))"),
            (true, false) => self.assertion(
                "(?m:^)",
                &format!(r"(?:(?<![^{LINE_ENDS}]){NOT_IN_CRLF}(?!\z))"),
            ),
        }
    }

    fn line_end(&mut self, multiline: bool) -> Atom {
        self.out.has_end_anchor = true;
        self.out.has_line_anchor |= multiline;
        match (multiline, self.reader.flags.unix_lines) {
            (false, true) => self.assertion(r"\z", r"(?=\n?\z)"),
            (false, false) => self.assertion(
                r"\z",
                &format!(r"(?:{NOT_IN_CRLF}(?=(?:\r\n|[{LINE_ENDS}])?\z))"),
            ),
            (true, true) => self.assertion("(?m:$)", "(?m:$)"),
            (true, false) => {
                self.assertion("(?m:$)", &format!("(?:{NOT_IN_CRLF}(?![^{LINE_ENDS}]))"))
            }
        }
    }

    fn assertion(&mut self, linear: &str, backtracking: &str) -> Atom {
        self.write(if self.target == Target::Linear {
            linear
        } else {
            backtracking
        });
        Atom::ZeroWidth
    }

    fn write(&mut self, text: &str) {
        self.out.text.push_str(text);
    }
}
