//! Change capture for MongoDB: a copy of the collections, then their change stream, in Debezium's envelope.
//!
//! Three rules keep a change from being lost or repeated:
//!
//! - The stream's start is chosen before the copy, so the stream has every change that the copy did not see.
//! - Each batch ends with its position, so the worker stores both in one transaction.
//! - A position names an entry of the oplog, and each new connection looks for it (`history.rs`).
//!
//! `debezium.rs` and `vendor.rs` run it under the class names of the Java connectors, with their events and offsets.
//!
//! `is_copy` is not about the first copy: it says that the connector is part of a database copy.

mod check;
mod chunks;
mod copy;
mod debezium;
mod events;
mod fuzz;
mod history;
mod position;
mod selection;
mod shards;
mod stream;
mod unwanted;
mod vendor;

use std::time::{Duration, Instant};

use klamm_connect_api::config::{Config, ConfigDef, Setting};
use klamm_connect_api::data::Map;
use klamm_connect_api::{
    Error, Outbox, Problem, Reader, SourceRecord, SourceTaskContext, Warnings,
};

pub(super) use self::debezium::DebeziumSource;
use self::events::Events;
use self::history::{History, halt};
use self::position::{InheritedPosition, Position};
use self::selection::{Collections, Fields};
use self::unwanted::ExcludedNamespaces;
pub(super) use self::vendor::VendorSource;
use super::failure::{CANNOT_RESUME, Failure};
use super::server::{Primary, Server};
use super::{choice, is_set_to};
use crate::engine::{
    Backlog, Coverage, NO_TOMBSTONES, Output, Requests, TopicSignals, store_position,
};
use crate::limits::MONGODB_RECONNECTS_MAX;
use crate::names::topic_name;

const RECONNECT_PAUSE: Duration = Duration::from_millis(500);
/// The server's modes for an update's document: as it is now, or as the update left it. Images are never `required`,
/// or a collection that is left out could end the stream.
const LOOK_UP: &str = "updateLookup";
const POST_IMAGE: &str = "whenAvailable";

pub(super) struct Source {
    server: Server,
    prefix: String,
    /// `None` for the whole deployment.
    database: Option<String>,
    collections: Collections,
    fields: Fields,
    coverage: Coverage,
    requests: Requests,
    form: Form,
    /// `None` if an update has only its description.
    full_document: Option<&'static str>,
    takes_copy: bool,
    has_pre_images: bool,
    /// An update without its post-image halts the task.
    has_post_images: bool,
    sends_tombstones: bool,
    halts_on_drop: bool,
    /// A document that cannot be expressed is skipped.
    tolerates_documents: bool,
}

/// The events and offsets that a source writes.
enum Form {
    Struct,
    Json,
    Debezium,
    Vendor(vendor::Form),
}

/// A running task.
struct Task<'s> {
    source: &'s Source,
    outbox: Outbox,
    warnings: Warnings,
    events: Events<'s>,
    unwanted: ExcludedNamespaces,
    /// Moves only with the records before it: nothing that may fail lies between a change of it and `send`.
    position: Position,
    /// The position at which a Java connector has stopped. It is used only while `position` is new.
    inherited: Option<InheritedPosition>,
    backlog: Backlog,
    /// The backlog as the last batch left it.
    sent_backlog: Backlog,
    signals: TopicSignals,
    /// Connections that failed since the last progress.
    failures: u32,
    /// The time at which a copy is next told its collections.
    list_due: Instant,
}

impl Reader for Source {
    fn config() -> ConfigDef {
        let modes = &[
            "change_streams_update_full",
            "change_streams_update_full_with_pre_image",
        ];
        [
            Setting::string("topic.prefix")
                .non_empty()
                .doc("Topics are named PREFIX.DATABASE.COLLECTION."),
            choice("capture.scope", &["deployment", "database"])
                .doc("The scope of the change stream."),
            Setting::string("capture.target")
                .optional()
                .doc("The database to capture when capture.scope=database."),
            choice("snapshot.mode", &["initial", "no_data", "never"])
                .doc("With initial, the existing documents are read before changes are streamed."),
            choice("capture.mode", modes)
                .doc("What change events contain; in the pre-image modes, updates and deletes include the previous \
                    document."),
            choice("capture.mode.full.update.type", &["lookup", "post_image"])
                .doc("Whether an update includes the current document or its exact post-image."),
            choice("document.format", &["struct", "json"])
                .doc("How documents are represented: as a struct, or as Extended JSON text."),
            Setting::boolean("tombstones.on.delete")
                .default("true")
                .doc("Whether each delete event is followed by a tombstone."),
            choice("collection.drop.behavior", &["halt", "warn"])
                .doc("What to do when a collection is dropped or renamed."),
        ]
        .into_iter()
        .fold(Server::config(), ConfigDef::define)
        .and(Collections::config())
        .and(Fields::config())
        .and(Coverage::config())
        .and(Requests::config())
    }

    fn new(config: &Config) -> Result<Self, Error> {
        let database = config
            .get::<Option<String>>("capture.target")?
            .filter(|name| !name.is_empty());
        if database.is_some() != is_set_to(config, "capture.scope", "database")? {
            return Err(Error::config(
                "capture.target and capture.scope=database must be set together",
            ));
        }

        let coverage = Coverage::new(config)?;
        // `klamm database copy` needs each document as one column of JSON text.
        if coverage.is_copy() && !is_set_to(config, "document.format", "json")? {
            return Err(Error::config("database.copy needs document.format=json"));
        }

        let has_post_images = is_set_to(config, "capture.mode.full.update.type", "post_image")?;
        Ok(Self {
            server: Server::new(config)?,
            prefix: config.get("topic.prefix")?,
            database,
            collections: Collections::new(config)?,
            fields: Fields::new(config)?,
            coverage,
            takes_copy: is_set_to(config, "snapshot.mode", "initial")?,
            // The only other mode is the one with pre-images.
            has_pre_images: !is_set_to(config, "capture.mode", "change_streams_update_full")?,
            has_post_images,
            full_document: Some(if has_post_images { POST_IMAGE } else { LOOK_UP }),
            requests: Requests::new(config)?,
            form: if is_set_to(config, "document.format", "json")? {
                Form::Json
            } else {
                Form::Struct
            },
            sends_tombstones: config.get("tombstones.on.delete")?,
            halts_on_drop: is_set_to(config, "collection.drop.behavior", "halt")?,
            tolerates_documents: config.get::<Option<String>>("errors.tolerance")?.as_deref()
                == Some("all"),
        })
    }

    async fn check(self) -> Result<Vec<Problem>, Error> {
        Ok(check::problems(&self).await?)
    }

    async fn run(mut self, context: SourceTaskContext, outbox: Outbox) -> Result<(), Error> {
        self.coverage.load(&context).await?;
        if self.coverage.is_released() {
            // `klamm database` has told the task to read nothing, so it idles.
            return self.coverage.rest().await;
        }
        let stored = context.offset(&self.partition()).await?;
        if stored.is_none() {
            // Records that the topics already have show that the offsets were reset, which is a gap.
            self.coverage.note_beginning();
        }
        let (position, inherited) = stored
            .as_ref()
            .map(|offset| self.read_offset(offset))
            .transpose()?
            .unwrap_or_default();

        // Until a backlog is stored, it takes over the unfinished snapshots in an offset of Debezium.
        let stored_backlog = context.offset(&self.backlog_partition()).await?;
        let fallback = if stored_backlog.is_none() {
            stored.as_ref()
        } else {
            None
        };
        let backlog = Backlog::new(stored_backlog.as_ref(), fallback)?;

        let warnings = context.warnings().clone();
        let mut task = Task {
            source: &self,
            outbox,
            events: Events::new(&self),
            unwanted: ExcludedNamespaces::default(),
            position,
            inherited,
            signals: TopicSignals::start(&self.requests, &backlog, &warnings),
            // Debezium's unfinished snapshots are only in its own offset, so a backlog with jobs is always sent.
            sent_backlog: if stored_backlog.is_some() {
                backlog.clone()
            } else {
                Backlog::default()
            },
            backlog,
            warnings,
            failures: 0,
            list_due: Instant::now(),
        };

        loop {
            let mut primary = self.server.connect().await?;
            match Box::pin(task.follow(&mut primary)).await {
                // The server has ended the stream, as after the drop of its database. A new one is opened.
                Ok(()) => {}
                Err(Failure {
                    code: Some(code),
                    error,
                }) if CANNOT_RESUME.contains(&code) => {
                    return Err(halt(&format!(
                        "the change stream cannot resume from its position ({error})"
                    )));
                }
                Err(Failure { error, .. })
                    if error.is_retriable() && task.failures < MONGODB_RECONNECTS_MAX =>
                {
                    tracing::info!(target: "klamm_connectors::mongodb::source", "reconnecting to MongoDB: {error}");
                    task.failures += 1;
                    tokio::time::sleep(RECONNECT_PAUSE * task.failures).await;
                }
                Err(failure) => return Err(failure.into()),
            }
        }
    }
}

impl Form {
    fn is_own(&self) -> bool {
        matches!(self, Self::Struct | Self::Json)
    }
}

impl Source {
    fn topic(&self, database: &str, collection: &str) -> String {
        if self.coverage.is_copy() {
            return self
                .coverage
                .topic_of(&(database.to_owned(), collection.to_owned()));
        }
        topic_name(&match &self.form {
            Form::Vendor(form) => form.topic(database, collection),
            _ => format!("{}.{database}.{collection}", self.prefix),
        })
    }

    fn output(&self, (database, collection): (&str, &str)) -> Output<'_> {
        let obstacle = match self.form {
            Form::Vendor(_) => {
                Some("the record keys of this connector class do not identify documents")
            }
            _ => (!self.sends_tombstones).then_some(NO_TOMBSTONES),
        };
        Output {
            topic: self.topic(database, collection),
            prefix: &self.prefix,
            table_field: "collection",
            // A delete without a pre-image has no document either.
            shows_rows: false,
            obstacle,
        }
    }

    fn partition(&self) -> Map {
        let name = match self.form {
            Form::Struct | Form::Json => "server",
            Form::Debezium => "server_id",
            Form::Vendor(_) => "ns",
        };
        Map::from([(name, self.prefix.as_str().into())])
    }

    fn backlog_partition(&self) -> Map {
        Map::from([
            ("server", self.prefix.as_str().into()),
            ("part", Backlog::PART.into()),
        ])
    }

    /// Returns Klamm's position, or else a new one and that of the Java connector.
    fn read_offset(&self, offset: &Map) -> Result<(Position, Option<InheritedPosition>), Error> {
        Ok(match self.form {
            Form::Debezium if Position::is_own(offset) => (debezium::read_position(offset)?, None),
            Form::Debezium => (Position::default(), debezium::inherited(offset)?),
            Form::Vendor(_) if !Position::is_own(offset) => {
                (Position::default(), vendor::inherited(offset)?)
            }
            _ => (Position::from_offset(offset)?, None),
        })
    }

    fn offset(&self, position: &Position) -> Result<Map, Error> {
        match self.form {
            Form::Struct | Form::Json => Ok(position.to_offset()),
            Form::Debezium => debezium::offset(position),
            Form::Vendor(_) => Ok(vendor::offset(position)),
        }
    }
}

impl Task<'_> {
    /// Reads until the connection fails or the server ends the stream.
    async fn follow(&mut self, primary: &mut Primary) -> Result<(), Failure> {
        let history = History::read(primary).await?;
        if primary.replica_set.is_none() {
            self.warnings.set("mongos", history::BEHIND_MONGOS);
        }

        // Without a stored position the task starts at the present, or where a Java connector has stopped.
        let mut position = self.position.clone();
        if position.is_new() {
            position = Position::at(&history, self.source.database.clone());
            if let Some(inherited) = &self.inherited {
                position.inherit(inherited, &self.source.collections.lists);
            }
        }
        history
            .verify(primary, &position, self.source.database.as_deref())
            .await?;

        // Lists of collections leave out what the user may not read. The stream needs the right to
        // all of them, so it is tried first. That way no incomplete copy is stored as complete.
        let no_filter = None;
        let probe = stream::open(self.source, primary, &position, no_filter).await?;
        primary.connection.close(probe).await?;

        // The first position is stored before any document is sent. Otherwise a restart would choose a later one, and
        // miss the deletes in between.
        if std::mem::replace(&mut self.position, position).is_new() {
            self.send(Vec::new()).await?;
            store_position(&mut self.outbox, &self.warnings).await?;
        }

        // `copy` skips the collections that are already copied. `obey_settings` queues the snapshots that the
        // settings request, unless all collections were just copied.
        let copies_all = self.source.takes_copy && self.position.copied.is_none();
        self.copy(primary, history.time).await?;
        self.obey_settings(primary, copies_all).await?;
        // The server gets the names of the excluded collections, so that it does not send their events.
        self.unwanted = ExcludedNamespaces::list(self.source, &mut primary.connection).await?;
        self.stream(primary).await
    }

    /// Sends the records, and the position after them.
    async fn send(&mut self, mut records: Vec<SourceRecord>) -> Result<(), Error> {
        records.extend(self.source.coverage.take_record());
        if self.backlog != self.sent_backlog {
            records.push(self.backlog.record_under(self.source.backlog_partition()));
            self.sent_backlog = self.backlog.clone();
        }
        records.push(SourceRecord::offset_only(
            self.source.partition(),
            self.source.offset(&self.position)?,
        ));
        self.outbox.send(records).await
    }
}
