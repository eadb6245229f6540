//! PostgreSQL's connection, catalog and literals.

use std::fmt::Write;
use std::net::IpAddr;

use klamm_connect_api::config::Settings;
use klamm_connect_api::{Context, Error};
use sqlx::postgres::{PgConnectOptions, PgRow};
use sqlx::{AssertSqlSafe, ConnectOptions, Executor, PgConnection, Row, ValueRef};
use tokio::runtime::Handle;

use super::{Database, Dialect, OnRow, catalog_rows, connect, drain, key_by_places, port, setting};
use crate::sides::{Column, Layout, Login, TableName, Tables};
use crate::values::{Kind, Value, time, to_hex};

/// Fixes the text of values. With `row_security` off, a policy that would hide rows fails the query instead.
const SESSION: &str =
    "SET default_transaction_read_only = on; SET DateStyle = ISO; SET IntervalStyle = iso_8601;
    SET TimeZone = UTC; SET bytea_output = hex; SET extra_float_digits = 3; SET row_security = off;
    SET statement_timeout = 0";
const INVALID_URL: &str = "the URL is not a PostgreSQL URL";

struct Postgres {
    options: PgConnectOptions,
    runtime: Handle,
    /// `None` after a failure.
    connection: Option<PgConnection>,
}

pub(in crate::sides) fn of_source(
    settings: &Settings,
    login: &Login,
) -> Result<Box<dyn Tables>, Error> {
    let options = match &login.url {
        Some(url) => url.parse().map_err(|_| Error::config(INVALID_URL))?,
        None => source_options(settings)?,
    };
    open(options, login.password(settings, "database.password"))
}

pub(in crate::sides) fn of_sink(
    url: &str,
    settings: &Settings,
    login: &Login,
) -> Result<Box<dyn Tables>, Error> {
    let mut options: PgConnectOptions = url.parse().map_err(|_| Error::config(INVALID_URL))?;
    if let Some(user) = setting(settings, "connection.user")
        && login.url.is_none()
    {
        options = options.username(user);
    }
    open(options, login.password(settings, "connection.password"))
}

fn source_options(settings: &Settings) -> Result<PgConnectOptions, Error> {
    let text = |name| setting(settings, name).unwrap_or_default();
    let host = text("database.hostname");
    let mut options = PgConnectOptions::new_without_pgpass()
        .host(host)
        .port(port(settings, 5432)?)
        .username(text("database.user"))
        .database(text("database.dbname"));

    // The default is that of the connector.
    let is_local = host == "localhost"
        || host
            .parse()
            .is_ok_and(|address: IpAddr| address.is_loopback());
    let default = if is_local { "disable" } else { "verify-full" };
    let mode = setting(settings, "database.sslmode").unwrap_or(default);
    options = options.ssl_mode(mode.parse().context("database.sslmode is not valid")?);

    if let Some(file) = setting(settings, "database.sslrootcert") {
        options = options.ssl_root_cert(file);
    }
    if let Some((certificate, key)) =
        setting(settings, "database.sslcert").zip(setting(settings, "database.sslkey"))
    {
        options = options.ssl_client_cert(certificate).ssl_client_key(key);
    }
    Ok(options)
}

fn open(mut options: PgConnectOptions, password: Option<&str>) -> Result<Box<dyn Tables>, Error> {
    if let Some(password) = password {
        options = options.password(password);
    }
    let mut postgres = Postgres {
        // Statements hold the users' keys.
        options: options
            .application_name("klamm-verify")
            .disable_statement_logging(),
        runtime: Handle::current(),
        connection: None,
    };
    postgres.connection = Some(postgres.connect()?);
    Ok(Box::new(Database(Box::new(postgres))))
}

impl Postgres {
    fn connect(&self) -> Result<PgConnection, Error> {
        connect(&self.runtime, async {
            let mut connection = self.options.connect().await?;
            connection.execute(sqlx::raw_sql(SESSION)).await?;
            Ok(connection)
        })
    }
}

impl Dialect for Postgres {
    fn query(&mut self, sql: String, on_row: OnRow<'_>) -> Result<(), Error> {
        let mut connection = self.connection.take().map_or_else(|| self.connect(), Ok)?;
        let rows = connection.fetch(sqlx::raw_sql(AssertSqlSafe(sql)));
        drain(&self.runtime, rows, |row: &PgRow| {
            let mut cells = Vec::with_capacity(row.len());
            for index in 0..row.len() {
                let cell = row.try_get_raw(index).map_err(super::failure)?;
                let bytes = (!cell.is_null()).then(|| cell.as_bytes()).transpose();
                cells.push(bytes.map_err(|error| Error::new(error.to_string()))?);
            }
            on_row(&cells)
        })?;
        self.connection = Some(connection);
        Ok(())
    }

    /// Returns the table's columns and primary key; `None` if there is no such table.
    fn layout(&mut self, table: &TableName) -> Result<Option<Layout>, Error> {
        let parts = table.schema.iter().chain([&table.table]);
        let name = Vec::from_iter(parts.map(|part| self.quoted(part))).join(".");
        let id = format!("to_regclass({})", string(&name));
        let Some(class) = catalog_rows(
            self,
            format!("SELECT relkind FROM pg_class WHERE oid = {id}"),
        )?
        .pop() else {
            return Ok(None);
        };

        // Each step goes from a domain to its base, or from an array to its items. The last step has the type.
        // Only arrays with commas between their items are taken apart, and only once. A row has the four cells that
        // `column` reads, and then the column's place in the primary key, which is empty for other columns.
        let query = format!(
            "WITH RECURSIVE step (attnum, type, is_array, depth) AS (
                 SELECT attnum, atttypid, false, 0 FROM pg_attribute
                 WHERE attrelid = {id} AND attnum > 0 AND NOT attisdropped
                 UNION ALL
                 SELECT attnum, CASE typtype WHEN 'd' THEN typbasetype ELSE typelem END, is_array OR typtype <> 'd',
                     depth + 1
                 FROM step JOIN pg_type ON oid = type
                 WHERE typtype = 'd' OR typinput = 'array_in'::regproc AND typdelim = ',' AND NOT is_array)
             SELECT DISTINCT ON (attnum) attname, CASE WHEN typnamespace = 'pg_catalog'::regnamespace THEN typname END,
                 is_array, attgenerated <> '',
                 (SELECT array_position(conkey, attnum) FROM pg_constraint WHERE conrelid = attrelid AND contype = 'p')
             FROM step JOIN pg_attribute USING (attnum) JOIN pg_type t ON t.oid = type
             WHERE attrelid = {id} ORDER BY attnum, depth DESC"
        );
        let rows = catalog_rows(self, query)?;

        // A table that others inherit from is copied without their rows. A partitioned one has no rows of its own.
        let is_ordinary_table = class[0] == "r";
        let only = if is_ordinary_table { "ONLY " } else { "" };
        Ok(Some(Layout {
            columns: rows.iter().map(|row| column(row)).collect(),
            key: key_by_places(rows.iter().map(|row| &row[4])),
            from: format!("{only}{name}"),
        }))
    }

    fn tables_query(&self, _: &[&str]) -> String {
        "SELECT nspname, relname FROM pg_class JOIN pg_namespace n ON n.oid = relnamespace
         WHERE relkind IN ('r', 'p') AND NOT relispartition AND relpersistence <> 't'
             AND nspname NOT IN ('pg_catalog', 'information_schema') ORDER BY 1, 2"
            .to_owned()
    }

    fn quoted(&self, name: &str) -> String {
        format!("\"{}\"", name.replace('"', "\"\""))
    }

    fn selected(&self, column: &Column) -> String {
        self.quoted(&column.name)
    }

    fn value_reader(&self) -> fn(&Column, &[u8]) -> Value {
        |column, cell| match str::from_utf8(cell) {
            Ok(text) => column.kind.read(text),
            Err(_) => Value::Bytes(cell.to_vec()),
        }
    }

    fn literal(&self, column: &Column, value: &Value) -> Option<String> {
        Some(match (column.type_name.as_str(), value) {
            ("int2" | "int4" | "int8" | "numeric", Value::Number(digits)) => digits.clone(),
            ("text" | "varchar" | "bpchar", Value::Text(text)) if !text.contains('\0') => {
                string(text)
            }
            ("uuid", Value::Text(text)) if is_uuid(text) => string(text),
            ("bytea", Value::Bytes(bytes)) => string(&format!("\\x{}", to_hex(bytes))),
            ("date" | "timestamp" | "timestamptz", Value::Moment(us))
                if time::has_plain_year(*us) =>
            {
                string(&time::moment_text(*us))
            }
            _ => return None,
        })
    }

    /// Every type reads its own text back, and an index is ordered by the operators of this comparison.
    fn behind(&self, key: &[&Column], last: &[Vec<u8>]) -> Option<String> {
        let names = Vec::from_iter(key.iter().map(|column| self.quoted(&column.name)));
        let literals = last
            .iter()
            .map(|cell| str::from_utf8(cell).ok().map(string));
        let literals: Vec<String> = literals.collect::<Option<_>>()?;
        Some(format!(
            "({}) > ({})",
            names.join(", "),
            literals.join(", ")
        ))
    }

    fn has_cased_names(&self) -> bool {
        true
    }
}

/// Reads a row of the catalog: the name, the built-in type, and whether the column is an array and is generated.
fn column(row: &[String]) -> Column {
    let kind = match row[1].as_str() {
        "bool" => Kind::Boolean,
        "int2" | "int4" | "int8" | "numeric" => Kind::Number,
        "float4" => Kind::Float32,
        "float8" => Kind::Float64,
        "bytea" => Kind::Bytes,
        "date" | "timestamp" | "timestamptz" => Kind::Moment,
        "time" => Kind::Clock,
        "json" | "jsonb" => Kind::Json,
        _ => Kind::Text,
    };
    let is_array = row[2] == "t";
    Column {
        name: row[0].clone(),
        kind: if is_array {
            Kind::Array(Box::new(kind))
        } else {
            kind
        },
        type_name: format!("{}{}", row[1], if is_array { "[]" } else { "" }),
        is_generated: row[3] == "t",
    }
}

/// Returns a literal. It escapes most punctuation, because a repair puts it into a connector's setting. A `;` is
/// refused there, and a `${` would begin a variable.
fn string(text: &str) -> String {
    let mut literal = "E'".to_owned();
    for letter in text.chars() {
        if letter.is_ascii() && !letter.is_ascii_alphanumeric() && !" -_.:@".contains(letter) {
            let _ = write!(literal, "\\x{:02x}", u32::from(letter));
        } else {
            literal.push(letter);
        }
    }
    literal + "'"
}

fn is_uuid(text: &str) -> bool {
    let has_digits = text
        .bytes()
        .all(|byte| byte == b'-' || byte.is_ascii_hexdigit());
    has_digits && text.split('-').map(str::len).eq([8, 4, 4, 4, 12])
}
