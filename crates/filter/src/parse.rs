//! The grammar of filters.
//!
//! ```text
//! any   = all {"or" all}
//! all   = one {"and" one}
//! one   = "not" one | "(" any ")" | path test
//! test  = ("=" | "!=" | "<" | "<=" | ">" | ">=") literal | ["not"] "in" "(" literal {"," literal} ")"
//!       | "contains" text | "matches" text | "exists"
//! path  = (name | "@" part) {"." name | "[" index "]"}
//! ```

use std::cmp::Ordering;
use std::fmt::Display;

use klamm_text::pattern::Pattern;

use crate::condition::{Condition, Filter, Literal, Test};
use crate::limits::{FILTER_DEPTH_MAX, PATTERNS_MAX};
use crate::number::Number;
use crate::path::Step;
use crate::token::{Token, tokens};
use crate::{Error, Part, Path};

type Result<T> = std::result::Result<T, Error>;

struct Parser<'t> {
    text: &'t str,
    tokens: Vec<(Token<'t>, &'t str)>,
    next: usize,
    read_time: &'t dyn Fn(&str) -> Option<i64>,
    paths: Vec<Path>,
    patterns: usize,
}

impl Filter {
    /// Reads a filter. `read_time` turns a text that is compared with `@timestamp` into milliseconds.
    pub fn parse(text: &str, read_time: &dyn Fn(&str) -> Option<i64>) -> Result<Self> {
        let mut parser = Parser::new(text, read_time)?;
        let condition = parser.any(0)?;
        parser.end("“and”, “or” or the end")?;
        Ok(Self {
            condition,
            paths: parser.paths,
        })
    }
}

impl Path {
    /// Reads fields with commas between them; none from a blank text.
    pub fn parse_list(text: &str) -> Result<Vec<Self>> {
        let mut parser = Parser::new(text, &|_| None)?;
        let mut paths = Vec::new();
        while *parser.peek() != Token::End {
            paths.push(parser.path()?);
            if !parser.takes(",") {
                parser.end("a comma")?;
            }
        }
        Ok(paths)
    }
}

impl<'t> Parser<'t> {
    fn new(text: &'t str, read_time: &'t dyn Fn(&str) -> Option<i64>) -> Result<Self> {
        Ok(Self {
            text,
            tokens: tokens(text)?,
            next: 0,
            read_time,
            paths: Vec::new(),
            patterns: 0,
        })
    }

    fn any(&mut self, depth: usize) -> Result<Condition> {
        self.several("or", |parser| parser.all(depth))
            .map(Condition::Any)
    }

    fn all(&mut self, depth: usize) -> Result<Condition> {
        self.several("and", |parser| parser.one(depth))
            .map(Condition::All)
    }

    fn one(&mut self, depth: usize) -> Result<Condition> {
        if depth > FILTER_DEPTH_MAX {
            return Err(self.error(format!(
                "the filter is nested more than {FILTER_DEPTH_MAX} levels deep"
            )));
        }

        if self.takes("not") {
            return Ok(Condition::Not(Box::new(self.one(depth + 1)?)));
        }
        if self.takes("(") {
            let inner = self.any(depth + 1)?;
            return self.require(")").map(|()| inner);
        }

        let path = self.path()?;
        let test = self.test(&path.part)?;
        self.paths.push(path.clone());
        Ok(Condition::Field(path, test))
    }

    /// Reads the rule `test`. `part` is where its field lies, since a text that is compared with `@timestamp` is a
    /// time.
    fn test(&mut self, part: &Part) -> Result<Test> {
        let orders = [
            ("<", Ordering::is_lt as fn(Ordering) -> bool),
            ("<=", Ordering::is_le),
            (">", Ordering::is_gt),
            (">=", Ordering::is_ge),
        ];
        for (sign, accepts) in orders {
            if !self.takes(sign) {
                continue;
            }
            return match self.peek() {
                // These keywords are literals that have no order.
                Token::Fixed("null" | "true" | "false") => {
                    Err(self.expected("a number or a text in quotes"))
                }
                _ => Ok(Test::Is(accepts, self.literal(part)?)),
            };
        }

        // `list` consumes the `in` itself, with or without a `not` before it.
        Ok(if self.takes("=") || self.takes("==") {
            Test::IsOneOf(vec![self.literal(part)?])
        } else if self.takes("!=") || self.takes("<>") {
            Test::IsNoneOf(vec![self.literal(part)?])
        } else if self.takes("not") {
            Test::IsNoneOf(self.list(part)?)
        } else if *self.peek() == Token::Fixed("in") {
            Test::IsOneOf(self.list(part)?)
        } else if self.takes("contains") {
            Test::Contains(self.quoted(|text| Ok(text.to_owned()))?)
        } else if self.takes("matches") {
            self.pattern()?
        } else if self.takes("exists") {
            Test::Exists
        } else {
            return Err(self.expected("=, !=, <, <=, >, >=, in, contains, matches or exists"));
        })
    }

    fn list(&mut self, part: &Part) -> Result<Vec<Literal>> {
        self.require("in")?;
        self.require("(")?;
        let literals = self.several(",", |parser| parser.literal(part))?;
        self.require(")").map(|()| literals)
    }

    fn pattern(&mut self) -> Result<Test> {
        self.patterns += 1;
        if self.patterns > PATTERNS_MAX {
            return Err(self.error(format!(
                "a filter can have at most {PATTERNS_MAX} regular expressions"
            )));
        }

        self.quoted(|text| {
            let unusable =
                |reason: &dyn Display| format!("the regular expression cannot be used: {reason}");
            let pattern = Pattern::new(text).map_err(|error| unusable(&error))?;
            // Backtracking for each record would let one search hold the console up.
            match pattern.to_whole_regex() {
                Some(_) => Ok(Test::Matches(pattern)),
                None => Err(unusable(
                    &"filters do not support lookaround, backreferences or possessive quantifiers",
                )),
            }
        })
    }

    fn literal(&mut self, part: &Part) -> Result<Literal> {
        let literal = match self.peek() {
            Token::Text(text) if *part == Part::Timestamp => {
                let time = (self.read_time)(text).and_then(|ms| Number::parse(&ms.to_string()));
                Literal::Number(
                    time.ok_or_else(|| self.expected("a time such as \"2025-01-31 14:00\""))?,
                )
            }
            Token::Text(text) => Literal::Text(text.clone()),
            Token::Number(_, number) => Literal::Number(number.clone()),
            Token::Fixed("null") => Literal::Null,
            Token::Fixed(word @ ("true" | "false")) => Literal::Text((*word).to_owned()),
            _ => return Err(self.expected("a number, a text in quotes, true, false or null")),
        };
        self.next += 1;
        Ok(literal)
    }

    fn quoted<T>(&mut self, read: impl Fn(&str) -> std::result::Result<T, String>) -> Result<T> {
        let Token::Text(text) = self.peek() else {
            return Err(self.expected("a text in quotes"));
        };
        let value = read(text).map_err(|problem| self.error(problem))?;
        self.next += 1;
        Ok(value)
    }

    fn path(&mut self) -> Result<Path> {
        let mut path = if self.takes("@") {
            Path {
                part: self.part()?,
                steps: Vec::new(),
            }
        } else {
            Path::of_member(&self.name()?)
        };

        while matches!(path.part, Part::Key | Part::Value) {
            if self.takes(".") {
                path.steps.push(Step::Member(self.name()?));
            } else if self.takes("[") {
                let index = if let Token::Number(digits, _) = self.peek() {
                    digits.parse().ok()
                } else {
                    None
                };
                path.steps.push(Step::Item(
                    index.ok_or_else(|| self.expected("an index such as 0"))?,
                ));
                self.next += 1;
                self.require("]")?;
            } else {
                break;
            }
        }
        Ok(path)
    }

    fn part(&mut self) -> Result<Part> {
        let unknown = self.expected("key, value, header.NAME, partition, offset or timestamp");
        Ok(match self.name().unwrap_or_default().as_str() {
            "value" => Part::Value,
            "key" => Part::Key,
            "partition" => Part::Partition,
            "offset" => Part::Offset,
            "timestamp" => Part::Timestamp,
            "header" if self.takes(".") => Part::Header(self.several(".", Self::name)?.join(".")),
            _ => return Err(unknown),
        })
    }

    fn name(&mut self) -> Result<String> {
        let Token::Name(name) = self.peek().clone() else {
            return Err(
                self.expected("the name of a field (in backticks if it has special characters)")
            );
        };
        self.next += 1;
        Ok(name)
    }

    fn several<T>(
        &mut self,
        between: &str,
        item: impl Fn(&mut Self) -> Result<T>,
    ) -> Result<Vec<T>> {
        let mut items = vec![item(self)?];
        while self.takes(between) {
            items.push(item(self)?);
        }
        Ok(items)
    }

    fn peek(&self) -> &Token<'t> {
        &self.tokens[self.next].0
    }

    fn takes(&mut self, wanted: &str) -> bool {
        let is_next = matches!(self.peek(), Token::Fixed(found) if *found == wanted);
        self.next += usize::from(is_next);
        is_next
    }

    fn require(&mut self, wanted: &str) -> Result<()> {
        if self.takes(wanted) {
            Ok(())
        } else {
            Err(self.expected(&format!("“{wanted}”")))
        }
    }

    fn end(&self, otherwise: &str) -> Result<()> {
        if *self.peek() == Token::End {
            Ok(())
        } else {
            Err(self.expected(otherwise))
        }
    }

    fn expected(&self, wanted: &str) -> Error {
        self.error(format!("expected {wanted}"))
    }

    fn error(&self, problem: String) -> Error {
        let (_, rest) = &self.tokens[self.next];
        Error::at(self.text, rest, problem)
    }
}
