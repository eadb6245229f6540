//! Finds the columns whose fields have changed to a type that Iceberg cannot promote them to.
//!
//! Only a new table can have such a type, and a new table takes its types from the oldest records. So the
//! task leaves the needed types in the table's properties, where `klamm table rebuild` finds them.

use std::collections::BTreeMap;

use klamm_columns::plan;
use klamm_connect_api::Error;

use crate::format::metadata::Metadata;
use crate::format::schema::{Field, Type};
use crate::records::evolve::is_promotion;
use crate::records::infer;
use crate::records::names::{ColumnMatch, ROOT};
use crate::records::shape::Shape;
use crate::table::Target;
use crate::table::snapshot::Draft;

/// A field's name follows. This is a stored format.
const PREFIX: &str = "klamm.needed-type.";

/// Types as the setting `columns` has them, by the names of their fields.
pub(crate) type Needs = BTreeMap<String, String>;

/// Returns the types that the columns would need for these fields of a record's schema.
pub(super) fn find(shape: &Shape, fields: &[Field]) -> Needs {
    let columns = &shape.schema.fields;
    let need = |field: &Field| {
        let ColumnMatch::Column(at) = shape.names.find(ROOT, columns, &field.name, 0) else {
            return None;
        };
        let (Type::Primitive(column), Type::Primitive(own)) = (&columns[at].of, &field.of) else {
            return None;
        };

        let needed = infer::primitive(plan::widened(infer::kind(*column)?, infer::kind(*own)?)?);
        let is_new = needed != *column && !is_promotion(*column, needed);
        is_new.then(|| (field.name.clone(), needed.to_string()))
    };
    fields.iter().filter_map(need).collect()
}

/// Adds the needs to the table's properties. So that a failed rebuild can be run again, the types that
/// `declared` gave its table are stored too.
pub(super) fn store(target: &Target, declared: &[Field], needs: &Needs) -> Result<(), Error> {
    let Some(mut table) = target.open_unchecked()? else {
        return Ok(());
    };
    let mut all = Needs::new();
    for field in declared {
        if let Type::Primitive(of) = field.of {
            all.insert(field.name.clone(), of.to_string());
        }
    }
    all.extend(needs.clone());

    let committed = table.commit(Draft::new(false), &mut |table, draft| {
        let known = stored(&table.metadata);
        for (name, of) in all.iter().filter(|(name, of)| known.get(*name) != Some(of)) {
            draft
                .properties
                .insert(format!("{PREFIX}{name}"), of.clone());
        }
        Ok(!draft.properties.is_empty())
    });
    committed.map(drop)
}

pub(crate) fn stored(metadata: &Metadata) -> Needs {
    let properties = metadata.properties.iter();
    properties
        .filter_map(|(name, of)| Some((name.strip_prefix(PREFIX)?.to_owned(), of.clone())))
        .collect()
}

/// Returns the needs as items of the setting `columns`.
pub(crate) fn declarations(needs: &Needs) -> String {
    let items = needs.iter().map(|(name, of)| format!("`{name}` {of}"));
    Vec::from_iter(items).join(", ")
}
