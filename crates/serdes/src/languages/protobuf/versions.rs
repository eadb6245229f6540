//! How two versions of a message relate. Fields and symbols are known by their numbers, so a new name
//! for a number is a rename, unless either name has another number in the other version.

use std::collections::{BTreeSet, HashSet};

use prost_reflect::{
    EnumDescriptor, EnumValueDescriptor, FieldDescriptor, FileDescriptor, Kind, MessageDescriptor,
};

/// Returns the message of a reader's file that has the name of a written one, in any package.
pub(crate) fn counterpart(
    file: &FileDescriptor,
    written: &MessageDescriptor,
) -> Option<MessageDescriptor> {
    let within_package = written.full_name().strip_prefix(written.package_name())?;
    let name = format!(
        "{}.{}",
        file.package_name(),
        within_package.trim_start_matches('.')
    );
    file.parent_pool()
        .get_message_by_name(name.trim_start_matches('.'))
}

/// Returns the reader's field that a written one is.
pub(super) fn same_field(
    reader: &MessageDescriptor,
    written: &FieldDescriptor,
) -> Option<FieldDescriptor> {
    let renamed = || {
        let field = reader.get_field(written.number())?;
        let is_free = written
            .parent_message()
            .get_field_by_name(field.name())
            .is_none();
        let has_same_form = field.is_list() == written.is_list()
            && field.is_map() == written.is_map()
            && form(&field.kind()) == form(&written.kind());
        (is_free && has_same_form).then_some(field)
    };
    reader.get_field_by_name(written.name()).or_else(renamed)
}

/// Returns the reader's symbol that a written one is.
pub(super) fn same_symbol(
    reader: &EnumDescriptor,
    written: &EnumValueDescriptor,
) -> Option<EnumValueDescriptor> {
    let is_free = |symbol: &EnumValueDescriptor| {
        written
            .parent_enum()
            .get_value_by_name(symbol.name())
            .is_none()
    };
    let renamed = || reader.get_value(written.number()).filter(is_free);
    reader.get_value_by_name(written.name()).or_else(renamed)
}

/// Returns why equal keys of two messages differ in their bytes or their meaning; `None` if they do not.
pub(crate) fn difference(own: &MessageDescriptor, earlier: &MessageDescriptor) -> Option<String> {
    // A serde refuses a record that names another message than its own.
    if own.full_name() != earlier.full_name() {
        return Some(format!(
            "the Protobuf message type was {}, and is now {}",
            earlier.full_name(),
            own.full_name()
        ));
    }

    let mut seen = HashSet::new();
    let mut open = vec![[own.clone(), earlier.clone()]];
    while let Some([own, earlier]) = open.pop() {
        // Messages can be recursive, so each pair is compared once.
        if !seen.insert([own.full_name().to_owned(), earlier.full_name().to_owned()]) {
            continue;
        }
        if let Some(added) = own
            .fields()
            .find(|field| earlier.get_field(field.number()).is_none())
        {
            return Some(format!("the field {} has a new number", added.full_name()));
        }

        for old in earlier.fields() {
            let Some(new) = own.get_field(old.number()) else {
                return Some(format!("the field {} was removed", old.full_name()));
            };
            if let Some(difference) = field_difference(&new, &old) {
                return Some(difference);
            }
            if let (Kind::Message(new), Kind::Message(old)) = (new.kind(), old.kind()) {
                open.push([new, old]);
            }
        }
    }
    None
}

fn field_difference(new: &FieldDescriptor, old: &FieldDescriptor) -> Option<String> {
    let name = new.full_name();
    if outline(new) != outline(old) {
        return Some(format!(
            "the field {name} was {}, and is now {}",
            outline(old),
            outline(new)
        ));
    }
    if same_field(new.parent_message(), old).as_ref() != Some(new) {
        return Some(format!("the field {name} has the number of {}", old.name()));
    }

    let (Kind::Enum(new), Kind::Enum(old)) = (new.kind(), old.kind()) else {
        return None;
    };
    let numbers = |symbols: &EnumDescriptor| -> HashSet<i32> {
        symbols.values().map(|symbol| symbol.number()).collect()
    };
    let stays = |symbol: EnumValueDescriptor| {
        same_symbol(&new, &symbol).is_some_and(|own| own.number() == symbol.number())
    };
    (numbers(&new) != numbers(&old) || !old.values().all(stays))
        .then(|| format!("the enum of the field {name} has different symbols"))
}

/// Describes all that decides the bytes of a field, except for the fields of its own message.
fn outline(field: &FieldDescriptor) -> String {
    let mut words = Vec::new();
    for (word, applies) in [
        ("packed", field.is_packed()),
        ("repeated", field.is_list()),
        ("map", field.is_map()),
        ("optional", field.supports_presence()),
        ("group", field.is_group()),
    ] {
        words.extend(applies.then(|| word.to_owned()));
    }

    words.push(match field.kind() {
        // The well-known types differ in their meaning, although some have the same fields.
        Kind::Message(of) if of.package_name() == "google.protobuf" => of.full_name().to_owned(),
        kind @ (Kind::Message(_) | Kind::Enum(_)) => form(&kind).to_owned(),
        scalar => format!("{scalar:?}"),
    });

    // prost writes a oneof in the place of its lowest number.
    let oneof = field.containing_oneof();
    let numbers = oneof
        .iter()
        .flat_map(|oneof| oneof.fields())
        .map(|member| member.number());
    let numbers: BTreeSet<u32> = numbers.collect();
    // A oneof with a single field, as proto3's `optional` makes one, moves nothing.
    if numbers.len() > 1 {
        words.push(format!("in a oneof of {numbers:?}"));
    }
    words.join(" ")
}

/// Returns the kind of value that a type has in JSON.
fn form(kind: &Kind) -> &'static str {
    match kind {
        Kind::Message(_) => "message",
        Kind::Enum(_) => "enum",
        Kind::String => "string",
        Kind::Bytes => "bytes",
        Kind::Bool => "bool",
        Kind::Float | Kind::Double => "fraction",
        _ => "integer",
    }
}
