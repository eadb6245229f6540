//! Exact mirrors: copies with the source's topic names, offsets, batches and group offsets.
//!
//! A [`Mirror`] keeps no state of its own. A topic's role is a setting of the topic, and copying
//! resumes at the end of the copy. So a mirror may be killed at any time, and several may run at
//! once.
//!
//! `klamm mirror --exact` and a [`migration`] run mirrors, and a restore writes its topics as a mirror does.
//!
//! Invariants:
//! - Every append names the copy's end and the epoch of its role. The target refuses it if either is stale.
//! - Nothing is appended to a copy before its last records were compared with the source's, in the source's
//!   present leader epoch.
//! - A group's offset is never copied beyond the committed end of the copy.
//! - A topic gets the denials that guard its records before it is created.
//! - A diverged tail is saved in a topic of its own before it is truncated.

mod cluster;
mod error;
mod failover;
mod limits;
mod metrics;
pub mod migration;
mod plan;
mod progress;
mod replication;
mod settings;
mod status;
mod sync;
mod verify;

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::sync::{Arc, OnceLock};
use std::time::SystemTime;

use futures_util::future::LocalBoxFuture;
pub use klamm_metadata::mirror_state::MirrorRole;
use klamm_net::{Network, TcpNetwork};
use parking_lot::Mutex;
use tokio::sync::{Notify, Semaphore};

pub use self::cluster::batches::{bridge, resets};
use self::cluster::site::Site;
pub use self::error::{Error, lacks_exact_mirrors};
pub use self::failover::promote::Promotion;
pub use self::failover::report::{AHEAD, OpenTransaction, Report};
use self::limits::SPREAD_BUDGET_FETCHES;
pub use self::metrics::Meter;
use self::plan::Removals;
use self::progress::Progress;
use self::replication::deletion::Witnesses;
pub use self::settings::bandwidth::Bandwidth;
pub use self::settings::filter::Filter;
pub use self::settings::{FOLLOW_DELETION, FOLLOW_TRUNCATION, Flow, Settings};
pub use self::status::{FlowStatus, GroupStatus, Skipped, TopicStatus};
pub use self::sync::configs::PINNED;
pub use self::verify::Comparison;

/// The outside world of a mirror, which a simulation replaces.
#[derive(Clone)]
pub struct Environment {
    /// Connects to both clusters.
    pub network: Arc<dyn Network>,
    /// Returns the milliseconds since 1970. It dates reports and decides nothing.
    pub now_ms: Arc<dyn Fn() -> i64 + Send + Sync>,
}

impl Default for Environment {
    fn default() -> Self {
        Self {
            network: Arc::new(TcpNetwork),
            now_ms: Arc::new(now_ms),
        }
    }
}

fn now_ms() -> i64 {
    SystemTime::UNIX_EPOCH
        .elapsed()
        .map_or(0, |since| since.as_millis() as i64)
}

/// A file that describes flows.
pub trait FlowFile {
    /// Why its settings are wrong.
    type Error;

    /// Returns its flows.
    fn exact_flows(&self) -> Result<Vec<Flow>, Self::Error>;
}

/// The exact mirror of one flow.
pub struct Mirror {
    flow: Flow,
    source: Site,
    target: Site,
    progress: Progress,
    meter: OnceLock<Arc<dyn Meter>>,
    /// Notified when a leader or a role seems to have changed.
    stale: Notify,
    witnesses: Witnesses,
    /// The source's share groups that the flow copies, as of the last listing.
    share_groups: Mutex<BTreeSet<String>>,
    /// One permit for each fetch that lanes may add for a backlog.
    spread_budget: Semaphore,
    environment: Environment,
}

impl Mirror {
    /// Returns the mirror of a flow. It connects when it is first used.
    pub fn new(flow: Flow, environment: &Environment) -> Arc<Self> {
        Arc::new(Self {
            source: Site::new(&flow.source, flow.source_client.clone(), environment),
            target: Site::new(&flow.target, flow.target_client.clone(), environment),
            progress: Progress::new(flow.to_string()),
            meter: OnceLock::new(),
            stale: Notify::new(),
            witnesses: Witnesses::default(),
            share_groups: Mutex::default(),
            spread_budget: Semaphore::new(SPREAD_BUDGET_FETCHES),
            environment: environment.clone(),
            flow,
        })
    }

    /// Returns a mirror for each flow of a file.
    pub fn of_file<F: FlowFile>(
        file: &F,
        environment: &Environment,
    ) -> Result<Vec<Arc<Self>>, F::Error> {
        Ok(file
            .exact_flows()?
            .into_iter()
            .map(|flow| Self::new(flow, environment))
            .collect())
    }

    /// Returns the flow.
    pub fn flow(&self) -> &Flow {
        &self.flow
    }

    /// Whether the file enables the flow, as opposed to the way back of one.
    pub fn is_enabled(&self) -> bool {
        self.flow.settings.is_enabled
    }

    /// Mirrors until the future is dropped. Every failure is logged and tried again.
    #[inline(never)]
    pub fn run(self: &Arc<Self>) -> LocalBoxFuture<'_, Infallible> {
        Box::pin(async move {
            tokio::select! {
                biased;
                never = self.follow_topics(Removals::Followed) => never,
                never = self.follow_offsets() => never,
                never = self.follow_share_groups() => never,
                never = self.follow_configs() => never,
                never = self.follow_acls() => never,
                never = self.record_progress() => never,
            }
        })
    }

    fn now_ms(&self) -> i64 {
        (self.environment.now_ms)()
    }
}
