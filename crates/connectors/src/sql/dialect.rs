//! The differences between the databases. Every name and value in a statement is quoted here.
//!
//! Values are literals and not parameters, because PostgreSQL converts a literal to whatever type its column
//! has, and because a whole batch then takes one message. The quoting holds in every mode of a server.

use klamm_connect_api::Error;
use klamm_connect_api::data::{Schema, Type, Value, json};

use crate::change::Typed;
use crate::logical::{self, finer_digits};
use crate::types::{Kind, moment_text, to_hex};

/// The largest integer of MySQL, which an error quotes if an upsert has met another row.
pub(super) const OVERFLOW: &str = "18446744073709551615";
/// The collation of new text keys in MySQL, until a better one is found. It takes `a` and `a ` for one key.
pub(super) const PADDED_COLLATION: &str = "utf8mb4_bin";
/// Finds the binary collation that does not pad. MySQL and MariaDB name it differently.
pub(super) const COLLATION_QUERY: &str = "SELECT collation_name FROM information_schema.collations
    WHERE collation_name IN ('utf8mb4_0900_bin', 'utf8mb4_nopad_bin') ORDER BY 1 DESC";

#[derive(Clone, Copy, PartialEq)]
pub(super) enum Dialect {
    Postgres,
    MySql,
    Sqlite,
}

/// A table's name, after that of its schema or database if it has one.
#[derive(Clone, PartialEq, Eq, Hash)]
pub(super) struct TableName(pub(super) Option<String>, pub(super) String);

impl TableName {
    pub(super) fn parse(text: &str) -> Self {
        text.split_once('.').map_or_else(
            || Self(None, text.to_owned()),
            |(schema, name)| Self(Some(schema.to_owned()), name.to_owned()),
        )
    }
}

impl Dialect {
    /// Quotes a name. SQLite gets backticks too, since it reads an unknown name in double quotes as
    /// a string.
    pub(super) fn name(self, name: &str) -> String {
        let quote = if self == Self::Postgres { "\"" } else { "`" };
        [quote, &name.replace(quote, &quote.repeat(2)), quote].concat()
    }

    /// Refuses a name that the database would cut short or not accept.
    pub(super) fn check_name(self, name: &str) -> Result<(), Error> {
        let is_too_long = match self {
            Self::Postgres => name.len() > 63,
            Self::MySql => name.chars().count() > 64,
            Self::Sqlite => false,
        };
        if name.is_empty() || is_too_long || name.contains('\0') {
            return Err(Error::data(format!(
                "{name:?} cannot be the name of a table or column"
            )));
        }
        Ok(())
    }

    /// Returns the form in which the database compares names of columns.
    pub(super) fn folded(self, name: &str) -> String {
        if self == Self::Postgres {
            name.to_owned()
        } else {
            name.to_ascii_lowercase()
        }
    }

    pub(super) fn table(self, TableName(schema, name): &TableName) -> String {
        schema
            .iter()
            .chain([name])
            .map(|part| self.name(part))
            .collect::<Vec<_>>()
            .join(".")
    }

    pub(super) fn string(self, text: &str) -> String {
        match self {
            // The server then refuses the NUL character as bad data.
            Self::Postgres => {
                format!(
                    "E'{}'",
                    text.replace('\\', "\\\\")
                        .replace('\'', "''")
                        .replace('\0', "\\000")
                )
            }
            Self::MySql if text.contains(['\\', '\0']) => {
                format!("_utf8mb4 X'{}'", to_hex(text.as_bytes()))
            }
            Self::Sqlite if text.contains('\0') => {
                format!("CAST(X'{}' AS TEXT)", to_hex(text.as_bytes()))
            }
            _ => format!("'{}'", text.replace('\'', "''")),
        }
    }

    pub(super) fn literal(self, field: Typed<'_>) -> String {
        if self == Self::MySql
            && kind(field) == Some(Kind::Instant)
            && let Some(us) = Kind::Instant.micros(field.value)
        {
            return self.string(&moment_text(us, Some(finer_digits(field.value))));
        }
        match field.value {
            Value::Null => "NULL".to_owned(),
            _ if self == Self::Postgres => self.string(&postgres_text(field)),
            Value::Bytes(bytes) => format!("X'{}'", to_hex(bytes)),
            Value::Boolean(truth) => u8::from(*truth).to_string(),
            _ if field.readable().as_f64().is_some_and(f64::is_finite) => field.text(),
            _ => self.string(&text(field)),
        }
    }

    /// Returns the type for a new column; `None` for a null without a schema.
    pub(super) fn column_type(self, field: Typed<'_>, is_key: bool) -> Option<String> {
        Some(match (self, array_items(field), kind(field)?) {
            (Self::Postgres, Some(items), _) => {
                let logical = logical::read(Typed {
                    schema: Some(items),
                    value: &Value::Null,
                })
                .ok()
                .flatten();
                format!(
                    "{}[]",
                    self.type_name(
                        logical.map_or_else(|| Kind::of_schema(items), |logical| logical.kind),
                        false
                    )
                )
            }
            (_, _, kind) => self.type_of(kind, is_key),
        })
    }

    /// Returns the type for a column that is no array.
    pub(super) fn type_of(self, kind: Kind, is_key: bool) -> String {
        match (self, kind) {
            (
                Self::Postgres,
                Kind::Decimal {
                    precision: Some(precision),
                    scale,
                },
            ) => format!("numeric({precision},{scale})"),
            (Self::MySql, Kind::Decimal { precision, scale }) => {
                format!("DECIMAL({},{scale})", precision.unwrap_or(65).min(65))
            }
            _ => self.type_name(kind, is_key).to_owned(),
        }
    }

    fn type_name(self, kind: Kind, is_key: bool) -> &'static str {
        // The names are in the order of the dialects: PostgreSQL, MySQL and SQLite.
        let names = match kind {
            Kind::Boolean => ["boolean", "BOOLEAN", "BOOLEAN"],
            Kind::Int16 => ["smallint", "SMALLINT", "INTEGER"],
            Kind::Int32 => ["integer", "INT", "INTEGER"],
            Kind::Int64 => ["bigint", "BIGINT", "INTEGER"],
            Kind::Float32 => ["real", "FLOAT", "REAL"],
            Kind::Float64 => ["double precision", "DOUBLE", "REAL"],
            // MySQL's default collation would take `a` and `A` for one key.
            Kind::Text if is_key => ["text", "VARCHAR(255) COLLATE utf8mb4_bin", "TEXT"],
            Kind::Text => ["text", "LONGTEXT CHARACTER SET utf8mb4", "TEXT"],
            Kind::Bytes if is_key => ["bytea", "VARBINARY(255)", "BLOB"],
            Kind::Bytes => ["bytea", "LONGBLOB", "BLOB"],
            // SQLite's NUMERIC would round to a float.
            Kind::Decimal { .. } | Kind::Numeric => ["numeric", "DECIMAL(65,30)", "TEXT"],
            Kind::Json => ["jsonb", "JSON", "TEXT"],
            Kind::Uuid => ["uuid", "CHAR(36)", "TEXT"],
            Kind::Date => ["date", "DATE", "TEXT"],
            Kind::Time => ["time", "TIME(6)", "TEXT"],
            Kind::Timestamp => ["timestamp", "DATETIME(6)", "TEXT"],
            Kind::Instant => ["timestamptz", "DATETIME(6)", "TEXT"],
        };
        names[self as usize]
    }

    /// Returns the kind for the driver's name of a type.
    pub(super) fn kind_of(self, type_name: &str) -> Kind {
        match (self, type_name) {
            (Self::Sqlite, "BOOLEAN") | (_, "BOOL") => Kind::Boolean,
            (_, "INTEGER" | "INT8" | "BIGINT" | "INT UNSIGNED") => Kind::Int64,
            (_, "REAL" | "FLOAT8" | "DOUBLE") => Kind::Float64,
            (Self::Postgres, "BIT") => Kind::Text,
            (_, "BYTEA" | "BINARY" | "VARBINARY" | "BIT" | "GEOMETRY") => Kind::Bytes,
            _ if type_name.ends_with("BLOB") => Kind::Bytes,
            (Self::Sqlite, _) => Kind::Text,
            // MySQL's BOOLEAN is a TINYINT and may hold any of its numbers.
            (_, "INT2" | "BOOLEAN" | "TINYINT" | "TINYINT UNSIGNED" | "SMALLINT" | "YEAR") => {
                Kind::Int16
            }
            (_, "INT4" | "INT" | "SMALLINT UNSIGNED" | "MEDIUMINT" | "MEDIUMINT UNSIGNED") => {
                Kind::Int32
            }
            (_, "FLOAT4" | "FLOAT") => Kind::Float32,
            (_, "NUMERIC" | "DECIMAL" | "BIGINT UNSIGNED") => Kind::Numeric,
            (_, "JSON" | "JSONB") => Kind::Json,
            (_, "UUID") => Kind::Uuid,
            (_, "DATE") => Kind::Date,
            (Self::Postgres, "TIME") => Kind::Time,
            (Self::Postgres, "TIMESTAMP") | (_, "DATETIME") => Kind::Timestamp,
            (_, "TIMESTAMP" | "TIMESTAMPTZ") => Kind::Instant,
            _ => Kind::Text,
        }
    }

    /// Returns the query for a table's columns: name, type, 1 for `NOT NULL`, 1 for a column that counts up by
    /// itself, PostgreSQL's kind of identity, the comment, and MySQL's collation. It finds none if the table is missing.
    pub(super) fn columns_query(self, table: &TableName) -> String {
        match self {
            Self::Postgres => format!(
                "SELECT attname::text,
                     CASE WHEN typtype = 'd' THEN format_type(typbasetype, typtypmod)
                         WHEN typname = 'money' THEN 'numeric(19,' || scale(0::money::numeric) || ')'
                         ELSE format_type(atttypid, atttypmod) END,
                     attnotnull::int::text,
                     (attidentity <> '' OR pg_get_expr(adbin, adrelid) LIKE 'nextval(%')::int::text, attidentity::text,
                     col_description(attrelid, attnum)
                 FROM pg_attribute JOIN pg_type t ON t.oid = atttypid
                     LEFT JOIN pg_attrdef ON adrelid = attrelid AND adnum = attnum
                 WHERE attrelid = to_regclass({}) AND attnum > 0 AND NOT attisdropped ORDER BY attnum",
                self.string(&self.table(table))
            ),
            Self::MySql => {
                format!(
                    "SELECT column_name, column_type, is_nullable = 'NO', extra LIKE '%auto_increment%', '',
                         column_comment, collation_name
                     FROM information_schema.columns WHERE {}",
                    self.is_table(table)
                )
            }
            Self::Sqlite => {
                format!("SELECT name, type, `notnull` OR pk > 0, pk = 1 AND upper(type) = 'INTEGER' FROM pragma_table_info({})", self.string(&table.1))
            }
        }
    }

    /// Returns the statement that gives a column another type. MySQL's would forget the rest of it.
    pub(super) fn modification(
        self,
        table: &TableName,
        column: &str,
        column_type: &str,
        is_required: bool,
        comment: &str,
    ) -> String {
        let [table, column] = [self.table(table), self.name(column)];
        if self == Self::Postgres {
            return format!("ALTER TABLE {table} ALTER {column} TYPE {column_type}");
        }

        let mut statement = format!("ALTER TABLE {table} MODIFY {column} {column_type}");
        if is_required {
            statement += " NOT NULL";
        }
        if !comment.is_empty() {
            statement += &format!(" COMMENT '{}'", comment.replace(['\'', '\\'], "''"));
        }
        statement
    }

    /// Returns the query for a table's comment. `None` for SQLite, which has none.
    pub(super) fn comment_query(self, table: &TableName) -> Option<String> {
        match self {
            Self::Postgres => Some(format!(
                "SELECT obj_description(to_regclass({}), 'pg_class')",
                self.string(&self.table(table))
            )),
            Self::MySql => Some(format!(
                "SELECT table_comment FROM information_schema.tables WHERE {}",
                self.is_table(table)
            )),
            Self::Sqlite => None,
        }
    }

    /// Returns MySQL's query for the names of a table's unique keys, each with a column.
    pub(super) fn unique_keys_query(self, table: &TableName) -> String {
        let condition = self.is_table(table);
        format!(
            "SELECT index_name, column_name FROM information_schema.statistics WHERE non_unique = 0 AND {condition}"
        )
    }

    /// Returns MySQL's query that finds a row if the table's engine has no transactions.
    pub(super) fn no_transactions_query(self, table: &TableName) -> String {
        let condition = self.is_table(table);
        format!(
            "SELECT 1 FROM information_schema.tables JOIN information_schema.engines USING (engine) WHERE transactions = 'NO' AND {condition}"
        )
    }

    fn is_table(self, TableName(schema, name): &TableName) -> String {
        let schema = schema
            .as_ref()
            .map_or_else(|| "DATABASE()".to_owned(), |schema| self.string(schema));
        format!(
            "table_name = {} AND table_schema = {schema}",
            self.string(name)
        )
    }

    /// Returns the clause that makes an `INSERT` an upsert, from quoted names. There is at least one key.
    pub(super) fn upsert(self, keys: &[String], others: &[String]) -> String {
        if self == Self::MySql {
            // Any unique key fires this clause. The sum overflows, and so fails, if it has found another row.
            // That includes one whose key only a collation takes for the same.
            let is_same: Vec<_> = keys
                .iter()
                .map(|key| format!("CAST({key} AS BINARY) <=> CAST(VALUES({key}) AS BINARY)"))
                .collect();
            // For the same row the sum adds 0, and the first key column is assigned to itself.
            let guard = format!(
                "{0} = IF({OVERFLOW} + (NOT ({1})), {0}, NULL)",
                keys[0],
                is_same.join(" AND ")
            );
            let assignments: String = others
                .iter()
                .map(|name| format!(", {name} = VALUES({name})"))
                .collect();
            return format!(" ON DUPLICATE KEY UPDATE {guard}{assignments}");
        }

        let assignments: Vec<_> = others
            .iter()
            .map(|name| format!("{name} = excluded.{name}"))
            .collect();
        let action = if others.is_empty() {
            "NOTHING".to_owned()
        } else {
            format!("UPDATE SET {}", assignments.join(", "))
        };
        format!(" ON CONFLICT ({}) DO {action}", keys.join(", "))
    }

    /// Returns the condition that a quoted column lies in a second that ended at least `seconds` ago.
    pub(super) fn is_older(self, column: &str, seconds: i64) -> String {
        match self {
            Self::Postgres => {
                format!("{column} < date_trunc('second', now()) - interval '{seconds} seconds'")
            }
            Self::MySql => format!("{column} < NOW() - INTERVAL {seconds} SECOND"),
            // A number that is too large for seconds is in milliseconds.
            Self::Sqlite => {
                format!(
                    "coalesce(unixepoch({column}, 'auto'), {column} / 1000) < unixepoch() - {seconds}"
                )
            }
        }
    }
}

fn kind(field: Typed<'_>) -> Option<Kind> {
    field
        .schema
        .map(Kind::of_schema)
        .or_else(|| Kind::of_value(field.value))
}

/// Returns the schema of the items, if PostgreSQL stores the field as an array and not as JSON.
fn array_items(field: Typed<'_>) -> Option<&Schema> {
    field
        .schema
        .filter(|schema| schema.kind() == Type::Array)?
        .value_schema()
        .filter(|items| items.kind().is_primitive())
}

/// Returns a value as PostgreSQL reads it.
pub(super) fn postgres_text(field: Typed<'_>) -> String {
    match field.value {
        Value::Bytes(bytes) => format!("\\x{}", to_hex(bytes)),
        Value::Array(items) if array_items(field).is_some() => {
            let quoted = items.iter().map(|item| match item {
                Value::Null => "NULL".to_owned(),
                _ => format!(
                    "\"{}\"",
                    postgres_text(field.item(item))
                        .replace('\\', "\\\\")
                        .replace('"', "\\\"")
                ),
            });
            format!("{{{}}}", quoted.collect::<Vec<_>>().join(","))
        }
        _ => text(field),
    }
}

/// A placeholder keeps the form of its type, since its column may have to accept it.
fn text(field: Typed<'_>) -> String {
    if field.is_unchanged() {
        json::to_unquoted(field.value)
    } else {
        field.text()
    }
}
