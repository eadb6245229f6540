//! Describes a share partition and ends its waits, whether or not a member fetches it.
//!
//! A partition without members is read from the share coordinator for the one request. It is not loaded, so looking at
//! it chooses no start offset and writes no dead letter.

use std::sync::Arc;

use klamm_coordinator::{ShareStateKey, ShareStateReply};
use klamm_protocol::ErrorCode;
use klamm_replica::share::{DescribedRange, SessionPartition, SharePartition};

use super::lost_state::NO_STATE;
use super::settings::ShareSettings;
use super::shared_partition::{Phase, SharedPartition, of_coordinator, read_state};
use super::{SharedPartitions, key};
use crate::coordinators::share_state::ShareStateRequest;
use crate::internal_topics::SHARE_GROUP_STATE;

/// Why the dead letters of a partition that is not loaded are unwritten.
const NO_MEMBER: &str = "the next attempt is made when a member of the group fetches the partition";

/// A group's records in one partition.
pub(crate) struct Description {
    /// −1 if the group has not begun.
    pub(crate) start_offset: i64,
    pub(crate) log_start_offset: i64,
    /// The high watermark.
    pub(crate) end_offset: i64,
    pub(crate) is_full: bool,
    /// Why a dead letter is unwritten, unless its first attempt is still running.
    pub(crate) dead_letter_problem: Option<String>,
    pub(crate) ranges: Vec<DescribedRange>,
}

impl SharedPartitions {
    /// # Errors
    /// If this broker does not lead the partition, or the state cannot be read.
    pub(crate) async fn describe(
        &self,
        group_id: &str,
        at: SessionPartition,
    ) -> Result<Description, ErrorCode> {
        let (partition, leader_epoch) = self.led(at)?;
        let describe = |machine: Option<&SharePartition>| Description {
            start_offset: machine.map_or(-1, SharePartition::start_offset),
            is_full: machine.is_some_and(SharePartition::is_full),
            ranges: machine.map_or_else(Vec::new, |machine| machine.describe(self.now_ms())),
            log_start_offset: partition.log_start_offset(),
            end_offset: partition.high_watermark(),
            dead_letter_problem: None,
        };

        if let Some(shared) = self.current(group_id, at, leader_epoch)
            && let Phase::Active(machine) = &*shared.phase.lock()
        {
            return Ok(Description {
                dead_letter_problem: shared.dead_letter_problem.lock().clone(),
                ..describe(Some(machine))
            });
        }

        let stored = self.read_stored(&key(group_id, at), leader_epoch).await?;
        // A partition stays loaded while its letters are being written, so these have failed.
        let has_unwritten = stored
            .as_ref()
            .is_some_and(|machine| machine.dead_letters_due() > 0);
        Ok(Description {
            dead_letter_problem: has_unwritten.then(|| NO_MEMBER.to_owned()),
            ..describe(stored.as_ref())
        })
    }

    /// Ends the back-off of the records in a range, and returns how many did wait.
    ///
    /// # Errors
    /// As [`Self::describe`].
    pub(crate) async fn end_waits(
        &self,
        group_id: &str,
        at: SessionPartition,
        first_offset: i64,
        last_offset: i64,
    ) -> Result<i64, ErrorCode> {
        let (_, leader_epoch) = self.led(at)?;
        if let Some(shared) = self.current(group_id, at, leader_epoch) {
            return shared.end_waits(first_offset, last_offset);
        }

        let key = key(group_id, at);
        let Some(mut machine) = self.read_stored(&key, leader_epoch).await? else {
            return Ok(0);
        };
        let count = machine.end_waits(first_offset, last_offset);
        self.kept_waits.lock().keep(&key, &machine, self.now_ms());

        // A member may have loaded the partition during the read, with the earlier waits.
        if let Some(shared) = self.current(group_id, at, leader_epoch) {
            shared.end_waits(first_offset, last_offset)?;
        }
        Ok(count)
    }

    pub(super) fn current(
        &self,
        group_id: &str,
        at: SessionPartition,
        leader_epoch: i32,
    ) -> Option<Arc<SharedPartition>> {
        self.known(group_id, at)
            .filter(|shared| shared.leader_epoch() == leader_epoch)
    }

    /// Returns the machine that a fetch would load now; `None` if the group has not begun.
    async fn read_stored(
        &self,
        key: &ShareStateKey,
        leader_epoch: i32,
    ) -> Result<Option<SharePartition>, ErrorCode> {
        // Asking would create the topic.
        if self
            .node()
            .image()
            .topics
            .by_name(SHARE_GROUP_STATE)
            .is_none()
        {
            return Ok(None);
        }

        let request = ShareStateRequest::Read { leader_epoch };
        let reply = match self
            .coordinators()
            .ask_share_coordinator(key, request)
            .await
        {
            Err(NO_STATE) => return Ok(None),
            reply => reply.map_err(of_coordinator)?,
        };
        let ShareStateReply::State {
            state_epoch,
            start_offset,
            batches,
        } = reply
        else {
            return Err(ErrorCode::UNKNOWN_SERVER_ERROR);
        };
        // The state exists, but has no start offset yet.
        if start_offset < 0 {
            return Ok(None);
        }

        let settings =
            ShareSettings::of(&key.group_id, &self.node().image(), &self.node().config())?;
        // An unknown delivery state, or batches that contradict each other, mean that the stored state is damaged.
        let batches: Option<Vec<_>> = batches.iter().map(read_state).collect();
        let epochs = (leader_epoch, state_epoch);
        let loaded = batches.and_then(|batches| {
            SharePartition::load(settings.records, epochs, start_offset, &batches).ok()
        });
        let (mut machine, _dead_letters) = loaded.ok_or(ErrorCode::UNKNOWN_SERVER_ERROR)?;

        // The back-off waits of records are not stored. They go on as this broker remembers them, or else begin again.
        machine.resume_waits(self.kept_waits.lock().get(key, &machine), self.now_ms());
        Ok(Some(machine))
    }
}
