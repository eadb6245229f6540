//! The [native](klamm_columns::native) types of a copy's columns, for a PostgreSQL target.
//!
//! A domain stands for its base type, since a replica must not check the source's constraints again.

use std::collections::BTreeSet;

use klamm_columns::native::LABELS;
use klamm_connect_api::data::Value;

use super::column_type::ColumnType;
use super::literals;
use super::type_catalog::kind_of;
use crate::postgres::catalog::Description;
use crate::postgres::wire::pgoutput::{Cell, Column, Row};
use crate::types::Kind;

/// The ids of `json`, `character` and `character varying`, which a sink would make `jsonb` and `text`.
const INEXACT_TYPES: [u32; 3] = [114, 1042, 1043];

/// The labels that the enum columns of a table are known to have.
#[derive(Default)]
pub(crate) struct Enums(Vec<EnumColumn>);

struct EnumColumn {
    index: usize,
    is_array: bool,
    labels: BTreeSet<String>,
}

/// Returns a column's type. `None` if its Connect type already gives it that one, or if it has to stay text.
pub(crate) fn type_text(
    column: &Column,
    carried: ColumnType,
    description: &Description,
) -> Option<String> {
    let types = &description.types;
    let (scalar @ (id, modifier), is_array) = types.scalar_of(column.type_id, column.modifier);

    let is_same_shape = carried.is_array == is_array;
    let is_implied = match (kind_of(id), carried.kind) {
        // The user has asked for doubles.
        (Some(Kind::Numeric), Kind::Float64) => true,
        (_, Kind::Decimal { .. }) => !is_array,
        (Some(_), _) => is_same_shape && modifier < 0 && !INEXACT_TYPES.contains(&id),
        (None, _) => false,
    };
    if is_implied || !types.is_transferable(id) {
        return None;
    }

    let name = description.type_names.get(&scalar)?;
    Some(format!("{name}{}", if is_array { "[]" } else { "" }))
}

impl Enums {
    /// Adds a column if it is an enum or an array of one, and returns the row's parameter with its labels.
    pub(crate) fn add(
        &mut self,
        index: usize,
        column: &Column,
        description: &Description,
    ) -> Option<(String, String)> {
        let types = &description.types;
        let (scalar @ (id, _), is_array) = types.scalar_of(column.type_id, column.modifier);
        let labels = types.labels(id)?;
        let name = description.type_names.get(&scalar)?;

        self.0.push(EnumColumn {
            index,
            is_array,
            labels: labels.iter().cloned().collect(),
        });
        let list = serde_json::to_string(labels).expect("texts are JSON");
        Some((format!("{LABELS}{name}"), list))
    }

    /// Learns the labels in a row, and returns whether one was new. The stream does not report `ADD VALUE`.
    pub(crate) fn learn(&mut self, row: &Row) -> bool {
        let mut is_new = false;
        for column in &mut self.0 {
            let Some(Cell::Text(text)) = row.0.get(column.index) else {
                continue;
            };
            let mut learn = |label: &str| {
                if !column.labels.contains(label) {
                    column.labels.insert(label.to_owned());
                    is_new = true;
                }
            };

            if !column.is_array {
                learn(text);
            } else if let Some(items) = literals::array(text, |item| Some(item.into())) {
                items.iter().filter_map(Value::as_str).for_each(learn);
            } else {
                // An array with several dimensions is not taken apart, so each one may have a new label.
                is_new = true;
            }
        }
        is_new
    }
}
