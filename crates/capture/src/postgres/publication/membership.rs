//! The entries through which a table is in the publication. PostgreSQL gives an entry a new id when it is added again,
//! so they show an absence that no check has seen.

use std::collections::{BTreeMap, HashMap};

use klamm_connect_api::Error;
use serde::{Deserialize, Serialize};

use crate::engine::Name;
use crate::postgres::catalog::LOG_END;
use crate::postgres::identity::{Identity, Publication};
use crate::postgres::settings::Capture;
use crate::postgres::wire::connection::Connection;
use crate::postgres::wire::pgoutput::malformed;

/// This is a stored format.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Membership {
    /// The ids of the entries for the table, its parents and their schemas. `FOR ALL TABLES` has none.
    pub(crate) entries: Vec<u32>,
    /// The transactions that attached existing tables to it as partitions.
    pub(crate) attachments: Vec<u32>,
    /// The table has had its name since this position.
    pub(crate) since_lsn: i64,
    /// No table had this name at the last check.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_gone: bool,
}

impl Membership {
    /// Whether an entry has lasted from this membership to the later one.
    pub(crate) fn lasts_until(&self, later: &Self) -> bool {
        self.entries.is_empty()
            || later.entries.is_empty()
            || self
                .entries
                .iter()
                .any(|entry| later.entries.contains(entry))
    }
}

/// Opens the gaps that have arisen since the last check. The identity must adopt the publication's tables next.
pub(crate) fn note_gaps(capture: &Capture, identity: &Identity, publication: &Publication) {
    // A copy finds new partitions among the changes of the catalog, in `rewrites`.
    if !capture.common.coverage.is_copy() {
        note_attachments(capture, identity, publication);
    }
    for (name @ (schema, table), id) in &identity.tables {
        let Some(earlier) = identity.memberships.get(name) else {
            continue;
        };
        if !capture.includes(schema, table).unwrap_or(true) {
            continue;
        }

        let coverage = &capture.common.coverage;
        let dotted = format!("{schema}.{table}");
        let place = earlier.since_lsn.to_string();
        match publication.tables.get(name) {
            None if !earlier.is_gone => coverage.note_dropped(&dotted, &place),
            // Any other table that is replaced is stopped, and gets its gap when it is resumed.
            Some(now) if now.id != *id && now.is_implied => coverage.open_gap(
                &dotted,
                &place,
                "the table was replaced, and its old rows have no delete events",
            ),
            _ => {}
        }
    }
}

/// Opens a gap for each table that has got a partition. Many partitions are empty when they are
/// attached, so the table is not read again.
fn note_attachments(capture: &Capture, identity: &Identity, publication: &Publication) {
    for (name @ (schema, table), now) in &publication.memberships {
        let Some(earlier) = identity.memberships.get(name) else {
            continue;
        };
        if now
            .attachments
            .iter()
            .any(|attachment| !earlier.attachments.contains(attachment))
        {
            let reason = format!(
                "a partition was attached to {schema}.{table}, and the rows that it brought along have no events; ask \
                 for a snapshot if it had any"
            );
            capture.common.coverage.open_gap(
                &format!("{schema}.{table}"),
                &format!("{:?}", now.attachments),
                &reason,
            );
        }
    }
}

/// Returns the memberships of the published tables. It takes no lock on any of them.
pub(crate) async fn read(
    connection: &mut Connection,
    publication: &Publication,
) -> Result<BTreeMap<Name, Membership>, Error> {
    let Some(id) = publication.id else {
        return Ok(BTreeMap::new());
    };
    let tables = Vec::from_iter(publication.published_ids().iter().map(u32::to_string)).join(",");
    // The first half finds the publication's entries for each table, its parents and their schemas. It reads
    // `pg_depend`, since older servers lack the catalog of entries for schemas. `OFFSET 0` keeps the planner from
    // merging that subquery into the join.
    // The second half finds the partitions that were attached by another transaction (`xmin`) than the one that
    // created them. The row that ties a table to its type stays as the table's creation wrote it.
    let query = format!(
        "SELECT t.id, m.objid, 'entry' FROM unnest('{{{tables}}}'::oid[]) t(id)
         CROSS JOIN LATERAL (SELECT t.id UNION SELECT relid::oid FROM pg_partition_ancestors(t.id)) a(id)
         JOIN pg_class c ON c.oid = a.id
         CROSS JOIN LATERAL (VALUES ('pg_class'::regclass, c.oid), ('pg_namespace', relnamespace)) o(class, id)
         JOIN (SELECT m.* FROM pg_depend p JOIN pg_depend m USING (classid, objid)
             WHERE p.refclassid = 'pg_publication'::regclass AND p.refobjid = {id} AND m.refobjsubid = 0 OFFSET 0) m
             ON m.refclassid = o.class AND m.refobjid = o.id
         UNION
         SELECT pg_partition_root(inhrelid)::oid, i.xmin::text::oid, 'attachment' FROM pg_inherits i
         JOIN pg_class c ON c.oid = inhrelid AND relispartition
         JOIN pg_depend d ON classid = 'pg_type'::regclass AND objid = reltype AND refobjid = inhrelid
         WHERE NOT d.xmin = i.xmin AND to_jsonb(i) ->> 'inhdetachpending' IS DISTINCT FROM 'true'
         ORDER BY 1, 2"
    );

    let mut found = HashMap::<u32, Membership>::new();
    for row in connection.query(&query).await? {
        // The root is null for a partition that was dropped meanwhile.
        let Ok(table) = row.text(0).parse() else {
            continue;
        };
        let Membership {
            entries,
            attachments,
            ..
        } = found.entry(table).or_default();
        let list = if row.text(2) == "entry" {
            entries
        } else {
            attachments
        };
        list.push(row.text(1).parse().map_err(malformed)?);
    }

    // The names were read before this position. For a known table, the identity keeps its earlier one.
    let end = connection.query(&format!("SELECT {LOG_END}")).await?.pop();
    let since_lsn = end
        .and_then(|row| row.text(0).parse().ok())
        .ok_or_else(|| malformed(()))?;

    let published = publication
        .tables
        .iter()
        .filter(|(_, table)| table.is_published);
    Ok(published
        .map(|(name, table)| {
            (
                name.clone(),
                Membership {
                    since_lsn,
                    ..found.remove(&table.id).unwrap_or_default()
                },
            )
        })
        .collect())
}
