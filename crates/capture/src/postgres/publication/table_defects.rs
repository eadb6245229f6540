//! Finds the tables whose capture would harm the application or mix up rows, and the statements
//! that fix them.

use klamm_connect_api::Error;

use crate::engine::{Name, TopicConflict, Topics};
use crate::postgres::catalog::qualified;
use crate::postgres::identity::{Publication, SelectedTable};
use crate::postgres::settings::Capture;
use crate::postgres::wire::connection::Connection;

/// A condition on the table `c`: PostgreSQL would refuse its updates if it had `REPLICA IDENTITY FULL`.
pub(crate) const FULL_IS_HARMFUL: &str =
    "current_setting('server_version_num')::int >= 180000 AND EXISTS (
    SELECT FROM pg_attribute WHERE attrelid = c.oid AND NOT attisdropped AND attgenerated <> '')";

/// A condition on the table `c`: an index serves as its replica identity.
const HAS_IDENTITY: &str = "EXISTS (SELECT FROM pg_index WHERE indrelid = c.oid AND indimmediate
    AND (indisreplident OR indisprimary AND relreplident = 'd'))";

/// The quoted name of an index that could be the replica identity of the table `c`, or null. A partition prefers the
/// one that belongs to its table's identity.
const USABLE_INDEX: &str = "(SELECT quote_ident(x.relname) FROM pg_index i JOIN pg_class x ON x.oid = i.indexrelid
    JOIN pg_index r ON r.indexrelid = coalesce(pg_partition_root(i.indexrelid), i.indexrelid)
    WHERE i.indrelid = c.oid AND i.indisunique AND i.indisvalid AND i.indimmediate AND i.indexprs IS NULL
        AND i.indpred IS NULL AND r.indrelid = coalesce(pg_partition_root(c.oid), c.oid) AND NOT EXISTS (
            SELECT FROM pg_attribute, generate_series(0, i.indnkeyatts - 1) place
            WHERE attrelid = c.oid AND attnum = i.indkey[place] AND (NOT attnotnull OR attgenerated <> ''))
    ORDER BY r.indisreplident DESC, r.indisprimary DESC, r.indnkeyatts, r.indexrelid LIMIT 1)";

pub(crate) struct TableDefect {
    pub(crate) message: String,
    pub(crate) remedy: Option<String>,
    /// The table is not added to the publication.
    pub(crate) is_fatal: bool,
}

impl TableDefect {
    pub(crate) fn with_remedy(&self) -> String {
        match &self.remedy {
            Some(remedy) => format!("{}: {remedy}", self.message),
            None => self.message.clone(),
        }
    }
}

/// Keeps a warning in a copy's status while PostgreSQL refuses the updates of a table because it is published.
pub(crate) async fn warn_of_refused_updates(
    connection: &mut Connection,
    capture: &Capture,
    publication: &Publication,
) -> Result<(), Error> {
    const SUBJECT: &str = " refused updates";
    let ids = Vec::from_iter(publication.published_ids().iter().map(u32::to_string)).join(",");
    let query = format!(
        "SELECT c.oid::regclass, {USABLE_INDEX}, {FULL_IS_HARMFUL} FROM pg_class c
         WHERE relkind = 'r' AND coalesce(pg_partition_root(c.oid), c.oid) = ANY ('{{{ids}}}'::oid[])
             AND CASE WHEN relreplident = 'f' THEN {FULL_IS_HARMFUL} ELSE NOT {HAS_IDENTITY} END
         ORDER BY 1"
    );
    let rows = connection.query(&query).await?;
    if rows.is_empty() {
        capture.warnings.clear(SUBJECT);
        return Ok(());
    }

    let remedies = rows.iter().map(|row| {
        let table = row.text(0);
        identity_statement(table, row.text(1), row.text(2) != "t")
            .unwrap_or_else(|| format!("give {table} a primary key and REPLICA IDENTITY DEFAULT;"))
    });
    let message = format!(
        "PostgreSQL rejects the application's updates and deletes in tables that the copy publishes, because they \
         have no usable replica identity. Run this in the source: {:.2000}",
        Vec::from_iter(remedies).join(" ")
    );
    capture.warnings.set(SUBJECT, &message);
    Ok(())
}

/// Returns the statement that gives a table a replica identity: its [`USABLE_INDEX`], or else all its columns.
fn identity_statement(table: &str, index: &str, may_be_full: bool) -> Option<String> {
    match index {
        "" => may_be_full.then(|| format!("ALTER TABLE {table} REPLICA IDENTITY FULL;")),
        _ => Some(format!(
            "ALTER TABLE {table} REPLICA IDENTITY USING INDEX {index};"
        )),
    }
}

/// Returns the tables that `is_wanted` picks, each with its defect.
pub(crate) async fn find(
    connection: &mut Connection,
    capture: &Capture,
    publication: &Publication,
    is_wanted: impl Fn(&Name, SelectedTable) -> bool,
) -> Result<Vec<(Name, Option<TableDefect>)>, Error> {
    let mut tables = Vec::from_iter(&publication.tables);
    tables.retain(|(name, table)| table.is_published || is_wanted(name, **table));
    // Published tables claim their topics first, even if they are not wanted, so a clash is the new table's defect.
    tables.sort_by_key(|(_, table)| !table.is_published);

    let mut topics = Topics::default();
    let mut found = Vec::new();
    for (name, chosen) in tables {
        let claim = topics.claim(&capture.common.topic(&name.0, &name.1), &qualified(name));
        if !is_wanted(name, *chosen) {
            continue;
        }

        let defect = match claim {
            // A copy finds the rows that a deferrable key makes it lose, and reads them again.
            Ok(()) => defect(connection, capture, *chosen, publication.has_roots)
                .await?
                .filter(|defect| defect.is_fatal || !capture.common.coverage.is_copy()),
            Err(TopicConflict { owner }) => Some(fatal(
                format!("would share its topic with {owner}; rename it"),
                None,
            )),
        };

        let named = |defect: TableDefect| {
            let otherwise = if defect.is_fatal {
                ", or name it in table.exclude.list"
            } else {
                ""
            };
            TableDefect {
                message: format!(
                    "the table {} {}{otherwise}",
                    qualified(name),
                    defect.message
                ),
                ..defect
            }
        };
        found.push((name.clone(), defect.map(named)));
    }
    Ok(found)
}

fn fatal(message: String, remedy: Option<String>) -> TableDefect {
    TableDefect {
        message,
        remedy,
        is_fatal: true,
    }
}

/// Returns a table's gravest defect. With `has_roots`, partitions are published under their table's name.
async fn defect(
    connection: &mut Connection,
    capture: &Capture,
    table: SelectedTable,
    has_roots: bool,
) -> Result<Option<TableDefect>, Error> {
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
        let message = "has a generated column in its key, which logical replication omits, so different rows would get \
            one key; give it another key";
        return Ok(Some(fatal(message.to_owned(), None)));
    }

    // Capturing a table that is already published does no further harm.
    let harm = if table.is_published {
        None
    } else if capture.common.coverage.is_copy()
        && let Some(statements) = index_identities(connection, table.id, has_roots).await?
    {
        let message = "has a unique index that can serve as its key once it is the replica identity; run the \
            suggested ALTER TABLE statement";
        (!statements.is_empty()).then(|| fatal(message.to_owned(), Some(statements.join(" "))))
    } else {
        harm(connection, table.id, has_roots).await?
    };
    Ok(harm.or(key.filter(|key| key.text(0) == "t").map(|_| TableDefect {
        message:
            "has a deferrable primary key; a statement that shifts or swaps its values makes sinks lose rows"
                .into(),
        remedy: None,
        is_fatal: false,
    })))
}

/// Returns the statements that are still needed to make a unique index the key of a copy's table and its partitions.
/// `None` if the table has a primary key or a full identity, or has no such index.
async fn index_identities(
    connection: &mut Connection,
    id: u32,
    has_roots: bool,
) -> Result<Option<Vec<String>>, Error> {
    let query = format!(
        "SELECT oid::regclass, {USABLE_INDEX},
             (SELECT quote_ident(relname) FROM pg_index JOIN pg_class x ON x.oid = indexrelid
                 WHERE indrelid = c.oid AND indisreplident),
             {has_roots} AND relreplident <> 'f' AND NOT EXISTS (SELECT FROM pg_index WHERE indrelid = c.oid AND indisprimary)
         FROM pg_class c WHERE oid IN (SELECT {id}::oid UNION SELECT relid FROM pg_partition_tree({id}::oid))
         ORDER BY oid <> {id}::oid, oid"
    );
    let rows = connection.query(&query).await?;
    let is_candidate = rows.first().is_some_and(|table| table.text(3) == "t");
    if !is_candidate || rows.iter().any(|row| row.text(1).is_empty()) {
        return Ok(None);
    }

    let lacking = rows.iter().filter(|row| row.text(1) != row.text(2));
    let statements = lacking.filter_map(|row| identity_statement(row.text(0), row.text(1), false));
    Ok(Some(statements.collect()))
}

/// Returns why PostgreSQL would refuse the application's updates of a table once it is published.
///
/// Partitions inherit a primary key but no replica identity, and any of them may be made later.
async fn harm(
    connection: &mut Connection,
    id: u32,
    has_roots: bool,
) -> Result<Option<TableDefect>, Error> {
    // Returns the table and then its partitions, each with its name, a word for its problem, and whether
    // `REPLICA IDENTITY FULL` would harm it.
    let query = format!(
        "SELECT oid::regclass, CASE
             WHEN relkind = 'p' THEN CASE WHEN NOT {has_roots} THEN 'root' WHEN NOT EXISTS (
                 SELECT FROM pg_index WHERE indrelid = c.oid AND indisprimary AND indimmediate) THEN 'parent' END
             WHEN relreplident = 'f' THEN CASE WHEN {FULL_IS_HARMFUL} THEN 'generated' END
             WHEN NOT {HAS_IDENTITY} THEN 'identity' END,
             {FULL_IS_HARMFUL}
         FROM pg_class c WHERE oid IN (SELECT {id}::oid UNION SELECT relid FROM pg_partition_tree({id}::oid))
         ORDER BY oid <> {id}::oid"
    );
    const REFUSED: &str = "so PostgreSQL would refuse its updates once it is published";
    Ok(connection.query(&query).await?.iter().find_map(|row| {
        let part = row.text(0);
        let message = match row.text(1) {
            "root" => "is partitioned, and its changes are published under the names of its partitions; include those, \
                or set publish.via.partition.root=true before the publication is created"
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
