//! Transactions of one session. A new one aborts an older one that is still open, and the server refuses
//! every later command of that.

use bson::raw::cstr;
use bson::{Binary, RawDocumentBuf, Uuid, rawdoc};

use crate::mongodb::connection::Connection;
use crate::mongodb::failure::Failure;

pub(super) struct Session {
    pub(super) id: Binary,
    last_number: i64,
}

impl Session {
    pub(super) fn new() -> Self {
        Self {
            id: Binary::from_uuid(Uuid::new()),
            last_number: 0,
        }
    }
}

pub(super) struct Transaction<'t> {
    pub(super) session: &'t Session,
    connection: &'t mut Connection,
    database: &'t str,
    has_begun: bool,
}

impl<'t> Transaction<'t> {
    pub(super) fn begin(
        session: &'t mut Session,
        connection: &'t mut Connection,
        database: &'t str,
    ) -> Self {
        session.last_number += 1;
        Self {
            session,
            connection,
            database,
            has_begun: false,
        }
    }

    pub(super) async fn run(
        &mut self,
        mut command: RawDocumentBuf,
    ) -> Result<RawDocumentBuf, Failure> {
        if !std::mem::replace(&mut self.has_begun, true) {
            command.append(cstr!("startTransaction"), true);
        }
        self.connection
            .run(self.database, self.marked(command))
            .await
    }

    /// Commits after a success, and aborts after a failure, which it returns.
    pub(super) async fn end(self, outcome: Result<(), Failure>) -> Result<(), Failure> {
        let Err(failure) = outcome else {
            let commit =
                rawdoc! { "commitTransaction": 1, "writeConcern": { "w": "majority", "j": true } };
            return self
                .connection
                .run("admin", self.marked(commit))
                .await
                .map(drop);
        };

        // A retriable failure without a code is a lost connection, on which no abort can be sent.
        if failure.code.is_some() || !failure.error.is_retriable() {
            // The server has usually aborted already, and then refuses this.
            let aborted = self
                .connection
                .run("admin", self.marked(rawdoc! { "abortTransaction": 1 }))
                .await;
            if let Err(lost @ Failure { code: None, .. }) = aborted {
                return Err(lost);
            }
        }
        Err(failure)
    }

    fn marked(&self, mut command: RawDocumentBuf) -> RawDocumentBuf {
        command.append(cstr!("lsid"), rawdoc! { "id": self.session.id.clone() });
        command.append(cstr!("txnNumber"), self.session.last_number);
        command.append(cstr!("autocommit"), false);
        command
    }
}
