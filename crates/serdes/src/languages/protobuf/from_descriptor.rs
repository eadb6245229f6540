//! From a file descriptor, which the clients for Python and .NET register, to a syntax tree. The descriptor
//! is read in its JSON form.

use std::collections::HashSet;

use base64::prelude::{BASE64_STANDARD, Engine};
use prost_reflect::{DynamicMessage, SerializeOptions};
use serde_json::Value;

use super::{Block, Constant, Field, File, Method, Range, Ranges, Setting, well_known};

/// Options that are printed first, in this order. The others follow by their field numbers.
const FIRST_OPTIONS: [&str; 8] = [
    "java_package",
    "java_outer_classname",
    "java_multiple_files",
    "java_generate_equals_and_hash",
    "java_string_check_utf8",
    "ctype",
    "packed",
    "jstype",
];
const ENUM_OPTIONS: [&str; 7] = [
    "optimize_for",
    "ctype",
    "jstype",
    "idempotency_level",
    "retention",
    "targets",
    "verification",
];
/// Options whose members are enums, except for two texts.
const FEATURE_OPTIONS: [&str; 3] = ["features", "edition_defaults", "feature_support"];

pub(super) fn decode(base64: &str) -> Option<File> {
    let bytes = BASE64_STANDARD.decode(base64.trim()).ok()?;
    file(
        &super::decode_message(
            well_known::file_descriptor_type(),
            &bytes,
            crate::limits::PARSED_BYTES_MAX,
        )
        .ok()?,
    )
}

pub(super) fn file(descriptor: &DynamicMessage) -> Option<File> {
    let form = SerializeOptions::new().use_proto_field_name(true);
    let json = &descriptor
        .serialize_with_options(serde_json::value::Serializer, &form)
        .ok()?;
    // As in Confluent's registry, a file of an edition is kept without a syntax, which means proto2.
    let syntax = Some(text(&json["syntax"])).filter(|syntax| syntax.starts_with("proto"));
    // `prost-reflect` panics when it links a file of an unknown syntax.
    if !matches!(syntax.as_deref(), None | Some("proto2" | "proto3")) {
        return None;
    }

    let mut file = File {
        syntax,
        ..File::default()
    };
    file.top = Block {
        name: text(&json["package"]),
        ..block(json, file.is_proto3())
    };

    let public: HashSet<_> = each(json, "public_dependency")
        .filter_map(Value::as_u64)
        .collect();
    for (index, name) in (0..).zip(each(json, "dependency")) {
        if public.contains(&index) {
            file.public_imports.push(text(name));
        } else {
            file.imports.push(text(name));
        }
    }
    Some(file)
}

/// Converts the descriptor of a file, message, enum, oneof or service. The lists that its kind lacks stay empty.
fn block(json: &Value, is_proto3: bool) -> Block {
    let nested = |name| each(json, name).map(|nested| block(nested, is_proto3));
    // The ranges of an enum include their end, those of a message do not. Only an enum has `value`.
    let past_end = i32::from(json.get("value").is_none());
    let numbers = |name| each(json, name).map(|range| ranges(range, past_end));
    let names = each(json, "reserved_name").map(|name| Ranges {
        ranges: vec![Range::Name(text(name))],
        options: Vec::new(),
    });

    let mut block = Block {
        reserved: numbers("reserved_range").chain(names).collect(),
        options: options(json),
        oneofs: nested("oneof_decl").collect(),
        extensions: numbers("extension_range").collect(),
        messages: nested("message_type")
            .chain(nested("nested_type"))
            .collect(),
        enums: nested("enum_type").collect(),
        services: nested("service").collect(),
        methods: each(json, "method").map(method).collect(),
        ..Block::named(&text(&json["name"]))
    };

    for given in ["field", "value", "extension"]
        .into_iter()
        .flat_map(|name| each(json, name))
    {
        add_field(&mut block, given, field(given, is_proto3));
    }
    // The synthetic oneof of a proto3 `optional` field has stayed empty.
    block.oneofs.retain(|oneof| !oneof.fields.is_empty());
    block
}

fn add_field(block: &mut Block, json: &Value, field: Field) {
    let oneof = if json["proto3_optional"] == true {
        None
    } else {
        json["oneof_index"].as_u64()
    };
    if let Some(oneof) = oneof.and_then(|index| block.oneofs.get_mut(index as usize)) {
        oneof.fields.push(Field {
            label: None,
            ..field
        });
    } else if let Some(extended) = json["extendee"].as_str() {
        match block
            .extends
            .iter_mut()
            .find(|extend| extend.name == extended)
        {
            Some(extend) => extend.fields.push(field),
            None => block.extends.push(Block {
                fields: vec![field],
                ..Block::named(extended)
            }),
        }
    } else {
        block.fields.push(field);
    }
}

/// Converts a field or a value of an enum. `of` is the type's name, which is empty for the latter.
fn field(json: &Value, is_proto3: bool) -> Field {
    let of = json.get("type_name").map_or_else(
        || text(&json["type"]).replace("TYPE_", "").to_lowercase(),
        text,
    );
    let label = match json["label"].as_str() {
        Some("LABEL_REPEATED") => Some("repeated"),
        _ if of.is_empty() || (is_proto3 && json["proto3_optional"] != true) => None,
        Some("LABEL_REQUIRED") => Some("required"),
        _ => Some("optional"),
    };
    let default = if of == "string" || of == "bytes" {
        Constant::Text
    } else {
        Constant::Word
    };

    let mut options = options(json);
    if let Some(value) = json.get("default_value") {
        options.push(Setting::new("default", default(text(value))));
    }
    if let Some(name) = json.get("json_name") {
        options.push(Setting::new("json_name", constant(name)));
    }

    Field {
        label,
        // A map stays a repeated field of its entry type, so it has no key type here.
        key: None,
        of,
        name: text(&json["name"]),
        number: number(&json["number"]),
        options,
    }
}

fn ranges(json: &Value, past_end: i32) -> Ranges {
    let first = number(&json["start"]);
    let last = number(&json["end"]).saturating_sub(past_end);
    Ranges {
        ranges: vec![Range::Numbers(first, (last != first).then_some(last))],
        options: options(json),
    }
}

fn method(json: &Value) -> Method {
    let sides = [
        ("client_streaming", "input_type"),
        ("server_streaming", "output_type"),
    ];
    let messages = sides.map(|(streams, of)| (json[streams] == true, text(&json[of])));
    Method {
        name: text(&json["name"]),
        messages,
        options: options(json),
    }
}

fn options(json: &Value) -> Vec<Setting> {
    let mut options = Vec::new();
    for (name, given) in json["options"].as_object().into_iter().flatten() {
        for value in given
            .as_array()
            .map_or(std::slice::from_ref(given), Vec::as_slice)
        {
            let value = if ENUM_OPTIONS.contains(&name.as_str()) {
                Constant::Word(text(value))
            } else if FEATURE_OPTIONS.contains(&name.as_str()) {
                with_enum_members(constant(value))
            } else {
                constant(value)
            };
            options.push(Setting {
                is_custom: name.starts_with('['),
                ..Setting::new(name.trim_matches(['[', ']']), value)
            });
        }
    }

    options.sort_by_key(|option| {
        FIRST_OPTIONS
            .iter()
            .position(|first| *first == option.name)
            .unwrap_or(usize::MAX)
    });
    options
}

fn with_enum_members(mut option: Constant) -> Constant {
    if let Constant::Message(members) = &mut option {
        for (name, member) in members {
            if let Constant::Text(word) = &*member
                && !matches!(&**name, "value" | "deprecation_warning")
            {
                *member = Constant::Word(word.clone());
            }
        }
    }
    option
}

fn constant(json: &Value) -> Constant {
    match json {
        Value::String(text) => Constant::Text(text.clone()),
        Value::Array(items) => Constant::List(items.iter().map(constant).collect()),
        Value::Object(members) => {
            let mut members: Vec<_> = members
                .iter()
                .map(|(name, value)| (name.clone(), constant(value)))
                .collect();
            // Confluent prints these two parameters of a decimal with the value first.
            if json["key"] == "precision" || json["key"] == "scale" {
                members.reverse();
            }
            Constant::Message(members)
        }
        _ => Constant::Word(json.to_string()),
    }
}

fn each<'a>(json: &'a Value, name: &str) -> std::slice::Iter<'a, Value> {
    json[name]
        .as_array()
        .map(|items| items.iter())
        .unwrap_or_default()
}

fn text(json: &Value) -> String {
    json.as_str().unwrap_or_default().to_owned()
}

fn number(json: &Value) -> i32 {
    json.as_i64().unwrap_or_default() as i32
}
