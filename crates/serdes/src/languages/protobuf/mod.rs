//! Protobuf schemas as a syntax tree.
//!
//! The registry takes any file that parses and whose types resolve, also one that `protoc` would refuse.
//! Values are encoded and decoded by `prost-reflect`, which checks the rest.

mod compatibility;
mod cost;
mod decode;
mod from_descriptor;
mod groups;
mod names;
mod normalize;
mod parameters;
mod parse;
mod print;
mod required;
mod scanner;
mod show;
mod to_descriptor;
mod versions;
mod well_known;

use std::collections::HashSet;
use std::sync::Arc;

pub(crate) use self::compatibility::compare;
pub use self::decode::decode_message;
pub(crate) use self::required::check_required;
pub(crate) use self::show::to_json;
pub(crate) use self::versions::{counterpart, difference};
use crate::languages::Import;

/// The highest field number, written `max` in ranges.
const NUMBER_MAX: i32 = (1 << 29) - 1;

/// The scalar types, grouped by their encoding. A field may change its type within a group; enums belong to
/// the first.
const SCALARS: [&[&str]; 7] = [
    &["int32", "int64", "uint32", "uint64", "bool"],
    &["sint32", "sint64"],
    &["fixed32", "sfixed32"],
    &["fixed64", "sfixed64"],
    &["float"],
    &["double"],
    &["string", "bytes"],
];

/// A file with all that it imports.
pub struct Protobuf {
    file: File,
    /// The references, and the well-known files that anything here imports, by name.
    imported: Vec<(String, Arc<File>)>,
}

#[derive(Clone, Default)]
struct File {
    syntax: Option<String>,
    imports: Vec<String>,
    public_imports: Vec<String>,
    /// The declarations, named by the package.
    top: Block,
}

/// Anything in braces: a message, enum, oneof, group, extend or service. Each uses the lists that its grammar
/// allows.
#[derive(Clone, Default)]
struct Block {
    name: String,
    reserved: Vec<Ranges>,
    options: Vec<Setting>,
    /// For an enum its values, which have no type.
    fields: Vec<Field>,
    oneofs: Vec<Block>,
    groups: Vec<(Field, Block)>,
    extensions: Vec<Ranges>,
    extends: Vec<Block>,
    messages: Vec<Block>,
    enums: Vec<Block>,
    services: Vec<Block>,
    methods: Vec<Method>,
}

#[derive(Clone, Default)]
struct Field {
    label: Option<&'static str>,
    /// The key type of a map.
    key: Option<String>,
    of: String,
    name: String,
    number: i32,
    options: Vec<Setting>,
}

/// One `reserved` or `extensions` statement.
#[derive(Clone)]
struct Ranges {
    ranges: Vec<Range>,
    options: Vec<Setting>,
}

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
enum Range {
    /// The first number, and the last if `to` names one.
    Numbers(i32, Option<i32>),
    Name(String),
}

#[derive(Clone)]
struct Method {
    name: String,
    /// Request and response: whether it is a stream, and its type.
    messages: [(bool, String); 2],
    options: Vec<Setting>,
}

/// An option: `name = value`, or `(name).path = value` for a custom one.
#[derive(Clone)]
struct Setting {
    name: String,
    is_custom: bool,
    /// Empty, or with a dot before each part.
    path: String,
    value: Constant,
}

#[derive(Clone, PartialEq)]
enum Constant {
    Text(String),
    /// A number, boolean or enum value, as written.
    Word(String),
    List(Vec<Constant>),
    Message(Vec<(String, Constant)>),
}

impl Protobuf {
    pub(crate) fn parse(text: &str, imports: &[Import]) -> Result<Self, String> {
        let file = File::read(text)?;
        let mut imported = Vec::new();
        for Import { name, text } in imports {
            let file = File::read(text).map_err(|error| format!("reference {name}: {error}"))?;
            well_known::add_imports(&file, &mut imported);
            imported.retain(|(known, _)| known != name);
            imported.push((name.clone(), Arc::new(file)));
        }
        well_known::add_imports(&file, &mut imported);

        let schema = Self { file, imported };
        if schema.is_too_costly() {
            return Err(cost::REFUSAL.to_owned());
        }
        Ok(schema)
    }

    /// Fails if a type is not defined, or is defined twice.
    pub(crate) fn validate(&self) -> Result<(), String> {
        self.file.top.check_names()?;
        self.normalized().map(drop)
    }

    pub(crate) fn text(&self) -> String {
        self.file.to_string()
    }

    pub(crate) fn top_level_fields(&self) -> Vec<&str> {
        self.file
            .top
            .messages
            .iter()
            .flat_map(|message| &message.fields)
            .map(|field| field.name.as_str())
            .collect()
    }
}

impl File {
    /// Clients send either the source, or a file descriptor in base64.
    fn read(text: &str) -> Result<Self, String> {
        parse::file(text).or_else(|error| {
            let described = from_descriptor::decode(text).ok_or(error)?;
            // A name in a descriptor can hold whole declarations. The registry keeps the printed text, so the
            // checks have to see what that text says.
            Ok(parse::file(&described.to_string()).unwrap_or(described))
        })
    }

    fn is_proto3(&self) -> bool {
        self.syntax.as_deref() == Some("proto3")
    }
}

impl Block {
    fn named(name: &str) -> Self {
        Self {
            name: name.to_owned(),
            ..Self::default()
        }
    }

    fn check_names(&self) -> Result<(), String> {
        let mut seen = HashSet::new();
        for nested in self.messages.iter().chain(&self.enums) {
            if !seen.insert(&nested.name) {
                return Err(format!("the type {} is defined twice", nested.name));
            }
        }
        self.messages.iter().try_for_each(Self::check_names)
    }

    /// Returns the types of key and value, if this is the message that `protoc` makes for a map.
    fn map_entry(&self) -> Option<(&str, &str)> {
        let is_set = |option: &Setting| {
            option.name == "map_entry"
                && matches!(&option.value, Constant::Word(word) if word == "true")
        };
        let of = |number| {
            Some(
                self.fields
                    .iter()
                    .find(|field| field.number == number)?
                    .of
                    .as_str(),
            )
        };
        if self.options.iter().any(is_set) {
            of(1).zip(of(2))
        } else {
            None
        }
    }
}

impl Setting {
    fn new(name: &str, value: Constant) -> Self {
        Self {
            name: name.to_owned(),
            is_custom: false,
            path: String::new(),
            value,
        }
    }
}

impl Constant {
    fn into_items(self) -> Vec<Self> {
        match self {
            Self::List(items) => items,
            single => vec![single],
        }
    }

    fn items(&self) -> &[Self] {
        match self {
            Self::List(items) => items,
            single => std::slice::from_ref(single),
        }
    }
}

fn scalar_group(name: &str) -> Option<usize> {
    SCALARS.iter().position(|group| group.contains(&name))
}

#[cfg(test)]
mod tests {
    use base64::prelude::{BASE64_STANDARD, Engine};

    use super::*;

    #[test]
    fn declarations_within_a_name_of_a_descriptor_are_validated() {
        // A file with one message, which has nothing but this name.
        let name = "A { optional Undefined a = 1; } message B";
        let length = name.len() as u8;
        let descriptor = [&[0x22, length + 2, 0x0a, length], name.as_bytes()].concat();

        let schema = Protobuf::parse(&BASE64_STANDARD.encode(descriptor), &[]).unwrap();
        let error = schema.validate().unwrap_err();
        assert!(error.contains("Undefined is not defined"), "{error}");
    }

    #[test]
    fn a_descriptor_of_an_unknown_syntax_is_refused() {
        // A file with nothing but its syntax, which is field 12.
        let parse = |descriptor: &[u8]| Protobuf::parse(&BASE64_STANDARD.encode(descriptor), &[]);
        assert!(parse(b"\x62\x06proto3").is_ok());
        assert!(parse(b"\x62\x06proto4").is_err());
    }

    #[test]
    fn a_record_whose_group_tags_do_not_match_is_refused() {
        let text = "syntax = 'proto3'; message A { A inner = 1; int32 number = 2; }";
        let file = Protobuf::parse(text, &[]).unwrap().link().unwrap();
        let of = file.messages().next().unwrap();
        let decode = |bytes: &[u8]| decode_message(of.clone(), bytes, 1 << 20);

        // 0x0b starts a group in field 1, and 0x0c ends it.
        assert_eq!(
            decode(b"\x0b\x10\x07\x0c").unwrap(),
            decode(b"\x0a\x02\x10\x07").unwrap()
        );
        assert!(decode(b"test").is_err(), "only an end");
        assert!(decode(b"\x10\x07\x0cmore").is_err(), "an end after a field");
        assert!(decode(b"\x0a\x01\x0c").is_err(), "a nested end");
        assert!(decode(b"\x0b\x10\x07\x14").is_err(), "another field's end");
        assert!(decode(b"\x0b\x10\x07").is_err(), "no end");
    }

    #[test]
    fn a_space_in_the_name_of_an_option_changes_nothing() {
        let normalized = |text| Protobuf::parse(text, &[])?.normalized();
        assert_eq!(
            normalized("option a .c = 1; option a.b = 2;").unwrap(),
            normalized("option a.c = 1; option a.b = 2;").unwrap()
        );
        assert!(normalized("option a .(b) = 1;").is_err());
    }
}
