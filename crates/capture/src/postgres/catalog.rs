//! Queries of PostgreSQL's catalog.

use std::collections::BTreeMap;

use klamm_connect_api::Error;
use postgres_protocol::escape::{escape_identifier, escape_literal};

use super::identity::{Slot, System};
use super::settings::{Capture, SnapshotMode};
use super::table::Table;
use super::types::type_catalog::Types;
use super::wire::connection::Connection;
use super::wire::pgoutput::{Column, Relation, Row, malformed};
use crate::engine::Name;

/// An expression for the end of the log that the stream can read.
pub(super) const LOG_END: &str = "CASE WHEN pg_is_in_recovery() THEN pg_last_wal_replay_lsn() ELSE pg_current_wal_flush_lsn() END - '0/0'";

/// A table as it is today. It is empty if the table was dropped.
#[derive(Default, PartialEq)]
pub(super) struct Description {
    pub(super) attributes: Vec<Attribute>,
    /// The columns of three indexes, each in the index's order: the primary key, the replica
    /// identity if it has its own index, and the first other unique index.
    pub(super) primary: Vec<String>,
    pub(super) identity: Vec<String>,
    pub(super) unique: Vec<String>,
    pub(super) is_primary_deferrable: bool,
    pub(super) types: Types,
    /// The highest number of any column, the dropped ones included.
    pub(super) last_number: u32,
    /// For events with ids, the text of each column's type by its id and its modifier.
    pub(super) type_names: BTreeMap<(u32, i32), String>,
}

#[derive(PartialEq)]
pub(super) struct Attribute {
    pub(super) column: Column,
    pub(super) number: u32,
    pub(super) is_required: bool,
    pub(super) is_generated: bool,
    /// An expression in SQL.
    pub(super) default: Option<String>,
}

/// A table as a snapshot reads it.
pub(super) struct PublishedTable {
    pub(super) relation: Relation,
    pub(super) description: Description,
    /// The `FROM` and `WHERE` clauses for the published rows.
    pub(super) rows: String,
    /// The rows are those of a query in the settings.
    pub(super) is_query: bool,
}

impl Description {
    /// Returns the columns that identify a row in the stream, and by which snapshots order rows.
    pub(super) fn order(&self) -> &[String] {
        if self.identity.is_empty() {
            &self.primary
        } else {
            &self.identity
        }
    }
}

impl PublishedTable {
    /// Selects the columns, with null for those that no event has, since the role may lack the right to read them.
    ///
    /// With `after`, the key's columns are selected too, and order the rows. The rows start after
    /// that key, unless it is empty.
    pub(super) fn select(
        &self,
        table: &Table<'_>,
        filter: Option<&str>,
        after: Option<&Vec<String>>,
    ) -> String {
        let key = after.map_or(&[][..], |_| self.description.order());
        let key = Vec::from_iter(key.iter().map(|name| escape_identifier(name)));
        let columns = self.relation.columns.iter().enumerate();
        let columns = columns.map(|(index, column)| {
            if table.wants(index) {
                escape_identifier(&column.name)
            } else {
                "NULL".into()
            }
        });

        let mut query = format!(
            "SELECT {} {}",
            Vec::from_iter(columns.chain(key.clone())).join(", "),
            self.rows
        );
        if let Some(filter) = filter {
            query.push_str(&format!(" AND ({filter})"));
        }
        if key.is_empty() {
            return query;
        }

        let order = key.join(", ");
        // An empty `after`, or one from a key with another number of columns, sets no bound.
        if let Some(after) = after.filter(|after| after.len() == key.len()) {
            let bounds = Vec::from_iter(after.iter().map(|text| escape_literal(text)));
            query = format!("{query} AND ({order}) > ({})", bounds.join(", "));
        }
        format!("{query} ORDER BY {order}")
    }
}

pub(super) fn qualified((schema, table): &Name) -> String {
    format!("{}.{}", escape_identifier(schema), escape_identifier(table))
}

/// Returns the name in the first two cells.
pub(super) fn name_in(row: &Row) -> Name {
    (row.text(0).to_owned(), row.text(1).to_owned())
}

pub(super) async fn version(connection: &mut Connection) -> Result<u32, Error> {
    let row = connection
        .query("SELECT current_setting('server_version_num')::int / 10000")
        .await?
        .pop();
    row.and_then(|row| row.text(0).parse().ok())
        .ok_or_else(|| malformed(()))
}

pub(super) async fn system(connection: &mut Connection) -> Result<System, Error> {
    let parse = |row: Row| {
        let (high, low) = row.text(2).split_once('/')?;
        let end_lsn = i64::from_str_radix(&format!("{high}{low:0>8}"), 16).ok()?;
        Some(System {
            id: row.text(0).to_owned(),
            timeline: row.text(1).parse().ok()?,
            end_lsn,
        })
    };

    connection
        .query("IDENTIFY_SYSTEM")
        .await?
        .pop()
        .and_then(parse)
        .ok_or_else(|| malformed(()))
}

/// `None` if there is no such slot. All databases of a server share the names of slots.
///
/// Columns that older servers lack are read through JSON, here and below.
pub(super) async fn slot(connection: &mut Connection, name: &str) -> Result<Option<Slot>, Error> {
    let query = format!(
        "SELECT confirmed_flush_lsn - '0/0', wal_status, database = current_database() AND plugin = 'pgoutput',
             to_jsonb(s) ->> 'failover'
         FROM pg_replication_slots s WHERE slot_name = '{name}'"
    );
    let Some(row) = connection.query(&query).await?.pop() else {
        return Ok(None);
    };
    match row.text(0).parse() {
        Ok(confirmed_lsn) if row.text(2) == "t" => Ok(Some(Slot {
            confirmed_lsn,
            is_invalid: row.text(1) == "lost",
            fails_over: row.text(3) == "true",
        })),
        _ => Err(Error::new(format!(
            "the replication slot {name} is still being created, or is not a slot of this database with the plug-in \
             pgoutput; check slot.name"
        ))),
    }
}

pub(super) async fn table_id(
    connection: &mut Connection,
    (schema, table): &Name,
) -> Result<Option<u32>, Error> {
    let query = format!(
        "SELECT c.oid FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace WHERE nspname = {} AND relname = {}",
        escape_literal(schema),
        escape_literal(table)
    );
    Ok(connection
        .query(&query)
        .await?
        .pop()
        .and_then(|row| row.text(0).parse().ok()))
}

/// Gives a copy's status the server's estimate of a table's rows, unless it has that.
pub(super) async fn estimate(
    connection: &mut Connection,
    capture: &Capture,
    relation: &Relation,
) -> Result<(), Error> {
    let coverage = &capture.common.coverage;
    if !coverage.lacks_estimate(&relation.name) {
        return Ok(());
    }

    // A table that was never analyzed has only the counter of the statistics.
    let query = format!(
        "SELECT sum(greatest(reltuples::int8, pg_stat_get_live_tuples(oid))) FROM pg_class
         WHERE relkind = 'r' AND oid IN (SELECT {0}::oid UNION SELECT relid FROM pg_partition_tree({0}::oid))",
        relation.id
    );
    let row = connection.query(&query).await?.pop();
    let rows = row.and_then(|row| row.text(0).parse().ok());
    coverage.note_estimate(&relation.name, rows.unwrap_or(0));
    Ok(())
}

/// Returns the open transactions that have written to a table or to a partition of it.
pub(super) async fn writers(connection: &mut Connection, id: u32) -> Result<Vec<String>, Error> {
    let query = format!(
        "SELECT DISTINCT virtualtransaction FROM pg_locks WHERE mode = 'RowExclusiveLock' AND granted
         AND database = (SELECT oid FROM pg_database WHERE datname = current_database())
         AND relation IN (SELECT {id}::oid UNION SELECT relid FROM pg_partition_tree({id}::oid))"
    );
    Ok(connection
        .query(&query)
        .await?
        .iter()
        .map(|row| row.text(0).to_owned())
        .collect())
}

/// Returns the captured tables, or `only` that one, with the columns and rows that the stream will have.
pub(super) async fn published(
    connection: &mut Connection,
    capture: &Capture,
    only: Option<&Name>,
) -> Result<Vec<PublishedTable>, Error> {
    let listed = match capture.snapshot_mode {
        SnapshotMode::InitialOnly => format!(
            "(SELECT nspname schemaname, relname tablename FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace
              WHERE c.oid >= 16384 AND relpersistence <> 't' AND {})",
            if capture.publishes_roots { "relkind IN ('r', 'p') AND NOT relispartition" } else { "relkind = 'r'" }
        ),
        _ => format!("(SELECT * FROM pg_publication_tables WHERE pubname = {})", escape_literal(&capture.publication)),
    };

    let query = format!(
        "SELECT schemaname, tablename, c.oid, relkind, coalesce(to_jsonb(p) ->> 'rowfilter', 'true'),
             to_jsonb(p) -> 'attnames', relreplident
         FROM {listed} p JOIN pg_namespace n ON nspname = schemaname
         JOIN pg_class c ON relnamespace = n.oid AND relname = tablename"
    );

    let mut tables = Vec::new();
    for row in connection.query(&query).await? {
        let name = name_in(&row);
        if only.is_none_or(|only| *only == name) && capture.includes(&name.0, &name.1)? {
            tables.push(read_published(connection, capture, name, &row).await?);
        }
    }
    Ok(tables)
}

/// Builds a table from a row of the query in `published`. Its cell 2 is the id, 3 the kind (`p` if partitioned), 4
/// the publication's row filter, 5 its column list, and 6 the replica identity (`d` for the default, `f` for full).
async fn read_published(
    connection: &mut Connection,
    capture: &Capture,
    name: Name,
    row: &Row,
) -> Result<PublishedTable, Error> {
    let id = row.text(2).parse().map_err(malformed)?;
    let identity = row.text(6).bytes().next().unwrap_or(b'd');
    let description = describe(connection, capture, id, None).await?;

    // Without a column list, all columns are published.
    let mut listed = serde_json::from_str::<Vec<String>>(row.text(5)).ok();
    let is_listed = |listed: &Option<Vec<String>>, attribute: &Attribute| {
        listed
            .as_ref()
            .is_none_or(|all| all.contains(&attribute.column.name))
    };
    // Debezium's snapshot has generated columns, though the stream lacks them. They are left out if the list omits an
    // ordinary column, since they might be computed from it.
    let has_generated = capture.is_debezium()
        && description
            .attributes
            .iter()
            .all(|attribute| attribute.is_generated || is_listed(&listed, attribute));
    if has_generated {
        listed = None;
    }
    let mut attributes = Vec::from_iter(&description.attributes);
    attributes.retain(|attribute| {
        is_listed(&listed, attribute) && (has_generated || !attribute.is_generated)
    });

    let statement = capture.common.snapshot_statement(&name);
    let rows = match statement {
        Some(statement) => {
            // The line break ends a comment in the user's query. `select` appends conditions to the `WHERE`.
            let rows = format!("FROM ({statement}\n) chosen WHERE true");
            let selected = connection
                .column_names(&format!("SELECT * {rows} LIMIT 0"))
                .await?;
            // A column of the key stays, so that a query without it fails.
            attributes.retain(|attribute| {
                selected.contains(&attribute.column.name)
                    || description.order().contains(&attribute.column.name)
            });
            rows
        }
        // `ONLY` leaves out the tables that inherit from this one. A partitioned table has no rows of its own.
        None => format!(
            "FROM {} {} WHERE ({})",
            if row.text(3) == "p" { "" } else { "ONLY" },
            qualified(&name),
            row.text(4)
        ),
    };

    let column = |attribute: &Attribute| Column {
        is_key: identity == b'f' || description.order().contains(&attribute.column.name),
        ..attribute.column.clone()
    };
    let relation = Relation {
        id,
        name,
        identity,
        columns: attributes.into_iter().map(column).collect(),
    };
    Ok(PublishedTable {
        relation,
        description,
        rows,
        is_query: statement.is_some(),
    })
}

/// Describes a table as it is today. With `relation`, it reads the types of that relation's
/// columns, since the columns may have other types by now.
pub(super) async fn describe(
    connection: &mut Connection,
    capture: &Capture,
    id: u32,
    relation: Option<&Relation>,
) -> Result<Description, Error> {
    let mut description = Description::default();
    let query = format!(
        "SELECT attname, atttypid, atttypmod, attnotnull OR typnotnull, attgenerated <> '', pg_get_expr(adbin, adrelid),
             attnum, (SELECT relnatts FROM pg_class WHERE oid = attrelid)
         FROM pg_attribute JOIN pg_type t ON t.oid = atttypid LEFT JOIN pg_attrdef ON adrelid = attrelid AND adnum = attnum
         WHERE attrelid = {id} AND attnum > 0 AND NOT attisdropped ORDER BY attnum"
    );
    for row in connection.query(&query).await? {
        let type_id = row.text(1).parse().map_err(malformed)?;
        let modifier = row.text(2).parse().map_err(malformed)?;
        let is_generated = row.text(4) == "t";
        description.last_number = row.text(7).parse().map_err(malformed)?;
        description.attributes.push(Attribute {
            number: row.text(6).parse().map_err(malformed)?,
            column: Column {
                is_key: false,
                name: row.text(0).to_owned(),
                type_id,
                modifier,
            },
            is_required: row.text(3) == "t",
            is_generated,
            // For a generated column this cell has its expression, which is no default.
            default: Some(row.text(5).to_owned()).filter(|text| !text.is_empty() && !is_generated),
        });
    }

    // Each row overwrites the earlier one of its kind, so in descending order the first unique index by name wins.
    let query = format!(
        "SELECT indisprimary, indisreplident, (
             SELECT json_agg(attname ORDER BY place) FROM generate_series(0, indnkeyatts - 1) place, pg_attribute
             WHERE attrelid = indrelid AND attnum = indkey[place]), indimmediate
         FROM pg_index JOIN pg_class c ON c.oid = indexrelid
         WHERE indrelid = {id} AND indisunique AND indexprs IS NULL AND indpred IS NULL ORDER BY relname DESC"
    );
    for row in connection.query(&query).await? {
        let names = serde_json::from_str(row.text(2)).map_err(malformed)?;
        let index_columns = match (row.text(0), row.text(1)) {
            ("t", _) => &mut description.primary,
            (_, "t") => &mut description.identity,
            _ => &mut description.unique,
        };
        *index_columns = names;
        description.is_primary_deferrable |= row.text(0) == "t" && row.text(3) == "f";
    }

    let today = description
        .attributes
        .iter()
        .map(|attribute| &attribute.column);
    let columns: Vec<&Column> = match relation {
        Some(relation) => relation.columns.iter().collect(),
        None => today.collect(),
    };
    // Only Debezium's schemas, and those with column ids and source types, need the details of the types.
    let has_ids = capture.common.coverage.has_ids();
    if capture.is_debezium() || has_ids {
        let ids = columns.iter().map(|column| column.type_id).collect();
        description.types = Types::read(connection, ids).await?;
    }
    if has_ids && !columns.is_empty() {
        let own = columns
            .iter()
            .map(|column| (column.type_id, column.modifier));
        // A copy also names the types behind domains and arrays.
        let scalars = own
            .clone()
            .map(|(id, modifier)| description.types.scalar_of(id, modifier).0);
        let types = Vec::from_iter(own.chain(scalars));
        description.type_names = type_names(connection, types).await?;
    }
    Ok(description)
}

async fn type_names(
    connection: &mut Connection,
    types: Vec<(u32, i32)>,
) -> Result<BTreeMap<(u32, i32), String>, Error> {
    let calls = types
        .iter()
        .map(|(id, modifier)| format!("format_type({id}::oid, {modifier})"));
    let query = format!("SELECT unnest(ARRAY[{}])", Vec::from_iter(calls).join(", "));

    let rows = connection.query(&query).await?;
    let names = rows.iter().map(|row| row.text(0).to_owned());
    Ok(types.into_iter().zip(names).collect())
}
