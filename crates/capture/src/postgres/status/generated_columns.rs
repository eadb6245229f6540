//! Names the generated columns that events lack, in the task's status.
//!
//! PostgreSQL's log has a stored one only from version 18 on, if the publication asks for it, and
//! never a virtual one.

use klamm_connect_api::Error;
use postgres_protocol::escape::escape_literal;

use crate::postgres::catalog::name_in;
use crate::postgres::identity::Publication;
use crate::postgres::settings::Capture;
use crate::postgres::wire::connection::Connection;

const SUBJECT: &str = "generated columns";

/// Keeps a warning in the status while a captured column is missing from events.
pub(crate) async fn warn(
    connection: &mut Connection,
    capture: &Capture,
    publication: &Publication,
) -> Result<(), Error> {
    let ids = Vec::from_iter(publication.published_ids().iter().map(u32::to_string)).join(",");
    let query = format!(
        "SELECT nspname, relname, attname, current_setting('server_version_num')::int >= 180000 AND EXISTS (
             SELECT FROM pg_publication_tables p WHERE (pubname, schemaname, tablename) = ({}, nspname, relname)
             AND to_jsonb(p) -> 'attnames' @> to_jsonb(attname))
         FROM pg_attribute JOIN pg_class c ON c.oid = attrelid JOIN pg_namespace n ON n.oid = relnamespace
         WHERE attrelid = ANY ('{{{ids}}}'::oid[]) AND attgenerated <> '' AND NOT attisdropped ORDER BY 1, 2, attnum",
        escape_literal(&capture.publication)
    );

    let mut missing = Vec::new();
    for row in connection.query(&query).await? {
        let (schema, table) = name_in(&row);
        let column = row.text(2);
        // Only the snapshots of Debezium's class name have such a column.
        let is_carried = row.text(3) == "t" && capture.is_debezium();
        if !is_carried
            && capture.includes(&schema, &table)?
            && capture.common.includes_column(&schema, &table, column)?
        {
            missing.push(format!("{schema}.{table}.{column}"));
        }
    }

    if missing.is_empty() {
        capture.warnings.clear(SUBJECT);
        return Ok(());
    }
    let message = format!(
        "change events omit generated columns, so they are empty or stale downstream; compute them downstream, and add \
         them to column.exclude.list: {}",
        missing.join(", ")
    );
    capture.warnings.set(SUBJECT, &message);
    Ok(())
}
