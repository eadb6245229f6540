//! Completes updates. The log leaves out large values that did not change, and a sink would overwrite them.
//!
//! They come from the old row if the log has it, or else from the table. The table may have a newer value or
//! no row any more; then a later event follows, so the last event of each key is right. A value that cannot be
//! found, as after its column was renamed, becomes a placeholder, which sinks take for "unchanged".

use klamm_connect_api::Error;
use postgres_protocol::escape::{escape_identifier, escape_literal};

use crate::postgres::catalog::qualified;
use crate::postgres::wire::connection::UNDEFINED;
use crate::postgres::wire::lookup::Lookup;
use crate::postgres::wire::pgoutput::{Cell, Relation, Row};

/// A column's name, and its cell that lacks a value.
type Gap<'r> = (&'r str, &'r mut Cell);

pub(crate) fn fill_from(old: Option<&Row>, new: &mut Row) {
    for (cell, before) in new.0.iter_mut().zip(old.map_or(&[][..], |old| &old.0)) {
        if *cell == Cell::Unchanged && *before != Cell::Null {
            cell.clone_from(before);
        }
    }
}

/// Fills the unchanged cells of `new` from the table. `transaction` is the one that made the update.
///
/// Returns whether a value could not be found although no later event may bring it.
pub(crate) async fn look_up(
    lookup: &mut Lookup<'_>,
    relation: &Relation,
    transaction: u32,
    new: &mut Row,
) -> Result<bool, Error> {
    let Some(condition) = condition(relation, new) else {
        return Ok(new.has_gaps());
    };
    // A commit is in the log before queries see it, so an earlier query could return an older value.
    lookup.wait_for(transaction).await?;

    let mut gaps: Vec<Gap<'_>> = (relation.columns.iter().zip(&mut new.0))
        .filter(|(_, cell)| **cell == Cell::Unchanged)
        .map(|(column, cell)| (column.name.as_str(), cell))
        .collect();
    if fill(lookup, &qualified(&relation.name), &condition, &mut gaps).await? {
        return Ok(false);
    }

    // The table or a column was renamed or dropped since the update. The table's id still finds its present name
    // (field 0) and those of its columns (field 1). A dropped table gives no rows.
    let query = format!(
        "SELECT attrelid::regclass, attname FROM pg_attribute WHERE attrelid = {} AND attnum > 0 AND NOT attisdropped",
        relation.id
    );
    let present = lookup.connection().await?.query(&query).await?;
    gaps.retain(|(name, _)| present.iter().any(|row| row.text(1) == *name));
    if let Some(row) = present.first() {
        fill(lookup, row.text(0), &condition, &mut gaps).await?;
    }

    if new.has_gaps() {
        let (_schema, table) = &relation.name;
        tracing::warn!(
            target: "klamm_connectors::postgres::toast",
            "an update event of {} contains placeholders instead of unchanged TOAST values",
            table
        );
    }
    Ok(new.has_gaps())
}

/// Returns false if the table or one of the columns does not exist.
async fn fill(
    lookup: &mut Lookup<'_>,
    table: &str,
    condition: &str,
    gaps: &mut [Gap<'_>],
) -> Result<bool, Error> {
    let names: Vec<_> = gaps
        .iter()
        .map(|(name, _)| escape_identifier(name))
        .collect();
    let query = format!(
        "SELECT {} FROM {table} WHERE {condition} LIMIT 1",
        names.join(", ")
    );
    match lookup.connection().await?.query(&query).await {
        Ok(rows) => {
            let found = rows.into_iter().flat_map(|row| row.0);
            for ((_, gap), cell) in gaps.iter_mut().zip(found) {
                **gap = cell;
            }
            Ok(true)
        }
        Err(error) if error.class() == UNDEFINED => Ok(false),
        Err(error) => Err(error),
    }
}

/// Returns the condition that finds the row; `None` if no value is missing, or if the stream names no key.
fn condition(relation: &Relation, row: &Row) -> Option<String> {
    if !row.has_gaps() || relation.has_full_identity() {
        return None;
    }

    let key = relation
        .columns
        .iter()
        .zip(&row.0)
        .filter(|(column, _)| column.is_key);
    let equations = key.map(|(column, cell)| match cell {
        Cell::Text(text) => Some(format!(
            "{} = {}",
            escape_identifier(&column.name),
            escape_literal(text)
        )),
        _ => None,
    });
    Some(equations.collect::<Option<Vec<_>>>()?.join(" AND "))
        .filter(|condition| !condition.is_empty())
}
