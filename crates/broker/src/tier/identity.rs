//! Whether this broker's store is the cluster's. An empty mount point, another prefix and a folder of the
//! broker's own all take writes without complaint.
//!
//! The cluster's store has a marker. Without it a broker copies, evicts and removes nothing. A broker writes the
//! marker into a store that has one of the listed segments, which adopts the stores from before markers. While
//! no segment is listed, the first copy marks the store that it finds.
//!
//! Two stores can have a marker, by a copy or by two first leaders. So a replica also looks up each segment that
//! it relies on.

use std::sync::atomic::Ordering;

use klamm_layout::objects::{SegmentObjects, marker_key};
use klamm_layout::store::{Bytes, StoreError};

use super::{Tier, TierError, segment_objects};
use crate::limits::TIER_WITNESSES_MAX;

/// The first line names the format.
const MARKER: &str = "klamm-store 1\n\
    This store holds a cluster's remote segments. Brokers use only a store that has this object.\n";

impl Tier {
    /// Fails unless the store is the cluster's. A cluster without remote segments marks the store
    /// as its own.
    pub(super) async fn claim_store(&self) -> Result<(), TierError> {
        if self.recognize_store().await? {
            Ok(())
        } else {
            self.mark_store().await
        }
    }

    /// Returns whether the store is the cluster's; `false` if the cluster has no store yet.
    ///
    /// # Errors
    /// [`TierError::OtherStore`] if the cluster has another.
    pub(super) async fn recognize_store(&self) -> Result<bool, TierError> {
        let key = marker_key(self.replicas.node().cluster_id());
        // Read first: another task may write the marker during the request.
        let was_marked = self.state.has_seen_marker.load(Ordering::Acquire);
        match self.state.store.get(&key, 0..1).await {
            Ok(_) => {
                self.state.has_seen_marker.store(true, Ordering::Release);
                return Ok(true);
            }
            Err(StoreError::Missing(_)) => {}
            Err(error) => return Err(error.into()),
        }

        // A store without the marker is adopted if it has one of the listed segments.
        let caught_up = self.catch_up_all().await;
        let witnesses = self.witnesses();
        for objects in &witnesses {
            match self.find_segment(objects).await {
                Ok(()) => return self.mark_store().await.map(|()| true),
                Err(TierError::OtherStore { .. }) => {}
                Err(error) => return Err(error),
            }
        }

        if was_marked || !witnesses.is_empty() {
            return Err(self.other_store(key));
        }
        // Only a whole catalog shows that there is no segment.
        caught_up.map(|()| false)
    }

    /// Fails unless this broker's store has the segment.
    pub(super) async fn find_segment(&self, objects: &SegmentObjects) -> Result<(), TierError> {
        let (key, range) = objects.last_byte();
        match self.state.store.get(&key, range).await {
            Ok(byte) if !byte.is_empty() => Ok(()),
            Ok(_) | Err(StoreError::Missing(_)) => Err(self.other_store(key)),
            Err(error) => Err(error.into()),
        }
    }

    /// Returns some segments that the cluster's store has.
    fn witnesses(&self) -> Vec<SegmentObjects> {
        let replay = self.state.replay.lock();
        let node = self.replicas.node();
        let segments = replay.catalog.newest_segments().take(TIER_WITNESSES_MAX);
        segments
            .map(|(id, topic, segment)| segment_objects(node.cluster_id(), topic, id, segment))
            .collect()
    }

    async fn mark_store(&self) -> Result<(), TierError> {
        let store = &self.state.store;
        let key = marker_key(self.replicas.node().cluster_id());
        store
            .put(&key, Bytes::from_static(MARKER.as_bytes()))
            .await?;
        if !self.state.has_seen_marker.swap(true, Ordering::AcqRel) {
            tracing::info!("marked {store} as this cluster's remote store");
        }
        Ok(())
    }

    fn other_store(&self, key: String) -> TierError {
        TierError::OtherStore {
            store: self.state.store.to_string(),
            key,
        }
    }
}
