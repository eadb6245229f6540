//! Names the unlogged tables in a copy's status. No publication can have them, so the copy lacks them.

use klamm_connect_api::Error;

use crate::postgres::catalog::name_in;
use crate::postgres::settings::Capture;
use crate::postgres::wire::connection::Connection;

const SUBJECT: &str = "unlogged tables";

/// Keeps a warning in the status while the settings choose such a table.
pub(crate) async fn warn(connection: &mut Connection, capture: &Capture) -> Result<(), Error> {
    let query = "SELECT nspname, relname FROM pg_class JOIN pg_namespace n ON n.oid = relnamespace
                 WHERE relpersistence = 'u' AND relkind = 'r' ORDER BY 1, 2";
    let mut missing = Vec::new();
    for row in connection.query(query).await? {
        let (schema, table) = name_in(&row);
        if capture.includes(&schema, &table)? {
            missing.push(format!("{schema}.{table}"));
        }
    }

    if missing.is_empty() {
        capture.warnings.clear(SUBJECT);
        return Ok(());
    }
    let message = format!(
        "unlogged tables are not copied; run ALTER TABLE with SET LOGGED, or exclude them: {}",
        missing.join(", ")
    );
    capture.warnings.set(SUBJECT, &message);
    Ok(())
}
