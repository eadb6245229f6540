//! Initializes a share partition again if the share coordinator has lost its state.
//!
//! A group and its states are in two internal topics, so a power loss or a lost disk can leave a group that
//! counts on a state which is gone. Its members would never get a record from that partition again.
//!
//! A state is also missing while it is being initialized, and after it was deleted on purpose. No member is
//! assigned the partition in either case, so only an assignment proves a loss.
//!
//! The reverse can happen too: the state survives, and the partition loses its last records. New records would then
//! reuse offsets that count as finished.

use klamm_coordinator::{ShareStateBatch, ShareStateKey, ShareStateReply, ShareStateResult};
use klamm_protocol::ErrorCode;

use super::SharedPartitions;
use super::shared_partition::SharedPartition;
use crate::coordinators::share_state::ShareStateRequest;
use crate::events::{Event, EventKind};

/// The share coordinator's error for a read or write of a state that it does not have.
pub(super) const NO_STATE: ErrorCode = ErrorCode::INVALID_REQUEST;

/// It is below every group epoch. So a restored state never replaces one that the group coordinator has
/// initialized meanwhile, and never fences a later one.
const RESTORED_STATE_EPOCH: i32 = 0;

impl SharedPartition {
    /// Reads the state. One that is lost starts again at the log start offset, and one that reaches beyond the log
    /// is moved back.
    pub(super) async fn read_or_restore(&self, shares: &SharedPartitions) -> ShareStateResult {
        let read = || {
            let request = ShareStateRequest::Read {
                leader_epoch: self.leader_epoch(),
            };
            shares
                .coordinators()
                .ask_share_coordinator(self.key(), request)
        };

        match read().await {
            Err(NO_STATE) => {
                let start_offset = self.partition.log_start_offset();
                self.restore(shares, start_offset).await?;
                read().await
            }
            Ok(ShareStateReply::State {
                state_epoch,
                start_offset,
                batches,
            }) if end_offset(start_offset, &batches) > self.partition.log().log_end_offset() => {
                self.rewind(shares, state_epoch, start_offset).await?;
                read().await
            }
            stored => stored,
        }
    }

    /// Replaces a state that covers offsets beyond the log end.
    async fn rewind(
        &self,
        shares: &SharedPartitions,
        state_epoch: i32,
        stored_start_offset: i64,
    ) -> Result<(), ErrorCode> {
        let start_offset = stored_start_offset.min(self.partition.log().log_end_offset());
        let request = ShareStateRequest::Initialize {
            state_epoch,
            start_offset,
        };
        shares
            .coordinators()
            .ask_share_coordinator(self.key(), request)
            .await?;

        let group_id = &self.key().group_id;
        let text = format!(
            "the state of share group {group_id} reaches beyond the end of {}, so the group continues at offset \
             {start_offset}; finished records from there on are delivered again",
            self.partition.name()
        );
        let event = Event::new(EventKind::Repair, group_id, &text);
        shares.node().tell(event.warning_if(true));
        Ok(())
    }

    /// Initializes a missing state at `start_offset`, below which no record may be unfinished.
    ///
    /// # Errors
    /// [`NO_STATE`] if the state is not known to be lost, or else the share coordinator's error.
    pub(super) async fn restore(
        &self,
        shares: &SharedPartitions,
        start_offset: i64,
    ) -> Result<(), ErrorCode> {
        let ShareStateKey { group_id, .. } = self.key();
        let name = self.partition.name();
        let warn = |text: &str| {
            let event = Event::new(EventKind::Repair, group_id, text);
            shares.node().tell(event.warning_if(true));
        };

        match shares.coordinators().is_assigned(self.key()).await {
            Ok(true) => {}
            Err(ErrorCode::GROUP_AUTHORIZATION_FAILED | ErrorCode::TOPIC_AUTHORIZATION_FAILED) => {
                warn(&format!(
                    "share group {group_id} has no state for {name}, and this broker cannot check whether it was \
                     lost; grant the brokers DESCRIBE on the group and its topics"
                ));
                return Err(NO_STATE);
            }
            // The next fetch asks again.
            Ok(false) | Err(_) => return Err(NO_STATE),
        }

        let request = ShareStateRequest::Initialize {
            state_epoch: RESTORED_STATE_EPOCH,
            start_offset,
        };
        let stored = shares
            .coordinators()
            .ask_share_coordinator(self.key(), request)
            .await;
        // The state was only being initialized, and exists by now.
        if stored == Err(ErrorCode::FENCED_STATE_EPOCH) {
            return Ok(());
        }
        stored?;

        self.counts.lost_states.add(1);
        warn(&format!(
            "share group {group_id} has lost its state for {name}, and starts again at offset {start_offset}; no \
             record is skipped, but finished records from there on are delivered again"
        ));
        Ok(())
    }
}

/// Returns the offset after the last record that a state covers.
fn end_offset(start_offset: i64, batches: &[ShareStateBatch]) -> i64 {
    let last = batches.last();
    last.map_or(start_offset, |batch| batch.last_offset.saturating_add(1))
}
