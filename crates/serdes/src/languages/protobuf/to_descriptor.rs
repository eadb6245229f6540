//! From a syntax tree to a file descriptor, built in its JSON form. Of custom options only Confluent's are
//! kept.
//!
//! A `Block` is a file's top level or a declaration in braces. A field's `of` is the name of its type. The values of an
//! enum are fields too, and their `of` is empty.

use base64::prelude::{BASE64_STANDARD, Engine};
use prost_reflect::prost::Message;
use prost_reflect::{
    DescriptorPool, DeserializeOptions, DynamicMessage, FileDescriptor, MessageDescriptor,
};
use serde_json::{Value, json};

use super::names::Names;
use super::normalize::option_lists;
use super::scanner::{integer, octal};
use super::{
    Block, Constant, Field, File, Method, Protobuf, Range, Setting, scalar_group, well_known,
};

/// The registry does not know a schema's file name.
const FILE_NAME: &str = "default";
const REPEATED_OPTIONS: [&str; 6] = [
    "edition_defaults",
    "declaration",
    "targets",
    "params",
    "tags",
    "rules",
];
const ENCODING_OPTIONS: [&str; 5] = ["default", "json_name", "packed", "map_entry", "allow_alias"];

impl Protobuf {
    pub(crate) fn serialized(&self) -> Result<String, String> {
        let descriptor =
            Names::of(self).describe(FILE_NAME, &self.file, well_known::file_descriptor_type())?;
        Ok(BASE64_STANDARD.encode(descriptor.encode_to_vec()))
    }

    /// Links the file with its imports, to encode and decode its messages.
    pub fn link(&self) -> Result<FileDescriptor, String> {
        let names = Names::of(self);
        let mut pool = DescriptorPool::new();
        let imported = self
            .imported
            .iter()
            .map(|(name, file)| (name.as_str(), &**file));

        let mut files = Vec::new();
        for (name, file) in imported.chain([(FILE_NAME, &self.file)]) {
            let mut file = file.clone();
            keep_encoding_options(&mut file.top);
            let descriptor = names.describe(
                name,
                &file,
                well_known::descriptor_type_in(&DescriptorPool::global()),
            )?;
            files.push(
                descriptor
                    .transcode_to()
                    .map_err(|error| error.to_string())?,
            );
        }

        pool.add_file_descriptor_protos(files)
            .map_err(|error| error.to_string())?;
        Ok(pool
            .get_file_by_name(FILE_NAME)
            .expect("the file was just added"))
    }
}

/// Drops the options that values do not depend on, so that an odd one cannot make a schema unusable. Defaults
/// get the spelling of descriptors.
fn keep_encoding_options(block: &mut Block) {
    for options in option_lists(block) {
        options.retain(|option| !option.is_custom && ENCODING_OPTIONS.contains(&&*option.name));
    }

    for field in &mut block.fields {
        for default in field
            .options
            .iter_mut()
            .filter(|option| option.name == "default")
        {
            match &mut default.value {
                Constant::Text(text) if field.of == "bytes" => *text = escaped(text),
                // Octal and hexadecimal integers become decimal.
                Constant::Word(word) => {
                    *word = octal(word)
                        .or(integer(word))
                        .map_or(word.clone(), |number| number.to_string())
                }
                _ => {}
            }
        }
    }

    let nested = [
        &mut block.messages,
        &mut block.enums,
        &mut block.oneofs,
        &mut block.extends,
        &mut block.services,
    ];
    let groups = block.groups.iter_mut().map(|(_, group)| group);
    for nested in nested.into_iter().flatten().chain(groups) {
        keep_encoding_options(nested);
    }
}

/// The scanner makes one character of each escaped byte.
fn escaped(text: &str) -> String {
    let bytes = text.chars().flat_map(|c| {
        u8::try_from(c).map_or_else(|_| c.to_string().into_bytes(), |byte| vec![byte])
    });
    bytes.map(|byte| format!("\\{byte:03o}")).collect()
}

impl Names<'_> {
    /// Returns the descriptor of a file. `as_type` is `FileDescriptorProto`, and its pool decides which options are
    /// known.
    fn describe(
        &self,
        name: &str,
        file: &File,
        as_type: MessageDescriptor,
    ) -> Result<DynamicMessage, String> {
        let scope = Scope {
            names: self,
            name: file.scope(),
            is_proto3: file.is_proto3(),
        };

        let mut json = scope.block(&file.top, "message_type");
        json["name"] = name.into();
        if !file.top.name.is_empty() {
            json["package"] = file.top.name.as_str().into();
        }
        if let Some(syntax) = &file.syntax {
            json["syntax"] = syntax.as_str().into();
        }
        json["dependency"] = file
            .imports
            .iter()
            .chain(&file.public_imports)
            .cloned()
            .collect();
        // These are indexes into `dependency`, where the public imports come last.
        json["public_dependency"] = (file.imports.len()..)
            .take(file.public_imports.len())
            .collect();

        // This skips unknown options, and the lists that `block` writes although a kind of descriptor lacks them.
        let form = DeserializeOptions::new().deny_unknown_fields(false);
        DynamicMessage::deserialize_with_options(as_type, &json, &form)
            .map_err(|error| format!("an option: {error}"))
    }
}

struct Scope<'a> {
    names: &'a Names<'a>,
    name: String,
    is_proto3: bool,
}

impl Scope<'_> {
    /// Describes what files, messages and services have in common. `messages` names the descriptor's list of messages.
    fn block(&self, block: &Block, messages: &str) -> Value {
        let mut json = self.named(&block.name, &block.options);
        json[messages] = block
            .messages
            .iter()
            .map(|message| self.message(message))
            .collect();
        json["enum_type"] = block
            .enums
            .iter()
            .map(|nested| self.enumeration(nested))
            .collect();
        json["service"] = block
            .services
            .iter()
            .map(|service| self.block(service, messages))
            .collect();
        json["method"] = block
            .methods
            .iter()
            .map(|method| self.method(method))
            .collect();

        for extend in &block.extends {
            for field in &extend.fields {
                push(&mut json["extension"], self.field(field))["extendee"] =
                    extend.name.as_str().into();
            }
        }
        json
    }

    fn message(&self, message: &Block) -> Value {
        let scope = Scope {
            name: format!("{}.{}", self.name, message.name),
            ..*self
        };
        let mut json = scope.block(message, "nested_type");

        for oneof in &message.oneofs {
            let index = add_oneof(&mut json, &oneof.name);
            for mut field in scope.fields(oneof, &mut json) {
                field["label"] = "LABEL_OPTIONAL".into();
                field["oneof_index"] = index.clone();
                push(&mut json["field"], field);
            }
        }

        for mut field in scope.fields(message, &mut json) {
            if self.is_proto3 && field["label"] == "LABEL_OPTIONAL" {
                field["oneof_index"] = add_oneof(
                    &mut json,
                    &format!("_{}", field["name"].as_str().unwrap_or_default()),
                );
                field["proto3_optional"] = true.into();
            }
            push(&mut json["field"], field);
        }

        add_ranges(&mut json, message, 1);
        json
    }

    /// Describes the fields of a block, and adds the types that maps and groups imply to `message`.
    fn fields(&self, block: &Block, message: &mut Value) -> Vec<Value> {
        let mut fields = Vec::new();
        for field in &block.fields {
            let Some(entry) = entry_of_map(field) else {
                fields.push(self.field(field));
                continue;
            };
            push(&mut message["nested_type"], self.message(&entry));
            fields.push(self.field(&Field {
                label: Some("repeated"),
                of: entry.name,
                ..field.clone()
            }));
        }

        for (field, group) in &block.groups {
            push(&mut message["nested_type"], self.message(group));
            let mut json = self.field(&Field {
                name: field.name.to_lowercase(),
                of: group.name.clone(),
                ..field.clone()
            });
            json["type"] = "TYPE_GROUP".into();
            fields.push(json);
        }
        fields
    }

    fn field(&self, field: &Field) -> Value {
        // These two are written as options, but a descriptor has fields for them.
        let is_attribute = |option: &Setting| {
            !option.is_custom && matches!(&*option.name, "default" | "json_name")
        };
        let (attributes, options): (Vec<_>, Vec<_>) =
            field.options.iter().cloned().partition(is_attribute);

        let mut json = self.named(&field.name, &options);
        json["number"] = field.number.into();
        if let Some(label) = field.label {
            json["label"] = format!("LABEL_{}", label.to_uppercase()).into();
        }

        if scalar_group(&field.of).is_some() {
            json["type"] = format!("TYPE_{}", field.of.to_uppercase()).into();
        } else if !field.of.is_empty() {
            let is_enum = self
                .names
                .find(&self.name, &field.of)
                .is_some_and(|(_, found)| found.is_enum);
            json["type"] = if is_enum { "TYPE_ENUM" } else { "TYPE_MESSAGE" }.into();
            json["type_name"] = field.of.as_str().into();
        }

        for Setting { name, value, .. } in attributes {
            if let Constant::Text(text) | Constant::Word(text) = value {
                json[name.replace("default", "default_value")] = text.into();
            }
        }
        json
    }

    fn enumeration(&self, block: &Block) -> Value {
        let mut json = self.named(&block.name, &block.options);
        json["value"] = block.fields.iter().map(|value| self.field(value)).collect();
        add_ranges(&mut json, block, 0);
        json
    }

    fn method(&self, method: &Method) -> Value {
        let mut json = self.named(&method.name, &method.options);
        let [request, response] = method
            .messages
            .clone()
            .map(|(is_stream, of)| (is_stream.into(), of.into()));
        (json["client_streaming"], json["input_type"]) = request;
        (json["server_streaming"], json["output_type"]) = response;
        json
    }

    fn named(&self, name: &str, options: &[Setting]) -> Value {
        let mut json = json!({"name": name});
        for Setting {
            name,
            is_custom,
            path,
            value,
        } in self.names.normalized_options(options, &self.name)
        {
            if !is_custom {
                json["options"][&name] = member(&name, &value);
            } else if name.starts_with("confluent.") && path.is_empty() {
                json["options"][format!("[{name}]")] = constant(&value);
            }
        }
        json
    }
}

fn entry_of_map(map: &Field) -> Option<Block> {
    let field = |name: &str, number, of: &String| Field {
        name: name.to_owned(),
        number,
        of: of.clone(),
        ..Field::default()
    };
    let fields = vec![
        field("key", 1, map.key.as_ref()?),
        field("value", 2, &map.of),
    ];

    let words = map
        .name
        .split('_')
        .filter_map(|word| word.split_at_checked(1));
    let name: String = words
        .map(|(first, rest)| first.to_uppercase() + rest)
        .collect();
    let options = vec![Setting::new("map_entry", Constant::Word("true".to_owned()))];
    Some(Block {
        fields,
        options,
        ..Block::named(&(name + "Entry"))
    })
}

fn add_oneof(message: &mut Value, name: &str) -> Value {
    let index = message["oneof_decl"].as_array().map_or(0, Vec::len);
    push(&mut message["oneof_decl"], json!({"name": name}));
    index.into()
}

fn add_ranges(json: &mut Value, block: &Block, past_end: i32) {
    for (list, statements) in [
        ("reserved_range", &block.reserved),
        ("extension_range", &block.extensions),
    ] {
        for range in statements.iter().flat_map(|statement| &statement.ranges) {
            match range {
                Range::Name(name) => push(&mut json["reserved_name"], name.as_str().into()),
                Range::Numbers(start, last) => {
                    let end = last.unwrap_or(*start).saturating_add(past_end);
                    push(&mut json[list], json!({"start": start, "end": end}))
                }
            };
        }
    }
}

fn member(name: &str, value: &Constant) -> Value {
    if REPEATED_OPTIONS.contains(&name) {
        value.items().iter().map(constant).collect()
    } else {
        constant(value)
    }
}

fn constant(value: &Constant) -> Value {
    match value {
        Constant::Word(word) if word == "true" || word == "false" => (word == "true").into(),
        Constant::Word(text) | Constant::Text(text) => text.as_str().into(),
        Constant::List(items) => items.iter().map(constant).collect(),
        Constant::Message(members) => members
            .iter()
            .map(|(name, value)| (name, member(name, value)))
            .collect(),
    }
}

/// Appends to a list that may not exist yet, and returns the item in its place.
fn push(list: &mut Value, item: Value) -> &mut Value {
    let index = list.as_array().map_or(0, Vec::len);
    match list {
        Value::Array(items) => items.push(item),
        _ => *list = vec![item].into(),
    }
    &mut list[index]
}
