//! The queries and the writes with which a task starts. They decide nothing.

use std::collections::BTreeSet;

use klamm_connect_api::{Error, Outbox, SourceRecord};
use postgres_protocol::escape::{escape_identifier, escape_literal};

use crate::engine::Name;
use crate::postgres::hidden_columns::{self, Layout};
use crate::postgres::identity::{Identity, Publication, Slot, System};
use crate::postgres::rewrites::{self, Storage};
use crate::postgres::settings::Capture;
use crate::postgres::wire::connection::Connection;
use crate::postgres::{catalog, publication};

/// Everything that the start asks of the server and of the worker.
pub(super) trait Steps {
    async fn system(&mut self) -> Result<System, Error>;

    /// Returns the server's major version.
    async fn version(&mut self) -> Result<u32, Error>;

    async fn slot(&mut self) -> Result<Option<Slot>, Error>;

    async fn publication(&mut self) -> Result<Publication, Error>;

    async fn storage(&mut self, publication: &Publication) -> Result<Storage, Error>;

    /// Returns those of the tables that are known to have no rows.
    async fn empty_among(&mut self, tables: Vec<Name>) -> BTreeSet<Name>;

    async fn layouts(&mut self, ids: &[u32]) -> Result<Vec<Layout>, Error>;

    /// Creates the publication, or adds the tables that it lacks.
    async fn prepare_publication(
        &mut self,
        found: &Publication,
        identity: &Identity,
        is_new: bool,
    ) -> Result<(), Error>;

    async fn drop_slot(&mut self) -> Result<(), Error>;

    async fn enable_failover(&mut self) -> Result<(), Error>;

    /// Begins the transaction of the first snapshot.
    async fn begin_snapshot(&mut self) -> Result<(), Error>;

    /// Creates the slot, and gives the open transaction the slot's snapshot.
    async fn create_slot(&mut self, fails_over: bool) -> Result<(), Error>;

    /// Sends offsets. The worker stores them later, in this order.
    async fn send(&mut self, records: Vec<SourceRecord>) -> Result<(), Error>;

    /// Sends offsets, and waits until they are stored.
    async fn store(&mut self, records: Vec<SourceRecord>) -> Result<(), Error>;

    /// Stores offsets if the worker still takes them, and returns `halt`.
    async fn store_before_halt(&mut self, records: Vec<SourceRecord>, halt: Error) -> Error;
}

/// A task's connections to its server and to its worker.
pub(super) struct Session<'a> {
    pub(super) capture: &'a Capture,
    pub(super) connection: &'a mut Connection,
    pub(super) outbox: &'a mut Outbox,
}

impl Session<'_> {
    /// Drops the slot of a copy, and the publication if it is the copy's own.
    pub(super) async fn release(&mut self) -> Result<(), Error> {
        let Self {
            capture,
            connection,
            ..
        } = self;

        // This fails while the previous task still has the slot, and the worker then starts this one again.
        if catalog::slot(connection, &capture.slot).await?.is_some() {
            let slot = escape_literal(&capture.slot);
            connection
                .query(&format!("SELECT pg_drop_replication_slot({slot})"))
                .await?;
        }

        let query = format!(
            "SELECT 1 FROM pg_publication WHERE pubname = {} AND pg_get_userbyid(pubowner) = current_user",
            escape_literal(&capture.publication)
        );
        if capture.publication == capture.slot && !connection.query(&query).await?.is_empty() {
            let publication = escape_identifier(&capture.publication);
            connection
                .query(&format!("DROP PUBLICATION {publication}"))
                .await?;
        }

        Ok(())
    }

    async fn execute(&mut self, statement: &str) -> Result<(), Error> {
        self.connection.query(statement).await.map(drop)
    }
}

impl Steps for Session<'_> {
    async fn system(&mut self) -> Result<System, Error> {
        catalog::system(self.connection).await
    }

    async fn version(&mut self) -> Result<u32, Error> {
        catalog::version(self.connection).await
    }

    async fn slot(&mut self) -> Result<Option<Slot>, Error> {
        catalog::slot(self.connection, &self.capture.slot).await
    }

    async fn publication(&mut self) -> Result<Publication, Error> {
        publication::read(self.connection, self.capture).await
    }

    async fn storage(&mut self, publication: &Publication) -> Result<Storage, Error> {
        rewrites::read(self.connection, self.capture, publication).await
    }

    async fn empty_among(&mut self, tables: Vec<Name>) -> BTreeSet<Name> {
        rewrites::empty_among(self.connection, tables).await
    }

    async fn layouts(&mut self, ids: &[u32]) -> Result<Vec<Layout>, Error> {
        hidden_columns::layouts(self.connection, self.capture, ids).await
    }

    async fn prepare_publication(
        &mut self,
        found: &Publication,
        identity: &Identity,
        is_new: bool,
    ) -> Result<(), Error> {
        publication::set_full_identities(self.connection, self.capture, found).await?;
        publication::prepare(self.connection, self.capture, found, identity, is_new).await
    }

    async fn drop_slot(&mut self) -> Result<(), Error> {
        let slot = &self.capture.slot;
        self.execute(&format!("DROP_REPLICATION_SLOT \"{slot}\""))
            .await
    }

    async fn enable_failover(&mut self) -> Result<(), Error> {
        let slot = &self.capture.slot;
        self.execute(&format!("ALTER_REPLICATION_SLOT \"{slot}\" (FAILOVER)"))
            .await
    }

    async fn begin_snapshot(&mut self) -> Result<(), Error> {
        self.execute("BEGIN READ ONLY ISOLATION LEVEL REPEATABLE READ")
            .await
    }

    async fn create_slot(&mut self, fails_over: bool) -> Result<(), Error> {
        // Both forms give the transaction the slot's snapshot. Old servers know only the second.
        let options = if fails_over {
            "(SNAPSHOT 'use', FAILOVER)"
        } else {
            "USE_SNAPSHOT"
        };
        let slot = &self.capture.slot;
        self.execute(&format!(
            "CREATE_REPLICATION_SLOT \"{slot}\" LOGICAL pgoutput {options}"
        ))
        .await
    }

    async fn send(&mut self, records: Vec<SourceRecord>) -> Result<(), Error> {
        self.outbox.send(records).await
    }

    async fn store(&mut self, records: Vec<SourceRecord>) -> Result<(), Error> {
        self.outbox.send(records).await?;
        self.outbox.store().await
    }

    async fn store_before_halt(&mut self, records: Vec<SourceRecord>, halt: Error) -> Error {
        hidden_columns::store_before_halt(self.outbox, records, halt).await
    }
}
