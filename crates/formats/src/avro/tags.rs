//! Tags on the records and fields of an Avro schema, which are kept in the attribute
//! `confluent:tags`.

use super::parse::texts;
use super::{Avro, Kind, Notes};

const ATTRIBUTE: &str = "confluent:tags";

impl Avro {
    /// Shows each record and field to `edit` with its path, its entity type and its tags, and keeps the
    /// changes.
    pub fn edit_tags(&mut self, edit: &mut dyn FnMut(&str, &str, &mut Vec<String>)) {
        let mut visit = |path: &str, entity: &str, notes: &mut Notes| {
            let mut tags = notes
                .properties
                .get(ATTRIBUTE)
                .and_then(texts)
                .unwrap_or_default();
            edit(path, entity, &mut tags);
            if tags.is_empty() {
                notes.properties.retain(|name, _| name != ATTRIBUTE);
            } else {
                notes.properties.insert(ATTRIBUTE.to_owned(), tags.into());
            }
        };

        for of in &mut self.types {
            if let Kind::Record { fields, .. } = &mut of.kind {
                visit(&of.name, "sr_record", &mut of.notes);
                for field in fields {
                    visit(
                        &format!("{}.{}", of.name, field.name),
                        "sr_field",
                        &mut field.notes,
                    );
                }
            }
        }
    }
}
