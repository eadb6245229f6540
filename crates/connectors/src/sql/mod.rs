//! The source and the sink for PostgreSQL, MySQL, MariaDB and SQLite.

mod database;
mod dialect;
mod row;
mod sink;
mod source;

pub(crate) use self::sink::SqlSink;
pub(crate) use self::source::SqlSource;
