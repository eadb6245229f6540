//! Splits a statement into words, names, strings and signs, as the server does.

use crate::engine::Name;

const REAL_AS_FLOAT: u64 = 1;
const ANSI_QUOTES: u64 = 1 << 2;
const ORACLE: u64 = 1 << 9;
const NO_BACKSLASH_ESCAPES: u64 = 1 << 20;

/// The part of a session that decides what a statement means.
#[derive(Debug, Clone, Default)]
pub(crate) struct Session {
    pub(crate) database: String,
    pub(crate) sql_mode: u64,
    pub(crate) is_mariadb: bool,
    /// `lower_case_table_names` is set.
    pub(crate) folds_names: bool,
    /// The default for a new database.
    pub(crate) server_charset: Option<String>,
}

impl Session {
    pub(super) fn has_real_as_float(&self) -> bool {
        self.sql_mode & REAL_AS_FLOAT != 0
    }

    /// In this mode, MariaDB gives other meanings to the names of types.
    pub(super) fn is_oracle(&self) -> bool {
        self.is_mariadb && self.sql_mode & ORACLE != 0
    }
}

#[derive(Debug, Clone, PartialEq)]
pub(super) enum Token {
    /// A keyword, a name without quotes, or a number.
    Word(String),
    Quoted(String),
    Text(String),
    Sign(char),
}

/// The unread tokens of a statement. A method that returns `None` or `false` has read nothing, unless it says so.
#[derive(Clone, Copy)]
pub(super) struct Tokens<'a> {
    pub(super) rest: &'a [Token],
    pub(super) session: &'a Session,
}

pub(super) fn split(mut text: &str, session: &Session) -> Vec<Token> {
    let is_word = |c: char| c.is_ascii_alphanumeric() || "_$".contains(c) || !c.is_ascii();
    let mut tokens = Vec::new();
    let mut is_in_version = false;

    while let Some(first) = text.chars().next() {
        let after = |end: &str| text.split_once(end).map_or("", |(_, rest)| rest);
        // `--` begins a comment only before a blank, a control character or the end.
        let is_dashes = text
            .strip_prefix("--")
            .is_some_and(|rest| !rest.starts_with(|c: char| c > ' '));
        // A versioned comment, as in `/*!80016 ... */`, holds SQL for servers from that version on. A server that has
        // skipped one blanks its `!` in the binlog, so the content of any other is read as SQL.
        let versioned = match text.strip_prefix("/*!") {
            None if session.is_mariadb => text.strip_prefix("/*M!"),
            versioned => versioned,
        };

        if let Some(rest) = versioned {
            text = rest.trim_start_matches(|c: char| c.is_ascii_digit());
            is_in_version = true;
        } else if let Some(rest) = text.strip_prefix("/*") {
            text = rest.split_once("*/").map_or("", |(_, rest)| rest);
        } else if is_in_version && text.starts_with("*/") {
            text = &text[2..];
            is_in_version = false;
        } else if first == '#' || is_dashes {
            text = after("\n");
        } else if "'\"`".contains(first) {
            let is_name = first == '`' || (first == '"' && session.sql_mode & ANSI_QUOTES != 0);
            let content = unquote(
                &mut text,
                first,
                !is_name && session.sql_mode & NO_BACKSLASH_ESCAPES == 0,
            );
            tokens.push(if is_name {
                Token::Quoted(content)
            } else {
                Token::Text(content)
            });
        } else if is_word(first) {
            let (word, rest) = text.split_at(text.find(|c| !is_word(c)).unwrap_or(text.len()));
            tokens.push(Token::Word(word.to_owned()));
            text = rest;
        } else {
            if first > ' ' && first != ';' {
                tokens.push(Token::Sign(first));
            }
            // All characters beyond ASCII belong to words, so this one has one byte.
            text = &text[1..];
        }
    }
    tokens
}

fn unquote(text: &mut &str, quote: char, has_escapes: bool) -> String {
    let mut content = String::new();
    let mut characters = text[1..].chars();
    while let Some(character) = characters.next() {
        if character == quote && !characters.as_str().starts_with(quote) {
            break;
        } else if character == quote {
            content.extend(characters.next());
        } else if character == '\\' && has_escapes {
            let escaped = characters.next().unwrap_or('\\');
            if "%_".contains(escaped) {
                content.push('\\');
            }
            content.push(
                "0bnrtZ"
                    .find(escaped)
                    .map_or(escaped, |index| b"\0\x08\n\r\t\x1a"[index].into()),
            );
        } else {
            content.push(character);
        }
    }
    *text = characters.as_str();
    content
}

impl<'a> Tokens<'a> {
    pub(super) fn is_empty(&self) -> bool {
        self.rest.is_empty()
    }

    pub(super) fn next(&mut self) -> Option<&'a Token> {
        self.rest.split_off_first()
    }

    /// Reads these keywords, which have blanks between them.
    pub(super) fn eat(&mut self, keywords: &str) -> bool {
        let mut ahead = *self;
        let is_next = |keyword: &str| matches!(ahead.next(), Some(Token::Word(word)) if word.eq_ignore_ascii_case(keyword));
        let found = keywords.split(' ').all(is_next);
        if found {
            *self = ahead;
        }
        found
    }

    pub(super) fn eat_any(&mut self, choices: &[&str]) -> bool {
        choices.iter().any(|keywords| self.eat(keywords))
    }

    /// Whether one of these keywords comes next. It consumes nothing.
    pub(super) fn is_at(mut self, choices: &[&str]) -> bool {
        self.eat_any(choices)
    }

    pub(super) fn sign(&mut self, sign: char) -> bool {
        self.rest.first() == Some(&Token::Sign(sign)) && self.next().is_some()
    }

    pub(super) fn text(&mut self) -> Option<String> {
        let Token::Text(text) = self.rest.first()? else {
            return None;
        };
        self.next().map(|_| text.clone())
    }

    pub(super) fn identifier(&mut self) -> Option<String> {
        let (Token::Word(name) | Token::Quoted(name)) = self.rest.first()? else {
            return None;
        };
        self.next().map(|_| name.clone())
    }

    /// Reads a column's name, before which MariaDB allows that of its table.
    pub(super) fn column(&mut self) -> Option<String> {
        let mut name = self.identifier()?;
        while self.sign('.') {
            name = self.identifier()?;
        }
        Some(name)
    }

    pub(super) fn database(&mut self) -> Option<String> {
        self.identifier().map(|name| {
            if self.session.folds_names {
                name.to_lowercase()
            } else {
                name
            }
        })
    }

    /// Reads a table's name. It may have read a part if it fails.
    pub(super) fn table(&mut self) -> Option<Name> {
        let first = self.database()?;
        Some(if self.sign('.') {
            (first, self.database()?)
        } else {
            (self.session.database.clone(), first)
        })
    }

    /// Reads a part in parentheses, and returns its inside.
    pub(super) fn group(&mut self) -> Option<Self> {
        let mut depth = 0;
        let end = self.rest.iter().position(|token| {
            depth += i32::from(*token == Token::Sign('(')) - i32::from(*token == Token::Sign(')'));
            depth <= 0
        });
        // Any other first token gives the end 0, and so `None` here.
        let inside = self.rest.get(1..end?)?;
        self.rest = &self.rest[inside.len() + 2..];
        Some(Self {
            rest: inside,
            ..*self
        })
    }

    /// Reads a token, or a whole part in parentheses.
    pub(super) fn skip(&mut self) {
        if self.group().is_none() {
            self.next();
        }
    }

    /// Returns the parts between the commas that are outside of parentheses.
    pub(super) fn list(mut self) -> Vec<Self> {
        let mut parts = Vec::new();
        while !self.is_empty() {
            let start = self.rest;
            while self
                .rest
                .first()
                .is_some_and(|token| *token != Token::Sign(','))
            {
                self.skip();
            }
            parts.push(Self {
                rest: &start[..start.len() - self.rest.len()],
                ..self
            });
            self.next();
        }
        parts
    }

    /// Reads `CHARACTER SET x` or `COLLATE x`, and returns the set's name. The name is empty for a collation that
    /// serves several sets.
    pub(super) fn charset(&mut self) -> Option<String> {
        let is_collation = self.eat("COLLATE");
        if !is_collation && !self.eat_any(&["CHARACTER SET", "CHAR SET", "CHARSET"]) {
            return None;
        }

        self.sign('=');
        let name = self.identifier().or_else(|| self.text())?.to_lowercase();
        let name = name.split('_').next().unwrap_or_default();
        Some(
            if name == "uca1400" || (is_collation && name == "default") {
                ""
            } else {
                name
            }
            .to_owned(),
        )
    }
}
