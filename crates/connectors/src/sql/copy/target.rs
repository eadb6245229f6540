//! The database, and all that the feeds of a task share.

use std::sync::Arc;

use klamm_columns::copy::Destination;
use klamm_connect_api::SinkTaskContext;
use tokio::sync::Semaphore;

use super::cascades::Cascades;
use crate::sql::sink::SqlSink;

/// The metadata of the group's offsets. It tells that the target has had a state, even after a restore has removed it.
/// This is a stored format.
pub(super) const OFFSET_METADATA: &str = "klamm: the target has the offset";

pub(super) struct Target {
    pub(super) sink: SqlSink,
    pub(super) destination: Destination,
    pub(super) context: SinkTaskContext,
    pub(super) cascades: Cascades,
    /// Limits the connections of the migrations.
    pub(super) migrations: Arc<Semaphore>,
}
