//! Requests made from the schema in which one array or string is large, and the rest is as valid as can be.

use klamm_protocol::{ApiKey, Uuid, Writer, frame, header};

use crate::parse;
use crate::schema::{Field, Fixed, Kind, Message, Struct, Type, Versions};

/// A tag that no message has. Its bytes count for a request's size and are never stored.
const PADDING_TAG: u32 = 99;

/// The fields that lead from a request's top to one of them.
pub(crate) type Path = Vec<String>;

/// Returns the schema of every request.
pub(crate) fn requests() -> Vec<Message> {
    let folder = concat!(env!("CARGO_MANIFEST_DIR"), "/../protocol/schema/rpc");
    let texts = std::fs::read_dir(folder)
        .unwrap()
        .map(|file| std::fs::read_to_string(file.unwrap().path()).unwrap());
    let messages = texts.flat_map(|text| parse::messages(&text).unwrap());
    messages
        .filter(|message| message.kind == Kind::Request)
        .collect()
}

/// How the field at a path is made large.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Extreme {
    /// Its string, or the one string in its array, has this many bytes.
    Long(usize),
    /// Its array has this many elements, with different names and numbers.
    Distinct(usize),
    /// Its array has this many equal elements, and the strings outside it have this many bytes.
    Repeated(usize, usize),
}

/// One request.
pub(crate) struct Sample<'a> {
    pub(crate) message: &'a Message,
    pub(crate) version: i16,
    pub(crate) path: &'a [String],
    pub(crate) extreme: Extreme,
    /// The name of its group.
    pub(crate) group: &'a str,
    /// The id of the topic `t`.
    pub(crate) topic_id: Uuid,
}

/// Where a value stands.
#[derive(Clone, Copy)]
enum Place<'p> {
    /// On the way to the large field, with the rest of that way.
    Towards(&'p [String]),
    /// In this element of the large array.
    Element(usize),
    Aside,
}

/// Returns the paths of a request's arrays and strings, each with whether it is an array and whether it holds text.
pub(crate) fn paths(
    message: &Message,
    structure: &Struct,
    version: i16,
) -> Vec<(Path, bool, bool)> {
    let mut found = Vec::new();
    for field in fields(structure, version) {
        let (is_array, ty) = match &field.ty {
            Type::Array(element) => (true, &**element),
            other => (false, other),
        };
        if is_array || *ty == Type::String {
            found.push((vec![field.name.clone()], is_array, *ty == Type::String));
        }
        if let Type::Struct(name) = ty {
            for (mut path, is_array, is_text) in paths(message, message.structure(name), version) {
                path.insert(0, field.name.clone());
                found.push((path, is_array, is_text));
            }
        }
    }
    found
}

fn fields(structure: &Struct, version: i16) -> impl Iterator<Item = &Field> {
    structure
        .fields
        .iter()
        .filter(move |field| field.tag.is_none() && has(field.versions, version))
}

fn has(versions: Versions, version: i16) -> bool {
    (versions.min..=versions.max).contains(&version)
}

impl Sample<'_> {
    pub(crate) fn is_flexible(&self) -> bool {
        has(self.message.flexible, self.version)
    }

    /// Returns the frame, with its size.
    pub(crate) fn frame(&self) -> Vec<u8> {
        let (mut writer, api) = (
            Writer::new(),
            ApiKey::from_i16(self.message.number()).unwrap(),
        );
        let written = frame::encode(&mut writer, |writer| {
            header::encode_request(writer, api, self.version, 5, Some("limits"))?;
            self.fields(writer, &self.message.structs[0], Place::Towards(self.path));
            if self.is_flexible() {
                // Without padding, small elements would be refused for the memory that they take.
                let padding = if let Extreme::Distinct(count) = self.extreme {
                    count * 8
                } else {
                    0
                };
                [1, PADDING_TAG, padding as u32]
                    .into_iter()
                    .for_each(|number| writer.unsigned_varint(number));
                writer.raw(&vec![0; padding]);
            }
            Ok(())
        });
        written.unwrap();
        writer.into_bytes()
    }

    fn fields(&self, writer: &mut Writer, structure: &Struct, place: Place<'_>) {
        for field in fields(structure, self.version) {
            let place = match place {
                Place::Towards([next, rest @ ..]) if *next == field.name => Place::Towards(rest),
                Place::Towards(_) => Place::Aside,
                other => other,
            };
            self.value(writer, field, &field.ty, place);
        }
    }

    fn value(&self, writer: &mut Writer, field: &Field, ty: &Type, place: Place<'_>) {
        let is_flexible = has(
            field.flexible.unwrap_or(self.message.flexible),
            self.version,
        );
        let is_nullable = has(field.nullable, self.version) && *ty == field.ty;
        match ty {
            Type::Fixed(fixed) => self.fixed(writer, field, *fixed, place),
            Type::String => {
                let is_unwanted = matches!(
                    &*field.name,
                    "ServerAssignor" | "SubscribedTopicRegex" | "InstanceId"
                );
                let is_null = is_nullable && is_unwanted && !matches!(place, Place::Towards(_));
                writer
                    .nullable_string(
                        is_flexible,
                        (!is_null).then(|| self.text(field, place)).as_deref(),
                    )
                    .unwrap();
            }
            Type::Bytes | Type::Records => writer.bytes(is_flexible, &[]).unwrap(),
            Type::Struct(name) => {
                if is_nullable {
                    writer.presence(true);
                }
                self.fields(writer, self.message.structure(name), place);
                if self.is_flexible() {
                    writer.unsigned_varint(0);
                }
            }
            Type::Array(element) => {
                let places = self.elements(field, place);
                let write = |writer: &mut Writer, place: &Place<'_>| {
                    self.value(writer, field, element, *place);
                    Ok(())
                };
                writer
                    .nullable_array(is_flexible, Some(&places[..]), write)
                    .unwrap();
            }
        }
    }

    fn elements<'p>(&self, field: &Field, place: Place<'p>) -> Vec<Place<'p>> {
        // A member joins without partitions and tasks.
        let is_subscription = matches!(
            &*field.name,
            "SubscribedTopicNames" | "Subtopologies" | "SourceTopics"
        );
        let is_empty = self.message.name.ends_with("GroupHeartbeatRequest") && !is_subscription;
        match (place, self.extreme) {
            (Place::Towards([]), Extreme::Distinct(count)) => {
                (0..count).map(Place::Element).collect()
            }
            (Place::Towards([]), Extreme::Repeated(count, _)) => vec![Place::Element(0); count],
            (Place::Aside | Place::Element(_), _) if is_empty => Vec::new(),
            _ => vec![place],
        }
    }

    fn text(&self, field: &Field, place: Place<'_>) -> String {
        let usual = match (&*field.name, &*self.message.name) {
            ("MemberId", "JoinGroupRequest") if !matches!(place, Place::Towards(_)) => {
                return String::new();
            }
            ("GroupId", _) => self.group,
            ("Principal", _) => "User:t",
            ("EntityType", _) => "client-id",
            (_, "DeleteTopicsRequest") => "other",
            _ => "t",
        };
        let filled = |length: usize| usual.to_owned() + &"x".repeat(length - usual.len());
        match (place, self.extreme) {
            (Place::Towards(_), Extreme::Long(length))
            | (Place::Aside, Extreme::Repeated(_, length)) => filled(length),
            (Place::Element(index @ 1..), _) => format!("{usual}{index}"),
            _ => usual.to_owned(),
        }
    }

    fn fixed(&self, writer: &mut Writer, field: &Field, fixed: Fixed, place: Place<'_>) {
        let index = if let Place::Element(index) = place {
            index as i64
        } else {
            0
        };
        let number = match &*field.name {
            "Acks"
            | "ReplicaId"
            | "GenerationIdOrMemberEpoch"
            | "GenerationId"
            | "NumPartitions" => -1,
            "SessionTimeoutMs" | "RebalanceTimeoutMs" | "TransactionTimeoutMs" | "TimeoutMs" => {
                30_000
            }
            "ResourceType" | "Operation" | "PermissionType" => 2,
            "ResourcePatternType" => 3,
            // No topic is created.
            "ReplicationFactor" => 7,
            _ => index,
        };
        match fixed {
            Fixed::Bool => writer.bool(false),
            Fixed::Int8 => writer.i8(number as i8),
            Fixed::Int16 | Fixed::Uint16 | Fixed::ErrorCode => writer.i16(number as i16),
            Fixed::Int32 | Fixed::Uint32 => writer.i32(number as i32),
            Fixed::Int64 | Fixed::Float64 => writer.i64(number),
            Fixed::Uuid if self.message.name == "DeleteTopicsRequest" => writer.uuid(Uuid::ZERO),
            Fixed::Uuid if index == 0 => writer.uuid(self.topic_id),
            Fixed::Uuid => writer.uuid(Uuid::from_u128(index as u128 + 100)),
        }
    }
}
