//! Finds the ids of a table's columns, which are their numbers in the catalog.
//!
//! The stream has only names, and the catalog may be newer than the stream. A column whose number
//! cannot be told gets no id, and one whose name has passed to another column gets that one's. Both
//! are noticed when the definitions that were sent are compared.

use klamm_columns::ids::Series;

use crate::engine::Ids;
use crate::postgres::catalog::Description;
use crate::postgres::wire::pgoutput::{Column, Relation};

/// Returns the ids and types of the columns in `relation`, which is from the stream. `description` is from today's
/// catalog, and its `last_number` counts the dropped columns too.
pub(crate) fn of(relation: &Relation, description: &Description) -> Ids {
    // The stream lacks generated columns, unless its publication asks for them.
    let mut today = Vec::from_iter(&description.attributes);
    today.retain(|attribute| {
        !attribute.is_generated || relation.place_of(&attribute.column.name).is_some()
    });

    let by_name = |column: &Column| {
        let found = today
            .iter()
            .find(|attribute| attribute.column.name == column.name);
        found.map(|attribute| attribute.number)
    };
    let mut ids = Vec::from_iter(relation.columns.iter().map(by_name));
    let is_todays = ids.len() == today.len() && !ids.contains(&None);

    // A name that the catalog lacks may have been renamed. If the table has never lost a column, the positions still
    // match, and give the ids.
    let has_all = description.attributes.len() == description.last_number as usize;
    if has_all && ids.contains(&None) && ids.len() <= today.len() {
        for (id, attribute) in ids.iter_mut().zip(&today) {
            *id = Some(attribute.number);
        }
    }

    // `last_id` is the highest id that this version of the table has given out. An older version must not count the
    // columns that were added after it.
    let last_id = if is_todays {
        description.last_number
    } else {
        ids.iter().flatten().copied().max().unwrap_or(0)
    };
    let type_name = |column: &Column| {
        let name = description
            .type_names
            .get(&(column.type_id, column.modifier));
        name.cloned().unwrap_or_default()
    };
    // Ids are comparable only within a series, and a table that is created again begins another.
    Ids {
        series: Series {
            number: relation.id,
            last_id,
        },
        columns: ids
            .into_iter()
            .zip(relation.columns.iter().map(type_name))
            .collect(),
        labels: Vec::new(),
    }
}
