//! From a Protobuf message to a Connect schema. As in Confluent's converter, oneofs come before the
//! other fields.

use std::collections::HashMap;

use klamm_connect_api::data::{DATE, DECIMAL, Schema, TIME, Type};
use prost_reflect::{
    EnumDescriptor, FieldDescriptor, Kind, MessageDescriptor, OneofDescriptor, Syntax,
};

use super::{ENUM, LinkedFile, ProtobufFormat, TAG, TYPE, UNION, logical, wrapped};
use crate::format::within;
use crate::limits::Budget;
use crate::values::PRECISION;

/// A message with its meaning in Connect.
pub(super) struct InterpretedMessage {
    pub(super) message: MessageDescriptor,
    pub(super) schema: Schema,
    /// For each message by its full name, the origins of its struct's fields.
    pub(super) members: HashMap<String, Vec<Member>>,
    /// The messages that contain themselves. Inside them, an empty struct stands in their place.
    pub(super) recursive: HashMap<String, Schema>,
}

pub(super) enum Member {
    /// A field, and whether it is null when it is absent.
    Field(FieldDescriptor, bool),
    Oneof(OneofDescriptor),
}

impl InterpretedMessage {
    pub(super) fn new(
        format: &ProtobufFormat,
        file: &LinkedFile,
        message: MessageDescriptor,
    ) -> Result<Self, String> {
        let mut interpreter = Interpreter {
            format,
            file,
            open: Vec::new(),
            members: HashMap::new(),
            recursive: HashMap::new(),
            budget: Budget::for_schema(),
        };

        let mut schema = match wrapped(&message) {
            Some(field) if format.unwraps => unwrapped(&field),
            _ => interpreter.message(&message)?,
        };
        if let Some(version) = file.version {
            schema = schema.version(version);
        }

        Ok(Self {
            message,
            schema,
            members: interpreter.members,
            recursive: interpreter.recursive,
        })
    }
}

struct Interpreter<'a> {
    format: &'a ProtobufFormat,
    file: &'a LinkedFile,
    /// The messages whose fields are being interpreted.
    open: Vec<MessageDescriptor>,
    members: HashMap<String, Vec<Member>>,
    recursive: HashMap<String, Schema>,
    budget: Budget,
}

impl Interpreter<'_> {
    fn name<'n>(&self, full: &'n str, last: &'n str) -> &'n str {
        if self.format.is_enhanced { full } else { last }
    }

    fn message(&mut self, message: &MessageDescriptor) -> Result<Schema, String> {
        let full_name = message.full_name().to_owned();
        if self.open.contains(message) {
            self.recursive
                .entry(full_name)
                .or_insert_with(Schema::structure);
            return Ok(Schema::structure());
        }

        self.open.push(message.clone());
        let mut schema = Schema::structure().named(self.name(&full_name, message.name()));
        // The name of a oneof's field is made up and may clash with another, so `try_field` can fail.
        let members = self.members(message);
        for member in &members {
            let (name, of) = match member {
                Member::Field(field, _) => (
                    field.name().to_owned(),
                    self.field(field).map_err(within(field.name()))?,
                ),
                Member::Oneof(oneof) => self.oneof(oneof)?,
            };
            schema = schema
                .try_field(&name, of)
                .map_err(|error| error.to_string())?;
        }
        self.open.pop();

        // If the message has met itself, the whole schema now replaces the empty one in `recursive`.
        self.recursive
            .entry(full_name.clone())
            .and_modify(|whole| *whole = schema.clone());
        self.members.insert(full_name, members);
        Ok(schema)
    }

    fn members(&self, message: &MessageDescriptor) -> Vec<Member> {
        let mut members = Vec::new();
        for oneof in message.oneofs().filter(|oneof| !oneof.is_synthetic()) {
            if self.format.flattens_unions {
                members.extend(oneof.fields().map(|field| Member::Field(field, true)))
            } else {
                members.push(Member::Oneof(oneof))
            }
        }

        let declared = message
            .descriptor_proto()
            .field
            .iter()
            .filter_map(|proto| message.get_field(proto.number() as u32));
        members.extend(declared.filter(|field| !is_in_oneof(field)).map(|field| {
            let is_proto2 = field.parent_file().syntax() == Syntax::Proto2;
            let is_marked =
                is_marked_optional(&field) && (self.format.uses_proto2_optional || !is_proto2);
            let is_message = field.kind().as_message().is_some() && !is_repeated(&field);
            Member::Field(
                field,
                (is_marked || is_message) && !self.format.fills_absent,
            )
        }));
        members
    }

    fn oneof(&mut self, oneof: &OneofDescriptor) -> Result<(String, Schema), String> {
        let mut schema = Schema::structure().named(format!(
            "{UNION}{}",
            self.name(oneof.full_name(), oneof.name())
        ));
        for field in oneof.fields() {
            schema = schema.field(
                field.name(),
                self.field(&field).map_err(within(field.name()))?,
            );
        }

        let index = if self.format.numbers_unions {
            oneof.path().last()
        } else {
            None
        };
        Ok((
            index.map_or(oneof.name().to_owned(), |index| {
                format!("{}_{index}", oneof.name())
            }),
            schema.optional(),
        ))
    }

    fn field(&mut self, field: &FieldDescriptor) -> Result<Schema, String> {
        self.budget.enter()?;
        self.budget.spend(field.name().len() / 64)?;
        let mut schema = match field.kind() {
            Kind::Message(message) => self.nested(field, &message)?.optional(),
            Kind::Enum(symbols) => self.enumeration(&symbols)?.optional(),
            Kind::Int32 | Kind::Sint32 | Kind::Sfixed32 => {
                match self.parameter(field, "connect.type") {
                    Some("int8") => Schema::int8(),
                    Some("int16") => Schema::int16(),
                    _ => scalar(&field.kind()),
                }
            }
            kind => scalar(&kind),
        };

        if is_repeated(field) && schema.kind() != Type::Map {
            schema = Schema::array(schema.optional()).optional();
        }
        let says_null = self.format.uses_optional || self.format.uses_wrappers;
        if !says_null || is_in_oneof(field) || is_marked_optional(field) {
            schema = schema.optional();
        }

        self.budget.leave();
        Ok(schema.parameter(TAG, field.number().to_string()))
    }

    /// Returns the schema of a field whose type is a message: a logical type, the value of a wrapper such as
    /// `Int32Value`, a map, or else a struct.
    fn nested(
        &mut self,
        field: &FieldDescriptor,
        message: &MessageDescriptor,
    ) -> Result<Schema, String> {
        if let Some(name) = logical::name_of(message.full_name()) {
            return Ok(self.logical(name, field));
        }
        if let Some(inner) = wrapped(message)
            && (self.format.uses_wrappers || self.format.unwraps)
        {
            return Ok(unwrapped(&inner));
        }

        // A map is recognised by its form: a repeated `...Entry` with just a key and a value. The converter
        // declares its own maps in that way, without the keyword `map`.
        let is_pair = message
            .fields()
            .map(|part| (part.name().to_owned(), is_repeated(&part)))
            .eq(PAIR.map(|name| (name.to_owned(), false)));
        let stem = self
            .name(message.full_name(), message.name())
            .strip_suffix("Entry");
        match (
            stem,
            message.get_field_by_name(PAIR[0]),
            message.get_field_by_name(PAIR[1]),
        ) {
            (Some(stem), Some(key), Some(value)) if is_pair && is_repeated(field) => {
                Ok(Schema::map(self.field(&key)?, self.field(&value)?).named(map_name(stem)))
            }
            _ => self.message(message),
        }
    }

    fn logical(&self, name: &str, field: &FieldDescriptor) -> Schema {
        let number = |key| {
            self.parameter(field, key)
                .and_then(|text| text.parse::<i32>().ok())
        };
        match (
            name,
            Schema::decimal(number("scale").unwrap_or(0)),
            number("precision"),
        ) {
            (DECIMAL, decimal, Some(precision)) => {
                decimal.parameter(PRECISION, precision.to_string())
            }
            (DECIMAL, decimal, None) => decimal,
            (DATE, ..) => Schema::date(),
            (TIME, ..) if self.format.has_fine_times => {
                Schema::int64().named(logical::FINE_TIME).version(1)
            }
            _ if self.format.has_fine_times => {
                Schema::string().named(logical::FINE_TIMESTAMP).version(1)
            }
            (TIME, ..) => Schema::time(),
            _ => Schema::timestamp(),
        }
    }

    fn enumeration(&mut self, symbols: &EnumDescriptor) -> Result<Schema, String> {
        let declared = &symbols.enum_descriptor_proto().value;
        self.budget.spend(declared.len() / 8)?;

        let schema = if self.format.has_int_enums {
            Schema::int32()
        } else {
            Schema::string()
        };
        let schema = schema
            .named(self.name(symbols.full_name(), symbols.name()))
            .parameter(ENUM, symbols.name());
        Ok(declared.iter().fold(schema, |schema, symbol| {
            schema.parameter(
                format!("{ENUM}.{}", symbol.name()),
                symbol.number().to_string(),
            )
        }))
    }

    fn parameter(&self, field: &FieldDescriptor, key: &str) -> Option<&str> {
        self.file
            .parameters
            .get(&(field.full_name().to_owned(), key.to_owned()))
            .map(String::as_str)
    }
}

/// The fields of a map's entry.
const PAIR: [&str; 2] = ["key", "value"];

fn scalar(kind: &Kind) -> Schema {
    match kind {
        Kind::Int32 => Schema::int32(),
        Kind::Sint32 => Schema::int32().parameter(TYPE, "sint32"),
        Kind::Sfixed32 => Schema::int32().parameter(TYPE, "sfixed32"),
        Kind::Int64 => Schema::int64(),
        Kind::Uint32 => Schema::int64().parameter(TYPE, "uint32"),
        Kind::Fixed32 => Schema::int64().parameter(TYPE, "fixed32"),
        Kind::Uint64 => Schema::int64().parameter(TYPE, "uint64"),
        Kind::Sint64 => Schema::int64().parameter(TYPE, "sint64"),
        Kind::Fixed64 => Schema::int64().parameter(TYPE, "fixed64"),
        Kind::Sfixed64 => Schema::int64().parameter(TYPE, "sfixed64"),
        Kind::Float => Schema::float32(),
        Kind::Double => Schema::float64(),
        Kind::Bool => Schema::boolean(),
        Kind::String | Kind::Enum(_) => Schema::string(),
        Kind::Bytes | Kind::Message(_) => Schema::bytes(),
    }
}

fn unwrapped(field: &FieldDescriptor) -> Schema {
    Schema::new(scalar(&field.kind()).kind())
}

fn is_repeated(field: &FieldDescriptor) -> bool {
    field.is_list() || field.is_map()
}

fn is_in_oneof(field: &FieldDescriptor) -> bool {
    field
        .containing_oneof()
        .is_some_and(|oneof| !oneof.is_synthetic())
}

/// Whether the file has the word `optional` before the field.
fn is_marked_optional(field: &FieldDescriptor) -> bool {
    let is_proto2 =
        field.parent_file().syntax() == Syntax::Proto2 && !field.parent_message().is_map_entry();
    field.field_descriptor_proto().proto3_optional()
        || (is_proto2 && !field.is_required() && !is_repeated(field))
}

/// Turns the last part of `shop.LineItems` into `line_items`.
fn map_name(stem: &str) -> String {
    let (scope, last) = stem.split_at(stem.rfind('.').map_or(0, |dot| dot + 1));
    let mut name = scope.to_owned();
    for (index, c) in last.char_indices() {
        if index > 0 && c.is_ascii_uppercase() {
            name.push('_');
        }
        name.push(c.to_ascii_lowercase());
    }
    name
}
