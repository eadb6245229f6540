//! Checks a sink's table for `klamm connect validate`: its rights and its key.

use std::collections::BTreeSet;

use klamm_connect_api::{Error, Problem};

use super::database::{Database, cell_text};
use super::dialect::{Dialect, TableName};

/// Finds the rights, such as `INSERT`, that the user lacks on an existing table of PostgreSQL.
pub(super) async fn rights(
    database: &mut Database,
    table: &TableName,
    needed: &[&str],
) -> Result<Option<Problem>, Error> {
    let dialect = database.dialect;
    let name = database.dialect.table(table);
    if dialect != Dialect::Postgres {
        return Ok(None);
    }

    let query = format!(
        "SELECT string_agg(it, ', '), quote_ident(current_user) FROM unnest({}::text[]) it
         WHERE NOT has_table_privilege({}, it) AND (it = 'DELETE' OR NOT has_any_column_privilege({1}, replace(it, 'DELETE', 'SELECT')))",
        dialect.string(&format!("{{{}}}", needed.join(","))),
        dialect.string(&name)
    );
    let rows = database.query(query).await?.rows;
    let found = rows
        .first()
        .map(|row| (cell_text(row, 0), cell_text(row, 1)))
        .filter(|(missing, _)| !missing.is_empty());
    Ok(found.map(|(missing, user)| {
        Problem::error(format!("{user} lacks {missing} on {name}"))
            .remedy(format!("GRANT {missing} ON {name} TO {user};"))
    }))
}

/// Returns a problem unless the table has a unique key of exactly these columns, which an upsert needs. Empty
/// `columns` mean that the records' key is not known yet, and then any unique key will do. SQLite is not checked.
pub(super) async fn key(
    database: &mut Database,
    table: &TableName,
    columns: &[String],
) -> Result<Option<Problem>, Error> {
    let dialect = database.dialect;
    let name = database.dialect.table(table);
    // Each row has a unique key and one of its columns. The slice of `indkey` leaves out the `INCLUDE` columns.
    let query = match dialect {
        Dialect::MySql => dialect.unique_keys_query(table),
        Dialect::Postgres => format!(
            "SELECT indexrelid::text, attname::text FROM pg_index
             JOIN pg_attribute ON attrelid = indrelid AND attnum = ANY((indkey::int2[])[:indnkeyatts - 1])
             WHERE indisunique AND indrelid = to_regclass({})",
            dialect.string(&name)
        ),
        Dialect::Sqlite => return Ok(None),
    };
    let rows = database.query(query).await?.rows;

    // `folded` puts a name in lower case if the database ignores its case.
    let wanted: BTreeSet<_> = columns
        .iter()
        .map(|column| dialect.folded(column))
        .collect();
    let columns_of = |key| {
        rows.iter()
            .filter(|row| row[0] == key)
            .map(|row| dialect.folded(&cell_text(row, 1)))
            .collect()
    };
    if rows
        .iter()
        .any(|row| wanted.is_empty() || wanted == columns_of(row[0].clone()))
    {
        return Ok(None);
    }

    let problem = Problem::error(format!(
        "{name} has no primary or unique key that matches the record key, which an upsert needs"
    ));
    if columns.is_empty() {
        return Ok(Some(problem));
    }
    let names: Vec<_> = columns.iter().map(|column| dialect.name(column)).collect();
    let remedy = format!("ALTER TABLE {name} ADD UNIQUE ({});", names.join(", "));
    Ok(Some(problem.remedy(remedy)))
}
