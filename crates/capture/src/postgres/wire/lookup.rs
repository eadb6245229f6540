//! A second connection, for queries while the first one streams. It is opened when it is needed.

use std::time::Duration;

use klamm_connect_api::{Context, Error};

use super::connection::{Connection, Server};

const POLL_INTERVAL: Duration = Duration::from_millis(5);
/// The stream rests during a statement of the user's.
const STATEMENT_TIMEOUT: Duration = Duration::from_secs(5);

pub(crate) struct Lookup<'s> {
    server: &'s Server,
    connection: Option<Connection>,
    /// The last transaction that queries are known to see.
    visible: Option<u32>,
    was_used: bool,
}

impl<'s> Lookup<'s> {
    pub(crate) fn new(server: &'s Server) -> Self {
        Self {
            server,
            connection: None,
            visible: None,
            was_used: false,
        }
    }

    /// Closes the connection unless it was used since the last call. A smart shutdown would wait for it.
    pub(crate) async fn close_if_idle(&mut self) {
        if !std::mem::take(&mut self.was_used)
            && let Some(connection) = self.connection.take()
        {
            connection.close().await;
        }
    }

    pub(crate) async fn connection(&mut self) -> Result<&mut Connection, Error> {
        self.was_used = true;
        let connection = match self.connection.take() {
            Some(connection) => connection,
            None => Connection::open(self.server, false).await?,
        };
        Ok(self.connection.insert(connection))
    }

    /// Drops the connection, and with it a transaction that an error has left open.
    pub(crate) fn discard(&mut self) {
        self.connection = None;
    }

    /// Runs a statement whose result does not matter. Its commit waits for no standby.
    pub(crate) async fn run_briefly(&mut self, statement: &str) -> Result<(), Error> {
        let limit_ms = STATEMENT_TIMEOUT.as_millis();
        let sql = format!(
            "SET LOCAL synchronous_commit = local; SET LOCAL statement_timeout = {limit_ms}; {statement}"
        );
        let running = async { self.connection().await?.query(&sql).await.map(drop) };
        let outcome = tokio::time::timeout(2 * STATEMENT_TIMEOUT, running)
            .await
            .context("it got no response")
            .flatten();
        outcome.inspect_err(|_| self.discard())
    }

    /// Waits until queries see a transaction of the stream.
    pub(crate) async fn wait_for(&mut self, transaction: u32) -> Result<(), Error> {
        while self.visible != Some(transaction) && !self.unseen(&[transaction]).await?.is_empty() {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        self.visible = Some(transaction);
        Ok(())
    }

    /// Returns the transactions of the stream that queries do not see yet. A commit is in the log before queries see
    /// it, and its lock is released after that.
    pub(crate) async fn unseen(&mut self, transactions: &[u32]) -> Result<Vec<u32>, Error> {
        let query = "SELECT transactionid FROM pg_locks WHERE locktype = 'transactionid' AND mode = 'ExclusiveLock'";
        let running = self.connection().await?.query(query).await?;
        Ok(running
            .iter()
            .filter_map(|row| row.text(0).parse().ok())
            .filter(|id| transactions.contains(id))
            .collect())
    }
}
