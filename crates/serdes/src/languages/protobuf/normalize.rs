//! Rewrites a file so that spellings of the same schema become equal: full names, and one order. Messages
//! keep their order, since records name them by index.

use std::mem::take;

use super::names::Names;
use super::scanner::integer;
use super::{Block, Constant, Field, Protobuf, Range, Ranges, Setting, scalar_group};
use crate::limits::NESTING_MAX;

impl Protobuf {
    pub(crate) fn normalized(&self) -> Result<String, String> {
        let mut file = self.file.clone();
        file.syntax.take_if(|syntax| syntax == "proto2");
        for imports in [&mut file.imports, &mut file.public_imports] {
            imports.sort();
            imports.dedup();
        }
        Names::of(self).normalize(&mut file.top, &self.file.scope())?;
        Ok(file.to_string())
    }

    pub(crate) fn without_extensions(&self) -> String {
        let mut file = self.file.clone();
        drop_extensions(&mut file.top);
        file.to_string()
    }
}

impl Names<'_> {
    /// Normalizes a file's top level or a declaration in braces. `scope` is its full name, with a leading dot.
    fn normalize(&self, block: &mut Block, scope: &str) -> Result<(), String> {
        // The entry types of maps are dropped, since `normalize_field` turns their fields into `map<K, V>`.
        block
            .messages
            .retain(|message| message.map_entry().is_none());
        self.merge_extends(&mut block.extends, scope)?;

        for nested in block
            .messages
            .iter_mut()
            .chain(block.groups.iter_mut().map(|(_, group)| group))
        {
            self.normalize(nested, &format!("{scope}.{}", nested.name))?;
        }
        // These blocks declare no types, so they open no scope.
        for nested in [
            &mut block.enums,
            &mut block.oneofs,
            &mut block.extends,
            &mut block.services,
        ]
        .into_iter()
        .flatten()
        {
            self.normalize(nested, scope)?;
        }

        for field in &mut block.fields {
            self.normalize_field(field, scope)?;
        }
        for (_, of) in block
            .methods
            .iter_mut()
            .flat_map(|method| &mut method.messages)
        {
            *of = self.full_name(scope, of)?;
        }
        for options in option_lists(block) {
            *options = self.normalized_options(options, scope);
        }

        block
            .fields
            .sort_by(|a, b| (a.number, &a.name).cmp(&(b.number, &b.name)));
        block.oneofs.retain(|oneof| !oneof.fields.is_empty());
        block.oneofs.sort_by_key(|oneof| oneof.fields[0].number);
        block.groups.sort_by_key(|(field, _)| field.number);
        one_range_each(&mut block.reserved);
        one_range_each(&mut block.extensions);
        Ok(())
    }

    fn merge_extends(&self, extends: &mut Vec<Block>, scope: &str) -> Result<(), String> {
        for extend in take(extends) {
            let name = self.full_name(scope, &extend.name)?;
            match extends.iter_mut().find(|earlier| earlier.name == name) {
                Some(earlier) => earlier.fields.extend(extend.fields),
                None => extends.push(Block { name, ..extend }),
            }
        }
        Ok(())
    }

    fn normalize_field(&self, field: &mut Field, scope: &str) -> Result<(), String> {
        if let Some((key, value)) = self
            .find(scope, &field.of)
            .and_then(|(_, found)| found.block.map_entry())
        {
            field.key = Some(key.to_owned());
            field.of = value.to_owned();
        }
        if !field.of.is_empty() && scalar_group(&field.of).is_none() {
            field.of = self.full_name(scope, &field.of)?;
        }
        Ok(())
    }

    fn full_name(&self, scope: &str, name: &str) -> Result<String, String> {
        let unknown =
            || format!("the type {name} is not defined; define it, or add a reference to its file");
        self.find(scope, name)
            .map(|(full, _)| full.clone())
            .ok_or_else(unknown)
    }

    /// Sorts options by name, and joins the parts of a custom one into one message.
    pub(super) fn normalized_options(&self, given: &[Setting], scope: &str) -> Vec<Setting> {
        let mut options: Vec<Setting> = Vec::new();
        for mut option in given.iter().cloned() {
            // A custom option is `(name).path = value`. It stays as it is if its path names a further extension.
            let is_joinable = option.is_custom && !option.path.contains('(');
            if let Some((full, field)) = self.find_extension(scope, &option.name)
                && is_joinable
            {
                // The full name loses its leading dot, and `(a).b.c = 1` becomes `(a) = { b: { c: 1 } }`.
                option.name = full[1..].to_owned();
                for part in take(&mut option.path)
                    .rsplitn(NESTING_MAX, '.')
                    .filter(|part| !part.is_empty())
                {
                    option.value = Constant::Message(vec![(part.to_owned(), option.value)]);
                }

                let earlier = options
                    .iter_mut()
                    .find(|earlier| earlier.is_custom && earlier.name == option.name);
                // Each occurrence of a repeated option is an element of its own.
                if let Some(earlier) = earlier
                    && field.label != Some("repeated")
                {
                    merge(&mut earlier.value, option.value);
                    continue;
                }
            }
            options.push(option);
        }

        for option in &mut options {
            normalize_constant(&mut option.value);
        }
        options.sort_by(|a, b| a.name.cmp(&b.name));
        options
    }
}

pub(super) fn option_lists(block: &mut Block) -> impl Iterator<Item = &mut Vec<Setting>> {
    let of_fields = block.fields.iter_mut().map(|field| &mut field.options);
    of_fields
        .chain(block.methods.iter_mut().map(|method| &mut method.options))
        .chain([&mut block.options])
}

fn one_range_each(statements: &mut Vec<Ranges>) {
    for Ranges { ranges, options } in take(statements) {
        for mut range in ranges {
            if let Range::Numbers(first, last) = &mut range {
                last.take_if(|last| last == first);
            }
            statements.push(Ranges {
                ranges: vec![range],
                options: options.clone(),
            });
        }
    }
    statements.sort_by(|a, b| a.ranges.cmp(&b.ranges));
}

/// As in Confluent's registry, only the outermost members are joined, and their distinct values become a list.
fn merge(into: &mut Constant, more: Constant) {
    match (into, more) {
        (Constant::Message(members), Constant::Message(more)) => {
            for (name, value) in more {
                let Some((_, earlier)) = members.iter_mut().find(|(known, _)| *known == name)
                else {
                    members.push((name, value));
                    continue;
                };
                let mut items = std::mem::replace(earlier, Constant::List(Vec::new())).into_items();
                for item in value.into_items() {
                    if !items.contains(&item) {
                        items.push(item);
                    }
                }
                *earlier = Constant::List(items);
            }
        }
        (into, more) => *into = more,
    }
}

fn normalize_constant(value: &mut Constant) {
    match value {
        Constant::Text(_) => {}
        Constant::Word(word) => match (integer(word), word.parse::<f64>()) {
            (Some(number), _) => *word = number.to_string(),
            (_, Ok(number)) if number.is_finite() => *word = number.to_string(),
            _ => {}
        },
        Constant::List(items) => {
            for item in items.iter_mut() {
                normalize_constant(item);
            }
            if items.len() == 1 {
                *value = items.remove(0);
            }
        }
        Constant::Message(members) => {
            members.retain(|(_, member)| !member.items().is_empty());
            for (_, member) in members.iter_mut() {
                normalize_constant(member);
            }
            members.sort_by(|a, b| a.0.cmp(&b.0));
        }
    }
}

fn drop_extensions(block: &mut Block) {
    block.extends.clear();
    block.extensions.clear();
    for options in option_lists(block) {
        options.retain(|option| !option.is_custom || option.name.starts_with("confluent."));
    }

    let nested = [
        &mut block.messages,
        &mut block.enums,
        &mut block.oneofs,
        &mut block.services,
    ];
    for nested in nested.into_iter().flatten() {
        drop_extensions(nested);
    }
}
