//! Estimates the memory and the time that a parsed file takes to be normalised and linked.
//!
//! The bound on a schema's text does not cover these, because they multiply two of its parts. Each declaration
//! repeats the name of its scope, each range the options of its statement, and each field the types of a map's entry.

use klamm_formats::footprint::VALUE_BYTES;

use super::{Block, Constant, Protobuf, Setting};
use crate::limits::{NORMALIZING_STEPS_MAX, PARSED_BYTES_MAX};

pub(super) const REFUSAL: &str = "the schema is too large once its names and options are fully expanded; \
    shorten them, or split the file";

impl Protobuf {
    pub(super) fn is_too_costly(&self) -> bool {
        let mut cost = Cost::default();
        let imported = self.imported.iter().map(|(_, file)| &**file);
        for file in imported.chain([&self.file]) {
            cost.add_block(&file.top, Scope::default());
        }

        // Any field may have the largest entry as its type.
        cost.add_bytes(cost.fields, cost.entry_bytes_max);
        cost.add_steps(cost.fields, cost.entry_steps_max);
        cost.bytes > PARSED_BYTES_MAX || cost.steps > NORMALIZING_STEPS_MAX
    }
}

#[derive(Default)]
struct Cost {
    bytes: usize,
    steps: usize,
    fields: usize,
    /// The longest types of key and value in a map's entry.
    entry_bytes_max: usize,
    /// The most steps that it takes to tell whether a message is a map's entry.
    entry_steps_max: usize,
}

/// The size of a full name.
#[derive(Clone, Copy, Default)]
struct Scope {
    bytes: usize,
    parts: usize,
}

impl Cost {
    /// Adds a file's top level or a declaration in braces, with all that is nested in it.
    fn add_block(&mut self, block: &Block, outer: Scope) {
        let scope = Scope {
            bytes: outer.bytes + block.name.len() + 1,
            parts: outer.parts + block.name.split('.').count(),
        };
        // The names are the block's own, one for each field, and the request and response of each method.
        self.add_names(1 + block.fields.len() + 2 * block.methods.len(), scope);
        // Merging the `extend` blocks compares the full name of each with the earlier ones.
        self.add_steps(block.extends.len(), block.extends.len() * scope.bytes);
        self.fields += block.fields.len();

        // `map_entry` searches the options, and the fields too if it finds its option.
        let mut entry_steps = block.options.len();
        if let Some((key, value)) = block.map_entry() {
            self.entry_bytes_max = self.entry_bytes_max.max(key.len() + value.len());
        }
        if block
            .options
            .iter()
            .any(|option| option.name == "map_entry")
        {
            entry_steps += block.fields.len();
        }
        self.entry_steps_max = self.entry_steps_max.max(entry_steps);

        let group_fields = block.groups.iter().map(|(field, _)| field);
        for field in block.fields.iter().chain(group_fields) {
            self.add_options(&field.options, 1, scope);
        }
        for method in &block.methods {
            self.add_options(&method.options, 1, scope);
        }
        for statement in block.reserved.iter().chain(&block.extensions) {
            self.add_options(&statement.options, statement.ranges.len(), scope);
        }
        self.add_options(&block.options, 1, scope);

        let lists = [
            &block.messages,
            &block.enums,
            &block.oneofs,
            &block.extends,
            &block.services,
        ];
        let groups = block.groups.iter().map(|(_, group)| group);
        for nested in lists.into_iter().flatten().chain(groups) {
            self.add_block(nested, scope);
        }
    }

    /// Each name is kept in full, and is looked up in each of the enclosing scopes.
    fn add_names(&mut self, count: usize, scope: Scope) {
        self.add_bytes(count, scope.bytes);
        self.add_steps(count, scope.bytes.saturating_mul(scope.parts));
    }

    fn add_options(&mut self, options: &[Setting], copies: usize, scope: Scope) {
        let mut size = Size::default();
        for option in options {
            size.text_bytes += option.name.len() + option.path.len();
            size.add(&option.value);
        }
        self.add_bytes(copies, size.values * VALUE_BYTES + size.text_bytes);
        self.add_names(options.len(), scope);

        // Joining the parts of a custom option compares each value with the earlier ones.
        if options.len() > 1 {
            self.add_steps(size.values, size.values);
        }
    }

    fn add_bytes(&mut self, count: usize, each: usize) {
        self.bytes = self.bytes.saturating_add(count.saturating_mul(each));
    }

    fn add_steps(&mut self, count: usize, each: usize) {
        self.steps = self.steps.saturating_add(count.saturating_mul(each));
    }
}

/// The size of the values of options.
#[derive(Default)]
struct Size {
    values: usize,
    text_bytes: usize,
}

impl Size {
    fn add(&mut self, value: &Constant) {
        self.values += 1;
        match value {
            Constant::Text(text) | Constant::Word(text) => self.text_bytes += text.len(),
            Constant::List(items) => {
                for item in items {
                    self.add(item);
                }
            }
            Constant::Message(members) => {
                for (name, member) in members {
                    self.text_bytes += name.len();
                    self.add(member);
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn numbered(count: usize, item: impl Fn(usize) -> String) -> String {
        (1..=count).map(item).collect()
    }

    fn refusal(declarations: &str) -> Option<String> {
        Protobuf::parse(&format!("syntax = 'proto3'; {declarations}"), &[]).err()
    }

    #[test]
    fn a_small_text_that_stands_for_a_huge_one_is_refused() {
        let long = "a".repeat(100_000);
        let messages = numbered(1000, |number| format!("message M{number} {{}}"));
        let fields = numbered(1000, |number| format!("E f{number} = {number};"));
        let entry = format!("option map_entry = true; {long} key = 1; int32 value = 2;");
        let texts = [
            format!("package {long}; {messages}"),
            format!("package {}a; {messages}", "a.".repeat(1000)),
            format!(
                "message M {{ reserved {}1 [a = '{long}']; }}",
                "1,".repeat(1000)
            ),
            format!("message E {{ {entry} }} message M {{ {fields} }}"),
            format!(
                "option (a).b = [{}]; option (a).b = 1;",
                "1 ".repeat(40_000)
            ),
            numbered(40_000, |number| format!("extend M{number} {{}}")),
            // Members need no separators, so the bound on the text does not count them.
            format!(
                "option a = {{{}}};",
                numbered(500_000, |number| format!("m{number} 1 "))
            ),
        ];

        for text in texts {
            assert_eq!(refusal(&text).as_deref(), Some(REFUSAL), "{text:.60}");
        }
    }

    #[test]
    fn a_large_ordinary_file_is_accepted() {
        let field = |number| format!("string field_{number} = {number} [deprecated = true];");
        let fields = numbered(20, field);
        let messages = numbered(5000, |number| {
            format!("message SomeRequest{number} {{ message Details {{ {fields} }} }}")
        });

        let text = format!("package com.example.orders.events.v1; {messages}");
        assert_eq!(refusal(&text), None);
    }
}
