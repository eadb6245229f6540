//! A request for every version of every API that a listener serves, made from the schema.

use serde_json::{Value, json};

use crate::golden::connection::Connection;
use crate::golden::layout::Layout;
use crate::golden::schema::{Field, Fixed, Struct, Type, Versions};

/// Returns each API and version that ApiVersions advertises, which is the dispatch table. Logins are left
/// out.
pub(crate) fn served(connection: &mut Connection<'_>) -> Vec<(&'static str, i16)> {
    let advertised = connection.call("ApiVersions", 0, &json!({}));
    let all = advertised["ApiKeys"]
        .as_array()
        .unwrap()
        .iter()
        .flat_map(|entry| {
            let number = |field: &str| entry[field].as_i64().unwrap() as i16;
            let api = klamm_protocol::ApiKey::from_i16(number("ApiKey")).unwrap();
            (api.versions().min..=number("MaxVersion")).map(move |version| (api.name(), version))
        });
    all.filter(|(api, _)| !api.starts_with("Sasl")).collect()
}

/// How to fill a request. Every array gets one element.
#[derive(Clone, Copy)]
pub(crate) struct Sample<'a> {
    /// The value of every string.
    pub(crate) name: &'a str,
    /// The value of every uuid.
    pub(crate) topic_id: &'a Value,
    /// Whether all fields are null that may be, which asks for everything there is.
    pub(crate) has_nulls: bool,
}

impl Sample<'_> {
    pub(crate) fn request(self, layout: Layout<'_>, version: i16) -> Value {
        self.structure(
            layout,
            Versions {
                min: version,
                max: version,
            },
            &layout.0.structs[0],
        )
    }

    fn structure(self, layout: Layout<'_>, version: Versions, structure: &Struct) -> Value {
        let has_name_or_id = structure
            .fields
            .iter()
            .any(|field| field.name == "Name" && field.is_optional());
        let value = |field: &Field| match field.name.as_str() {
            _ if field.tag.is_some() || !field.versions.covers(version) => None,
            "Records" => Some(json!([{"Values": ["sample"]}])),
            _ if self.has_nulls && field.nullable.covers(version) => Some(Value::Null),
            "TopicId" if has_name_or_id && !self.has_nulls => None,
            "Acks" | "ReplicaId" | "Timestamp" => Some(json!(-1)),
            "ResourceType" | "ResourceTypeFilter" | "Operation" | "PermissionType" => {
                Some(json!(2))
            }
            "PartitionMaxBytes" => Some(json!(1000)),
            _ => self.value(layout, version, &field.ty),
        };
        structure
            .fields
            .iter()
            .filter_map(|field| Some((field.name.clone(), value(field)?)))
            .collect()
    }

    /// `None` for the default.
    fn value(self, layout: Layout<'_>, version: Versions, ty: &Type) -> Option<Value> {
        match ty {
            Type::String => Some(json!(self.name)),
            Type::Fixed(Fixed::Uuid) => Some(self.topic_id.clone()),
            Type::Struct(name) => Some(self.structure(layout, version, layout.0.structure(name))),
            Type::Array(element) => Some(json!([self
                .value(layout, version, element)
                .unwrap_or(json!(0))])),
            Type::Fixed(_) | Type::Bytes | Type::Records => None,
        }
    }
}
