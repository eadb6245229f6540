//! The parameters that Confluent's option `field_meta` gives to fields, such as a decimal's scale, and its tags.
//!
//! They are read from the syntax tree, since Confluent's own texts use the option without importing its file.

use std::collections::{BTreeSet, HashMap};

use super::{Block, Constant, Field, Protobuf, Setting};

impl Protobuf {
    /// Returns the value of each parameter by the full name of its field and its key.
    pub fn field_parameters(&self) -> HashMap<(String, String), String> {
        let mut found = HashMap::new();
        for file in self
            .imported
            .iter()
            .map(|(_, file)| &**file)
            .chain([&self.file])
        {
            collect(&file.top, &file.scope(), &mut found);
        }
        found
    }

    /// Returns the tags of fields and messages by their full names.
    pub(crate) fn tags(&self) -> HashMap<String, BTreeSet<String>> {
        let mut found = HashMap::new();
        for file in self
            .imported
            .iter()
            .map(|(_, file)| &**file)
            .chain([&self.file])
        {
            collect_tags(&file.top, &file.scope(), &mut found);
        }
        found
    }
}

fn collect_tags(block: &Block, scope: &str, found: &mut HashMap<String, BTreeSet<String>>) {
    let full_name = |name: &str| format!("{scope}.{name}").split_off(1);
    for field in &block.fields {
        found.insert(
            full_name(&field.name),
            tags(&field.options, "confluent.field_meta"),
        );
    }
    for (field, group) in &block.groups {
        found.insert(
            full_name(&group.name.to_lowercase()),
            tags(&field.options, "confluent.field_meta"),
        );
    }

    for nested in block
        .messages
        .iter()
        .chain(block.groups.iter().map(|(_, group)| group))
    {
        found.insert(
            full_name(&nested.name),
            tags(&nested.options, "confluent.message_meta"),
        );
        collect_tags(nested, &format!("{scope}.{}", nested.name), found);
    }
    for unnamed in block.oneofs.iter().chain(&block.extends) {
        collect_tags(unnamed, scope, found);
    }
}

/// Returns the tags in the option `name`, which are written as `(name) = { tags: [..] }` or as `(name).tags = ..`.
fn tags(options: &[Setting], name: &str) -> BTreeSet<String> {
    let mut lists = Vec::new();
    for option in options
        .iter()
        .filter(|option| option.name.trim_start_matches('.') == name)
    {
        match &option.value {
            Constant::Message(members) if option.path.is_empty() => {
                lists.extend(
                    members
                        .iter()
                        .filter(|(name, _)| name == "tags")
                        .map(|(_, list)| list),
                );
            }
            list if option.path == ".tags" => lists.push(list),
            _ => {}
        }
    }

    let text = |tag: &Constant| {
        if let Constant::Text(text) = tag {
            Some(text.clone())
        } else {
            None
        }
    };
    lists
        .into_iter()
        .flat_map(Constant::items)
        .filter_map(text)
        .collect()
}

fn collect(block: &Block, scope: &str, found: &mut HashMap<(String, String), String>) {
    for field in block
        .fields
        .iter()
        .chain(block.oneofs.iter().flat_map(|oneof| &oneof.fields))
    {
        for (key, value) in parameters(field) {
            let name = format!("{scope}.{}", field.name).split_off(1);
            found.insert((name, key.clone()), value.clone());
        }
    }
    for nested in &block.messages {
        collect(nested, &format!("{scope}.{}", nested.name), found);
    }
}

fn parameters(field: &Field) -> impl Iterator<Item = (&String, &String)> {
    let options = field
        .options
        .iter()
        .filter(|option| option.name.trim_start_matches('.') == "confluent.field_meta");
    let lists = options.filter_map(|option| match option.path.as_str() {
        ".params" => Some(&option.value),
        _ => member(&option.value, "params"),
    });
    lists.flat_map(Constant::items).filter_map(|pair| {
        match (member(pair, "key")?, member(pair, "value")?) {
            (Constant::Text(key), Constant::Text(value)) => Some((key, value)),
            _ => None,
        }
    })
}

fn member<'c>(message: &'c Constant, name: &str) -> Option<&'c Constant> {
    let Constant::Message(members) = message else {
        return None;
    };
    members
        .iter()
        .find(|(known, _)| known == name)
        .map(|(_, value)| value)
}
