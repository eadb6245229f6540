//! Messages as JSON, by the schema from which the protocol's types are generated.

use klamm_protocol::{ErrorCode, Reader, Records, Uuid, Writer};
use serde_json::{Map, Value, json};

use crate::golden::schema::{Field, Fixed, Kind, Message, Struct, Type, Versions};
use crate::golden::{base64, parse, records};

/// Every request and response.
pub(crate) struct Layouts(Vec<Message>);

impl Layouts {
    pub(crate) fn load() -> Self {
        let folder = concat!(env!("CARGO_MANIFEST_DIR"), "/../protocol/schema/rpc");
        let paths = std::fs::read_dir(folder)
            .unwrap()
            .map(|entry| entry.unwrap().path());
        let texts = paths.map(|path| std::fs::read_to_string(path).unwrap());
        Self(
            texts
                .flat_map(|text| parse::messages(&text).unwrap())
                .collect(),
        )
    }

    pub(crate) fn request(&self, api: &str) -> Layout<'_> {
        self.find(Kind::Request, &format!("{api}Request"))
    }

    pub(crate) fn response(&self, api: &str) -> Layout<'_> {
        self.find(Kind::Response, &format!("{api}Response"))
    }

    fn find(&self, kind: Kind, name: &str) -> Layout<'_> {
        let found = self
            .0
            .iter()
            .find(|message| message.kind == kind && message.name == name);
        Layout(found.unwrap_or_else(|| panic!("no message {name}")))
    }
}

/// One message.
#[derive(Clone, Copy)]
pub(crate) struct Layout<'a>(pub(crate) &'a Message);

impl Layout<'_> {
    pub(crate) fn api_key(self) -> i16 {
        self.0.number()
    }

    pub(crate) fn encode(self, writer: &mut Writer, version: i16, body: &Value) {
        assert!(
            contains(self.0.versions, version),
            "{} has no version {version}",
            self.0.name
        );
        self.encode_struct(writer, version, &self.0.structs[0], body);
    }

    /// Reads the whole message, with every field.
    pub(crate) fn decode(self, reader: &mut Reader<'_>, version: i16) -> Value {
        let body = self.decode_struct(reader, version, &self.0.structs[0]);
        reader.finish().unwrap();
        body
    }

    /// The body with every field that was left out.
    pub(crate) fn complete(self, body: &Value) -> Value {
        self.complete_struct(&self.0.structs[0], body)
    }

    fn encode_struct(self, writer: &mut Writer, version: i16, structure: &Struct, value: &Value) {
        let value = self.complete_struct(structure, value);
        let present = |field: &&Field| contains(field.versions, version);
        for field in structure
            .fields
            .iter()
            .filter(|field| field.tag.is_none())
            .filter(present)
        {
            self.encode_field(writer, version, field, &value[&field.name]);
        }
        if !contains(self.0.flexible, version) {
            return;
        }
        let is_set =
            |field: &&Field| value[&field.name] != self.complete_value(&field.ty, &default(field));
        let tagged = structure
            .fields
            .iter()
            .filter(|field| field.tag.is_some())
            .filter(present);
        let mut tagged: Vec<_> = tagged.filter(is_set).collect();
        tagged.sort_by_key(|field| field.tag);
        writer.unsigned_varint(tagged.len() as u32);
        for field in tagged {
            let start = writer.begin_tagged_field(field.tag.unwrap());
            self.encode_field(writer, version, field, &value[&field.name]);
            writer.end_tagged_field(start);
        }
    }

    fn encode_field(self, writer: &mut Writer, version: i16, field: &Field, value: &Value) {
        if let (Type::Struct(_), true) = (&field.ty, contains(field.nullable, version)) {
            let is_there = !value.is_null();
            if field.tag.is_some() {
                writer.tagged_presence(is_there)
            } else {
                writer.presence(is_there)
            }
            if !is_there {
                return;
            }
        }
        let flexible = field.flexible.unwrap_or(self.0.flexible);
        self.encode_value(
            writer,
            version,
            contains(flexible, version),
            &field.ty,
            value,
        );
    }

    fn encode_value(
        self,
        writer: &mut Writer,
        version: i16,
        flexible: bool,
        ty: &Type,
        value: &Value,
    ) {
        match ty {
            Type::Fixed(fixed) => encode_fixed(writer, *fixed, value),
            Type::String => writer.nullable_string(flexible, value.as_str()).unwrap(),
            Type::Bytes => {
                let bytes = value.as_str().map(base64::decode);
                writer.nullable_bytes(flexible, bytes.as_deref()).unwrap();
            }
            Type::Records => {
                let bytes =
                    (!value.is_null()).then(|| Records::Bytes(records::encode(value).into()));
                writer.nullable_records(flexible, bytes.as_ref()).unwrap();
            }
            Type::Struct(name) => {
                self.encode_struct(writer, version, self.0.structure(name), value)
            }
            Type::Array(element) => {
                let items = value.as_array().map(Vec::as_slice);
                let item = |writer: &mut Writer, item: &Value| {
                    self.encode_value(writer, version, flexible, element, item);
                    Ok(())
                };
                writer.nullable_array(flexible, items, item).unwrap();
            }
        }
    }

    fn decode_struct(self, reader: &mut Reader<'_>, version: i16, structure: &Struct) -> Value {
        let mut value = Map::new();
        for field in structure.fields.iter().filter(|field| field.tag.is_none()) {
            if contains(field.versions, version) {
                value.insert(
                    field.name.clone(),
                    self.decode_field(reader, version, field),
                );
            }
        }
        if contains(self.0.flexible, version) {
            for _ in 0..reader.tagged_field_count().unwrap() {
                let (tag, size) = reader.tagged_field().unwrap();
                match structure.fields.iter().find(|field| field.tag == Some(tag)) {
                    Some(field) => {
                        value.insert(
                            field.name.clone(),
                            self.decode_field(reader, version, field),
                        );
                    }
                    None => reader.skip(size).unwrap(),
                }
            }
        }
        self.complete_struct(structure, &Value::Object(value))
    }

    fn decode_field(self, reader: &mut Reader<'_>, version: i16, field: &Field) -> Value {
        if let (Type::Struct(_), true) = (&field.ty, contains(field.nullable, version)) {
            let is_tagged = field.tag.is_some();
            let is_there = if is_tagged {
                reader.tagged_presence()
            } else {
                reader.presence()
            };
            if !is_there.unwrap() {
                return Value::Null;
            }
        }
        let flexible = field.flexible.unwrap_or(self.0.flexible);
        self.decode_value(reader, version, contains(flexible, version), &field.ty)
    }

    fn decode_value(
        self,
        reader: &mut Reader<'_>,
        version: i16,
        flexible: bool,
        ty: &Type,
    ) -> Value {
        match ty {
            Type::Fixed(fixed) => decode_fixed(reader, *fixed),
            Type::String => json!(reader.nullable_string(flexible).unwrap()),
            Type::Bytes => {
                json!(
                    reader
                        .nullable_bytes(flexible)
                        .unwrap()
                        .map(|bytes| base64::encode(&bytes))
                )
            }
            Type::Records => {
                let found = reader.nullable_records(flexible).unwrap();
                found.map_or(Value::Null, |found| {
                    records::decode(found.as_bytes().unwrap_or_default())
                })
            }
            Type::Struct(name) => self.decode_struct(reader, version, self.0.structure(name)),
            Type::Array(element) => {
                let item = |reader: &mut Reader<'_>| {
                    Ok(self.decode_value(reader, version, flexible, element))
                };
                json!(reader.nullable_array(flexible, item).unwrap())
            }
        }
    }

    fn complete_struct(self, structure: &Struct, value: &Value) -> Value {
        let given = value
            .as_object()
            .unwrap_or_else(|| panic!("{}: {value}", structure.name));
        for name in given.keys() {
            let is_known = structure.fields.iter().any(|field| field.name == *name);
            assert!(is_known, "{} has no field {name}", structure.name);
        }
        let fields = structure.fields.iter().map(|field| {
            let value = given
                .get(&field.name)
                .cloned()
                .unwrap_or_else(|| default(field));
            (field.name.clone(), self.complete_value(&field.ty, &value))
        });
        Value::Object(fields.collect())
    }

    fn complete_value(self, ty: &Type, value: &Value) -> Value {
        match (ty, value) {
            (Type::Struct(name), Value::Object(_)) => {
                self.complete_struct(self.0.structure(name), value)
            }
            (Type::Array(element), Value::Array(items)) => items
                .iter()
                .map(|item| self.complete_value(element, item))
                .collect(),
            _ => value.clone(),
        }
    }
}

fn contains(versions: Versions, version: i16) -> bool {
    (versions.min..=versions.max).contains(&version)
}

/// What the field holds where it is absent.
fn default(field: &Field) -> Value {
    if field.defaults_to_null() {
        return Value::Null;
    }
    match (&field.ty, field.default.as_deref()) {
        (Type::String, text) => json!(text.unwrap_or_default().trim_matches('"')),
        (Type::Bytes, _) => json!(""),
        (Type::Array(_), _) => json!([]),
        (Type::Struct(_), _) => json!({}),
        (Type::Fixed(Fixed::Bool), text) => json!(text == Some("true")),
        (Type::Fixed(Fixed::Uuid), _) => json!(Uuid::ZERO.to_string()),
        (_, Some(number)) => serde_json::from_str(number).unwrap(),
        (Type::Fixed(Fixed::Float64), None) => json!(0.0),
        (_, None) => json!(0),
    }
}

fn encode_fixed(writer: &mut Writer, fixed: Fixed, value: &Value) {
    let number = || {
        value
            .as_i64()
            .unwrap_or_else(|| panic!("{value} is no number"))
    };
    match fixed {
        Fixed::Bool => writer.bool(value.as_bool().unwrap()),
        Fixed::Int8 => writer.i8(number() as i8),
        Fixed::Int16 | Fixed::ErrorCode => writer.i16(number() as i16),
        Fixed::Int32 => writer.i32(number() as i32),
        Fixed::Int64 => writer.i64(number()),
        Fixed::Uint16 => writer.u16(number() as u16),
        Fixed::Uint32 => writer.u32(number() as u32),
        Fixed::Float64 => writer.f64(value.as_f64().unwrap()),
        Fixed::Uuid => writer.uuid(value.as_str().unwrap().parse().unwrap()),
    }
}

fn decode_fixed(reader: &mut Reader<'_>, fixed: Fixed) -> Value {
    match fixed {
        Fixed::Bool => json!(reader.bool().unwrap()),
        Fixed::Int8 => json!(reader.i8().unwrap()),
        Fixed::Int16 => json!(reader.i16().unwrap()),
        Fixed::ErrorCode => {
            let ErrorCode(number) = reader.error_code().unwrap();
            json!(number)
        }
        Fixed::Int32 => json!(reader.i32().unwrap()),
        Fixed::Int64 => json!(reader.i64().unwrap()),
        Fixed::Uint16 => json!(reader.u16().unwrap()),
        Fixed::Uint32 => json!(reader.u32().unwrap()),
        Fixed::Float64 => json!(reader.f64().unwrap()),
        Fixed::Uuid => json!(reader.uuid().unwrap().to_string()),
    }
}
