//! Reads the publication, and adds the chosen tables to it unless they have a [defect](table_defects).

pub(super) mod membership;
pub(super) mod table_defects;

use std::collections::BTreeSet;

use klamm_connect_api::{Context, Error};
use postgres_protocol::escape::{escape_identifier, escape_literal};

use super::catalog::{name_in, qualified};
use super::identity::{Identity, Publication, SelectedTable};
use super::settings::{Capture, PublicationMode};
use super::wire::connection::Connection;
use super::wire::pgoutput::malformed;
use crate::engine::{ALL_TABLES, Name, Op};

/// The comment of a publication that stands in for one of all tables. It must never change.
const MARK: &str = "Klamm adds the captured tables to this publication.";
/// A statement that waits for a table's lock makes the application wait behind it.
const IMPATIENT: &str = "SET LOCAL lock_timeout = '1s'";
const TRUNCATE: &str = "truncate";

/// Returns the publication, with all tables that the settings choose.
pub(super) async fn read(
    connection: &mut Connection,
    capture: &Capture,
) -> Result<Publication, Error> {
    let name = escape_literal(&capture.publication);
    let query = format!(
        "SELECT oid, puballtables, pubviaroot, obj_description(oid, 'pg_publication'), pubinsert, pubupdate, pubdelete,
             pubtruncate FROM pg_publication WHERE pubname = {name}"
    );
    let found = connection.query(&query).await?.pop();
    let text = |index| found.as_ref().map(|row| row.text(index));
    let mut publication = Publication {
        id: text(0).map(str::parse).transpose().map_err(malformed)?,
        // No table can be added to one `FOR ALL TABLES`. In the mode `all_tables`, Klamm manages only a publication
        // that it has marked, or is about to create.
        is_managed: match capture.publication_mode {
            PublicationMode::Filtered => text(1) != Some("t"),
            PublicationMode::AllTables => text(3).is_none_or(|comment| comment == MARK),
            PublicationMode::NoTables | PublicationMode::Disabled => false,
        },
        has_roots: !capture.is_debezium()
            || text(2).map_or(capture.publishes_roots, |flag| flag == "t"),
        ..Publication::default()
    };

    let operations = [
        (Op::Create, "insert"),
        (Op::Update, "update"),
        (Op::Delete, "delete"),
        (Op::Truncate, TRUNCATE),
    ];
    // The cells from 4 on say whether these operations are published.
    for (index, (op, word)) in (4..).zip(operations) {
        // A truncate that the settings skip is still needed, so that the status can report the lost rows.
        let is_needed = op == Op::Truncate || !capture.common.skips(op);
        if is_needed && text(index) == Some("f") {
            publication.omitted.push(word);
        }
    }

    // The first half lists the users' tables (ids from 16384) that could be published, and the second half those that
    // are. The published ones come last, and overwrite their entries. After the name and the id, the cells say: it is
    // published; it has no entry of its own; the root of its partitions; it has another file than its first; it
    // belongs to an extension; its replica identity.
    const KEY: &str = "concat(relreplident, (SELECT string_agg(indkey::text, ',' ORDER BY indisprimary) FROM pg_index
        WHERE indrelid = c.oid AND (indisprimary OR indisreplident)))";
    let query = format!(
        "SELECT nspname, relname, c.oid, false, false, pg_partition_root(c.oid)::oid, false, EXISTS (
             SELECT FROM pg_depend WHERE classid = 'pg_class'::regclass AND objid = c.oid AND deptype = 'e'), ''
         FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace WHERE relpersistence = 'p' AND c.oid >= 16384
             AND (relkind IN ('r', 'p') AND NOT relispartition OR relkind = 'r' AND NOT {})
         UNION ALL
         SELECT nspname, relname, c.oid, true, NOT EXISTS (
             SELECT FROM pg_publication_rel JOIN pg_publication p ON p.oid = prpubid WHERE p.pubname = {name} AND prrelid = c.oid),
             NULL, relfilenode NOT IN (0, c.oid), false, {KEY}
         FROM pg_publication_tables JOIN pg_namespace n ON nspname = schemaname
         JOIN pg_class c ON relnamespace = n.oid AND relname = tablename WHERE pubname = {name}
         ORDER BY 4",
        publication.has_roots
    );

    let mut roots = BTreeSet::new();
    for row in connection.query(&query).await? {
        let id = row.text(2).parse().map_err(malformed)?;
        publication.newest_id = publication.newest_id.max(id);
        if !capture.follows(row.text(0), row.text(1))? {
            continue;
        }

        if row.text(7) == "t" && capture.common.coverage.skips_extensions() {
            publication.of_extensions.insert(name_in(&row));
        } else {
            // A user can still copy an extension's table by adding it to the publication.
            publication.of_extensions.remove(&name_in(&row));
            roots.extend(row.text(5).parse::<u32>().ok().filter(|root| *root != id));
            let table = SelectedTable {
                id,
                is_published: row.text(3) == "t",
                is_implied: row.text(4) == "t",
                is_rewritten: row.text(6) == "t",
                key_version: twox_hash::XxHash3_64::oneshot(row.text(8).as_bytes()),
            };
            publication.tables.insert(name_in(&row), table);
        }
    }

    // A table whose partitions have their own topics needs none.
    publication
        .tables
        .retain(|_, table| !roots.contains(&table.id));
    publication.memberships = membership::read(connection, &publication).await?;
    Ok(publication)
}

/// Creates or extends the publication at the start of a task. It must be older than the slot.
///
/// A defect fails a connector that `is_new`, which means that it has no offsets. Under Debezium's name it does so only
/// if no table is left. Otherwise it only gets a warning, so that it cannot stop the other tables.
pub(super) async fn prepare(
    connection: &mut Connection,
    capture: &Capture,
    publication: &Publication,
    identity: &Identity,
    is_new: bool,
) -> Result<(), Error> {
    let (missing, mut defects) = review(connection, capture, publication, identity, true).await?;
    let has_tables =
        !missing.is_empty() || publication.tables.values().any(|table| table.is_published);
    let may_be_empty = matches!(
        capture.publication_mode,
        PublicationMode::AllTables | PublicationMode::NoTables
    );
    // A copy starts with the tables that are fit, even with none, and the others wait.
    let is_strict = is_new && !capture.common.coverage.is_copy();
    if is_strict && !defects.is_empty() && (!capture.is_debezium() || !has_tables) {
        return Err(Error::new(defects.swap_remove(0)));
    }
    if is_strict && !has_tables && !may_be_empty {
        return Err(Error::new(no_table(capture)));
    }

    if !is_new || (!is_strict && publication.id.is_some()) {
        // The publication exists. The tables are added one by one, so that a failure stops none of the others.
        return add_each(connection, capture, &missing).await.map(drop);
    }
    let Some(statement) = statement(capture, publication, &missing) else {
        return Ok(());
    };
    connection
        .query(&statement)
        .await
        .map(drop)
        .context(format!("could not run {statement}"))
}

/// Adds the tables that have appeared while the task runs. Returns whether there were any.
pub(super) async fn extend(
    connection: &mut Connection,
    capture: &Capture,
    publication: &Publication,
    identity: &Identity,
) -> Result<bool, Error> {
    let (missing, _) = review(connection, capture, publication, identity, false).await?;
    add_each(connection, capture, &missing).await
}

/// Returns the problem of a publication that leaves out operations, and the statement that fixes it.
pub(super) fn omission(capture: &Capture, publication: &Publication) -> Option<(String, String)> {
    let name = escape_identifier(&capture.publication);
    let omitted = publication.omitted.join(", ");
    (!omitted.is_empty()).then(|| {
        (
            format!(
                "the publication {name} does not publish {omitted}, so those changes have no events"
            ),
            format!("ALTER PUBLICATION {name} SET (publish = 'insert, update, delete, truncate')"),
        )
    })
}

/// Keeps a warning in the status while the publication leaves out operations. Changes of rows are a gap too.
pub(super) fn note_omitted(capture: &Capture, publication: &Publication) {
    const SUBJECT: &str = "omitted operations";
    let Some((problem, statement)) = omission(capture, publication) else {
        return capture.warnings.clear(SUBJECT);
    };
    capture
        .warnings
        .set(SUBJECT, &format!("{problem}; run {statement}"));
    if publication.omitted != [TRUNCATE] {
        capture.common.coverage.open_lasting_gap(
            ALL_TABLES,
            &publication.omitted.join(" "),
            &problem,
        );
    }
}

pub(super) fn no_table(capture: &Capture) -> String {
    let name = escape_identifier(&capture.publication);
    format!(
        "there is no table to capture; check table.include.list, as in public.orders, and the publication {name}"
    )
}

/// Returns the statement that gives the publication these tables; `None` if it needs none.
pub(super) fn statement(
    capture: &Capture,
    publication: &Publication,
    missing: &[Name],
) -> Option<String> {
    let name = escape_identifier(&capture.publication);
    // Without `ONLY`, the tables that inherit from these would be published too.
    let tables = Vec::from_iter(
        missing
            .iter()
            .map(|table| format!("ONLY {}", qualified(table))),
    )
    .join(", ");
    if publication.id.is_some() {
        return (!missing.is_empty())
            .then(|| format!("ALTER PUBLICATION {name} ADD TABLE {tables}"));
    }

    let tables = if missing.is_empty() {
        tables
    } else {
        format!(" FOR TABLE {tables}")
    };
    let options = if publication.has_roots {
        " WITH (publish_via_partition_root)"
    } else {
        ""
    };
    let mark = match capture.publication_mode {
        PublicationMode::AllTables => format!("; COMMENT ON PUBLICATION {name} IS '{MARK}'"),
        _ => String::new(),
    };
    Some(format!("CREATE PUBLICATION {name}{tables}{options}{mark}"))
}

/// Returns the tables to add, and the fatal defects, which keep a table out. It shows all defects in the status.
async fn review(
    connection: &mut Connection,
    capture: &Capture,
    publication: &Publication,
    identity: &Identity,
    includes_published: bool,
) -> Result<(Vec<Name>, Vec<String>), Error> {
    // A known table that is not published was replaced, and stays out until the user asks for it.
    let is_wanted = |name: &Name, table: SelectedTable| {
        if table.is_published {
            includes_published
        } else {
            publication.is_managed && !identity.tables.contains_key(name)
        }
    };

    let mut missing = Vec::new();
    let mut messages = Vec::new();
    for (name, defect) in table_defects::find(connection, capture, publication, is_wanted).await? {
        let coverage = &capture.common.coverage;
        let fatal = defect.as_ref().filter(|defect| defect.is_fatal);
        coverage.note_failure(
            &name,
            fatal
                .map(table_defects::TableDefect::with_remedy)
                .as_deref(),
        );
        match &defect {
            // `note_failure` has put it into the state of the copy's table.
            Some(defect) if defect.is_fatal && coverage.is_copy() => {}
            Some(defect) => capture.warnings.set(&qualified(&name), &defect.message),
            None => capture.warnings.clear(&qualified(&name)),
        }
        match defect.filter(|defect| defect.is_fatal) {
            Some(defect) => messages.push(defect.message),
            None if publication.tables[&name].is_published => {}
            None => missing.push(name),
        }
    }
    Ok((missing, messages))
}

/// Adds the tables one by one, and returns whether any was added. A table that cannot be added gets
/// a warning, or waits if it is that of a copy.
async fn add_each(
    connection: &mut Connection,
    capture: &Capture,
    tables: &[Name],
) -> Result<bool, Error> {
    let mut is_changed = false;
    for table in tables {
        let name = qualified(table);
        let statement = format!(
            "ALTER PUBLICATION {} ADD TABLE ONLY {name}",
            escape_identifier(&capture.publication)
        );
        match connection.query(&format!("{IMPATIENT}; {statement}")).await {
            Ok(_) => is_changed = true,
            Err(error) => {
                let message = format!("could not run {statement}: {error}");
                if capture.common.coverage.is_copy() {
                    capture.common.coverage.note_failure(table, Some(&message));
                } else {
                    capture.warnings.set(&name, &message);
                }
            }
        }
    }
    Ok(is_changed)
}

/// Obeys `replica.identity.autoset.values`.
pub(super) async fn set_full_identities(
    connection: &mut Connection,
    capture: &Capture,
    publication: &Publication,
) -> Result<(), Error> {
    for (name, SelectedTable { id, .. }) in &publication.tables {
        if !capture
            .full_identities
            .matches(&format!("{}.{}", name.0, name.1))?
        {
            continue;
        }

        // Lists the table or its partitions that lack a full identity. The cell 1 says whether a generated column
        // forbids one, and the cell 2 whether a publication's column list does.
        let query = format!(
            "SELECT oid::regclass, {}, EXISTS (
                 SELECT FROM pg_publication_rel r WHERE to_jsonb(r) ->> 'prattrs' IS NOT NULL
                 AND prrelid IN (SELECT c.oid UNION SELECT relid FROM pg_partition_ancestors(c.oid)))
             FROM pg_class c WHERE relreplident <> 'f' AND relkind = 'r'
             AND oid IN (SELECT {id}::oid UNION SELECT relid FROM pg_partition_tree({id}::oid))",
            table_defects::FULL_IS_HARMFUL
        );
        for row in connection.query(&query).await? {
            let statement = format!("ALTER TABLE {} REPLICA IDENTITY FULL", row.text(0));
            if row.text(1) == "t" || row.text(2) == "t" {
                let cause = if row.text(1) == "t" {
                    "generated column"
                } else {
                    "column list in a publication"
                };
                let message = format!(
                    "{statement} was not run: the table has a {cause}, so PostgreSQL would refuse updates afterwards"
                );
                capture.warnings.set(&statement, &message);
            } else {
                connection
                    .query(&format!("{IMPATIENT}; {statement}"))
                    .await
                    .context(format!("could not run {statement}"))?;
            }
        }
    }
    Ok(())
}

/// Keeps a warning in the status while chosen tables are not captured.
pub(super) fn warn_of_unpublished(
    capture: &Capture,
    publication: &Publication,
    identity: &Identity,
) {
    const SUBJECT: &str = "unpublished tables";
    // A known table that is no longer published is stopped, and has a warning of its own.
    let unpublished = publication
        .tables
        .iter()
        .filter(|(name, table)| !table.is_published && !identity.tables.contains_key(*name));
    let names: Vec<_> = unpublished
        .map(|((schema, table), _)| format!("{schema}.{table}"))
        .collect();

    if publication.tables.is_empty() {
        return capture.warnings.set(SUBJECT, &no_table(capture));
    }
    // Without an include list, a publication that the user manages chooses the tables alone.
    let is_chosen_by_user = !publication.is_managed && capture.common.tables.includes_all();
    // A copy that manages its publication shows these tables in their states.
    if names.is_empty()
        || is_chosen_by_user
        || (publication.is_managed && capture.common.coverage.is_copy())
    {
        return capture.warnings.clear(SUBJECT);
    }

    let advice = if publication.is_managed {
        "each table is added automatically once it is eligible"
    } else {
        "a partitioned one needs publish_via_partition_root"
    };
    let message = format!(
        "these tables are not in the publication and not captured ({advice}): {}",
        names.join(", ")
    );
    capture.warnings.set(SUBJECT, &message);
}
