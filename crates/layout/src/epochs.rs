//! The entries of `leader-epoch-checkpoint`, which say from which offset on each leader epoch wrote.

use crate::checkpoint::CheckpointLine;

/// The name of the checkpoint file.
pub const LEADER_EPOCH_CHECKPOINT: &str = "leader-epoch-checkpoint";

/// An epoch and the offset of the first record of its leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EpochStart {
    /// The epoch.
    pub epoch: i32,
    /// Where it begins.
    pub start_offset: i64,
}

impl CheckpointLine for EpochStart {
    fn parse(fields: &[&str]) -> Option<Self> {
        let [epoch, start_offset] = fields else {
            return None;
        };
        let entry = Self {
            epoch: epoch.parse().ok()?,
            start_offset: start_offset.parse().ok()?,
        };
        (entry.epoch >= 0 && entry.start_offset >= 0).then_some(entry)
    }

    fn write(&self, out: &mut String) {
        out.push_str(&format!("{} {}", self.epoch, self.start_offset));
    }
}
