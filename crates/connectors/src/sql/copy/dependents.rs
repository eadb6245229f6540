//! The triggers and foreign keys that a rebuild would harm if it replaced a table or all its rows.
//!
//! MySQL's triggers and foreign keys stay with a table that is renamed. PostgreSQL keeps its table, but deleting all
//! rows would violate the foreign keys that reference it, or cascade to their tables. Such a table is merged with its
//! shadow table instead.

use klamm_connect_api::Error;

use super::catalog::first_text;
use super::layout::Layout;
use crate::sql::database::Database;
use crate::sql::dialect::{Dialect, TableName};

/// Returns why a table must not be replaced, and what lets it be. `None` if nothing depends on it.
pub(super) async fn obstacle(
    database: &mut Database,
    name: &TableName,
) -> Result<Option<String>, Error> {
    let dialect = database.dialect;
    let table = dialect.table(name);
    let query = if dialect == Dialect::Postgres {
        format!(
            "SELECT format('the foreign key %s of %s', conname, conrelid::regclass) FROM pg_constraint
             WHERE contype = 'f' AND confrelid = to_regclass({}) LIMIT 1",
            dialect.string(&table)
        )
    } else {
        let name = dialect.string(&name.1);
        format!(
            "SELECT CONCAT('the foreign key ', constraint_name, ' of ', table_name)
             FROM information_schema.key_column_usage
             WHERE referenced_table_name IS NOT NULL AND (table_schema = DATABASE() AND {}
                 OR referenced_table_schema = DATABASE() AND {})
             UNION ALL SELECT CONCAT('the trigger ', trigger_name) FROM information_schema.triggers
             WHERE event_object_schema = DATABASE() AND {} LIMIT 1",
            is_named("table_name", &name),
            is_named("referenced_table_name", &name),
            is_named("event_object_table", &name),
        )
    };
    let dependent = first_text(database, query).await?;
    if !dependent.is_empty() {
        return Ok(Some(format!(
            "{dependent} cannot be kept; drop it, and create it again after the rebuild"
        )));
    }

    if dialect == Dialect::MySql && !sees_triggers(database, name).await? {
        return Ok(Some(format!(
            "the table's triggers would be lost, and the database user cannot see whether there are any; grant the \
             user TRIGGER on {table}"
        )));
    }
    Ok(None)
}

/// Whether a MySQL table has a unique index besides its key. A merge violates that if two rows exchange their values.
pub(super) async fn has_unique_index(
    database: &mut Database,
    name: &TableName,
) -> Result<bool, Error> {
    let query = format!(
        "SELECT 1 FROM information_schema.statistics
         WHERE table_schema = DATABASE() AND {} AND non_unique = 0 AND index_name <> 'PRIMARY'",
        is_named("table_name", &database.dialect.string(&name.1))
    );
    Ok(!first_text(database, query).await?.is_empty())
}

/// MySQL lists a table's triggers only to an account with the `TRIGGER` privilege. One from a role is not found here.
async fn sees_triggers(database: &mut Database, name: &TableName) -> Result<bool, Error> {
    let is_named = is_named("table_name", &database.dialect.string(&name.1));
    let query = format!(
        "SELECT 1 FROM (
             SELECT grantee, privilege_type FROM information_schema.user_privileges
             UNION ALL SELECT grantee, privilege_type FROM information_schema.schema_privileges
                 WHERE DATABASE() LIKE table_schema
             UNION ALL SELECT grantee, privilege_type FROM information_schema.table_privileges
                 WHERE table_schema = DATABASE() AND {is_named}) AS granted
         WHERE privilege_type = 'TRIGGER'
             AND CAST(REPLACE(grantee, CHAR(39), '') AS BINARY) = CAST(CURRENT_USER() AS BINARY)"
    );
    Ok(!first_text(database, query).await?.is_empty())
}

/// Returns a condition on a table's name in MySQL's catalog, which may store it in lower case.
fn is_named(column: &str, literal: &str) -> String {
    format!(
        "CAST({column} AS BINARY) = CAST(IF(@@lower_case_table_names = 1, LOWER({literal}), {literal}) AS BINARY)"
    )
}

/// Returns the statements that make the rows of `table` equal to those of `shadow`, and write only the rows that
/// differ. Both names are quoted, and both tables have this layout.
pub(super) fn merge(dialect: Dialect, table: &str, shadow: &str, layout: &Layout) -> Vec<String> {
    let each = |names: &[String], separator: &str, text: &dyn Fn(&str) -> String| {
        Vec::from_iter(names.iter().map(|name| text(&dialect.name(name)))).join(separator)
    };
    let all = Vec::from_iter(layout.columns.iter().map(|column| column.name.clone()));
    let has_same_key = each(&layout.key, " AND ", &|name| format!("t.{name} = s.{name}"));
    let is_gone = format!("NOT EXISTS (SELECT 1 FROM {shadow} s WHERE {has_same_key})");

    // A collation may call different texts equal, and some types have no equality.
    let (delete, update) = if dialect == Dialect::Postgres {
        let values = each(&all, ", ", &|name| format!("{name} = s.{name}"));
        let [old, new] = ["t", "s"].map(|side| each(&all, ", ", &|name| format!("{side}.{name}")));
        (
            format!("DELETE FROM {table} t WHERE {is_gone}"),
            format!(
                "UPDATE {table} t SET {values} FROM {shadow} s \
                 WHERE {has_same_key} AND ROW({old})::text <> ROW({new})::text"
            ),
        )
    } else {
        let values = each(&all, ", ", &|name| format!("t.{name} = s.{name}"));
        let is_equal = each(&all, " AND ", &|name| {
            format!(
                "t.{name} <=> s.{name} AND CAST(t.{name} AS BINARY) <=> CAST(s.{name} AS BINARY)"
            )
        });
        (
            format!("DELETE t FROM {table} t WHERE {is_gone}"),
            format!(
                "UPDATE {table} t JOIN {shadow} s ON {has_same_key} SET {values} WHERE NOT ({is_equal})"
            ),
        )
    };

    let columns = layout.column_list(dialect);
    let insert = format!(
        "INSERT INTO {table} ({columns}) SELECT {columns} FROM {shadow} s \
         WHERE NOT EXISTS (SELECT 1 FROM {table} t WHERE {has_same_key})"
    );
    // The insert comes last, so that it brings back a row that a cascade of the delete has removed.
    vec![delete, update, insert]
}
