//! The connection, catalog and literals of MySQL and MariaDB.

use klamm_connect_api::Error;
use klamm_connect_api::config::Settings;
use sqlx::mysql::{MySqlConnectOptions, MySqlRow, MySqlSslMode};
use sqlx::{AssertSqlSafe, ConnectOptions, Executor, MySqlConnection, Row};
use tokio::runtime::Handle;

use super::{Database, Dialect, OnRow, catalog_rows, connect, drain, key_by_places, port, setting};
use crate::sides::{Column, Layout, Login, TableName, Tables};
use crate::values::{Kind, Value, from_hex, number, time, to_hex};

/// Without modes, `CHAR` is not padded and a zero date can be compared. Each query sees the newest rows.
const SESSION: &str = "SET sql_mode = '', time_zone = '+00:00', autocommit = 1, sql_select_limit = 18446744073709551615;
    SET SESSION TRANSACTION READ ONLY";
/// The texts of these character sets survive the way to UTF-8 and back.
const EXACT_CHARSETS: [&str; 5] = ["utf8mb4", "utf8mb3", "utf8", "ascii", "latin1"];
/// The name of a type that stands for `CHAR` and `VARCHAR` in those character sets.
const EXACT_TEXT: &str = "exact text";

struct MySql {
    options: MySqlConnectOptions,
    runtime: Handle,
    /// `None` after a failure.
    connection: Option<MySqlConnection>,
}

pub(in crate::sides) fn of_source(
    settings: &Settings,
    login: &Login,
) -> Result<Box<dyn Tables>, Error> {
    let options = match &login.url {
        Some(url) => parse(url)?,
        None => source_options(settings)?,
    };
    open(options, login.password(settings, "database.password"))
}

pub(in crate::sides) fn of_sink(
    url: &str,
    settings: &Settings,
    login: &Login,
) -> Result<Box<dyn Tables>, Error> {
    let mut options = parse(url)?;
    if let Some(user) = setting(settings, "connection.user")
        && login.url.is_none()
    {
        options = options.username(user);
    }
    open(options, login.password(settings, "connection.password"))
}

fn parse(url: &str) -> Result<MySqlConnectOptions, Error> {
    url.parse()
        .map_err(|_| Error::config("the URL is not a MySQL URL"))
}

fn source_options(settings: &Settings) -> Result<MySqlConnectOptions, Error> {
    let text = |name| setting(settings, name).unwrap_or_default();
    let mode = match text("database.ssl.mode").to_ascii_lowercase().as_str() {
        "disabled" | "disable" => MySqlSslMode::Disabled,
        "" | "preferred" => MySqlSslMode::Preferred,
        "required" | "trust" => MySqlSslMode::Required,
        "verify_ca" | "verify-ca" => MySqlSslMode::VerifyCa,
        _ => MySqlSslMode::VerifyIdentity,
    };
    let options = MySqlConnectOptions::new()
        .host(text("database.hostname"))
        .port(port(settings, 3306)?)
        .username(text("database.user"))
        .ssl_mode(mode);
    Ok(match setting(settings, "database.ssl.truststore") {
        Some(file) => options.ssl_ca(file),
        None => options,
    })
}

fn open(
    mut options: MySqlConnectOptions,
    password: Option<&str>,
) -> Result<Box<dyn Tables>, Error> {
    if let Some(password) = password.filter(|password| !password.is_empty()) {
        options = options.password(password);
    }
    let mut mysql = MySql {
        // Statements hold the users' keys.
        options: options.charset("utf8mb4").disable_statement_logging(),
        runtime: Handle::current(),
        connection: None,
    };
    mysql.connection = Some(mysql.connect()?);
    Ok(Box::new(Database(Box::new(mysql))))
}

impl MySql {
    fn connect(&self) -> Result<MySqlConnection, Error> {
        connect(&self.runtime, async {
            let mut connection = self.options.connect().await?;
            connection.execute(sqlx::raw_sql(SESSION)).await?;
            Ok(connection)
        })
    }
}

impl Dialect for MySql {
    fn query(&mut self, sql: String, on_row: OnRow<'_>) -> Result<(), Error> {
        let mut connection = self.connection.take().map_or_else(|| self.connect(), Ok)?;
        let rows = connection.fetch(sqlx::raw_sql(AssertSqlSafe(sql)));
        drain(&self.runtime, rows, |row: &MySqlRow| {
            let cells = (0..row.len()).map(|index| row.try_get_unchecked(index));
            on_row(
                &cells
                    .collect::<Result<Vec<_>, _>>()
                    .map_err(super::failure)?,
            )
        })?;
        self.connection = Some(connection);
        Ok(())
    }

    /// Returns the table's columns and primary key; `None` if the catalog shows this user no such table.
    fn layout(&mut self, table: &TableName) -> Result<Option<Layout>, Error> {
        // The catalog's collation ignores case, so names are compared as bytes. The plain comparison beside that
        // lets the server open only that one table.
        let is = |column: &str, name: &str| {
            format!(
                "{column} = {0} AND CAST({column} AS BINARY) = {0}",
                string(name)
            )
        };
        let in_schema = match &table.schema {
            Some(schema) => is("table_schema", schema),
            None => "table_schema = DATABASE()".to_owned(),
        };
        let is_table = format!("{in_schema} AND {}", is("table_name", &table.table));

        let query = format!(
            "SELECT column_name, data_type, character_set_name, numeric_precision FROM information_schema.columns
             WHERE {is_table} ORDER BY ordinal_position"
        );
        let columns = Vec::from_iter(catalog_rows(self, query)?.iter().map(|row| column(row)));
        if columns.is_empty() {
            return Ok(None);
        }

        let query = format!(
            "SELECT column_name, seq_in_index FROM information_schema.statistics
             WHERE {is_table} AND index_name = 'PRIMARY'"
        );
        let parts = catalog_rows(self, query)?;
        // `key_by_places` orders the columns by `seq_in_index`, and leaves out those whose place is no number.
        let no_place = String::new();
        let place = |column: &Column| {
            parts
                .iter()
                .find(|part| part[0] == column.name)
                .map_or(&no_place, |part| &part[1])
        };

        let names = table.schema.iter().chain([&table.table]);
        Ok(Some(Layout {
            key: key_by_places(columns.iter().map(place)),
            from: Vec::from_iter(names.map(|name| self.quoted(name))).join("."),
            columns,
        }))
    }

    fn tables_query(&self, schemas: &[&str]) -> String {
        let schemas =
            String::from_iter(schemas.iter().map(|schema| format!(", {}", string(schema))));
        format!(
            "SELECT table_schema, table_name FROM information_schema.tables
             WHERE table_type LIKE '%BASE TABLE' AND table_schema IN (''{schemas}) ORDER BY 1, 2"
        )
    }

    fn quoted(&self, name: &str) -> String {
        format!("`{}`", name.replace('`', "``"))
    }

    fn selected(&self, column: &Column) -> String {
        let name = self.quoted(&column.name);
        match (column.type_name.split_once('('), &column.kind) {
            (Some(("bit", "1)")), _) => format!("{name} + 0"),
            (Some(("bit", width)), _) => {
                format!("LPAD(BIN({name}), {}, '0')", width.trim_end_matches(')'))
            }
            // The server prints only six digits of a FLOAT, and only the declared ones of a DOUBLE(M, D).
            (_, Kind::Float32 | Kind::Float64) => format!("{name} + 0e0"),
            // The driver knows neither of these types, and takes a zero date for a null.
            (_, Kind::Geometry | Kind::Array(_)) => format!("HEX({name})"),
            (_, Kind::Moment) => format!("CAST({name} AS CHAR)"),
            _ => name,
        }
    }

    fn value_reader(&self) -> fn(&Column, &[u8]) -> Value {
        |column, cell| match (&column.kind, str::from_utf8(cell)) {
            (Kind::Bytes, _) | (_, Err(_)) => Value::Bytes(cell.to_vec()),
            (Kind::Geometry, _) => from_hex(cell).map_or_else(|| Value::text(cell), Value::Bytes),
            (Kind::Array(_), _) => {
                from_hex(cell).map_or_else(|| Value::text(cell), |bytes| vector(&bytes))
            }
            (Kind::Float32, Ok(text)) => Kind::Float64.read(text),
            (kind, Ok(text)) => kind.read(text),
        }
    }

    fn literal(&self, column: &Column, value: &Value) -> Option<String> {
        Some(match (&column.kind, value) {
            // A number with an exponent would be a DOUBLE.
            (Kind::Number, Value::Number(digits))
                if is_ordered(column) && !digits.contains('e') =>
            {
                digits.clone()
            }
            (Kind::Text, Value::Text(text)) if is_ordered(column) => string(text),
            (Kind::Bytes, Value::Bytes(bytes)) => format!("X'{}'", to_hex(bytes)),
            (Kind::Moment, Value::Moment(us)) if time::has_plain_year(*us) => {
                format!("'{}'", time::moment_text(*us))
            }
            _ => return None,
        })
    }

    /// The server uses no index for a comparison of rows, so this one is spelled out.
    fn behind(&self, key: &[&Column], last: &[Vec<u8>]) -> Option<String> {
        let mut condition = "FALSE".to_owned();
        for (column, cell) in key.iter().zip(last).rev() {
            let text = str::from_utf8(cell);
            let literal = match column.kind {
                _ if !is_ordered(column) => return None,
                Kind::Number if cell.is_empty() => "0".to_owned(),
                Kind::Number => number::normalized(text.ok()?)?,
                Kind::Bytes => format!("X'{}'", to_hex(cell)),
                _ => string(text.ok()?),
            };
            let name = self.quoted(&column.name);
            condition = format!("({name} > {literal} OR {name} = {literal} AND {condition})");
        }
        Some(condition)
    }

    fn has_cased_names(&self) -> bool {
        false
    }
}

/// Reads a row of the catalog: the name, the type, the character set, and the precision.
fn column(row: &[String]) -> Column {
    let charset = row[2].as_str();
    let precision = row[3].as_str();
    let mut type_name = row[1].to_ascii_lowercase();
    let kind = match type_name.as_str() {
        "tinyint" | "smallint" | "mediumint" | "int" | "bigint" | "decimal" | "year" => {
            Kind::Number
        }
        // A single bit is compared as 0 or 1, and wider ones as a text of binary digits.
        "bit" if precision == "1" => Kind::Number,
        "float" => Kind::Float32,
        "double" => Kind::Float64,
        "binary" | "varbinary" | "tinyblob" | "blob" | "mediumblob" | "longblob" => Kind::Bytes,
        "date" | "datetime" | "timestamp" => Kind::Moment,
        "time" => Kind::Clock,
        "json" => Kind::Json,
        "vector" => Kind::Array(Box::new(Kind::Float32)),
        "geometry" | "point" | "linestring" | "polygon" | "multipoint" | "multilinestring"
        | "multipolygon" | "geometrycollection" | "geomcollection" => Kind::Geometry,
        _ => Kind::Text,
    };

    // The name carries what `selected` and `is_ordered` need to know. A `BIT` has at most 64 bits.
    match type_name.as_str() {
        "bit" => type_name = format!("bit({})", precision.parse().unwrap_or(64_u32)),
        "char" | "varchar" if EXACT_CHARSETS.contains(&charset) => {
            type_name = EXACT_TEXT.to_owned()
        }
        _ => {}
    }
    Column {
        name: row[0].clone(),
        kind,
        type_name,
        // The binlog has the values of generated columns, so a copy has them too.
        is_generated: false,
    }
}

/// Whether a column is ordered as its literals compare. An enum is ordered by its numbers, and a key on a `TEXT` or a
/// `BLOB` by its first bytes.
fn is_ordered(column: &Column) -> bool {
    match column.kind {
        Kind::Number => !["year", "bit(1)"].contains(&column.type_name.as_str()),
        Kind::Moment => true,
        _ => [EXACT_TEXT, "binary", "varbinary"].contains(&column.type_name.as_str()),
    }
}

/// Hexadecimal digits mean the same in every mode of the server.
fn string(text: &str) -> String {
    format!("_utf8mb4 X'{}'", to_hex(text.as_bytes()))
}

fn vector(bytes: &[u8]) -> Value {
    let floats = bytes.as_chunks().0.iter();
    Value::List(
        floats
            .map(|float| Value::float(f32::from_le_bytes(*float).into()))
            .collect(),
    )
}
