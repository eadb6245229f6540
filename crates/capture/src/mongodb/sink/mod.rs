//! The MongoDB sink: one document for each key. A batch is one transaction that a majority commits.
//!
//! The transaction begins at the fences of its partitions (`fence.rs`), so a batch that was given up cannot
//! land after a newer one. A refused document undoes its whole batch.

mod fence;
mod originals;
mod transaction;
mod write;

use std::collections::HashSet;
use std::time::Duration;

use bson::{RawArrayBuf, rawdoc};
use klamm_columns::merges::Merges;
use klamm_connect_api::config::{Config, ConfigDef, Setting};
use klamm_connect_api::{Error, Problem, SinkRecord, SinkTaskContext, Writer};

use self::fence::Fences;
pub(super) use self::originals::{DebeziumSink, VendorSink};
use self::transaction::{Session, Transaction};
pub(super) use self::write::Format;
use self::write::Write;
use super::connection::{Connection, documents, strings};
use super::failure::{Failure, INVALID_OPTIONS, NAMESPACE_EXISTS, UNAUTHORIZED, WRITE_CONFLICT};
use super::server::Server;
use super::to_bson::Timestamps;
use super::{FENCES, choice, chosen, is_set_to};
use crate::limits::MONGODB_NAMES_MAX;
use crate::names::expand;

const CONFLICT_PAUSE: Duration = Duration::from_millis(200);

pub(super) struct Sink {
    server: Server,
    database: String,
    collection: String,
    merges: Merges,
    context: SinkTaskContext,
    format: Format,
    session: Session,
    fences: Fences,
    /// The collections that are known to exist.
    created: HashSet<String>,
    connection: Option<Connection>,
}

impl Writer for Sink {
    fn config() -> ConfigDef {
        [
            Setting::string("database")
                .non_empty()
                .doc("The database to write to."),
            Setting::string("collection")
                .default("${topic}")
                .non_empty()
                .doc("The collection to write to; ${table} stands for the part of the topic name after its last dot."),
            choice("document.format", &["struct", "json"])
                .doc("The format of record values: structs or maps (struct), or Extended JSON text (json)."),
            choice("timestamp.handling.mode", &["date", "truncate", "string"])
                .doc("How timestamps are stored; with date, a timestamp that is more precise than milliseconds is \
                    rejected."),
            Merges::setting(),
        ]
        .into_iter()
        .fold(Server::config(), ConfigDef::define)
    }

    fn new(config: &Config) -> Result<Self, Error> {
        let timestamps = match chosen(config, "timestamp.handling.mode")?.as_str() {
            "truncate" => Timestamps::Truncate,
            "string" => Timestamps::Text,
            _ => Timestamps::Date,
        };
        let collection: String = config.get("collection")?;
        Ok(Self {
            server: Server::new(config)?,
            database: config.get("database")?,
            merges: Merges::new(config, &collection)?,
            collection,
            context: SinkTaskContext::detached(),
            format: Format {
                is_json: is_set_to(config, "document.format", "json")?,
                timestamps,
            },
            session: Session::new(),
            fences: Fences::new(config.get::<Option<String>>("name")?.unwrap_or_default()),
            created: HashSet::new(),
            connection: None,
        })
    }

    async fn check(self) -> Result<Vec<Problem>, Error> {
        let mut connection = match self.server.examine().await {
            Ok(primary) => primary.connection,
            Err(problem) => return Ok(vec![problem]),
        };

        let lacks = || {
            self.server.lacks(
                &format!("write to the database {}", self.database),
                "readWrite",
                &self.database,
            )
        };
        Ok(Vec::from_iter(
            (!self.may_write(&mut connection).await?).then(lacks),
        ))
    }

    fn attach(&mut self, context: &SinkTaskContext) {
        self.context = context.clone();
    }

    async fn connect(&mut self) -> Result<(), Error> {
        let mut connection = self.server.connect().await?.connection;
        self.create(&mut connection, FENCES).await?;
        self.fences.read(&mut connection, &self.database).await?;
        self.connection = Some(connection);
        Ok(())
    }

    async fn write(&mut self, records: &[SinkRecord]) -> Result<(), Error> {
        let collection_of = |topic: &str| expand(&self.collection, topic);
        self.merges.note_all(&self.context, records, collection_of);

        let write = |record: &SinkRecord| {
            Ok((
                expand(&self.collection, &record.topic),
                self.format.write(record)?,
            ))
        };
        let writes: Vec<(String, Write)> =
            records.iter().map(write).collect::<Result<_, Error>>()?;
        self.apply(records, &writes).await
    }
}

impl Sink {
    /// Makes the writes of these records, each in its collection.
    async fn apply(
        &mut self,
        records: &[SinkRecord],
        writes: &[(String, Write)],
    ) -> Result<(), Error> {
        let mut connection = match self.connection.take() {
            Some(connection) => connection,
            None => self.server.connect().await?.connection,
        };

        let mut statements_max = writes.len().max(1);
        let outcome = loop {
            match self
                .commit(&mut connection, records, writes, statements_max)
                .await
            {
                // A write that moves its document to another shard must be the only one of its command.
                Err(failure) if failure.is(INVALID_OPTIONS) && statements_max > 1 => {
                    statements_max = 1
                }
                // The open transaction of an earlier task may hold the fences, so its session is killed. The caller
                // bounds this loop by `write.timeout.ms`, and its repeats of the batch by `max.retries`.
                Err(failure) if failure.is(WRITE_CONFLICT) => {
                    self.fences
                        .end_predecessors(&mut connection, &self.database, &self.session, records)
                        .await?;
                    tokio::time::sleep(CONFLICT_PAUSE).await;
                }
                outcome => break outcome.map_err(Error::from),
            }
        };

        // After any error but a refused document, the next batch looks for the primary again.
        if outcome.as_ref().err().is_none_or(Error::is_data) {
            self.connection = Some(connection);
        }
        outcome
    }

    /// Makes the writes in one transaction. Neighbouring writes of one kind and collection share a
    /// command, with up to `statements_max` statements.
    async fn commit(
        &mut self,
        connection: &mut Connection,
        records: &[SinkRecord],
        writes: &[(String, Write)],
        statements_max: usize,
    ) -> Result<(), Failure> {
        let runs =
            || writes.chunk_by(|(left, a), (right, b)| left == right && a.is_delete == b.is_delete);
        for run in runs().collect::<Vec<_>>() {
            let (collection, _) = &run[0];
            self.create(connection, collection).await?;
        }

        let mut transaction = Transaction::begin(&mut self.session, connection, &self.database);
        let written = async {
            // This fails if another task has overtaken this one.
            self.fences.pass(&mut transaction, records).await?;
            let commands = Vec::from_iter(runs().flat_map(|run| run.chunks(statements_max)));
            for run in commands {
                let (collection, first) = &run[0];
                let collection = collection.as_str();
                let statements: RawArrayBuf =
                    run.iter().map(|(_, write)| &write.statement).collect();
                let command = if first.is_delete {
                    rawdoc! { "delete": collection, "deletes": statements }
                } else {
                    rawdoc! { "update": collection, "updates": statements }
                };
                transaction.run(command).await?;
            }
            Ok(())
        };
        let outcome = written.await;
        // This commits after a success, and aborts after a failure.
        transaction.end(outcome).await
    }

    /// Creates a collection unless it is known to exist. A transaction on several shards cannot
    /// create one itself.
    async fn create(&mut self, connection: &mut Connection, name: &str) -> Result<(), Failure> {
        if self.created.contains(name) {
            return Ok(());
        }
        match connection
            .run(
                &self.database,
                rawdoc! { "create": name, "writeConcern": { "w": "majority" } },
            )
            .await
        {
            Err(failure) if !failure.is(NAMESPACE_EXISTS) => return Err(failure),
            _ if self.created.len() >= MONGODB_NAMES_MAX => self.created.clear(),
            _ => {}
        }
        self.created.insert(name.to_owned());
        Ok(())
    }

    /// Whether the user may write. Only the fences are checked, since the other collections depend
    /// on the topics.
    async fn may_write(&self, connection: &mut Connection) -> Result<bool, Failure> {
        // A check must not write. So it tries a read, and takes the other rights from the user's privileges.
        match connection
            .run(
                &self.database,
                rawdoc! { "find": FENCES, "limit": 1, "singleBatch": true },
            )
            .await
        {
            Err(failure) if failure.is(UNAUTHORIZED) => return Ok(false),
            other => drop(other?),
        }

        let status = connection
            .run(
                "admin",
                rawdoc! { "connectionStatus": 1, "showPrivileges": true },
            )
            .await?;
        let login = status.get_document("authInfo")?;

        let mut actions = Vec::new();
        for privilege in documents(login, "authenticatedUserPrivileges")? {
            let resource = privilege.get_document("resource")?;
            // In a privilege, an empty name stands for all databases or collections.
            let covers = |part, name: &str| {
                resource
                    .get_str(part)
                    .is_ok_and(|granted| granted.is_empty() || granted == name)
            };
            if resource.get_bool("anyResource").is_ok()
                || (covers("db", &self.database) && covers("collection", FENCES))
            {
                actions.extend(strings(privilege, "actions"));
            }
        }

        // The read has succeeded, so a server at which no user is logged in checks no rights.
        let is_open = documents(login, "authenticatedUsers")?.is_empty();
        Ok(is_open
            || actions.contains(&"anyAction")
            || ["insert", "update"]
                .iter()
                .all(|action| actions.contains(action)))
    }
}
