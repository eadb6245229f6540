//! The first snapshot: all tables as of one position, each in the order of its key.
//!
//! After an interruption it continues after its last row, as of a later moment. The stream keeps
//! the position of the first attempt, so it brings the earlier rows up to date, and repeats some
//! changes that the later ones have.

pub(super) mod start_position;

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use klamm_connect_api::data::Value;
use klamm_connect_api::{Context, Error, Outbox, SourceRecord};

use super::binlog::{FIRST, FilePosition};
use super::database::{CurrentTable, DENIED, Database};
use super::identity;
use super::position::Position;
use super::schema::catalog::Catalog;
use super::schema::change_events;
use super::settings::{Capture, Origin};
use super::table::{KeyText, Table, dotted, qualified};
use super::wire::Rows;
use crate::engine::{Change, Name, Op, Phase, Topics, stall};
use crate::limits::{BATCH_BYTES, BATCH_RECORDS};

/// Its codes for wrong syntax and an unknown column, as in a query from the settings.
const WRONG_QUERY: [u16; 2] = [1064, 1054];

pub(super) struct Snapshot {
    pub(super) position: Position,
    /// The tables that are read or announced.
    tables: BTreeMap<Name, CurrentTable>,
    databases: BTreeMap<String, String>,
    is_exact: bool,
}

/// Sends the rows. It holds back the newest one, whose event says whether it is the last.
struct Sender<'a> {
    capture: &'a Capture,
    origin: Origin<'a>,
    position: &'a mut Position,
    outbox: &'a mut Outbox,
    records: Vec<SourceRecord>,
    bytes: usize,
    held: Option<(Arc<Table>, Vec<Value>, Phase)>,
}

impl Snapshot {
    /// Begins the transaction. The definitions are those at its position, since they were the same before and after.
    pub(super) async fn begin(database: &mut Database<'_>) -> Result<Self, Error> {
        let mut tables = show_all(database).await?;
        let databases = database.databases().await?;
        // This starts the transaction, and returns the binlog position that it sees.
        let start = start_position::begin(database).await?;
        // `release` returns to this savepoint.
        database.connection.query("SAVEPOINT unlocked").await?;
        let later = show_all(database).await?;
        release(database).await?;

        // Only the definitions are compared, since the statements differ in their next
        // AUTO_INCREMENT.
        let is_same = |name: &&Name| {
            tables.get(*name).map(|shown| &shown.definition)
                == later.get(*name).map(|shown| &shown.definition)
        };
        for name in Vec::from_iter(
            tables
                .keys()
                .chain(later.keys())
                .filter(|name| !is_same(name))
                .cloned(),
        ) {
            if database.capture.reads(&name)? {
                return Err(Error::new(format!(
                    "the table {} was altered while the snapshot was starting",
                    dotted(&name)
                )));
            }
            // The table is not captured, so only its schema change event is left out.
            tables.remove(&name);
        }

        // The anchor is an event by which a restart recognizes this binlog. None was read yet, so the file's first
        // event serves.
        let anchor = identity::anchor_at(
            database,
            &FilePosition {
                pos: FIRST,
                ..start.place.clone()
            },
        )
        .await?;
        let server = Some(database.id.clone());
        let time_s = jiff::Timestamp::now().as_second();
        let position = Position {
            place: start.place,
            gtids: start.gtids,
            server,
            anchor,
            time_s,
            ..Position::default()
        };

        Ok(Self {
            position,
            tables,
            databases,
            is_exact: start.is_exact,
        })
    }

    /// Returns the snapshot's definitions. Fails if the tables would publish a column that was
    /// hidden in the `earlier` definitions.
    pub(super) fn catalog(&self, capture: &Capture, earlier: &Catalog) -> Result<Catalog, Error> {
        let mut catalog = Catalog::default();
        catalog.databases = self.databases.clone();
        catalog.filters = capture.filters.clone();
        for (name, shown) in &self.tables {
            catalog.put(capture, name.clone(), shown.definition.clone())?;
        }
        catalog.check_hidden_since(capture, earlier)?;
        Ok(catalog)
    }

    /// Gives the columns the ids and the past that they have in the `earlier` definitions, so that the snapshot's
    /// schemas can read the events before it.
    pub(super) fn follow(&mut self, capture: &Capture, earlier: &Catalog) {
        for (name, shown) in &mut self.tables {
            if let Some((now, old)) = shown.definition.as_mut().zip(earlier.definition(name)) {
                now.adopt_ids(old);
                if capture.forms.keeps_nulls {
                    now.follow(old);
                }
            }
        }
    }

    pub(super) async fn announcements(
        &self,
        database: &mut Database<'_>,
    ) -> Result<Vec<SourceRecord>, Error> {
        if !database.capture.announces_schemas {
            return Ok(Vec::new());
        }
        change_events::snapshot(database, &self.tables, self.origin()).await
    }

    /// Sends the rows that `position` does not have yet, and finishes its snapshot.
    pub(super) async fn read(
        &self,
        database: &mut Database<'_>,
        position: &mut Position,
        outbox: &mut Outbox,
    ) -> Result<(), Error> {
        let capture = database.capture;
        if !self.is_exact {
            let message = "the snapshot's exact position in the binlog could not be determined, so the stream \
                may repeat some changes that the snapshot includes";
            capture.warnings.set("snapshot", message);
        }

        // Tables are read in the order of the patterns in `table.include.list`, and then by name.
        let order = |name: &Name| (capture.common.tables.rank(&dotted(name)), name.clone());
        let mut tables = Vec::from_iter(&self.tables);
        tables.sort_by_cached_key(|(name, _)| order(name));

        // Two tables with one topic halt the task before either is read.
        let mut topics = Topics::default();
        for (name, _) in &tables {
            if let Err(error) = capture.claim_topic(&mut topics, name) {
                stop(capture, position, name, &error)?;
            }
        }

        let resumed = position.snapshot_row.clone();
        let mut sender = Sender {
            capture,
            origin: self.origin(),
            position,
            outbox,
            records: Vec::new(),
            bytes: 0,
            held: None,
        };
        for (name, shown) in tables {
            let is_done = resumed
                .as_ref()
                .is_some_and(|(last, _)| order(name) < order(last));
            let is_stopped = sender.position.stopped.contains_key(&dotted(name));
            if is_done
                || is_stopped
                || !capture.includes(name)?
                || !capture.common.is_in_first_snapshot(name)?
            {
                continue;
            }

            let after = resumed
                .clone()
                .filter(|(last, _)| last == name)
                .map(|(_, key)| key)
                .unwrap_or_default();
            let read = sender.table(database, name, shown, &after).await;
            let code = database.connection.error_code;
            match read {
                // These failures concern only this table.
                Err(error)
                    if error.is_data() || DENIED.contains(&code) || WRONG_QUERY.contains(&code) =>
                {
                    stop(capture, sender.position, name, &error)?;
                }
                read => read.context(format!("the snapshot of {} failed", dotted(name)))?,
            }
            release(database).await?;
        }

        sender.emit(Some(Phase::Last));
        // The stream reads a table again if another was renamed to it before this position, since rows may be
        // missing.
        sender.position.snapshot_end = Some(database.end().await?.rank());
        sender.position.is_in_snapshot = false;
        sender.position.snapshot_row = None;
        let records = sender.take();
        sender.outbox.send(records).await
    }

    fn origin(&self) -> Origin<'_> {
        let Position { place, time_s, .. } = &self.position;
        Origin {
            time_us: time_s * 1_000_000,
            file: &place.file,
            pos: place.pos,
            ..Origin::default()
        }
    }
}

impl Sender<'_> {
    /// Sends the rows of one table that come after the key `after`, or all if that is empty.
    async fn table(
        &mut self,
        database: &mut Database<'_>,
        name: &Name,
        shown: &CurrentTable,
        after: &KeyText,
    ) -> Result<(), Error> {
        let definition = shown
            .definition
            .as_ref()
            .ok_or_else(|| Error::data("its table definition cannot be parsed"))?;
        let table = Arc::new(database.table(name, definition).await?);

        // From this query on, the table cannot be altered.
        database
            .connection
            .query(&format!("SELECT 1 FROM {} LIMIT 0", qualified(name)))
            .await?;
        if database
            .show(name)
            .await?
            .is_none_or(|now| now.definition != Some(definition.as_shown()))
        {
            return Err(Error::new(
                "the table's definition was changed after the snapshot began",
            ));
        }

        // The status of `klamm database copy` shows the expected number of rows.
        database.estimate(name).await?;
        let own_query = self.capture.common.snapshot_statement(name);
        let no_filter = None;
        let rows = Rows::select(
            &mut database.connection,
            &own_query.map_or_else(|| table.select(no_filter, after), str::to_owned),
        )
        .await?;
        // `places` maps the query's columns to the table's. It also holds the first error.
        let mut places = table.places(&rows);
        let mut previous = None::<Bytes>;
        // After a bad value the rest is still received, since the other tables need the connection.
        while let Some(packet) = rows.next(&mut database.connection).await? {
            let Ok(known) = &places else { continue };
            let row = match table.row(self.capture, &rows, known, &packet) {
                Ok(row) => row,
                Err(error) => {
                    places = Err(error);
                    continue;
                }
            };

            let phase = match previous {
                Some(_) => Phase::Snapshot,
                None if self.held.is_none() && self.position.snapshot_row.is_none() => Phase::First,
                None => Phase::FirstInTable,
            };
            // At a table's first row, the held one is the last of the table before.
            self.emit(previous.is_none().then_some(Phase::LastInTable));
            self.held = Some((Arc::clone(&table), row, phase));
            self.bytes += packet.len();

            if self.records.len() >= BATCH_RECORDS || self.bytes >= BATCH_BYTES {
                // The newest row is held back, so the offset names the one before it.
                let key = previous.as_ref().map_or(Some(after.clone()), |packet| {
                    table.key_text(&rows, known, packet)
                });
                // A user's query has its own order. It gets an empty key, so a restart reads the table again.
                let key = if own_query.is_none() { key } else { None };
                self.position.snapshot_row = Some((name.clone(), key.unwrap_or_default()));
                let records = self.take();
                // If the worker takes no records while a statement waits for the table, this fails to free the lock.
                stall::send(self.outbox, records, blocking(self.capture, name)).await?;
            }
            previous = Some(packet);
        }
        places.map(drop)
    }

    /// Adds the event of the row that is held. `ending` says what the row is the last of.
    fn emit(&mut self, ending: Option<Phase>) {
        let Some((table, row, phase)) = self.held.take() else {
            return;
        };
        let phase = ending
            .filter(|ending| *ending == Phase::Last || phase != Phase::First)
            .unwrap_or(phase);

        let source = self.capture.source(&table.name, phase, self.origin);
        let change = Change {
            op: Op::Read,
            before: None,
            after: Some(row),
            source,
        };
        table.events.records(
            &self.capture.common,
            change,
            || Value::Null,
            &mut self.records,
        );
    }

    /// Returns the next batch, which ends with its offset.
    fn take(&mut self) -> Vec<SourceRecord> {
        self.bytes = 0;
        self.records.push(SourceRecord::offset_only(
            self.capture.common.partition(),
            self.position.to_offset(),
        ));
        std::mem::replace(&mut self.records, Vec::with_capacity(BATCH_RECORDS + 1))
    }
}

/// Halts the task at a table that cannot be read, or stops the table if the settings say so.
fn stop(
    capture: &Capture,
    position: &mut Position,
    name: &Name,
    error: &Error,
) -> Result<(), Error> {
    let table = dotted(name);
    let reason = format!("{:.300}", error.to_string());
    capture.common.refuse(&table, &reason)?;
    capture.warn_of_stop(&table, &reason);
    position.stopped.insert(table, reason);
    capture
        .common
        .coverage
        .set_stopped_tables(position.stopped.len());
    Ok(())
}

/// Waits until a statement waits for the table.
async fn blocking(capture: &Capture, name: &Name) {
    loop {
        tokio::time::sleep(stall::PROBE_INTERVAL).await;
        if is_blocking(capture, name).await.unwrap_or(false) {
            return;
        }
    }
}

/// Whether a statement waits for the table. A new query queues behind such a statement, and needs
/// no right to see that.
async fn is_blocking(capture: &Capture, name: &Name) -> Result<bool, Error> {
    let mut connection = capture.server.connect().await?;
    connection
        .query("SET SESSION lock_wait_timeout = 1")
        .await?;
    let read = connection
        .query(&format!("SELECT 1 FROM {} LIMIT 0", qualified(name)))
        .await;
    let is_late = read.is_err() && connection.error_code == start_position::LOCK_TIMEOUT;
    connection.close().await;
    Ok(is_late)
}

async fn show_all(database: &mut Database<'_>) -> Result<BTreeMap<Name, CurrentTable>, Error> {
    let mut tables = BTreeMap::new();
    for name in database
        .tables(|capture, name| Ok(capture.reads(name)? || capture.announces(name)?))
        .await?
        .into_keys()
    {
        match database.show(&name).await {
            Err(_)
                if DENIED.contains(&database.connection.error_code)
                    && !database.capture.reads(&name)? => {}
            shown => tables.extend(shown?.map(|shown| (name, shown))),
        }
    }
    Ok(tables)
}

/// Releases the locks of the tables that were read. An ALTER TABLE would wait for them, and all
/// later statements behind it.
async fn release(database: &mut Database<'_>) -> Result<(), Error> {
    database
        .connection
        .query("ROLLBACK TO SAVEPOINT unlocked")
        .await
        .map(drop)
}
