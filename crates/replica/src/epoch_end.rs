//! The end offset of a leader epoch, as leaders answer it.

/// An epoch and the offset behind its last record.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct EpochEnd {
    /// The epoch.
    pub epoch: i32,
    /// The epoch's end offset.
    pub end_offset: i64,
}
