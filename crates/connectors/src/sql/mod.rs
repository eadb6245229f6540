//! The source and the sink for PostgreSQL, MySQL, MariaDB and SQLite.

mod capacity;
mod database;
mod debezium;
mod dialect;
mod row;
mod sink;
mod source;
mod table;

pub(crate) use self::sink::SqlSink;
pub(crate) use self::source::SqlSource;
