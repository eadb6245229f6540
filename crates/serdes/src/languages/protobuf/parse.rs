//! The grammar of proto2 and proto3. Comments are dropped.
//!
//! The scanner's `eat` and `eat_word` take a token if it is next, and return whether it was. A *word* includes its
//! dots.

use std::collections::HashMap;

use super::scanner::{Result, Scanner};
use super::{Block, Constant, Field, File, Method, NUMBER_MAX, Range, Ranges, Setting};

/// The kind of block that a statement stands in.
#[derive(Clone, Copy, PartialEq)]
enum In {
    File,
    Message,
    Enum,
    Oneof,
    Extend,
    Service,
    Method,
}

pub(super) fn file(text: &str) -> Result<File> {
    let mut input = Scanner::new(text);
    let mut file = File {
        syntax: syntax(&mut input)?,
        ..File::default()
    };
    let mut parser = Parser {
        input,
        is_proto3: file.is_proto3(),
    };

    while parser.input.peek().is_some() {
        let input = &mut parser.input;
        // The top block is named by the package. A second `package` fails as an unexpected word.
        if file.top.name.is_empty() && input.eat_word("package") {
            file.top.name = input.word()?.to_owned();
            input.expect(';')?;
        } else if input.eat_word("import") {
            // A weak import counts as a plain one.
            input.eat_word("weak");
            let list = if input.eat_word("public") {
                &mut file.public_imports
            } else {
                &mut file.imports
            };
            list.push(input.string()?);
            input.expect(';')?;
        } else {
            parser.statement(In::File, &mut file.top)?;
        }
    }
    Ok(file)
}

fn syntax(input: &mut Scanner<'_>) -> Result<Option<String>> {
    if input.peek_word() == "edition" {
        return input.fail("editions are not supported; use proto2 or proto3");
    }
    if !input.eat_word("syntax") {
        return Ok(None);
    }

    input.expect('=')?;
    let syntax = input.string()?;
    if syntax != "proto2" && syntax != "proto3" {
        return input.fail("the syntax must be proto2 or proto3");
    }
    input.expect(';').map(|()| Some(syntax))
}

struct Parser<'a> {
    input: Scanner<'a>,
    is_proto3: bool,
}

impl Parser<'_> {
    fn block(&mut self, kind: In) -> Result<Block> {
        let name = self.input.word()?;
        self.body(kind, name)
    }

    fn body(&mut self, kind: In, name: &str) -> Result<Block> {
        let mut block = Block::named(name);
        self.input.expect('{')?;
        while !self.input.eat('}') {
            self.statement(kind, &mut block)?;
        }
        Ok(block)
    }

    fn statement(&mut self, within: In, block: &mut Block) -> Result<()> {
        if self.input.eat(';') {
            return Ok(());
        }

        let start = self.input;
        let (list, kind) = match (self.input.word()?, within) {
            ("message", In::File | In::Message) => (&mut block.messages, In::Message),
            ("enum", In::File | In::Message) => (&mut block.enums, In::Enum),
            ("extend", In::File | In::Message) => (&mut block.extends, In::Extend),
            ("service", In::File) => (&mut block.services, In::Service),
            ("oneof", In::Message) => (&mut block.oneofs, In::Oneof),
            ("rpc", In::Service) => {
                block.methods.push(self.method()?);
                return Ok(());
            }
            ("reserved", In::Message | In::Enum) => {
                block.reserved.push(self.ranges()?);
                return Ok(());
            }
            ("extensions", In::Message) => {
                block.extensions.push(self.ranges()?);
                return Ok(());
            }
            ("option", _) => {
                block.options.push(self.option()?);
                return self.input.expect(';');
            }
            (word, In::File | In::Service | In::Method) => {
                return start.fail(&format!("unexpected word {word:.40}"));
            }
            _ => {
                // The word begins a field or a value of an enum, so the scanner goes back to it.
                self.input = start;
                return self.field(within, block);
            }
        };
        list.push(self.block(kind)?);
        Ok(())
    }

    fn field(&mut self, within: In, block: &mut Block) -> Result<()> {
        let mut field = if within == In::Enum {
            Field::default()
        } else {
            self.label_and_type(within)?
        };
        field.name = self.input.word()?.to_owned();
        self.input.expect('=')?;
        field.number = self.input.number()?;
        field.options = self.bracketed_options()?;

        // These two are no options in a descriptor, and are printed last.
        field.options.sort_by_key(|option| {
            ["default", "json_name"]
                .iter()
                .position(|name| *name == option.name)
        });

        if field.of == "group" && self.input.peek() == Some('{') {
            let body = self.body(In::Message, &field.name)?;
            block.groups.push((field, body));
            return Ok(());
        }
        block.fields.push(field);
        self.input.end_field()
    }

    fn label_and_type(&mut self, within: In) -> Result<Field> {
        let input = &mut self.input;
        let label = ["optional", "required", "repeated"]
            .into_iter()
            .find(|label| input.eat_word(label));
        let mut field = Field {
            label,
            of: input.word()?.to_owned(),
            ..Field::default()
        };

        if field.of == "map" && input.eat('<') {
            field.key = Some(input.word()?.to_owned());
            input.expect(',')?;
            field.of = input.word()?.to_owned();
            input.expect('>')?;
        }

        match (label, field.key.is_some() || within == In::Oneof) {
            (Some(_), true) => input.fail("map fields and oneof fields must not have a label"),
            (Some("required"), _) if self.is_proto3 => {
                input.fail("required fields are not allowed in proto3")
            }
            (None, false) if !self.is_proto3 => {
                input.fail("a proto2 field must be optional, required or repeated")
            }
            _ => Ok(field),
        }
    }

    fn ranges(&mut self) -> Result<Ranges> {
        let mut ranges = vec![self.range()?];
        while self.input.eat(',') {
            ranges.push(self.range()?);
        }
        let options = self.bracketed_options()?;
        self.input.expect(';').map(|()| Ranges { ranges, options })
    }

    fn range(&mut self) -> Result<Range> {
        let input = &mut self.input;
        if matches!(input.peek(), Some('"' | '\'')) {
            return input.string().map(Range::Name);
        }
        let first = input.number()?;
        let last = if !input.eat_word("to") {
            None
        } else if input.eat_word("max") {
            Some(NUMBER_MAX)
        } else {
            Some(input.number()?)
        };
        Ok(Range::Numbers(first, last))
    }

    fn method(&mut self) -> Result<Method> {
        let name = self.input.word()?.to_owned();
        let request = self.parameter()?;
        if !self.input.eat_word("returns") {
            return self.input.fail("expected returns");
        }
        let messages = [request, self.parameter()?];
        let options = if self.input.eat(';') {
            Vec::new()
        } else {
            self.body(In::Method, "")?.options
        };
        Ok(Method {
            name,
            messages,
            options,
        })
    }

    fn parameter(&mut self) -> Result<(bool, String)> {
        self.input.expect('(')?;
        let parameter = (self.input.eat_word("stream"), self.input.word()?.to_owned());
        self.input.expect(')').map(|()| parameter)
    }

    fn bracketed_options(&mut self) -> Result<Vec<Setting>> {
        if self.input.peek() == Some('[') {
            self.enclosed('[', ']', Self::option)
        } else {
            Ok(Vec::new())
        }
    }

    fn enclosed<T>(
        &mut self,
        open: char,
        close: char,
        item: fn(&mut Self) -> Result<T>,
    ) -> Result<Vec<T>> {
        let mut items = Vec::new();
        self.input.expect(open)?;
        while !self.input.eat(close) {
            items.push(item(self)?);
            _ = self.input.eat(',') || self.input.eat(';');
        }
        Ok(items)
    }

    /// Reads `name = value`, or a custom option with an optional path, such as `(name).a.(b) = value`.
    fn option(&mut self) -> Result<Setting> {
        let input = &mut self.input;
        let is_custom = input.eat('(');
        let mut name = input.word()?.to_owned();
        if is_custom {
            input.expect(')')?;
        }

        let mut path = String::new();
        while input.peek() == Some('.') {
            path += input.word()?;
            if input.eat('(') {
                path += &format!("({})", input.word()?);
                input.expect(')')?;
            }
        }

        // `a .b` is printed as `a.b`, which is one name.
        if !is_custom {
            if path.contains('(') {
                return input.fail("only a custom option may have a part in parentheses");
            }
            name += &std::mem::take(&mut path);
        }

        input.expect('=')?;
        Ok(Setting {
            name,
            is_custom,
            path,
            value: self.constant()?,
        })
    }

    fn constant(&mut self) -> Result<Constant> {
        Ok(match self.input.peek() {
            Some('"' | '\'') => Constant::Text(self.input.string()?),
            Some('[') => Constant::List(self.enclosed('[', ']', Self::constant)?),
            Some('{') => {
                Constant::Message(repeats_as_lists(self.enclosed('{', '}', Self::member)?))
            }
            _ => Constant::Word(self.input.word()?.to_owned()),
        })
    }

    fn member(&mut self) -> Result<(String, Constant)> {
        let is_extension = self.input.eat('[');
        let mut name = self.input.word()?.to_owned();
        if is_extension {
            self.input.expect(']')?;
            name = format!("[{name}]");
        }
        self.input.eat(':');
        Ok((name, self.constant()?))
    }
}

fn repeats_as_lists(given: Vec<(String, Constant)>) -> Vec<(String, Constant)> {
    let mut members: Vec<(String, Constant)> = Vec::new();
    let mut indexes = HashMap::new();
    for (name, value) in given {
        let index = *indexes.entry(name.clone()).or_insert(members.len());
        match members.get_mut(index) {
            Some((_, Constant::List(earlier))) => earlier.extend_from_slice(value.items()),
            Some((_, earlier)) => {
                *earlier = Constant::List([earlier.items(), value.items()].concat())
            }
            None => members.push((name, value)),
        }
    }
    members
}
