//! Decides by Confluent's rules whether one `.proto` file reads the messages of another. Messages pair by
//! name, fields by number.
//!
//! A `Block` is a file's top level, a message or a oneof. The `fields` of a message leave out those of its oneofs.

use std::collections::{BTreeMap, BTreeSet, HashSet};

use super::names::{DeclaredType, Names};
use super::{Block, Field, Protobuf, scalar_group};
use crate::java::hash_order;
use crate::languages::Check;
use crate::limits::{Budget, FAULTS_MAX};

pub(crate) fn compare(
    reader: &Protobuf,
    writer: &Protobuf,
    check: Check,
    budget: &mut Budget,
) -> Vec<String> {
    let names = [&Names::of(reader), &Names::of(writer)];
    let mut comparison = Comparison {
        names,
        check,
        budget,
        faults: Vec::new(),
        assumed: HashSet::new(),
    };
    let location = Location {
        path: "#".to_owned(),
        scopes: [reader.file.scope(), writer.file.scope()],
    };

    if reader.file.top.name != writer.file.top.name {
        comparison.fault(Fault::Package, &location.at(""));
    }
    comparison.message(&reader.file.top, &writer.file.top, &location);
    comparison.faults
}

/// Pairs hold the reader first.
struct Comparison<'a> {
    names: [&'a Names<'a>; 2],
    check: Check,
    budget: &'a mut Budget,
    faults: Vec<String>,
    /// Imported messages that are being compared, or were found compatible.
    assumed: HashSet<[&'a str; 2]>,
}

/// The path that a fault's message names, and the scopes in which both sides' type names are looked
/// up.
struct Location {
    path: String,
    scopes: [String; 2],
}

impl Location {
    fn at(&self, step: &str) -> Self {
        Self {
            path: format!("{}/{step}", self.path),
            scopes: self.scopes.clone(),
        }
    }
}

enum Kind<'a> {
    Scalar(usize),
    Map(&'a str, &'a str),
    /// The full name and the declaration, or the name as written if it is unknown.
    Message(&'a str, Option<&'a DeclaredType<'a>>),
}

impl<'a> Comparison<'a> {
    fn fault(&mut self, fault: Fault, location: &Location) {
        self.faults.push(fault.message(&location.path, self.check));
    }

    fn message(&mut self, reader: &'a Block, writer: &'a Block, location: &Location) {
        // The budget bounds the depth and the steps. Once it is spent, the caller refuses the schemas as too complex.
        if self.faults.len() > FAULTS_MAX || !self.budget.enter() {
            return;
        }

        let read = by_number(reader);
        let mut written = by_number(writer);
        self.oneofs(reader, writer, &mut written, location);

        for number in BTreeSet::from_iter(read.keys().chain(written.keys())) {
            let location = &location.at(&number.to_string());
            match (read.get(number), written.get(number)) {
                (Some(read), Some(written)) => self.field([read, written], location),
                (
                    Some(Field {
                        label: Some("required"),
                        ..
                    }),
                    _,
                ) => self.fault(Fault::RequiredAdded, location),
                (
                    _,
                    Some(Field {
                        label: Some("required"),
                        ..
                    }),
                ) => self.fault(Fault::RequiredRemoved, location),
                _ => {}
            }
        }

        for (read, written) in paired(&reader.messages, &writer.messages) {
            let scopes = location
                .scopes
                .each_ref()
                .map(|scope| format!("{scope}.{}", written.name));
            let location = &Location {
                scopes,
                ..location.at(&written.name)
            };
            match read {
                Some(read) => self.message(read, written, location),
                None if written.map_entry().is_none() => {
                    self.fault(Fault::MessageRemoved, location)
                }
                // The entry type of a map is compared through its field, and may disappear with it.
                None => {}
            }
        }
        self.budget.leave();
    }

    /// Takes the fields that moved into a oneof out of `plain`, the writer's other fields.
    fn oneofs(
        &mut self,
        reader: &'a Block,
        writer: &'a Block,
        plain: &mut BTreeMap<i32, &Field>,
        location: &Location,
    ) {
        let in_oneofs: BTreeMap<_, _> = writer.oneofs.iter().flat_map(by_number).collect();
        for oneof in &reader.oneofs {
            let has_old_fields = oneof
                .fields
                .iter()
                .any(|field| in_oneofs.contains_key(&field.number));
            let mut moved = 0;
            for field in &oneof.fields {
                if plain.remove(&field.number).is_some() {
                    moved += 1;
                }
            }
            // A oneof keeps one value, so it must not join fields that the writer could set together.
            match moved {
                1 if has_old_fields => {
                    self.fault(Fault::MovedToExisting, &location.at(&oneof.name))
                }
                2.. => self.fault(Fault::SeveralMoved, &location.at(&oneof.name)),
                _ => {}
            }
        }

        for (read, oneof) in paired(&reader.oneofs, &writer.oneofs) {
            // Oneofs pair by name, and one that the reader lacks is no fault.
            let Some(read) = read.map(by_number) else {
                continue;
            };
            for (number, written) in by_number(oneof) {
                let location = &location.at(&format!("{}/{number}", oneof.name));
                match read.get(&number) {
                    Some(read) => self.field([read, written], location),
                    None => self.fault(Fault::OneofFieldRemoved, location),
                }
            }
        }
    }

    fn field(&mut self, fields: [&'a Field; 2], location: &Location) {
        let is_relabeled = matches!(fields.map(|field| field.label), [Some(read), Some(written)] if read != written);
        let kinds = [0, 1].map(|side| match &fields[side].key {
            Some(key) => Kind::Map(key, &fields[side].of),
            None => self.kind(side, &fields[side].of, location),
        });
        match kinds {
            [Kind::Map(read_key, read), Kind::Map(written_key, written)] => {
                for (read, written) in [(read_key, written_key), (read, written)] {
                    self.types(
                        [
                            self.kind(0, read, location),
                            self.kind(1, written, location),
                        ],
                        /* is_relabeled */ false,
                        location,
                    );
                }
            }
            kinds => self.types(kinds, is_relabeled, location),
        }
    }

    fn kind(&self, side: usize, name: &'a str, location: &Location) -> Kind<'a> {
        match (
            scalar_group(name),
            self.names[side].find(&location.scopes[side], name),
        ) {
            (Some(group), _) => Kind::Scalar(group),
            (_, None) => Kind::Message(name, None),
            (_, Some((_, found))) if found.is_enum => Kind::Scalar(0),
            (_, Some((full, found))) => found
                .block
                .map_entry()
                .map_or(Kind::Message(full, Some(found)), |(key, value)| {
                    Kind::Map(key, value)
                }),
        }
    }

    fn types(&mut self, kinds: [Kind<'a>; 2], is_relabeled: bool, location: &Location) {
        let fault = match kinds {
            [Kind::Scalar(read), Kind::Scalar(written)] if read != written => {
                Some(Fault::ScalarKind)
            }
            [Kind::Scalar(group), Kind::Scalar(_)] => {
                (is_relabeled && Some(group) != scalar_group("string")).then_some(Fault::Label)
            }
            [
                Kind::Message(read, Some(reader)),
                Kind::Message(written, Some(writer)),
            ] => (!self.is_same_message([read, written], reader, writer, location))
                .then_some(Fault::NamedType),
            [Kind::Message(read, _), Kind::Message(written, _)] => {
                (read != written).then_some(Fault::NamedType)
            }
            _ => Some(Fault::Kind),
        };
        if let Some(fault) = fault {
            self.fault(fault, location);
        }
    }

    /// The file's own messages are compared where they are declared, imported ones where they are used.
    fn is_same_message(
        &mut self,
        names: [&'a str; 2],
        reader: &DeclaredType<'a>,
        writer: &DeclaredType<'a>,
        location: &Location,
    ) -> bool {
        if reader.local_name != writer.local_name {
            return false;
        }

        let faults = self.faults.len();
        if (reader.is_imported || writer.is_imported) && self.assumed.insert(names) {
            self.message(
                reader.block,
                writer.block,
                &Location {
                    path: location.path.clone(),
                    scopes: names.map(str::to_owned),
                },
            );
        }

        if self.faults.len() > faults {
            self.assumed.remove(&names);
        }
        self.faults.len() == faults
    }
}

fn by_number(block: &Block) -> BTreeMap<i32, &Field> {
    block
        .fields
        .iter()
        .map(|field| (field.number, field))
        .collect()
}

/// Returns each of the writer's blocks with the reader's of the same name.
fn paired<'a>(reader: &'a [Block], writer: &'a [Block]) -> Vec<(Option<&'a Block>, &'a Block)> {
    let [read, written] = [reader, writer]
        .map(|blocks| BTreeMap::from_iter(blocks.iter().map(|block| (block.name.as_str(), block))));
    let names = hash_order(writer.iter().map(|block| &block.name));
    names
        .into_iter()
        .map(|name| (read.get(name).copied(), written[name]))
        .collect()
}

enum Fault {
    Package,
    MessageRemoved,
    Kind,
    ScalarKind,
    NamedType,
    Label,
    RequiredAdded,
    RequiredRemoved,
    OneofFieldRemoved,
    SeveralMoved,
    MovedToExisting,
}

impl Fault {
    /// Returns Confluent's text. `reader` and `writer` are the words `new` and `old`, by the direction of the check.
    fn message(self, path: &str, Check { reader, writer, .. }: Check) -> String {
        let at = format!("at path '{path}' in the {reader} schema");
        let lacks = |what| format!("The {reader} schema is missing a {what} '{path}' in");
        let (name, description) = match self {
            Self::Package => (
                "PACKAGE_CHANGED",
                format!(
                    "The package at '{path}' in the {reader} schema does not match the package in"
                ),
            ),
            Self::MessageRemoved => ("MESSAGE_REMOVED", lacks("MESSAGE type at path")),
            Self::Kind => (
                "FIELD_KIND_CHANGED",
                format!("The type of a field {at} does not match"),
            ),
            Self::ScalarKind => (
                "FIELD_SCALAR_KIND_CHANGED",
                format!("The kind of a SCALAR field {at} does not match its kind in"),
            ),
            Self::NamedType => (
                "FIELD_NAMED_TYPE_CHANGED",
                format!("The type of a MESSAGE field {at} does not match its type in"),
            ),
            Self::Label => (
                "FIELD_NUMERIC_LABEL_CHANGED",
                format!("The label for a NUMERIC field {at} does not match its label in"),
            ),
            Self::RequiredAdded => (
                "REQUIRED_FIELD_ADDED",
                format!("A required field  {at} is missing in"),
            ),
            Self::RequiredRemoved => ("REQUIRED_FIELD_REMOVED", lacks("required field at path:")),
            Self::OneofFieldRemoved => ("ONEOF_FIELD_REMOVED", lacks("oneof field at path")),
            Self::SeveralMoved => (
                "MULTIPLE_FIELDS_MOVED_TO_ONEOF",
                format!("Multiple fields in the oneof {at} are outside a oneof in"),
            ),
            Self::MovedToExisting => (
                "FIELD_MOVED_TO_EXISTING_ONEOF",
                format!("A field in the oneof {at} is outside an existing oneof in"),
            ),
        };
        format!("{{errorType:\"{name}\", description:\"{description} the {writer} schema\"}}")
    }
}
