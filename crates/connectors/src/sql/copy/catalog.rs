//! What the target's catalog says about a copy's table.
//!
//! Release 0.3.0 kept a table's state in its comments. They are read only to adopt such a table, and are never written.

use klamm_columns::plan::{self, Retyping};
use klamm_connect_api::Error;

use super::layout::{Column, Layout, UNKNOWN_SIGNATURE};
use crate::sql::database::{Database, cell_text};
use crate::sql::dialect::{Dialect, TableName};
use crate::sql::following;
use crate::sql::table::Table;
use crate::sql::widening::kind_of;

/// Returns a table's comment, which is empty if it has none.
pub(super) async fn comment(database: &mut Database, table: &TableName) -> Result<String, Error> {
    match database.dialect.comment_query(table) {
        Some(query) => first_text(database, query).await,
        None => Ok(String::new()),
    }
}

/// Returns the name of a PostgreSQL table's primary key, which is empty if it has none.
pub(super) async fn key_constraint(
    database: &mut Database,
    table: &TableName,
) -> Result<String, Error> {
    let dialect = database.dialect;
    let query = format!(
        "SELECT conname::text FROM pg_constraint WHERE contype = 'p' AND conrelid = to_regclass({})",
        dialect.string(&dialect.table(table))
    );
    first_text(database, query).await
}

/// Creates a PostgreSQL schema unless it exists. `IF NOT EXISTS` would need the right to create schemas in any case.
pub(super) async fn ensure_schema(database: &mut Database, schema: &str) -> Result<(), Error> {
    let dialect = database.dialect;
    let query = format!(
        "SELECT 1 FROM pg_namespace WHERE nspname = {}",
        dialect.string(schema)
    );
    if database.query(query).await?.rows.is_empty() {
        database
            .query(format!("CREATE SCHEMA {}", dialect.name(schema)))
            .await?;
    }
    Ok(())
}

/// Returns the first cell of a query, which is empty if there is none.
pub(super) async fn first_text(database: &mut Database, query: String) -> Result<String, Error> {
    let rows = database.query(query).await?.rows;
    Ok(rows
        .first()
        .map(|row| cell_text(row, 0))
        .unwrap_or_default())
}

/// Returns the layout of a table that has no stored one. Only its key's columns are `NOT NULL`.
pub(super) fn layout(table: &Table, key_signature: u32) -> Layout {
    let key = table
        .columns()
        .filter(|column| table.requires(&column.name));
    let known = Layout {
        key_signature,
        key: key.map(|column| column.name.clone()).collect(),
        columns: Vec::new(),
    };
    reconciled(&known, table)
}

/// Gives a table's columns the ids that release 0.3.0 has put into their comments.
pub(super) fn adopt_marks(layout: &mut Layout, table: &Table) {
    for column in &mut layout.columns {
        column.mark = following::parse(table.comment(&column.name)).map(|(mark, _)| mark);
    }
}

/// Returns a stored layout with the columns that the table has now.
pub(super) fn reconciled(stored: &Layout, table: &Table) -> Layout {
    let mut layout = stored.clone();
    layout
        .columns
        .retain(|column| table.column_type(&column.name).is_some());

    for found in table.columns() {
        if stored
            .columns
            .iter()
            .all(|column| column.name != found.name)
        {
            layout.columns.push(Column {
                name: found.name.clone(),
                mark: None,
                of: found.column_type.clone(),
                signature: UNKNOWN_SIGNATURE,
                is_native: false,
            });
        }
    }
    layout
}

/// Compares a type as the database prints it with one as the sink writes it.
pub(super) fn retyping(dialect: Dialect, present: &str, wanted: &str) -> Retyping {
    let (present, was_array) = plain_type(present);
    let (wanted, is_array) = plain_type(wanted);
    // MariaDB's JSON is a LONGTEXT.
    let is_alias = dialect == Dialect::MySql && present == "longtext" && wanted == "json";

    match kind_of(dialect, &present).zip(kind_of(dialect, &wanted)) {
        _ if was_array != is_array => Retyping::Convert,
        _ if present == wanted || is_alias => Retyping::None,
        Some((present, wanted)) => plan::retyping(present, wanted),
        None => Retyping::Convert,
    }
}

/// Returns one name for all spellings of a type, and whether it is that of an array's items.
fn plain_type(text: &str) -> (String, bool) {
    let text = text.to_ascii_lowercase();
    let item = text.trim_end_matches("[]");
    let first_word = item.split(' ').next().unwrap_or_default();

    // Older servers of MySQL print a width with each integer.
    let plain = match (item, first_word.split('(').next().unwrap_or_default()) {
        ("timestamp with time zone", _) => "timestamptz",
        ("tinyint(1)", _) => "boolean",
        (_, "int") => "integer",
        (_, name @ ("smallint" | "bigint")) => name,
        _ => first_word,
    };
    (plain.to_owned(), item.len() < text.len())
}

#[cfg(test)]
mod tests {
    use super::Dialect::{MySql, Postgres};
    use super::*;

    #[test]
    fn only_another_type_changes_a_column_and_an_integer_never_shrinks() {
        for (dialect, present, wanted, expected) in [
            (
                Postgres,
                "timestamp without time zone[]",
                "timestamp[]",
                Retyping::None,
            ),
            (
                Postgres,
                "timestamp with time zone",
                "timestamptz",
                Retyping::None,
            ),
            (
                Postgres,
                "timestamp with time zone",
                "timestamp",
                Retyping::Convert,
            ),
            (Postgres, "numeric(6,2)", "numeric(12,4)", Retyping::Widen),
            (Postgres, "numeric(12,4)", "numeric(6,2)", Retyping::Convert),
            (Postgres, "integer[]", "bigint[]", Retyping::Widen),
            (Postgres, "bigint", "integer", Retyping::None),
            (Postgres, "bigint", "bigint[]", Retyping::Convert),
            (MySql, "int(11)", "BIGINT", Retyping::Widen),
            (MySql, "tinyint(1)", "BOOLEAN", Retyping::None),
            (MySql, "longtext", "JSON", Retyping::None),
            (
                MySql,
                "json",
                "LONGTEXT CHARACTER SET utf8mb4",
                Retyping::Convert,
            ),
            (
                MySql,
                "varchar(255)",
                "VARCHAR(255) COLLATE utf8mb4_0900_bin",
                Retyping::None,
            ),
        ] {
            assert_eq!(
                retyping(dialect, present, wanted),
                expected,
                "{present} {wanted}"
            );
        }
    }
}
