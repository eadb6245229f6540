//! From a Connect schema to the text of a `.proto` file. Names and numbers are Confluent's; the registry's
//! printer gives the text its layout.

use klamm_connect_api::data::{DECIMAL, Schema, Type};

use super::logical::LOGICAL_TYPES;
use super::{ENUM, ProtobufFormat, TAG, TYPE, WRAPPERS, is_union};
use crate::format::{SchemaDescription, within};
use crate::names::split;
use crate::values::{PRECISION, has_same_shape, inner, symbols};

/// The options of `wrappers.proto`, which is registered for data that is no struct.
const WRAPPER_OPTIONS: &str = r#"option java_package = "com.google.protobuf";
    option java_outer_classname = "WrappersProto"; option java_multiple_files = true;
    option go_package = "google.golang.org/protobuf/types/known/wrapperspb"; option cc_enable_arenas = true;
    option objc_class_prefix = "GPB"; option csharp_namespace = "Google.Protobuf.WellKnownTypes";"#;

pub(super) fn schema(
    format: &ProtobufFormat,
    schema: &Schema,
) -> Result<SchemaDescription, String> {
    if schema.kind() != Type::Struct {
        return wrappers(schema);
    }

    let mut describer = Describer {
        format,
        imports: Vec::new(),
        unnamed: 0,
        nullable: None,
    };
    // `naming` replaces illegal characters with `scrub.invalid.names`, and refuses them otherwise.
    let full_name = format.naming.full(&describer.name_of(schema))?;
    let (package, name) = split(&full_name);
    let message = describer.message(name, schema)?;
    if let Some(field) = describer.nullable {
        tracing::warn!(
            "Protobuf cannot tell null from zero or empty in the optional fields of {full_name}, such as {field}; set \
             optional.for.nullables=true to preserve nulls"
        );
    }

    let package = if package.is_empty() {
        String::new()
    } else {
        format!("package {package};")
    };
    let imports: String = describer
        .imports
        .iter()
        .map(|file| format!("import \"{file}\";"))
        .collect();
    Ok(SchemaDescription {
        text: format!("syntax = \"proto3\"; {package} {imports} {message}"),
        name: Some(full_name),
    })
}

fn wrappers(schema: &Schema) -> Result<SchemaDescription, String> {
    let is_logical = LOGICAL_TYPES
        .iter()
        .any(|(name, ..)| schema.name() == Some(name));
    let name = if is_logical {
        None
    } else {
        scalar(schema.kind()).map(wrapper)
    };
    let name = name.ok_or(
        "Protobuf supports an array, a map, a decimal or a time only as a field of a struct",
    )?;

    let messages = WRAPPERS.map(|(name, of)| {
        format!(
            "message {} {{ {of} value = 1 [json_name = \"value\"]; }}",
            split(name).1
        )
    });
    let text = format!(
        "syntax = \"proto3\"; package google.protobuf; {WRAPPER_OPTIONS} {}",
        messages.concat()
    );
    Ok(SchemaDescription {
        text,
        name: Some(name.to_owned()),
    })
}

struct Describer<'f> {
    format: &'f ProtobufFormat,
    imports: Vec<&'static str>,
    /// The number of names that were made up.
    unnamed: usize,
    /// The first field whose null will be read as a default.
    nullable: Option<String>,
}

/// The declarations within one message.
#[derive(Default)]
struct Scope {
    /// The nested types, with their names.
    types: Vec<(String, String)>,
    /// The structs that are defined, with the names that they asked for and got.
    structs: Vec<(Schema, String, String)>,
    /// The last field number that was handed out.
    number: u32,
}

impl Describer<'_> {
    fn name_of(&mut self, schema: &Schema) -> String {
        if let Some(name) = schema.name().filter(|name| !name.is_empty()) {
            return name.to_owned();
        }
        self.unnamed += 1;
        format!("ConnectDefault{}", self.unnamed)
    }

    fn last_name(&mut self, schema: &Schema) -> Result<String, String> {
        self.format.naming.simple(split(&self.name_of(schema)).1)
    }

    fn message(&mut self, name: &str, schema: &Schema) -> Result<String, String> {
        Ok(format!("message {name} {}", self.body(schema, true)?))
    }

    /// `has_labels` is false for the entry of a map.
    fn body(&mut self, schema: &Schema, has_labels: bool) -> Result<String, String> {
        let mut scope = Scope::default();
        let mut text = String::new();
        for field in schema.fields() {
            if !is_union(&field.schema) {
                text += &self
                    .field(&mut scope, &field.name, &field.schema, has_labels)
                    .map_err(within(&field.name))?;
                continue;
            }

            text += &format!("oneof {} {{", self.last_name(&field.schema)?);
            for member in field.schema.fields() {
                text += &self
                    .field(&mut scope, &member.name, &member.schema, false)
                    .map_err(within(&member.name))?;
            }
            text.push('}');
        }

        let types: String = scope
            .types
            .into_iter()
            .map(|(_, definition)| definition)
            .collect();
        Ok(format!("{{ {text} {types} }}"))
    }

    /// Returns a field's declaration. `has_label` is false in a oneof and in a map's entry, whose fields are never
    /// marked `optional`.
    fn field(
        &mut self,
        scope: &mut Scope,
        name: &str,
        schema: &Schema,
        has_label: bool,
    ) -> Result<String, String> {
        // A schema that was read from Protobuf keeps its field numbers in the parameter `TAG`.
        let number = match schema.parameters().get(TAG) {
            Some(tag) => tag
                .parse()
                .map_err(|_| format!("the parameter {TAG} is not a number"))?,
            None => {
                scope.number += 1;
                scope.number
            }
        };

        let (label, item) = match schema.kind() {
            Type::Array => ("repeated", inner(schema.value_schema())?),
            // A map is a repeated message of a key and a value, which `type_of` defines.
            Type::Map => ("repeated", schema),
            _ if has_label && self.format.uses_optional && schema.is_optional() => {
                ("optional", schema)
            }
            _ => ("", schema),
        };

        let name = self.format.naming.simple(name)?;
        let of = self.type_of(scope, &name, item)?;
        // A bare scalar has no presence, so its null will be read as zero or empty.
        if has_label
            && label.is_empty()
            && schema.is_optional()
            && scalar(schema.kind()) == Some(&of)
        {
            self.nullable.get_or_insert_with(|| name.clone());
        }

        Ok(format!(
            "{label} {of} {name} = {number} {};\n",
            options(item)
        ))
    }

    /// Returns the name of a field's type, after importing the type or defining it in `scope`.
    fn type_of(
        &mut self,
        scope: &mut Scope,
        field: &str,
        schema: &Schema,
    ) -> Result<String, String> {
        if let Some((_, message, file)) = LOGICAL_TYPES
            .iter()
            .find(|(name, ..)| schema.name() == Some(name))
        {
            return Ok(self.imported(message, file));
        }

        if let Some(name) = schema.parameters().get(ENUM) {
            let values: String = symbols(schema, ENUM)
                .map(|(symbol, number)| format!("{symbol} = {number};"))
                .collect();
            return Ok(scope.define(
                "enum",
                self.format.naming.simple(name)?,
                &format!("{{ {values} }}"),
            ));
        }

        if let Some(usual) = scalar(schema.kind()) {
            // The parameter `TYPE` keeps a type that Connect lacks, such as `sint32`.
            let own = schema.parameters().get(TYPE).map_or(usual, String::as_str);
            return if self.format.uses_wrappers && schema.is_optional() {
                Ok(self.imported(wrapper(own), "google/protobuf/wrappers.proto"))
            } else {
                self.format.naming.simple(own)
            };
        }

        let name = match schema.kind() {
            Type::Array => return Err("Protobuf does not support arrays of arrays".to_owned()),
            Type::Map => entry_name(&self.last_name(schema)?),
            _ if is_union(schema) => {
                return Err("Protobuf does not support arrays of oneofs".to_owned());
            }
            _ => self.last_name(schema).map(|name| {
                // A nested type must not have the name of a field of the same message.
                if name == field {
                    name + "Message"
                } else {
                    name
                }
            })?,
        };
        if schema.kind() == Type::Map {
            return Ok(scope.define("message", name, &self.entry(schema)?));
        }

        // Describing a struct again would give new names to the unnamed types within it.
        let earlier = scope
            .structs
            .iter()
            .find(|(known, asked, _)| *asked == name && has_same_shape(known, schema));
        if let Some((.., defined)) = earlier {
            return Ok(defined.clone());
        }

        let defined = scope.define("message", name.clone(), &self.body(schema, true)?);
        scope.structs.push((schema.clone(), name, defined.clone()));
        Ok(defined)
    }

    fn entry(&mut self, map: &Schema) -> Result<String, String> {
        let part =
            |schema, number| inner(schema).map(|schema| schema.clone().parameter(TAG, number));
        let pair = Schema::structure().field("key", part(map.key_schema(), "1")?);
        self.body(&pair.field("value", part(map.value_schema(), "2")?), false)
    }

    fn imported(&mut self, message: &str, file: &'static str) -> String {
        if !self.imports.contains(&file) {
            self.imports.push(file);
        }
        message.to_owned()
    }
}

impl Scope {
    /// Returns the name of a nested type. Only the last part of a name counts, so different types may clash.
    fn define(&mut self, keyword: &str, mut name: String, body: &str) -> String {
        loop {
            let definition = format!("{keyword} {name} {body}");
            match self.types.iter().find(|(known, _)| *known == name) {
                Some((_, earlier)) if *earlier == definition => return name,
                Some(_) => name.insert(0, '_'),
                None => self.types.push((name.clone(), definition)),
            }
        }
    }
}

fn scalar(kind: Type) -> Option<&'static str> {
    Some(match kind {
        Type::Int8 | Type::Int16 | Type::Int32 => "int32",
        Type::Int64 | Type::String | Type::Bytes => kind.name(),
        Type::Float32 => "float",
        Type::Float64 => "double",
        Type::Boolean => "bool",
        Type::Array | Type::Map | Type::Struct => return None,
    })
}

fn wrapper(scalar: &str) -> &'static str {
    let plain = scalar
        .replace("sfixed", "int")
        .replace("sint", "int")
        .replace("fixed", "uint");
    WRAPPERS
        .iter()
        .find(|(_, of)| *of == plain)
        .map_or("google.protobuf.Int64Value", |(name, _)| name)
}

fn entry_name(map: &str) -> String {
    let capitalized = |word: &str| {
        word.split_at_checked(1)
            .map(|(first, rest)| first.to_uppercase() + &rest.to_lowercase())
    };
    let stem = if map.contains('_') {
        map.split('_').filter_map(capitalized).collect()
    } else {
        map.to_owned()
    };
    stem + "Entry"
}

/// Returns the option that keeps a decimal's digits, or the size of a small integer.
fn options(schema: &Schema) -> String {
    let parameters: Vec<_> = match (schema.name(), schema.kind()) {
        (Some(DECIMAL), _) => [("precision", PRECISION), ("scale", "scale")]
            .iter()
            .filter_map(|(key, name)| {
                Some(format!(
                    "{{value: {:?}, key: {key:?}}}",
                    schema.parameters().get(*name)?
                ))
            })
            .collect(),
        (_, kind @ (Type::Int8 | Type::Int16)) => {
            vec![format!(
                "{{key: \"connect.type\", value: {:?}}}",
                kind.name()
            )]
        }
        _ => return String::new(),
    };

    format!(
        "[(confluent.field_meta) = {{params: [{}]}}]",
        parameters.join(", ")
    )
}
