//! Prints a `.proto` file in the layout of Confluent's registry: declarations grouped by kind, a blank line
//! between the groups.

use std::fmt::{self, Display, Formatter};

use super::scanner::ESCAPES;
use super::{Block, Constant, Field, File, Method, NUMBER_MAX, Range, Ranges, Setting};

impl Display for File {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let top = &self.top;
        if let Some(syntax) = &self.syntax {
            writeln!(f, "syntax = \"{syntax}\";")?;
        }
        if !top.name.is_empty() {
            writeln!(f, "package {};", top.name)?;
        }

        let imports = each(&self.imports, |name| format!("import {};\n", quoted(name)))
            + &each(&self.public_imports, |name| {
                format!("import public {};\n", quoted(name))
            });
        let sections = [
            imports,
            options(&top.options),
            types(top),
            blocks("extend", &top.extends),
            blocks("service", &top.services),
        ];
        for section in sections {
            if !section.is_empty() {
                write!(f, "\n{section}")?;
            }
        }
        Ok(())
    }
}

fn each<T>(items: &[T], print: impl Fn(&T) -> String) -> String {
    items.iter().map(print).collect()
}

fn types(block: &Block) -> String {
    blocks("message", &block.messages) + &blocks("enum", &block.enums)
}

fn blocks(keyword: &str, blocks: &[Block]) -> String {
    let gap = if keyword == "enum" { "" } else { "\n" };
    each(blocks, |block| {
        format!("{keyword} {} {}\n", block.name, body(block, gap))
    })
}

fn body(block: &Block, gap: &str) -> String {
    let sections = [
        each(&block.reserved, |ranges| format!("reserved {ranges};\n")),
        options(&block.options),
        each(&block.fields, |field| format!("{field};\n")),
        blocks("oneof", &block.oneofs),
        each(&block.groups, |(field, group)| {
            format!("{field} {}\n", body(group, "\n"))
        }),
        each(&block.extensions, |ranges| {
            format!("extensions {ranges};\n")
        }),
        blocks("extend", &block.extends),
        types(block),
        each(&block.methods, method),
    ];

    let sections: Vec<_> = sections
        .iter()
        .filter(|section| !section.is_empty())
        .map(|section| indented(section))
        .collect();
    if sections.is_empty() {
        "{}".to_owned()
    } else {
        format!("{{\n{}}}", sections.join(gap))
    }
}

fn method(method: &Method) -> String {
    let [request, response] = method.messages.clone().map(|(is_stream, of)| {
        if is_stream {
            format!("stream {of}")
        } else {
            of
        }
    });
    let head = format!("rpc {} ({request}) returns ({response})", method.name);
    match options(&method.options).as_str() {
        "" => head + ";\n",
        options => format!("{head} {{\n{}}};\n", indented(options)),
    }
}

fn options(options: &[Setting]) -> String {
    each(options, |option| format!("option {option};\n"))
}

fn indented(text: &str) -> String {
    text.lines().flat_map(|line| ["  ", line, "\n"]).collect()
}

fn one_a_line(items: impl IntoIterator<Item = impl ToString>) -> String {
    indented(
        &items
            .into_iter()
            .map(|item| item.to_string())
            .collect::<Vec<_>>()
            .join(",\n"),
    )
}

fn bracketed(options: &[Setting]) -> String {
    match options {
        [] => String::new(),
        [only] => format!(" [{only}]"),
        _ => format!(" [\n{}]", one_a_line(options)),
    }
}

fn quoted(text: &str) -> String {
    let mut quoted = String::from('"');
    for c in text.chars() {
        match ESCAPES.iter().find(|(_, known)| *known == c) {
            Some((letter, _)) => quoted.extend(['\\', *letter]),
            None => quoted.push(c),
        }
    }
    quoted + "\""
}

impl Display for Field {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match (&self.key, self.label, self.of.as_str()) {
            (Some(key), _, of) => write!(f, "map<{key}, {of}> ")?,
            (_, Some(label), of) => write!(f, "{label} {of} ")?,
            (_, _, "") => {}
            (_, _, of) => write!(f, "{of} ")?,
        }
        write!(
            f,
            "{} = {}{}",
            self.name,
            self.number,
            bracketed(&self.options)
        )
    }
}

impl Display for Ranges {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let ranges = self.ranges.iter().map(|range| match range {
            Range::Name(name) => quoted(name),
            Range::Numbers(only, None) => only.to_string(),
            Range::Numbers(first, Some(NUMBER_MAX..)) => format!("{first} to max"),
            Range::Numbers(first, Some(last)) => format!("{first} to {last}"),
        });
        write!(
            f,
            "{}{}",
            ranges.collect::<Vec<_>>().join(", "),
            bracketed(&self.options)
        )
    }
}

impl Display for Setting {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let (open, close) = if self.is_custom { ("(", ")") } else { ("", "") };
        write!(f, "{open}{}{close}{} = ", self.name, self.path)?;
        match &self.value {
            Constant::List(items) if items.len() == 1 => write!(f, "[{}]", items[0]),
            value => value.fmt(f),
        }
    }
}

impl Display for Constant {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self {
            Self::Text(text) => f.write_str(&quoted(text)),
            Self::Word(word) => f.write_str(word),
            Self::List(items) => write!(f, "[\n{}]", one_a_line(items)),
            Self::Message(members) => write!(
                f,
                "{{\n{}}}",
                one_a_line(
                    members
                        .iter()
                        .map(|(name, value)| format!("{name}: {value}"))
                )
            ),
        }
    }
}
