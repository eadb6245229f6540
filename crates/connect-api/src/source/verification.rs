//! Lets the source task of a database copy have its targets verified in the background.
//!
//! Three crates take part, and none of them may depend on the other two. The task (`klamm-capture`) decides which
//! tables are due, and repairs them. The worker (`klamm-connect`) supplies the [`CopyConnectors`]. `klamm-verify`
//! supplies the [`VerifyFn`], which compares the tables.

use std::sync::Arc;

use futures_util::future::BoxFuture;
use klamm_client::ConsumerConfig;
use parking_lot::Mutex;
use serde_json::Value;
use tokio::runtime::Handle;
use tokio::sync::oneshot::{self, error::TryRecvError};

use crate::{Background, Error};

/// The connectors of one database copy, as a worker has them.
pub trait CopyConnectors: Send + Sync {
    /// Returns the response to `GET /connectors?expand=info&expand=status`, for at least the copy's connectors.
    fn describe(&self) -> BoxFuture<'_, Result<Value, Error>>;

    /// Returns the response to `GET /connectors/SINK/offsets`.
    fn offsets<'a>(&'a self, sink: &'a str) -> BoxFuture<'a, Result<Value, Error>>;

    /// Returns the settings of a consumer that may read this connector's topics.
    fn consumer_config(&self, connector: &str) -> Result<ConsumerConfig, Error>;
}

/// A request to compare some tables of a database copy with all of its targets.
pub struct VerificationRequest {
    /// The copy's name.
    pub copy: String,
    /// The tables, as `SCHEMA.TABLE`.
    pub tables: Vec<String>,
    /// Limits the rows that are read from the source.
    pub allowance: ReadAllowance,
}

/// The result for one table in all targets.
#[derive(Debug, Clone, PartialEq)]
pub enum TableVerdict {
    /// Every target has the source's rows.
    Equal,
    /// A target has caught up, and still differs.
    Differs(TableDifference),
    /// The table could not be compared, for this reason.
    Inconclusive(String),
}

/// How a table differs in its targets.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct TableDifference {
    /// The numbers of rows, for the status. It quotes no values.
    pub summary: String,
    /// A target has rows that the source lacks.
    pub has_extra_rows: bool,
    /// A target lacks rows of the source, or has other values in them.
    pub has_outdated_rows: bool,
    /// A SQL condition that all these rows meet. `None` if the whole table has to be read for them.
    pub condition: Option<String>,
}

/// Returns one verdict for each table of a request, in their order.
pub type VerifyFn = fn(Arc<dyn CopyConnectors>, VerificationRequest) -> VerdictsFuture;

/// The future of a [`VerifyFn`].
pub type VerdictsFuture = BoxFuture<'static, Result<Vec<TableVerdict>, Error>>;

/// Starts verifications on the worker's runtime. Cheap to clone.
#[derive(Clone)]
pub struct CopyVerifier {
    verify: Arc<dyn Fn(VerificationRequest) -> VerdictsFuture + Send + Sync>,
    runtime: Handle,
}

/// A running verification. Dropping it cancels the work.
pub struct Verification {
    allowance: ReadAllowance,
    verdicts: oneshot::Receiver<Result<Vec<TableVerdict>, Error>>,
    _task: Background,
}

/// The rows that a verification may read from the source before it has to pause. Cheap to clone.
#[derive(Clone, Default)]
pub struct ReadAllowance(Arc<Mutex<Account>>);

#[derive(Default)]
struct Account {
    granted_rows: u64,
    read_rows: u64,
    is_cancelled: bool,
}

impl CopyVerifier {
    /// Must be called on the worker's runtime.
    pub fn new(
        verify: impl Fn(VerificationRequest) -> VerdictsFuture + Send + Sync + 'static,
    ) -> Self {
        Self {
            verify: Arc::new(verify),
            runtime: Handle::current(),
        }
    }

    /// Starts a verification. It reads nothing until it is [granted](Verification::grant) some rows.
    pub fn start(&self, copy: &str, tables: Vec<String>) -> Verification {
        let allowance = ReadAllowance::default();
        let verifying = (self.verify)(VerificationRequest {
            copy: copy.to_owned(),
            tables,
            allowance: allowance.clone(),
        });

        let (sender, verdicts) = oneshot::channel();
        let _entered = self.runtime.enter();
        Verification {
            allowance,
            verdicts,
            _task: Background::spawn(Box::pin(async move { drop(sender.send(verifying.await)) })),
        }
    }
}

impl Verification {
    /// Returns the number of rows that were read from the source since the last call.
    pub fn take_read_rows(&self) -> u64 {
        let mut account = self.allowance.0.lock();
        account.granted_rows = account.granted_rows.saturating_sub(account.read_rows);
        std::mem::take(&mut account.read_rows)
    }

    /// Sets the number of rows that may be read from now on.
    pub fn grant(&self, rows: u64) {
        self.allowance.0.lock().granted_rows = rows;
    }

    /// `None` while the verification is running.
    pub fn take_verdicts(&mut self) -> Option<Result<Vec<TableVerdict>, Error>> {
        match self.verdicts.try_recv() {
            Ok(verdicts) => Some(verdicts),
            Err(TryRecvError::Empty) => None,
            Err(TryRecvError::Closed) => Some(Err(Error::new("the verification panicked"))),
        }
    }
}

impl Drop for Verification {
    fn drop(&mut self) {
        self.allowance.0.lock().is_cancelled = true;
    }
}

impl ReadAllowance {
    /// Counts rows that were read from the source.
    pub fn spend(&self, rows: u64) {
        self.0.lock().read_rows += rows;
    }

    /// Whether the reader has to wait before its next query.
    pub fn is_spent(&self) -> bool {
        let account = self.0.lock();
        account.read_rows >= account.granted_rows
    }

    /// Whether the task no longer waits for the result.
    pub fn is_cancelled(&self) -> bool {
        self.0.lock().is_cancelled
    }
}
