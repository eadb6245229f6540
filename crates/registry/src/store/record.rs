//! The records of `_schemas`, byte for byte as Confluent's registry writes them, since compaction compares
//! keys as bytes.

use klamm_formats::json::java;
use klamm_serdes::Schema;
use serde_json::{Map, Value, json};

/// The fields of an association that make its key, in their order.
const ASSOCIATION_KEY: [&str; 6] = [
    "tenant",
    "resourceName",
    "resourceNamespace",
    "resourceType",
    "associationType",
    "subject",
];

/// A record for the topic.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Record {
    /// The key, a JSON object.
    pub key: String,
    /// The value, a JSON object; `None` is a tombstone.
    pub value: Option<String>,
}

/// The two things that are set for a subject or a context.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Setting {
    Config,
    Mode,
}

impl Record {
    fn new(keytype: &str, identity: Value, value: Option<Value>) -> Self {
        let mut key = joined(json!({"keytype": keytype}), identity);
        key["magic"] = u8::from(keytype == "SCHEMA").into();
        Self {
            key: java::json(&key),
            value: value.as_ref().map(java::json),
        }
    }

    /// Most values repeat their key.
    fn repeating(keytype: &str, identity: Value, more: Option<Value>) -> Self {
        Self::new(
            keytype,
            identity.clone(),
            more.map(|more| joined(identity, more)),
        )
    }

    /// Returns a record that changes nothing. A node that has read it back has read all before it.
    pub(crate) fn noop() -> Self {
        Self::new("NOOP", Value::Null, None)
    }

    pub(crate) fn version(
        subject: &str,
        number: i32,
        id: i32,
        schema: &Schema,
        is_deleted: bool,
    ) -> Self {
        let mut more = joined(json!({"id": id}), json!(schema));
        more["deleted"] = is_deleted.into();
        Self::repeating(
            "SCHEMA",
            json!({"subject": subject, "version": number}),
            Some(more),
        )
    }

    pub(crate) fn no_version(subject: &str, number: i32) -> Self {
        Self::new(
            "SCHEMA",
            json!({"subject": subject, "version": number}),
            None,
        )
    }

    pub(crate) fn delete_subject(subject: &str, up_to: i32) -> Self {
        Self::repeating(
            "DELETE_SUBJECT",
            json!({"subject": subject}),
            Some(json!({"version": up_to})),
        )
    }

    pub(crate) fn clear_subject(subject: &str) -> Self {
        Self::repeating("CLEAR_SUBJECT", about(subject), Some(Value::Null))
    }

    pub(crate) fn setting(setting: Setting, subject: &str, value: Option<Value>) -> Self {
        Self::repeating(
            if setting == Setting::Config {
                "CONFIG"
            } else {
                "MODE"
            },
            about(subject),
            value,
        )
    }

    pub(crate) fn context(name: &str, exists: bool) -> Self {
        Self::repeating(
            "CONTEXT",
            json!({"tenant": "default", "context": name}),
            exists.then_some(Value::Null),
        )
    }

    pub(crate) fn association(association: &Value, exists: bool) -> Self {
        Self::new(
            "ASSOC",
            picked(association, &ASSOCIATION_KEY),
            exists.then(|| association.clone()),
        )
    }
}

fn about(subject: &str) -> Value {
    if subject.is_empty() {
        json!({})
    } else {
        json!({"subject": subject})
    }
}

/// Returns an object with the members of another appended.
pub(crate) fn joined(mut object: Value, more: Value) -> Value {
    if let (Value::Object(members), Value::Object(more)) = (&mut object, more) {
        members.extend(more);
    }
    object
}

/// Returns an object of the named members that are not null, in the order of the names.
pub(crate) fn picked(object: &Value, names: &[&str]) -> Value {
    let present = names.iter().filter(|name| !object[name].is_null());
    Map::from_iter(present.map(|name| ((*name).to_owned(), object[name].clone()))).into()
}
