//! What a record's schema adds to the rules: the fields with a tag, and the fields with bytes.

use std::collections::BTreeMap;
use std::sync::Arc;

use klamm_reader::Content;
use klamm_serdes::Payload;
use klamm_serdes::unstable::{FieldTags, Holders, Position};

use super::Masks;
use super::rules::Field;

/// The marks of one schema.
pub(crate) struct Marks {
    pub(super) schema: FieldTags,
    pub(super) bytes: Vec<Field>,
    /// For each tag by which a rule hides, its fields.
    pub(super) tagged: BTreeMap<String, Vec<Field>>,
}

/// The schema of one key or value.
pub(crate) struct PayloadSchema {
    pub(super) marks: Arc<Marks>,
    pub(super) root: Position,
}

/// What Connect's envelope adds for one key or value: its fields with bytes.
pub(crate) struct EnvelopeFields {
    pub(super) bytes: Vec<Field>,
}

impl EnvelopeFields {
    /// `None` for content that is in no envelope.
    pub(crate) fn of(content: &Content<'_>) -> Option<Self> {
        let Content::Enveloped(envelope) = content else {
            return None;
        };
        let field = |name| match name {
            "" => Field::default(),
            name => Field::named(name),
        };
        Some(Self {
            bytes: envelope.holders_of_bytes().map(field).collect(),
        })
    }
}

impl Marks {
    /// `latest` has the newest versions of the schema's subjects. Tagging a field makes a new version, and the
    /// older records must not go on showing that field.
    pub(crate) fn new(schema: FieldTags, latest: &[FieldTags], masks: &Masks) -> Self {
        let of_tag = |tag: &str| {
            let versions = latest.iter().chain([&schema]);
            (
                tag.to_owned(),
                versions
                    .flat_map(|version| fields(version.holders_of(tag)))
                    .collect(),
            )
        };
        let tagged: BTreeMap<_, _> = masks.hidden_tags().map(of_tag).collect();
        Self {
            bytes: fields(schema.holders_of_bytes()),
            tagged,
            schema,
        }
    }
}

impl PayloadSchema {
    pub(crate) fn new(marks: Arc<Marks>, payload: Payload<'_>) -> Self {
        Self {
            root: marks.schema.root(payload),
            marks,
        }
    }
}

fn fields(holders: Holders) -> Vec<Field> {
    holders
        .names
        .iter()
        .map(|name| Field::named(name))
        .chain(holders.has_root.then(Field::default))
        .collect()
}
