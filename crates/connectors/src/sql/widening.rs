//! Widens the columns of the tables that the SQL sink has created, when a value needs that.
//!
//! A comment marks such a table. The type of any other table's column is its owner's decision, so the
//! sink only names the statement. SQLite's columns take any value, and cannot be altered.

use klamm_columns::plan;
use klamm_connect_api::Error;

use super::database::{Database, cell_text};
use super::dialect::{Dialect, TableName};
use super::row::Cell;
use super::table::Table;
use crate::types::Kind;

/// The comment of the sink's own tables. It must never change.
const MARK: &str = "Klamm created this table, and widens its columns.";
const MYSQL_PRECISION_MAX: i32 = 65;
const MYSQL_SCALE_MAX: i32 = 30;
/// MySQL's ALTER TABLE ends a transaction, so tasks take turns by a lock with this name.
const MYSQL_LOCK: &str = "klamm widening";

/// A column that cannot hold a value, with the type that can.
pub(super) struct Widening {
    column: String,
    from: String,
    /// The kind that the column needs, and whether it is part of the key.
    to: Kind,
    is_key: bool,
    is_required: bool,
    comment: String,
}

/// Returns the text after `CREATE TABLE name (..)` that marks the table as the sink's own.
pub(super) fn marking(dialect: Dialect, table: &TableName) -> String {
    let mark = dialect.string(MARK);
    match dialect {
        Dialect::Postgres => format!("; COMMENT ON TABLE {} IS {mark}", dialect.table(table)),
        Dialect::MySql => format!(" COMMENT = {mark}"),
        Dialect::Sqlite => String::new(),
    }
}

pub(super) async fn is_marked(database: &mut Database, table: &TableName) -> Result<bool, Error> {
    let Some(query) = database.dialect.comment_query(table) else {
        return Ok(false);
    };
    let rows = database.query(query).await?.rows;
    Ok(rows.iter().any(|row| cell_text(row, 0) == MARK))
}

/// Returns the kind of a column whose type the database prints so, if the plan may widen it.
pub(super) fn kind_of(dialect: Dialect, column_type: &str) -> Option<Kind> {
    let (name, arguments) = match column_type.split_once('(') {
        Some((name, rest)) => (name, rest.strip_suffix(')')?),
        None => (column_type, ""),
    };
    Some(match (dialect, name, arguments.split_once(',')) {
        (Dialect::Sqlite, ..) => return None,
        (_, "smallint", _) => Kind::Int16,
        (_, "integer" | "int", _) => Kind::Int32,
        (_, "bigint", _) => Kind::Int64,
        (_, "real" | "float", None) => Kind::Float32,
        (_, "numeric" | "decimal", Some((precision, scale))) => {
            Kind::decimal(Some(precision.parse().ok()?), scale.parse().ok()?)
        }
        (_, "numeric", None) => Kind::Numeric,
        (_, "uuid", _) => Kind::Uuid,
        _ => return None,
    })
}

impl Widening {
    /// Returns the changes that the table needs for these cells. With `rounds`, a column that rounds
    /// a value stays as it is.
    pub(super) fn needed(
        dialect: Dialect,
        table: &Table,
        cells: &[Cell],
        rounds: bool,
    ) -> Vec<Self> {
        let of_cell = |cell: &Cell| {
            let field = cell.kind?;
            let column = table.kind(cell)?;
            let to = plan::widened(column, field).filter(|to| is_exact(dialect, column, *to))?;

            let value = cell.literal.trim_start_matches('E').trim_matches('\'');
            let is_taken = cell.literal == "NULL"
                || plan::holds(column, field, value)
                || (rounds && field != Kind::Text && table.rounds(cell));
            if is_taken {
                return None;
            }
            Some(Self {
                column: cell.name.clone(),
                from: table.column_type(&cell.name)?.to_owned(),
                to,
                is_key: cell.is_key,
                is_required: table.requires(&cell.name),
                comment: table.comment(&cell.name).to_owned(),
            })
        };
        cells.iter().filter_map(of_cell).collect()
    }

    /// Returns a sentence that names the column, and the statement that widens it.
    pub(super) fn advice(&self, dialect: Dialect, table: &TableName) -> String {
        let column_type = dialect.type_of(self.to, self.is_key);
        format!(
            "The column {} of type {} is too narrow; run {}",
            self.column,
            self.from,
            self.statement(dialect, table, &column_type)
        )
    }

    fn statement(&self, dialect: Dialect, table: &TableName, column_type: &str) -> String {
        let Self {
            column, comment, ..
        } = self;
        dialect.modification(table, column, column_type, self.is_required, comment)
    }
}

/// Whether the database has a type of this kind that keeps all values of the column.
fn is_exact(dialect: Dialect, column: Kind, to: Kind) -> bool {
    match (dialect, to) {
        (Dialect::MySql, Kind::Decimal { precision, scale }) => {
            precision.is_some_and(|digits| digits <= MYSQL_PRECISION_MAX)
                && scale <= MYSQL_SCALE_MAX
        }
        (Dialect::MySql, Kind::Numeric) => !matches!(column, Kind::Decimal { .. }),
        _ => true,
    }
}

/// Widens the columns that the cells need.
///
/// It plans under a lock, from the table as it is then. Another task may have widened a column
/// further, and a plan from an older type would cut that one's values.
pub(super) async fn widen(
    database: &mut Database,
    name: &TableName,
    cells: &[Cell],
    rounds: bool,
) -> Result<(), Error> {
    let dialect = database.dialect;
    // SQLite never gets here, so the other case is MySQL, whose GET_LOCK returns 1 on success.
    let release = if dialect == Dialect::Postgres {
        let lock = format!("BEGIN; LOCK TABLE {}", dialect.table(name));
        database.query(lock).await?;
        "COMMIT".to_owned()
    } else {
        let lock = format!("SELECT GET_LOCK('{MYSQL_LOCK}', @@lock_wait_timeout)");
        let rows = database.query(lock).await?.rows;
        if !rows.iter().any(|row| cell_text(row, 0) == "1") {
            return Err(Error::retriable("another task is widening a column"));
        }
        format!("DO RELEASE_LOCK('{MYSQL_LOCK}')")
    };

    // The block catches its errors, so that the lock is released in any case.
    let altering = async {
        // The caller reads the table again, and reports one that was dropped.
        let Some(table) = Table::read(database, name).await? else {
            return Ok(());
        };
        for widening in Widening::needed(dialect, &table, cells, rounds) {
            let column_type = dialect.type_of(widening.to, widening.is_key);
            // A text key of MySQL gets a collation in which blanks at the end count.
            let column_type = database.unpadded(&column_type).await?;
            let statement = widening.statement(dialect, name, &column_type);

            tracing::info!("running {statement:?}");
            database.query(statement).await?;
        }
        Ok(())
    };
    let altered: Result<(), Error> = altering.await;
    let released = database.query(release).await;
    altered.and(released.map(drop))
}
