//! Change capture for PostgreSQL: a snapshot, then logical replication with `pgoutput`, in Debezium's
//! envelope.
//!
//! Four rules keep a change from being lost or repeated:
//!
//! - The slot is created before the snapshot and never dropped, so it holds every change that a snapshot did
//!   not see.
//! - Each record's source offset names that very record, and a restart skips everything up to it (`position.rs`).
//! - The slot advances only to positions that the worker has stored (`stream/checkpoints.rs`).
//! - The offsets name their server, slot, publication and tables. If one of the first three is no longer the same,
//!   the task halts; a replaced table stops alone (`identity.rs`).

mod batch;
mod catalog;
mod check;
mod hidden_columns;
mod identity;
mod position;
mod publication;
mod rewrites;
mod rules;
mod settings;
mod snapshot;
mod source_block;
mod start;
mod status;
mod stream;
mod table;
mod types;
mod watch;
mod wire;

use std::sync::atomic::AtomicBool;

use klamm_connect_api::config::{Config, ConfigDef};
use klamm_connect_api::{Error, Outbox, Plugin, Problem, Reader, SourceTaskContext};

use self::settings::{Capture, SnapshotMode};
use self::start::Start;
use self::stream::Stream;
use self::stream::changes::Changes;
use self::stream::chunks::Chunks;
use self::wire::connection::Connection;
use crate::engine::{Style, stall, with_former_names};

pub(crate) fn plugins() -> [Plugin; 2] {
    [
        Plugin::reader::<PostgresSource<false>>("postgres-source").strict(rules::SOURCE),
        Plugin::reader::<PostgresSource<true>>(
            "io.debezium.connector.postgresql.PostgresConnector",
        )
        .strict(&rules::DEBEZIUM_SOURCE),
    ]
}

/// `postgres-source`, or with `IS_DEBEZIUM` the same under Debezium's class name.
pub(crate) struct PostgresSource<const IS_DEBEZIUM: bool>(Capture);

impl<const IS_DEBEZIUM: bool> PostgresSource<IS_DEBEZIUM> {
    const STYLE: Style = if IS_DEBEZIUM {
        Style::Debezium
    } else {
        Style::Released
    };
}

impl<const IS_DEBEZIUM: bool> Reader for PostgresSource<IS_DEBEZIUM> {
    fn config() -> ConfigDef {
        let definition = Capture::config(Self::STYLE);
        if IS_DEBEZIUM {
            with_former_names(definition)
        } else {
            definition
        }
    }

    fn new(config: &Config) -> Result<Self, Error> {
        Capture::new(config, Self::STYLE).map(Self)
    }

    async fn check(self) -> Result<Vec<Problem>, Error> {
        check::run(&self.0).await
    }

    async fn run(mut self, context: SourceTaskContext, outbox: Outbox) -> Result<(), Error> {
        self.0.warnings = context.warnings().clone();
        self.0.common.attach(&context).await?;
        self.0
            .common
            .share_headers(&context, vec![source_block::message_topic(&self.0)]);
        run(&self.0, &context, outbox).await
    }
}

/// Starts the task, and takes the first snapshot if it is due.
async fn prepare(
    capture: &Capture,
    context: &SourceTaskContext,
    outbox: &mut Outbox,
) -> Result<(Connection, Start), Error> {
    let mut connection = Connection::open(&capture.server, true).await?;
    let mut start = start::run(capture, &mut connection, context, outbox).await?;
    if let Some(progress) = &start.snapshot {
        snapshot::take(
            capture,
            &mut connection,
            start.slot_lsn,
            progress,
            &mut start.identity,
            outbox,
        )
        .await?;

        // The snapshot's locks still keep each partition that it has read in its table.
        if capture.common.coverage.is_copy() {
            let tables = Vec::from_iter(start.identity.tables.values().copied());
            let partitions = rewrites::partitions(&mut connection, &tables).await?;
            start.rewrites.note_read(&partitions);
        }
    }

    connection.query("COMMIT").await?;
    Ok((reconnect(capture, connection).await?, start))
}

/// Returns a connection for the stream whose server process has opened no table yet.
///
/// A server process caches the definition of each table that it opens, and `START_REPLICATION` keeps that cache. It
/// would decode the changes from before an `ALTER TABLE` with today's columns and today's toast relation. A snapshot
/// opens the tables, and so does the view `pg_publication_tables` of newer servers.
async fn reconnect(capture: &Capture, mut used: Connection) -> Result<Connection, Error> {
    let checked = catalog::system(&mut used).await?;
    // The old session ends first, since `max_wal_senders` may leave room for only one.
    used.close_and_wait().await;

    let mut fresh = Connection::open(&capture.server, true).await?;
    let found = catalog::system(&mut fresh).await?;
    if found.id != checked.id || found.timeline != checked.timeline {
        return Err(Error::new(
            "another PostgreSQL server took over the address while the task started",
        ));
    }
    Ok(fresh)
}

/// Takes the snapshot if it is due, and then follows the stream.
async fn run(
    capture: &Capture,
    context: &SourceTaskContext,
    mut outbox: Outbox,
) -> Result<(), Error> {
    // A snapshot gives up its locks with an error if it blocks other statements while the worker takes no records.
    // `sit_out` then waits until the sent offsets are stored, for another attempt. It returns any other error.
    if capture.snapshot_mode == SnapshotMode::InitialOnly {
        while let Err(error) = snapshot::take_alone(capture, context, &mut outbox).await {
            stall::sit_out(error, &outbox, &capture.warnings).await?;
        }
        return Ok(());
    }

    let (
        connection,
        Start {
            identity,
            hidden,
            rewrites,
            resume,
            backlog,
            slot_lsn,
            version,
            ..
        },
    ) = loop {
        match prepare(capture, context, &mut outbox).await {
            Ok(prepared) => break prepared,
            Err(error) => stall::sit_out(error, &outbox, &capture.warnings).await?,
        }
    };

    // The watch polls the catalog for what the stream does not report, such as new or replaced tables. While the
    // stream is stalled, it also notices a shutdown of the server, which would wait for this connection.
    let watched = watch::SharedWatch::new(identity, hidden, rewrites);
    let is_stalled = AtomicBool::new(false);
    let changes = Changes::new(capture, &watched, resume, Chunks::new(capture, backlog));
    let mut stream = Stream::new(changes, connection, outbox, slot_lsn);
    let ended = tokio::select! {
        ended = stream.run(version, &is_stalled) => ended,
        error = watch::run(capture, &watched, &is_stalled) => Err(error),
    };

    let hides_columns = watched.lock().hidden.is_needed(capture);
    match ended {
        Err(halt) if halt.is_halt() && hides_columns => {
            // The stream's connections close first, since they would hold up a shutdown of the server.
            let (mut outbox, records) = stream.into_unsent();
            Err(hidden_columns::store_before_halt(&mut outbox, records, halt).await)
        }
        ended => ended,
    }
}
