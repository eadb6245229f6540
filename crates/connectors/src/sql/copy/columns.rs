//! Creates the tables of a copy, and gives them the columns of a definition.
//!
//! A copy is the replica of a database that `klamm database copy` keeps. A definition is the key and the columns
//! that a source table had at one of its records. A mark is a comment by which the sink recognizes a table or a
//! column.

use klamm_columns::copy::Definition;
use klamm_columns::plan::{self, Fields, Policy, Retyping};
use klamm_connect_api::data::Value;
use klamm_connect_api::{Error, SinkTaskContext};

use crate::change::Typed;
use crate::sql::database::{Database, cell_text};
use crate::sql::dialect::{Dialect, TableName};
use crate::sql::following::{Following, alter};
use crate::sql::sink::SqlSink;
use crate::sql::table::Table;
use crate::sql::widening::kind_of;

struct Column {
    name: String,
    /// The column's type, as `CREATE TABLE` has it.
    of: String,
    is_key: bool,
}

/// Returns a table's comment. `None` if there is no such table.
pub(super) async fn mark(
    database: &mut Database,
    table: &TableName,
) -> Result<Option<String>, Error> {
    for name in table.0.iter().chain([&table.1]) {
        database.dialect.check_name(name)?;
    }
    let Some(query) = database.dialect.comment_query(table) else {
        return Ok(None);
    };
    if Table::read(database, table).await?.is_none() {
        return Ok(None);
    }
    let rows = database.query(query).await?.rows;
    Ok(Some(
        rows.first()
            .map(|row| cell_text(row, 0))
            .unwrap_or_default(),
    ))
}

/// Creates an empty table with a comment. With `replaces`, the table of that name is dropped first.
pub(super) async fn create(
    sink: &mut SqlSink,
    table: &TableName,
    definition: Definition<'_>,
    mark: &str,
    replaces: bool,
    context: &SinkTaskContext,
) -> Result<(), Error> {
    let columns = columns(sink, definition).await?;
    let database = &mut sink.database;
    let dialect = database.dialect;
    let name = dialect.table(table);

    // `transact` expects a semicolon before each statement.
    let mut statements = String::new();
    if replaces {
        statements += &format!("; DROP TABLE {name}");
    }
    // Only PostgreSQL's tables have a schema here. IF NOT EXISTS would need the right to create schemas, even for
    // one that exists.
    if let TableName(Some(schema), _) = table {
        let query = format!(
            "SELECT 1 FROM pg_namespace WHERE nspname = {}",
            dialect.string(schema)
        );
        if database.query(query).await?.rows.is_empty() {
            statements += &format!("; CREATE SCHEMA {}", dialect.name(schema));
        }
    }

    let quoted = |column: &Column| dialect.name(&column.name);
    let list = Vec::from_iter(
        columns
            .iter()
            .map(|column| format!("{} {}", quoted(column), column.of)),
    );
    let key = definition
        .key
        .fields()
        .iter()
        .map(|field| dialect.name(&field.name));
    let key = Vec::from_iter(key).join(", ");
    statements += &format!(
        "; CREATE TABLE {name} ({}, PRIMARY KEY ({key}))",
        list.join(", ")
    );
    statements += &match dialect {
        Dialect::Postgres => format!("; COMMENT ON TABLE {name} IS {}", dialect.string(mark)),
        _ => format!(" COMMENT = {}", dialect.string(mark)),
    };

    tracing::info!("running {:?}", statements.trim_start_matches([';', ' ']));
    database.transact(&statements, context).await
}

/// Drops, renames, adds and converts columns until the table has those of the definition. Each step
/// can be repeated.
pub(super) async fn change(
    sink: &mut SqlSink,
    table: &TableName,
    topic: &str,
    definition: Definition<'_>,
    context: &SinkTaskContext,
) -> Result<(), Error> {
    let wanted = columns(sink, definition).await?;
    let database = &mut sink.database;
    let dialect = database.dialect;
    let following = Following {
        topic,
        fields: Fields::of_definition(definition),
        policy: Policy::Mirror,
    };
    // This drops and renames columns by the source's column ids, and returns the table as it is afterwards.
    let present = following.apply(database, table, context).await?;

    let altering = format!("ALTER TABLE {}", dialect.table(table));
    let mut has_new_columns = false;
    for Column { name, of, is_key } in &wanted {
        let quoted = dialect.name(name);
        let addition = match present.column_type(name) {
            None => format!("{altering} ADD COLUMN {quoted} {of}"),
            Some(present_type) if retyping(dialect, present_type, of) == Retyping::None => continue,
            // The column is converted in place. If the source has to read the table again for the new type,
            // converted values serve readers better than nulls until then.
            Some(_) => {
                let comment = present.comment(name);
                let mut conversion = dialect.modification(table, name, of, *is_key, comment);
                if dialect == Dialect::Postgres {
                    conversion += &format!(" USING {quoted}::text::{of}");
                }
                match alter(database, conversion, context).await {
                    Ok(()) => continue,
                    // The old values cannot be converted, so the column starts empty. A key cannot be emptied.
                    Err(error) if error.is_data() && !is_key => {
                        format!("{altering} DROP COLUMN {quoted}, ADD COLUMN {quoted} {of}")
                    }
                    Err(error) => return Err(error),
                }
            }
        };
        alter(database, addition, context).await?;
        has_new_columns = true;
    }

    // The new columns get their marks before they get values.
    if has_new_columns {
        following.apply(database, table, context).await?;
    }
    Ok(())
}

/// Returns the row's columns in their order, and then those that only the key has.
async fn columns(sink: &mut SqlSink, definition: Definition<'_>) -> Result<Vec<Column>, Error> {
    let Definition { key, row } = definition;
    let only_in_key = key
        .fields()
        .iter()
        .filter(|field| row.field_index(&field.name).is_none());

    let mut columns = Vec::new();
    for field in row.fields().iter().chain(only_in_key) {
        let is_key = key.field_index(&field.name).is_some();
        let null = Typed {
            schema: Some(&field.schema),
            value: &Value::Null,
        };
        let of = sink
            .layout
            .cell(&field.name, null, is_key)?
            .column_type
            .unwrap_or_default();
        columns.push(Column {
            name: field.name.clone(),
            of: sink.database.unpadded(&of).await?,
            is_key,
        });
    }
    Ok(columns)
}

/// Compares a type as the database prints it with one as the sink writes it.
fn retyping(dialect: Dialect, present: &str, wanted: &str) -> Retyping {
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
