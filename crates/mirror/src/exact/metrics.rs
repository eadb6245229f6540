//! An exact mirror's metrics, under MirrorMaker's names. It reads no single record, so all records of an
//! append count with the age of the newest, and bytes are those of whole batches.

use std::convert::Infallible;

use futures_util::future::LocalBoxFuture;
use tokio::time::sleep;

use super::Mirror;
use super::progress::{Copied, Route};
use crate::limits::STATUS_INTERVAL;
use crate::metrics::{Metric, Summary};
use crate::{FlowStatus, Node};

impl Mirror {
    /// Keeps the flow's metrics and status in a node's `/metrics`, until the future is dropped.
    #[inline(never)]
    pub fn publish_metrics<'a>(&'a self, node: &'a Node) -> LocalBoxFuture<'a, Infallible> {
        Box::pin(async move {
            node.expose(self.metrics.clone());
            loop {
                let status = self.report().await.map(|report| report.status);
                let status = status.unwrap_or_else(|error| FlowStatus::unknown(&self.flow, &error));
                let is_in_use =
                    self.is_enabled() || !status.topics.is_empty() || !self.progress.all().is_empty();
                node.publish(if is_in_use {
                    status
                } else {
                    FlowStatus { flow: status.flow, ..FlowStatus::default() }
                });
                sleep(STATUS_INTERVAL).await;
            }
        })
    }

    pub(super) fn count_fetched(&self, route: &Route, copied: Copied) {
        self.metrics.record(Metric::Bytes, route.name(), None, Summary::of(copied.bytes as i64));
        self.metrics.record(Metric::RecordAge, route.name(), None, self.ages(copied));
    }

    pub(super) fn count_committed(&self, route: &Route, copied: Copied) {
        self.metrics.record(Metric::ReplicationLatency, route.name(), None, self.ages(copied));
    }

    fn ages(&self, copied: Copied) -> Summary {
        Summary::repeated(
            copied.max_timestamp.map_or(0, |timestamp| self.now_ms() - timestamp),
            copied.records,
        )
    }
}
