//! The readers of a database and of its copies.

mod background;
#[cfg(feature = "iceberg")]
mod iceberg;
#[cfg(feature = "mongodb")]
mod mongodb;
#[cfg(any(feature = "postgres", feature = "mysql"))]
mod sql;
mod topics;

use std::fmt;

use klamm_client::ConsumerConfig;
use klamm_connect_api::Error;
use klamm_connect_api::config::Settings;

use crate::values::{Kind, Value};

/// A source or a copy.
pub struct Side(pub(crate) Box<dyn Tables>);

/// A table's name as one side has it, without quotes.
#[derive(Debug, Clone, PartialEq)]
pub struct TableName {
    /// The schema, database or namespace. `None` stands for the connection's default.
    pub schema: Option<String>,
    /// The table or collection.
    pub table: String,
}

/// Replacements for the way to a database that a connector's settings name.
#[derive(Clone, Default)]
pub struct Login {
    /// Takes the place of the host, the user and the options.
    pub url: Option<String>,
    /// Takes the place of the password.
    pub password: Option<String>,
}

/// The columns of a table.
#[derive(Debug, Clone, Default, PartialEq)]
pub(crate) struct Layout {
    pub(crate) columns: Vec<Column>,
    /// The indexes of the primary key's columns, in the key's order. Empty if the side knows no key.
    pub(crate) key: Vec<usize>,
    /// The table as a query has to name it.
    pub(crate) from: String,
}

#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Column {
    pub(crate) name: String,
    pub(crate) kind: Kind,
    /// The side's own name of the type.
    pub(crate) type_name: String,
    pub(crate) is_generated: bool,
}

/// The columns of a table that a comparison reads.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Projection {
    pub(crate) table: TableName,
    pub(crate) layout: Layout,
    /// Indexes into the layout. The columns of the key that is compared come first.
    pub(crate) columns: Vec<usize>,
}

/// Gets the values of a row, in the order of [`Projection::columns`].
pub(crate) type RowVisitor<'v> = &'v mut dyn FnMut(Vec<Value>) -> Result<(), Error>;

pub(crate) trait Tables: Send {
    /// `None` if the table does not exist.
    fn describe(&mut self, table: &TableName) -> Result<Option<Layout>, Error>;

    /// Describes a table that is the copy of one with this layout.
    fn describe_copy(
        &mut self,
        table: &TableName,
        _source: &Layout,
    ) -> Result<Option<Layout>, Error> {
        self.describe(table)
    }

    /// Visits each row once, or the rows that meet a [condition](Tables::condition).
    fn read(
        &mut self,
        reading: &Projection,
        condition: Option<&str>,
        visit: RowVisitor<'_>,
    ) -> Result<(), Error>;

    /// Returns a condition that the rows with these keys meet, and perhaps others.
    ///
    /// `None` unless it is sure to find them all. A row that a lookup misses would count as deleted, and then as equal.
    fn condition(&self, _reading: &Projection, _keys: &[Vec<Value>]) -> Option<String> {
        None
    }

    /// Returns the tables that a capture could read, in these schemas where each schema is a database.
    fn list(&mut self, _schemas: &[&str]) -> Result<Vec<TableName>, Error> {
        Ok(Vec::new())
    }

    /// Whether the side tells two names of columns apart that differ only in case.
    fn has_cased_names(&self) -> bool {
        true
    }
}

impl Side {
    /// Opens the database that the settings of a `postgres-source`, a `mysql-source` or a `mongodb-source` name.
    #[cfg_attr(
        not(any(feature = "postgres", feature = "mysql", feature = "mongodb")),
        expect(unused_variables)
    )]
    pub fn source(settings: &Settings, login: &Login) -> Result<Self, Error> {
        let class = settings.get("connector.class").map_or("", String::as_str);
        let tables: Result<Box<dyn Tables>, Error> = match class {
            #[cfg(feature = "postgres")]
            "postgres-source" => sql::postgres::of_source(settings, login),
            #[cfg(feature = "mysql")]
            "mysql-source" => sql::mysql::of_source(settings, login),
            #[cfg(feature = "mongodb")]
            "mongodb-source" => mongodb::open(settings, login),
            _ => Err(lacking(class)),
        };
        tables.map(Self)
    }

    /// Opens the database that the `connection.*` settings of a sink name.
    pub fn sql(settings: &Settings, login: &Login) -> Result<Self, Error> {
        let url = login.url.as_ref().or(settings.get("connection.url"));
        let url = url.map_or("", |url| url.trim_start_matches("jdbc:"));
        let scheme = url.split_once(':').map_or("", |(scheme, _)| scheme);
        let tables: Result<Box<dyn Tables>, Error> = match scheme {
            #[cfg(feature = "postgres")]
            "postgres" | "postgresql" => sql::postgres::of_sink(url, settings, login),
            #[cfg(feature = "mysql")]
            "mysql" | "mariadb" => sql::mysql::of_sink(url, settings, login),
            _ => Err(lacking("this kind of URL")),
        };
        tables.map(Self)
    }

    /// Opens the topics of a copy. The consumer has to read only committed records, and to report their end.
    pub fn topics(config: ConsumerConfig) -> Result<Self, Error> {
        topics::open(config).map(Self)
    }

    /// Returns the tables of a SQL source that are not among these.
    pub fn other_tables(&mut self, known: &[TableName]) -> Result<Vec<TableName>, Error> {
        let mut schemas = Vec::from_iter(known.iter().filter_map(|name| name.schema.as_deref()));
        schemas.sort_unstable();
        schemas.dedup();
        let mut tables = self.0.list(&schemas)?;
        tables.retain(|table| !known.contains(table));
        Ok(tables)
    }

    /// Opens the catalog that the settings of an `iceberg-sink` name.
    pub fn iceberg(settings: &Settings) -> Result<Self, Error> {
        #[cfg(feature = "iceberg")]
        return iceberg::open(settings).map(Self);
        #[cfg(not(feature = "iceberg"))]
        return Err(lacking(
            settings.get("connector.class").map_or("", String::as_str),
        ));
    }
}

impl Login {
    /// Returns the password to send: the given one, or else that of the settings unless a URL replaces them.
    fn password<'a>(&'a self, settings: &'a Settings, setting: &str) -> Option<&'a str> {
        let stored = if self.url.is_none() {
            settings.get(setting)
        } else {
            None
        };
        self.password.as_ref().or(stored).map(String::as_str)
    }
}

impl fmt::Display for TableName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.schema {
            Some(schema) => write!(f, "{schema}.{}", self.table),
            None => f.write_str(&self.table),
        }
    }
}

fn lacking(what: &str) -> Error {
    Error::config(format!(
        "this build of Klamm has no reader for {what}; a build without --no-default-features reads PostgreSQL, MySQL, MongoDB and Iceberg"
    ))
}
