//! The source and the sink for PostgreSQL, MySQL, MariaDB and SQLite.

mod capacity;
mod check;
mod copy;
mod database;
mod dialect;
mod feed;
mod following;
mod identity;
mod jdbc;
mod probe;
mod row;
mod script;
mod sink;
mod source;
mod table;
mod widening;

pub(crate) use self::copy::CopySink;
pub(crate) use self::jdbc::{DebeziumSink, JdbcSink, JdbcSource};
pub(crate) use self::sink::SqlSink;
pub(crate) use self::source::SqlSource;
