//! Finds the facts about a copy's source that its status shows as notes: they need no action now, but would surprise
//! a reader of the copy or an operator later.

use klamm_connect_api::Error;

use crate::engine::{Inspection, Name};
use crate::postgres::catalog::name_in;
use crate::postgres::identity::Publication;
use crate::postgres::settings::Capture;
use crate::postgres::start::FAILOVER_VERSION;
use crate::postgres::wire::connection::Connection;

/// The tables that one note names.
const NAMED_TABLES_MAX: usize = 20;

pub(crate) async fn run(
    connection: &mut Connection,
    capture: &Capture,
    publication: &Publication,
    time_ms: i64,
) -> Result<Inspection, Error> {
    let mut notes = Vec::new();
    let parents = parents(connection, publication).await?;
    notes.extend(listed(parents.iter()).map(|names| {
        format!(
            "the target has no table inheritance, so child tables are copied as separate tables, and these parent \
             tables have only their own rows: {names}"
        )
    }));
    notes.extend(
        listed(publication.of_extensions.iter())
            .map(|names| format!("these tables belong to extensions and are not copied: {names}")),
    );

    // A standby shows as a physical slot, or as a WAL sender without a logical slot.
    let query = format!(
        "SELECT CASE WHEN pg_is_in_recovery() THEN pg_last_wal_replay_lsn() ELSE pg_current_wal_lsn() END - restart_lsn,
             wal_status, to_jsonb(s) ->> 'failover', current_setting('server_version_num')::int / 10000 >= {FAILOVER_VERSION},
             EXISTS (SELECT FROM pg_replication_slots WHERE slot_type = 'physical') OR EXISTS (
                 SELECT FROM pg_stat_replication r JOIN pg_stat_activity a USING (pid) WHERE datid IS NULL)
         FROM pg_replication_slots s WHERE slot_name = '{}'",
        capture.slot
    );
    let slot = connection.query(&query).await?.pop();
    if let Some(row) = &slot {
        let name = &capture.slot;
        if row.text(1) == "lost" {
            notes.push(format!(
                "PostgreSQL has invalidated the slot {name}, so the copy needs klamm database resync --restart"
            ));
        }
        if row.text(4) == "t" && row.text(2) != "true" {
            let remedy = if row.text(3) == "t" {
                "set source.slot.failover=true"
            } else {
                "that needs PostgreSQL 17"
            };
            notes.push(format!(
                "the source has a standby, but the slot {name} would not survive a failover; {remedy}"
            ));
        }
    }

    Ok(Inspection {
        time_ms,
        retained_bytes: slot.and_then(|row| row.text(0).parse().ok()),
        notes,
    })
}

/// Returns the published tables that others inherit from.
async fn parents(
    connection: &mut Connection,
    publication: &Publication,
) -> Result<Vec<Name>, Error> {
    let ids = Vec::from_iter(publication.published_ids().iter().map(u32::to_string)).join(",");
    let query = format!(
        "SELECT nspname, relname FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace
         WHERE relkind = 'r' AND c.oid = ANY ('{{{ids}}}'::oid[]) AND c.oid IN (SELECT inhparent FROM pg_inherits)
         ORDER BY 1, 2"
    );
    Ok(connection
        .query(&query)
        .await?
        .iter()
        .map(name_in)
        .collect())
}

/// `None` if there are no names.
fn listed<'n>(names: impl ExactSizeIterator<Item = &'n Name>) -> Option<String> {
    let more = names.len().saturating_sub(NAMED_TABLES_MAX);
    let named = names.take(NAMED_TABLES_MAX);
    let mut parts = Vec::from_iter(named.map(|(schema, table)| format!("{schema}.{table}")));
    if more > 0 {
        parts.push(format!("and {more} more"));
    }
    (!parts.is_empty()).then(|| parts.join(", "))
}
