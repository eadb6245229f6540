//! Reads the publication, and adds the chosen tables to it unless that would harm the application or mix up rows.

use std::collections::HashMap;

use klamm_connect_api::{Context, Error};
use postgres_protocol::escape::{escape_identifier, escape_literal};

use super::Capture;
use super::catalog::{included, qualified};
use super::connection::Connection;
use super::identity::{Chosen, Publication};
use super::pgoutput::malformed;

/// Returns the publication, with all tables that the settings choose.
pub(super) async fn read(connection: &mut Connection, capture: &Capture) -> Result<Publication, Error> {
    let name = escape_literal(&capture.publication);
    let query = format!("SELECT oid, puballtables FROM pg_publication WHERE pubname = {name}");
    let found = connection.query(&query).await?.pop();
    let mut publication = Publication {
        id: found.as_ref().map(|row| row.text(0).parse()).transpose().map_err(malformed)?,
        is_for_all_tables: found.is_some_and(|row| row.text(1) == "t"),
        tables: Default::default(),
    };
    let query = format!(
        "SELECT nspname, relname, c.oid, false, false FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace
         WHERE relkind IN ('r', 'p') AND relpersistence = 'p' AND NOT relispartition AND c.oid >= 16384
         UNION ALL
         SELECT nspname, relname, c.oid, true, NOT EXISTS (
             SELECT FROM pg_publication_rel JOIN pg_publication p ON p.oid = prpubid WHERE p.pubname = {name} AND prrelid = c.oid)
         FROM pg_publication_tables JOIN pg_namespace n ON nspname = schemaname
         JOIN pg_class c ON relnamespace = n.oid AND relname = tablename WHERE pubname = {name}
         ORDER BY 4"
    );
    for row in included(connection.query(&query).await?, capture)? {
        let table = Chosen {
            id: row.text(2).parse().map_err(malformed)?,
            is_published: row.text(3) == "t",
            is_implied: row.text(4) == "t",
        };
        publication.tables.insert((row.text(0).to_owned(), row.text(1).to_owned()), table);
    }
    Ok(publication)
}

/// Creates or extends the publication, which must be older than the slot.
///
/// An unfit table fails a connector that `is_new`. Later it only gets a warning, so that it cannot stop the others.
pub(super) async fn prepare(
    connection: &mut Connection,
    capture: &Capture,
    publication: &Publication,
    is_new: bool,
) -> Result<(), Error> {
    let mut tables = Vec::from_iter(&publication.tables);
    tables.retain(|(_, table)| table.is_published || capture.manages_publication);
    // A published table keeps its topic.
    tables.sort_by_key(|(_, table)| !table.is_published);
    let (mut topics, mut missing) = (HashMap::new(), Vec::new());
    for ((schema, table), chosen) in tables {
        let name = qualified(schema, table);
        let owner = topics.entry(capture.topic(schema, table)).or_insert_with(|| name.clone());
        let flaw = match *owner == name {
            true => flaw(connection, capture, &name, *chosen).await?,
            false => Some(format!("would share its topic with {owner}; rename it")),
        };
        match flaw.map(|flaw| format!("the table {name} {flaw}, or name it in table.exclude.list")) {
            None => missing.extend((!chosen.is_published).then(|| format!("ONLY {name}"))),
            Some(flaw) if is_new => return Err(Error::new(flaw)),
            Some(flaw) => capture.warnings.set(&name, &flaw),
        }
    }
    let (name, tables) = (escape_identifier(&capture.publication), missing.join(", "));
    let statement = match publication.id {
        _ if missing.is_empty() && publication.tables.values().any(|table| table.is_published) => {
            return Ok(());
        }
        _ if missing.is_empty() => {
            return Err(Error::new(format!(
                "there is no table to capture; check table.include.list, as in public.orders, and the publication {name}"
            )));
        }
        None => format!("CREATE PUBLICATION {name} FOR TABLE {tables} WITH (publish_via_partition_root)"),
        Some(_) => format!("ALTER PUBLICATION {name} ADD TABLE {tables}"),
    };
    connection.query(&statement).await.map(drop).context(format!("could not run {statement}"))
}

/// Keeps a warning in the status while chosen tables are not captured.
pub(super) fn warn_of_unpublished(capture: &Capture, publication: &Publication) {
    const SUBJECT: &str = "unpublished tables";
    let unpublished = publication.tables.iter().filter(|(_, table)| !table.is_published);
    let names: Vec<_> = unpublished.map(|((schema, table), _)| format!("{schema}.{table}")).collect();
    let advice = match capture.manages_publication {
        _ if names.is_empty() => return capture.warnings.clear(SUBJECT),
        true => "a fit one joins at the task's next start, without its existing rows",
        // Without a list, the publication alone chooses.
        false if capture.tables.includes_all() => return,
        false => "a partitioned one needs publish_via_partition_root",
    };
    let message =
        format!("these tables are not in the publication and not captured ({advice}): {}", names.join(", "));
    capture.warnings.set(SUBJECT, &message);
}

/// Returns why a table cannot be captured, and what mends that.
async fn flaw(
    connection: &mut Connection,
    capture: &Capture,
    name: &str,
    Chosen { id, is_published, .. }: Chosen,
) -> Result<Option<String>, Error> {
    let query = format!(
        "SELECT NOT indimmediate, EXISTS (
             SELECT FROM pg_attribute, generate_series(0, indnkeyatts - 1) place
             WHERE attrelid = indrelid AND attnum = indkey[place] AND attgenerated <> '')
         FROM pg_index WHERE indrelid = {id} AND (indisreplident OR indisprimary) ORDER BY indisreplident DESC LIMIT 1"
    );
    let key = connection.query(&query).await?.pop();
    if key.as_ref().is_some_and(|key| key.text(1) == "t") {
        let flaw = "has a generated column in its key, which the stream lacks, so different rows would get one key; give \
                    it another key";
        return Ok(Some(flaw.to_owned()));
    }
    if key.is_some_and(|key| key.text(0) == "t") {
        let message = format!(
            "the table {name} has a deferrable primary key; a statement that shifts or swaps its values makes sinks lose rows"
        );
        capture.warnings.set(name, &message);
    }
    if is_published { Ok(None) } else { harm(connection, id).await }
}

/// Returns why PostgreSQL would refuse the application's updates of a table once it is published.
///
/// Partitions inherit a primary key but no replica identity, and any of them may be made later.
async fn harm(connection: &mut Connection, id: u32) -> Result<Option<String>, Error> {
    let query = format!(
        "SELECT oid::regclass, CASE
             WHEN relkind = 'p' THEN CASE WHEN NOT EXISTS (
                 SELECT FROM pg_index WHERE indrelid = c.oid AND indisprimary AND indimmediate) THEN 'parent' END
             WHEN relreplident = 'f' THEN CASE WHEN current_setting('server_version_num')::int >= 180000 AND EXISTS (
                 SELECT FROM pg_attribute WHERE attrelid = c.oid AND NOT attisdropped AND attgenerated <> '')
                 THEN 'generated' END
             WHEN NOT EXISTS (SELECT FROM pg_index WHERE indrelid = c.oid AND indimmediate
                 AND (indisreplident OR indisprimary AND relreplident = 'd')) THEN 'identity' END
         FROM pg_class c WHERE oid IN (SELECT {id}::oid UNION SELECT relid FROM pg_partition_tree({id}::oid))
         ORDER BY oid <> {id}::oid"
    );
    const REFUSED: &str = "so PostgreSQL would refuse its updates once it is published";
    Ok(connection.query(&query).await?.iter().find_map(|row| {
        let part = row.text(0);
        Some(match row.text(1) {
            "parent" => format!(
                "has no primary key, and partitions inherit no other replica identity, {REFUSED}; add a key that is not \
                 deferrable"
            ),
            "generated" => format!(
                "has REPLICA IDENTITY FULL and a generated column, {REFUSED}; give {part} a primary key and REPLICA \
                 IDENTITY DEFAULT"
            ),
            "identity" => format!(
                "has no primary key that serves as its replica identity, {REFUSED}; give {part} such a key or REPLICA \
                 IDENTITY FULL"
            ),
            _ => return None,
        })
    }))
}
