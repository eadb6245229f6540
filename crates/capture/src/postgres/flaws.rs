//! Finds the tables whose capture would harm the application or mix up rows, and the statements
//! that fix them.
//!
//! A *copy* (`is_copy`) is a connector that `klamm database copy` has set up to keep a whole database replicated.

use klamm_connect_api::Error;

use super::catalog::qualified;
use super::connection::Connection;
use super::identity::{Chosen, Publication};
use super::settings::Capture;
use crate::engine::{Name, Taken, Topics};

/// A condition on the table `c`: PostgreSQL would refuse its updates if it had `REPLICA IDENTITY FULL`.
pub(super) const FULL_IS_HARMFUL: &str =
    "current_setting('server_version_num')::int >= 180000 AND EXISTS (
    SELECT FROM pg_attribute WHERE attrelid = c.oid AND NOT attisdropped AND attgenerated <> '')";

pub(super) struct Flaw {
    pub(super) message: String,
    pub(super) remedy: Option<String>,
    /// The table is not added to the publication.
    pub(super) is_fatal: bool,
}

/// Returns the tables that `is_wanted` picks, each with its flaw.
pub(super) async fn find(
    connection: &mut Connection,
    capture: &Capture,
    publication: &Publication,
    is_wanted: impl Fn(&Name, Chosen) -> bool,
) -> Result<Vec<(Name, Option<Flaw>)>, Error> {
    let mut tables = Vec::from_iter(&publication.tables);
    tables.retain(|(name, table)| table.is_published || is_wanted(name, **table));
    // Published tables claim their topics first, even if they are not wanted, so a clash is the new table's flaw.
    tables.sort_by_key(|(_, table)| !table.is_published);

    let mut topics = Topics::default();
    let mut found = Vec::new();
    for (name, chosen) in tables {
        let claim = topics.claim(&capture.common.topic(&name.0, &name.1), &qualified(name));
        if !is_wanted(name, *chosen) {
            continue;
        }

        let flaw = match claim {
            // A copy finds the rows that a deferrable key makes it lose, and reads them again.
            Ok(()) => flaw(connection, *chosen, publication.has_roots)
                .await?
                .filter(|flaw| flaw.is_fatal || !capture.common.coverage.is_copy()),
            Err(Taken { owner }) => Some(fatal(
                format!("would share its topic with {owner}; rename it"),
                None,
            )),
        };

        let named = |flaw: Flaw| {
            let otherwise = if flaw.is_fatal {
                ", or name it in table.exclude.list"
            } else {
                ""
            };
            Flaw {
                message: format!("the table {} {}{otherwise}", qualified(name), flaw.message),
                ..flaw
            }
        };
        found.push((name.clone(), flaw.map(named)));
    }
    Ok(found)
}

fn fatal(message: String, remedy: Option<String>) -> Flaw {
    Flaw {
        message,
        remedy,
        is_fatal: true,
    }
}

/// Returns a table's gravest flaw. With `has_roots`, partitions are published under their table's name.
async fn flaw(
    connection: &mut Connection,
    table: Chosen,
    has_roots: bool,
) -> Result<Option<Flaw>, Error> {
    // Reads the index of the replica identity, or else the primary key: whether it is deferrable, and whether it has
    // a generated column.
    let query = format!(
        "SELECT NOT indimmediate, EXISTS (
             SELECT FROM pg_attribute, generate_series(0, indnkeyatts - 1) place
             WHERE attrelid = indrelid AND attnum = indkey[place] AND attgenerated <> '')
         FROM pg_index WHERE indrelid = {} AND (indisreplident OR indisprimary) ORDER BY indisreplident DESC LIMIT 1",
        table.id
    );
    let key = connection.query(&query).await?.pop();
    if key.as_ref().is_some_and(|key| key.text(1) == "t") {
        let message = "has a generated column in its key, which the stream lacks, so different rows would get one key; \
                       give it another key";
        return Ok(Some(fatal(message.to_owned(), None)));
    }

    // Capturing a table that is already published does no further harm.
    let harm = if table.is_published {
        None
    } else {
        harm(connection, table.id, has_roots).await?
    };
    Ok(harm.or(key.filter(|key| key.text(0) == "t").map(|_| Flaw {
        message:
            "has a deferrable primary key; a statement that shifts or swaps its values makes sinks lose rows"
                .into(),
        remedy: None,
        is_fatal: false,
    })))
}

/// Returns why PostgreSQL would refuse the application's updates of a table once it is published.
///
/// Partitions inherit a primary key but no replica identity, and any of them may be made later.
async fn harm(
    connection: &mut Connection,
    id: u32,
    has_roots: bool,
) -> Result<Option<Flaw>, Error> {
    // Returns the table and then its partitions, each with its name, a word for its problem, and whether
    // `REPLICA IDENTITY FULL` would harm it.
    let query = format!(
        "SELECT oid::regclass, CASE
             WHEN relkind = 'p' THEN CASE WHEN NOT {has_roots} THEN 'root' WHEN NOT EXISTS (
                 SELECT FROM pg_index WHERE indrelid = c.oid AND indisprimary AND indimmediate) THEN 'parent' END
             WHEN relreplident = 'f' THEN CASE WHEN {FULL_IS_HARMFUL} THEN 'generated' END
             WHEN NOT EXISTS (SELECT FROM pg_index WHERE indrelid = c.oid AND indimmediate
                 AND (indisreplident OR indisprimary AND relreplident = 'd')) THEN 'identity' END,
             {FULL_IS_HARMFUL}
         FROM pg_class c WHERE oid IN (SELECT {id}::oid UNION SELECT relid FROM pg_partition_tree({id}::oid))
         ORDER BY oid <> {id}::oid"
    );
    const REFUSED: &str = "so PostgreSQL would refuse its updates once it is published";
    Ok(connection.query(&query).await?.iter().find_map(|row| {
        let part = row.text(0);
        let message = match row.text(1) {
            "root" => "is partitioned, and its changes come under the names of its partitions; include those, or set \
                       publish.via.partition.root=true before the publication is made"
                .to_owned(),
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
        };
        let may_be_full = row.text(1) == "identity" && row.text(2) != "t";
        Some(fatal(message, may_be_full.then(|| format!("ALTER TABLE {part} REPLICA IDENTITY FULL;"))))
    }))
}
